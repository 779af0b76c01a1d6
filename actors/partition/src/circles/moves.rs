//! Partitions whose replicas are changing.
//!
//! ```text
//!   old circle    Leave ──▶ the row never changes again
//!                   │ a store that is in both circles
//!   new circle      └─────▶ Enter ──▶ Activate ──▶ the old nodes are no longer needed
//!                                         └──────▶ all new nodes have all records
//! ```
//!
//! The stores that are in both circles go on with the partition, and the new ones copy it as learners. A
//! single copy enters its first circle without an old one, and the last copy leaves its circle without
//! a new one. A partition leaves only when its new circle can decide, because it has no leader in
//! between. Each step is repeated until its effect is known.
//!
//! A cancelled move leaves the old circle for the same circle, with the next placement generation.
//! The Raft log of that circle orders this `Leave` and that of the move, so only one of them counts.

use super::circle::Circle;
use super::reports::{MemberReport, Report};
use super::{Circles, PartitionLeader, earlier_stores_of, stores_of, stores_of_nodes};
use futures::{StreamExt, stream};
use pyralog_behaviour::Vitals;
use pyralog_bugs::ClusterBug;
use pyralog_directory::{Directory, DirectoryCommand};
use pyralog_model::{LeaderEpoch, LogNumber, Offset, PartitionId, PartitionNumber, StoreId};
use pyralog_ouroboros::{CircleNumber, Destination, PartitionRow, TableCommand};
use pyralog_pharaoh::{CALL_TIMEOUT, DirectoryCopyState, ObeliskRequest};
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Partitions in one command of the directory.
const PARTITIONS_PER_COMMAND: usize = 4_000;
/// Partitions that are between two circles at the same time. They have no leader for a moment.
const CHANGED_AT_ONCE_MAX: usize = 64;

/// Carries on the moves from and to a circle.
pub(super) struct MovesTask {
    pub(super) circles: Circles,
    pub(super) circle: Arc<Circle>,
    pub(super) vitals: Vitals,
}

/// A partition whose replicas are changing.
struct ChangingPartition {
    id: PartitionId,
    generation: u64,
    /// The earlier stores. Empty when they are no longer needed.
    from: Vec<StoreId>,
    /// The stores that have taken it over, or will do so.
    present: Vec<StoreId>,
    /// The stores that have it in the end.
    to: Vec<StoreId>,
    /// The earlier stores are to keep it.
    is_cancelled: bool,
}

/// Whether a partition may leave its circle for another one.
#[derive(Debug, PartialEq, Eq)]
enum Departure {
    Now,
    /// This head does not stay. It must first pass on the records that only it has.
    AfterHandOver(StoreId),
    Later,
}

/// What is to be done for the moves of a circle.
#[derive(Default)]
struct MoveSteps {
    /// Commands that make partitions leave this circle.
    leave: Vec<TableCommand>,
    /// Reports that make heads pass their partitions on.
    hand_over: Vec<MemberReport>,
    /// Partitions that have left this circle, and have no leader in the new one yet.
    between: usize,
    enter: Vec<(Arc<Circle>, TableCommand)>,
    /// Partitions that the present nodes have taken over.
    arrived: FinishedSteps,
    /// Partitions whose final nodes have all records.
    copied: FinishedSteps,
    /// Partitions that stay in this circle, because their moves were cancelled.
    reverted: FinishedSteps,
}

/// Partitions with their placement generations, by log.
type FinishedSteps = BTreeMap<LogNumber, Vec<(PartitionNumber, u64)>>;

impl MovesTask {
    /// Returns only errors.
    pub(super) async fn run(self) -> Result<(), ActorProcessingErr> {
        let mut versions = self.circle.table.watch();
        let mut directories = self.circles.hub().watch();
        let interval = self.circles.timing().election_timeout / 2;
        loop {
            let directory = Arc::clone(&directories.borrow_and_update());
            versions.mark_unchanged();
            self.vitals.handled();
            if directory.moves().next().is_none() {
                directories.changed().await?;
                continue;
            }
            let steps = self.next_steps(&directory);
            self.perform(steps).await;
            tokio::select! {
                changed = versions.changed() => changed?,
                changed = directories.changed() => changed?,
                // Another circle may have changed.
                () = tokio::time::sleep(interval) => {}
            }
        }
    }

