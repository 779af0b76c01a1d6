//! Circles: the sets of stores that hold the same partitions.
//!
//! ```text
//!   directory ─▶ reconciler ─▶ a circle for each set of stores
//!                               ├─ replica      Raft group that replicates the configuration table
//!                               ├─ controller   decides about epochs while this node leads the group
//!                               ├─ moves        brings partitions from and to other circles
//!                               ├─ leases       confirms that this node still leads its partitions
//!                               ├─ witness      gives a circle of two stores a third vote
//!                               ├─ roles        tells the partitions of this node what the table says
//!                               └─ reports      sends their reports to the controller
//! ```
//!
//! The protocol is that of `pyralog_ouroboros`. A circle is not stored anywhere: it follows from the
//! placements in the directory, and its number from its stores. It is stopped when the directory no
//! longer names it.

mod admission;
mod arrival;
mod assignments;
mod calls;
mod circle;
mod controller;
mod crashes;
mod hand_over;
mod idle;
mod leaders;
mod leases;
mod lifecycle;
mod links;
mod lost_disk;
mod moves;
mod obstacles;
mod patience;
mod rebuild;
mod reports;
mod restore;
mod restore_file;
mod table;
mod watchdog;
mod witness;

pub use crashes::CrashEnds;
pub use idle::SMALL_CLUSTER_PYRAMIDS;
pub use leaders::PartitionLeader;
pub(crate) use lifecycle::{circle_child_id, circles_of};
pub(crate) use links::link_endpoint;
pub use lost_disk::LostReplicas;
pub(crate) use obstacles::ReplicaObstacle;
pub(crate) use rebuild::RebuildCause;
pub(crate) use reports::Report;
pub use restore_file::mark_restored;

use crate::min_in_sync::min_in_sync;
use crate::partition::PartitionMessage;
use crate::registry::PartitionRegistry;
use crate::replication::ReplicaEvent;
use calls::{
    CallKind, KnowledgeRequest, LeaseGrant, LeaseRequest, OrdersRequest, RaftMessage,
    ReportsRequest, respond, split_call,
};
use circle::Circle;
use leaders::OtherCircles;
use links::StoreLinks;
use patience::Patience;
use pyralog_cluster::{CallServiceId, LinkService, Links, NodeMessage, ServiceFuture};
use pyralog_consensus::ElectionTiming;
use pyralog_directory::Directory;
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_env::{Clock, Disk, MonotonicTime};
use pyralog_model::{BootNumber, LeaderEpoch, NodeNumber, PartitionId, StoreId};
use pyralog_ouroboros::{
    Assignment, CatchUp, CircleNumber, ConfigurationTable, MemberEvent, MemberIncarnation,
    PartitionPlacement, PartitionRow,
};
use pyralog_pharaoh::{DirectoryHub, Pharaoh};
use ractor::ActorRef;
use reports::MemberReport;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use table::TableChanges;
use tokio::sync::{OnceCell, watch};

/// How long a call with reports or orders may take.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);

/// What the circles of a node need.
#[derive(Clone)]
pub struct CirclesArguments {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The file for the Raft groups of this node's circles. It is created with the first circle.
    pub file: PathBuf,
    /// The node has not crashed since it had this boot number on its links. 0 if it has never crashed.
    pub intact_since: BootNumber,
    /// Whether the data directory can be written.
    pub health: HealthLatch,
    /// The links to other nodes.
    pub links: Links,
    /// The client of the Obelisks, with this node's copy of the directory.
    pub pharaoh: Pharaoh,
    /// How soon a silent node is replaced.
    pub timing: ElectionTiming,
    /// A cluster with more Pyramids sends fewer heartbeats while it is idle.
    pub small_cluster_pyramids: usize,
    /// The partitions of this node.
    pub registry: PartitionRegistry,
}

/// The handle on all circles. Clones share it. It outlives the actors.
#[derive(Clone)]
pub struct Circles(Arc<SharedCircles>);

