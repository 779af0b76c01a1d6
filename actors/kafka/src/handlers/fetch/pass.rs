//! One pass over the partitions of a fetch. What is read goes directly into the response.

use super::append_watch::AppendWatch;
use super::cold_reads::ColdReads;
use super::racks::RackRouting;
use super::read_ahead::ReadAhead;
use super::read_positions::ReadPositions;
use super::read_records::{ReadMode, ends_in_skipped_records, read_records};
use super::request::{FetchPartition, FetchRequest, ReadableLog};
use super::response::FetchResponse;
use crate::context::KafkaContext;
use crate::handlers::partition_id;
use crate::kafka_errors::{
    FENCED_LEADER_EPOCH, NONE, NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE, UNKNOWN_LEADER_EPOCH,
    kafka_error,
};
use crate::request::KafkaRequest;
use crate::response::KafkaResponse;
use bytes::Bytes;
use pyralog_model::{Isolation, NodeNumber, Offset, PartitionId};
use pyralog_shen::{Follower, Records, Watermarks};
use tokio::sync::OwnedSemaphorePermit;

/// The most bytes of records in a response, whatever the client requests.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

pub(super) struct FetchPass<'a> {
    response: FetchResponse<'a>,
    ahead: &'a mut ReadAhead,
    mode: ReadMode,
    /// Bytes of records that were read.
    pub bytes: usize,
    /// A partition has an error, a preferred read replica, or records behind skipped ones. The client should
    /// learn that at once.
    pub must_respond: bool,
    /// Bytes that may still be read.
    bytes_left: usize,
    /// The sum of the limits of all partitions.
    requested_bytes: usize,
    permit: Option<OwnedSemaphorePermit>,
}

/// The result for one partition.
#[derive(Default)]
pub(super) struct FetchedPartition {
    /// `None` if there is no such partition, or the caller may not read it.
    pub id: Option<PartitionId>,
    pub error: i16,
    pub watermarks: Option<Watermarks>,
    pub batches: Vec<Bytes>,
    pub bytes: usize,
    /// The client is to fetch from this node.
    pub preferred_read_replica: Option<NodeNumber>,
}

