//! The ranges of offsets that a scan reads. They are fixed when the query is planned.

use crate::offset_set::OffsetSet;
use pyralog_model::LeaderEpoch;
use pyralog_shen::{Watermarks, is_epoch_gap};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A range of offsets in one partition, below its high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OffsetRange {
    pub(crate) partition: u32,
    pub(crate) from: u64,
    /// One more than the last offset.
    pub(crate) to: u64,
    /// The leader epoch when the query was planned.
    pub(crate) epoch: u32,
}

impl OffsetRange {
    /// The number of offsets. It is the number of records unless the log was compacted.
    pub(crate) fn records(&self) -> u64 {
        self.to - self.from
    }

    /// True if the partition may have other records at these offsets in this epoch.
    pub(crate) fn precedes_loss(&self, current: LeaderEpoch) -> bool {
        is_epoch_gap(LeaderEpoch(self.epoch), current)
    }
}

/// The number of offsets in all ranges.
pub(crate) fn records(ranges: &[OffsetRange]) -> u64 {
    ranges.iter().map(OffsetRange::records).sum()
}

/// The parts of `set` that exist in a partition.
pub(crate) fn of_partition(
    partition: u32,
    watermarks: Watermarks,
    set: &OffsetSet,
) -> impl Iterator<Item = OffsetRange> {
    let kept = i128::from(watermarks.log_start.0)..i128::from(watermarks.high.0);
    let epoch = watermarks.epoch.0;
    let set = set.intersection(&OffsetSet::range(kept));
    let ranges = set.ranges().to_vec().into_iter();
    ranges.map(move |range| OffsetRange { partition, from: range.start, to: range.end, epoch })
}

/// The first `records` offsets of the ranges.
pub(crate) fn first_records(ranges: Vec<OffsetRange>, records: u64) -> Vec<OffsetRange> {
    let mut left = records;
    let mut kept = Vec::new();
    for range in ranges {
        if left == 0 {
            break;
        }
        let taken = left.min(range.records());
        kept.push(OffsetRange { to: range.from + taken, ..range });
        left -= taken;
    }
    kept
}

/// The parts of a group that are among the last `records` offsets of their partitions. The `later` groups
/// continue it.
pub(crate) fn last_of_partitions(
    mut group: Vec<OffsetRange>,
    later: &[Vec<OffsetRange>],
    records: u64,
) -> Vec<OffsetRange> {
    let mut counts = BTreeMap::<u32, u64>::new();
    for range in later.iter().flatten() {
        *counts.entry(range.partition).or_default() += range.records();
    }
    for range in group.iter_mut().rev() {
        let count = counts.entry(range.partition).or_default();
        range.from = range.to - range.records().min(records.saturating_sub(*count));
        *count += range.records();
    }
    group.retain(|range| range.records() > 0);
    group
}

/// Divides the ranges into at most `groups` groups of similar size, which are read in parallel.
/// All groups except the last have at least `records_min` offsets. The order is kept.
pub(crate) fn divide(
    ranges: &[OffsetRange],
    groups: usize,
    records_min: u64,
) -> Vec<Vec<OffsetRange>> {
    let target = records(ranges).div_ceil(groups.max(1) as u64).max(records_min).max(1);
    let mut divided = vec![Vec::new()];
    let mut room = target;
    for range in ranges {
        let mut rest = *range;
        while rest.records() > 0 {
            if room == 0 {
                divided.push(Vec::new());
                room = target;
            }
            let taken = room.min(rest.records());
            let group = divided.last_mut().expect("there is a group from the start");
            group.push(OffsetRange { to: rest.from + taken, ..rest });
            rest.from += taken;
            room -= taken;
        }
    }
    divided
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ranges() -> impl Strategy<Value = Vec<OffsetRange>> {
        proptest::collection::vec((0..3_u32, 0..50_u64, 1..40_u64), 0..6).prop_map(|all| {
            let range =
                |(partition, from, len)| OffsetRange { partition, from, to: from + len, epoch: 0 };
            all.into_iter().map(range).collect()
        })
    }

    fn places(ranges: &[OffsetRange]) -> Vec<(u32, u64)> {
        let one = |range: &OffsetRange| {
            (range.from..range.to).map(|offset| (range.partition, offset)).collect::<Vec<_>>()
        };
        ranges.iter().flat_map(one).collect()
    }

    proptest! {
        #[test]
        fn dividing_keeps_all_offsets_in_order(
            ranges in ranges(), groups in 1..9_usize, least in 0..30_u64,
        ) {
            let divided = divide(&ranges, groups, least);
            prop_assert!(divided.len() <= groups);
            prop_assert_eq!(places(&divided.concat()), places(&ranges));
            if let Some((_last, others)) = divided.split_last() {
                prop_assert!(others.iter().all(|group| records(group) >= least));
            }
        }

        #[test]
        fn first_records_keeps_a_prefix(ranges in ranges(), count in 0..90_u64) {
            let mut expect = places(&ranges);
            expect.truncate(count as usize);
            prop_assert_eq!(places(&first_records(ranges, count)), expect);
        }
    }
}
