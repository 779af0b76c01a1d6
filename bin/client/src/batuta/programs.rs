//! `pyralog batuta deploy | list | call | logs | stop | rollback | delete`: programs in a cluster.

use super::{report, sources};
use crate::client::{block_on, encode_path_segment};
use crate::flags::{ApiFlags, OutputFormat, ServerFlags};
use clap::{Args, Subcommand};
use jiff::Timestamp;
use pyralog_api::{
    CallFunctionRequest, DeletedProgram, DeployProgramRequest, DeployProgramResponse, ProgramList,
    ProgramLogLine, ProgramLogPage, ProgramStatus, RollbackProgramRequest, RollbackProgramResponse,
};
use pyralog_batuta::MachineLimits;
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use serde_json::value::RawValue;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub enum ProgramCommand {
    /// Run a program in the cluster, or upgrade the running one
    Deploy {
        /// The main file; the files that it requires are sent with it
        file: PathBuf,
        /// Name of the program [default: the name of the file]
        #[arg(long)]
        name: Option<String>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// List the programs of the cluster, or describe one
    List {
        /// Show this program with its actors, functions and triggers
        name: Option<String>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Call a function or procedure of a program and print its result as JSON
    Call(ProgramCallArguments),
    /// Show what a program has printed, and its faults
    Logs {
        /// Name of the program
        name: String,
        /// Keep printing new lines
        #[arg(short, long)]
        follow: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// End all processes of a program; `deploy` starts it again
    Stop {
        /// Name of the program
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Return to an earlier version of a program
    Rollback {
        /// Name of the program
        name: String,
        /// The version [default: the one that ran before]
        #[arg(long, value_name = "VERSION")]
        to: Option<u64>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Stop a program and remove its versions; durable states and positions of triggers stay
    Delete {
        /// Name of the program
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
}

#[derive(Debug, Args)]
pub struct ProgramCallArguments {
    /// Name of the program
    name: String,
    /// Name of the function
    function: String,
    /// Each argument as JSON; text needs double quotes, as in '"hello"'
    #[arg(allow_negative_numbers = true)]
    arguments: Vec<String>,
    /// A procedure runs once for each key; a repeated call gets the first result
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// How long to wait, in milliseconds
    #[arg(long, default_value_t = 5_000, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=55_000))]
    timeout_ms: u64,
    #[command(flatten)]
    server: ServerFlags,
}

pub fn run(command: ProgramCommand) -> Result<(), Failure> {
    match command {
        ProgramCommand::Deploy { file, name, api } => deploy(&file, name, &api),
        ProgramCommand::List { name: None, api } => {
            let list: ProgramList = block_on(api.client()?.get("/v1/programs"))?;
            api.print(&list, || list_text(&list.programs))
        }
        ProgramCommand::List { name: Some(name), api } => {
            let program: ProgramStatus = block_on(api.client()?.get(&path(&name)))?;
            api.print(&program, || headline(&program) + &details(&program))
        }
        ProgramCommand::Call(arguments) => call(arguments),
        ProgramCommand::Logs { name, follow, api } => block_on(logs(&name, follow, &api)),
        ProgramCommand::Stop { name, api } => {
            let path = format!("{}/stop", path(&name));
            let program: ProgramStatus =
                block_on(api.client()?.post(&path, &serde_json::json!({})))?;
            api.print(&program, || headline(&program))
        }
        ProgramCommand::Rollback { name, to, api } => {
            let (path, request) =
                (format!("{}/rollback", path(&name)), RollbackProgramRequest { version: to });
            let response: RollbackProgramResponse = block_on(api.client()?.post(&path, &request))?;
            for warning in &response.warnings {
                output::print_note(&format!("warning: {warning}"));
            }
            api.print(&response, || headline(&response.program))
        }
        ProgramCommand::Delete { name, api } => {
            let deleted: DeletedProgram = block_on(api.client()?.delete(&path(&name)))?;
            api.print(&deleted, || format!("program {name} is deleted"))
        }
    }
}

fn path(name: &str) -> String {
    format!("/v1/programs/{}", encode_path_segment(name))
}

/// Compiles the program here first, because here its mistakes can be drawn with their lines.
fn deploy(file: &Path, name: Option<String>, api: &ApiFlags) -> Result<(), Failure> {
    let sources = sources::load(file)?;
    let program = super::compile_for_node(&sources, MachineLimits::default())
        .map_err(|diagnostics| report::not_compiled(&diagnostics, &sources))?;
    report::print_warnings(&program, &sources);
    let stem = || file.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
    let name = name.unwrap_or_else(stem);
    let deployed = block_on(api.client()?.put(&path(&name), &DeployProgramRequest { sources }));
    let response: DeployProgramResponse = deployed.map_err(|failure| match failure.code {
        Some(ErrorCode::ProgramFault) => {
            failure.help(format!("`pyralog batuta logs {name}` shows what it has printed"))
        }
        Some(ErrorCode::RequestInvalid) if failure.to_string().contains("be called") => {
            failure.help("--name gives it another name")
        }
        _ => failure,
    })?;
    if !response.missing_grants.is_empty() {
        let commands = response.missing_grants.join("\n  ");
        output::print_note(&format!(
            "warning: the triggers wait until the program has these rights:\n  {commands}"
        ));
    }
    api.print(&response, || {
        let note = if response.new_version { "" } else { "; its sources are unchanged" };
        let program =
            ProgramStatus { triggers: Vec::new(), last_error: None, ..response.program.clone() };
        headline(&program) + note + &details(&program)
    })
}

fn call(call: ProgramCallArguments) -> Result<(), Failure> {
    let parse = |text: &String| {
        serde_json::from_str(text).map_err(|error| {
            Failure::new(
                FailureStatus::Usage,
                format!("the argument {text:?} is not JSON: {error}"),
            )
            .help("text needs double quotes inside the shell's quotes, as in '\"hello\"'")
        })
    };
    let request =
        CallFunctionRequest { args: call.arguments.iter().map(parse).collect::<Result<_, _>>()? };
    let function = encode_path_segment(&call.function);
    let path = format!("{}/call/{function}?timeout_ms={}", path(&call.name), call.timeout_ms);
    let client = call.server.client()?.with_idempotency_key(call.idempotency_key);
    let result: Box<RawValue> = block_on(client.post(&path, &request))?;
    let mut out = output::data_writer();
    writeln!(out, "{}", result.get())?;
    Ok(out.flush()?)
}

async fn logs(name: &str, follow: bool, api: &ApiFlags) -> Result<(), Failure> {
    let (client, mut cursor, mut silent) = (api.client()?, String::new(), None);
    loop {
        let page: ProgramLogPage =
            client.get(&format!("{}/logs?cursor={cursor}", path(name))).await?;
        for line in &page.lines {
            output::print_line(match api.output.format {
                OutputFormat::Json => serde_json::to_string(line).map_err(Failure::failed)?,
                OutputFormat::Table => line_text(line),
            })?;
        }
        let current = silent_text(&page.silent_nodes);
        if let Some(text) = current.as_ref().filter(|_| current != silent) {
            output::print_note(&format!("warning: lines are missing, because there is {text}"));
        }
        silent = current;
        if !follow {
            return Ok(());
        }
        cursor = page.cursor;
        tokio::time::sleep(FOLLOW_INTERVAL).await;
    }
}

/// Further lines of a text are indented, so that a program cannot print what looks like another entry.
fn line_text(ProgramLogLine { time_ms, node, origin, kind, text }: &ProgramLogLine) -> String {
    let time = Timestamp::from_millisecond(*time_ms).unwrap_or_default();
    let mark = if kind == "fault" { "fault: " } else { "" };
    format!("{time:.3} {node} {origin}: {mark}{text}").replace('\n', "\n    ")
}

fn headline(ProgramStatus { name, version, state, node, .. }: &ProgramStatus) -> String {
    let place = node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let verb = if state == "failed" { "has" } else { "is" };
    format!("program {name}: version {version} {verb} {state}{place}")
}

fn silent_text(nodes: &[String]) -> Option<String> {
    (!nodes.is_empty()).then(|| format!("no answer from {}", nodes.join(", ")))
}

/// What a program offers, and what has gone wrong.
fn details(program: &ProgramStatus) -> String {
    let mut text =
        silent_text(&program.silent_nodes).map_or(String::new(), |it| format!("\n  {it}"));
    for (title, names) in [
        ("actors", &program.actors),
        ("durable actors", &program.durable_kinds),
        ("procedures", &program.procedures),
        ("SQL functions", &program.sql_functions),
    ] {
        if !names.is_empty() {
            text += &format!("\n  {title}: {}", names.join(", "));
        }
    }
    for (title, error) in
        [("rolled back", &program.rolled_back), ("last fault", &program.last_error)]
    {
        text.extend(
            error.iter().map(|error| format!("\n  {title}: {}", error.replace('\n', "\n    "))),
        );
    }
    if !program.triggers.is_empty() {
        let rows = program.triggers.iter().map(|trigger| {
            let (offset, lag) =
                (output::or_dash(trigger.next_offset), output::or_dash(trigger.lag));
            let (name, log, partition) =
                (trigger.name.clone(), trigger.log.clone(), trigger.partition.to_string());
            vec![name, log, partition, trigger.node.clone(), trigger.state.clone(), offset, lag]
        });
        let header = ["trigger", "log", "partition", "node", "state", "offset", "lag"];
        text += &format!("\n\n{}", output::table(&header, &[2, 5, 6], rows));
    }
    for trigger in &program.triggers {
        let (name, partition) = (&trigger.name, trigger.partition);
        text.extend(
            trigger.error.iter().map(|error| format!("\n{name}, partition {partition}: {error}")),
        );
    }
    text
}

fn list_text(programs: &[ProgramStatus]) -> String {
    if programs.is_empty() {
        return "no programs; `pyralog batuta deploy FILE` starts one".to_owned();
    }
    let row = |program: &ProgramStatus| {
        vec![
            program.name.clone(),
            program.state.clone(),
            program.version.to_string(),
            output::or_dash(program.node.as_ref()),
            program.processes.to_string(),
            output::format_size(program.memory_bytes),
            program.faults.to_string(),
        ]
    };
    let header = ["name", "state", "version", "node", "processes", "memory", "faults"];
    let mut text = output::table(&header, &[2, 4, 5, 6], programs.iter().map(row));
    for ProgramStatus { name, triggers, rolled_back, silent_nodes, .. } in programs {
        text.extend(
            silent_text(silent_nodes).map(|it| format!("\n{name} has partial figures: {it}")),
        );
        let problem = match triggers.iter().any(|trigger| trigger.error.is_some()) {
            true => "has a trigger that does not advance",
            false if rolled_back.is_some() => "was rolled back",
            false => continue,
        };
        text += &format!("\n{name} {problem}; see `pyralog batuta list {name}`");
    }
    text
}