struct SharedCircles {
    arguments: CirclesArguments,
    store: StoreId,
    links: StoreLinks,
    logs: OnceCell<RaftLogs>,
    circles: RwLock<BTreeMap<CircleNumber, Arc<Circle>>>,
    /// A circle that starts again must not act on an older table than before, so its table is kept.
    stopped: Mutex<BTreeMap<CircleNumber, Arc<Circle>>>,
    /// Notified when the answers about the leaders of this node's circles may have changed.
    leaders_changed: watch::Sender<()>,
    /// The partitions of this node. While this is locked, none of them gets another role.
    members: Mutex<HashMap<PartitionId, CircleMember>>,
    others: OtherCircles,
    /// The number of the last member. The committer counts its generations anew when only the store
    /// restarts.
    last_incarnation: AtomicU64,
    /// This node is about to stop.
    is_leaving: AtomicBool,
    patience: Mutex<Patience>,
    restore: restore::Restore,
    crashes: crashes::Crashes,
    rebuilds: rebuild::Rebuilds,
    obstacles: Mutex<HashMap<PartitionId, ReplicaObstacle>>,
    lease_renewed: watch::Sender<()>,
    /// The disk hung at the last check.
    did_disk_hang: AtomicBool,
    /// When the last pause of this process ended.
    resumed_at: Mutex<Option<MonotonicTime>>,
}

/// The actor of a partition that has several copies.
pub(crate) struct CircleMember {
    pub(crate) actor: ActorRef<PartitionMessage>,
    pub(crate) incarnation: MemberIncarnation,
    /// The highest epoch that this node has used for the partition.
    pub(crate) last_epoch: LeaderEpoch,
    /// The actor ignores rows of earlier placements. See [`first_generation`].
    pub(crate) first_generation: u64,
}

impl std::fmt::Debug for Circles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Circles").field("store", &self.0.store).finish_non_exhaustive()
    }
}

impl Circles {
    /// The handle of a node. Offers its service to other nodes.
    pub fn new(arguments: CirclesArguments) -> Circles {
        let store = arguments.links.identity().get().store;
        let links = StoreLinks::new(arguments.links.clone(), arguments.pharaoh.hub().clone());
        let circles = Circles(Arc::new(SharedCircles {
            store,
            links,
            logs: OnceCell::new(),
            circles: RwLock::default(),
            stopped: Mutex::default(),
            leaders_changed: watch::Sender::new(()),
            members: Mutex::default(),
            others: OtherCircles::default(),
            last_incarnation: AtomicU64::new(0),
            is_leaving: AtomicBool::new(false),
            patience: Mutex::new(Patience::new(arguments.timing.election_timeout)),
            restore: restore::Restore::default(),
            crashes: crashes::Crashes::default(),
            rebuilds: rebuild::Rebuilds::default(),
            obstacles: Mutex::default(),
            lease_renewed: watch::Sender::new(()),
            did_disk_hang: AtomicBool::new(false),
            resumed_at: Mutex::default(),
            arguments,
        }));
        let (links, answering) = (&circles.0.arguments.links, circles.clone());
        links.serve(CallServiceId::Circles, Arc::new(CircleService(circles.clone())));
        links.answer(move |request| answering.clone().answer_all_leaders(request));
        circles
    }

    fn circle(&self, number: CircleNumber) -> Option<Arc<Circle>> {
        let circles = self.0.circles.read().unwrap_or_else(PoisonError::into_inner);
        circles.get(&number).cloned()
    }

    /// The circle of this node by whose table a partition acts. While a partition moves, two circles
    /// have it, and the later placement counts.
    fn acting_circle(&self, partition: PartitionId) -> Option<Arc<Circle>> {
        let circles = self.0.circles.read().unwrap_or_else(PoisonError::into_inner);
        let generation = |circle: &Arc<Circle>| {
            circle.table.read(|table| table.row(partition).map(|row| row.generation))
        };
        let own = circles.values().filter(|circle| !circle.is_witness());
        let known = own.filter_map(|circle| Some((generation(circle)?, circle)));
        known.max_by_key(|(generation, _)| *generation).map(|(_, circle)| Arc::clone(circle))
    }

    /// The leader of a partition with copies on these stores. `None` if this node does not know it.
    pub fn leadership(
        &self,
        partition: PartitionId,
        stores: &[StoreId],
    ) -> Option<PartitionLeader> {
        if !stores.contains(&self.0.store) {
            return self.leadership_elsewhere(partition, stores);
        }
        let circle = self.circle(CircleNumber::of(stores))?;
        let mut leadership = circle.table.read(|table| {
            let row = table.row(partition).filter(|row| row.left.is_none())?;
            Some(PartitionLeader::of(row))
        })?;
        if circle.is_isolated() {
            leadership.leader = None;
            // The table stands still. A client may ask only this node for the next leader.
            let current =
                self.disk_hang().and_then(|_| self.leadership_elsewhere(partition, stores));
            return current
                .filter(|current| current.leader != Some(self.0.store))
                .or(Some(leadership));
        }
        Some(leadership)
    }
}

