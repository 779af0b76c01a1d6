//! `pyralog actors list | call | send`: the actors that have a name.

use crate::client::{block_on, encode_path_segment};
use crate::flags::{ApiFlags, ServerFlags};
use clap::{Args, Subcommand};
use pyralog_api::NamedActorList;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use serde_json::value::RawValue;
use std::io::Write;

#[derive(Debug, Subcommand)]
pub enum NamedActorCommand {
    /// List the named actors of all nodes
    List {
        /// Only names that match; `*` stands for any text
        #[arg(default_value = "*")]
        pattern: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Send a message to an actor and print its reply as JSON
    Call(MessageArguments),
    /// Send a message to an actor without waiting for a reply
    Send(MessageArguments),
}

#[derive(Debug, Args)]
pub struct MessageArguments {
    /// Name of the actor, or KIND/KEY of a keyed or durable actor
    name: String,
    /// The message as JSON; text needs double quotes, as in '"hello"'
    #[arg(default_value = "null", allow_negative_numbers = true)]
    message: String,
    /// How long to wait, in milliseconds
    #[arg(long, default_value_t = 5_000, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=55_000))]
    timeout_ms: u64,
    /// The node whose actor gets the message, if several serve the name
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    server: ServerFlags,
}

pub fn run(command: NamedActorCommand) -> Result<(), Failure> {
    match command {
        NamedActorCommand::List { pattern, api } => list(&pattern, &api),
        NamedActorCommand::Call(arguments) => {
            let reply = post(&arguments, true)?;
            let mut out = output::data_writer();
            writeln!(out, "{}", reply.get())?;
            Ok(out.flush()?)
        }
        NamedActorCommand::Send(arguments) => post(&arguments, false).map(drop),
    }
}

fn list(pattern: &str, api: &ApiFlags) -> Result<(), Failure> {
    let list: NamedActorList = block_on(api.client()?.get(&path(pattern)))?;
    api.print(&list, || {
        if list.actors.is_empty() {
            return format!("no running actor has a name that matches {pattern:?}");
        }
        let rows = list.actors.iter().map(|actor| {
            let types = output::or_dash(actor.signature.as_ref());
            vec![actor.name.clone(), actor.node.clone(), actor.kind.clone(), types]
        });
        output::table(&["name", "node", "kind", "types"], &[], rows)
    })
}

fn post(arguments: &MessageArguments, awaits_reply: bool) -> Result<Box<RawValue>, Failure> {
    let MessageArguments { name, message, timeout_ms, node, server } = arguments;
    let message: &RawValue = serde_json::from_str(message).map_err(|error| {
        Failure::new(FailureStatus::Usage, format!("the message is not JSON: {error}"))
            .help("text needs double quotes inside the shell's quotes, as in '\"hello\"'")
    })?;
    let mut path = format!("{}?timeout_ms={timeout_ms}&reply={awaits_reply}", path(name));
    path.extend(node.iter().map(|node| format!("&node={}", encode_path_segment(node))));
    block_on(server.client()?.post(&path, &message))
}

fn path(name: &str) -> String {
    format!("/v1/actors/{}", encode_path_segment(name))
}
