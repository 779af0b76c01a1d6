//! Simulated stores that replicate one partition, in one or two circles.
//!
//! The Raft log of a circle is a list of commands. Each store applies it with its own lag. After a
//! restart a store begins with an older copy of the table, as openraft does. A roll-back takes records from a store,
//! but no commands from the list.

use super::network::Network;
use super::replica::{Output, Record, Replica, Snapshot};
use crate::{
    Assignment, CatchUp, CaughtUp, CircleNumber, ConfigurationTable, Controller, ControllerEffect,
    ControllerEvent, Destination, MemberEvent, MemberIncarnation, OuroborosMutation,
    PartitionPlacement, PartitionRow, Sealed, TableCommand,
};
use pyralog_env::MonotonicTime;
use pyralog_env::sim::SeededRandom;
use pyralog_model::{LeaderEpoch, Offset, PartitionId, StoreId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_nanos(100);

pub fn partition() -> PartitionId {
    PartitionId::new(1, 0)
}

/// What a run covered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClusterCounts {
    pub commits: u64,
    pub answers: u64,
    pub epochs: u64,
    pub moves: u64,
    /// Epochs in which the preferred store takes the writes again.
    pub returns: u64,
    pub restarts: u64,
    pub truncations: u64,
    pub lower_epochs: u64,
    pub overlaps: u64,
    pub withdrawals: u64,
    /// Roll-backs that took committed records from an eligible store.
    pub losses: u64,
    /// Decisions after which the partition waited for a member that had not crashed.
    pub waits: u64,
}

/// What has happened to a store before its start.
pub enum Restart {
    PowerFailure,
    CleanStop,
    RollBack(Snapshot),
}

/// A message outside of the connections. It can be lost, late and repeated.
#[derive(Debug, Clone)]
pub enum Control {
    Propose(usize, TableCommand),
    Sealed(StoreId, Sealed),
    CaughtUp(StoreId, CaughtUp),
    CatchUp(StoreId, CatchUp),
    LearnerIsNear(StoreId),
    NeighbourStuck(StoreId, LeaderEpoch),
}

/// A copy of the table in one store.
#[derive(Clone)]
pub struct TableCopy {
    pub table: ConfigurationTable,
    pub applied: usize,
}

pub struct Circle {
    pub stores: Vec<StoreId>,
    pub commands: Vec<TableCommand>,
    /// The table after all commands.
    pub table: ConfigurationTable,
    pub copies: BTreeMap<StoreId, TableCopy>,
}

pub struct Cluster {
    pub replicas: Vec<Replica>,
    pub circles: Vec<Circle>,
    /// Controllers by circle. Several can be active at once.
    pub controllers: Vec<(usize, StoreId, Controller)>,
    pub network: Network,
    pub controls: Vec<Control>,
    pub down: BTreeSet<StoreId>,
    pub random: SeededRandom,
    pub now: MonotonicTime,
    /// The committed records, as the stores have reported them.
    pub committed: Vec<Record>,
    pub counts: ClusterCounts,
    pub mutation: Option<OuroborosMutation>,
    /// Otherwise any single member can be the source of an epoch, as after clean stops.
    pub reports_crashes: bool,
    min_in_sync: u8,
    /// The placement generation of the last epoch.
    generation: u64,
    /// The chain of each epoch.
    chains: BTreeMap<LeaderEpoch, Vec<StoreId>>,
    roles: BTreeMap<(LeaderEpoch, StoreId), MemberIncarnation>,
    /// The last commit offset of the head of each epoch.
    shown: BTreeMap<LeaderEpoch, u64>,
    checked_changes: u64,
}

