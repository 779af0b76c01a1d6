//! The last replies of an actor. They answer commands that are repeated, so that each command runs
//! once. The cache is a part of the actor's records.

use crate::RecordCall;
use crate::kind::REPLY_BYTES_MAX;
use crate::record::Blob;
use pyralog_messaging::{BodyFormat, Envelope};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The maximum number of callers whose last reply an actor keeps.
const CALLERS_MAX: usize = 100;
/// The maximum total size of the cached replies.
const CACHE_BYTES_MAX: usize = 384 << 10;
// The cache must always have room for the newest reply.
const _: () = assert!(REPLY_BYTES_MAX + 1_024 <= CACHE_BYTES_MAX);
/// How long the reply to a lane is kept. Most calling processes have ended by then.
const LANE_LIFETIME_MS: i64 = 10 * 60 * 1_000;
/// The tolerated clock skew between two nodes.
const CLOCK_SKEW_MS: i64 = 2_000;

/// Identifies a command among its repeats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CommandId {
    /// A process sends one command at a time in each lane, with increasing sequence numbers.
    Lane { session: u64, lane: u8, sequence: u64 },
    /// The caller chose the key. `digest` is the hash of the command.
    Key { key: String, digest: u64 },
    /// A trigger makes the call for a record. `record_calls` keeps these replies.
    Record(RecordCall),
}

impl CommandId {
    fn has_same_caller(&self, other: &CommandId) -> bool {
        use CommandId::{Key, Lane};
        match (self, other) {
            (Lane { session, lane, .. }, Lane { session: other, lane: other_lane, .. }) => {
                (session, lane) == (other, other_lane)
            }
            (Key { key, .. }, Key { key: other, .. }) => key == other,
            _ => false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CachedReply {
    id: CommandId,
    /// The time of the decision, in milliseconds since 1970.
    timestamp: i64,
    is_json: bool,
    body: Blob,
}

impl CachedReply {
    pub(crate) fn new(id: CommandId, timestamp: i64, reply: &Envelope) -> CachedReply {
        let is_json = matches!(reply.format, BodyFormat::Json);
        CachedReply { id, timestamp, is_json, body: Blob(reply.body.clone().into()) }
    }

    pub(crate) fn id(&self) -> &CommandId {
        &self.id
    }

    pub(crate) fn envelope(&self) -> Envelope {
        let format = if self.is_json { BodyFormat::Json } else { BodyFormat::Postcard };
        Envelope { format, body: self.body.to_vec() }
    }

    pub(crate) fn bytes(&self) -> usize {
        let key_bytes = match &self.id {
            CommandId::Lane { .. } | CommandId::Record(_) => 0,
            CommandId::Key { key, .. } => key.len(),
        };
        size_of::<CachedReply>() + key_bytes + self.body.len()
    }
}

/// The last reply to each caller, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplyCache {
    replies: VecDeque<CachedReply>,
    /// The latest timestamp of a reply that was dropped.
    forgotten_until: Option<i64>,
}

/// What the cache knows about a command.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum CacheLookup {
    /// The command was not executed.
    New,
    /// The command was executed, with this reply.
    Replied(Envelope),
    /// The command may have been executed, so it must not run.
    Forgotten,
    /// Another command had this idempotency key.
    KeyReused,
}

impl ReplyCache {
    /// Looks a command up. `first_sent` is the time of the first attempt, if the outcome of an
    /// earlier attempt is unknown.
    pub(crate) fn lookup(&self, id: &CommandId, first_sent: Option<i64>) -> CacheLookup {
        let last = self.replies.iter().find(|reply| reply.id.has_same_caller(id));
        match (last, id) {
            (Some(last), _) if last.id == *id => return CacheLookup::Replied(last.envelope()),
            (Some(_), CommandId::Key { .. } | CommandId::Record(_)) => {
                return CacheLookup::KeyReused;
            }
            (Some(last), CommandId::Lane { sequence, .. }) => {
                let is_later =
                    matches!(last.id, CommandId::Lane { sequence: it, .. } if it > *sequence);
                return if is_later { CacheLookup::Forgotten } else { CacheLookup::New };
            }
            (None, _) => {}
        }
        match first_sent.zip(self.forgotten_until) {
            Some((sent, until)) if sent <= until.saturating_add(CLOCK_SKEW_MS) => {
                CacheLookup::Forgotten
            }
            _ => CacheLookup::New,
        }
    }

