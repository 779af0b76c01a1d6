//! Allocates the offsets of a partition.
//!
//! Offsets are allocated before the records are durable, so that many appends can be in flight.
//! When one append is refused, all offsets allocated after it are void. The committer refuses them
//! by their generation, and the allocator continues at the end of the log in a new generation.

use pyralog_log::PartitionGeneration;
use pyralog_model::{LeaderEpoch, Offset};

/// The next offset, with the generation and the epoch in which it is allocated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OffsetAllocator {
    pub(super) generation: u64,
    pub(super) epoch: LeaderEpoch,
    next: Offset,
}

impl OffsetAllocator {
    /// Begins a leader epoch.
    pub(super) fn begin_epoch(opened: PartitionGeneration, epoch: LeaderEpoch) -> OffsetAllocator {
        assert!(epoch <= LeaderEpoch::MAX, "epochs fit Kafka's signed field");
        OffsetAllocator { generation: opened.generation, epoch, next: opened.end }
    }

    /// The offset after the last allocated one.
    pub(super) fn next(&self) -> Offset {
        self.next
    }

    /// The first of `records` consecutive offsets.
    pub(super) fn allocate(&mut self, records: u64) -> Offset {
        let base = self.next;
        self.next = base.plus(records);
        base
    }

    /// Continues in a new generation after a refusal, in the same epoch. Returns false if the
    /// generation is not a later one: then the partition was closed meanwhile.
    pub(super) fn resume(&mut self, opened: PartitionGeneration) -> bool {
        let is_later = opened.generation > self.generation;
        if is_later {
            self.generation = opened.generation;
            self.next = opened.end;
        }
        is_later
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_have_no_gaps_and_restart_after_a_refusal() {
        let opened = |generation, end| PartitionGeneration {
            generation,
            end: Offset(end),
            last_epoch: LeaderEpoch(4),
        };
        let mut offsets = OffsetAllocator::begin_epoch(opened(1, 10), LeaderEpoch(5));
        assert_eq!(offsets.epoch, LeaderEpoch(5));
        assert_eq!(offsets.allocate(3), Offset(10));
        assert_eq!(offsets.allocate(1), Offset(13));
        assert!(offsets.resume(opened(3, 13)));
        assert!(!offsets.resume(opened(1, 0)), "generations only grow");
        assert_eq!((offsets.allocate(2), offsets.generation), (Offset(13), 3));
        assert_eq!(offsets.epoch, LeaderEpoch(5), "the epoch stays");
    }
}