impl Cluster {
    /// Stores whose partition begins in the first circle.
    pub fn new(
        seed: u64,
        circles: &[&[u128]],
        min_in_sync: u8,
        mutation: Option<OuroborosMutation>,
    ) -> Cluster {
        let count =
            circles.iter().flat_map(|stores| stores.iter()).max().map_or(0, |last| last + 1);
        let copy = TableCopy { table: ConfigurationTable::with_mutation(mutation), applied: 0 };
        let circles = circles.iter().map(|stores| {
            let stores: Vec<StoreId> = stores.iter().copied().map(StoreId).collect();
            let copies = stores.iter().map(|store| (*store, copy.clone())).collect();
            Circle { stores, commands: Vec::new(), table: copy.table.clone(), copies }
        });
        let mut cluster = Cluster {
            replicas: (0..count).map(|store| Replica::new(StoreId(store), mutation)).collect(),
            circles: circles.collect(),
            controllers: Vec::new(),
            network: Network::default(),
            controls: Vec::new(),
            down: BTreeSet::new(),
            random: SeededRandom::new(seed),
            now: MonotonicTime(0),
            committed: Vec::new(),
            counts: ClusterCounts::default(),
            mutation,
            reports_crashes: true,
            min_in_sync,
            generation: 1,
            chains: BTreeMap::new(),
            roles: BTreeMap::new(),
            shown: BTreeMap::new(),
            checked_changes: 0,
        };
        let eligible = cluster.circles[0].stores.clone();
        cluster.enter(1, eligible);
        for store in 0..cluster.replicas.len() {
            cluster.propose_boot(StoreId(store as u128));
        }
        cluster
    }

    /// Stores of one circle. The first store had the only copy, with committed records.
    pub fn from_one_copy(
        seed: u64,
        circle: &[u128],
        mutation: Option<OuroborosMutation>,
    ) -> Cluster {
        let mut cluster = Cluster::new(seed, &[circle], 1, mutation);
        let records = (0..12)
            .map(|index| Record { epoch: LeaderEpoch(1 + index / 5), value: 1_000_000 + index });
        cluster.committed = records.collect();
        cluster.replicas[0].log = cluster.committed.clone();
        cluster.replicas[0].restart_actors(&mut cluster.random);
        cluster.circles[0].table = ConfigurationTable::with_mutation(mutation);
        cluster.circles[0].commands.clear();
        cluster.enter(4, vec![StoreId(circle[0])]);
        circle.iter().for_each(|store| cluster.propose_boot(StoreId(*store)));
        cluster
    }

    fn enter(&mut self, epoch: u32, eligible: Vec<StoreId>) {
        let (partition, epoch) = (partition(), LeaderEpoch(epoch));
        self.propose(0, TableCommand::Enter { partition, generation: 1, epoch, eligible });
    }

    pub fn replica(&mut self, store: StoreId) -> &mut Replica {
        &mut self.replicas[store.0 as usize]
    }

    /// Adds a command to the Raft log of a circle.
    pub fn propose(&mut self, circle: usize, command: TableCommand) {
        let table = &mut self.circles[circle].table;
        let before = table.row(partition()).cloned();
        let changed = table.apply(&command).is_ok_and(|changed| !changed.is_empty());
        if changed && let Some(row) = table.row(partition()).cloned() {
            let began = before.as_ref().is_none_or(|before| before.is_sealing) && !row.is_sealing;
            if began {
                self.counts.epochs += 1;
                self.counts.moves += u64::from(row.generation > self.generation);
                self.generation = row.generation;
                let preferred = Some(self.circles[circle].stores[0]);
                let returns = before.is_some_and(|before| {
                    let was_member =
                        before.chain.iter().any(|member| Some(member.store) == preferred);
                    was_member && before.epoch.0 > 0 && before.head() != preferred
                });
                self.counts.returns += u64::from(returns && row.head() == preferred);
                let chain = row.chain.iter().map(|member| member.store).collect();
                if self.chains.insert(row.epoch, chain).is_some() {
                    let violation = format!("I3: epoch {} has two configurations", row.epoch);
                    self.replicas[0].violation = Some(violation);
                }
            }
        }
        self.circles[circle].commands.push(command);
        self.checked_changes = u64::MAX;
    }

    fn propose_boot(&mut self, store: StoreId) {
        let boot = self.replica(store).incarnation.boot;
        for circle in 0..self.circles.len() {
            if self.circles[circle].stores.contains(&store) {
                self.propose(circle, TableCommand::Boot { store, boot });
            }
        }
    }

    /// A store applies up to `count` further commands of a circle.
    pub fn apply(&mut self, circle: usize, store: StoreId, count: usize) {
        let circle = &mut self.circles[circle];
        let copy = circle.copies.get_mut(&store).expect("a store of the circle");
        for command in circle.commands.iter().skip(copy.applied).take(count) {
            let _ = copy.table.apply(command);
            copy.applied += 1;
        }
        self.assign(store);
    }