impl<'a> FetchPass<'a> {
    /// Reads all partitions, up to the limits of the request.
    pub(super) async fn run(
        context: &KafkaContext,
        request: &KafkaRequest,
        (fetch, logs): (&'a FetchRequest, Vec<ReadableLog<'_>>),
        routing: &RackRouting,
        (cold, watch, positions): (&mut ColdReads, &mut AppendWatch, &mut ReadPositions),
        ahead: &'a mut ReadAhead,
        response: FetchResponse<'a>,
    ) -> FetchPass<'a> {
        let mut pass = FetchPass {
            response,
            ahead,
            mode: ReadMode {
                isolation: fetch.isolation,
                version: request.version,
                wants_emptied_keys: fetch.wants_emptied_keys,
            },
            bytes: 0,
            must_respond: false,
            bytes_left: fetch.bytes_max.min(RESPONSE_BYTES_MAX),
            requested_bytes: fetch.partitions_bytes_max(),
            permit: None,
        };
        for (topic, log) in fetch.topics.iter().zip(logs) {
            pass.response.start_topic(topic);
            let mut positions = positions.of_log(context, &topic.key, &log);
            for partition in &topic.partitions {
                let found = log.as_ref().map_err(|code| *code).and_then(|(log, records)| {
                    let id = partition_id(Some(log), partition.index);
                    Ok((id.ok_or_else(|| context.unknown_log(NOT_LEADER_OR_FOLLOWER))?, *records))
                });
                let cached =
                    found.ok().and_then(|(id, records)| watch.mark_seen(records, routing, id));
                let is_outdated = positions
                    .as_mut()
                    .is_some_and(|it| it.take_outdated(context, partition, found));
                let fetched = match cached
                    .filter(|cached| routing.keeps_client() && is_at_end(partition, cached))
                {
                    _ if is_outdated => FetchedPartition::failed(OFFSET_OUT_OF_RANGE),
                    watermarks @ Some(_) => {
                        FetchedPartition { watermarks, ..FetchedPartition::default() }
                    }
                    None => pass.fetch_partition(context, routing, cold, partition, found).await,
                };
                pass.bytes += fetched.bytes;
                pass.must_respond |= fetched.is_urgent();
                let fetched = FetchedPartition { id: found.ok().map(|(id, _)| id), ..fetched };
                if let Some(positions) = &mut positions {
                    positions.note(context, partition, &fetched);
                }
                pass.response.add_partition(&topic.key, partition.index, fetched);
            }
            pass.response.end_topic();
        }
        pass.release_unused_memory();
        pass
    }

    pub(super) fn into_response(self, request: &KafkaRequest) -> KafkaResponse {
        self.response.finish(request, self.permit)
    }

    async fn fetch_partition(
        &mut self,
        context: &KafkaContext,
        routing: &RackRouting,
        cold: &mut ColdReads,
        partition: &FetchPartition,
        found: Result<(PartitionId, &Records), i16>,
    ) -> FetchedPartition {
        let (id, records) = match found {
            Ok(found) => found,
            Err(error) => return FetchedPartition::failed(error),
        };
        let follower = routing.follower(records, id);
        let without_records = match &follower {
            Some(follower) => FetchedPartition::check_follower(follower, partition),
            None => FetchedPartition::check(records, partition, id).await,
        };
        let offset = Offset(partition.offset as u64);
        // Only the leader reads from the bucket.
        let is_cold = records.is_cold(id, offset);
        if follower.is_none()
            && !is_cold
            && without_records.is_committed_up_to(partition.offset)
            && let preferred_read_replica @ Some(_) = routing.preferred_read_replica(context, id)
        {
            return FetchedPartition { preferred_read_replica, ..without_records };
        }
        let is_full = self.bytes_left == 0 && self.bytes > 0;
        if !without_records.has_records_from(partition.offset, self.mode.isolation) || is_full {
            return without_records;
        }
        match is_cold.then(|| cold.is_ready(records, id, offset)) {
            None | Some(Ok(true)) => {}
            Some(Ok(false)) => return without_records,
            Some(Err(error)) => return FetchedPartition::failed(kafka_error(error.code)),
        }
        if self.permit.is_none() {
            let bytes = self.bytes_left.min(self.requested_bytes).max(1);
            let permit = context.acquire_fetch_memory(bytes).await;
            self.bytes_left = self.bytes_left.min(permit.num_permits());
            self.permit = Some(permit);
        }
        self.read(context, records, partition, (id, follower.as_ref()), without_records).await
    }

    /// Reads the batches that fit. The first batches of a pass are returned whatever their size.
    async fn read(
        &mut self,
        context: &KafkaContext,
        records: &Records,
        partition: &FetchPartition,
        (id, follower): (PartitionId, Option<&Follower>),
        without_records: FetchedPartition,
    ) -> FetchedPartition {
        let bytes_max = self.bytes_left.min(partition.bytes_max as usize);
        let offset = Offset(partition.offset as u64);
        let ahead = match without_records.watermarks {
            Some(current) => self.ahead.take(id, offset, bytes_max, current).await,
            None => None,
        };
        match read_records(context, (id, records), follower, offset, bytes_max, self.mode, ahead)
            .await
        {
            Ok(read) if self.bytes == 0 || read.bytes <= bytes_max => {
                if follower.is_none() && read.bytes <= bytes_max {
                    self.ahead.start(context, records, id, &read, bytes_max);
                }
                self.bytes_left = self.bytes_left.saturating_sub(read.bytes);
                self.must_respond |= ends_in_skipped_records(&read, self.mode.isolation);
                FetchedPartition {
                    watermarks: Some(read.watermarks),
                    batches: read.batches,
                    bytes: read.bytes,
                    ..FetchedPartition::default()
                }
            }
            Ok(_) => {
                // The next batch does not fit. The client requests it again in its next fetch.
                if bytes_max == self.bytes_left {
                    self.bytes_left = 0;
                }
                without_records
            }
            Err(_) if follower.is_some() => FetchedPartition::failed(NOT_LEADER_OR_FOLLOWER),
            Err(error) => FetchedPartition::failed(kafka_error(error.code)),
        }
    }

    fn release_unused_memory(&mut self) {
        if let Some(permit) = &mut self.permit {
            let unused = permit.num_permits().saturating_sub(self.bytes);
            drop(permit.split(unused));
        }
    }
}