/// The partitions of this node.
impl Circles {
    /// From now on the actor gets the roles of the partition. A partition that restarts joins again.
    pub(crate) fn join(&self, id: PartitionId, member: CircleMember) {
        let mut members = self.members();
        self.assign(id, &member);
        members.insert(id, member);
    }

    /// The actor gets no further roles.
    pub(crate) fn leave(&self, id: PartitionId, actor: &ActorRef<PartitionMessage>) {
        let mut members = self.members();
        if members.get(&id).is_some_and(|present| present.actor.get_id() == actor.get_id()) {
            members.remove(&id);
        }
    }

    /// Sends a report to the controller of the partition.
    pub(crate) fn report(&self, partition: PartitionId, mut report: Report) {
        if let Report::Sealed(sealed) = &mut report {
            sealed.has_crashed = self.has_crashed_since_in_sync(partition);
        }
        if let Some(circle) = self.acting_circle(partition) {
            circle.outbox.extend([MemberReport { partition, from: self.0.store, report }]);
        }
    }

    /// True if the circle of a partition has had a majority since this node started. Otherwise its table
    /// says nothing about the time in which this node was down.
    pub fn knows_this_start(&self, partition: PartitionId) -> bool {
        let has_booted = |table: &ConfigurationTable| table.has_booted(self.0.store, self.boot());
        self.acting_circle(partition).is_some_and(|circle| circle.table.read(has_booted))
    }

    /// Sends the roles that have changed.
    fn assign_changed(&self, circle: &Circle) {
        let members = self.members();
        let changes = circle.table.take_changes();
        let changed = match &changes {
            TableChanges::All => members.len(),
            TableChanges::Some(partitions) if partitions.is_empty() => return,
            TableChanges::Some(partitions) => partitions.len(),
        };
        self.lock_patience().add_changes(self.now(), changed);
        match changes {
            TableChanges::All => members.iter().for_each(|(id, member)| self.assign(*id, member)),
            TableChanges::Some(partitions) => {
                let present = partitions.iter().filter_map(|id| Some((id, members.get(id)?)));
                present.for_each(|(id, member)| self.assign(*id, member));
            }
        }
        drop(members);
        self.0.leaders_changed.send_replace(());
        self.registry().notify();
    }

    fn assign(&self, id: PartitionId, member: &CircleMember) {
        let circles = self.0.circles.read().unwrap_or_else(PoisonError::into_inner);
        let role = |circle: &Arc<Circle>| {
            circle.table.read(|table| {
                let assignment = table.assignment(id, self.0.store, member.incarnation)?;
                let row = table.row(id).filter(|row| row.generation >= member.first_generation)?;
                Some((
                    row.generation,
                    assignment,
                    row.is_left_by(self.0.store),
                    circle.is_isolated(),
                ))
            })
        };
        let own = || circles.values().filter(|circle| !circle.is_witness());
        let latest = own().filter_map(role).max_by_key(|(generation, ..)| *generation);
        let (generation, assignment, is_left, is_isolated) =
            latest.unwrap_or((0, Assignment::Idle, false, false));
        for circle in own() {
            let in_use = |row: &PartitionRow| row.left.is_none().then_some(row.generation);
            let earlier = circle.table.read(|table| table.row(id).and_then(in_use));
            if let Some(earlier) = earlier.filter(|earlier| *earlier < generation) {
                circle.leases.add_moved_on(id, earlier);
            }
        }
        // The actor may have heard this last from another circle.
        let _ = member.actor.cast(PartitionMessage::Replicate(ReplicaEvent::Isolated(is_isolated)));
        if is_left {
            let _ = member.actor.cast(PartitionMessage::Replicate(ReplicaEvent::LeftOut));
        }
        let event = ReplicaEvent::Member(MemberEvent::Assigned(assignment));
        // The actor may have ended.
        let _ = member.actor.cast(PartitionMessage::Replicate(event));
    }

    /// Sends an event to all partitions of this node whose next epoch is being prepared.
    fn for_each_sealing(&self, circle: &Circle, event: impl Fn() -> ReplicaEvent) {
        let sealing = circle.table.read(|table| {
            let sealing = table.rows().filter(|(_, row)| row.is_sealing);
            sealing.map(|(id, _)| id).collect::<Vec<PartitionId>>()
        });
        let members = self.members();
        for member in sealing.iter().filter_map(|id| members.get(id)) {
            let _ = member.actor.cast(PartitionMessage::Replicate(event()));
        }
    }