    fn next_steps(&self, directory: &Directory) -> MoveSteps {
        let mut steps = MoveSteps::default();
        for (id, change) in directory.moves() {
            let Some(placement) = directory.placement(id) else { continue };
            let partition = ChangingPartition {
                id,
                generation: placement.generation,
                from: stores_of_nodes(directory, change.earlier_nodes()),
                present: stores_of(directory, id),
                to: stores_of_nodes(directory, &change.to),
                is_cancelled: change.is_cancelled(),
            };
            let row = self.circle.table.read(|table| table.row(id).cloned());
            if self.is_circle_of(&partition.from) {
                match &row {
                    Some(row) if partition.is_cancelled && can_stay(&partition, row) => {
                        self.stay_in_circle(&partition, row, &mut steps);
                    }
                    Some(row) => self.leave_circle(&partition, row, &mut steps),
                    None if self.circles.was_restored_together(&self.circle) => {
                        self.enter_restored_circle(&partition, &mut steps)
                    }
                    None => self.enter_first_circle(&partition, &mut steps),
                }
            } else if self.is_circle_of(&partition.present) {
                self.join_circle(&partition, row.as_ref(), &mut steps);
            }
        }
        steps
    }

    fn is_circle_of(&self, stores: &[StoreId]) -> bool {
        stores.len() > 1 && CircleNumber::of(stores) == self.circle.number
    }

    /// A partition that was given other nodes before it had a row needs one to leave.
    fn enter_first_circle(&self, partition: &ChangingPartition, steps: &mut MoveSteps) {
        // A new partition begins above the epochs that its node has used for deleted ones.
        let is_new = |epoch: &LeaderEpoch| {
            let log = self.circles.registry().store().and_then(|it| it.partition(partition.id));
            let is_empty = log.is_some_and(|log| log.end() == Offset::ZERO);
            *epoch == LeaderEpoch(1) || is_empty && self.circle.has_lost_votes.get().is_none()
        };
        if partition.generation == 2
            && self.circle.leads()
            && let Some(epoch) = self.circles.next_epoch(partition.id).filter(is_new)
        {
            let epoch = epoch.max(self.circles.first_epoch(&self.circles.hub().directory()));
            let (partition, eligible) = (partition.id, partition.from.clone());
            let enter = TableCommand::Enter { partition, generation: 1, epoch, eligible };
            steps.enter.push((Arc::clone(&self.circle), enter));
        }
    }

    /// All stores of this circle have lost its table, so the move begins again. A store of both circles first makes sure
    /// that the next one does not have the partition. During a replacement, either circle may have the last
    /// records, so the operator must choose a copy.
    fn enter_restored_circle(&self, partition: &ChangingPartition, steps: &mut MoveSteps) {
        let (id, generation) = (partition.id, partition.generation - 1);
        let lacks_row = |next: Arc<Circle>| {
            self.circles.can_decide(&next)
                && next
                    .table
                    .read(|table| table.row(id).is_none_or(|row| row.generation <= generation))
        };
        let is_nowhere = partition.present.len() == 1
            || self.circles.circle(CircleNumber::of(&partition.present)).is_some_and(lacks_row);
        if is_nowhere
            && !is_replacement(&partition.from, &partition.present)
            && self.circles.next_epoch(id).is_some()
        {
            let (epoch, eligible) =
                (self.circles.epoch_after_lost_row(id, generation), partition.from.clone());
            let enter = TableCommand::Enter { partition: id, generation, epoch, eligible };
            steps.enter.push((Arc::clone(&self.circle), enter));
        }
    }

    fn stay_in_circle(
        &self,
        partition: &ChangingPartition,
        row: &PartitionRow,
        steps: &mut MoveSteps,
    ) {
        let (id, generation) = (partition.id, partition.generation + 1);
        if row.left.is_some() {
            let eligible = row.chain.iter().map(|member| member.store).collect();
            // No epoch may be lower than its placement generation, and the cancelled one had no epoch.
            let lowest = LeaderEpoch(u32::try_from(generation).unwrap_or(u32::MAX));
            let epoch = row.next_epoch().max(lowest);
            let enter = TableCommand::Enter { partition: id, generation, epoch, eligible };
            steps.between += 1;
            steps.enter.push((Arc::clone(&self.circle), enter));
        } else if row.generation < generation {
            let (number, stores) = (self.circle.number, partition.from.clone());
            let destination = Destination::Circle { number, stores };
            steps.leave.push(TableCommand::Leave { partition: id, generation, destination });
        } else if self.circle.leads() {
            add(&mut steps.reverted, partition);
        }
    }

