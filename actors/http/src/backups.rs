//! `/v1/backup`, and the backups and restores of single logs.

use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::logs::{check_partition, find_log};
use crate::request::{JsonBody, PathName};
use axum::Json;
use pyralog_api::{
    BackupList, BackupResponse, BackupSummary, ClusterBackupDescription, DiscardBackupRequest,
    ExcludedLog, PartitionBackupDescription, RestoreClusterRequest, RestoreClusterResponse,
    RestoreLogRequest, RestoreLogResponse, RestorePointRange, RestorePointState,
    VerifyBackupRequest, VerifyBackupResponse,
};
use pyralog_backup::{
    Backups, BegunLogRestore, ChosenPoint, PointStatus, RestoreLog, RestoreTarget, VerifiedObjects,
};
use pyralog_directory::{Directory, LogEntry};
use pyralog_model::{ApiError, ClusterId, Durability, ErrorCode, LogName, Offset, PartitionId};
use pyralog_shen::{BackupReport, PartitionBackup, Shen, UploadOrder};

type StatusResult = Result<Json<BackupResponse>, HttpError>;

/// `None` if the cluster uses no bucket.
pub async fn summary(shen: &Shen) -> Option<BackupSummary> {
    let report = shen.view().backup_report().await;
    (report.has_bucket || !report.partitions.is_empty()).then(|| describe(shen, report).summary())
}

pub async fn status(WithLogs(context): WithLogs) -> StatusResult {
    let point = async { Some(describe_point(context.backups.as_ref()?.point_status().await)) };
    let (report, restore_point) = tokio::join!(context.shen.view().backup_report(), point);
    Ok(Json(BackupResponse { restore_point, ..describe(&context.shen, report) }))
}

pub async fn upload(WithLogs(context): WithLogs) -> StatusResult {
    let backups = backups(&context)?;
    let uploads = context.shen.admin().order_uploads(None, UploadOrder::Upload);
    let (report, point) = tokio::join!(uploads, backups.request_point());
    backups.save_catalog().await?;
    Ok(Json(BackupResponse {
        restore_point: Some(describe_point(point)),
        ..describe(&context.shen, report)
    }))
}

pub async fn list(WithLogs(context): WithLogs) -> Result<Json<BackupList>, HttpError> {
    let (bucket, mut clusters) = (&context.shen.view().tier()?.bucket, Vec::new());
    for cluster in bucket.clusters().await? {
        let here = cluster == context.shen.view().cluster_id();
        let mut listed =
            ClusterBackupDescription { cluster: cluster.to_string(), here, ..Default::default() };
        match bucket.cluster(cluster).catalogs().newest().await {
            Ok(Some(catalog)) => {
                let of_users = catalog.logs.iter().filter(|log| !log.name.is_internal());
                listed.logs = of_users.map(|log| log.name.to_string()).collect();
                listed.deleted_logs =
                    catalog.deleted.iter().map(|log| log.entry.name.to_string()).collect();
                listed.changed_ms = Some(catalog.written_ms);
            }
            other => listed.error = other.err(),
        }
        if let Err(error) = list_points(&context.shen, cluster, &mut listed).await {
            listed.error.get_or_insert(error);
        }
        clusters.push(listed);
    }
    clusters.sort_by_key(|cluster| cluster.changed_ms);
    Ok(Json(BackupList { clusters }))
}

pub async fn reset(
    WithLogs(context): WithLogs,
    JsonBody(request): JsonBody<DiscardBackupRequest>,
) -> StatusResult {
    check_accepted(
        &request,
        "in another bucket, tiered logs lose the records that have left the disks",
    )?;
    backups(&context)?.reset().await?;
    status(WithLogs(context)).await
}

