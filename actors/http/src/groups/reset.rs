//! `POST /v1/groups/{name}/offsets`: sets the committed offsets of a group without members.

use super::{FoundGroup, GroupContext, WithGroups, find_group, http_error};
use crate::error::HttpError;
use crate::logs::{check_partition, find_whole_log};
use crate::records::offset_at_time;
use crate::request::{JsonBody, PathName};
use axum::Json;
use pyralog_api::{
    ResetLogEnd, ResetLookup, ResetOffsetsRequest, ResetOffsetsResponse, ResetPartition,
    ResetTarget,
};
use pyralog_groups::{
    CommitOffsets, CommittedOffset, FetchOffsets, GroupError, GroupState, OffsetToCommit,
    TopicPartition,
};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shares::ShareStart;
use pyralog_shen::{LogMetadata, PartitionView};
use std::collections::BTreeMap;

/// Resets the offsets, or returns what a reset would do.
pub async fn reset_offsets(
    WithGroups(context): WithGroups,
    PathName(group): PathName,
    JsonBody(request): JsonBody<ResetOffsetsRequest>,
) -> Result<Json<ResetOffsetsResponse>, HttpError> {
    let found = find_group(&context, &group, true).await?;
    let has_members = match &found {
        FoundGroup::Consumer(it) => it.summary.state != GroupState::Empty,
        FoundGroup::Share(it) => !it.members.is_empty(),
        // A missing group is created, so that its first consumer starts at the given offsets.
        FoundGroup::Missing => false,
    };
    if has_members {
        return Err(http_error(&group, GroupError::NotEmpty));
    }
    let log = find_whole_log(&context.shen, &request.log, request.partitions.is_some()).await?;
    let numbers = requested_partitions(&log, request.partitions)?;
    let committed = match &found {
        FoundGroup::Share(it) => {
            let starts = it.partitions.iter().filter(|it| it.log == request.log && !it.needs_reset);
            let starts = BTreeMap::from_iter(starts.map(|it| (it.partition, it.start as i64)));
            numbers.iter().map(|number| starts.get(number).copied()).collect()
        }
        _ => committed_offsets(&context, &group, &log, &numbers).await?,
    };
    let ids: Vec<_> = numbers.iter().map(|n| PartitionId::new(log.number.0, *n)).collect();
    let views = context.shen.records().partitions(&ids).await;
    let mut partitions = Vec::with_capacity(numbers.len());
    for ((partition, before), view) in numbers.into_iter().zip(committed).zip(views) {
        let after = target_offset(&context, &log, (partition, view?), before, request.to).await?;
        partitions.push(ResetPartition { partition, before, after, discarded: None });
    }
    match (found, &context.shares) {
        (FoundGroup::Share(_), Some(shares)) => {
            let start =
                |it: &ResetPartition| ShareStart { partition: it.partition, offset: it.after };
            let starts = Vec::from_iter(partitions.iter().map(start));
            let discarded = shares.discarded_by_reset(&group, &request.log, &starts).await?;
            for (partition, discarded) in partitions.iter_mut().zip(discarded) {
                partition.discarded = discarded;
            }
            if !request.dry_run {
                shares.reset(&group, &request.log, &starts).await?;
            }
        }
        _ if request.dry_run => {}
        _ => commit(&context, &group, &log, &partitions).await?,
    }
    let (log, dry_run) = (request.log, request.dry_run);
    Ok(Json(ResetOffsetsResponse { group, log, dry_run, partitions }))
}

/// The partitions of the request, or all, in order and without duplicates.
fn requested_partitions(
    log: &LogMetadata,
    requested: Option<Vec<u32>>,
) -> Result<Vec<u32>, HttpError> {
    let mut numbers = requested.unwrap_or_else(|| (0..log.partitions).collect());
    numbers.sort_unstable();
    numbers.dedup();
    if let Some(last) = numbers.last() {
        check_partition(*last, log.partitions)?;
    }
    Ok(numbers)
}

fn topic_partition(log: &LogMetadata, partition: u32) -> TopicPartition {
    TopicPartition { topic: log.name.to_string(), partition }
}

async fn committed_offsets(
    context: &GroupContext,
    group: &str,
    log: &LogMetadata,
    numbers: &[u32],
) -> Result<Vec<Option<i64>>, HttpError> {
    let partitions = numbers.iter().map(|number| topic_partition(log, *number)).collect();
    let fetch = FetchOffsets { group: group.to_owned(), partitions: Some(partitions) };
    let offsets = context.groups.fetch(fetch).await.map_err(|error| http_error(group, error))?;
    let committed = |number: &u32| {
        let offset = offsets.iter().find(|offset| offset.partition.partition == *number)?;
        offset.committed.as_ref().map(|committed| committed.offset)
    };
    Ok(numbers.iter().map(committed).collect())
}

async fn target_offset(
    context: &GroupContext,
    log: &LogMetadata,
    (partition, view): (u32, PartitionView),
    committed: Option<i64>,
    target: ResetTarget,
) -> Result<u64, HttpError> {
    let id = PartitionId::new(log.number.0, partition);
    let offsets = view.watermarks;
    let (start, end) = (offsets.log_start.0, offsets.high.0);
    let offset = match target {
        ResetTarget::End(ResetLogEnd::Earliest) => start,
        ResetTarget::End(ResetLogEnd::Latest) => offsets.stable.0,
        ResetTarget::Offset(offset) => offset,
        ResetTarget::Lookup(ResetLookup::Timestamp(time)) => {
            offset_at_time(&context.shen, id, time).await?.unwrap_or(offsets.stable.0)
        }
        ResetTarget::Lookup(ResetLookup::Shift(records)) => {
            let Some(committed) = committed else {
                let message = format!(
                    "partition {partition} of '{}' has no committed offset that could be shifted; \
                     choose another target",
                    log.name
                );
                return Err(HttpError::invalid(message));
            };
            committed.max(0).saturating_add(records).max(0) as u64
        }
    };
    // A consumer whose offset lies before the start can skip to the end.
    if !view.is_start_exact && offset < offsets.stable.0 {
        let message = format!(
            "partition {partition} of '{}' needs the bucket to learn its start; see `pyralog backup status`",
            log.name
        );
        return Err(ApiError::new(ErrorCode::TierUnavailable, message).into());
    }
    Ok(offset.clamp(start, end))
}

async fn commit(
    context: &GroupContext,
    group: &str,
    log: &LogMetadata,
    partitions: &[ResetPartition],
) -> Result<(), HttpError> {
    let offset = |reset: &ResetPartition| OffsetToCommit {
        partition: topic_partition(log, reset.partition),
        log: log.number,
        committed: CommittedOffset {
            offset: reset.after as i64,
            leader_epoch: -1,
            metadata: String::new(),
        },
    };
    // A commit without a member id fails if the group has members by now.
    let commit = CommitOffsets {
        group: group.to_owned(),
        generation: -1,
        member: String::new(),
        instance: None,
        offsets: partitions.iter().map(offset).collect(),
    };
    let results = context.groups.commit(commit).await.map_err(|error| http_error(group, error))?;
    results.into_iter().try_for_each(|result| result.map_err(|error| http_error(group, error)))
}
