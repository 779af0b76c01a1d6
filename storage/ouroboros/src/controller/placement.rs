//! Compares active rows with the directory.
//!
//! A partition gets a new epoch
//! - if the directory has a different `min_in_sync`;
//! - if its head is not the preferred store. For that, all reachable stores must be in the chain,
//!   and the epoch must have lasted for [`CALM_FACTOR`] timeouts. After a failed attempt, the next
//!   epoch must last twice as long.

use super::PartitionPlacement;
use crate::table::{ConfigurationTable, PartitionRow};
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The rows that one call compares. The limit keeps a call well below a millisecond.
const COMPARED_MAX: usize = 64;
const CALM_FACTOR: u32 = 32;
/// Caps the doubling of the required epoch duration, as a multiple of the timeout.
const LONGEST_CALM_FACTOR: u32 = 1_024;

/// The progress of the comparison. Each call continues where the last one ended.
#[derive(Debug)]
pub(super) struct PlacementCheck {
    timeout: Duration,
    calm: Duration,
    last: Option<PartitionId>,
    displaced: BTreeMap<PartitionId, Displaced>,
    /// When partitions last returned to their preferred stores.
    returned_at: Option<MonotonicTime>,
}

/// A partition that could return to its preferred store.
#[derive(Debug)]
struct Displaced {
    epoch: LeaderEpoch,
    since: MonotonicTime,
    /// How long the epoch must last before the partition returns.
    calm: Duration,
    /// True if the epoch is being ended in order to return the partition.
    is_returning: bool,
}

impl PlacementCheck {
    pub(super) fn new(timeout: Duration) -> PlacementCheck {
        PlacementCheck {
            timeout,
            calm: timeout * CALM_FACTOR,
            last: None,
            displaced: BTreeMap::new(),
            returned_at: None,
        }
    }

    #[cfg(test)]
    pub(super) fn with_calm(self, calm: Duration) -> PlacementCheck {
        PlacementCheck { calm, ..self }
    }

    /// True if the next epoch of the row should begin with the preferred store as the head.
    pub(super) fn is_returning(&self, partition: PartitionId, row: &PartitionRow) -> bool {
        let displaced = self.displaced.get(&partition);
        displaced.is_some_and(|displaced| displaced.is_returning && displaced.epoch == row.epoch)
    }

    /// Compares the next rows with the directory, and returns those that need a new epoch. Only a
    /// few partitions return to their preferred stores within one timeout.
    pub(super) fn compare(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        placement: impl Fn(PartitionId) -> PartitionPlacement,
        lost: &BTreeSet<StoreId>,
    ) -> Vec<(PartitionId, LeaderEpoch)> {
        let may_return = self.returned_at.is_none_or(|at| now.since(at) >= self.timeout);
        let (mut compared, mut ended) = (0, Vec::new());
        for (partition, row) in table.rows_after(self.last).take(COMPARED_MAX) {
            (self.last, compared) = (Some(partition), compared + 1);
            if row.is_sealing {
                continue;
            }
            let placement = placement(partition);
            let Some(preferred) = placement.preferred.first().copied() else { continue };
            let is_in_sync = row.is_eligible(preferred)
                && !lost.contains(&preferred)
                && placement.preferred.iter().all(|s| row.is_eligible(*s) || lost.contains(s));
            if row.min_in_sync != placement.min_in_sync {
                ended.push((partition, row.epoch));
            } else if !is_in_sync || row.head() == Some(preferred) {
                self.displaced.remove(&partition);
            } else if self.has_lasted(now, partition, row.epoch) && may_return {
                self.returned_at = Some(now);
                self.displaced
                    .entry(partition)
                    .and_modify(|displaced| displaced.is_returning = true);
                ended.push((partition, row.epoch));
            }
        }
        if compared < COMPARED_MAX {
            self.last = None;
            self.displaced.retain(|partition, _| table.row(*partition).is_some());
        }
        ended
    }

    /// True if the epoch of a displaced partition has lasted long enough.
    fn has_lasted(
        &mut self,
        now: MonotonicTime,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> bool {
        let calm = match self.displaced.get(&partition) {
            Some(known) if known.epoch == epoch => return now.since(known.since) >= known.calm,
            Some(known) if known.is_returning => {
                (known.calm * 2).min(self.timeout * LONGEST_CALM_FACTOR)
            }
            _ => self.calm,
        };
        let displaced = Displaced { epoch, since: now, calm, is_returning: false };
        self.displaced.insert(partition, displaced);
        false
    }
}
