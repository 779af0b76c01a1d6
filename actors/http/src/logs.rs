//! `/v1/logs`: list, create, describe, alter and delete logs.

use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::permission::{CheckedBody, Listing, NeedsRights, VisibleList};
use crate::replicas::{describe_replicas, leader_name};
use crate::request::PathName;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use pyralog_access::Caller;
use pyralog_api::{
    AlterLogRequest, CreateLogRequest, DeleteLogResponse, LogDescription, LogList, LogSummary,
    NewLog, PartitionDescription, SchemaDescription, ValidatedLog,
};
use pyralog_directory::LogEntry;
use pyralog_model::SCHEMAS_LOG;
use pyralog_model::{
    ApiError, ErrorCode, LogName, Operation, PartitionId, ResourceType, Schema, SchemaError,
};
use pyralog_shen::{CreateLog, LogChanges, LogMetadata, PartitionReplicas, PartitionView, Shen};
use std::sync::Arc;

impl Listing for LogList {
    fn keep_visible(&mut self, caller: &Caller) {
        self.logs.retain(|log| caller.may_see(ResourceType::Log, &log.name));
    }
}

/// `GET /v1/logs`.
pub async fn list(WithLogs(context): WithLogs) -> VisibleList<LogList> {
    let warnings = Vec::from_iter(context.shen.view().refresh_directory().await);
    let logs = context.shen.view().logs().iter().map(|log| summary(log)).collect();
    VisibleList::new(&context.caller, LogList { logs, warnings })
}

impl NeedsRights for CreateLogRequest {
    fn check(&self, caller: &Caller, _: &str) -> Result<(), ApiError> {
        caller.check_log_creation(&self.name)?;
        match &self.schema_from {
            Some(_) if caller.may(Operation::Read, ResourceType::Log, SCHEMAS_LOG) => {
                caller.check(Operation::Read, ResourceType::Log, SCHEMAS_LOG)
            }
            Some(subject) => caller.check(Operation::Read, ResourceType::Subject, subject),
            None => Ok(()),
        }
    }
}

/// `POST /v1/logs`.
pub async fn create(
    WithLogs(context): WithLogs,
    CheckedBody(request): CheckedBody<CreateLogRequest>,
) -> Result<Response, HttpError> {
    let name = LogName::for_user(&request.name)
        .map_err(|error| HttpError::new(ErrorCode::LogNameInvalid, error.to_string()))?;
    let validate_only = request.validate_only;
    let (schema, omitted_fields) = schema_of_new_log(&context, &request).await?;
    let create = CreateLog {
        name,
        partitions: request.partitions,
        replication_factor: request.replication_factor,
        settings: request.settings.into_iter().collect(),
        schema,
        validate_only,
    };
    let log = context.shen.admin().create_log(create).await?;
    if validate_only {
        let log = validated_log(&context.caller, &log);
        return Ok(Json(NewLog { log, omitted_fields }).into_response());
    }
    let log = description(&context, &log).await;
    Ok((StatusCode::CREATED, Json(NewLog { log, omitted_fields })).into_response())
}

/// `GET /v1/logs/{name}`.
pub async fn describe(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
) -> Result<Json<LogDescription>, HttpError> {
    let outdated = context.shen.view().refresh_directory().await;
    let mut log = description(&context, &*find_log(&context.shen, &name)?).await;
    log.warnings.extend(outdated);
    Ok(Json(log))
}

/// `PATCH /v1/logs/{name}`: alters settings, columns, and the numbers of partitions and copies.
pub async fn alter(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    CheckedBody(request): CheckedBody<AlterLogRequest>,
) -> Result<Response, HttpError> {
    let log = find_log(&context.shen, &name)?;
    let validate_only = request.validate_only;
    let altered =
        context.shen.admin().alter_log(&log, parse_changes(request)?, validate_only).await?;
    if validate_only {
        return Ok(Json(validated_log(&context.caller, &altered)).into_response());
    }
    Ok(Json(description(&context, &*find_log(&context.shen, &name)?).await).into_response())
}