    /// The row by which a store acts.
    pub fn row_of(&self, store: StoreId) -> Option<&PartitionRow> {
        let copies = self.circles.iter().filter_map(|circle| circle.copies.get(&store));
        copies.filter_map(|copy| copy.table.row(partition())).max_by_key(|row| row.generation)
    }

    /// Gives a store the role that its copies of the tables say.
    pub fn assign(&mut self, store: StoreId) {
        let incarnation = self.replica(store).incarnation;
        let copies = self.circles.iter().filter_map(|circle| circle.copies.get(&store));
        let tables = copies.map(|copy| &copy.table);
        let assignment =
            ConfigurationTable::latest_assignment(tables, partition(), store, incarnation);
        let assignment = assignment.or_else(|| self.follow_old_circle(store));
        self.replica(store).step(MemberEvent::Assigned(assignment.unwrap_or(Assignment::Idle)));
    }

    /// A store of a new circle that has no row yet follows the old circle.
    fn follow_old_circle(&self, store: StoreId) -> Option<Assignment> {
        let boot = self.replicas[store.0 as usize].incarnation.boot;
        let is_new = self.row_of(store).is_none()
            && self
                .circles
                .iter()
                .filter_map(|circle| circle.copies.get(&store))
                .all(|copy| copy.table.has_booted(store, boot));
        let old = self.circles.iter().find(|circle| !circle.stores.contains(&store))?;
        let member = old.stores.iter().find(|member| !self.down.contains(member))?;
        let configuration = old.copies[member].table.row(partition())?.configuration()?;
        (is_new && configuration.place(store).is_none())
            .then_some(Assignment::Active(configuration))
    }

    pub fn cut(&mut self, a: StoreId, b: StoreId) {
        self.network.cut(a, b, &mut self.random);
    }

    pub fn connect(&mut self, a: StoreId, b: StoreId) {
        if !self.down.contains(&a) && !self.down.contains(&b) && self.network.connect(a, b) {
            self.replica(a).step(MemberEvent::Connected(b));
            self.replica(b).step(MemberEvent::Connected(a));
        }
    }

    pub fn stop(&mut self, store: StoreId) {
        self.down.insert(store);
        self.controllers.retain(|(_, controller, _)| *controller != store);
        for other in 0..self.replicas.len() as u128 {
            if store != StoreId(other) {
                self.cut(store, StoreId(other));
            }
        }
    }

    /// Starts a stopped store, with copies of the tables that may be older than before.
    pub fn start(&mut self, store: StoreId, forgotten: u64) {
        self.start_after(Restart::PowerFailure, store, forgotten);
    }

    pub fn start_after(&mut self, restart: Restart, store: StoreId, forgotten: u64) {
        self.counts.restarts += 1;
        self.down.remove(&store);
        let (mutation, index) = (self.mutation, store.0 as usize);
        match restart {
            Restart::PowerFailure => self.replicas[index].restart_store(&mut self.random),
            Restart::CleanStop => self.replicas[index].restart_cleanly(&mut self.random),
            Restart::RollBack(snapshot) => {
                self.replicas[index].roll_back(snapshot, &mut self.random);
                let has_lost = !self.replicas[index].has_all(&self.committed);
                self.counts.losses += u64::from(has_lost && self.eligible().contains(&store));
            }
        }
        for circle in &mut self.circles {
            if let Some(copy) = circle.copies.get_mut(&store) {
                let applied = copy.applied.saturating_sub(forgotten as usize);
                *copy = TableCopy { table: ConfigurationTable::with_mutation(mutation), applied };
                for command in &circle.commands[..applied] {
                    let _ = copy.table.apply(command);
                }
            }
        }
        self.propose_boot(store);
        self.assign(store);
    }

    /// True if the protocol promises to survive this roll-back. `controller/rollbacks.rs` names the others.
    pub fn may_roll_back(&self, store: StoreId, snapshot: &Snapshot) -> bool {
        let replica = &self.replicas[store.0 as usize];
        let last_committed = self.committed.last().map(|record| record.epoch);
        let mut records = (snapshot.log_start..).zip(&snapshot.log);
        let has_truncated_epoch = records.any(|(offset, record)| {
            replica.record(offset) != Some(*record) && Some(record.epoch) > last_committed
        });
        !replica.is_earlier_release
            && !has_truncated_epoch
            && self.eligible() != [store]
            && self.rolled_back_members().iter().all(|member| *member == store)
    }

