//! The stored state of a feed in one partition.
//!
//! ```text
//!   ├─ version (1 B) ─┼─ log number (8 B) ─┼─ next offset (8 B) ─┼─ … ─┼─ :state ─┤
//! ```
//!
//! Numbers are big-endian. `:state` is in Batuta's encoding, or empty. A log that is created again has another
//! number, and the feed begins anew. In a restored log it continues. The lowest version that has all values is written.
//!
//! | version | … | needs feature level |
//! |---|---|---|
//! | 3 | the optional epoch and [`FeedExtras`], in postcard | 5 |
//! | 2 | the epoch (4 B) | 2 |
//! | 1 | nothing | 1 |

use crate::STATE_BYTES_MAX;
use bytes::Bytes;
use pyralog_model::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The maximum size of the encoded `:state`. The header of version 2 takes 21 bytes.
pub const FEED_STATE_BYTES_MAX: usize = STATE_BYTES_MAX - 21;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoredFeed {
    pub(super) log: u64,
    pub(super) next: u64,
    /// The epoch of the partition at the last read. No record before `next` had a later one.
    pub(super) epoch: Option<LeaderEpoch>,
    pub(super) extras: FeedExtras,
    pub(super) state: Bytes,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FeedExtras {
    /// Counts the times that the feed has gone back. Its calls for the same offsets are then new ones.
    pub(super) generation: u64,
    pub(super) is_paused: bool,
    /// The partitions that did not begin at their first record. Later ones do.
    pub(super) late_partitions: u32,
    /// When `:every` ran last, in milliseconds since 1970.
    pub(super) last_tick_ms: i64,
    /// The hashes of the last `:upgrade` functions that the state has passed, the oldest first.
    pub(super) upgrades: Vec<u64>,
    /// The number of the dead-letter log that `replays` refers to.
    pub(super) dead_log: u64,
    /// For each of its partitions, the offsets that are still to be processed again.
    pub(super) replays: Vec<Range<u64>>,
}

/// The offset of the next record, from the state of a feed's actor.
pub(crate) fn stored_position(state: &Bytes) -> Option<u64> {
    StoredFeed::decode(state).map(|feed| feed.next)
}

impl StoredFeed {
    /// The beginning in a log with this number. A pause and the replays do not depend on the log.
    pub(super) fn for_other_log(self, log: u64) -> StoredFeed {
        let FeedExtras { is_paused, dead_log, replays, .. } = self.extras;
        let extras = FeedExtras { is_paused, dead_log, replays, ..FeedExtras::default() };
        StoredFeed { log, extras, ..StoredFeed::default() }
    }

    /// The same position in a log that has the records of the earlier one before `end`.
    pub(super) fn for_restored_log(self, log: u64, end: Offset) -> StoredFeed {
        StoredFeed { log, next: self.next.min(end.0), ..self }
    }

    /// For a restored log whose next records the feed may have processed already. The operator must decide.
    pub(super) fn with_uncertain_position(mut self) -> StoredFeed {
        // No call for these records has had this generation.
        (self.extras.is_paused, self.extras.generation) = (true, self.log << u32::BITS);
        self
    }

    pub(super) fn encode(&self) -> Bytes {
        let has_extras = self.extras != FeedExtras::default();
        let mut bytes = vec![if has_extras { 3 } else { 1 + u8::from(self.epoch.is_some()) }];
        bytes.extend(self.log.to_be_bytes());
        bytes.extend(self.next.to_be_bytes());
        match has_extras {
            true => postcard::to_extend(&(self.epoch, &self.extras), &mut bytes)
                .expect("numbers can be encoded"),
            false => bytes.extend(self.epoch.iter().flat_map(|epoch| epoch.0.to_be_bytes())),
        }
        bytes.extend_from_slice(&self.state);
        bytes.into()
    }

    pub(super) fn decode(bytes: &Bytes) -> Option<StoredFeed> {
        let (version, rest) = bytes.split_first()?;
        let (log, rest) = rest.split_first_chunk()?;
        let (next, rest) = rest.split_first_chunk()?;
        let ((epoch, extras), state) = match version {
            1 => (Default::default(), rest),
            2 => {
                let (epoch, state) = rest.split_first_chunk()?;
                ((Some(LeaderEpoch(u32::from_be_bytes(*epoch))), FeedExtras::default()), state)
            }
            3 => postcard::take_from_bytes(rest).ok()?,
            _ => return None,
        };
        let (log, next) = (u64::from_be_bytes(*log), u64::from_be_bytes(*next));
        Some(StoredFeed { log, next, epoch, extras, state: bytes.slice_ref(state) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fixture_of_each_version_is_read_and_written() {
        let first = Bytes::from_static(include_bytes!("../../fixtures/trigger-v1.bin"));
        let second = Bytes::from_static(include_bytes!("../../fixtures/trigger-v2.bin"));
        let third = Bytes::from_static(include_bytes!("../../fixtures/trigger-v3.bin"));
        assert_eq!(second.len() + FEED_STATE_BYTES_MAX, STATE_BYTES_MAX);
        let (epoch, none) = (Some(LeaderEpoch(7)), FeedExtras::default());
        let extras = FeedExtras {
            generation: 2,
            is_paused: true,
            late_partitions: 3,
            last_tick_ms: 4,
            upgrades: vec![5],
            dead_log: 6,
            replays: vec![7..9, 0..0],
        };
        for (bytes, epoch, extras) in
            [(first, None, none.clone()), (second, epoch, none), (third, epoch, extras)]
        {
            let stored = StoredFeed { log: 5, next: 258, epoch, extras, state: Bytes::new() };
            assert_eq!(stored.encode(), bytes);
            assert_eq!(StoredFeed::decode(&bytes), Some(stored));
            assert_eq!(StoredFeed::decode(&bytes.slice(..bytes.len() - 1)), None);
        }
        assert_eq!(StoredFeed::decode(&vec![4; 21].into()), None);
    }
}