/// `DELETE /v1/logs/{name}`.
pub async fn delete(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
) -> Result<Json<DeleteLogResponse>, HttpError> {
    let log = find_log(&context.shen, &name)?;
    if log.internal && context.shen.view().directory().log_restore(log.number).is_none() {
        let message = format!("'{name}' belongs to the system and cannot be deleted");
        return Err(HttpError::new(ErrorCode::LogNameInvalid, message));
    }
    let warning = context.shen.admin().delete_log(log.number).await?;
    Ok(Json(DeleteLogResponse { log: summary(&log), warning }))
}

pub fn find_log(shen: &Shen, name: &str) -> Result<Arc<LogMetadata>, HttpError> {
    let missing = || HttpError::new(ErrorCode::LogNotFound, format!("there is no log '{name}'"));
    shen.view().log(name).ok_or_else(missing)
}

/// Like `find_log`, for a request that needs all partitions of the log unless it names some.
pub async fn find_whole_log(
    shen: &Shen,
    name: &str,
    names_partitions: bool,
) -> Result<Arc<LogMetadata>, HttpError> {
    let log = find_log(shen, name)?;
    Ok(if names_partitions { log } else { shen.records().with_all_partitions(&log).await? })
}

/// Fails if a log with so many `partitions` does not have this one.
pub fn check_partition(partition: u32, partitions: u32) -> Result<(), HttpError> {
    if partition < partitions {
        return Ok(());
    }
    let message = format!("the log has partitions 0 to {}, not {partition}", partitions - 1);
    Err(HttpError::new(ErrorCode::PartitionNotFound, message))
}

/// Returns `error`, or a better one if the log was deleted during the request: then that is the
/// cause of any other error.
pub fn or_deleted(context: &LogContext, log: &LogMetadata, error: HttpError) -> HttpError {
    let name = &log.name;
    match context.shen.view().log(name.as_str()) {
        Some(found) if found.number == log.number => error,
        _ => HttpError::new(ErrorCode::LogNotFound, format!("log '{name}' was deleted meanwhile")),
    }
}

/// Each part of a request needs the right that its Kafka request needs.
impl NeedsRights for AlterLogRequest {
    fn check(&self, caller: &Caller, name: &str) -> Result<(), ApiError> {
        let AlterLogRequest {
            settings,
            unset,
            schema,
            partitions,
            replication_factor,
            cancel_moves,
            validate_only: _,
        } = self;
        if !settings.is_empty() || !unset.is_empty() {
            caller.check(Operation::AlterConfigs, ResourceType::Log, name)?;
        }
        if schema.is_some() || partitions.is_some() {
            caller.check(Operation::Alter, ResourceType::Log, name)?;
        }
        if replication_factor.is_some() || *cancel_moves {
            caller.check_cluster(Operation::Alter)?;
        }
        // The response describes the log.
        caller.check(Operation::Describe, ResourceType::Log, name)
    }
}

fn may_see_settings(caller: &Caller, log: &LogName) -> bool {
    caller.may(Operation::DescribeConfigs, ResourceType::Log, log.as_str())
}

fn parse_changes(request: AlterLogRequest) -> Result<LogChanges, HttpError> {
    let AlterLogRequest { settings, unset, schema, partitions, cancel_moves, .. } = request;
    let copies = request.replication_factor;
    if let Some(key) = unset.iter().find(|key| settings.contains_key(*key)) {
        let message = format!("'{key}' is both in settings and in unset; remove one of them");
        return Err(HttpError::invalid(message));
    }
    let set = settings.into_iter().map(|(key, value)| (key, Some(value)));
    let settings: Vec<_> = set.chain(unset.into_iter().map(|key| (key, None))).collect();
    let has_numbers = partitions.is_some() || copies.is_some();
    if settings.is_empty() && schema.is_none() && !has_numbers && !cancel_moves {
        let message = "the request changes nothing; give settings, unset, schema, partitions or \
                           replication_factor";
        return Err(HttpError::invalid(message));
    }
    let schema = schema.as_deref().map(parse_schema).transpose()?;
    Ok(LogChanges { settings, schema, partitions, replication_factor: copies, cancel_moves })
}

