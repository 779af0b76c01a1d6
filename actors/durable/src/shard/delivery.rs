//! Carries out the jobs of the outbox, on the partitions and shards of any node.

use super::log::ShardLog;
use crate::DurableActors;
use crate::outbox::{DeliveryJob, DeliveryResult};
use crate::protocol::MessageBatch;
use crate::record::StoredOutput;
use pyralog_model::{
    ApiError, BatchBuilder, BatchHeader, ErrorCode, Isolation, Offset, PartitionId,
};
use pyralog_shen::Shen;
use std::time::Duration;

/// The bytes of one read of a search.
const READ_BYTES: usize = 1 << 20;
/// Sequence numbers have 31 bits.
const SEQUENCES: u64 = 1 << 31;
/// The pause before an attempt doubles with each failure, from the first value to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(500));
/// A search starts this far before the commit time, because the target may set its own timestamps.
const SEARCH_MARGIN_MS: i64 = 5 * 60 * 1_000;

pub(super) type FinishedDelivery = (PartitionId, Result<DeliveryResult, ApiError>);

/// Runs a delivery. The backoff grows with `failures`.
pub(super) async fn deliver(
    actors: DurableActors,
    source: ShardLog,
    target: PartitionId,
    job: DeliveryJob,
    failures: u32,
) -> FinishedDelivery {
    if failures > 0 {
        tokio::time::sleep((PAUSES.0 * (1 << failures.min(16))).min(PAUSES.1)).await;
    }
    let (node, shen) = (&actors.0, &actors.0.shen);
    let result = match job {
        job if target.log == source.partition.id().log => {
            send_messages(&actors, &source, target, job).await
        }
        _ if node.is_deleted(target) => Ok(DeliveryResult::LogDeleted),
        DeliveryJob::NewSession => {
            node.pharaoh.new_producer_id().await.map(|id| DeliveryResult::Session(id.0))
        }
        DeliveryJob::Append { session, first, outputs } => {
            append(shen, target, (session, first), &outputs).await
        }
        DeliveryJob::Search { session, first, since } => {
            search(shen, target, (session, first), since).await.map(DeliveryResult::Found)
        }
    };
    (target, result)
}

/// A shard remembers the numbers of the messages that it has received, so a repeat needs no producer session.
async fn send_messages(
    actors: &DurableActors,
    source: &ShardLog,
    target: PartitionId,
    job: DeliveryJob,
) -> Result<DeliveryResult, ApiError> {
    match job {
        // The source begins a new session only after it has lost commits, and it then has a higher epoch.
        DeliveryJob::NewSession => Ok(DeliveryResult::Session(source.epoch()?.0.into())),
        DeliveryJob::Search { .. } => Ok(DeliveryResult::Found(0)),
        DeliveryJob::Append { session, first, outputs } => {
            let (source, count) = (source.partition.id().partition.0, outputs.len());
            let messages =
                outputs.into_iter().map(|(_, it)| it.value.unwrap_or_default()).collect();
            actors
                .deliver(target.partition.0, MessageBatch { source, session, first, messages })
                .await?;
            Ok(DeliveryResult::Appended(count))
        }
    }
}

async fn append(
    shen: &Shen,
    target: PartitionId,
    (session, first): (u64, u64),
    outputs: &[(i64, StoredOutput)],
) -> Result<DeliveryResult, ApiError> {
    let mut batch = BatchBuilder::new();
    for (timestamp, output) in outputs {
        let headers: Vec<_> = output.headers().collect();
        batch.push(*timestamp, output.key.as_deref(), output.value.as_deref(), &headers);
    }
    let batch = batch.finish_for(session as i64, 0, (first % SEQUENCES) as i32);
    let batch = batch.expect("a job has outputs");
    let header = BatchHeader::parse(&batch).expect("the builder made the batch");
    match async { shen.records().append(target, vec![(header, batch)]).await?.await }.await {
        Ok(_) => Ok(DeliveryResult::Appended(outputs.len())),
        Err(error) => match error.code {
            ErrorCode::SequenceDuplicate => Ok(DeliveryResult::Duplicate(outputs.len())),
            ErrorCode::SequenceGap => Ok(DeliveryResult::Gap(outputs.len())),
            _ => Err(error),
        },
    }
}

/// Reads the target from the time of a commit on, and counts the outputs of the session from the
/// number `first` on. This does not depend on the target's memory of the session.
async fn search(
    shen: &Shen,
    target: PartitionId,
    (session, first): (u64, u64),
    since: i64,
) -> Result<usize, ApiError> {
    let parse = |batch: &[u8]| {
        let invalid = |error| format!("the log has an invalid batch: {error}");
        BatchHeader::parse(batch).map_err(|it| ApiError::new(ErrorCode::RecordCorrupt, invalid(it)))
    };
    // A search by time does not find records without a timestamp.
    let start = match since.saturating_sub(SEARCH_MARGIN_MS) {
        ..0 => 0,
        since => match shen.records().batch_at_time(target, since).await? {
            Some(batch) => parse(&batch)?.base_offset as u64,
            None => return Ok(0),
        },
    };
    let offsets = shen.records().offsets(&[target]).await.remove(0)?;
    let mut from = Offset(start).max(offsets.log_start);
    // The outputs may lie behind an open transaction. Earlier releases have none, and know only one isolation.
    let records = match offsets.stable < offsets.high {
        true => &shen.records().with_isolation(Isolation::ReadUncommitted),
        false => shen.records(),
    };
    let mut found = 0;
    while from < offsets.high {
        let batches = records.read(target, from, READ_BYTES).await?.batches;
        if batches.is_empty() {
            return Err(ApiError::unavailable("the partition"));
        }
        for batch in batches {
            let header = parse(&batch)?;
            from = Offset(header.base_offset as u64).plus(header.offset_count());
            if header.producer_id == session as i64 {
                let end = header.base_sequence as u64 + header.offset_count();
                let ahead = end.wrapping_sub(first) % SEQUENCES;
                found = if ahead < SEQUENCES / 2 { ahead } else { 0 };
            }
        }
    }
    Ok(found as usize)
}