impl FetchedPartition {
    fn failed(error: i16) -> FetchedPartition {
        FetchedPartition { error, ..FetchedPartition::default() }
    }

    /// True if the client must act on this result.
    pub(super) fn is_urgent(&self) -> bool {
        self.error != NONE || self.preferred_read_replica.is_some()
    }

    /// Checks epoch and offset. The result has no records yet.
    ///
    /// An offset above the high watermark may belong to a record that this node does not know to be
    /// committed. Then the client waits. After OFFSET_OUT_OF_RANGE it would give up its position.
    async fn check(
        records: &Records,
        partition: &FetchPartition,
        id: PartitionId,
    ) -> FetchedPartition {
        let watermarks = match records.watermarks(id) {
            Ok(watermarks) => watermarks,
            Err(error) => return FetchedPartition::failed(kafka_error(error.code)),
        };
        if let Err(error) = check_leader_epoch(partition.leader_epoch, &watermarks) {
            return FetchedPartition::failed(error);
        }
        let offset = partition.offset;
        let is_valid = match offset > watermarks.high.0 as i64 {
            true => records.may_have_offset(id, Offset(offset as u64)).await,
            false => offset >= watermarks.log_start.0 as i64,
        };
        let error = if is_valid { NONE } else { OFFSET_OUT_OF_RANGE };
        FetchedPartition { error, watermarks: Some(watermarks), ..FetchedPartition::default() }
    }

    fn check_follower(follower: &Follower, partition: &FetchPartition) -> FetchedPartition {
        let watermarks = follower.watermarks();
        if let Err(error) = check_leader_epoch(partition.leader_epoch, &watermarks) {
            return FetchedPartition::failed(error);
        }
        match u64::try_from(partition.offset)
            .is_ok_and(|offset| follower.has_offset(Offset(offset)))
        {
            true => {
                FetchedPartition { watermarks: Some(watermarks), ..FetchedPartition::default() }
            }
            false => FetchedPartition::failed(NOT_LEADER_OR_FOLLOWER),
        }
    }

    /// True if all records before this offset are committed.
    fn is_committed_up_to(&self, offset: i64) -> bool {
        self.has_records_from(offset.saturating_sub(1), Isolation::ReadUncommitted)
    }

    fn has_records_from(&self, offset: i64, isolation: Isolation) -> bool {
        let end = self.watermarks.map_or(0, |watermarks| watermarks.end(isolation).0 as i64);
        self.error == NONE && offset < end
    }
}

/// True if the client has all records, and its request has no error.
fn is_at_end(partition: &FetchPartition, watermarks: &Watermarks) -> bool {
    partition.offset == watermarks.high.0 as i64
        && check_leader_epoch(partition.leader_epoch, watermarks).is_ok()
}

/// Compares the leader epoch that a client knows, or −1, with that of the partition.
pub(crate) fn check_leader_epoch(epoch: i32, watermarks: &Watermarks) -> Result<(), i16> {
    let current = watermarks.epoch.0 as i32;
    match epoch {
        ..0 => Ok(()),
        epoch if epoch < current => Err(FENCED_LEADER_EPOCH),
        epoch if epoch > current => Err(UNKNOWN_LEADER_EPOCH),
        _ => Ok(()),
    }
}
