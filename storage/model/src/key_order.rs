//! Which record of a key is the newest one, if several partitions have the key. Offsets decide only within a partition.

use crate::{ApiError, ErrorCode, LogicalTime, Offset, ScarabId};
use serde::{Deserialize, Serialize};

/// The log setting that chooses a [`KeyOrder`].
pub const KEY_ORDER: &str = "pyralog.keys.order";
/// Ids of two Pyramids that are further apart than this have the order of their appends.
pub const SIMULTANEOUS_MS: u64 = 15;
/// An error shows this many bytes of a key.
const SHOWN_KEY_BYTES: usize = 100;

/// What decides between the records of different partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyOrder {
    /// The order of the appends. It is an error if the ids do not prove it.
    Append(IdHistory),
    /// The ids. The timestamp stands in for a missing one.
    Id,
    /// The timestamps.
    Timestamp,
}

/// Where the ids of a log come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdHistory {
    /// A mirror has given the ids before this time. It copies each partition at its own pace.
    pub copied_until_ms: u64,
    /// Pyramids that did not compare their times may have given some ids.
    pub may_be_skewed: bool,
}

/// The last record of a key in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyVersion {
    /// The number of the partition.
    pub partition: u32,
    /// Its offset.
    pub offset: Offset,
    /// Its id, if it has one.
    pub id: Option<ScarabId>,
    /// Its timestamp in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// It has no value.
    pub is_tombstone: bool,
}

/// Either of two records can be the newer one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownOrder {
    partitions: [u32; 2],
    cause: UnknownOrderCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UnknownOrderCause {
    NoId,
    Copied,
    Simultaneous,
    Unconfirmed,
}

impl KeyOrder {
    /// The newest of these records, which are in different partitions.
    ///
    /// # Errors
    /// Another record can be newer. Between two tombstones, that makes no difference.
    pub fn newest(
        self,
        mut versions: impl Iterator<Item = KeyVersion> + Clone,
    ) -> Result<Option<KeyVersion>, UnknownOrder> {
        let newest = versions.clone().max_by_key(|it| (self.rank(it), it.offset, it.partition));
        let (KeyOrder::Append(history), Some(newest)) = (self, newest) else { return Ok(newest) };
        versions.try_for_each(|other| {
            if other.partition == newest.partition || (other.is_tombstone && newest.is_tombstone) {
                return Ok(());
            }
            let partitions = [newest.partition, other.partition];
            history.check(&newest, &other).map_err(|cause| UnknownOrder { partitions, cause })
        })?;
        Ok(Some(newest))
    }

    fn rank(self, version: &KeyVersion) -> (i64, Option<ScarabId>) {
        let id = version.id.filter(|_| self != KeyOrder::Timestamp);
        (id.map_or(version.timestamp_ms, |id| id.time().unix_ms().cast_signed()), id)
    }
}

impl IdHistory {
    /// Checks that `newer`, which has the greater id, was appended after `older`.
    fn check(self, newer: &KeyVersion, older: &KeyVersion) -> Result<(), UnknownOrderCause> {
        let (new, old) = newer.id.zip(older.id).ok_or(UnknownOrderCause::NoId)?;
        let [new_ms, old_ms] = [new, old].map(ScarabId::time).map(LogicalTime::unix_ms);
        if new_ms < self.copied_until_ms {
            Err(UnknownOrderCause::Copied)
        } else if new.lane() == old.lane() {
            Ok(())
        } else if new_ms <= old_ms + SIMULTANEOUS_MS {
            Err(UnknownOrderCause::Simultaneous)
        } else if self.may_be_skewed && newer.timestamp_ms <= older.timestamp_ms {
            Err(UnknownOrderCause::Unconfirmed)
        } else {
            Ok(())
        }
    }
}