pub async fn cut(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<DiscardBackupRequest>,
) -> StatusResult {
    let log = find_log(&context.shen, &name)?;
    context.shen.view().tier()?;
    if context.shen.view().directory().log_restore(log.number).is_some() {
        return Err(HttpError::invalid(format!(
            "log '{name}' is being restored; put back what its backup lacks, or delete the log"
        )));
    }
    check_accepted(&request, "the backup loses the records that the log lacks")?;
    let report = context.shen.admin().order_uploads(Some(log.number), UploadOrder::Cut).await;
    Ok(Json(describe_logs(&context.shen, report, |it| it.number == log.number)))
}

pub async fn verify(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<VerifyBackupRequest>,
) -> Result<Json<VerifyBackupResponse>, HttpError> {
    let log = find_log(&context.shen, &name)?;
    check_partition(request.partition, log.partitions)?;
    let id = PartitionId::new(log.number.0, request.partition);
    let VerifiedObjects { objects, bytes, findings, next } =
        backups(&context)?.verify(id, Offset(request.from)).await?;
    if next.is_none() && request.partition + 1 == log.partitions {
        // Only a leader knows which manifest is the newest, and it must stop removing records after damage.
        context.shen.admin().order_uploads(Some(log.number), UploadOrder::Check).await;
    }
    Ok(Json(VerifyBackupResponse { objects, bytes, findings, next: next.map(|next| next.0) }))
}

pub async fn restore_log(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<RestoreLogRequest>,
) -> Result<Json<RestoreLogResponse>, HttpError> {
    let parse = |name: &str| {
        LogName::for_user(name)
            .map_err(|error| HttpError::new(ErrorCode::LogNameInvalid, error.to_string()))
    };
    let restore = RestoreLog {
        name: parse(&name)?,
        new_name: parse(request.new_name.as_ref().unwrap_or(&name))?,
        cluster: request.from.as_deref().map(parse_cluster).transpose()?,
        until_ms: request.until_ms,
        is_deleted: request.deleted,
        is_newest: request.newest,
        accepts_other_schemas: request.accept_other_schemas,
    };
    let BegunLogRestore { point, warning } = backups(&context)?.restore_log(restore).await?;
    let begun = describe_restore(status(WithLogs(context)).await?.0, point);
    Ok(Json(RestoreLogResponse { begun, warning }))
}

pub async fn restore_cluster(
    WithLogs(context): WithLogs,
    JsonBody(request): JsonBody<RestoreClusterRequest>,
) -> Result<Json<RestoreClusterResponse>, HttpError> {
    let target = match (request.until_ms, request.newest) {
        (None, false) => RestoreTarget::LastPoint,
        (Some(time_ms), false) => RestoreTarget::Until(time_ms),
        (None, true) => RestoreTarget::Newest,
        (Some(_), true) => return Err(HttpError::invalid("give either until_ms or newest")),
    };
    let (backups, source) = (backups(&context)?, parse_cluster(&request.from)?);
    let point = backups.restore_cluster(source, target).await?;
    let omitted_logs = match point {
        Some(point) => point.omitted_logs,
        // The operator may have deleted the folder after an earlier call.
        None => backups.catalog_of(source).await.map_or(0, |it| it.restoring.len()),
    };
    let begun = describe_restore(status(WithLogs(context)).await?.0, point);
    Ok(Json(RestoreClusterResponse { omitted_logs, ..begun }))
}

fn describe_restore(status: BackupResponse, point: Option<ChosenPoint>) -> RestoreClusterResponse {
    RestoreClusterResponse {
        status,
        point_ms: point.map(|it| it.time_ms),
        later_offsets: point.and_then(|it| it.later_offsets),
        omitted_logs: 0,
    }
}

/// Fails if the last point is damaged, but lists the earlier ones then too.
async fn list_points(
    shen: &Shen,
    cluster: ClusterId,
    listed: &mut ClusterBackupDescription,
) -> Result<(), ApiError> {
    let points = shen.view().tier()?.bucket.cluster(cluster).points();
    let (last, highest) = points.newest_readable().await?;
    let first = points.oldest_readable().await?;
    listed.restore_points = first.zip(last.as_ref()).map(|(first, last)| RestorePointRange {
        count: last.number.saturating_sub(first.number) + 1,
        first_ms: first.time_ms,
        last_ms: last.time_ms,
    });
    if last.map_or(0, |it| it.number) < highest {
        points.load(highest).await?;
    }
    Ok(())
}

