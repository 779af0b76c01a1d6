//! Registers the start of this node in a circle, and runs the controller while this node leads.

use super::arrival::Arrival;
use super::circle::leader_of;
use super::{Circle, Circles, first_generation, partition_placement, stores_of};
use futures::{StreamExt, stream};
use pyralog_behaviour::Vitals;
use pyralog_consensus::{RaftGroupState, RaftRole};
use pyralog_directory::Directory;
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, LogNumber, PartitionId, StoreId};
use pyralog_ouroboros::{
    CatchUp, CircleNumber, ConfigurationTable, Controller, ControllerEffect, ControllerEvent,
    PartitionRow, TableCommand,
};
use pyralog_pharaoh::DirectoryCopyState;
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// New partitions that are proposed at the same time.
const CONCURRENT_PROPOSALS: usize = 1_024;
/// Partitions in one `SealPartitions`.
const SEALED_PARTITIONS_MAX: usize = 2_000;
/// A turn that takes this long is followed by a pause, so that the next one handles many reports.
const LONG_TURN: Duration = Duration::from_millis(2);
/// A circle is idle after this many election timeouts without a change.
const IDLE_FACTOR: u32 = 4;
/// A controller that cannot admit a learner leads for this many election timeouts before it resigns.
const RESIGNING_FACTOR: u32 = 8;
/// The shortest time between two log lines about a store that makes no progress.
const STUCK_LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct ControllerTask {
    circles: Circles,
    circle: Arc<Circle>,
    vitals: Vitals,
    /// When this node last proposed its `Boot`.
    registered_at: Option<Instant>,
    /// The version of the table that operators see, and when the next one may be read.
    described: Option<(u64, Instant)>,
    /// The last leader, if that was another store.
    last_leader: Option<StoreId>,
    /// The partitions that choose a leader, with the last one, and since when.
    stopped: Option<(Instant, BTreeMap<PartitionId, StoreId>)>,
    active: Option<ActiveController>,
}

/// The controller in one term of the Raft group.
struct ActiveController {
    term: u64,
    since: MonotonicTime,
    /// The last time when this process went on after a pause.
    resumed: MonotonicTime,
    controller: Controller,
    lost: BTreeSet<StoreId>,
    /// When the log last named each store that makes no progress.
    stuck_logged_at: BTreeMap<StoreId, Instant>,
    /// The version of the directory whose partitions are all in the table.
    directory_index: Option<u64>,
}

impl ControllerTask {
    pub(super) fn new(circles: Circles, circle: Arc<Circle>, vitals: Vitals) -> ControllerTask {
        ControllerTask {
            circles,
            circle,
            vitals,
            registered_at: None,
            described: None,
            last_leader: None,
            stopped: None,
            active: None,
        }
    }

    /// Returns only errors.
    pub(super) async fn run(mut self) -> Result<(), ActorProcessingErr> {
        self.circles.admit(&self.circle, &self.vitals).await?;
        let mut raft = self.circle.group.watch();
        let mut versions = self.circle.table.watch();
        let mut directories = self.circles.hub().watch();
        let others = self.circle.others();
        let mut connections: Vec<watch::Receiver<bool>> =
            others.map(|store| self.circles.connection(store)).collect();
        let interval = self.circles.timing().election_timeout / 8;
        let mut changed_at = Instant::now();
        loop {
            let state = raft.borrow_and_update().clone();
            versions.mark_unchanged();
            let directory = Arc::clone(&directories.borrow_and_update());
            connections.iter_mut().for_each(watch::Receiver::mark_unchanged);
            self.vitals.handled();
            match state.ready {
                true => self.control(state.term, &directory).await,
                false => {
                    self.active = None;
                    self.circle.inbox.clear();
                    self.circle.epoch_obstacles().clear();
                    self.last_leader =
                        leader_of(&state).filter(|leader| *leader != self.circle.store);
                }
            }
            self.register_start(&state).await?;
            self.describe(&state);
            let connection_changed = futures::future::select_all(
                connections.iter_mut().map(|connection| Box::pin(connection.changed())),
            );
            let (began, wait) = (self.circles.now(), self.time_to_next_turn(changed_at));
            let is_tick = tokio::select! {
                changed = raft.changed() => changed.map(|()| false)?,
                changed = versions.changed() => changed.map(|()| false)?,
                changed = directories.changed() => changed.map(|()| false)?,
                _ = connection_changed => false,
                () = self.circle.inbox.added() => false,
                () = tokio::time::sleep(wait) => true,
            };
            if !is_tick {
                changed_at = Instant::now();
            }
            let now = self.circles.now();
            if let Some(active) = &mut self.active
                && now.since(began) >= wait + interval
            {
                active.resumed = now;
            }
        }
    }

