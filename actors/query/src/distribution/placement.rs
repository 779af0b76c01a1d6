//! Divides the ranges of a large scan among the leaders of its partitions.

use crate::ranges::{self, OffsetRange};
use pyralog_model::NodeNumber;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// Limits the groups of a scan in a large cluster, because one node may have to read all of them.
const GROUPS_MAX: usize = 32;

/// An extension of the sessions whose scans may run on other nodes.
#[derive(Debug, Default)]
pub(crate) struct TaskPlacement {
    remote_records_min: u64,
    has_divided: AtomicBool,
    has_stage: AtomicBool,
}

impl TaskPlacement {
    pub(crate) fn new(remote_records_min: u64) -> TaskPlacement {
        TaskPlacement { remote_records_min, ..TaskPlacement::default() }
    }

    /// The groups with their nodes, where `None` is this node. It is empty if the scan is too small.
    pub(crate) fn divide(
        &self,
        ranges: &[OffsetRange],
        threads: usize,
        leader_of: impl Fn(u32) -> Option<NodeNumber>,
    ) -> Vec<(Option<NodeNumber>, Vec<OffsetRange>)> {
        let mut by_node = BTreeMap::<_, Vec<OffsetRange>>::new();
        for partition in ranges.chunk_by(|one, next| one.partition == next.partition) {
            by_node.entry(leader_of(partition[0].partition)).or_default().extend(partition);
        }
        let own = by_node.get(&None).map_or(0, |own| ranges::records(own));
        if ranges::records(ranges) - own < self.remote_records_min.max(1) {
            return Vec::new();
        }
        self.has_divided.store(true, Ordering::Relaxed);
        // With fewer groups than threads, DataFusion would mix their rows before it filters them.
        let per_node = threads.min(GROUPS_MAX.max(threads).div_ceil(by_node.len()));
        let divide = |(node, ranges): (_, Vec<_>)| {
            ranges::divide(&ranges, per_node, 1).into_iter().map(move |group| (node, group))
        };
        by_node.into_iter().flat_map(divide).collect()
    }

    pub(crate) fn has_divided(&self) -> bool {
        self.has_divided.load(Ordering::Relaxed)
    }

    pub(super) fn note_stage(&self) {
        self.has_stage.store(true, Ordering::Relaxed);
    }

    /// True if a scan has groups for other nodes, but the whole plan runs here.
    pub(crate) fn is_unused(&self) -> bool {
        self.has_divided() && !self.has_stage.load(Ordering::Relaxed)
    }
}