    /// The eligible stores whose disks have gone back since their chain began.
    fn rolled_back_members(&self) -> Vec<StoreId> {
        let row = self.latest_row();
        let mut stores = self.eligible();
        stores.retain(|store| {
            let since = self.replicas[store.0 as usize].rolled_back_before;
            let mut chain = row.into_iter().flat_map(|row| &row.chain);
            chain.any(|member| member.store == *store && member.incarnation.boot < since)
        });
        stores
    }

    pub fn restart_actors(&mut self, store: StoreId) {
        self.counts.restarts += 1;
        let index = store.0 as usize;
        self.replicas[index].restart_actors(&mut self.random);
        self.assign(store);
    }

    pub fn add_controller(&mut self, circle: usize, store: StoreId) {
        let controller = Controller::new(TIMEOUT).with_mutation(self.mutation).with_calm(TIMEOUT);
        self.controllers.push((circle, store, controller));
    }

    /// One controller decides.
    pub fn decide(&mut self, index: usize) {
        let (circle, store, controller) = &mut self.controllers[index];
        let circle_index = *circle;
        let copy = &self.circles[circle_index].copies[store];
        let placement = PartitionPlacement {
            preferred: self.circles[circle_index].stores.clone(),
            min_in_sync: self.min_in_sync,
        };
        let mut effects = Vec::new();
        controller.decide(self.now, &copy.table, |_| placement.clone(), &mut effects);
        self.counts.waits += controller.obstacles().count() as u64;
        self.controls.extend(effects.into_iter().map(|effect| match effect {
            ControllerEffect::Propose(command) => Control::Propose(circle_index, command),
            ControllerEffect::CatchUp { to, order, .. } => Control::CatchUp(to, order),
        }));
    }

    /// Delivers a message that does not belong to a connection.
    pub fn deliver_control(&mut self, control: Control) {
        let event = match control {
            // A move could leave such a store as the only member.
            Control::Propose(_, TableCommand::Leave { .. })
                if !self.rolled_back_members().is_empty() =>
            {
                return;
            }
            Control::Propose(circle, command) => return self.propose(circle, command),
            Control::CatchUp(to, order) => {
                if !self.down.contains(&to) {
                    self.replica(to).step(MemberEvent::CatchUp(order));
                }
                return;
            }
            Control::Sealed(from, report) => ControllerEvent::Sealed(from, partition(), report),
            Control::CaughtUp(from, report) => ControllerEvent::CaughtUp(from, partition(), report),
            Control::LearnerIsNear(from) => ControllerEvent::LearnerIsNear(from, partition()),
            Control::NeighbourStuck(store, epoch) => {
                ControllerEvent::NeighbourStuck(store, partition(), epoch)
            }
        };
        for (_, _, controller) in &mut self.controllers {
            controller.record(event.clone());
        }
    }

    /// Delivers one message of a connection.
    pub fn deliver(&mut self) {
        if let Some((from, to, message)) = self.network.deliver(&mut self.random)
            && !self.down.contains(&to)
        {
            self.replica(to).step(MemberEvent::Received { from, message });
        }
    }

    pub fn work(&mut self, store: StoreId) {
        if !self.down.contains(&store) {
            self.replicas[store.0 as usize].work(&mut self.random);
        }
    }

    /// A store removes old committed records.
    pub fn delete_old_records(&mut self, store: StoreId) {
        // Producers still repeat requests with the last values.
        let start = self.replica(store).member.committed().0.saturating_sub(10);
        self.replica(store).delete_before(start);
    }

    /// The partition leaves its circle for the other one.
    pub fn leave(&mut self, from: usize) {
        let to = 1 - from;
        let latest = self.circles.iter().filter_map(|circle| circle.table.row(partition()));
        let generation = latest.map(|row| row.generation).max().unwrap_or(0) + 1;
        let (number, stores) = (CircleNumber(to as u64), self.circles[to].stores.clone());
        let destination = Destination::Circle { number, stores };
        let command = TableCommand::Leave { partition: partition(), generation, destination };
        self.controls.push(Control::Propose(from, command));
    }