    /// An idle circle wakes less often, because timers are the main cost of an idle node.
    fn time_to_next_turn(&self, changed_at: Instant) -> Duration {
        let timeout = self.circles.timing().election_timeout;
        let current_timeout = self.circles.timeout_of(&self.circle);
        let is_busy = changed_at.elapsed() < timeout * IDLE_FACTOR;
        let Some(active) = &self.active else {
            let has_booted = |table: &ConfigurationTable| {
                table.has_booted(self.circle.store, self.circles.boot())
            };
            return match is_busy || !self.circle.table.read(has_booted) {
                true => timeout / 8,
                false => self.circles.until_next_tick(current_timeout * IDLE_FACTOR),
            };
        };
        let is_late =
            |store| self.circle.group.silence_of(store).is_none_or(|it| it > current_timeout / 2);
        let mut answering = self.circle.others().filter(|store| !active.lost.contains(store));
        match is_busy || answering.any(is_late) {
            true => timeout / 8,
            false => self.circles.until_next_tick(current_timeout / 4),
        }
    }

    /// Registers this start of the store. Until then it has no role.
    async fn register_start(&mut self, state: &RaftGroupState) -> Result<(), ActorProcessingErr> {
        let (store, boot) = (self.circle.store, self.circles.boot());
        let pause = self.circles.timing().heartbeat_interval;
        let is_due = self.registered_at.is_none_or(|at| at.elapsed() >= pause);
        match self.circle.table.read(|table| table.last_boot(store)) {
            Some(known) if known > boot => self.circles.skip_boots(known).await?,
            known if known == Some(boot) || state.leader.is_none() || !is_due => {}
            _ => {
                self.registered_at = Some(Instant::now());
                if let Err(error) = self.circle.propose(&TableCommand::Boot { store, boot }).await {
                    self.vitals.set_last_error(&error);
                    tracing::debug!(%error, "the start of this node is not registered in its circle yet");
                }
            }
        }
        Ok(())
    }

    /// Shows the state of the circle, and logs how long partitions had no leader.
    fn describe(&mut self, state: &RaftGroupState) {
        self.vitals.set_detail("leads", (state.role == RaftRole::Leader).to_string());
        let version = self.circle.table.read(|table| table.version());
        let began = Instant::now();
        if self.described.is_some_and(|(known, next)| known == version || began < next) {
            return;
        }
        self.describe_rows();
        // With thousands of rows, this must not take the time that the controller needs.
        self.described = Some((version, began + began.elapsed() * 20));
    }

    fn describe_rows(&mut self) {
        let leader = |row: &PartitionRow| row.chain.first().map(|member| member.store);
        let (rows, sealing) = self.circle.table.read(|table| {
            let rows: Vec<_> = table.rows().filter(|(_, row)| row.left.is_none()).collect();
            let sealing = rows.iter().filter(|(_, row)| row.is_sealing);
            let sealing = sealing.filter_map(|(id, row)| Some((*id, leader(row)?)));
            (rows.len(), sealing.collect::<BTreeMap<PartitionId, StoreId>>())
        });
        self.vitals.set_detail("partitions", rows.to_string());
        self.vitals.set_detail("without_leader", sealing.len().to_string());
        if sealing.is_empty() {
            if let Some((since, before)) = self.stopped.take() {
                let moved = self.circle.table.read(|table| {
                    let present = |id: &PartitionId| table.row(*id).and_then(leader);
                    before.iter().filter(|(id, last)| present(id) != Some(**last)).count()
                });
                tracing::info!(
                    partitions = before.len(),
                    new_leaders = moved,
                    ms = since.elapsed().as_millis() as u64,
                    "partitions have agreed on their copies and accept writes"
                );
            }
        } else {
            self.stopped.get_or_insert_with(|| (Instant::now(), BTreeMap::new())).1.extend(sealing);
        }
    }

