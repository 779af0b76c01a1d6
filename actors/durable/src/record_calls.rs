//! The replies to the calls that triggers make for their records. A trigger may process a record again, and
//! then gets the first replies. An actor keeps them until a later call shows that the record is committed.

use crate::reply_cache::{CacheLookup, CachedReply, CommandId};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Beyond this size, the oldest replies are evicted, and `stored_replies` keeps them.
const BYTES_MAX: usize = 256 << 10;

/// Identifies a call of a trigger among its repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCall {
    /// A hash of the trigger and of the partition that it reads.
    pub(crate) source: u64,
    /// The epoch of the trigger's shard.
    pub(crate) epoch: u32,
    /// The trigger has committed all records before this position.
    pub(crate) committed: u64,
    /// The position of the record.
    pub(crate) position: u64,
    /// Counts the calls for the record, from 0.
    pub(crate) number: u32,
}

impl RecordCall {
    /// The next call for the same record.
    pub fn next(self) -> RecordCall {
        RecordCall { number: self.number + 1, ..self }
    }
}

/// The oldest reply comes first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordReplies(VecDeque<CachedReply>);

fn call_of(reply: &CachedReply) -> Option<&RecordCall> {
    if let CommandId::Record(call) = reply.id() { Some(call) } else { None }
}

impl RecordReplies {
    pub(crate) fn lookup(&self, call: &RecordCall) -> CacheLookup {
        let known = self.0.iter().filter_map(|reply| Some((call_of(reply)?, reply)));
        let mut known = known.filter(|(other, _)| other.source == call.source);
        // The call comes from a deposed leader, or was delayed until its record was committed. With a later
        // epoch, the trigger has lost commits and processes the record anew.
        let is_stale = known.clone().next_back().is_some_and(|(last, _)| {
            call.epoch < last.epoch || call.epoch == last.epoch && call.position < last.committed
        });
        match known
            .find(|(other, _)| (other.position, other.number) == (call.position, call.number))
        {
            Some((_, reply)) => CacheLookup::Replied(reply.envelope()),
            None if is_stale => CacheLookup::Forgotten,
            None => CacheLookup::New,
        }
    }

    /// Adds a reply. Returns the oldest ones, which it has evicted.
    pub(crate) fn insert(&mut self, call: &RecordCall, reply: CachedReply) -> Vec<CachedReply> {
        let is_committed =
            |other: &RecordCall| other.source == call.source && other.position < call.committed;
        self.0.retain(|reply| !call_of(reply).is_some_and(is_committed));
        let (mut bytes, mut evicted) = (self.bytes() + reply.bytes(), Vec::new());
        while bytes > BYTES_MAX
            && let Some(oldest) = self.0.pop_front()
        {
            bytes -= oldest.bytes();
            evicted.push(oldest);
        }
        self.0.push_back(reply);
        evicted
    }

    /// Evicts all replies.
    pub(crate) fn take(&mut self) -> Vec<CachedReply> {
        std::mem::take(&mut self.0).into()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(CachedReply::bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_messaging::{BodyFormat, Envelope};

    fn call(source: u64, epoch: u32, committed: u64, position: u64) -> RecordCall {
        RecordCall { source, epoch, committed, position, number: 0 }
    }

    fn reply(call: &RecordCall) -> Envelope {
        Envelope { format: BodyFormat::Json, body: call.position.to_string().into() }
    }

    #[test]
    fn a_reply_stays_until_its_record_is_committed() {
        let mut replies = RecordReplies::default();
        let mut insert = |call: RecordCall| {
            replies.insert(&call, CachedReply::new(CommandId::Record(call), 0, &reply(&call)));
            replies.clone()
        };
        let first = call(1, 5, 0, 3);
        insert(first);
        let crowded = (2..500).map(|source| insert(call(source, 5, 0, 3))).next_back().unwrap();
        assert_eq!(crowded.lookup(&call(1, 6, 0, 3)), CacheLookup::Replied(reply(&first)));
        assert_eq!(crowded.lookup(&first.next()), CacheLookup::New);
        let later = insert(call(1, 6, 4, 9));
        assert_eq!(later.bytes(), crowded.bytes());
        for stale in [first, call(1, 6, 0, 3), call(1, 5, 4, 10)] {
            assert_eq!(later.lookup(&stale), CacheLookup::Forgotten, "{stale:?}");
        }
        assert_eq!(later.lookup(&call(1, 7, 0, 3)), CacheLookup::New, "after a loss of commits");
    }
}
