//! `pyralog group create`, `alter` and `retry`, and the description of a share group.

use crate::client::{Resource, block_on};
use crate::flags::{ApiFlags, parse_duration_ms, parse_key_value};
use clap::Args;
use pyralog_api::{
    AlterShareGroupRequest, CreateShareGroupRequest, DiscardedRecords, EmptyRequest, GroupDetails,
    RetryResponse, ShareGroupDetails, SharePartition,
};
use pyralog_text::failure::Failure;
use pyralog_text::output::{or_dash, table};
use std::collections::BTreeMap;

const FROM_KEY: &str = "share.auto.offset.reset";

#[derive(Debug, Args)]
pub struct CreateArguments {
    /// Name of the group
    name: String,
    /// Create a share group: a work queue. A consumer group needs no creation
    #[arg(long, required = true)]
    share: bool,
    /// Begin in this log now, not when a worker first asks. --from latest needs it
    #[arg(long = "log", value_name = "LOG")]
    logs: Vec<String>,
    #[command(flatten)]
    settings: SettingFlags,
    #[command(flatten)]
    api: ApiFlags,
}

#[derive(Debug, Args)]
pub struct AlterArguments {
    /// Name of the share group
    name: String,
    #[command(flatten)]
    settings: SettingFlags,
    /// Restore the default of a setting
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    api: ApiFlags,
}

#[derive(Debug, Args)]
struct SettingFlags {
    /// Where the group begins in a log: earliest, latest, or an age such as 2h [default: earliest]
    #[arg(long, value_name = "START", value_parser = parse_start)]
    from: Option<String>,
    /// How long a worker has for a record [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration_ms)]
    lock: Option<u64>,
    /// The attempts for a record [default: 5]
    #[arg(long, value_name = "N")]
    attempts: Option<u32>,
    /// The delay after a failed attempt: 10s, or 1s..5m for one that doubles [default: 1s..5m]
    #[arg(long, value_name = "TIME[..TIME]", value_parser = parse_backoff)]
    backoff: Option<(u64, u64)>,
    /// The log for copies of dead records. The first one creates it [default: none]
    #[arg(long, value_name = "LOG")]
    dead_letters: Option<String>,
    /// Offer no record before the time in its header pyralog.deliver.at
    #[arg(long)]
    scheduled: bool,
    /// Any setting, such as share.partition.max.record.locks=500
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
}

impl SettingFlags {
    fn into_settings(self) -> BTreeMap<String, String> {
        let text = |number: Option<u64>| number.map(|it| it.to_string());
        let flags = [
            (FROM_KEY, self.from),
            ("share.record.lock.duration.ms", text(self.lock)),
            ("share.delivery.count.limit", text(self.attempts.map(u64::from))),
            ("pyralog.backoff.ms", text(self.backoff.map(|(first, _)| first))),
            ("pyralog.backoff.max.ms", text(self.backoff.map(|(_, longest)| longest))),
            ("errors.deadletterqueue.topic.name", self.dead_letters),
            ("pyralog.scheduled", self.scheduled.then(|| "true".to_owned())),
        ];
        flags
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .chain(self.set)
            .collect()
    }
}

pub fn create(
    CreateArguments { name, logs, settings, api, .. }: CreateArguments,
) -> Result<(), Failure> {
    let mut request = CreateShareGroupRequest { settings: settings.into_settings(), logs };
    // With Kafka's default, the group would skip the jobs that come before its first worker.
    request.settings.entry(FROM_KEY.to_owned()).or_insert_with(|| "earliest".to_owned());
    let group: GroupDetails = block_on(api.client()?.put(&Resource::Group.path(&name), &request))?;
    api.print(&group, || format!("created the share group {name}"))
}

pub fn alter(AlterArguments { name, settings, unset, api }: AlterArguments) -> Result<(), Failure> {
    let set = settings.into_settings().into_iter().map(|(key, value)| (key, Some(value)));
    let request = AlterShareGroupRequest {
        settings: unset.into_iter().map(|key| (key, None)).chain(set).collect(),
    };
    let client = api.client()?;
    let group: GroupDetails =
        client.run(Resource::Group, &name, client.patch(&Resource::Group.path(&name), &request))?;
    api.print(&group, || super::describe(&group))
}