impl UnknownOrder {
    /// The error for a reader of this key.
    pub fn error(self, log: &str, key: &[u8]) -> ApiError {
        let key = String::from_utf8_lossy(&key[..key.len().min(SHOWN_KEY_BYTES)]);
        let [one, other] = self.partitions;
        let (cause, remedy) = match self.cause {
            UnknownOrderCause::NoId => {
                ("one has no Scarab id", "Append the right value to both partitions")
            }
            UnknownOrderCause::Copied => (
                "a mirror has filled the log",
                "After the promotion, you can append the right value again",
            ),
            UnknownOrderCause::Simultaneous => (
                "two Pyramids have appended them at the same time",
                "Append the right value again, and give all producers one partitioner; librdkafka needs \
                 partitioner=murmur2_random",
            ),
            UnknownOrderCause::Unconfirmed => (
                "the log is from before feature level 8, and their timestamps do not confirm the order of their ids",
                "Append the right value again",
            ),
        };
        let message = format!(
            "the key {key:?} has records in the partitions {} and {} of log '{log}'. It is unknown which is newer, \
             because {cause}. `pyralog get --partition N` shows each. {remedy}. Or let the timestamps decide for all \
             keys, if those of all producers are right: `pyralog log alter {log} --set {KEY_ORDER}=timestamp`",
            one.min(other),
            one.max(other)
        );
        ApiError::new(ErrorCode::KeyOrderUnknown, message)
    }
}

#[cfg(test)]
mod tests {
    use super::UnknownOrderCause::{Copied, NoId, Simultaneous, Unconfirmed};
    use super::*;
    use crate::Lane;

    const START_MS: u64 = 1_800_000_000_000;

    /// Each partition has its own lane.
    fn version(partition: u16, id_ms: u64, timestamp_ms: i64) -> KeyVersion {
        let time = LogicalTime::from_unix_ms(START_MS + id_ms);
        KeyVersion {
            partition: partition.into(),
            offset: Offset::ZERO,
            id: Lane::new(partition).map(|lane| ScarabId::compose(time, lane)),
            timestamp_ms: START_MS.cast_signed() + timestamp_ms,
            is_tombstone: false,
        }
    }

    #[test]
    fn the_newest_record_is_proven_or_chosen() {
        let append = |copied_until_ms, may_be_skewed| {
            KeyOrder::Append(IdHistory { copied_until_ms, may_be_skewed })
        };
        let (own, upgraded) = (append(0, false), append(0, true));
        let promoted = append(START_MS + 100, false);
        let deleted = |version| KeyVersion { is_tombstone: true, ..version };
        let (first, close, later) = (version(0, 0, 0), version(1, 15, -1), version(2, 31, -1));
        let same_lane = KeyVersion { partition: 3, ..version(0, 1, -1) };
        let without_id = KeyVersion { id: None, ..version(4, 0, -60_000) };
        for (order, versions, expected) in [
            (own, vec![first, later, close], Ok(2)),
            (own, vec![first, close], Err(Simultaneous)),
            (own, vec![first, same_lane], Ok(3)),
            (own, vec![deleted(first), deleted(close)], Ok(1)),
            (own, vec![first, deleted(close)], Err(Simultaneous)),
            (own, vec![deleted(first), close], Err(Simultaneous)),
            (own, vec![first, later, without_id], Err(NoId)),
            (own, vec![without_id], Ok(4)),
            (upgraded, vec![first, later], Err(Unconfirmed)),
            (upgraded, vec![close, later], Err(Unconfirmed)),
            (upgraded, vec![first, version(1, 16, 1)], Ok(1)),
            (upgraded, vec![first, same_lane], Ok(3)),
            (promoted, vec![first, same_lane], Err(Copied)),
            (promoted, vec![first, later, version(5, 100, -9)], Ok(5)),
            (KeyOrder::Id, vec![first, close, without_id], Ok(1)),
            (KeyOrder::Timestamp, vec![first, later, without_id], Ok(0)),
        ] {
            let newest = order.newest(versions.iter().copied()).map_err(|unknown| unknown.cause);
            assert_eq!(newest.map(|it| it.unwrap().partition), expected, "{order:?} {versions:?}");
        }
    }
}
