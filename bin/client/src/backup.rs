//! `pyralog backup` and `pyralog log cut-backup`.

pub(crate) mod points;
pub(crate) mod verify;
pub(crate) mod waiting;

use crate::client::{Resource, block_on};
use crate::flags::ApiFlags;
use crate::status::whole_seconds;
use clap::Subcommand;
use pyralog_api::{
    BackupList, BackupResponse, BackupSummary, ClusterBackupDescription, DiscardBackupRequest,
    LogDescription, PartitionBackupDescription,
};
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, format_count, format_size, or_dash, print_note, table};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use waiting::{Remaining, wait_for};

/// Names or errors that a text lists. JSON has all of them.
const LISTED_MAX: usize = 8;
/// After this many answers without progress, an upload names open transactions as a possible cause.
const IDLE_POLLS_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Show what the bucket has of each log, and why uploads fail
    Status(ApiFlags),
    /// Upload all committed records, take a restore point, and wait for it
    Now(ApiFlags),
    /// List the clusters in the bucket, with their logs and restore points
    List(ApiFlags),
    /// Download every object and check it
    Verify {
        /// Name of a log [default: all logs]
        log: Option<String>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Begin a new backup after the bucket was lost
    Reset {
        /// Confirm that tiered logs lose the records that only the old bucket had
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
}

pub fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Status(api) => {
            let status: BackupResponse = block_on(api.client()?.get("/v1/backup"))?;
            api.print(&status, || describe(&status))
        }
        BackupCommand::Now(api) => upload(&api, None),
        BackupCommand::List(api) => {
            let list: BackupList = block_on(api.client()?.get("/v1/backup/clusters"))?;
            api.print(&list, || match list.clusters.is_empty() {
                true => "the bucket has no backup".to_owned(),
                false => {
                    list.clusters.iter().map(describe_cluster).collect::<Vec<_>>().join("\n\n")
                }
            })
        }
        BackupCommand::Verify { log, api } => verify::run(log, &api),
        BackupCommand::Reset { accept_data_loss, api } => {
            let request = DiscardBackupRequest { accept_data_loss };
            block_on(api.client()?.post::<BackupResponse>("/v1/backup/reset", &request))?;
            upload(&api, None)?;
            note_tiered_logs(&api, None)
        }
    }
}

pub(crate) fn cut(
    name: &str,
    accept_data_loss: bool,
    verifies: bool,
    api: &ApiFlags,
) -> Result<(), Failure> {
    let (client, path) = (api.client()?, format!("{}/backup/cut", Resource::Log.path(name)));
    let request = DiscardBackupRequest { accept_data_loss };
    let cut = || client.run(Resource::Log, name, client.post::<BackupResponse>(&path, &request));
    // The check needs a manifest, which the first cut may have to rebuild.
    let mut status = cut()?;
    status.partitions.retain(|it| it.log == name);
    if verifies && verify::has_damaged_objects(&client, &status.partitions)? {
        cut()?;
        if verify::has_damaged_objects(&client, &status.partitions)? {
            return Err(Failure::failed("the backup is still damaged").help(
                "run the command again; with a leader of release 0.1.0, first delete the damaged objects",
            ));
        }
    }
    upload(api, Some(name))?;
    note_tiered_logs(api, Some(name))
}

/// Says where the tiered logs begin, after a command that may have given up their old records.
fn note_tiered_logs(api: &ApiFlags, log: Option<&str>) -> Result<(), Failure> {
    let client = api.client()?;
    let status: BackupResponse = block_on(client.get("/v1/backup"))?;
    let tiered = status.partitions.iter().filter(|it| it.tiered && it.partition == 0);
    for name in tiered.map(|it| &it.log).filter(|name| log.is_none_or(|log| log == *name)) {
        let partitions = client.get_one::<LogDescription>(Resource::Log, name)?.partitions;
        let starts: Vec<String> = partitions.iter().map(|it| or_dash(it.start)).collect();
        print_note(&format!(
            "the partitions of {name} now begin at the offsets {}; later offsets whose object was lost have no \
             records, and the log of the leader names them",
            starts.join(", ")
        ));
    }
    Ok(())
}

