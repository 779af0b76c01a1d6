//! The controller decides when partitions begin a new epoch, and with which stores.
//!
//! The Raft leader of a circle runs it, once it has applied an entry of its own term. All decisions
//! are commands of the [`ConfigurationTable`], so concurrent controllers are safe.
//!
//! A new epoch has three steps:
//! 1. A command seals the rows. Each eligible store stops the partition and reports the end of its log.
//! 2. The store with the greatest end becomes the head. Since a commit needs all members, the log of
//!    any single eligible store that has stopped has all committed records, unless its disk has gone
//!    back (`rollbacks.rs`). Learners that have nearly caught up copy the rest from the new head.
//! 3. `Activate` begins the epoch.
//!
//! A head that does not report may still serve reads under a lease. The next epoch waits until the
//! lease has expired. A head that asks to leave the chain first hands over its last records.
//!
//! The caller [records](Controller::record) events and then calls [`Controller::decide`], which it
//! also calls periodically. One call batches the epoch changes of thousands of partitions into a
//! few commands.
//!
//! A partition stops for a moment when its epoch ends. These rules keep that rare:
//! - A store that is lost repeatedly, a member that accepts no records, and a learner that does not
//!   catch up are left out for some time. The time doubles with each repetition (`pauses.rs`).
//! - A store is left out only if the others can commit records without it.
//! - Epoch changes that no failure forces are rate-limited (`endings.rs`).
//! - A partition returns to its preferred store only if all stores that can be reached are in the
//!   chain, and its epoch has lasted for some time (`placement.rs`).

mod endings;
mod pauses;
mod placement;
mod preparation;
mod rollbacks;

pub use rollbacks::EpochObstacle;

#[cfg(test)]
use crate::OuroborosMutation;
use crate::mutation::ActiveMutation;
use crate::table::{ConfigurationTable, PartitionRow, TableCommand};
use crate::{CatchUp, CaughtUp, Sealed};
use pauses::Pauses;
use placement::PlacementCheck;
use preparation::Preparation;
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, PartitionId, StoreId};
use rollbacks::Rollbacks;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A store that was lost repeatedly is excluded only if at least this many members remain.
const RELIABLE_MIN: usize = 2;

/// An event that the controller takes into account. Members repeat their reports until the
/// configuration changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerEvent {
    /// The store can be reached.
    StoreFound(StoreId),
    /// The store has lost its connection, or was silent for too long.
    StoreLost(StoreId),
    /// An eligible store has stopped a partition.
    Sealed(StoreId, PartitionId, Sealed),
    /// An eligible store has no usable log, so it will not report for this epoch.
    LogLost(StoreId, PartitionId, LeaderEpoch),
    /// A learner has copied the log of the new head.
    CaughtUp(StoreId, PartitionId, CaughtUp),
    /// A learner is close enough to catch up within the timeout.
    LearnerIsNear(StoreId, PartitionId),
    /// A member reports that its neighbour has accepted no records for a whole timeout.
    NeighbourStuck(StoreId, PartitionId, LeaderEpoch),
    /// The last read lease that `grantor` gave to `holder`. The caller must record it again for
    /// each version of the table. It is known only if the grantor is the controller's own store.
    LastLease {
        /// The store that has granted it.
        grantor: StoreId,
        /// The store that holds it.
        holder: StoreId,
        /// When it was granted.
        at: MonotonicTime,
    },
    /// A member asks to leave the chain. It may join again without a backoff.
    MemberLeaves(StoreId, PartitionId, LeaderEpoch),
}

/// An action that the caller must perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerEffect {
    /// Propose this command to the circle. Wait until it is applied before proposing the next one.
    Propose(TableCommand),
    /// Send an order to a store. Do not wait for its answer: orders are repeated.
    CatchUp {
        /// The store.
        to: StoreId,
        /// The partition.
        partition: PartitionId,
        /// The order.
        order: CatchUp,
    },
}

/// The placement of a partition, according to the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionPlacement {
    /// The stores in the preferred order of the chain.
    pub preferred: Vec<StoreId>,
    /// The commit offset advances only if the chain has at least this many members.
    pub min_in_sync: u8,
}