    /// Tells all partitions of the circle whether this node has lost the other ones.
    fn set_isolated(&self, circle: &Circle, is_isolated: bool) {
        if circle.set_isolated(is_isolated) == is_isolated {
            return;
        }
        let members = self.members();
        for (id, member) in members.iter() {
            if self.acting_circle(*id).is_some_and(|acting| acting.number == circle.number) {
                let event = ReplicaEvent::Isolated(is_isolated);
                let _ = member.actor.cast(PartitionMessage::Replicate(event));
            }
        }
        drop(members);
        self.0.leaders_changed.send_replace(());
        self.registry().notify();
    }

    /// The epoch after all those that this node has used for a partition. `None` while its actor does
    /// not run.
    fn next_epoch(&self, partition: PartitionId) -> Option<LeaderEpoch> {
        let members = self.members();
        members.get(&partition).map(|member| LeaderEpoch(member.last_epoch.0 + 1))
    }

    fn members(&self) -> MutexGuard<'_, HashMap<PartitionId, CircleMember>> {
        self.0.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Calls to other nodes, and what the modules below need.
impl Circles {
    async fn send_reports(
        &self,
        circle: &Circle,
        leader: StoreId,
        reports: &[MemberReport],
    ) -> bool {
        let (request, timeout) = (ReportsRequest(reports.to_vec()), CALL_TIMEOUT + self.patience());
        self.0.links.call(leader, circle.number, request, timeout).await.unwrap_or(false)
    }

    async fn send_orders(&self, circle: &Circle, to: StoreId, orders: Vec<(PartitionId, CatchUp)>) {
        if to == self.0.store {
            return self.receive_orders(orders);
        }
        // The controller goes on without a learner that does not answer.
        let _ = self.0.links.call(to, circle.number, OrdersRequest(orders), CALL_TIMEOUT).await;
    }

    fn receive_orders(&self, orders: Vec<(PartitionId, CatchUp)>) {
        let members = self.members();
        for (id, order) in orders {
            if let Some(member) = members.get(&id) {
                let event = ReplicaEvent::Member(MemberEvent::CatchUp(order));
                let _ = member.actor.cast(PartitionMessage::Replicate(event));
            }
        }
    }

    fn node_name(&self, store: StoreId) -> String {
        let directory = self.hub().directory();
        let node = directory.node_of_store(store);
        node.map_or_else(|| store.to_string(), |node| node.name.0.clone())
    }

    fn connection(&self, store: StoreId) -> watch::Receiver<bool> {
        self.0.links.connection(store)
    }

    /// How soon a silent node is replaced.
    pub(crate) fn timing(&self) -> ElectionTiming {
        self.0.arguments.timing
    }

    /// The time that is added to the limits for other nodes at present.
    pub(crate) fn patience(&self) -> Duration {
        self.lock_patience().get(self.now())
    }

    fn lock_patience(&self) -> MutexGuard<'_, Patience> {
        self.0.patience.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if a pause of this process has ended within this time.
    pub fn was_paused_within(&self, time: Duration) -> bool {
        self.lock_resumed_at().is_some_and(|at| self.now().since(at) < time)
    }

    fn lock_resumed_at(&self) -> MutexGuard<'_, Option<MonotonicTime>> {
        self.0.resumed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The time by the clock of the leases.
    pub fn now(&self) -> MonotonicTime {
        self.0.arguments.clock.monotonic()
    }

    /// The time until the next multiple of `interval`, at which the timers of all circles fire.
    fn until_next_tick(&self, interval: Duration) -> Duration {
        let now = self.now();
        (now + interval).round_down(interval).since(now)
    }

    /// A new run of a partition in this store.
    pub(crate) fn new_incarnation(&self) -> MemberIncarnation {
        let generation = self.0.last_incarnation.fetch_add(1, Ordering::AcqRel) + 1;
        MemberIncarnation { boot: self.boot(), generation }
    }

    /// Identifies this run of the node.
    pub(crate) fn boot(&self) -> BootNumber {
        let own = self.0.arguments.links.identity().get().boot;
        BootNumber(own.0.saturating_add(self.restore_state().skipped_boots))
    }

    pub(crate) fn hub(&self) -> &DirectoryHub {
        self.0.arguments.pharaoh.hub()
    }

    fn pharaoh(&self) -> &Pharaoh {
        &self.0.arguments.pharaoh
    }

    pub(crate) fn registry(&self) -> &PartitionRegistry {
        &self.0.arguments.registry
    }

    fn links(&self) -> &StoreLinks {
        &self.0.links
    }