/// Waits until the bucket has what a log, or each log, has now.
fn upload(api: &ApiFlags, log: Option<&str>) -> Result<(), Failure> {
    let (client, mut ends) = (api.client()?, BTreeMap::new());
    let (mut earlier_offsets, mut idle_polls) = (0, 0);
    let (began, waited) = (Instant::now(), Cell::new(Duration::ZERO));
    let remaining = |status: &BackupResponse| {
        let (mut behind, mut offsets, mut error) = (0, 0, None);
        for partition in status
            .partitions
            .iter()
            .filter(|it| it.restore_percent.is_none() && log.is_none_or(|log| log == it.log))
        {
            let end = partition.end.map(|end| {
                *ends.entry((partition.log.clone(), partition.partition)).or_insert(end)
            });
            let lacking =
                end.zip(partition.uploaded_end).map(|(end, uploaded)| end.saturating_sub(uploaded));
            behind += u64::from(lacking != Some(0) || partition.error.is_some());
            offsets += lacking.unwrap_or(0);
            error = error.or_else(|| waiting::error_of(partition));
        }
        let is_idle =
            std::mem::replace(&mut earlier_offsets, offsets) == offsets && error.is_none();
        idle_polls = if is_idle { idle_polls + 1 } else { 0 };
        let hint = match idle_polls > IDLE_POLLS_MAX {
            true => "; an open transaction can delay them, see sys.transactions",
            false => "",
        };
        let text = format!(
            "waiting for {} in {}{hint}",
            format_count(offsets, "record"),
            format_count(behind, "partition")
        );
        match (behind, log) {
            (0, None) => points::remaining(status, waited.get()),
            (0, Some(_)) => None,
            _ => Some(Remaining { text, error }),
        }
    };
    let ask = async || {
        waited.set(began.elapsed());
        client.post("/v1/backup/upload", &()).await
    };
    let status = block_on(wait_for(ask, remaining))?;
    // Another log may still be damaged, so the cut of one log cannot wait for a point.
    if log.is_some() && points::remaining(&status, waited.get()).is_some() {
        print_note("no restore point has the new backup yet; `pyralog backup now` waits for one");
    }
    api.print(&status, || {
        format!("{} has all records that were committed", or_dash(status.url.as_ref()))
    })
}

fn describe(status: &BackupResponse) -> String {
    if status.url.is_none() && status.partitions.is_empty() {
        return "no backup; start the Pyramids with tier_url".to_owned();
    }
    let rows = status.partitions.chunk_by(|one, next| one.log == next.log).map(log_row);
    let logs = table(
        &["log", "kind", "objects", "size", "on disk", "waiting", "lag"],
        &[2, 3, 4, 5, 6],
        rows,
    );
    let mut lines = summary_lines(&status.summary());
    let excluded = status.excluded_logs.iter();
    let excluded = excluded.map(|it| {
        let table = if it.iceberg { "; its Iceberg table still goes to the bucket" } else { "" };
        format!("{} is not backed up: {}{table}", it.log, it.setting)
    });
    lines.extend(first_few(&excluded.collect::<Vec<_>>()));
    lines.extend(status.restore_point.as_ref().map(points::describe_state));
    format!("{}\n\n{logs}\n\n{}", or_dash(status.url.as_ref()), lines.join("\n"))
}

fn log_row(partitions: &[PartitionBackupDescription]) -> Vec<String> {
    let sum = |of: fn(&PartitionBackupDescription) -> Option<u64>| {
        partitions.iter().map(of).sum::<Option<u64>>()
    };
    let kind = match sum(|it| it.restore_percent.map(u64::from)) {
        Some(percents) => format!("{} % restored", percents / partitions.len() as u64),
        None if partitions[0].tiered => "tiered".to_owned(),
        None => "backup".to_owned(),
    };
    vec![
        partitions[0].log.clone(),
        kind,
        or_dash(sum(|it| it.objects)),
        or_dash(sum(|it| it.bytes).map(format_size)),
        or_dash(sum(|it| it.end?.checked_sub(it.local_start?))),
        or_dash(sum(|it| it.end?.checked_sub(it.uploaded_end?))),
        or_dash(partitions.iter().filter_map(|it| it.lag_ms).max().and_then(whole_seconds)),
    ]
}

/// The state of the backup, as `status` shows it too.
pub(crate) fn summary_lines(summary: &BackupSummary) -> Vec<String> {
    let BackupSummary { lag_ms, partitions_behind, partitions_restoring, errors } = summary;
    let partitions = |count: &usize| format_count(*count as u64, "partition");
    let mut lines = Vec::new();
    if *partitions_restoring > 0 {
        lines.push(format!("restoring {}", partitions(partitions_restoring)));
    }
    if *partitions_behind > 0 {
        lines.push(format!(
            "behind in {}; the oldest record has waited {}",
            partitions(partitions_behind),
            or_dash(whole_seconds(*lag_ms))
        ));
    }
    lines.extend(first_few(errors));
    if lines.is_empty() {
        lines.push("all records are uploaded".to_owned());
    }
    lines
}

fn describe_cluster(cluster: &ClusterBackupDescription) -> String {
    let changed = cluster.changed_ms.and_then(|ms| jiff::Timestamp::from_second(ms / 1_000).ok());
    let names =
        |names: &[String]| or_dash((!names.is_empty()).then(|| first_few(names).join(", ")));
    let error = cluster
        .error
        .as_ref()
        .map(|error| format!("\n  error    {}", escape_control(&error.message)));
    format!(
        "{}{}\n  changed  {}\n  logs     {}\n  deleted  {}\n  points   {}{}",
        cluster.cluster,
        if cluster.here { " (this cluster)" } else { "" },
        or_dash(changed),
        names(&cluster.logs),
        names(&cluster.deleted_logs),
        or_dash(cluster.restore_points.as_ref().map(points::describe_range)),
        error.unwrap_or_default()
    )
}

fn first_few(texts: &[String]) -> Vec<String> {
    let more = (texts.len() > LISTED_MAX)
        .then(|| format!("and {} more in `-o json`", texts.len() - LISTED_MAX));
    texts
        .iter()
        .take(LISTED_MAX)
        .map(|text| escape_control(text).into_owned())
        .chain(more)
        .collect()
}
