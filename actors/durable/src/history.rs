//! The committed state of one durable actor: the fold of its last snapshot and the deltas after it.

use crate::kind::{DurableKind, STATE_BYTES_MAX, StateChange, check_size};
use crate::mutation::{ActiveMutation, DurableMutation};
use crate::record::{Blob, ShardRecord, malformed};
use crate::record_calls::RecordReplies;
use crate::reply_cache::{CachedReply, ReplyCache};
use bytes::Bytes;
use pyralog_model::ApiError;
use serde::{Deserialize, Serialize};

/// After this many deltas, the next commit writes a snapshot.
pub(crate) const DELTAS_MAX: usize = 32;
/// The maximum total size of the deltas after a snapshot.
const DELTA_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ActorHistory {
    /// The number of commits.
    pub(crate) revision: u64,
    pub(crate) state: Option<Bytes>,
    pub(crate) replies: ReplyCache,
    extras: ActorExtras,
    /// The deltas since the last snapshot, and their encoded size.
    deltas: usize,
    delta_bytes: usize,
}

/// What only a snapshot of feature level 5 has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActorExtras {
    /// The timers that have neither fired nor been cancelled. The buckets of the shard have their commands.
    pub(crate) timers: Vec<ActorTimer>,
    pub(crate) record_replies: RecordReplies,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActorTimer {
    /// A random number. A counter would begin again after the actor was deleted.
    pub(crate) id: u64,
    pub(crate) name: Option<String>,
    pub(crate) due_ms: i64,
}

impl ActorExtras {
    /// An upper limit for the encoded size of the timers.
    pub(crate) fn timer_bytes(&self) -> usize {
        self.timers.iter().map(|timer| 22 + timer.name.as_ref().map_or(0, String::len)).sum()
    }
}

/// The value of an actor's next record.
#[derive(Debug, Default)]
pub(crate) struct ActorRecord {
    /// `None` for a tombstone.
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) is_delta: bool,
    /// The replies that leave the cache with this record.
    pub(crate) evicted: Vec<CachedReply>,
}

/// The last records of an actor, decoded and in the order of the log.
#[derive(Debug)]
pub(crate) struct RecentRecords(Vec<(ShardRecord, usize)>);

impl RecentRecords {
    /// Decodes values, newest first, up to the first snapshot. An empty value is a tombstone.
    pub(crate) fn decode(values: &[Bytes]) -> Result<RecentRecords, ApiError> {
        let mut records = Vec::new();
        for value in values.iter().take_while(|value| !value.is_empty()) {
            let record = ShardRecord::decode(value)?;
            let is_delta = matches!(record, ShardRecord::Delta { .. });
            records.push((record, value.len()));
            if !is_delta {
                break;
            }
        }
        records.reverse();
        Ok(RecentRecords(records))
    }

    /// When the first timer of the actor is due.
    pub(crate) fn next_timer_ms(&self) -> Option<i64> {
        self.timers().iter().map(|timer| timer.due_ms).min()
    }

    pub(crate) fn timers(&self) -> &[ActorTimer] {
        match self.0.first() {
            Some((ShardRecord::FullSnapshot { extras, .. }, _)) => &extras.timers,
            _ => &[],
        }
    }

    /// True if older records are needed.
    pub(crate) fn lacks_snapshot(&self) -> bool {
        matches!(self.0.first(), Some((ShardRecord::Delta { .. }, _)))
    }
}

impl ActorHistory {
    /// Rebuilds the history of an actor from its last snapshot and the deltas after it.
    pub(crate) fn fold(
        records: RecentRecords,
        kind: &dyn DurableKind,
    ) -> Result<ActorHistory, ApiError> {
        let mut records = records.0.into_iter();
        let mut history = match records.next() {
            None => return Ok(ActorHistory::default()),
            Some((ShardRecord::Snapshot { revision, state, replies }, _)) => {
                ActorHistory::of_snapshot(revision, state, replies, ActorExtras::default())
            }
            Some((ShardRecord::FullSnapshot { revision, state, replies, extras }, _)) => {
                ActorHistory::of_snapshot(revision, state, replies, extras)
            }
            Some(_) => return Err(malformed("the snapshot of the actor is missing")),
        };
        let mut all_events = Vec::new();
        for (record, bytes) in records {
            let expect = history.revision + 1;
            match record {
                ShardRecord::Delta { revision, events, reply } if revision == expect => {
                    all_events.extend(events.into_iter().map(|event| event.0));
                    reply.into_iter().for_each(|reply| drop(history.replies.insert(reply)));
                }
                _ => return Err(malformed(format!("revision {expect} of the actor is not next"))),
            }
            history.revision = expect;
            history.deltas += 1;
            history.delta_bytes += bytes;
        }
        if !all_events.is_empty() {
            history.state = Some(kind.apply(history.state.as_deref(), &all_events)?);
        }
        Ok(history)
    }

    fn of_snapshot(
        revision: u64,
        state: Option<Blob>,
        replies: ReplyCache,
        extras: ActorExtras,
    ) -> ActorHistory {
        let state = state.map(|state| state.0);
        ActorHistory { revision, state, replies, extras, deltas: 0, delta_bytes: 0 }
    }

    pub(crate) fn extras(&self) -> &ActorExtras {
        &self.extras
    }

    /// The next record is then a snapshot.
    pub(crate) fn extras_mut(&mut self) -> &mut ActorExtras {
        self.deltas = DELTAS_MAX;
        &mut self.extras
    }