    fn others(&self) -> &OtherCircles {
        &self.0.others
    }
}

/// The file for the Raft groups of all circles, in the folder of a Pyramid.
pub fn groups_file(pyramid: &Path) -> PathBuf {
    pyramid.join("groups.redb")
}

/// The stores of all copies of a partition, in the order of the directory.
pub fn stores_of(directory: &Directory, partition: PartitionId) -> Vec<StoreId> {
    let replicas = directory.placement(partition).map(|placement| placement.replicas.as_slice());
    stores_of_nodes(directory, replicas.unwrap_or_default())
}

/// The stores from which the present ones are taking the partition over.
pub fn earlier_stores_of(directory: &Directory, partition: PartitionId) -> Vec<StoreId> {
    let change = directory.partition_move(partition);
    change.map(|change| stores_of_nodes(directory, change.earlier_nodes())).unwrap_or_default()
}

/// The partitions that the directory places on a node, and those that are leaving it.
pub(crate) fn partitions_on(directory: &Directory, node: NodeNumber) -> BTreeSet<PartitionId> {
    let leaving = directory.moves().filter(|(_, change)| change.earlier_nodes().contains(&node));
    let here = directory.partitions_of(node).map(|(id, _)| id);
    here.chain(leaving.map(|(id, _)| id)).collect()
}

/// True if a circle decides about the partition. A partition with one copy that does not move needs none.
pub fn is_replicated(directory: &Directory, partition: PartitionId) -> bool {
    let copies = directory.placement(partition).map_or(0, |placement| placement.replicas.len());
    copies > 1 || directory.partition_move(partition).is_some()
}

/// The earliest placement generation whose row can decide about a partition. That is the present one,
/// unless the partition is leaving another circle.
pub(crate) fn first_generation(directory: &Directory, partition: PartitionId) -> u64 {
    let present = directory.placement(partition).map_or(0, |placement| placement.generation);
    let change = directory.partition_move(partition);
    let is_leaving = change.is_some_and(|change| change.earlier_nodes().len() > 1);
    present.saturating_sub(u64::from(is_leaving))
}

fn stores_of_nodes(directory: &Directory, nodes: &[NodeNumber]) -> Vec<StoreId> {
    nodes.iter().filter_map(|node| Some(directory.node(*node)?.store)).collect()
}

/// What the directory wants for a partition.
fn partition_placement(directory: &Directory, partition: PartitionId) -> PartitionPlacement {
    let preferred = stores_of(directory, partition);
    let min_in_sync = u8::try_from(min_in_sync(directory, partition)).unwrap_or(u8::MAX);
    PartitionPlacement { preferred, min_in_sync }
}

/// Answers calls of other nodes.
struct CircleService(Circles);

impl LinkService for CircleService {
    fn call(&self, body: Vec<u8>) -> ServiceFuture {
        let circles = self.0.clone();
        Box::pin(async move { circles.answer(&body).await.unwrap_or_default() })
    }
}

impl Circles {
    /// `None` if this node is not part of the circle, or the call is invalid.
    async fn answer(&self, call: &[u8]) -> Option<Vec<u8>> {
        let (number, kind, request) = split_call(call)?;
        let Some(circle) = &self.circle(number) else {
            return (kind == CallKind::Lease).then(|| LeaseGrant::Refused.encode());
        };
        match kind {
            CallKind::Raft if self.disk_hang().is_some() => None,
            CallKind::Raft => {
                let receive = |RaftMessage(message)| async move {
                    Some(RaftMessage(circle.group.receive(message).await))
                };
                respond(request, receive).await
            }
            CallKind::Propose => {
                respond(request, |it| async move { Some(circle.receive_proposal(it).await) }).await
            }
            CallKind::Reports => {
                respond(request, |ReportsRequest(all)| ready(Some(circle.receive_reports(all))))
                    .await
            }
            CallKind::Orders => {
                let receive = |OrdersRequest(orders)| {
                    self.receive_orders(orders);
                    ready(Some(()))
                };
                respond(request, receive).await
            }
            CallKind::Leaders => respond(request, |it| self.answer_leaders(circle, it)).await,
            CallKind::Knowledge => {
                respond(request, |KnowledgeRequest| ready(self.answer_knowledge(circle))).await
            }
            CallKind::Lease => {
                let grant = LeaseRequest::decode(request).map(|it| self.grant_lease(circle, it));
                Some(grant.unwrap_or(LeaseGrant::Refused).encode())
            }
        }
    }
}
