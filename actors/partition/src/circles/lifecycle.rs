//! Which circles a store needs, and their start and stop.

use super::controller::ControllerTask;
use super::links::CircleTransport;
use super::moves::MovesTask;
use super::table::CircleMachine;
use super::watchdog::WatchedTransport;
use super::{Circle, Circles, CirclesArguments, assignments, stores_of_nodes};
use pyralog_behaviour::{ChildSpec, RestartIntensity, SupervisorSpec};
use pyralog_consensus::{RaftReplicaArguments, replica_child};
use pyralog_directory::Directory;
use pyralog_disk::{RaftLogError, RaftLogs};
use pyralog_model::{NodeNumber, StoreId};
use pyralog_ouroboros::CircleNumber;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};

/// The circles in which the directory gives this store a vote, each with the stores of its replicas.
pub(crate) fn circles_of(
    directory: &Directory,
    store: StoreId,
) -> BTreeMap<CircleNumber, Vec<StoreId>> {
    let Some(node) = directory.node_of_store(store).map(|node| node.number) else {
        return BTreeMap::new();
    };
    let placed = directory.partitions_of(node).map(|(_, placement)| &placement.replicas[..]);
    let earlier = directory.moves().map(|(_, change)| change.earlier_nodes());
    let mut sets: BTreeSet<&[NodeNumber]> = placed.chain(earlier).collect();
    sets.retain(|nodes| nodes.len() > 1 && nodes.contains(&node));
    let witnessed =
        directory.witnessed_by(node).map(|pair| stores_of_nodes(directory, pair.nodes()));
    let all = sets.into_iter().map(|nodes| stores_of_nodes(directory, nodes)).chain(witnessed);
    all.map(|stores| (CircleNumber::of(&stores), stores)).collect()
}

/// The id of a circle below its supervisor.
pub(crate) fn circle_child_id(number: CircleNumber) -> String {
    format!("{:016x}", number.0)
}

impl Circles {
    /// The child that runs the circle of these stores.
    ///
    /// # Errors
    /// The file for the Raft groups cannot be opened.
    pub(crate) async fn circle_child(&self, stores: &[StoreId]) -> Result<ChildSpec, RaftLogError> {
        let logs = self.0.logs.get_or_try_init(|| self.open_logs()).await?.clone();
        let mut circles = self.0.circles.write().unwrap_or_else(PoisonError::into_inner);
        let number = CircleNumber::of(stores);
        let new = || Arc::new(Circle::new(stores, self.0.store, self.0.links.clone(), self.now()));
        let circle = circles
            .entry(number)
            .or_insert_with(|| self.stopped().remove(&number).unwrap_or_else(new));
        let circle = Arc::clone(circle);
        Ok(self.child_of(circle, logs))
    }

    async fn open_logs(&self) -> Result<RaftLogs, RaftLogError> {
        let CirclesArguments { disk, file, health, .. } = self.0.arguments.clone();
        let opened = tokio::task::spawn_blocking(move || RaftLogs::start(disk, &file, health));
        opened.await.map_err(|error| RaftLogError::Failed(error.to_string()))?
    }

    fn child_of(&self, circle: Arc<Circle>, logs: RaftLogs) -> ChildSpec {
        let CirclesArguments { clock, health, timing, .. } = self.0.arguments.clone();
        let (latest, group, number) = (circle.table.clone(), circle.group.clone(), circle.number);
        let transport = CircleTransport { links: self.0.links.clone(), circle: number };
        let replica = replica_child(RaftReplicaArguments {
            group: circle.group.clone(),
            me: circle.me(),
            logs,
            state_machine: Arc::new(move || {
                latest.follow_discards(group.discards());
                Box::new(CircleMachine::new(latest.clone()))
            }),
            transport: Arc::new(WatchedTransport { circles: self.clone(), transport }),
            timing,
            initial_state: Arc::new(|| Ok(None)),
            clock,
            health,
        });
        let (circles, of_task) = (self.clone(), Arc::clone(&circle));
        let controller = ChildSpec::task("controller", "controller", move |context| {
            let (circles, circle) = (circles.clone(), Arc::clone(&of_task));
            Ok(ControllerTask::new(circles, circle, context.vitals()).run())
        });
        let (circles, of_task) = (self.clone(), Arc::clone(&circle));
        let roles = ChildSpec::task("roles", "roles", move |_| {
            Ok(assignments::assign_roles(circles.clone(), Arc::clone(&of_task)))
        });
        let (circles, of_task) = (self.clone(), Arc::clone(&circle));
        let reports = ChildSpec::task("reports", "reports", move |_| {
            Ok(assignments::send_reports(circles.clone(), Arc::clone(&of_task)))
        });
        let (circles, of_task) = (self.clone(), Arc::clone(&circle));
        let moves = ChildSpec::task("moves", "moves", move |context| {
            let (circles, circle) = (circles.clone(), Arc::clone(&of_task));
            Ok(MovesTask { circles, circle, vitals: context.vitals() }.run())
        });
        let (circles, of_task) = (self.clone(), Arc::clone(&circle));
        let leases = ChildSpec::task("leases", "leases", move |_| {
            Ok(circles.clone().renew_leases(Arc::clone(&of_task)))
        });
        let mut children = vec![replica, controller, moves, leases, roles, reports];
        let circles = self.clone();
        children.extend((circle.stores.len() == 2).then(|| {
            ChildSpec::task("witness", "witness", move |_| {
                Ok(circles.clone().keep_witness(Arc::clone(&circle)))
            })
        }));
        ChildSpec::supervisor(circle_child_id(number), move |_| {
            SupervisorSpec::one_for_one(children.clone()).intensity(RestartIntensity::unlimited())
        })
    }

    /// The circles that were started and not stopped since.
    pub(crate) fn started(&self) -> Vec<CircleNumber> {
        self.0.circles.read().unwrap_or_else(PoisonError::into_inner).keys().copied().collect()
    }

    /// The child of this circle has ended. Its Raft state stays on the disk, because the same stores
    /// can form it again.
    pub(crate) fn set_stopped(&self, number: CircleNumber) {
        let directory = self.hub().directory();
        let mut circles = self.0.circles.write().unwrap_or_else(PoisonError::into_inner);
        let mut stopped = self.stopped();
        if let Some(circle) = circles.remove(&number) {
            circle.outbox.clear();
            stopped.insert(number, circle);
        }
        let is_listed = |store: &StoreId| directory.node_of_store(*store).is_some();
        stopped.retain(|_, circle| circle.stores.iter().all(is_listed));
        self.0.leaders_changed.send_replace(());
    }

    pub(super) fn stopped(&self) -> MutexGuard<'_, BTreeMap<CircleNumber, Arc<Circle>>> {
        self.0.stopped.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