    /// True if the actor has a state or a timer.
    pub(crate) fn exists(&self) -> bool {
        self.state.is_some() || !self.extras.timers.is_empty()
    }

    /// True if a caller may repeat a command that this actor has executed.
    pub(crate) fn has_replies(&self) -> bool {
        self.replies != ReplyCache::default() || self.extras.record_replies.bytes() > 0
    }

    /// The record of a decision, and the history once that record is committed.
    pub(crate) fn next(
        &self,
        change: StateChange,
        reply: Option<CachedReply>,
        kind: &dyn DurableKind,
        mutation: ActiveMutation,
    ) -> Result<(ActorRecord, ActorHistory), ApiError> {
        let (state, events) = match change {
            StateChange::Events(events) if !events.is_empty() => {
                (Some(kind.apply(self.state.as_deref(), &events)?), Some(events))
            }
            StateChange::Events(_) | StateChange::Unchanged => (self.state.clone(), Some(vec![])),
            StateChange::Replace(state) => (Some(state), None),
            StateChange::Clear => (None, None),
        };
        check_size(
            "the state of the actor",
            state.as_ref().map_or(0, Bytes::len),
            STATE_BYTES_MAX,
        )?;
        let (revision, mut replies) = (self.revision + 1, self.replies.clone());
        let evicted = reply.clone().map(|reply| replies.insert(reply)).unwrap_or_default();
        let mut next =
            ActorHistory::of_snapshot(revision, state.map(Blob), replies, self.extras.clone());
        if let Some(events) = events.filter(|_| self.revision > 0 && self.deltas < DELTAS_MAX) {
            let events = events.into_iter().map(Blob).collect();
            let value = ShardRecord::Delta { revision, events, reply }.encode();
            if self.delta_bytes + value.len() <= DELTA_BYTES_MAX {
                (next.deltas, next.delta_bytes) = (self.deltas + 1, self.delta_bytes + value.len());
                return Ok((ActorRecord { value: Some(value), is_delta: true, evicted }, next));
            }
        }
        let replies = match mutation.is(DurableMutation::SnapshotLosesReplies) {
            true => ReplyCache::default(),
            false => next.replies.clone(),
        };
        let (state, extras) = (next.state.clone().map(Blob), next.extras.clone());
        let snapshot = match extras == ActorExtras::default() {
            true => ShardRecord::Snapshot { revision, state, replies },
            false => ShardRecord::FullSnapshot { revision, state, replies, extras },
        };
        Ok((ActorRecord { value: Some(snapshot.encode()), is_delta: false, evicted }, next))
    }

    /// The memory of the state, the cached replies and the timers, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let extras = self.extras.timer_bytes() + self.extras.record_replies.bytes();
        self.state.as_ref().map_or(0, Bytes::len) + self.replies.bytes() + extras
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply_cache::CommandId;
    use crate::{DurableDecision, DurableTurn};
    use futures::future::BoxFuture;
    use pyralog_env::sim::SeededRandom;
    use pyralog_messaging::{BodyFormat, Envelope};

    /// The state is the first byte of each event.
    struct FirstBytes;

    impl DurableKind for FirstBytes {
        fn decide(&self, _: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
            unreachable!("a history does not decide")
        }

        fn apply(&self, state: Option<&[u8]>, events: &[Bytes]) -> Result<Bytes, ApiError> {
            let old = state.unwrap_or_default().iter().copied();
            Ok(old.chain(events.iter().map(|event| event[0])).collect())
        }
    }

    fn fold(newest_first: &[Bytes]) -> Result<ActorHistory, ApiError> {
        ActorHistory::fold(RecentRecords::decode(newest_first)?, &FirstBytes)
    }

    #[test]
    fn the_last_records_fold_to_the_history_in_memory() {
        for seed in 0..10 {
            let mut random = SeededRandom::new(seed);
            let (mut history, mut values) = (ActorHistory::default(), Vec::new());
            for sequence in 0..300 {
                let event = |bytes| Bytes::from(vec![sequence as u8; bytes]);
                let change = match random.below(100) {
                    0 => StateChange::Clear,
                    1 => StateChange::Replace(event(3)),
                    2..5 => StateChange::Events(vec![event(40_000)]),
                    5..20 => StateChange::Unchanged,
                    _ => StateChange::Events(vec![event(1), event(2)]),
                };
                let id = CommandId::Lane { session: random.below(150), lane: 0, sequence };
                let reply = Envelope { format: BodyFormat::Postcard, body: vec![sequence as u8] };
                let reply = CachedReply::new(id, sequence as i64 * 3_000, &reply);
                let none = ActiveMutation::default();
                let (record, next) = history.next(change, Some(reply), &FirstBytes, none).unwrap();
                history = next;
                values.insert(0, Bytes::from(record.value.unwrap()));
                values.truncate(DELTAS_MAX + 1);
                assert_eq!(fold(&values).unwrap(), history, "seed {seed}, command {sequence}");
            }
        }
    }

    #[test]
    fn a_missing_record_is_an_error() {
        let (mut history, mut values) = (ActorHistory::default(), Vec::new());
        for _ in 0..3 {
            let change = StateChange::Events(vec![Bytes::from_static(b"e")]);
            let next = history.next(change, None, &FirstBytes, ActiveMutation::default()).unwrap();
            values.insert(0, Bytes::from(next.0.value.unwrap()));
            history = next.1;
        }
        assert!(
            fold(&values[..2]).unwrap_err().message.contains("snapshot of the actor is missing")
        );
        values.remove(1);
        assert!(fold(&values).unwrap_err().message.contains("revision 2"));
    }
}
