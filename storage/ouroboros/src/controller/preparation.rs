//! The preparation of the next epoch of a partition.

use super::{Controller, ControllerEffect, EpochObstacle, PartitionPlacement, RELIABLE_MIN};
use crate::mutation::OuroborosMutation;
use crate::table::{Activation, ChainMember, ConfigurationTable, PartitionRow};
use crate::{CatchUp, CaughtUp, MemberIncarnation, Sealed, is_epoch_gap};
use pyralog_bugs::ClusterBug;
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, Offset, PartitionId, StoreId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How many timeouts the first epoch of a new partition waits for a reachable store. The stores
/// create their files at different speeds, and no client writes yet.
const FIRST_EPOCH_FACTOR: u32 = 8;
/// How many timeouts a lost row waits for all stores, including those that seem lost. The stores
/// rejoin their circle at different times, and any of them may have the longest log.
const LOST_ROW_FACTOR: u32 = 100;
/// Multiplies the wait for a store that is still reporting other partitions. A store needs seconds
/// to open or stop thousands of them.
const BUSY_STORE_FACTOR: u32 = 10;
/// How many timeouts the next head may take to copy the last records of a leaving head.
const HAND_OVER_FACTOR: u32 = 2;

/// What is known about the next epoch of a partition.
#[derive(Debug, Default)]
pub(super) struct Preparation {
    epoch: LeaderEpoch,
    /// When the controller first found this preparation without a row in its table.
    seen_at: Option<MonotonicTime>,
    /// When the controller first had enough reports from eligible stores.
    answered_at: Option<MonotonicTime>,
    proposed_at: Option<MonotonicTime>,
    sealed: BTreeMap<StoreId, Sealed>,
    /// The eligible stores that will not report.
    without_log: BTreeSet<StoreId>,
    obstacle: Option<EpochObstacle>,
    /// The last order to learners.
    order: Option<CatchUp>,
    /// When a learner first got an order.
    ordered_at: Option<MonotonicTime>,
    /// When each learner last got the current order.
    ordered: BTreeMap<StoreId, MonotonicTime>,
    caught_up: BTreeMap<StoreId, CaughtUp>,
}

impl Preparation {
    pub(super) fn new(epoch: LeaderEpoch) -> Preparation {
        Preparation { epoch, ..Preparation::default() }
    }

    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// True if the epoch may still begin. Reports can arrive before this store's copy of the table
    /// has the row, so a preparation without a row is kept for a limited time.
    pub(super) fn is_open(
        &mut self,
        now: MonotonicTime,
        row: Option<&PartitionRow>,
        timeout: Duration,
    ) -> bool {
        match row {
            Some(row) => row.left.is_none() && (row.is_sealing || row.epoch < self.epoch),
            None => now.since(*self.seen_at.get_or_insert(now)) < timeout,
        }
    }

    /// Records a report, and returns true if it is the store's first. The log of a sealed store
    /// only grows, but its reports can arrive out of order.
    pub(super) fn record_sealed(&mut self, store: StoreId, sealed: Sealed) -> bool {
        let is_later = self
            .sealed
            .get(&store)
            .is_none_or(|known| known.incarnation != sealed.incarnation || known.log <= sealed.log);
        is_later && self.sealed.insert(store, sealed).is_none()
    }

    /// True if all stores had lost the row. Such a row was entered again with an epoch far above
    /// those of the logs. It names all stores as eligible, although any of them may lack committed
    /// records.
    fn was_row_lost(&self, row: &PartitionRow) -> bool {
        let is_far_below = |sealed: &Sealed| is_epoch_gap(sealed.log.epoch, row.epoch);
        row.has_just_entered() && self.sealed.values().any(is_far_below)
    }

    pub(super) fn obstacle(&self) -> Option<&EpochObstacle> {
        self.obstacle.as_ref()
    }

    pub(super) fn record_lost_log(&mut self, store: StoreId) {
        self.without_log.insert(store);
    }

    /// True if a sealed store needs its order again. Orders can be lost, and a member that reports again has given up
    /// its order.
    fn is_order_due(&mut self, store: StoreId, now: MonotonicTime, timeout: Duration) -> bool {
        let is_due = self.ordered.get(&store).is_none_or(|at| now.since(*at) >= timeout / 8);
        if is_due {
            self.ordered.insert(store, now);
        }
        is_due
    }

    pub(super) fn record_caught_up(&mut self, store: StoreId, report: CaughtUp) {
        self.caught_up.insert(store, report);
    }
}

