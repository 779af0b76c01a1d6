//! The messages of a blocked actor that have left the inbox, so that those of other actors get their turn.
//!
//! They have numbers, and each has a record of its own. They are older than all messages of the actor in the
//! inbox. One `Resume` message with the id of the range is always on its way, and causes the next attempt.

use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The pause between attempts is a tenth of the time without progress, within these limits.
const PAUSE_MIN_MS: i64 = 1_000;
const PAUSE_MAX_MS: i64 = 30_000;

/// The parked messages of an actor. It is stored in postcard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParkedRange {
    /// A random number. A `Resume` with another one is outdated.
    pub(crate) id: u64,
    /// It has gaps where an operator has dropped messages.
    numbers: Range<u64>,
    count: u64,
    /// The first failure after the last progress.
    blocked_since_ms: Option<i64>,
    /// The time of the next attempt.
    pub(crate) due_ms: i64,
}

impl ParkedRange {
    pub(crate) fn numbers(&self) -> Range<u64> {
        self.numbers.clone()
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Adds a message, and returns its number.
    pub(crate) fn push(&mut self) -> u64 {
        (self.numbers.end, self.count) = (self.numbers.end + 1, self.count + 1);
        self.numbers.end - 1
    }

    /// `first` has the numbers of the first messages, each with true if it is removed.
    pub(crate) fn remove(&mut self, first: &[(u64, bool)]) {
        self.count -= first.iter().filter(|(_, is_removed)| *is_removed).count() as u64;
        if let Some((last, _)) = first.iter().take_while(|(_, is_removed)| *is_removed).last() {
            (self.numbers.start, self.blocked_since_ms) = (last + 1, None);
        }
    }

    /// Notes that the first message has failed.
    pub(crate) fn pause(&mut self, now_ms: i64) {
        let blocked_ms = now_ms - *self.blocked_since_ms.get_or_insert(now_ms);
        self.due_ms = now_ms + (blocked_ms / 10).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_begins_after_the_first_removed_messages() {
        let mut range = ParkedRange::default();
        assert_eq!([(); 5].map(|()| range.push()), [0, 1, 2, 3, 4]);
        range.remove(&[(0, true), (1, false), (2, true)]);
        assert_eq!((range.numbers(), range.count()), (1..5, 3));
        range.remove(&[(1, true), (3, true), (4, false)]);
        assert_eq!((range.numbers(), range.count()), (4..5, 1));
    }

    #[test]
    fn the_pause_grows_until_a_message_leaves() {
        let mut range = ParkedRange::default();
        range.push();
        for (now_ms, pause_ms) in [(0, 1_000), (50_000, 5_000), (900_000, 30_000), (-5, 1_000)] {
            range.pause(now_ms);
            assert_eq!(range.due_ms, now_ms + pause_ms);
        }
        range.remove(&[(0, true)]);
        range.pause(900_000);
        assert_eq!(range.due_ms, 901_000);
    }
}
