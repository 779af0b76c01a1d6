//! Reads the own log for the replicas that follow this one.

use super::{Replica, ReplicaArguments, ReplicaEvent};
use crate::partition::PartitionMessage;
use crate::replication::copy_rate::CopyRate;
use crate::replication::{EpochSample, ReplicaRecords};
use crate::store::ReaderPool;
use pyralog_log::{LogError, PartitionLog, ReplicaBatch};
use pyralog_model::{LeaderEpoch, Offset, StoreId};
use pyralog_ouroboros::{Chunk, LogEnd, MemberEvent, Ticket};
use ractor::ActorRef;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Tombstones stay for this long after a learner has read records. A learner that misses a tombstone
/// must begin again, so a long copy would otherwise never end.
const TOMBSTONE_HOLD: Duration = Duration::from_secs(30);
/// The most bytes of one read. It reserves this much of the memory that all partitions share.
const READ_BYTES_MAX: u32 = 1 << 20;

impl Replica {
    /// Reads records for the next copy: at once if they are in memory and the next copy is not too
    /// far behind.
    pub(super) fn read(
        &mut self,
        ticket: Ticket,
        offsets: std::ops::Range<Offset>,
        bytes_max: u32,
    ) -> Option<MemberEvent<ReplicaRecords>> {
        // The next copy appends the chunk at once. With its frame headers, it must fit one WAL file.
        let wal_share = u32::try_from(self.arguments.store.wal_file_bytes / 4).unwrap_or(u32::MAX);
        let bytes_max = bytes_max.min(READ_BYTES_MAX).min(wal_share);
        let is_learner = !self.chain.contains(&ticket.follower());
        if is_learner {
            self.arguments.log.keep_tombstones_for(TOMBSTONE_HOLD);
            if let Some(rate) = self.rate_for(ticket.follower(), offsets.start) {
                self.read_at_rate(ticket, offsets, bytes_max, rate);
                return None;
            }
        }
        let ReplicaArguments { log, store, links, actor, .. } = &self.arguments;
        let memory = links.try_reserve(ticket.follower(), bytes_max);
        if memory.is_some() && log.is_in_memory_for_replica(offsets.start) {
            match read_chunk(log, offsets.clone(), bytes_max) {
                Ok(mut chunk) => {
                    chunk.payload.memory = memory.map(|memory| shrink(memory, chunk.bytes));
                    return Some(MemberEvent::Read { ticket, chunk: Some(chunk) });
                }
                Err(error) => {
                    read_failed(actor, ticket, error);
                    return None;
                }
            }
        }
        let (log, store, links, actor) =
            (Arc::clone(log), store.clone(), links.clone(), actor.clone());
        // While the next epoch is prepared, writes wait for the learner.
        let is_repair = is_learner && self.member.is_in_chain();
        let pool = if is_repair { ReaderPool::Background } else { ReaderPool::Foreground };
        tokio::spawn(async move {
            let memory = match memory {
                Some(memory) => memory,
                None => links.reserve(ticket.follower(), bytes_max).await,
            };
            let read = move |log: &PartitionLog| read_chunk(log, offsets.clone(), bytes_max);
            send_chunk(&actor, ticket, store.read_log_on(pool, &log, read).await, memory);
        });
        None
    }

    /// The bytes per second for a learner that reads at this offset. `None` if there is no limit.
    ///
    /// Only the records from before a move are limited. Otherwise a partition that is written faster
    /// than the limit would never be complete.
    fn rate_for(&mut self, learner: StoreId, offset: Offset) -> Option<u64> {
        let ReplicaArguments { log, circles, .. } = &self.arguments;
        let directory = circles.hub().directory();
        let node = directory.node_of_store(learner)?.number;
        let change = directory.partition_move(log.id()).filter(|it| !it.from.contains(&node));
        let generation = change.and(directory.placement(log.id()))?.generation;
        let (_, end) = *self.end_before_move.insert(match self.end_before_move {
            Some((known, end)) if known == generation => (known, end),
            _ => (generation, log.end()),
        });
        // While the next epoch is prepared, writes wait for the learner.
        (offset < end && self.member.is_in_chain()).then(|| directory.settings().copy_rate)
    }

    fn read_at_rate(
        &self,
        ticket: Ticket,
        offsets: std::ops::Range<Offset>,
        bytes_max: u32,
        rate: u64,
    ) {
        let ReplicaArguments { log, store, links, actor, .. } = &self.arguments;
        let (log, store, links, actor) =
            (Arc::clone(log), store.clone(), links.clone(), actor.clone());
        let bytes_max = bytes_max.min(CopyRate::read_bytes_max(rate));
        tokio::spawn(async move {
            let (_turn, memory) = loop {
                let turn = links.copy_rate().wait_for_turn().await;
                if let Some(memory) = links.try_reserve(ticket.follower(), bytes_max) {
                    break (turn, memory);
                }
                // A learner that reads nothing must not hold the turn of the others.
                drop(turn);
                drop(links.reserve(ticket.follower(), bytes_max).await);
            };
            let read = move |log: &PartitionLog| read_chunk(log, offsets.clone(), bytes_max);
            let read = store.read_log_on(ReaderPool::Background, &log, read).await;
            if let Ok(chunk) = &read {
                links.copy_rate().charge(chunk.bytes, rate);
            }
            send_chunk(&actor, ticket, read, memory);
        });
    }

