//! `directory.redb`: the directory after all commands were applied, and the commands after the
//! snapshot.

use crate::inspect::arguments::InspectArguments;
use crate::inspect::{FieldList, FileReport, InspectOutput};
use crate::offline::{
    DirectoryCommandEntry, DirectoryHistory, describe_command, format_logical_time,
    replay_directory,
};
use pyralog_directory::Directory;
use pyralog_meta::MetaError;
use pyralog_model::Corruption;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::Path;

/// Shows the directory. The outer error means that the file is not such a database.
pub(super) fn show(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<Result<u64, Failure>, MetaError> {
    let replayed = replay_directory(path)?;
    Ok(print(path, &replayed, arguments, output))
}

fn print(
    path: &Path,
    replayed: &DirectoryHistory,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let DirectoryHistory { snapshot, snapshot_damage, steps, directory } = replayed;
    let header = FieldList::default()
        .with("cluster", directory.cluster().map(|cluster| cluster.to_string()))
        .with("last_index", directory.last_index())
        .with("snapshot_index", snapshot.map(|(index, _)| index))
        .with("snapshot_bytes", snapshot.map(|(_, bytes)| bytes));
    let mut report = output.begin_file(path, "a directory", header)?;
    if let Some(message) = snapshot_damage {
        report.damage(&Corruption::new(0..0, "a snapshot", message.as_str()))?;
    }
    add_directory_rows(directory, &mut report)?;
    for step in steps.iter().filter(|step| step.index >= arguments.from.unwrap_or_default()) {
        add_command(step, &mut report)?;
    }
    report.end(
        FieldList::default()
            .with("nodes", directory.nodes().count())
            .with("logs", directory.logs().count())
            .with("counters", directory.counter_count())
            .with("lanes", directory.lanes().count())
            .with("commands", steps.len()),
    )
}

/// Adds nodes, logs, counters and lanes with their numbers, which folders and frames use.
pub(super) fn add_directory_rows(
    directory: &Directory,
    report: &mut FileReport<'_>,
) -> Result<(), Failure> {
    for node in directory.nodes() {
        let detail = format!("store {}, start {}", node.store, node.incarnation.0);
        add_row(report, "node", node.number.0.into(), &node.name.0, detail, "ok")?;
    }
    for log in directory.logs() {
        let schema = log.schema.as_ref().map(|schema| format!(": {schema}"));
        let partitions = output::format_count(log.partitions.into(), "partition");
        let detail = format!("{partitions}{}", schema.unwrap_or_default());
        add_row(report, "log", log.number.0, log.name.as_str(), detail, "ok")?;
    }
    for counter in directory.counters() {
        let mode = counter.mode.to_string();
        let name = counter.name.as_str();
        add_row(report, "counter", counter.number.0, name, mode, "ok")?;
    }
    for lane in directory.lanes() {
        let holder = lane.holder.map_or_else(
            || "no node".to_owned(),
            |(node, start)| format!("node {} in start {}", node.0, start.0),
        );
        let (from, to) = (format_logical_time(lane.from), format_logical_time(lane.to));
        let detail = format!("leased to {holder} from {from} to {to}");
        add_row(report, "lane", lane.lane.number().into(), "", detail, "ok")?;
    }
    Ok(())
}

fn add_command(step: &DirectoryCommandEntry, report: &mut FileReport<'_>) -> Result<(), Failure> {
    match &step.command {
        Ok(command) => {
            let refused = step.refused.as_ref();
            let state =
                refused.map_or_else(|| "ok".to_owned(), |reason| format!("refused: {reason}"));
            add_row(report, "command", step.index, "", describe_command(command), &state)
        }
        Err(message) => {
            let expected = format!("command {}", step.index);
            report.damage(&Corruption::new(0..0, expected, message.as_str()))
        }
    }
}

pub(super) fn add_row(
    report: &mut FileReport<'_>,
    kind: &'static str,
    number: u64,
    name: &str,
    detail: String,
    state: &str,
) -> Result<(), Failure> {
    let fields = FieldList::default()
        .with("what", kind)
        .with("number", number)
        .with("name", name)
        .with("detail", detail)
        .with("state", state);
    report.row(kind, fields)
}
