//! Scarab ids: unique 64-bit ids, ordered by time, similar to Snowflake ids.
//!
//! ```text
//! bit 63                          23 22       13 12            0
//!     ├────────────────────────────┼───────────┼───────────────┤
//!     │ milliseconds since 2025    │ lane      │ sequence      │
//!     │ 41 bits, until 2094        │ 10 bits   │ 13 bits       │
//!     └────────────────────────────┴───────────┴───────────────┘
//! ```
//!
//! Milliseconds and sequence together form a logical time of 54 bits. If a millisecond has no
//! sequence numbers left, the next id gets the next millisecond. Ids are unique because no two
//! generators use the same lane at the same logical time. Uniqueness does not depend on wall
//! clocks.

use serde::{Deserialize, Serialize};
use std::fmt;

/// 2025-01-01T00:00:00Z in milliseconds since 1970.
pub const SCARAB_EPOCH_MS: u64 = 1_735_689_600_000;

const SEQUENCE_BITS: u32 = 13;
const LANE_BITS: u32 = 10;
const MILLIS_BITS: u32 = 41;
const SEQUENCE_MASK: u64 = (1 << SEQUENCE_BITS) - 1;
const LANE_MASK: u64 = (1 << LANE_BITS) - 1;
const _: () = assert!(SEQUENCE_BITS + LANE_BITS + MILLIS_BITS == u64::BITS);

/// One of 1,024 lanes. At any logical time, only one generator uses a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lane(u16);

impl Lane {
    /// Number of lanes.
    pub const COUNT: u16 = 1 << LANE_BITS;

    /// Returns `None` if there is no lane with this number.
    pub fn new(number: u16) -> Option<Lane> {
        (number < Lane::COUNT).then_some(Lane(number))
    }

    /// The number of the lane.
    pub fn number(self) -> u16 {
        self.0
    }
}

/// A logical time of 54 bits: milliseconds since 2025 and a sequence number.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogicalTime(pub u64);

impl LogicalTime {
    /// Number of ids that one lane has per millisecond.
    pub const IDS_PER_MS: u64 = 1 << SEQUENCE_BITS;
    /// The last logical time.
    pub const MAX: LogicalTime = LogicalTime((1 << (MILLIS_BITS + SEQUENCE_BITS)) - 1);

    /// The start of a millisecond since 1970. Values outside the range are clamped.
    pub fn from_unix_ms(unix_ms: u64) -> LogicalTime {
        let millis = unix_ms.saturating_sub(SCARAB_EPOCH_MS).min((1 << MILLIS_BITS) - 1);
        LogicalTime(millis << SEQUENCE_BITS)
    }

    /// The millisecond, since 1970.
    pub fn unix_ms(self) -> u64 {
        (self.0 >> SEQUENCE_BITS) + SCARAB_EPOCH_MS
    }

    /// The time `count` ids later, at most `MAX`.
    pub fn plus(self, count: u64) -> LogicalTime {
        LogicalTime(self.0.saturating_add(count).min(LogicalTime::MAX.0))
    }

    /// The time `millis` milliseconds later, at most `MAX`.
    pub fn plus_ms(self, millis: u64) -> LogicalTime {
        self.plus(millis.saturating_mul(LogicalTime::IDS_PER_MS))
    }

    /// The time rounded up to a whole millisecond. Within a millisecond, the lane decides which
    /// of two ids is larger.
    pub fn ceil_to_ms(self) -> LogicalTime {
        match self.0 % LogicalTime::IDS_PER_MS {
            0 => self,
            part => self.plus(LogicalTime::IDS_PER_MS - part),
        }
    }
}

/// A unique id. Never 0, because 0 means "no id" in stored data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScarabId(pub u64);

impl ScarabId {
    /// The id of a lane at a logical time.
    pub fn compose(clock: LogicalTime, lane: Lane) -> ScarabId {
        let (millis, sequence) = (clock.0 >> SEQUENCE_BITS, clock.0 & SEQUENCE_MASK);
        let lane = u64::from(lane.0) << SEQUENCE_BITS;
        ScarabId(millis << (SEQUENCE_BITS + LANE_BITS) | lane | sequence)
    }

    /// The logical time.
    pub fn time(self) -> LogicalTime {
        let millis = self.0 >> (SEQUENCE_BITS + LANE_BITS);
        LogicalTime(millis << SEQUENCE_BITS | self.0 & SEQUENCE_MASK)
    }

    /// The lane.
    pub fn lane(self) -> Lane {
        Lane((self.0 >> SEQUENCE_BITS & LANE_MASK) as u16)
    }

    /// The sequence number within the millisecond.
    pub fn sequence(self) -> u16 {
        (self.0 & SEQUENCE_MASK) as u16
    }

    /// Id `index` of a block that starts with this id. All ids of the block are in the same
    /// lane.
    pub fn nth(self, index: u64) -> ScarabId {
        ScarabId::compose(self.time().plus(index), self.lane())
    }
}

impl fmt::Display for ScarabId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_split_into_its_parts() {
        for (clock, lane) in [(0, 0), (1, 1), (8191, 1023), (8192, 512), (LogicalTime::MAX.0, 7)] {
            let id = ScarabId::compose(LogicalTime(clock), Lane(lane));
            assert_eq!((id.time().0, id.lane().number()), (clock, lane));
        }
        assert_eq!(ScarabId::compose(LogicalTime::MAX, Lane(1023)), ScarabId(u64::MAX));
    }

    #[test]
    fn a_block_continues_in_the_next_millisecond() {
        let base = ScarabId::compose(LogicalTime(8190), Lane(1023));
        let block: Vec<ScarabId> = (0..4).map(|index| base.nth(index)).collect();
        assert!(block.is_sorted_by(|a, b| a < b));
        assert!(block.iter().all(|id| id.lane() == Lane(1023)));
        assert_eq!(block[2].time(), LogicalTime(8192));
        assert_eq!(block[3].sequence(), 1);
    }

    #[test]
    fn times_outside_the_range_are_clamped() {
        assert_eq!(LogicalTime::from_unix_ms(0), LogicalTime(0));
        assert_eq!(LogicalTime::from_unix_ms(SCARAB_EPOCH_MS + 5).0, 5 << 13);
        assert!(LogicalTime::from_unix_ms(u64::MAX) <= LogicalTime::MAX);
        assert_eq!(LogicalTime::MAX.plus_ms(u64::MAX), LogicalTime::MAX);
    }
}