    /// A read that meets damage proves nothing. It becomes a finding, and the replica is rebuilt.
    pub(super) async fn is_contradicted_by(&self, sample: EpochSample) -> bool {
        let ReplicaArguments { log, store, .. } = &self.arguments;
        self.member.is_learner()
            && matches!(store.read_log(log, move |log| sample.contradicts(log)).await, Ok(true))
    }

    pub(super) fn find_epoch_end(&self, ticket: Ticket, epoch: LeaderEpoch) {
        let ReplicaArguments { log, store, actor, .. } = &self.arguments;
        let (log, store, actor) = (Arc::clone(log), store.clone(), actor.clone());
        let decided = self.log_start.replicated.decided();
        let learner = Some(ticket.follower())
            .filter(|it| self.member.is_in_chain() && !self.chain.contains(it));
        tokio::spawn(async move {
            let find = move |log: &PartitionLog| {
                let found = log.epoch_end_for_replica(epoch)?;
                let sample = learner.and(found).map(|(epoch, _)| EpochSample::read(log, epoch));
                // Afterwards, because the start may move meanwhile.
                Ok((found, sample, log.bounds().0.max(decided)))
            };
            match store.read_log(&log, find).await {
                Ok((found, sample, log_start)) => {
                    // Damage in records that the learner already has must not keep it from following.
                    if let (Some(learner), Some(Ok(sample))) = (learner, sample) {
                        let event = ReplicaEvent::SampleRead { learner, sample };
                        let _ = actor.cast(PartitionMessage::Replicate(event));
                    }
                    let found = found.map(|(epoch, end)| LogEnd { epoch, end });
                    send(&actor, MemberEvent::EpochEnd { ticket, found, log_start });
                }
                Err(error) => read_failed(&actor, ticket, error),
            }
        });
    }
}

/// Reads batches of one epoch for the next copy.
fn read_chunk(
    log: &PartitionLog,
    offsets: std::ops::Range<Offset>,
    bytes_max: u32,
) -> Result<Chunk<ReplicaRecords>, LogError> {
    let read = log.read_with_staged(offsets.start, bytes_max as usize)?;
    if read.batches.is_empty() {
        return Err(LogError::OutOfRange {
            from: offsets.start,
            start: read.log_start,
            end: read.end,
        });
    }
    let (mut epoch, mut next, mut bytes) = (None, offsets.start, 0);
    let mut batches: Vec<ReplicaBatch> = Vec::with_capacity(read.batches.len());
    let log_start = read.log_start;
    for batch in read.batches {
        let is_later_epoch = epoch.is_some() && batch.epoch().is_some() && batch.epoch() != epoch;
        if batch.end() > offsets.end || is_later_epoch {
            break;
        }
        epoch = epoch.or(batch.epoch());
        next = batch.end();
        bytes += batch.bytes().len();
        batches.push(batch);
    }
    // Removed records have the epoch of the record after them.
    let epoch = match epoch {
        Some(epoch) => epoch,
        None => {
            let after = log.read_for_replica(next, 1)?;
            let known = after.batches.first().and_then(ReplicaBatch::epoch);
            known.unwrap_or_else(|| log.last_epoch())
        }
    };
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    // After the read, so that it covers every tombstone that the read has missed.
    let tombstones_removed_below = log.tombstones_removed_below();
    let payload = ReplicaRecords { batches, log_start, tombstones_removed_below, memory: None };
    Ok(Chunk { epoch, first: offsets.start, next, bytes, payload })
}

/// The actor may have ended.
fn send(actor: &ActorRef<PartitionMessage>, event: MemberEvent<ReplicaRecords>) {
    let _ = actor.cast(PartitionMessage::Replicate(ReplicaEvent::Member(event)));
}

/// Sends the result of a read to the replica. The chunk keeps the part of `memory` that it needs.
fn send_chunk(
    actor: &ActorRef<PartitionMessage>,
    ticket: Ticket,
    read: Result<Chunk<ReplicaRecords>, LogError>,
    memory: OwnedSemaphorePermit,
) {
    match read {
        Ok(mut chunk) => {
            chunk.payload.memory = Some(shrink(memory, chunk.bytes));
            send(actor, MemberEvent::Read { ticket, chunk: Some(chunk) });
        }
        Err(error) => read_failed(actor, ticket, error),
    }
}

fn read_failed(actor: &ActorRef<PartitionMessage>, ticket: Ticket, error: LogError) {
    let event = ReplicaEvent::ReadFailed { ticket, error };
    let _ = actor.cast(PartitionMessage::Replicate(event));
}

/// Returns the part of the reserved memory that is not needed.
fn shrink(mut memory: OwnedSemaphorePermit, bytes: u32) -> OwnedSemaphorePermit {
    drop(memory.split(memory.num_permits().saturating_sub(bytes as usize)));
    memory
}
