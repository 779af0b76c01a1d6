//! `pyralog trigger`: the triggers of programs, and the subscriptions of Rust.

use crate::client::block_on;
use crate::flags::{ApiFlags, parse_unix_ms};
use clap::{ArgGroup, Args, Subcommand};
use pyralog_api::{TriggerList, TriggerPosition, TriggerRequest, TriggerStatus};
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, or_dash, table};

#[derive(Debug, Subcommand)]
pub enum TriggerCommand {
    /// Show the position and the lag of each partition
    List(ApiFlags),
    /// Process no further record until `resume`
    Pause(TriggerTarget),
    /// End a pause
    Resume(TriggerTarget),
    /// Continue at another record, or with the declared state
    #[command(group(ArgGroup::new("change").required(true).multiple(true)))]
    Reset {
        #[command(flatten)]
        target: TriggerTarget,
        /// `start`, `end`, or a time such as '2026-03-05 08:00' (UTC)
        #[arg(long, value_name = "PLACE", group = "change", value_parser = parse_position)]
        to: Option<TriggerPosition>,
        /// Continue at this offset of the partition
        #[arg(long, group = "change", conflicts_with = "to", requires = "partition")]
        offset: Option<u64>,
        /// Drop the stored state
        #[arg(long, group = "change")]
        clear_state: bool,
    },
    /// Process the records again that it has copied to LOG.dead
    Replay(TriggerTarget),
}

#[derive(Debug, Args)]
pub struct TriggerTarget {
    /// PROGRAM/TRIGGER, or the name of a subscription
    name: String,
    /// Only this partition [default: all]
    #[arg(long)]
    partition: Option<u32>,
    #[command(flatten)]
    api: ApiFlags,
}

pub fn run(command: TriggerCommand) -> Result<(), Failure> {
    let (action, target, to, clear_state) = match command {
        TriggerCommand::List(api) => {
            let list: TriggerList = block_on(api.client()?.get("/v1/triggers"))?;
            return api.print(&list, || describe(&list.triggers));
        }
        TriggerCommand::Pause(target) => ("pause", target, None, false),
        TriggerCommand::Resume(target) => ("resume", target, None, false),
        TriggerCommand::Replay(target) => ("replay", target, None, false),
        TriggerCommand::Reset { target, to, offset, clear_state } => {
            ("reset", target, to.or(offset.map(TriggerPosition::Offset)), clear_state)
        }
    };
    let TriggerTarget { name, partition, api } = target;
    let request = TriggerRequest { name, partition, to, clear_state };
    let list: TriggerList =
        block_on(api.client()?.post(&format!("/v1/triggers/{action}"), &request))?;
    api.print(&list, || describe(&list.triggers))
}

fn parse_position(text: &str) -> Result<TriggerPosition, String> {
    match text {
        "start" => Ok(TriggerPosition::Start),
        "end" => Ok(TriggerPosition::End),
        // A small number would be a time in 1970, and the trigger would process all records again.
        _ if text.parse::<u32>().is_ok() => {
            Err("for an offset, use --offset with --partition".to_owned())
        }
        time => parse_unix_ms(time).map(TriggerPosition::TimeMs),
    }
}

fn describe(triggers: &[TriggerStatus]) -> String {
    if triggers.is_empty() {
        return "no trigger or subscription is running".to_owned();
    }
    let row = |it: &TriggerStatus| {
        let (next, lag) = (or_dash(it.next_offset), or_dash(it.lag));
        vec![it.full_name(), it.log.clone(), it.partition.to_string(), it.state.clone(), next, lag]
    };
    let error = |it: &TriggerStatus| {
        let cause = it.error.as_ref()?.lines().next()?;
        Some(format!("\n{} in partition {}: {cause}", it.full_name(), it.partition))
    };
    let errors: String = triggers.iter().filter_map(error).collect();
    let table = table(
        &["trigger", "log", "partition", "state", "next", "lag"],
        &[2, 4, 5],
        triggers.iter().map(row),
    );
    format!("{table}{}{}", if errors.is_empty() { "" } else { "\n" }, escape_control(&errors))
}