    async fn control(&mut self, term: u64, directory: &Arc<Directory>) {
        let now = self.circles.now();
        let timeout = self.circles.timing().election_timeout;
        let mut active = match self.active.take() {
            Some(active) if active.term == term => active,
            _ => ActiveController {
                term,
                since: now,
                resumed: MonotonicTime::default(),
                controller: Controller::new(timeout).with_read_lease(self.circles.lease_time()),
                lost: BTreeSet::new(),
                stuck_logged_at: BTreeMap::new(),
                directory_index: None,
            },
        };
        if self.seal_reported(&mut active).await
            && now.since(active.since) >= timeout * RESIGNING_FACTOR
            && self.circles.hub().state() != DirectoryCopyState::Following
        {
            // Another node may know the moves that this one has missed.
            return self.circle.group.resign().await;
        }
        if active.directory_index != Some(directory.last_index())
            && self.follow_directory(directory).await
        {
            active.directory_index = Some(directory.last_index());
        }
        // After the reports were taken: a read lease counts from then.
        let now = self.circles.now();
        self.observe_stores(&mut active, now);
        let mut effects = Vec::new();
        self.circle.table.read(|table| {
            let placement = |partition| partition_placement(directory, partition);
            self.circle.last_leases().for_each(|lease| active.controller.record(lease));
            active.controller.decide(now, table, placement, &mut effects);
        });
        *self.circle.epoch_obstacles() =
            active.controller.obstacles().map(|(id, obstacle)| (id, obstacle.clone())).collect();
        self.active = Some(active);
        let took = self.circles.now().since(now);
        self.perform(effects).await;
        if took >= LONG_TURN {
            tokio::time::sleep((took * 2).min(timeout / 4)).await;
        }
    }

    /// Tells the controller which stores can be reached.
    fn observe_stores(&self, active: &mut ActiveController, now: MonotonicTime) {
        let (timing, patience) = (self.circles.timing(), self.circles.patience());
        active.controller.set_timeout(timing.election_timeout + patience);
        let silence_max = self.circles.timeout_of(&self.circle) + patience;
        for store in self.circle.others() {
            let is_lost = !*self.circles.connection(store).borrow()
                || match self.circle.group.silence_of(store) {
                    Some(silence) if silence < silence_max => false,
                    // This process was paused, not the other one.
                    Some(_) if now.since(active.resumed) < timing.election_timeout => false,
                    // It was replaced because it was silent.
                    _ if self.last_leader == Some(store) => true,
                    // A new leader gives the others time to answer once.
                    _ => now.since(active.since) >= timing.heartbeat_interval * 2 + patience,
                };
            if is_lost == active.lost.contains(&store) {
                continue;
            }
            active.controller.record(match is_lost {
                true => ControllerEvent::StoreLost(store),
                false => ControllerEvent::StoreFound(store),
            });
            if is_lost {
                active.lost.insert(store);
            } else {
                active.lost.remove(&store);
            }
            // The nodes of a new circle start it one after the other.
            if self.circle.table.read(|table| table.last_boot(store).is_none()) {
                continue;
            }
            let node = self.circles.node_name(store);
            match is_lost {
                true => tracing::warn!(
                    node,
                    "a node with copies does not answer; the other copies go on"
                ),
                false => tracing::info!(node, "a node with copies answers again"),
            }
        }
    }

    /// Passes the reports of members to the controller, and ends the epochs that cannot continue.
    /// Returns true if it has refused a learner.
    async fn seal_reported(&self, active: &mut ActiveController) -> bool {
        let mut has_refused = false;
        let mut ended: Vec<(PartitionId, LeaderEpoch)> = Vec::new();
        loop {
            let reports = self.circle.inbox.take();
            if reports.is_empty() {
                break;
            }
            for report in reports {
                match report.event() {
                    Ok(ControllerEvent::LearnerIsNear(store, id))
                        if self.circles.arrival(&self.circle, id, store) != Arrival::Confirmed =>
                    {
                        has_refused = true;
                    }
                    Ok(event) => {
                        self.log_if_stuck(active, &event);
                        active.controller.record(event);
                    }
                    Err(partition) => ended.push(partition),
                }
            }
        }
        for partitions in ended.chunks(SEALED_PARTITIONS_MAX) {
            let command = TableCommand::SealPartitions { partitions: partitions.to_vec() };
            self.propose(command).await;
        }
        has_refused
    }

    /// A node that answers can still be left out again and again, for example because its disk is busy.
    fn log_if_stuck(&self, active: &mut ActiveController, event: &ControllerEvent) {
        if let ControllerEvent::NeighbourStuck(store, partition, epoch) = *event
            && active
                .stuck_logged_at
                .get(&store)
                .is_none_or(|at| at.elapsed() >= STUCK_LOG_INTERVAL)
        {
            active.stuck_logged_at.insert(store, Instant::now());
            let node = self.circles.node_name(store);
            tracing::info!(node, %partition, %epoch, "a copy makes no progress; the others go on without it if they can");
        }
    }