pub fn retry(name: &str, api: &ApiFlags) -> Result<(), Failure> {
    let (client, path) = (api.client()?, Resource::Group.path(name) + "/retry");
    let response: RetryResponse =
        client.run(Resource::Group, name, client.post(&path, &EmptyRequest {}))?;
    api.print(&response, || format!("dead records that {name} offers again: {}", response.retried))
}

/// Sums what a reset or a deletion discards. `None` if that is nothing.
pub fn discarded_text(partitions: impl Iterator<Item = DiscardedRecords>) -> Option<String> {
    let partitions = Vec::from_iter(partitions);
    let [waiting, delayed, dead] =
        partitions.iter().fold([0; 3], |[waiting, delayed, dead], it| {
            [waiting + it.waiting, delayed + it.delayed, dead + it.dead]
        });
    let bound = if partitions.iter().any(|it| it.is_upper_bound) { "at most " } else { "" };
    (waiting + delayed + dead > 0)
        .then(|| format!("{bound}{waiting} waiting, {delayed} delayed and {dead} dead records"))
}

/// What the deletion of a group discards.
pub fn unfinished_text(group: &ShareGroupDetails) -> Option<String> {
    let text = discarded_text(group.partitions.iter().map(|it| DiscardedRecords {
        waiting: it.waiting.unwrap_or(0) + it.locked,
        delayed: it.delayed,
        dead: it.dead + it.dying,
        is_upper_bound: false,
    }))?;
    let is_partial = group.partitions.iter().any(|it| it.waiting.is_none());
    Some(if is_partial { format!("at least {text}") } else { text })
}

/// The settings, the partitions and their problems.
pub fn describe(group: &ShareGroupDetails) -> Vec<String> {
    let mut parts = Vec::new();
    if group.are_settings_hidden {
        parts.push(
            "you need the right describe-configs on this group to see its settings".to_owned(),
        );
    } else if !group.settings.is_empty() {
        parts.push(table(
            &["setting", "value"],
            &[],
            group.settings.iter().map(|(key, value)| vec![key.clone(), value.clone()]),
        ));
    }
    if !group.partitions.is_empty() {
        let header = [
            "log",
            "partition",
            "start",
            "waiting",
            "locked",
            "delayed",
            "dead",
            "dropped",
            "expired",
            "oldest",
        ];
        parts.push(table(
            &header,
            &[1, 2, 3, 4, 5, 6, 7, 8, 9],
            group.partitions.iter().map(partition_row),
        ));
    }
    let problem = |it: &SharePartition| {
        Some(vec![format!("{}/{}", it.log, it.partition), it.problem.clone()?])
    };
    if group.partitions.iter().any(|it| it.problem.is_some()) {
        parts.push(table(
            &["partition", "problem"],
            &[],
            group.partitions.iter().filter_map(problem),
        ));
    }
    parts
}

fn partition_row(it: &SharePartition) -> Vec<String> {
    let age = it
        .oldest_age_ms
        .map(|age_ms| format!("{:#}", jiff::SignedDuration::from_secs((age_ms / 1_000) as i64)));
    let start = or_dash((!it.needs_reset).then_some(it.start));
    let mut row = vec![it.log.clone(), it.partition.to_string(), start, or_dash(it.waiting)];
    row.push(or_dash(it.if_available(it.locked)));
    row.extend([it.delayed, it.dead + it.dying, it.dropped].map(|count| count.to_string()));
    row.push(or_dash(it.if_available(it.expired)));
    row.push(or_dash(age));
    row
}

fn parse_start(text: &str) -> Result<String, String> {
    match (text, parse_duration_ms(text)) {
        ("earliest" | "latest", _) => Ok(text.to_owned()),
        (_, Ok(age_ms)) => Ok(format!("by_duration:PT{}S", age_ms.div_ceil(1_000))),
        _ => Err("expected earliest, latest, or an age such as 2h".to_owned()),
    }
}

fn parse_backoff(text: &str) -> Result<(u64, u64), String> {
    let (first, longest) = text.split_once("..").unwrap_or((text, text));
    match text {
        "0" | "0s" | "none" => Ok((0, 0)),
        _ => Ok((parse_duration_ms(first)?, parse_duration_ms(longest)?)),
    }
}
