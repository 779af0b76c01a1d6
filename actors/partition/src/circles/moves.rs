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

use super::circle::Circle;
use super::{Circles, stores_of, stores_of_nodes};
use futures::{StreamExt, stream};
use pyralog_behaviour::Vitals;
use pyralog_directory::{Directory, DirectoryCommand};
use pyralog_model::{LeaderEpoch, LogNumber, PartitionId, PartitionNumber, StoreId};
use pyralog_ouroboros::{CircleNumber, Destination, PartitionRow, TableCommand};
use pyralog_pharaoh::{CALL_TIMEOUT, ObeliskRequest};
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
}

/// What is to be done for the moves of a circle.
#[derive(Default)]
struct MoveSteps {
    /// Commands that make partitions leave this circle.
    leave: Vec<TableCommand>,
    /// Partitions that have left this circle, and have no leader in the new one yet.
    between: usize,
    enter: Vec<(Arc<Circle>, TableCommand)>,
    /// Partitions that the present nodes have taken over.
    arrived: FinishedSteps,
    /// Partitions whose final nodes have all records.
    copied: FinishedSteps,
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
            };
            let row = self.circle.table.read(|table| table.row(id).cloned());
            if self.is_circle_of(&partition.from) {
                if let Some(row) = &row {
                    self.leave_circle(&partition, row, &mut steps);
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
                let destination = Destination::Circle { number, stores: present.clone() };
                steps.leave.push(leave(partition, destination));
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
                } else if !from.is_empty() {
                    add(&mut steps.arrived, partition);
                }
            }
            _ => {}
        }
    }

    async fn perform(&self, steps: MoveSteps) {
        let MoveSteps { leave, between, enter, arrived, copied } = steps;
        let leave = leave.into_iter().take(CHANGED_AT_ONCE_MAX.saturating_sub(between));
        let leave = leave.map(|command| (Arc::clone(&self.circle), command));
        let commands = enter.into_iter().chain(leave).map(|(circle, command)| async move {
            if let Err(error) = circle.propose(&command).await {
                tracing::debug!(circle = circle.number.0, error, "a move of a partition waits");
            }
        });
        stream::iter(commands).buffer_unordered(CHANGED_AT_ONCE_MAX).collect::<()>().await;
        self.report(arrived, false).await;
        self.report(copied, true).await;
    }

    /// Tells the directory how far partitions have come.
    async fn report(&self, finished: FinishedSteps, are_copied: bool) {
        for (number, partitions) in finished {
            for partitions in partitions.chunks(PARTITIONS_PER_COMMAND) {
                let partitions = partitions.to_vec();
                let command = DirectoryCommand::ContinueMoves { number, partitions, are_copied };
                let request = ObeliskRequest::Propose(command);
                if let Err(error) = self.circles.pharaoh().call(request, CALL_TIMEOUT).await {
                    tracing::debug!(%error, "the Obelisks do not know the state of a move yet");
                }
            }
        }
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

    /// True if the partitions with these stores need no circle, or their circle can decide.
    pub(crate) fn is_ready_for(&self, stores: &[StoreId]) -> bool {
        let circle = self.circle(CircleNumber::of(stores));
        stores.len() < 2 || circle.is_some_and(|circle| self.can_decide(&circle))
    }

    /// The last epoch in a circle that the partition has left. A single copy goes on after it.
    pub(crate) fn last_epoch_in_circle(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        let circle = self.acting_circle(partition)?;
        circle.table.read(|table| table.row(partition).map(|row| row.epoch))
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