    /// Adds new partitions to the table. Removes deleted logs, and partitions that an operator has
    /// recovered. Returns false if that must be repeated.
    async fn follow_directory(&self, directory: &Directory) -> bool {
        let next_log = directory.next_log_number();
        let node = directory.node_of_store(self.circle.store);
        let here = node.into_iter().flat_map(|node| directory.partitions_of(node.number));
        // A partition that moves enters from its earlier nodes: see `moves`.
        let new =
            here.filter(|(id, _)| directory.partition_move(*id).is_none_or(|it| it.has_arrived));
        let of_circle = new
            .filter(|(_, placement)| placement.replicas.len() > 1)
            .filter(|(id, _)| CircleNumber::of(&stores_of(directory, *id)) == self.circle.number);
        let listed: Vec<PartitionId> = of_circle.map(|(id, _)| id).collect();
        let (missing, deleted) = self.circle.table.read(|table| {
            let missing: Vec<PartitionId> =
                listed.into_iter().filter(|id| table.row(*id).is_none()).collect();
            let logs = table.rows().map(|(id, _)| id.log).filter(|log| *log < next_log);
            let deleted = logs.filter(|log| directory.log_by_number(*log).is_none());
            (missing, deleted.collect::<BTreeSet<LogNumber>>())
        });
        let lowest =
            if missing.is_empty() { LeaderEpoch(1) } else { self.circles.first_epoch(directory) };
        let enter = missing.into_iter().map(|partition| self.enter(directory, partition, lowest));
        let delete = deleted.into_iter().map(|log| TableCommand::Delete { log });
        let abandon: Vec<TableCommand> = self.circle.table.read(|table| {
            let rows = table.rows().filter(|(_, row)| row.left.is_none());
            let outdated =
                rows.filter(|(id, row)| row.generation < first_generation(directory, *id));
            let commands = outdated.map(|(partition, row)| TableCommand::Abandon {
                partition,
                generation: row.generation,
            });
            commands.collect()
        });
        let commands: Vec<TableCommand> = enter.chain(delete).chain(abandon).collect();
        self.propose_all(commands).await
    }

    /// The command for a partition without a row. It is new, or all stores have lost the table.
    fn enter(
        &self,
        directory: &Directory,
        partition: PartitionId,
        lowest: LeaderEpoch,
    ) -> TableCommand {
        let generation = first_generation(directory, partition);
        let may_be_lost = generation > 1 || self.circle.has_lost_votes.get().is_some();
        let epoch = match may_be_lost {
            true => self.circles.epoch_after_lost_row(partition, generation),
            false => self.circles.next_epoch(partition).unwrap_or_default().max(lowest),
        };
        TableCommand::Enter { partition, generation, epoch, eligible: self.circle.stores.clone() }
    }

    /// Returns false if one of the commands may not be applied.
    async fn propose_all(&self, commands: Vec<TableCommand>) -> bool {
        let proposals = commands.into_iter().map(|command| self.propose(command));
        let proposals = stream::iter(proposals).buffer_unordered(CONCURRENT_PROPOSALS);
        proposals.fold(true, async |all, applied| all && applied).await
    }

    async fn perform(&self, effects: Vec<ControllerEffect>) {
        let mut orders: BTreeMap<StoreId, Vec<(PartitionId, CatchUp)>> = BTreeMap::new();
        for effect in effects {
            match effect {
                ControllerEffect::Propose(command) => {
                    // The controller decides again if this fails.
                    self.propose(command).await;
                }
                ControllerEffect::CatchUp { to, partition, order } => {
                    orders.entry(to).or_default().push((partition, order));
                }
            }
        }
        for (to, orders) in orders {
            let (circles, circle) = (self.circles.clone(), Arc::clone(&self.circle));
            // A learner that does not answer must not delay the others.
            tokio::spawn(async move { circles.send_orders(&circle, to, orders).await });
        }
    }

    async fn propose(&self, command: TableCommand) -> bool {
        let proposed = self.circle.propose(&command).await;
        if let Err(error) = &proposed {
            tracing::debug!(circle = self.circle.number.0, %error, "a new configuration waits");
        }
        proposed.is_ok()
    }
}