/// Also returns the fields of a subject that get no column.
async fn schema_of_new_log(
    context: &LogContext,
    request: &CreateLogRequest,
) -> Result<(Option<Schema>, Vec<String>), HttpError> {
    let Some(subject) = &request.schema_from else {
        return Ok((request.schema.as_deref().map(parse_schema).transpose()?, Vec::new()));
    };
    if request.schema.is_some() {
        return Err(HttpError::invalid("give either schema or schema_from"));
    }
    context.shen.schemas().catch_up().await?;
    let (registry, subject) = (context.shen.schemas().known(), subject.clone());
    let message = request.settings.get("pyralog.schema.message").cloned();
    let columns =
        tokio::task::spawn_blocking(move || registry.columns_of(&subject, message.as_deref()));
    let (schema, omitted) = columns.await.map_err(|_| ApiError::unavailable("the registry"))??;
    Ok((Some(schema), omitted))
}

fn parse_schema(text: &str) -> Result<Schema, HttpError> {
    text.parse()
        .map_err(|error: SchemaError| HttpError::new(ErrorCode::SchemaInvalid, error.to_string()))
}

/// The response with `validate_only`. It has only what is known before the log exists.
fn validated_log(caller: &Caller, log: &LogEntry) -> ValidatedLog {
    ValidatedLog {
        name: log.name.to_string(),
        partition_count: log.partitions,
        replication_factor: log.replication_factor,
        settings: if may_see_settings(caller, &log.name) { log.setting_rows() } else { Vec::new() },
        schema: log.schema.as_ref().map(SchemaDescription::of),
        validate_only: true,
    }
}

fn summary(log: &LogMetadata) -> LogSummary {
    LogSummary {
        name: log.name.to_string(),
        number: log.number.0,
        partition_count: log.partitions,
        replication_factor: log.replication_factor,
        internal: log.internal,
    }
}

async fn description(context: &LogContext, log: &LogMetadata) -> LogDescription {
    let ids = (0..log.partitions).map(|partition| PartitionId::new(log.number.0, partition));
    let ids: Vec<PartitionId> = ids.collect();
    let replicas = context.shen.view().replicas(Some(log.number));
    let (views, replicas) = tokio::join!(context.shen.records().partitions(&ids), replicas);
    // This fails only while the node stops.
    let replicas = replicas.unwrap_or_default();
    let partitions = ids.iter().zip(views).map(|(id, view)| {
        // They have the same order, but the log may have been deleted meanwhile.
        let replicas = replicas.get(id.partition.0 as usize);
        partition_description(id.partition.0, &view, replicas)
    });
    let changes = context.shen.view().replica_changes();
    let changes = changes.iter().filter(|change| change.partition.log == log.number);
    let ignored =
        log.settings.without_effect().filter(|_| may_see_settings(&context.caller, &log.name));
    LogDescription {
        warnings: ignored.map(|(key, instead)| format!("{key} has no effect: {instead}")).collect(),
        summary: summary(log),
        incomplete_copies: changes.map(|change| change.incomplete.len() as u64).sum(),
        topic_id: log.topic_id.iter().map(|byte| format!("{byte:02x}")).collect(),
        settings: if may_see_settings(&context.caller, &log.name) {
            log.setting_rows()
        } else {
            Vec::new()
        },
        schema: log.schema.as_ref().map(SchemaDescription::of),
        partitions: partitions.collect(),
    }
}

fn partition_description(
    partition: u32,
    view: &Result<PartitionView, ApiError>,
    replicas: Option<&PartitionReplicas>,
) -> PartitionDescription {
    let serving = view.as_ref().ok();
    PartitionDescription {
        partition,
        start: serving.and_then(PartitionView::exact_start).map(|start| start.0),
        high: serving.map(|view| view.watermarks.high.0),
        epoch: serving.map(|view| view.watermarks.epoch.0),
        bytes: serving
            .map(|view| view.sizes.segment_bytes.saturating_add(view.sizes.tail_bytes as u64)),
        segments: serving.map(|view| view.sizes.segments as u64),
        error: view.as_ref().err().map(ToString::to_string),
        leader: replicas.and_then(leader_name),
        replicas: replicas.map(describe_replicas).unwrap_or_default(),
    }
}