    fn leave_circle(
        &self,
        partition: &ChangingPartition,
        row: &PartitionRow,
        steps: &mut MoveSteps,
    ) {
        let ChangingPartition { id, generation, present, .. } = partition;
        let has_left = row.left.as_ref().is_some_and(|(new, _)| new == generation);
        if let [store] = present[..] {
            // The head may have records that the others lack, so it must be the last one. Its circle
            // makes it the head after some time.
            let leads = row.chain.first().is_some_and(|head| head.store == store);
            if store != self.circle.store {
                // That store decides.
            } else if has_left {
                add(&mut steps.copied, partition);
            } else if self.circles.hub().state() != DirectoryCopyState::Following {
                // The single store would take no records until an Obelisk has ended the move.
            } else if row.left.is_none() && !row.is_sealing && leads {
                steps.leave.push(leave(partition, Destination::Store(store)));
            }
            return;
        }
        // Only a store of both circles knows both tables.
        let number = CircleNumber::of(present);
        let Some(next) = self.circles.circle(number) else { return };
        let entered = next.table.read(|table| {
            let row = table.row(*id).filter(|row| row.generation >= *generation);
            row.map(|row| !row.is_sealing)
        });
        match entered {
            Some(true) => {}
            Some(false) => steps.between += 1,
            None if has_left => {
                steps.between += 1;
                steps.enter.extend(row.enter(*id).map(|enter| (next, enter)));
            }
            None if row.left.is_none() && self.circles.can_decide(&next) => {
                match departure(partition, row) {
                    Departure::Now => {
                        let destination = Destination::Circle { number, stores: present.clone() };
                        steps.leave.push(leave(partition, destination));
                    }
                    Departure::AfterHandOver(head) => steps.hand_over.push(MemberReport {
                        partition: *id,
                        // The next head copies the last records only if the report comes from the head.
                        from: head,
                        report: Report::NeighbourStuck(head, row.epoch),
                    }),
                    Departure::Later => {}
                }
            }
            None => {}
        }
    }

    fn join_circle(
        &self,
        partition: &ChangingPartition,
        row: Option<&PartitionRow>,
        steps: &mut MoveSteps,
    ) {
        let ChangingPartition { id, generation, from, to, .. } = partition;
        // An earlier row is from another time in this circle.
        let row = row.filter(|row| row.generation >= *generation);
        let is_only_copy = *from == [self.circle.store];
        match row {
            None if is_only_copy => {
                let epoch = self.circles.entering_epoch(*id, *generation);
                let enter = epoch.map(|epoch| TableCommand::Enter {
                    partition: *id,
                    generation: *generation,
                    epoch,
                    eligible: from.clone(),
                });
                steps.enter.extend(enter.map(|enter| (Arc::clone(&self.circle), enter)));
            }
            Some(row) if !row.is_sealing && self.circle.leads() => {
                if to.iter().all(|store| row.is_eligible(*store)) {
                    add(&mut steps.copied, partition);
                } else if !from.is_empty() && may_release_earlier_stores(partition, row) {
                    add(&mut steps.arrived, partition);
                }
            }
            _ => {}
        }
    }

    async fn perform(&self, steps: MoveSteps) {
        let MoveSteps { leave, hand_over, between, enter, arrived, copied, reverted } = steps;
        if !hand_over.is_empty() {
            self.circle.outbox.extend(hand_over.into_iter().take(CHANGED_AT_ONCE_MAX));
        }
        let leave = leave.into_iter().take(CHANGED_AT_ONCE_MAX.saturating_sub(between));
        let leave = leave.map(|command| (Arc::clone(&self.circle), command));
        let commands = enter.into_iter().chain(leave).map(|(circle, command)| async move {
            if let Err(error) = circle.propose(&command).await {
                tracing::debug!(circle = circle.number.0, error, "a move of a partition waits");
            }
        });
        stream::iter(commands).buffer_unordered(CHANGED_AT_ONCE_MAX).collect::<()>().await;
        for (finished, are_copied) in [(arrived, false), (copied, true)] {
            let command = |number, partitions| DirectoryCommand::ContinueMoves {
                number,
                partitions,
                are_copied,
            };
            self.report(finished, command).await;
        }
        let command = |number, partitions| DirectoryCommand::RevertMoves { number, partitions };
        self.report(reverted, command).await;
    }

    /// Tells the directory how far partitions have come.
    async fn report(
        &self,
        finished: FinishedSteps,
        command: impl Fn(LogNumber, Vec<(PartitionNumber, u64)>) -> DirectoryCommand,
    ) {
        for (number, partitions) in finished {
            for partitions in partitions.chunks(PARTITIONS_PER_COMMAND) {
                let request = ObeliskRequest::Propose(command(number, partitions.to_vec()));
                if let Err(error) =
                    self.circles.pharaoh().call_or_relay(request, CALL_TIMEOUT).await
                {
                    tracing::debug!(%error, "the Obelisks do not know the state of a move yet");
                }
            }
        }
    }
}