    /// A store repeats `Enter` for a partition that has left, and `Tombstone` after the move.
    pub fn carry_on_move(&mut self, store: StoreId) {
        for circle in 0..self.circles.len() {
            let copy = self.circles[circle].copies.get(&store);
            let Some(row) = copy.and_then(|copy| copy.table.row(partition())) else { continue };
            let Some((generation, _)) = row.left.clone() else { continue };
            let to = 1 - circle;
            let command = if self.mutation == Some(OuroborosMutation::AllStoresEnterEligible) {
                let (partition, epoch) = (partition(), row.next_epoch());
                let eligible = self.circles[to].stores.clone();
                Some(TableCommand::Enter { partition, generation, epoch, eligible })
            } else if self.mutation == Some(OuroborosMutation::EpochReusedAfterMove) {
                let row = PartitionRow {
                    epoch: LeaderEpoch(row.epoch.0.saturating_sub(1)),
                    ..row.clone()
                };
                row.enter(partition())
            } else {
                row.enter(partition())
            };
            self.controls.extend(command.map(|command| Control::Propose(to, command)));
            let new = self.circles[to].copies.get(&store);
            let new = new.and_then(|copy| copy.table.row(partition()));
            if new.is_some_and(|new| new.generation == generation && !new.is_sealing) {
                let (partition, generation) = (partition(), row.generation);
                let command = TableCommand::Tombstone { partition, generation };
                self.controls.push(Control::Propose(circle, command));
            }
        }
    }

    /// Sends what the stores have given out, and checks the invariants.
    pub fn check(&mut self) -> Result<(), String> {
        for index in 0..self.replicas.len() {
            let store = StoreId(index as u128);
            if !std::mem::take(&mut self.replicas[index].has_stepped) {
                continue;
            }
            for output in std::mem::take(&mut self.replicas[index].outputs) {
                self.handle(store, output)?;
            }
            if let Some(violation) = &self.replicas[index].violation {
                return Err(violation.clone());
            }
            self.check_role(store)?;
        }
        let changes = self.replicas.iter().map(|replica| replica.changes).sum();
        if changes != self.checked_changes {
            self.checked_changes = changes;
            self.check_eligible()?;
            self.check_prefixes()?;
        }
        Ok(())
    }

    fn handle(&mut self, store: StoreId, output: Output) -> Result<(), String> {
        match output {
            Output::Message(to, message) => self.network.send(store, to, message),
            Output::Sealed(sealed) => {
                let replica = &self.replicas[store.0 as usize];
                let mut copies = self.circles.iter().filter_map(|circle| circle.copies.get(&store));
                let has_crashed = !copies.any(|copy| {
                    copy.table.was_member_since(partition(), store, replica.intact_since)
                });
                let sealed = match replica.is_earlier_release {
                    true => Sealed { committed: Offset::ZERO, ..sealed },
                    false => Sealed { has_crashed: has_crashed && self.reports_crashes, ..sealed },
                };
                self.controls.push(Control::Sealed(store, sealed));
            }
            Output::CaughtUp(report) => self.controls.push(Control::CaughtUp(store, report)),
            Output::ProposeSeal(epoch) => {
                let partitions = vec![(partition(), epoch)];
                for circle in 0..self.circles.len() {
                    let command = TableCommand::SealPartitions { partitions: partitions.clone() };
                    self.controls.push(Control::Propose(circle, command));
                }
            }
            Output::Committed(end) => self.commit(store, end.0)?,
            Output::Answer(value, offset) => {
                self.counts.answers += 1;
                let record = self.committed.get(offset as usize);
                if record.is_none_or(|record| record.value != value) {
                    return Err(format!("ACK: value {value} is acknowledged, but not committed"));
                }
                let has_record = |replica: &&Replica| {
                    offset < replica.log_start
                        || replica.record(offset).as_ref() == record
                        || replica.rolled_back_before.0 > 0
                };
                let copies = self.replicas.iter().filter(has_record).count();
                if copies < usize::from(self.min_in_sync) {
                    return Err(format!("record {offset} is acknowledged with {copies} copies"));
                }
            }
        }
        Ok(())
    }