/// Decides about the epochs of all partitions of a circle.
#[derive(Debug)]
pub struct Controller {
    /// How long the next epoch waits for a reachable store.
    timeout: Duration,
    /// How long a head may serve reads after a member has last confirmed its epoch.
    read_lease: Duration,
    /// The grantor and the time of the last known lease of each store.
    last_leases: BTreeMap<StoreId, (StoreId, MonotonicTime)>,
    /// When each store last sent a new report, which is its first one for a partition and epoch.
    reported_at: BTreeMap<StoreId, MonotonicTime>,
    /// The stores that have sent a new report since the last decision.
    reporting: BTreeSet<StoreId>,
    lost: BTreeSet<StoreId>,
    /// When the rows of a lost store were last sealed.
    sealed_at: BTreeMap<StoreId, MonotonicTime>,
    /// The backoffs of lost stores. A store that was lost repeatedly is excluded for some time.
    losses: Pauses<StoreId>,
    /// Members that accept no records in an epoch. They are left out of the next one.
    stuck: BTreeMap<PartitionId, (StoreId, LeaderEpoch)>,
    /// Partitions whose member in `stuck` has asked to leave.
    leaving: BTreeSet<PartitionId>,
    /// Learners that have reported that they have nearly caught up.
    near: BTreeSet<(PartitionId, StoreId)>,
    /// Learners that can join when this epoch ends.
    joining: BTreeMap<(PartitionId, StoreId), LeaderEpoch>,
    /// The backoffs of replicas that were stuck or did not catch up. They cannot rejoin at once.
    pauses: Pauses<(PartitionId, StoreId)>,
    placement_check: PlacementCheck,
    /// The last proposal to end an epoch of a partition.
    proposed: BTreeMap<PartitionId, (LeaderEpoch, MonotonicTime)>,
    preparations: BTreeMap<PartitionId, Preparation>,
    rollbacks: Rollbacks,
    scan: Scan,
    mutation: ActiveMutation,
}

/// A summary of all rows, cached for one version of the table.
#[derive(Debug, Default)]
struct Scan {
    version: Option<u64>,
    /// The partitions that wait for a new epoch.
    waiting: Vec<PartitionId>,
    /// The lost stores that are in active chains.
    named: BTreeSet<StoreId>,
}

impl Scan {
    fn new(table: &ConfigurationTable, lost: &BTreeSet<StoreId>) -> Scan {
        let mut scan = Scan { version: Some(table.version()), ..Scan::default() };
        for (partition, row) in table.rows() {
            if !row.is_sealing {
                scan.named.extend(lost.iter().filter(|store| row.is_eligible(**store)));
            } else if row.left.is_none() {
                scan.waiting.push(partition);
            }
        }
        scan
    }
}

impl Controller {
    /// Creates a controller that assumes that all stores are reachable. `timeout` limits how long
    /// the next epoch waits for a store.
    pub fn new(timeout: Duration) -> Controller {
        Controller {
            timeout,
            read_lease: Duration::ZERO,
            last_leases: BTreeMap::new(),
            reported_at: BTreeMap::new(),
            reporting: BTreeSet::new(),
            lost: BTreeSet::new(),
            sealed_at: BTreeMap::new(),
            losses: Pauses::new(timeout),
            stuck: BTreeMap::new(),
            leaving: BTreeSet::new(),
            near: BTreeSet::new(),
            joining: BTreeMap::new(),
            pauses: Pauses::new(timeout),
            placement_check: PlacementCheck::new(timeout),
            proposed: BTreeMap::new(),
            scan: Scan::default(),
            preparations: BTreeMap::new(),
            rollbacks: Rollbacks::default(),
            mutation: ActiveMutation::default(),
        }
    }

    /// Sets how long a head may serve reads after all members have confirmed its epoch.
    pub fn with_read_lease(self, read_lease: Duration) -> Controller {
        Controller { read_lease, ..self }
    }

    #[cfg(test)]
    pub(crate) fn with_mutation(self, mutation: Option<OuroborosMutation>) -> Controller {
        Controller { mutation: ActiveMutation::new(mutation), ..self }
    }

    /// Sets how long an epoch must last before its partition returns to the preferred store.
    #[cfg(test)]
    pub(crate) fn with_calm(self, calm: Duration) -> Controller {
        Controller { placement_check: self.placement_check.with_calm(calm), ..self }
    }

