//! Which journal has which replica, and which one gets a new replica.

use super::handle::ROOM_BYTES_MIN;
use pyralog_model::{LogNumber, PartitionId};
use std::collections::BTreeMap;

/// A disk gets a replica of a new partition only if it has this share of the free space of each other one.
pub(super) const FREE_SHARE_MIN: f64 = 0.25;

/// Journals and disks are given by their positions.
#[derive(Debug)]
pub(super) struct Placement {
    disk_of_journal: Vec<usize>,
    /// The replicas that exist or are being created.
    journals: BTreeMap<PartitionId, usize>,
    replicas_of_journal: Vec<usize>,
}

impl Placement {
    pub(super) fn new(disk_of_journal: Vec<usize>) -> Placement {
        let replicas_of_journal = vec![0; disk_of_journal.len()];
        Placement { disk_of_journal, journals: BTreeMap::new(), replicas_of_journal }
    }

    pub(super) fn journal_of(&self, id: PartitionId) -> Option<usize> {
        self.journals.get(&id).copied()
    }

    /// Gives a replica this journal unless it has one. Returns its journal.
    pub(super) fn assign(&mut self, id: PartitionId, journal: usize) -> usize {
        *self.journals.entry(id).or_insert_with(|| {
            self.replicas_of_journal[journal] += 1;
            journal
        })
    }

    /// Call this when the files of the replica are deleted.
    pub(super) fn remove(&mut self, id: PartitionId) {
        if let Some(journal) = self.journals.remove(&id) {
            self.replicas_of_journal[journal] -= 1;
        }
    }

    pub(super) fn remove_log(&mut self, log: LogNumber) {
        Vec::from_iter(self.of_log(log)).into_iter().for_each(|(id, _)| self.remove(id));
    }

    /// Spreads each log over the disks with room, and then over their journals.
    pub(super) fn choose(
        &self,
        log: LogNumber,
        free_bytes_of_disk: &[u64],
        share_min: f64,
    ) -> usize {
        let most = free_bytes_of_disk.iter().copied().max().unwrap_or(0);
        let enough = ((most as f64 * share_min) as u64).max(ROOM_BYTES_MIN).min(most);
        let mut on_disk = vec![(0, 0); free_bytes_of_disk.len()];
        let mut in_journal = vec![0; self.disk_of_journal.len()];
        self.of_log(log).for_each(|(_, journal)| in_journal[journal] += 1);
        for (journal, &disk) in self.disk_of_journal.iter().enumerate() {
            on_disk[disk].0 += in_journal[journal];
            on_disk[disk].1 += self.replicas_of_journal[journal];
        }
        let rank = |&(journal, &disk): &(usize, &usize)| {
            let is_full = free_bytes_of_disk[disk] < enough;
            (is_full, on_disk[disk], in_journal[journal], self.replicas_of_journal[journal])
        };
        self.disk_of_journal.iter().enumerate().min_by_key(rank).map_or(0, |(journal, _)| journal)
    }

    fn of_log(&self, log: LogNumber) -> impl Iterator<Item = (PartitionId, usize)> {
        let range = PartitionId::new(log.0, 0)..=PartitionId::new(log.0, u32::MAX);
        self.journals.range(range).map(|(id, journal)| (*id, *journal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn place(placement: &mut Placement, log: u64, partitions: u32, free: &[u64]) -> Vec<usize> {
        let place = |partition| {
            let journal = placement.choose(LogNumber(log), free, FREE_SHARE_MIN);
            placement.assign(PartitionId::new(log, partition), journal)
        };
        (0..partitions).map(place).collect()
    }

    #[test]
    fn a_log_is_spread_over_disks_before_journals() {
        let mut placement = Placement::new(vec![0, 0, 1]);
        assert_eq!(place(&mut placement, 1, 4, &[GIB, GIB]), [0, 2, 1, 2]);
    }

    #[test]
    fn logs_with_one_partition_take_turns() {
        let mut placement = Placement::new(vec![0, 1, 2]);
        let journals = [1, 2, 3].map(|log| place(&mut placement, log, 1, &[GIB; 3])[0]);
        assert_eq!(journals, [0, 1, 2]);
        placement.remove_log(LogNumber(2));
        assert_eq!(place(&mut placement, 4, 1, &[GIB; 3]), [1]);
    }

    #[test]
    fn a_disk_with_little_room_gets_a_replica_only_if_it_is_the_best() {
        let mut placement = Placement::new(vec![0, 1]);
        assert_eq!(place(&mut placement, 1, 2, &[GIB, 5 * GIB]), [1, 1]);
        assert_eq!(place(&mut placement, 2, 2, &[60 << 20, 70 << 20]), [1, 1]);
        assert_eq!(place(&mut placement, 3, 2, &[9, 0]), [0, 0]);
    }

    #[test]
    fn a_replica_with_records_needs_one_of_the_emptiest_disks() {
        let (placement, free) = (Placement::new(vec![0, 1]), [GIB, 2 * GIB]);
        let shares = [FREE_SHARE_MIN, pyralog_directory::PartitionMove::FREE_SHARE_MIN];
        assert_eq!(shares.map(|share| placement.choose(LogNumber(1), &free, share)), [0, 1]);
    }

    #[test]
    fn a_replica_keeps_its_journal() {
        let (mut placement, id) = (Placement::new(vec![0, 1]), PartitionId::new(1, 0));
        assert_eq!((placement.assign(id, 1), placement.assign(id, 0)), (1, 1));
    }
}