impl Controller {
    /// Advances the preparation of a partition's next epoch. Returns the configuration once it is
    /// ready.
    pub(super) fn prepare(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        (partition, row): (PartitionId, &PartitionRow),
        placement: impl Fn(PartitionId) -> PartitionPlacement,
        effects: &mut Vec<ControllerEffect>,
    ) -> Option<Activation> {
        let sealed = self.sealed_members(now, table, (partition, row), effects)?;
        let PartitionPlacement { preferred, min_in_sync } = placement(partition);
        let rank = |store: StoreId| {
            preferred.iter().position(|preferred| *preferred == store).unwrap_or(usize::MAX)
        };
        // A head that has not restarted has all records, except for staged ones that its full disk has
        // refused. An epoch that began with those would serve no reads until that disk has room.
        let last_head = row.chain.first().filter(|_| !row.has_just_entered());
        let is_last_head = |(store, sealed): &&(StoreId, Sealed)| {
            last_head == Some(&ChainMember { store: *store, incarnation: sealed.incarnation })
        };
        let log_max = sealed.iter().find(is_last_head).map(|(_, sealed)| sealed.log);
        // A log has a later epoch than the row if a roll-back has removed that epoch from the table.
        let may_lead = |log| log_max.is_none_or(|log_max| log <= log_max);
        let (source, head) = sealed
            .iter()
            .filter(|(_, sealed)| may_lead(sealed.log) || sealed.log.epoch > row.epoch)
            .max_by_key(|(store, sealed)| (sealed.log, Reverse(rank(*store))))
            .copied()?;
        if self.awaits_read_lease(now, partition, row)
            || self.order_hand_over(now, (partition, row), (source, head), effects)
        {
            return None;
        }
        let order = CatchUp { epoch: row.next_epoch(), source, start: head.log.end };
        if self.placement_check.is_returning(partition, row)
            && self.order_preferred(now, partition, order, preferred.first().copied(), effects)
        {
            return None;
        }
        let learners = self.caught_up_learners(now, table, partition, row, order, effects)?;

        let preparation = self.preparations.entry(partition).or_default();
        preparation.proposed_at = Some(now);
        let was_lost = preparation.was_row_lost(row);
        // Members must have all committed records. So after a lost row, stores whose log differs
        // from the head's join as learners.
        let complete = sealed.iter().filter(|(_, sealed)| !was_lost || sealed.log == head.log);
        let members = complete.map(|(store, sealed)| (*store, sealed.incarnation));
        let mut chain: Vec<ChainMember> = members
            .chain(learners)
            .map(|(store, incarnation)| ChainMember { store, incarnation })
            .collect();
        chain.sort_by_key(|member| (member.store != source, rank(member.store), member.store));
        Some(Activation {
            partition,
            generation: row.generation,
            epoch: order.epoch,
            start: order.start,
            chain,
            min_in_sync,
        })
    }

