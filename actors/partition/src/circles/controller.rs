//! Founds the Raft group of a circle, registers the start of this node in it, and runs the
//! controller while this node leads.

use super::circle::leader_of;
use super::{Circle, Circles, first_generation, partition_placement, stores_of};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream;
use pyralog_behaviour::Vitals;
use pyralog_consensus::{RaftGroupState, RaftRole, ReplicaAdmission};
use pyralog_directory::Directory;
use pyralog_env::MonotonicTime;
use pyralog_model::{LeaderEpoch, LogNumber, PartitionId, StoreId};
use pyralog_ouroboros::{
    CatchUp, CircleNumber, Controller, ControllerEffect, ControllerEvent, PartitionRow,
    TableCommand,
};
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The stores found the group one after the other, until one of them succeeds.
const FOUNDING_INTERVAL: Duration = Duration::from_millis(300);
/// New partitions that are proposed at the same time.
const CONCURRENT_PROPOSALS: usize = 64;
/// Partitions in one `SealPartitions`.
const SEALED_PARTITIONS_MAX: usize = 2_000;

pub(super) struct ControllerTask {
    circles: Circles,
    circle: Arc<Circle>,
    vitals: Vitals,
    started: Instant,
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
    /// The version of the directory whose partitions are all in the table.
    directory_index: Option<u64>,
}

impl ControllerTask {
    pub(super) fn new(circles: Circles, circle: Arc<Circle>, vitals: Vitals) -> ControllerTask {
        ControllerTask {
            circles,
            circle,
            vitals,
            started: Instant::now(),
            last_leader: None,
            stopped: None,
            active: None,
        }
    }

    /// Returns only errors.
    pub(super) async fn run(mut self) -> Result<(), ActorProcessingErr> {
        self.learn_lost_state().await;
        self.circle.group.admit(ReplicaAdmission::AllAnswered);
        let mut raft = self.circle.group.watch();
        let mut versions = self.circle.table.watch();
        let mut directories = self.circles.hub().watch();
        let others = self.circle.others();
        let mut connections: Vec<watch::Receiver<bool>> =
            others.map(|store| self.circles.connection(store)).collect();
        let interval = self.circles.timing().election_timeout / 8;
        loop {
            let state = raft.borrow_and_update().clone();
            versions.mark_unchanged();
            let directory = Arc::clone(&directories.borrow_and_update());
            connections.iter_mut().for_each(watch::Receiver::mark_unchanged);
            self.vitals.handled();
            self.found(&state).await;
            match state.ready {
                true => self.control(state.term, &directory).await,
                false => {
                    self.active = None;
                    self.circle.inbox.clear();
                    self.last_leader =
                        leader_of(&state).filter(|leader| *leader != self.circle.store);
                }
            }
            self.register_start(&state).await;
            self.describe(&state);
            let connection_changed = futures::future::select_all(
                connections.iter_mut().map(|connection| Box::pin(connection.changed())),
            );
            let began = self.circles.now();
            tokio::select! {
                changed = raft.changed() => changed?,
                changed = versions.changed() => changed?,
                changed = directories.changed() => changed?,
                _ = connection_changed => {}
                () = self.circle.inbox.added() => {}
                () = tokio::time::sleep(interval) => {}
            }
            let now = self.circles.now();
            if let Some(active) = &mut self.active
                && now.since(began) >= interval * 2
            {
                active.resumed = now;
            }
        }
    }

    /// Asks the other stores which votes and entries they know, because this one may have lost some.
    /// If it has records but nothing of the group, its file is lost, and it waits for all others.
    /// Otherwise it only asks once: the cluster accepts each start of a data directory only once, so that
    /// an old state is rare.
    async fn learn_lost_state(&self) {
        let mut raft = self.circle.group.watch();
        let is_open =
            |state: &RaftGroupState| state.pristine || state.last_index > 0 || state.term > 0;
        // The handle has the sender, so this cannot fail.
        let is_new = raft.wait_for(is_open).await.is_ok_and(|state| state.pristine);
        let has_lost_file = is_new && self.circles.has_records(&self.circle);
        let questions = self.circle.others().map(|store| async move {
            while !self.circles.learn_from(&self.circle, store).await && has_lost_file {
                self.vitals.set_state("waiting");
                tokio::time::sleep(FOUNDING_INTERVAL).await;
            }
        });
        join_all(questions).await;
        self.vitals.set_state("running");
    }

