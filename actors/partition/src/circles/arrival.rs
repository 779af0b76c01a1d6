//! Whether a move lets a store join the chain.
//!
//! A restore from archives reads only the earlier stores until the directory knows of the arrival. So
//! an added store joins no chain before that. A node that has missed moves cannot tell whether they have
//! added a store. So such a controller admits no store in doubt, and lets another node lead the circle.

use super::{Circle, Circles, earlier_stores_of, stores_of};
use pyralog_directory::Directory;
use pyralog_model::{PartitionId, StoreId};

/// What a node's copy of the directory says about a store of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// A restore would read the store.
    Confirmed,
    /// A move adds the store to all earlier ones, or may do so.
    Awaited,
    /// The store had the partition, but missed moves may have removed it and added it again.
    Unknown,
}

impl Arrival {
    /// `missed` counts the placement generations by which the circle is ahead of the directory.
    fn of(store: StoreId, earlier: &[StoreId], present: &[StoreId], missed: u64) -> Arrival {
        let is_added = !earlier.is_empty()
            && !earlier.contains(&store)
            && earlier.iter().all(|store| present.contains(store));
        if is_added || missed > 0 && !present.contains(&store) {
            Arrival::Awaited
        } else if missed > 1 {
            Arrival::Unknown
        } else {
            Arrival::Confirmed
        }
    }
}

fn missed_moves(circle: &Circle, directory: &Directory, id: PartitionId) -> u64 {
    let generation = circle.table.read(|table| table.row(id).map_or(0, |row| row.generation));
    generation.saturating_sub(directory.placement(id).map_or(0, |placement| placement.generation))
}

impl Circles {
    pub(super) fn arrival(&self, circle: &Circle, id: PartitionId, store: StoreId) -> Arrival {
        let directory = self.hub().directory();
        let (earlier, present) = (earlier_stores_of(&directory, id), stores_of(&directory, id));
        Arrival::of(store, &earlier, &present, missed_moves(circle, &directory, id))
    }

    /// True if the partition has moved, and this node's copy of the directory does not show that.
    pub fn has_missed_move(&self, id: PartitionId) -> bool {
        self.acting_circle(id).is_some_and(|it| missed_moves(&it, &self.hub().directory(), id) > 0)
    }

    pub(super) fn own_arrival(&self, id: PartitionId) -> Option<Arrival> {
        self.acting_circle(id).map(|circle| self.arrival(&circle, id, self.0.store))
    }

    /// True if this store must not ask to join the chain. A controller of 0.1.0 would admit it.
    pub(crate) fn awaits_arrival(&self, id: PartitionId) -> bool {
        self.own_arrival(id) == Some(Arrival::Awaited)
    }
}

#[cfg(test)]
mod tests {
    use super::Arrival::{Awaited, Confirmed, Unknown};
    use super::*;

    fn arrival_of_3(earlier: &[u128], present: &[u128], missed: u64) -> Arrival {
        let stores = |numbers: &[u128]| numbers.iter().copied().map(StoreId).collect::<Vec<_>>();
        Arrival::of(StoreId(3), &stores(earlier), &stores(present), missed)
    }

    #[test]
    fn only_a_store_that_no_move_can_have_added_is_confirmed() {
        for (earlier, present, missed, expect) in [
            (&[][..], &[1, 2, 3][..], 0, Confirmed),
            (&[], &[1, 2, 3], 1, Confirmed),
            (&[], &[1, 2, 3], 2, Unknown),
            (&[], &[1, 2], 1, Awaited),
            (&[1, 2], &[1, 2, 3], 0, Awaited),
            (&[1, 2], &[1, 2, 3], 2, Awaited),
            (&[1, 2, 3], &[1, 2, 3, 4], 0, Confirmed),
            (&[1, 2, 4], &[1, 2, 3], 0, Confirmed),
        ] {
            let found = arrival_of_3(earlier, present, missed);
            assert_eq!(found, expect, "{earlier:?} to {present:?}, and {missed} missed moves");
        }
    }
}