    /// The members of the last epoch that stay in the chain. `None` while other members may still
    /// report, and while a proposed epoch may still begin.
    fn sealed_members(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        (partition, row): (PartitionId, &PartitionRow),
        effects: &mut Vec<ControllerEffect>,
    ) -> Option<Vec<(StoreId, Sealed)>> {
        let (timeout, lost, losses) = (self.timeout, &self.lost, &self.losses);
        let learners_lead = self.mutation.is(OuroborosMutation::LearnerIsSource);
        let stuck = self.stuck.get(&partition).map(|(store, _)| *store);
        let leaving_head = self.leaving_head(partition, row);
        let others_needed = self.others_needed(partition, row);
        let preparation = self.preparations.entry(partition).or_default();
        if preparation.epoch != row.next_epoch() {
            *preparation = Preparation::new(row.next_epoch());
        }
        if preparation.proposed_at.is_some_and(|at| now.since(at) < timeout) {
            return None;
        }
        let may_continue = |(store, sealed): &(StoreId, Sealed)| {
            (row.is_eligible(*store) || learners_lead)
                && !lost.contains(store)
                && table.has_booted(*store, sealed.incarnation.boot)
        };
        let reports = preparation.sealed.iter().map(|(store, sealed)| (*store, *sealed));
        let reports: Vec<(StoreId, Sealed)> = reports.filter(may_continue).collect();
        preparation.obstacle = None;
        if reports.is_empty() {
            return None;
        }
        let was_lost = preparation.was_row_lost(row);
        let without_log = &preparation.without_log;
        let complete = match was_lost {
            true => Ok(reports.clone()),
            false => self.rollbacks.complete_members(row, &reports, without_log, self.mutation),
        };
        let mut complete =
            complete.map_err(|obstacle| preparation.obstacle = Some(obstacle)).ok()?;
        let has_answered = |member: StoreId| reports.iter().any(|(store, _)| *store == member);
        let is_complete = |member: StoreId| complete.iter().any(|(store, _)| *store == member);
        // A stuck member is left out if the others can commit records. A member that was lost
        // repeatedly is left out only if the others also tolerate a failure.
        let is_lost_often = |store| losses.is_repeated(&store, now);
        let others = row.count(|store| is_complete(store) && stuck != Some(store));
        let reliable =
            row.count(|store| is_complete(store) && stuck != Some(store) && !is_lost_often(store));
        let is_left_out = |store| {
            stuck == Some(store) && others >= others_needed
                || is_lost_often(store) && reliable >= row.members_min().max(RELIABLE_MIN)
        };
        let waited = now.since(*preparation.answered_at.get_or_insert(now));
        // A member that may lack committed records stays if it copies the rest in time.
        let (source, longest) = *complete.iter().max_by_key(|(_, sealed)| sealed.log)?;
        let order = CatchUp { epoch: row.next_epoch(), source, start: longest.log.end };
        let mut is_copying = false;
        for &(to, sealed) in &reports {
            if !is_complete(to)
                && !is_left_out(to)
                && sealed.log.end < order.start
                && waited < timeout
            {
                is_copying = true;
                if preparation.is_order_due(to, now, timeout) {
                    effects.push(ControllerEffect::CatchUp { to, partition, order });
                }
            }
        }
        let is_new = row.has_just_entered()
            && preparation.sealed.values().all(|sealed| sealed.log.end == Offset::ZERO)
            && row.generation == 1;
        // Meanwhile the reports of other partitions may prove that a crashed store has gone back.
        let awaits_lost =
            was_lost || !is_new && reports.iter().any(|(_, sealed)| sealed.has_crashed);
        let limit = match (is_new, was_lost) {
            (true, _) => timeout * FIRST_EPOCH_FACTOR,
            (false, true) => timeout * LOST_ROW_FACTOR,
            (false, false) => timeout,
        };
        let is_busy = |store| {
            let reported_at = self.reported_at.get(&store);
            waited < limit * BUSY_STORE_FACTOR
                && reported_at.is_some_and(|at| now.since(*at) < limit)
        };
        let is_awaited = |store| {
            // A head that leaves may have records that no other member has.
            let is_needed = !is_left_out(store) || leaving_head == Some(store);
            (awaits_lost || !lost.contains(&store))
                && !has_answered(store)
                && is_needed
                && (waited < limit || is_busy(store))
        };
        if is_copying || row.chain.iter().any(|member| is_awaited(member.store)) {
            return None;
        }
        complete.retain(|(store, _)| !is_left_out(*store));
        Some(complete)
    }

    /// True while the read lease of the last head may still be valid. A renewal needs every member,
    /// and a member that has reported grants none. After a move, the last head is unknown.
    fn awaits_read_lease(
        &self,
        now: MonotonicTime,
        partition: PartitionId,
        row: &PartitionRow,
    ) -> bool {
        let Some(preparation) = self.preparations.get(&partition) else { return false };
        let has_expired = |at: MonotonicTime| now.since(at) >= self.read_lease;
        let has_no_lease = |head: StoreId| {
            let last = self.last_leases.get(&head).filter(|(grantor, _)| row.is_eligible(*grantor));
            preparation.sealed.contains_key(&head) || last.is_some_and(|(_, at)| has_expired(*at))
        };
        let has_stopped = match row.has_just_entered() {
            true => row.generation == 1,
            false => row.head().is_some_and(has_no_lease),
        };
        !has_stopped && !preparation.answered_at.is_some_and(has_expired)
    }

    /// The members that must remain when a stuck one is left out. A member that asks to leave may make
    /// the chain too short for commits, if two remain. Otherwise a damaged replica could never be
    /// rebuilt in a partition that requires all of its replicas.
    pub(super) fn others_needed(&self, partition: PartitionId, row: &PartitionRow) -> usize {
        match self.leaving.contains(&partition) {
            true => row.members_min().min(2),
            false => row.members_min(),
        }
    }

