//! Which partitions a stream between two nodes carries.
//!
//! Each partition has one of eight *slots*. Stream `index` of `count` has the slots that leave this remainder. It begins with
//! these two numbers, a byte each. Nodes of different releases must agree on all of this.

use pyralog_model::PartitionId;

/// The number of slots, and so the most streams to one node.
pub(super) const STREAMS_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StreamShare {
    pub(super) index: usize,
    count: usize,
}

impl StreamShare {
    /// The share of an only stream.
    pub(super) const ALL: StreamShare = StreamShare { index: 0, count: 1 };

    /// The number of streams of a node with this many threads for them. It divides the slots evenly.
    pub(super) fn count_for(threads: usize) -> usize {
        1 << threads.clamp(1, STREAMS_MAX).ilog2()
    }

    pub(super) fn all(count: usize) -> impl Iterator<Item = StreamShare> {
        (0..count).map(move |index| StreamShare { index, count })
    }

    pub(super) fn of(partition: PartitionId, count: usize) -> StreamShare {
        StreamShare { index: slot_of(partition) % count, count }
    }

    pub(super) fn has_slot(self, slot: usize) -> bool {
        slot % self.count == self.index
    }

    pub(super) fn encode(self) -> [u8; 2] {
        [self.index as u8, self.count as u8]
    }

    pub(super) fn decode(bytes: [u8; 2]) -> Option<StreamShare> {
        let [index, count] = bytes.map(usize::from);
        (index < count && count <= STREAMS_MAX).then_some(StreamShare { index, count })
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
        let counts = [0, 1, 2, 3, 4, 7, 8, 32].map(StreamShare::count_for);
        assert_eq!(counts, [1, 1, 2, 2, 4, 4, 8, 8]);
        for (count, partition) in
            counts.into_iter().flat_map(|count| (0..9).map(move |it| (count, it)))
        {
            let id = PartitionId::new(5, partition);
            let carriers = StreamShare::all(count).filter(|share| share.has_slot(slot_of(id)));
            assert_eq!(Vec::from_iter(carriers), [StreamShare::of(id, count)]);
        }
    }

    #[test]
    fn the_header_stays_and_is_checked() {
        let share = StreamShare::of(PartitionId::new(5, 2), 4);
        assert_eq!((share.encode(), StreamShare::decode([3, 4])), ([3, 4], Some(share)));
        assert_eq!([[0, 0], [4, 4], [0, 9]].map(StreamShare::decode), [None; 3]);
    }
}