/// False if the partition has left for another circle, which may have committed records since. A single
/// store commits none before the directory has ended its move.
fn can_stay(partition: &ChangingPartition, row: &PartitionRow) -> bool {
    row.left.as_ref().is_none_or(|(generation, destination)| match destination {
        Destination::Store(_) => *generation == partition.generation,
        Destination::Circle { .. } => *generation == partition.generation + 1,
    })
}

/// False while a store that is to delete its replica may have the only second copy of records. The chain
/// can have become shorter between the decision to leave and the `Leave`.
fn may_release_earlier_stores(partition: &ChangingPartition, row: &PartitionRow) -> bool {
    partition.is_cancelled
        || partition.from.iter().all(|store| partition.present.contains(store))
        || row.chain.len() > 1
        || ClusterBug::ShrinksEarly.is_planted()
}

/// True if a new store takes the place of a lost one. It joins the chain before the arrival.
fn is_replacement(earlier: &[StoreId], present: &[StoreId]) -> bool {
    earlier.iter().any(|store| !present.contains(store))
        && present.iter().any(|store| !earlier.contains(store))
}

fn departure(partition: &ChangingPartition, row: &PartitionRow) -> Departure {
    let stays = |store: &StoreId| partition.present.contains(store);
    let drops_complete_replica = row.chain.iter().any(|member| !stays(&member.store));
    let mut staying = partition.from.iter().filter(|store| stays(store));
    if drops_complete_replica
        && !staying.all(|store| row.is_eligible(*store))
        && !ClusterBug::ShrinksEarly.is_planted()
    {
        return Departure::Later;
    }
    let others_can_commit = row.chain.len() > usize::from(row.min_in_sync.max(1));
    match row.chain.first().filter(|head| !stays(&head.store)) {
        Some(_) if row.is_sealing => Departure::Later,
        Some(head) if others_can_commit => Departure::AfterHandOver(head.store),
        _ => Departure::Now,
    }
}

fn leave(partition: &ChangingPartition, destination: Destination) -> TableCommand {
    let (partition, generation) = (partition.id, partition.generation);
    TableCommand::Leave { partition, generation, destination }
}

fn add(finished: &mut FinishedSteps, partition: &ChangingPartition) {
    let ChangingPartition { id, generation, .. } = partition;
    finished.entry(id.log).or_default().push((id.partition, *generation));
}

impl Circles {
    /// True if the circle has a majority, so that a partition that enters it gets a leader.
    fn can_decide(&self, circle: &Circle) -> bool {
        let (store, boot) = (circle.store, self.boot());
        circle.group.state().leader.is_some()
            && !circle.is_isolated()
            && circle.table.read(|table| table.has_booted(store, boot))
    }

    fn was_restored_together(&self, circle: &Circle) -> bool {
        circle.restored_together_at.get().is_some()
            || self.restore_state().restored_together.contains(&circle.number)
    }

    /// True if a restore has interrupted a replacement, so that only a recovery ends it.
    pub(super) fn is_restored_replacement(&self, id: PartitionId) -> bool {
        let directory = self.hub().directory();
        let earlier = earlier_stores_of(&directory, id);
        is_replacement(&earlier, &stores_of(&directory, id))
            && self.acting_circle(id).is_none()
            && self
                .circle(CircleNumber::of(&earlier))
                .is_some_and(|it| self.was_restored_together(&it))
    }

    /// The replicas of a partition that has left its circle, and has not entered the next one. Its head
    /// still counts as the leader if it stays and the next circle can decide: requests wait there.
    pub fn leadership_between(
        &self,
        directory: &Directory,
        partition: PartitionId,
    ) -> Option<PartitionLeader> {
        let generation = directory.placement(partition)?.generation;
        let from = Some(earlier_stores_of(directory, partition)).filter(|from| from.len() > 1)?;
        let circle = self.circle(CircleNumber::of(&from))?;
        let row = circle.table.read(|table| table.row(partition).cloned())?;
        let goes_on = match &row.left.as_ref().filter(|(left, _)| *left >= generation)?.1 {
            Destination::Circle { number, .. } => {
                self.circle(*number).is_some_and(|next| self.can_decide(&next))
            }
            Destination::Store(_) => false,
        };
        let chain = row.chain.iter().map(|member| member.store);
        let in_sync = chain.clone().filter(|store| !row.is_left_by(*store)).collect();
        let leader = chain.take(1).find(|head| goes_on && !row.is_left_by(*head));
        Some(PartitionLeader { leader, epoch: row.epoch, in_sync })
    }

