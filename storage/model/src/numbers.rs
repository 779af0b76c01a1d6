//! Types for offsets, leader epochs and log sequence numbers. Separate types prevent mixing
//! them up.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The position of a record in its partition. Starts at 0 and increases without gaps.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Offset(pub u64);

impl Offset {
    /// The first offset of every partition.
    pub const ZERO: Offset = Offset(0);

    /// The offset `count` records later. Offsets stay below 2⁶³, because Kafka uses a signed
    /// field.
    pub fn plus(self, count: u64) -> Offset {
        let next = self.0.checked_add(count).expect("offsets stay below 2^63");
        assert!(next <= i64::MAX as u64, "offsets stay below 2^63");
        Offset(next)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Kafka's leader epoch: increases each time a partition gets a new leader. Below 2³¹, as in
/// Kafka.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LeaderEpoch(pub u32);

impl LeaderEpoch {
    /// The largest epoch that fits Kafka's signed field.
    pub const MAX: LeaderEpoch = LeaderEpoch(i32::MAX as u32);
    /// The smallest distance between two epochs that counts as a loss of records.
    pub const GAP_MIN: u32 = 50_000;
}

impl fmt::Display for LeaderEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Log sequence number of a frame. It increases over all partitions of a data directory and
/// over restarts. So recovery can tell which of two frames with the same offset is newer.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The next number.
    pub fn next(self) -> Lsn {
        Lsn(self.0.checked_add(1).expect("2^64 frames are not reached"))
    }
}
