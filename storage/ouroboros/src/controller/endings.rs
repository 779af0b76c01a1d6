//! Ends epochs: because a member is lost or makes no progress, because a learner can join, or because
//! of the directory.

use super::{Controller, ControllerEffect, PartitionPlacement, RELIABLE_MIN};
use crate::table::{ConfigurationTable, PartitionRow, TableCommand};
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of partitions in one `SealPartitions`. Each takes at most 20 bytes, so the
/// command fits into a Raft entry.
const SEALED_PARTITIONS_MAX: usize = 2_000;
/// Limits the recent epoch changes that are not forced by a failure, because each change pauses its
/// partition for a moment.
const ENDED_AT_ONCE_MAX: usize = 256;

type EndedEpochs = BTreeMap<PartitionId, LeaderEpoch>;

impl Controller {
    /// Seals the rows of lost stores. `named` has the lost stores that are in active chains.
    pub(super) fn seal_lost_stores(
        &mut self,
        now: MonotonicTime,
        named: &BTreeSet<StoreId>,
        effects: &mut Vec<ControllerEffect>,
    ) {
        for store in named.intersection(&self.lost) {
            let sealed_at = self.sealed_at.get(store);
            if sealed_at.is_some_and(|at| now.since(*at) < self.timeout) {
                continue; // The command may still be applied.
            }
            if sealed_at.is_none() {
                self.losses.begin(*store, now);
            }
            self.sealed_at.insert(*store, now);
            effects.push(ControllerEffect::Propose(TableCommand::SealStore { store: *store }));
        }
    }

    /// Ends epochs for stuck members, for joining learners, and for changes of the placement.
    pub(super) fn end_epochs(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        placement: impl Fn(PartitionId) -> PartitionPlacement,
        effects: &mut Vec<ControllerEffect>,
    ) {
        let mut ended = EndedEpochs::new();
        self.leave_out_stuck_members(now, table, &mut ended);
        // Count only recent proposals, so that a partition that waits long for its stores does not
        // block the others.
        let is_recent = |at: MonotonicTime| now.since(at) < self.timeout * 4;
        let recent = self.proposed.values().filter(|(_, at)| is_recent(*at)).count();
        let room = ENDED_AT_ONCE_MAX.saturating_sub(recent);
        let room = room.saturating_sub(self.admit_learners(now, table, room, &mut ended));
        if room > 0 {
            ended.extend(self.placement_check.compare(now, table, placement, &self.lost));
        }
        ended.retain(|partition, epoch| {
            let proposed = self.proposed.get(partition);
            // Do not repeat a recent proposal, because it may still be applied.
            let waits =
                proposed.is_some_and(|(known, at)| known == epoch && now.since(*at) < self.timeout);
            if !waits {
                self.proposed.insert(*partition, (*epoch, now));
            }
            !waits
        });
        let ended: Vec<(PartitionId, LeaderEpoch)> = ended.into_iter().collect();
        for partitions in ended.chunks(SEALED_PARTITIONS_MAX) {
            let command = TableCommand::SealPartitions { partitions: partitions.to_vec() };
            effects.push(ControllerEffect::Propose(command));
        }
    }

    /// Ends the epochs of stuck members. An epoch continues if too few members would remain.
    fn leave_out_stuck_members(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        ended: &mut EndedEpochs,
    ) {
        for (partition, (store, epoch)) in &self.stuck {
            let row = active_row(table, *partition, *epoch);
            let continues = |other| other != *store && !self.lost.contains(&other);
            if row.is_some_and(|row| {
                row.is_eligible(*store)
                    && row.count(continues) >= self.others_needed(*partition, row)
            }) {
                let is_new = self.proposed.get(partition).is_none_or(|(known, _)| known != epoch);
                if is_new && !self.leaving.contains(partition) {
                    self.pauses.begin((*partition, *store), now);
                }
                ended.insert(*partition, *epoch);
            }
        }
    }

    /// Lets up to `most` learners join the next epoch, and returns their number. A learner in
    /// backoff must wait, unless the partition needs it.
    fn admit_learners(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        most: usize,
        ended: &mut EndedEpochs,
    ) -> usize {
        let mut admitted = 0;
        while admitted < most
            && let Some((partition, store)) = self.near.pop_first()
        {
            let row = table.row(partition).filter(|row| row.left.is_none());
            let Some(row) = row.filter(|row| !row.is_eligible(store)) else { continue };
            let learner = (partition, store);
            let members = row.count(|member| !self.lost.contains(&member));
            let is_paused = match members < row.members_min() {
                true => self.pauses.has_just_begun(&learner, now),
                false => self.pauses.is_paused(&learner, now),
            };
            let is_flapping = self.losses.is_repeated(&store, now)
                && members >= row.members_min().max(RELIABLE_MIN);
            if is_paused || is_flapping || self.lost.contains(&store) {
                continue;
            }
            self.joining.insert(learner, row.epoch);
            admitted += 1;
        }
        let joining = self.joining.iter().map(|((partition, _), epoch)| (*partition, *epoch));
        ended.extend(
            joining.filter(|(partition, epoch)| active_row(table, *partition, *epoch).is_some()),
        );
        admitted
    }
}

/// The row, if the partition is active in this epoch.
fn active_row(
    table: &ConfigurationTable,
    partition: PartitionId,
    epoch: LeaderEpoch,
) -> Option<&PartitionRow> {
    table.row(partition).filter(|row| !row.is_sealing && row.epoch == epoch)
}