    /// True if the partitions with these stores need no circle, or their circle can decide and has its witness.
    pub(crate) fn is_ready_for(&self, stores: &[StoreId]) -> bool {
        let circle = self.circle(CircleNumber::of(stores));
        stores.len() < 2
            || circle
                .is_some_and(|circle| self.can_decide(&circle) && !self.awaits_witness(&circle))
    }

    /// The last epoch in a circle that the partition has left. A single copy goes on after it.
    pub(crate) fn last_epoch_in_circle(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        let mut circles: Vec<Arc<Circle>> = self.acting_circle(partition).into_iter().collect();
        circles.extend(self.stopped().values().cloned());
        let last = |circle: &Arc<Circle>| {
            circle.table.read(|table| table.row(partition).map(|row| (row.generation, row.epoch)))
        };
        circles.iter().filter_map(last).max().map(|(_, epoch)| epoch)
    }

    /// The epoch with which the only copy enters a circle. `None` until its actor was started for this
    /// placement. An earlier actor may still write in an epoch of its own, or be that of an earlier time
    /// in a circle, which does not know the last epoch.
    fn entering_epoch(&self, partition: PartitionId, generation: u64) -> Option<LeaderEpoch> {
        self.joined_generation(partition).filter(|joined| *joined == generation)?;
        let next = self.next_epoch(partition)?;
        // The last epochs in a circle may have no records, but clients have seen them.
        let last = self.last_epoch_in_circle(partition);
        Some(last.map_or(next, |last| next.max(LeaderEpoch(last.0 + 1))))
    }

    /// The first placement generation of the partition's actor, if it runs as that of a replica.
    pub(crate) fn joined_generation(&self, partition: PartitionId) -> Option<u64> {
        self.members().get(&partition).map(|member| member.first_generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_ouroboros::{ChainMember, MemberIncarnation};

    fn stores(numbers: &[u128]) -> Vec<StoreId> {
        numbers.iter().copied().map(StoreId).collect()
    }

    /// A partition that moves from the stores 1 to 3 to `present`, in generation 2.
    fn moving(present: &[u128], chain: &[u128]) -> (ChangingPartition, PartitionRow) {
        let partition = ChangingPartition {
            id: PartitionId::new(1, 0),
            generation: 2,
            from: stores(&[1, 2, 3]),
            present: stores(present),
            to: stores(present),
            is_cancelled: false,
        };
        let member = |store| ChainMember { store, incarnation: MemberIncarnation::default() };
        let row = PartitionRow {
            generation: 1,
            epoch: LeaderEpoch(4),
            start: Offset::ZERO,
            chain: stores(chain).into_iter().map(member).collect(),
            min_in_sync: 2,
            is_sealing: false,
            left: None,
            label: None,
        };
        (partition, row)
    }

    #[test]
    fn a_complete_replica_leaves_only_when_the_remaining_ones_are_complete() {
        for (present, chain, expect) in [
            (&[1, 2][..], &[1, 2, 3][..], Departure::Now),
            (&[1, 2], &[1, 3], Departure::Later),
            (&[1, 2, 4], &[1], Departure::Now),
            (&[1, 2, 3, 4], &[1, 3], Departure::Now),
            (&[2, 3], &[1, 2, 3], Departure::AfterHandOver(StoreId(1))),
            (&[2, 4], &[1, 2], Departure::Now),
        ] {
            let (partition, row) = moving(present, chain);
            assert_eq!(departure(&partition, &row), expect, "{chain:?} to {present:?}");
        }
    }

    #[test]
    fn a_replica_is_released_only_beside_two_complete_ones() {
        for (present, chain, expect) in [
            (&[1, 2][..], &[1][..], false),
            (&[1, 2, 4], &[1], false),
            (&[1, 2, 4], &[1, 4], true),
            (&[1, 2, 3, 4], &[1], true),
        ] {
            let (partition, row) = moving(present, chain);
            assert_eq!(may_release_earlier_stores(&partition, &row), expect, "{present:?}");
        }
    }

    #[test]
    fn a_partition_that_has_left_for_another_circle_cannot_stay() {
        let circle = |numbers| {
            let stores = stores(numbers);
            Destination::Circle { number: CircleNumber::of(&stores), stores }
        };
        for (left, expect) in [
            (None, true),
            (Some((2, Destination::Store(StoreId(3)))), true),
            (Some((3, circle(&[1, 2, 3]))), true),
            (Some((2, circle(&[1, 2]))), false),
            (Some((1, Destination::Store(StoreId(3)))), false),
        ] {
            let (partition, row) = moving(&[3], &[1, 2, 3]);
            let row = PartitionRow { left, ..row };
            assert_eq!(can_stay(&partition, &row), expect, "{:?}", row.left);
        }
    }
}
