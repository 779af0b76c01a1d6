//! Remembers the batches of idempotent producers that a connection has refused with a retriable error.
//!
//! A partition accepts any first sequence number from a producer that it does not know. Suppose that
//! a producer has five batches in flight, and the partition begins to serve after the first one was
//! refused. The second batch would begin the producer's session, and every retry of the first one
//! would be out of order. So the connection tells the partition about the refused batch.
//!
//! The batches behind a refused one are out of order. They get its error, so that the producer simply
//! sends all of them again. A batch can also be refused after it was queued, so the half of the
//! connection that writes the responses has a list of its own for this.

use crate::kafka_errors::{
    KAFKA_STORAGE_ERROR, NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT,
    UNKNOWN_TOPIC_OR_PARTITION,
};
use pyralog_model::BatchHeader;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Duration;
use tokio::time::Instant;

/// The errors after which a producer sends the same batch again.
const RETRIED_ERRORS: [i16; 5] = [
    UNKNOWN_TOPIC_OR_PARTITION,
    NOT_LEADER_OR_FOLLOWER,
    REQUEST_TIMED_OUT,
    NOT_ENOUGH_REPLICAS,
    KAFKA_STORAGE_ERROR,
];

/// The most batches that a connection remembers. Beyond it a retry can be refused as out of order.
const REFUSED_BATCHES_MAX: usize = 3_500;

/// All batches are forgotten this long after the last refusal. The batches that were sent behind them
/// have arrived by then.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// A batch of an idempotent producer, with the partition as the request names it.
#[derive(Clone, Copy)]
pub(super) struct SentBatch<'a> {
    log: &'a str,
    partition: i32,
    header: BatchHeader,
}

impl<'a> SentBatch<'a> {
    /// The first batch in `records`. `None` if its producer is not idempotent.
    pub(super) fn parse(log: &'a str, partition: i32, records: &[u8]) -> Option<SentBatch<'a>> {
        let header = BatchHeader::parse(records).ok()?;
        let has_session = header.producer_id >= 0 && header.base_sequence >= 0;
        has_session.then_some(SentBatch { log, partition, header })
    }
}

#[derive(Clone, Copy)]
struct RefusedBatch {
    sequence: i32,
    code: i16,
}

/// The first refused batch of each producer and partition.
#[derive(Default)]
pub(crate) struct RefusedBatches {
    /// Batches by a hash of log, partition, producer and epoch. Names would take more memory.
    sequences: HashMap<u64, RefusedBatch>,
    last_refusal: Option<Instant>,
}

impl RefusedBatches {
    /// The refused batch with the same producer and partition as `sent`. Only the producer and the
    /// sequence number of the result are valid. `sent` is not called while no batch is remembered.
    pub(super) fn find<'a>(
        &mut self,
        sent: impl FnOnce() -> Option<SentBatch<'a>>,
    ) -> Option<BatchHeader> {
        self.expire()?;
        let sent = sent()?;
        let base_sequence = self.sequences.get(&self.key(&sent))?.sequence;
        Some(BatchHeader { base_sequence, ..sent.header })
    }

    /// The error of a refused batch that the producer of `sent` must send first.
    pub(super) fn error_before(&mut self, sent: Option<SentBatch<'_>>) -> Option<i16> {
        self.expire()?;
        let sent = sent?;
        let first = self.sequences.get(&self.key(&sent))?;
        (first.sequence < sent.header.base_sequence).then_some(first.code)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sequences.is_empty()
    }

    /// Forgets old batches. Returns the time of the last refusal, if any batch is left.
    fn expire(&mut self) -> Option<Instant> {
        if self.last_refusal?.elapsed() > REMEMBERED_FOR {
            *self = RefusedBatches::default();
        }
        self.last_refusal
    }

    /// Remembers that `sent` was refused with `code`, if its producer will send it again.
    pub(super) fn add(&mut self, sent: Option<SentBatch<'_>>, code: i16) {
        if let Some(sent) = sent
            && RETRIED_ERRORS.contains(&code)
            && self.sequences.len() < REFUSED_BATCHES_MAX
        {
            // Sequence numbers wrap only after 2³¹ records, and then the partition knows the producer.
            let batch = RefusedBatch { sequence: sent.header.base_sequence, code };
            let first = self.sequences.entry(self.key(&sent)).or_insert(batch);
            if batch.sequence <= first.sequence {
                *first = batch;
            }
            self.last_refusal = Some(Instant::now());
        }
    }

    /// Forgets the refused batch of a producer, because the partition has accepted `sent`.
    pub(super) fn remove(&mut self, sent: Option<SentBatch<'_>>) {
        if let Some(sent) = sent {
            self.sequences.remove(&self.key(&sent));
        }
        if self.sequences.is_empty() {
            *self = RefusedBatches::default();
        }
    }

    fn key(&self, sent: &SentBatch<'_>) -> u64 {
        let SentBatch { log, partition, header } = sent;
        let named = (log, partition, header.producer_id, header.producer_epoch);
        self.sequences.hasher().hash_one(named)
    }
}