    /// A store says that all records below `end` are committed.
    fn commit(&mut self, store: StoreId, end: u64) -> Result<(), String> {
        if self.row_of(store).is_some_and(|row| row.is_sealing) {
            return Err(format!("I4: store {} commits in a sealed epoch", store.0));
        }
        for offset in self.replicas[store.0 as usize].log_start..end {
            let Some(record) = self.replicas[store.0 as usize].record(offset) else {
                return Err(format!("store {} lacks the committed record {offset}", store.0));
            };
            match self.committed.get(offset as usize) {
                Some(committed) if *committed != record => {
                    return Err(format!("store {} has another record {offset}", store.0));
                }
                Some(_) => {}
                None => {
                    if self.committed.iter().any(|committed| committed.value == record.value) {
                        return Err(format!("ONCE: value {} is stored twice", record.value));
                    }
                    self.committed.push(record);
                    self.counts.commits += 1;
                    self.checked_changes = u64::MAX;
                }
            }
        }
        Ok(())
    }

    /// I4 and I5: a store has a role only in the epoch of its row, and with one incarnation.
    fn check_role(&mut self, store: StoreId) -> Result<(), String> {
        let replica = &self.replicas[store.0 as usize];
        let Some(epoch) = replica.leads.or(replica.member.matched_epoch()) else { return Ok(()) };
        let row = self.row_of(store);
        if row.is_none_or(|row| row.is_sealing || row.epoch != epoch) {
            return Err(format!("I4: store {} acts in epoch {epoch}, which has ended", store.0));
        }
        let incarnation = replica.incarnation;
        if *self.roles.entry((epoch, store)).or_insert(incarnation) != incarnation {
            return Err(format!("I5: store {} restarted and continues epoch {epoch}", store.0));
        }
        if replica.member.knows_acknowledged() {
            let end = replica.member.committed().0;
            self.shown.insert(epoch, end);
            let is_lost = self.shown.range(..epoch).any(|(_, earlier)| *earlier > end)
                || self.shown.range(epoch..).any(|(_, later)| *later < end);
            if is_lost {
                return Err(format!(
                    "READ: the commit offsets of the heads go back: {:?}",
                    self.shown
                ));
            }
        }
        Ok(())
    }

    fn latest_row(&self) -> Option<&PartitionRow> {
        let rows = self.circles.iter().filter_map(|circle| circle.table.row(partition()));
        rows.max_by_key(|row| row.generation)
    }

    /// The stores that can be the source of the next epoch.
    pub fn eligible(&self) -> Vec<StoreId> {
        let Some(row) = self.latest_row() else { return Vec::new() };
        let mut stores: Vec<StoreId> = row.chain.iter().map(|member| member.store).collect();
        if let Some((_, destination)) = &row.left {
            stores.retain(|store| match destination {
                Destination::Circle { stores, .. } => stores.contains(store),
                Destination::Store(remaining) => remaining == store,
            });
        }
        stores
    }

    /// I2: every eligible store has every committed record, unless its disk has gone back since the chain began.
    fn check_eligible(&self) -> Result<(), String> {
        let lacks_records =
            |store: &StoreId| !self.replicas[store.0 as usize].has_all(&self.committed);
        let eligible = self.eligible();
        if !eligible.is_empty() && eligible.iter().all(lacks_records) {
            return Err("I2: every eligible store lacks a committed record".to_owned());
        }
        for store in eligible {
            if lacks_records(&store) && !self.rolled_back_members().contains(&store) {
                return Err(format!("I2: eligible store {} lacks a committed record", store.0));
            }
        }
        Ok(())
    }

    /// I1: the log of a matched member is a prefix of its predecessor's log. Members can act in an
    /// epoch that has ended, or whose partition has left. So the table does not say their chain.
    fn check_prefixes(&self) -> Result<(), String> {
        for this in &self.replicas {
            let Some(epoch) = this.member.matched_epoch() else { continue };
            let chain = &self.chains[&epoch];
            let place = chain.iter().position(|store| *store == this.store);
            let Some(before) = place.and_then(|place| place.checked_sub(1)) else { continue };
            let before = &self.replicas[chain[before].0 as usize];
            if before.member.matched_epoch() == Some(epoch) && !this.is_prefix_of(before) {
                let [before, this] = [before.store.0, this.store.0];
                return Err(format!("I1: the log of {this} is no prefix of that of {before}"));
            }
        }
        Ok(())
    }
}
