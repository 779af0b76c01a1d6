//! `pyralog restore` and `pyralog log restore`: begin a restore, wait until its logs have all copies, and check it.

use crate::backup::points::describe_choice;
use crate::backup::verify::check_restored;
use crate::backup::waiting::{Remaining, error_of, repeat, wait_for};
use crate::client::{ApiClient, Resource, block_on};
use crate::flags::{ApiFlags, parse_unix_ms};
use clap::Args;
use pyralog_api::{
    BackupResponse, ExcludedLog, LogDescription, PartitionBackupDescription, RestoreClusterRequest,
    RestoreLogRequest, RestoreLogResponse,
};
use pyralog_model::ErrorCode;
use pyralog_text::failure::Failure;
use pyralog_text::output::{escape_control, format_count, or_dash, print_note, table};

#[derive(Debug, Args)]
pub struct RestoreLogArguments {
    /// Name of the log in the backup
    pub name: String,
    /// Name of the new log [default: the same]
    #[arg(long = "as", value_name = "NAME")]
    pub new_name: Option<String>,
    /// Leave out what was appended after this time, such as '2026-03-05 08:00' (UTC)
    #[arg(long, value_name = "TIME", value_parser = parse_unix_ms)]
    pub until: Option<i64>,
    /// Take the deleted log, although another one has its name now
    #[arg(long)]
    pub deleted: bool,
    /// Take no restore point, although the log can then end within a transaction
    #[arg(long)]
    pub newest: bool,
    /// Go on although the ids of its schemas mean other schemas here
    #[arg(long)]
    pub accept_other_schemas: bool,
    /// Id of the cluster that had the log [default: this cluster]
    #[arg(long, value_name = "CLUSTER_ID")]
    pub from: Option<String>,
    /// Do not download the objects of tiered logs to check them
    #[arg(long)]
    pub no_verify: bool,
    #[command(flatten)]
    pub api: ApiFlags,
}

#[derive(Debug, Args)]
pub struct RestoreClusterArguments {
    /// Id of the old cluster; `pyralog backup list` shows it
    #[arg(long, value_name = "CLUSTER_ID")]
    pub from: String,
    /// Take the last restore point up to this time, such as '2026-03-05 08:00' (UTC)
    #[arg(long, value_name = "TIME", value_parser = parse_unix_ms)]
    pub until: Option<i64>,
    /// Take all uploaded records, although the partitions then end at different moments
    #[arg(long, conflicts_with = "until")]
    pub newest: bool,
    /// Do not download the objects of tiered logs to check them
    #[arg(long)]
    pub no_verify: bool,
    #[command(flatten)]
    pub api: ApiFlags,
}

pub fn log(arguments: RestoreLogArguments) -> Result<(), Failure> {
    let RestoreLogArguments {
        name,
        new_name,
        until,
        deleted,
        newest,
        accept_other_schemas,
        from,
        no_verify,
        api,
    } = arguments;
    let request = RestoreLogRequest {
        new_name,
        from,
        until_ms: until,
        deleted,
        newest,
        accept_other_schemas,
    };
    let path = format!("{}/restore", Resource::Log.path(&name));
    let RestoreLogResponse { begun, warning } = block_on(api.client()?.post(&path, &request))?;
    if begun.point_ms.is_some() {
        print_note(&format!("the log has transactions; {}", describe_choice(&begun)));
    } else if newest {
        print_note("restoring without a restore point, so transactions can be incomplete");
    }
    warning.iter().for_each(|it| print_note(&format!("warning: {}", escape_control(it))));
    let status = wait_until_restored(&api, Some(request.new_name.as_ref().unwrap_or(&name)))?;
    if no_verify { Ok(()) } else { check_restored(&api.client()?, &status.partitions) }
}

pub fn cluster(
    RestoreClusterArguments { from, until, newest, no_verify, api }: RestoreClusterArguments,
) -> Result<(), Failure> {
    let request = RestoreClusterRequest { from, until_ms: until, newest };
    print_note(&describe_choice(&block_on(api.client()?.post("/v1/backup/restore", &request))?));
    let status = wait_until_restored(&api, None)?;
    for ExcludedLog { log, setting, .. } in &status.excluded_logs {
        print_note(&escape_control(&format!("{log} has {setting}, so it may lack records")));
    }
    if no_verify { Ok(()) } else { check_restored(&api.client()?, &status.partitions) }
}

/// `log` is `None` for a cluster.
fn wait_until_restored(api: &ApiFlags, log: Option<&str>) -> Result<BackupResponse, Failure> {
    let client = api.client()?;
    let ask = async || {
        let mut status: BackupResponse = client.get("/v1/backup").await?;
        status.partitions.retain(|partition| log.is_none_or(|log| log == partition.log));
        Ok(status)
    };
    let status = block_on(wait_for(ask, remaining))?;
    let is_excluded = |log| status.excluded_logs.iter().any(|it| it.log == log);
    if let Some(log) = log.filter(|log| status.partitions.is_empty() && !is_excluded(*log)) {
        return Err(Failure::failed(format!("log '{log}' was deleted during its restore")));
    }
    for excluded in status.excluded_logs.iter().filter(|it| log.is_none_or(|log| log == it.log)) {
        block_on(repeat(async || check_served(&client, &excluded.log).await))?;
    }
    api.print(&status, || {
        let row = |it: &PartitionBackupDescription| {
            vec![it.log.clone(), it.partition.to_string(), or_dash(it.end)]
        };
        // Most shards of the internal logs are empty.
        let shown =
            status.partitions.iter().filter(|it| !it.log.starts_with("__") || it.end != Some(0));
        format!(
            "{}\n\nrestored {}",
            table(&["log", "partition", "end"], &[1, 2], shown.map(row)),
            log.unwrap_or("the cluster")
        )
    })?;
    Ok(status)
}

/// The state of the backup has no partitions of a log that is not backed up.
async fn check_served(client: &ApiClient, log: &str) -> Result<(), Failure> {
    // The user may lack the right to describe the log.
    let described = client.get::<LogDescription>(&Resource::Log.path(log)).await;
    if described.is_ok_and(|it| it.partitions.iter().any(|partition| partition.epoch.is_none())) {
        let message = format!("log '{log}' is restored, but not served yet; see `pyralog status`");
        return Err(Failure::from_server(ErrorCode::Unavailable.as_str(), &message));
    }
    Ok(())
}

fn remaining(status: &BackupResponse) -> Option<Remaining> {
    let all = &status.partitions;
    let open =
        || all.iter().filter(|it| it.restore_percent.is_some() || it.moving || it.end.is_none());
    let percents: Vec<usize> =
        all.iter().filter_map(|it| it.restore_percent.map(usize::from)).collect();
    let text = if status.restoring_from.is_some() || !percents.is_empty() {
        let filled = percents.iter().filter(|percent| **percent == 100).count();
        let others =
            (percents.iter().sum::<usize>() - 100 * filled) / (percents.len() - filled).max(1);
        format!(
            "{filled} of {} partitions are restored, and {others} % of the others",
            percents.len()
        )
    } else {
        open().next()?;
        format!(
            "the records are restored; making the copies of {}, which needs all of their nodes",
            format_count(open().count() as u64, "partition")
        )
    };
    Some(Remaining {
        text,
        error: open().find_map(error_of).or_else(|| status.errors.first().cloned()),
    })
}
