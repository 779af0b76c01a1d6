//! The records of the internal log `__actors`.
//!
//! ```text
//!  key             value: version (1 byte), then a ShardRecord in postcard
//!  ──────────────  ─────────────────────────────────────────────────────────────────────────
//!  <kind>/<key>    0 Snapshot  revision, state, reply cache
//!  <kind>/<key>    1 Delta     revision, events, reply        (attribute bit 0 of the record)
//!  outbox/<slot>   2 Outputs   slot, time, for each target: first number, records
//!  shard/progress  3 Progress  offset, for each target: delivered outputs, producer session
//!  shard/start     4 Start     nothing: the barrier of a starting shard
//!  shard/loss      4 Start     nothing: its time and its header describe the last loss of commits
//!
//!  from feature level 5 on:
//!  <kind>/<key>               5 FullSnapshot  a snapshot with timers and the replies to triggers
//!  shard/inbox                6 Inbox         which messages have arrived, and which of them wait
//!  shard/timers               7 Timers        the buckets of timers
//!  shard/inbox/<queue>/<n>    8 Messages      messages of chunk n           (attribute bit 0)
//!  shard/timers/<slot>        9 TimedMessages timers of a bucket            (attribute bit 0)
//!
//!  at every level, because earlier releases do not read these keys:
//!  shard/replies/<day>/<actor>/<hash>  10 Reply         the reply for an idempotency key that has left the cache
//!  shard/replies                       11 RepliesSwept  the offset before which such records have tombstones
//!
//!  from feature level 7 on:
//!  shard/parked/<actor>      12 Parked       the numbers of the parked messages of an actor
//!  shard/parked/<actor>/<n>   8 Messages     one of them
//!  shard/parked              13 ParkedCount  the parked messages of all actors
//!  shard/layout              14 Layout       how far the shard is split
//!  shard/moved/<child>/<key>                 a record of the messages and timers that a child began with
//!  shard/moved/<child>       4 or 14         these are being written, or are whole
//! ```
//!
//! A group commit is one batch, which is stored entirely or not at all. It has the snapshots and
//! deltas of its decisions, and one `Outputs` record with all their outputs.
//!
//! Compaction keeps the last snapshot of an actor and the deltas after it. The slot of an `Outputs`
//! record is used again only after a `Progress` record says that its outputs are delivered. So
//! compaction never removes an output that is not delivered.
//!
//! A tombstone removes a deleted actor, a chunk whose messages are handled, an empty bucket, an old reply,
//! parked messages, or what has moved to another shard.
//!
//! Version 1 is the only one. The files `fixtures/*.records` have a record of each type.

use crate::history::ActorExtras;
use crate::inbox::InboxIndex;
use crate::layout::ShardLayout;
use crate::parked::ParkedRange;
use crate::reply_cache::{CachedReply, ReplyCache};
use crate::timers::{TimerIndex, TimerKey};
use bytes::Bytes;
use pyralog_model::{
    ApiError, BatchBuilder, ErrorCode, Offset, PartitionId, from_postcard, take_postcard,
};
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Deref;

#[cfg(test)]
mod tests;

const VERSION: u8 = 1;

pub(crate) const OUTBOX_KEY_PREFIX: &str = "outbox/";
pub(crate) const PROGRESS_KEY: &str = "shard/progress";
pub(crate) const START_KEY: &str = "shard/start";
pub(crate) const LOSS_KEY: &str = "shard/loss";
pub(crate) const LAYOUT_KEY: &str = "shard/layout";
pub(crate) const INBOX_KEY: &str = "shard/inbox";
pub(crate) const MOVED_KEY_PREFIX: &str = "shard/moved/";
pub(crate) const PARKED_KEY: &str = "shard/parked";
pub(crate) const TIMERS_KEY: &str = "shard/timers";
/// The header of an `Outputs` record with an optional timestamp for each output, in postcard. Earlier
/// releases ignore it, and deliver the outputs with the time of their commit.
pub(crate) const TIMESTAMPS_HEADER: &str = "timestamps";

/// The value of a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ShardRecord {
    /// `revision` counts the commits of the actor, from 1.
    Snapshot {
        revision: u64,
        state: Option<Blob>,
        replies: ReplyCache,
    },
    Delta {
        revision: u64,
        events: Vec<Blob>,
        reply: Option<CachedReply>,
    },
    Outputs(OutputsRecord),
    Progress(OutboxProgress),
    Start,
    FullSnapshot {
        revision: u64,
        state: Option<Blob>,
        replies: ReplyCache,
        extras: ActorExtras,
    },
    Inbox(InboxIndex),
    Timers(TimerIndex),
    /// Encoded [`StoredMessage`](crate::message::StoredMessage)s with their numbers.
    Messages(Vec<(u64, Blob)>),
    TimedMessages(Vec<(TimerKey, Blob)>),
    Reply(CachedReply),
    RepliesSwept(Offset),
    Parked(ParkedRange),
    ParkedCount(u64),
    Layout(ShardLayout),
}

