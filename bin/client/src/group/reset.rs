//! `pyralog group reset`: changes the committed offsets of a group.
//!
//! Resets one log, or all logs with committed offsets. With several logs, each request is first
//! sent as a dry run, so that an invalid position changes nothing.

use super::share::discarded_text;
use crate::client::{ApiClient, Resource, block_on};
use crate::flags::{ApiFlags, parse_unix_ms};
use clap::Args;
use pyralog_api::{
    GroupDetails, ResetLogEnd, ResetLookup, ResetOffsetsRequest, ResetOffsetsResponse,
    ResetPartition, ResetTarget,
};
use pyralog_model::ErrorCode;
use pyralog_text::failure::Failure;
use pyralog_text::output::{or_dash, table};
use std::collections::BTreeMap;

#[derive(Debug, Args)]
pub struct ResetArguments {
    /// Name of the group
    pub name: String,
    #[command(flatten)]
    pub logs: ResetLogFlags,
    /// Reset only this partition of the log; may be repeated
    #[arg(short, long = "partition", value_name = "N", conflicts_with = "all_logs")]
    pub partitions: Vec<u32>,
    #[command(flatten)]
    pub to: ResetTargetFlags,
    /// Show the new offsets without committing them
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub api: ApiFlags,
}

/// Selects the logs of a reset. Exactly one flag must be given.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ResetLogFlags {
    /// Reset the offsets of this log
    #[arg(long, value_name = "LOG")]
    pub log: Option<String>,
    /// Reset all partitions that have a committed offset
    #[arg(long)]
    pub all_logs: bool,
}

/// The new position of a reset. Exactly one flag must be given.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct ResetTargetFlags {
    /// Reset to the oldest record
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end of the log
    #[arg(long)]
    to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "N")]
    to_offset: Option<u64>,
    /// Reset to the first record with this timestamp or a later one: 2013-01-31T12:00:00Z,
    /// 2013-01-31, or milliseconds since 1970
    #[arg(long, value_name = "TIME", value_parser = parse_unix_ms, allow_negative_numbers = true)]
    to_time: Option<i64>,
    /// Move the committed offset by this many records; negative values move it back
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

impl ResetTargetFlags {
    /// Converts the given flag to a request.
    pub fn target(&self) -> ResetTarget {
        let offset = self.to_offset.map(ResetTarget::Offset);
        let time = self.to_time.map(|time| ResetTarget::Lookup(ResetLookup::Timestamp(time)));
        let shift = self.shift_by.map(|records| ResetTarget::Lookup(ResetLookup::Shift(records)));
        let end = if self.to_earliest { ResetLogEnd::Earliest } else { ResetLogEnd::Latest };
        offset.or(time).or(shift).unwrap_or(ResetTarget::End(end))
    }
}

/// Resets the offsets, or shows the result of a dry run.
pub fn reset(arguments: ResetArguments) -> Result<(), Failure> {
    let client = arguments.api.client()?;
    let ResetArguments { api, dry_run, .. } = &arguments;
    let Some(log) = &arguments.logs.log else {
        let responses = reset_all(&client, &arguments)?;
        return api.print(&responses, || describe(&responses, *dry_run));
    };
    let partitions = arguments.partitions.clone();
    let response = reset_one(&client, &arguments, log, partitions, *dry_run)?;
    api.print(&response, || describe(std::slice::from_ref(&response), *dry_run))
}

/// Resets all partitions with a committed offset.
fn reset_all(
    client: &ApiClient,
    arguments: &ResetArguments,
) -> Result<Vec<ResetOffsetsResponse>, Failure> {
    let group: GroupDetails = client.get_one(Resource::Group, &arguments.name)?;
    let committed = group.offsets.into_iter().filter(|offset| offset.committed.is_some());
    let mut logs: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for offset in committed {
        logs.entry(offset.log).or_default().push(offset.partition);
    }
    for queue in group.share.into_iter().flat_map(|share| share.partitions) {
        logs.entry(queue.log).or_default().push(queue.partition);
    }
    let each = |dry_run| {
        let format_log = |(log, partitions): (&String, &Vec<u32>)| {
            reset_one(client, arguments, log, partitions.clone(), dry_run)
        };
        logs.iter().map(format_log).collect::<Result<Vec<_>, Failure>>()
    };
    let tried = each(true)?;
    if arguments.dry_run { Ok(tried) } else { each(false) }
}

fn reset_one(
    client: &ApiClient,
    arguments: &ResetArguments,
    log: &str,
    partitions: Vec<u32>,
    dry_run: bool,
) -> Result<ResetOffsetsResponse, Failure> {
    let request = ResetOffsetsRequest {
        to: arguments.to.target(),
        log: log.to_owned(),
        partitions: Some(partitions).filter(|partitions| !partitions.is_empty()),
        dry_run,
    };
    let path = format!("{}/offsets", Resource::Group.path(&arguments.name));
    match client.run(Resource::Group, &arguments.name, client.post(&path, &request)) {
        Err(failure) if failure.code == Some(ErrorCode::LogNotFound) => {
            block_on(async { Err(client.with_suggestion(Resource::Log, log, failure).await) })
        }
        done => done,
    }
}

fn describe(responses: &[ResetOffsetsResponse], dry_run: bool) -> String {
    if responses.is_empty() {
        return "the group has no committed offsets; name a log with --log".to_owned();
    }
    let row = |log: &str, ResetPartition { partition, before, after, .. }: &ResetPartition| {
        vec![log.to_owned(), partition.to_string(), or_dash(*before), after.to_string()]
    };
    let rows = responses.iter().flat_map(|response| {
        response.partitions.iter().map(|partition| row(&response.log, partition))
    });
    let mut table = table(&["log", "partition", "before", "after"], &[1, 2, 3], rows);
    let partitions = responses.iter().flat_map(|response| &response.partitions);
    if let Some(lost) = discarded_text(partitions.filter_map(|partition| partition.discarded)) {
        table += &format!("\n\nthe reset discards {lost}");
    }
    match dry_run {
        true => table + "\n\nnothing was changed; omit --dry-run to commit these offsets",
        false => table,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Typed {
        #[command(flatten)]
        to: ResetTargetFlags,
    }

    fn typed(words: &[&str]) -> Result<ResetTarget, clap::Error> {
        let words = ["reset"].iter().chain(words);
        Typed::try_parse_from(words).map(|typed| typed.to.target())
    }

    #[test]
    fn exactly_one_position_is_required() {
        let place = |words: &[&str]| typed(words).unwrap();
        assert_eq!(place(&["--to-earliest"]), ResetTarget::End(ResetLogEnd::Earliest));
        assert_eq!(place(&["--to-latest"]), ResetTarget::End(ResetLogEnd::Latest));
        assert_eq!(place(&["--to-offset", "5"]), ResetTarget::Offset(5));
        assert_eq!(place(&["--shift-by", "-5"]), ResetTarget::Lookup(ResetLookup::Shift(-5)));
        let time = ResetTarget::Lookup(ResetLookup::Timestamp(1_359_633_600_500));
        assert_eq!(place(&["--to-time", "2013-01-31T12:00:00.5Z"]), time);
        assert_eq!(place(&["--to-time", "1359633600500"]), time);
        for bad in [
            &[][..],
            &["--to-earliest", "--to-latest"],
            &["--to-time", "noon"],
            &["--to-time", "1359633600"],
            &["--to-offset", "-1"],
        ] {
            assert!(typed(bad).is_err(), "{bad:?}");
        }
    }
}