fn describe_point(
    PointStatus { time_ms, age, obstacle, is_uploading }: PointStatus,
) -> RestorePointState {
    RestorePointState {
        time_ms,
        age_ms: age.map(|age| age.as_nanos().div_ceil(1_000_000) as u64),
        obstacle,
        uploading: is_uploading,
    }
}

fn backups(context: &LogContext) -> Result<&Backups, ApiError> {
    context.shen.view().tier()?;
    context.backups.as_deref().ok_or_else(|| ApiError::unavailable("the backup"))
}

fn parse_cluster(text: &str) -> Result<ClusterId, HttpError> {
    let id = text.parse().ok().filter(|_| text.len() == 32);
    id.ok_or_else(|| {
        HttpError::invalid(
            "a cluster id has 32 hexadecimal digits; `pyralog backup list` shows them",
        )
    })
}

fn check_accepted(request: &DiscardBackupRequest, loss: &str) -> Result<(), HttpError> {
    match request.accept_data_loss {
        true => Ok(()),
        false => Err(HttpError::invalid(format!(
            "nothing was changed: {loss}; confirm that with --accept-data-loss"
        ))),
    }
}

fn describe(shen: &Shen, report: BackupReport) -> BackupResponse {
    describe_logs(shen, report, |_| true)
}

fn describe_logs(
    shen: &Shen,
    mut report: BackupReport,
    is_wanted: impl Fn(&LogEntry) -> bool,
) -> BackupResponse {
    let (directory, mut partitions) = (shen.view().directory(), Vec::new());
    let mut excluded_logs = Vec::new();
    for log in directory.logs().filter(|log| is_wanted(log)) {
        // Such a log can have records from before it got the setting.
        let has_restore = log.settings.durability == Durability::Fsync
            && directory.log_restore(log.number).is_some();
        if let Some(setting) = log.settings.backup_obstacle().filter(|_| !has_restore) {
            excluded_logs.push(ExcludedLog {
                log: log.name.to_string(),
                setting,
                iceberg: log.settings.is_iceberg_table(),
            });
            continue;
        }
        for id in (0..log.partitions).map(|partition| PartitionId::new(log.number.0, partition)) {
            let unanswered = || {
                let error = ApiError::new(ErrorCode::Unavailable, "no leader has answered");
                report
                    .has_bucket
                    .then(|| PartitionBackup { error: Some(error), ..PartitionBackup::default() })
            };
            let backup = report.partitions.remove(&id).or_else(unanswered);
            partitions.extend(backup.map(|backup| describe_partition(&directory, log, id, backup)));
        }
    }
    BackupResponse {
        url: shen.view().tier().ok().map(|tier| tier.bucket.url().to_owned()),
        errors: report.errors,
        restoring_from: directory.restoring_from().map(|cluster| cluster.to_string()),
        partitions,
        excluded_logs,
        restore_point: None,
    }
}

fn describe_partition(
    directory: &Directory,
    log: &LogEntry,
    id: PartitionId,
    backup: PartitionBackup,
) -> PartitionBackupDescription {
    let is_filled =
        directory.log_restore(id.log).map(|restore| restore.filled.contains_key(&id.partition));
    PartitionBackupDescription {
        log: log.name.to_string(),
        partition: id.partition.0,
        tiered: log.settings.is_tiered(),
        local_start: backup.local_start.map(|offset| offset.0),
        end: backup.end.map(|offset| offset.0),
        uploaded_end: backup.uploaded_end.map(|offset| offset.0),
        objects: backup.objects,
        bytes: backup.bytes,
        lag_ms: backup.lag_ms,
        restore_percent: is_filled
            .map(|is_filled| if is_filled { 100 } else { backup.restore_percent.unwrap_or(0) }),
        moving: directory.partition_move(id).is_some(),
        error: backup.error,
    }
}