/// The key of the messages of a chunk.
pub(crate) fn chunk_key(queue: &str, chunk: u64) -> String {
    format!("{INBOX_KEY}/{queue}/{chunk}")
}

/// The key of the timers of a bucket.
pub(crate) fn bucket_key(slot: u32) -> String {
    format!("{TIMERS_KEY}/{slot}")
}

/// The outputs of one group commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutputsRecord {
    pub(crate) slot: u32,
    /// The time of the commit, in milliseconds since 1970.
    pub(crate) timestamp: i64,
    pub(crate) runs: Vec<OutputRun>,
}

/// Consecutive outputs for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutputRun {
    pub(crate) target: PartitionId,
    /// A shard numbers its outputs for each target, from 0.
    pub(crate) first: u64,
    pub(crate) outputs: Vec<StoredOutput>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredOutput {
    pub(crate) key: Option<Blob>,
    pub(crate) value: Option<Blob>,
    pub(crate) headers: Vec<(String, Option<Blob>)>,
    /// Its own timestamp. It is stored in [`TIMESTAMPS_HEADER`].
    #[serde(skip)]
    pub(crate) timestamp: Option<i64>,
}

impl OutputsRecord {
    /// The value of [`TIMESTAMPS_HEADER`], if an output has a timestamp of its own.
    pub(crate) fn encode_timestamps(&self) -> Option<Vec<u8>> {
        let outputs = self.runs.iter().flat_map(|run| &run.outputs);
        let timestamps: Vec<Option<i64>> = outputs.map(|output| output.timestamp).collect();
        let encode = || postcard::to_vec(&timestamps).expect("numbers can be encoded");
        timestamps.iter().any(Option::is_some).then(encode)
    }

    /// Gives the outputs the timestamps in the value of [`TIMESTAMPS_HEADER`].
    pub(crate) fn decode_timestamps(&mut self, header: &[u8]) -> Result<(), ApiError> {
        let timestamps: Vec<Option<i64>> = from_postcard(header).map_err(malformed)?;
        let outputs = self.runs.iter_mut().flat_map(|run| &mut run.outputs);
        outputs.zip(timestamps).for_each(|(output, timestamp)| output.timestamp = timestamp);
        Ok(())
    }
}

/// How far the outputs of a shard are delivered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutboxProgress {
    /// The outputs of all records before this offset are delivered.
    pub(crate) from: Offset,
    pub(crate) targets: Vec<TargetProgress>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TargetProgress {
    pub(crate) target: PartitionId,
    /// All outputs with lower numbers are delivered.
    pub(crate) delivered: u64,
    /// The producer session under which further outputs are appended.
    pub(crate) session: Option<u64>,
}

impl ShardRecord {
    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(&(VERSION, self)).expect("a record can be encoded")
    }

    /// Adds it to a batch, as a record that supersedes the earlier ones of its key.
    pub(crate) fn push(&self, batch: &mut BatchBuilder, now: i64, key: &str) {
        batch.push(now, Some(key.as_bytes()), Some(&self.encode()), &[]);
    }

    pub(crate) fn decode(value: &[u8]) -> Result<ShardRecord, ApiError> {
        match value.split_first() {
            Some((&VERSION, body)) => match take_postcard(body) {
                Ok((record, [])) => Ok(record),
                Ok(_) => Err(malformed("it has bytes after its end")),
                Err(error) => Err(malformed(error)),
            },
            Some((version, _)) => Err(ApiError::new(
                ErrorCode::NotSupported,
                format!(
                    "a record of __actors has version {version}, and this node reads version \
                     {VERSION}; upgrade the node"
                ),
            )),
            None => Err(malformed("it is empty")),
        }
    }
}

/// The error for records that no shard can have written.
pub(crate) fn malformed(cause: impl fmt::Display) -> ApiError {
    let message = format!("a record of __actors is not valid: {cause}; see `pyralog verify`");
    ApiError::new(ErrorCode::StorageCorrupt, message)
}

/// Bytes that are encoded as their length and their content, and not one by one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Blob(pub(crate) Bytes);

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Blob, D::Error> {
        deserializer.deserialize_bytes(BlobVisitor)
    }
}

struct BlobVisitor;

impl Visitor<'_> for BlobVisitor {
    type Value = Blob;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Blob, E> {
        Ok(Blob(Bytes::copy_from_slice(bytes)))
    }
}