    /// Founds the group if nothing is stored of it. It is safe if several stores do so, because they
    /// name the same members.
    async fn found(&self, state: &RaftGroupState) {
        let Circle { stores, store, group, .. } = &*self.circle;
        let rank = stores.iter().position(|other| other == store).unwrap_or(0);
        let is_due = self.started.elapsed() >= FOUNDING_INTERVAL * rank as u32;
        if state.pristine
            && state.role != RaftRole::Away
            && is_due
            && let Err(error) = group.bootstrap(self.circle.members()).await
        {
            // Another store was faster, or the replica has not started yet.
            tracing::debug!(circle = self.circle.number.0, %error, "the circle is not founded yet");
        }
    }

    /// Registers this start of the store. Until then it has no role.
    async fn register_start(&self, state: &RaftGroupState) {
        let (store, boot) = (self.circle.store, self.circles.boot());
        let is_known = self.circle.table.read(|table| table.has_booted(store, boot));
        if is_known || state.leader.is_none() {
            return;
        }
        if let Err(error) = self.circle.propose(&TableCommand::Boot { store, boot }).await {
            self.vitals.set_last_error(&error);
            tracing::debug!(%error, "the start of this node is not registered in its circle yet");
        }
    }

    /// Shows the state of the circle, and logs how long partitions had no leader.
    fn describe(&mut self, state: &RaftGroupState) {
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
        self.vitals.set_detail("leads", (state.role == RaftRole::Leader).to_string());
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
                controller: Controller::new(timeout),
                lost: BTreeSet::new(),
                directory_index: None,
            },
        };
        self.observe_stores(&mut active, now);
        self.seal_reported(&mut active).await;
        if active.directory_index != Some(directory.last_index())
            && self.follow_directory(directory).await
        {
            active.directory_index = Some(directory.last_index());
        }
        let mut effects = Vec::new();
        self.circle.table.read(|table| {
            let placement = |partition| partition_placement(directory, partition);
            active.controller.decide(now, table, placement, &mut effects);
        });
        self.active = Some(active);
        self.perform(effects).await;
    }

    /// Tells the controller which stores can be reached.
    fn observe_stores(&self, active: &mut ActiveController, now: MonotonicTime) {
        let timing = self.circles.timing();
        for store in self.circle.others() {
            let is_lost = !*self.circles.connection(store).borrow()
                || match self.circle.group.silence_of(store) {
                    Some(silence) if silence < timing.election_timeout => false,
                    // This process was paused, not the other one.
                    Some(_) if now.since(active.resumed) < timing.election_timeout => false,
                    // It was replaced because it was silent.
                    _ if self.last_leader == Some(store) => true,
                    // A new leader gives the others time to answer once.
                    _ => now.since(active.since) >= timing.heartbeat_interval * 2,
                };
            if is_lost == active.lost.contains(&store) {
                continue;
            }
            active.controller.record(match is_lost {
                true => ControllerEvent::StoreLost(store),
                false => ControllerEvent::StoreFound(store),
            });
            let name = self.circles.node_name(store);
            match is_lost {
                true => {
                    active.lost.insert(store);
                    tracing::warn!(
                        node = name,
                        "a node with copies does not answer; the other copies go on"
                    );
                }
                false => {
                    active.lost.remove(&store);
                    tracing::info!(node = name, "a node with copies answers again");
                }
            }
        }
    }

    /// Passes the reports of members to the controller, and ends the epochs that cannot continue.
    async fn seal_reported(&self, active: &mut ActiveController) {
        let mut ended: Vec<(PartitionId, LeaderEpoch)> = Vec::new();
        loop {
            let reports = self.circle.inbox.take();
            if reports.is_empty() {
                break;
            }
            for report in reports {
                match report.event() {
                    Ok(event) => active.controller.record(event),
                    Err(partition) => ended.push(partition),
                }
            }
        }
        for partitions in ended.chunks(SEALED_PARTITIONS_MAX) {
            let command = TableCommand::SealPartitions { partitions: partitions.to_vec() };
            self.propose(command).await;
        }
    }

    /// Adds new partitions to the table. Removes deleted logs, and partitions that an operator has
    /// recovered. Returns false if that must be repeated.
    async fn follow_directory(&self, directory: &Directory) -> bool {
        let next_log = directory.next_log_number();
        let node = directory.node_of_store(self.circle.store);
        let here = node.into_iter().flat_map(|node| directory.partitions_of(node.number));
        // The other ones enter from their earlier nodes: see `moves`.
        let new = here.filter(|(_, placement)| placement.generation == 1);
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
        let enter = missing.into_iter().map(|partition| TableCommand::Enter {
            partition,
            generation: 1,
            epoch: self.circles.next_epoch(partition).unwrap_or(LeaderEpoch(1)),
            eligible: self.circle.stores.clone(),
        });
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
