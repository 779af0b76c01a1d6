//! The routes of share groups: their settings, and workers that take and acknowledge records. Any Pyramid serves them.

use super::take_response::send_counted;
use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::records::consumed_record;
use crate::request::{JsonBody, OptionalJsonBody, PathName};
use axum::Json;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use pyralog_access::QuotaKind;
use pyralog_api::{
    AlterShareGroupRequest, CreateShareGroupRequest, GroupDetails, GroupListEntry, GroupMember,
    LockedRecord, ReceiptsRequest, ReceiptsResponse, RetryResponse, ShareGroupDetails, ShareMember,
    TakeRequest, TakeResponse,
};
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, Offset, PartitionId, decode_records,
};
use pyralog_shares::{LockOutcome, ReceiptBatch, SettingChanges, ShareSession, TakenRecords};
use std::time::Duration;

/// Their receipts fit into one request.
const TAKE_RECORDS_MAX: u32 = 2_000;
const TAKE_BYTES_MAX: usize = 4 << 20;
const WAIT_MS_MAX: u64 = 30_000;

/// `PUT /v1/groups/{name}`.
pub async fn create(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    OptionalJsonBody(request): OptionalJsonBody<CreateShareGroupRequest>,
) -> Result<Json<GroupDetails>, HttpError> {
    let session = session(&context)?;
    session.create(&name, request.settings, &request.logs).await?;
    Ok(Json(details(session.describe(&name, false).await?)))
}

/// `PATCH /v1/groups/{name}`.
pub async fn alter(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<AlterShareGroupRequest>,
) -> Result<Json<GroupDetails>, HttpError> {
    let session = session(&context)?;
    session.describe_members(&name).await?;
    session
        .configure(
            &name,
            SettingChanges { values: request.settings.into_iter().collect(), replaces_all: false },
            false,
        )
        .await?;
    Ok(Json(details(session.describe(&name, false).await?)))
}

/// `POST /v1/groups/{name}/retry`.
pub async fn retry(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
) -> Result<Json<RetryResponse>, HttpError> {
    let retried = session(&context)?.retry(&name).await;
    if retried.as_ref().err().is_none_or(|error| error.code == ErrorCode::Timeout) {
        context.caller.record("retry", &format!("group {name}"));
    }
    Ok(Json(RetryResponse { retried: retried? }))
}

/// `POST /v1/groups/{name}/take`.
pub async fn take(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    JsonBody(request): JsonBody<TakeRequest>,
) -> Result<Response, HttpError> {
    let (records_max, wait_ms) = (request.max.unwrap_or(1), request.wait_ms.unwrap_or(0));
    if !(1..=TAKE_RECORDS_MAX).contains(&records_max) {
        return Err(HttpError::invalid(format!(
            "max must be a number from 1 to {TAKE_RECORDS_MAX}"
        )));
    } else if wait_ms > WAIT_MS_MAX {
        return Err(HttpError::invalid(format!("wait_ms must be at most {WAIT_MS_MAX}")));
    }
    // A wait after the take would use up the time of its locks.
    context.throttle(QuotaKind::Consume, 0).await?;
    let bytes_max = context
        .caller
        .rate(QuotaKind::Consume)
        .map_or(TAKE_BYTES_MAX, |rate| TAKE_BYTES_MAX.min(rate as usize));
    let session = session(&context)?;
    let (wait, stopped) = (Duration::from_millis(wait_ms), async { _ = context.stopped().await });
    let mut batch = tokio::select! {
        biased;
        batch = session.take(&name, &request.log, records_max as usize, bytes_max, wait, stopped) => batch?,
        error = context.revoked() => return Err(error),
    };
    let mut response = TakeResponse { records: Vec::new(), lock_ms: None };
    for (id, taken) in std::mem::take(&mut batch.partitions) {
        context.caller.charge(QuotaKind::Consume, taken.batches.iter().map(Vec::len).sum());
        response.lock_ms = Some(taken.lock.as_millis() as u64);
        add_records(&batch, id, taken, &mut response.records)?;
    }
    Ok(send_counted(&response, batch.memory))
}

fn add_records(
    batch: &ReceiptBatch,
    id: PartitionId,
    taken: TakenRecords,
    records: &mut Vec<LockedRecord>,
) -> Result<(), ApiError> {
    let corrupt = |cause: String| {
        ApiError::new(
            ErrorCode::RecordCorrupt,
            format!("a locked record cannot be decoded: {cause}"),
        )
    };
    for bytes in taken.batches.into_iter().map(Bytes::from) {
        let header = BatchHeader::parse(&bytes).map_err(|it| corrupt(it.to_string()))?;
        for record in decode_records(&header, &bytes, BATCH_RECORDS_BYTES_MAX)
            .map_err(|it| corrupt(it.to_string()))?
        {
            let record = record.map_err(|it| corrupt(it.to_string()))?;
            let offset = (header.base_offset + i64::from(record.offset_delta)).unsigned_abs();
            let range = taken.ranges.get(taken.ranges.partition_point(|range| range.last < offset));
            let Some(range) = range.filter(|range| range.first <= offset) else { continue };
            records.push(LockedRecord {
                receipt: batch.receipt(id, offset),
                attempt: range.attempt,
                record: consumed_record(id.partition.0, Offset(offset), None, &record),
            });
        }
    }
    Ok(())
}

/// `POST /v1/groups/{name}/accept`, `release`, `reject` and `renew`.
pub fn acknowledge(outcome: LockOutcome) -> MethodRouter<crate::context::HttpContext> {
    post(
        async move |WithLogs(context): WithLogs,
                    PathName(name): PathName,
                    JsonBody(request): JsonBody<ReceiptsRequest>| {
            let ReceiptsRequest { receipts, delay_ms } = request;
            let outcome = match (outcome, delay_ms) {
                (LockOutcome::Release(_), _) => {
                    LockOutcome::Release(delay_ms.map(Duration::from_millis))
                }
                (_, None) => outcome,
                (_, Some(_)) => return Err(HttpError::invalid("only a release takes delay_ms")),
            };
            let Some(failed) = session(&context)?.acknowledge(&name, &receipts, outcome).await?
            else {
                return Ok((
                    StatusCode::OK,
                    Json(ReceiptsResponse {
                        acknowledged: receipts.len(),
                        failed: Vec::new(),
                        error: None,
                    }),
                ));
            };
            let error = HttpError::from(failed.error);
            let failed =
                Vec::from_iter(failed.positions.iter().map(|position| receipts[*position].clone()));
            let response = ReceiptsResponse {
                acknowledged: receipts.len() - failed.len(),
                failed,
                error: Some(error.body().error),
            };
            Ok((error.status(), Json(response)))
        },
    )
}

pub(super) fn details(group: ShareGroupDetails) -> GroupDetails {
    let member = |it: &ShareMember| GroupMember {
        member: it.member.clone(),
        instance: None,
        client_id: it.client_id.clone(),
        client_host: it.client_host.clone(),
        assigned: it.assigned.clone(),
    };
    GroupDetails {
        summary: GroupListEntry::of_share_group(group.name.clone(), group.members.len()),
        generation: 0,
        assignor: String::new(),
        leader: None,
        members: group.members.iter().map(member).collect(),
        offsets: Vec::new(),
        share: Some(group),
    }
}

fn session(context: &LogContext) -> Result<ShareSession, ApiError> {
    context
        .shares
        .as_ref()
        .map(|it| it.for_caller(&context.caller))
        .ok_or_else(|| ApiError::unavailable("the share groups"))
}