    /// Changes how long an epoch waits for a store, for example while all stores are overloaded.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Records an event for the next [`Controller::decide`].
    pub fn record(&mut self, event: ControllerEvent) {
        match event {
            ControllerEvent::StoreFound(store) => {
                self.lost.remove(&store);
                self.sealed_at.remove(&store);
            }
            ControllerEvent::StoreLost(store) => {
                self.lost.insert(store);
                self.scan = Scan::default();
            }
            ControllerEvent::Sealed(store, partition, sealed) => {
                let preparation = self.preparation(partition, sealed.epoch);
                if preparation.is_some_and(|preparation| preparation.record_sealed(store, sealed)) {
                    self.reporting.insert(store);
                }
            }
            ControllerEvent::LogLost(store, partition, epoch) => {
                if let Some(preparation) = self.preparation(partition, epoch) {
                    preparation.record_lost_log(store);
                }
            }
            ControllerEvent::CaughtUp(store, partition, report) => {
                if let Some(preparation) = self.preparation(partition, report.order.epoch) {
                    preparation.record_caught_up(store, report);
                }
            }
            ControllerEvent::LearnerIsNear(store, partition) => {
                self.near.insert((partition, store));
            }
            ControllerEvent::NeighbourStuck(store, partition, epoch) => {
                self.stuck.insert(partition, (store, epoch));
                self.leaving.remove(&partition);
            }
            ControllerEvent::LastLease { grantor, holder, at } => {
                self.last_leases.insert(holder, (grantor, at));
            }
            ControllerEvent::MemberLeaves(store, partition, epoch) => {
                self.stuck.insert(partition, (store, epoch));
                self.leaving.insert(partition);
            }
        }
    }

    /// The partitions that wait because a member may lack committed records, as of the last [`Controller::decide`].
    pub fn obstacles(&self) -> impl Iterator<Item = (PartitionId, &EpochObstacle)> {
        let preparations = self.preparations.iter();
        preparations
            .filter_map(|(partition, preparation)| Some((*partition, preparation.obstacle()?)))
    }

    /// The preparation of this epoch. `None` if a later one is known.
    fn preparation(
        &mut self,
        partition: PartitionId,
        epoch: LeaderEpoch,
    ) -> Option<&mut Preparation> {
        let preparation = self.preparations.entry(partition).or_default();
        if epoch > preparation.epoch() {
            *preparation = Preparation::new(epoch);
        }
        (epoch == preparation.epoch()).then_some(preparation)
    }

    /// Decides from this store's copy of the table. `placement` looks up a partition in the
    /// directory. It is called for partitions whose next epoch is ready, and for a few others in
    /// each call.
    pub fn decide(
        &mut self,
        now: MonotonicTime,
        table: &ConfigurationTable,
        placement: impl Fn(PartitionId) -> PartitionPlacement,
        effects: &mut Vec<ControllerEffect>,
    ) {
        self.forget_old(now, table);
        let reporting = std::mem::take(&mut self.reporting);
        self.reported_at.extend(reporting.into_iter().map(|store| (store, now)));
        let lost = table.stores().filter(|store| self.lost.contains(store)).count();
        if lost > 0 && lost * 2 >= table.stores().count() {
            return; // No command can be committed now. It would be committed later, without need.
        }
        if self.scan.version != Some(table.version()) {
            self.scan = Scan::new(table, &self.lost);
        }
        let Scan { waiting, named, .. } = std::mem::take(&mut self.scan);
        self.seal_lost_stores(now, &named, effects);
        self.end_epochs(now, table, &placement, effects);
        let mut activations = Vec::new();
        for partition in &waiting {
            if let Some(row) = table.row(*partition) {
                let row = (*partition, row);
                activations.extend(self.prepare(now, table, row, &placement, effects));
            }
        }
        self.scan = Scan { version: Some(table.version()), waiting, named };
        let commands = TableCommand::activate(activations);
        effects.extend(commands.into_iter().map(ControllerEffect::Propose));
    }

    /// Forgets what is no longer needed.
    fn forget_old(&mut self, now: MonotonicTime, table: &ConfigurationTable) {
        let timeout = self.timeout;
        self.preparations.retain(|partition, preparation| {
            preparation.is_open(now, table.row(*partition), timeout)
        });
        let is_present = |partition, epoch| {
            table.row(partition).is_some_and(|row: &PartitionRow| row.epoch == epoch)
        };
        self.joining.retain(|(partition, store), epoch| {
            is_present(*partition, *epoch) && !self.lost.contains(store)
        });
        self.stuck.retain(|partition, (_, epoch)| is_present(*partition, *epoch));
        self.leaving.retain(|partition| self.stuck.contains_key(partition));
        self.proposed.retain(|partition, (epoch, _)| is_present(*partition, *epoch));
        self.losses.forget_old(now);
        self.pauses.forget_old(now);
    }
}