    /// Adds a reply. Returns the oldest ones, which it has evicted to stay within the limits.
    pub(crate) fn insert(&mut self, reply: CachedReply) -> Vec<CachedReply> {
        let expired_before = reply.timestamp.saturating_sub(LANE_LIFETIME_MS);
        let forgotten_until = &mut self.forgotten_until;
        self.replies.retain(|old| {
            let is_expired =
                matches!(old.id, CommandId::Lane { .. }) && old.timestamp < expired_before;
            if is_expired {
                *forgotten_until = (*forgotten_until).max(Some(old.timestamp));
            }
            !is_expired && !old.id.has_same_caller(&reply.id)
        });
        self.replies.push_back(reply);
        let (mut bytes, mut evicted) = (self.bytes(), Vec::new());
        while self.replies.len() > CALLERS_MAX || bytes > CACHE_BYTES_MAX {
            let Some(oldest) = self.replies.pop_front() else { break };
            bytes -= oldest.bytes();
            self.forgotten_until = self.forgotten_until.max(Some(oldest.timestamp));
            evicted.push(oldest);
        }
        evicted
    }

    /// The time of the last reply.
    pub(crate) fn newest_ms(&self) -> Option<i64> {
        self.replies.back().map(|reply| reply.timestamp)
    }

    pub(crate) fn forgotten_until(&self) -> Option<i64> {
        self.forgotten_until
    }

    /// The memory of the replies.
    pub(crate) fn bytes(&self) -> usize {
        self.replies.iter().map(CachedReply::bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(session: u64, sequence: u64) -> CommandId {
        CommandId::Lane { session, lane: 0, sequence }
    }

    fn reply(bytes: usize) -> Envelope {
        Envelope { format: BodyFormat::Json, body: vec![b'1'; bytes] }
    }

    #[test]
    fn a_repeat_gets_its_reply_and_an_overtaken_command_does_not_run() {
        let mut cache = ReplyCache::default();
        cache.insert(CachedReply::new(lane(1, 5), 0, &reply(1)));
        assert_eq!(cache.lookup(&lane(1, 5), Some(0)), CacheLookup::Replied(reply(1)));
        assert_eq!(cache.lookup(&lane(1, 4), None), CacheLookup::Forgotten);
        assert_eq!(cache.lookup(&lane(1, 6), Some(0)), CacheLookup::New);
        assert_eq!(cache.lookup(&lane(2, 1), Some(0)), CacheLookup::New);
    }

    #[test]
    fn an_idempotency_key_belongs_to_one_command_and_does_not_expire() {
        let key = |digest| CommandId::Key { key: "order-1".to_owned(), digest };
        let mut cache = ReplyCache::default();
        cache.insert(CachedReply::new(lane(1, 1), 0, &reply(1)));
        cache.insert(CachedReply::new(key(7), 0, &reply(2)));
        cache.insert(CachedReply::new(lane(2, 1), 2 * LANE_LIFETIME_MS, &reply(1)));
        assert_eq!(cache.lookup(&key(7), None), CacheLookup::Replied(reply(2)));
        assert_eq!(cache.lookup(&key(8), None), CacheLookup::KeyReused);
        assert_eq!(cache.lookup(&lane(1, 1), Some(0)), CacheLookup::Forgotten);
    }

    #[test]
    fn a_repeat_whose_reply_was_dropped_does_not_run_again() {
        for (callers, bytes) in [(CALLERS_MAX as u64 + 1, 1), (2, REPLY_BYTES_MAX)] {
            let mut cache = ReplyCache::default();
            for session in 0..callers {
                cache.insert(CachedReply::new(lane(session, 1), 50_000, &reply(bytes)));
            }
            assert_eq!(cache.lookup(&lane(0, 1), Some(49_000)), CacheLookup::Forgotten);
            assert_eq!(cache.lookup(&lane(1, 1), Some(49_000)), CacheLookup::Replied(reply(bytes)));
            assert_eq!(cache.lookup(&lane(0, 2), None), CacheLookup::New);
            assert_eq!(cache.lookup(&lane(0, 2), Some(60_000)), CacheLookup::New);
        }
    }
}
