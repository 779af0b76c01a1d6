//! Which partitions a stream between two nodes carries.
//!
//! Each partition has one of eight *slots*. Stream `index` of `count` has the slots that leave this remainder. It begins with
//! these two numbers, a byte each. Nodes of different releases must agree on all of this.

use pyralog_model::PartitionId;

/// The number of slots, and so the most streams to one node.
pub(super) const STREAMS_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StreamSlots {
    pub(super) index: usize,
    count: usize,
}

impl StreamSlots {
    /// The slots of an only stream.
    pub(super) const ALL: StreamSlots = StreamSlots { index: 0, count: 1 };

    /// The number of streams of a node with this many threads for them. It divides the slots evenly.
    pub(super) fn count_for(threads: usize) -> usize {
        1 << threads.clamp(1, STREAMS_MAX).ilog2()
    }

    pub(super) fn all(count: usize) -> impl Iterator<Item = StreamSlots> {
        (0..count).map(move |index| StreamSlots { index, count })
    }

    pub(super) fn of(partition: PartitionId, count: usize) -> StreamSlots {
        StreamSlots { index: slot_of(partition) % count, count }
    }

    pub(super) fn has_slot(self, slot: usize) -> bool {
        slot % self.count == self.index
    }

    pub(super) fn encode(self) -> [u8; 2] {
        [self.index as u8, self.count as u8]
    }

    pub(super) fn decode(bytes: [u8; 2]) -> Option<StreamSlots> {
        let [index, count] = bytes.map(usize::from);
        (index < count && count <= STREAMS_MAX).then_some(StreamSlots { index, count })
    }
}

pub(super) fn slot_of(partition: PartitionId) -> usize {
    (partition.log.0.wrapping_add(partition.partition.0.into()) % STREAMS_MAX as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_stream_has_each_partition() {
        let counts = [0, 1, 2, 3, 4, 7, 8, 32].map(StreamSlots::count_for);
        assert_eq!(counts, [1, 1, 2, 2, 4, 4, 8, 8]);
        for (count, partition) in
            counts.into_iter().flat_map(|count| (0..9).map(move |it| (count, it)))
        {
            let id = PartitionId::new(5, partition);
            let carriers = StreamSlots::all(count).filter(|slots| slots.has_slot(slot_of(id)));
            assert_eq!(Vec::from_iter(carriers), [StreamSlots::of(id, count)]);
        }
    }

    #[test]
    fn the_header_stays_and_is_checked() {
        let slots = StreamSlots::of(PartitionId::new(5, 2), 4);
        assert_eq!((slots.encode(), StreamSlots::decode([3, 4])), ([3, 4], Some(slots)));
        assert_eq!([[0, 0], [4, 4], [0, 9]].map(StreamSlots::decode), [None; 3]);
    }
}