    /// The head of the last epoch, if it has asked to leave and can still be reached.
    fn leaving_head(&self, partition: PartitionId, row: &PartitionRow) -> Option<StoreId> {
        let (store, _) =
            self.stuck.get(&partition).filter(|_| self.leaving.contains(&partition))?;
        row.head().filter(|head| head == store && !self.lost.contains(head))
    }

    /// Orders the next head to copy the records that only the leaving head has. They were
    /// acknowledged with `acks=1`. Returns false if there are none, or if the copying takes too
    /// long.
    fn order_hand_over(
        &mut self,
        now: MonotonicTime,
        (partition, row): (PartitionId, &PartitionRow),
        (to, next): (StoreId, Sealed),
        effects: &mut Vec<ControllerEffect>,
    ) -> bool {
        let Some(source) = self.leaving_head(partition, row) else { return false };
        let preparation = self.preparations.entry(partition).or_default();
        let waited = preparation.answered_at.map_or(Duration::ZERO, |at| now.since(at));
        let longer = preparation.sealed.get(&source).filter(|last| last.log > next.log);
        let Some(start) = longer.map(|last| last.log.end) else { return false };
        if waited >= self.timeout * HAND_OVER_FACTOR
            || ClusterBug::CleanStopDropsRecords.is_planted()
        {
            return false;
        }
        if preparation.is_order_due(to, now, self.timeout) {
            let order = CatchUp { epoch: row.next_epoch(), source, start };
            effects.push(ControllerEffect::CatchUp { to, partition, order });
        }
        true
    }

    /// Tells the preferred store to copy the records that only the longest log has, so that it can
    /// become the head. Returns false if that is not needed, or takes too long.
    fn order_preferred(
        &mut self,
        now: MonotonicTime,
        partition: PartitionId,
        order: CatchUp,
        preferred: Option<StoreId>,
        effects: &mut Vec<ControllerEffect>,
    ) -> bool {
        let preparation = self.preparations.entry(partition).or_default();
        let waited = preparation.answered_at.map_or(Duration::ZERO, |at| now.since(at));
        let lacks_records = |store: &StoreId| {
            preparation.sealed.get(store).is_some_and(|sealed| sealed.log.end < order.start)
        };
        let Some(to) = preferred.filter(lacks_records) else { return false };
        // Leave the rest of the timeout for the store's report.
        if waited >= self.timeout / 4 {
            return false;
        }
        preparation.sealed.remove(&to);
        effects.push(ControllerEffect::CatchUp { to, partition, order });
        true
    }

    /// The learners that have copied the log of the next head. `None` while others may still do so.
    fn caught_up_learners(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        partition: PartitionId,
        row: &PartitionRow,
        order: CatchUp,
        effects: &mut Vec<ControllerEffect>,
    ) -> Option<Vec<(StoreId, MemberIncarnation)>> {
        let (timeout, lost) = (self.timeout, &self.lost);
        let preparation = self.preparations.entry(partition).or_default();
        if preparation.order != Some(order) {
            preparation.order = Some(order);
            preparation.ordered.clear();
        }
        let reports = preparation.caught_up.iter().filter(|(store, report)| {
            report.order == order
                && !lost.contains(store)
                && table.has_booted(**store, report.incarnation.boot)
        });
        let caught_up: Vec<(StoreId, MemberIncarnation)> =
            reports.map(|(store, report)| (*store, report.incarnation)).collect();
        let all = (partition, StoreId(0))..=(partition, StoreId(u128::MAX));
        let joining = self.joining.range(all).filter(|(_, epoch)| **epoch == row.epoch);
        let mut missing = Vec::new();
        for learner in joining.map(|((_, store), _)| *store) {
            if caught_up.iter().any(|(store, _)| *store == learner) {
                continue;
            }
            missing.push(learner);
            // Orders and reports can be lost.
            let ordered_at = preparation.ordered.get(&learner);
            if ordered_at.is_none_or(|at| now.since(*at) >= timeout / 4) {
                preparation.ordered.insert(learner, now);
                effects.push(ControllerEffect::CatchUp { to: learner, partition, order });
            }
        }
        if !missing.is_empty() {
            if now.since(*preparation.ordered_at.get_or_insert(now)) < timeout {
                return None;
            }
            for learner in missing {
                self.joining.remove(&(partition, learner));
                self.pauses.begin((partition, learner), now);
            }
        }
        Some(caught_up)
    }
}
