//! Two nodes with copies of a partition. The tests decide which one serves it.

use super::{Leadership, Shen};
use crate::peers::{
    MessageBody, PeerResponseBody, PeerSendError, PeerService, PeerTransport, Peers,
};
use crate::test_node::TestMachine;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::{Request, Response};
use pyralog_behaviour::{Supervisor, SupervisorMessage, SupervisorSpec};
use pyralog_directory::{DirectoryCommand, PartitionAssignment};
use pyralog_env::RealClock;
use pyralog_log::{CommitterRequest, CommitterResponse};
use pyralog_model::{
    ApiError, BatchBuilder, BatchHeader, Durability, ErrorCode, LeaderEpoch, LogName, LogSettings,
    NodeName, NodeNumber, Offset, PartitionId, StoreId, split_produced_batches,
};
use pyralog_partition::{
    HighWatermark, LeaderState, PartitionRegistry, PartitionServices, ServedPartition, StoreHandle,
};
use ractor::{ActorCell, ActorRef, call_t};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

const HERE: StoreId = StoreId(1);
const OTHER: StoreId = StoreId(2);

/// How the other node treats requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    Up,
    Down,
    /// It executes requests, but the connection breaks before the response.
    Breaks,
    /// It does not respond, and the connection stays open.
    Frozen,
}

#[derive(Debug)]
struct OtherNode {
    service: Mutex<Option<PeerService>>,
    health: Mutex<Health>,
    requests: watch::Sender<u32>,
}

impl OtherNode {
    fn set(&self, health: Health) {
        *self.health.lock().unwrap() = health;
    }
}

#[derive(Debug)]
struct TestTransport(Arc<OtherNode>);

impl PeerTransport for TestTransport {
    fn send(
        &self,
        _: &str,
        request: Request<MessageBody>,
    ) -> BoxFuture<'static, Result<Response<PeerResponseBody>, PeerSendError>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move {
            let health = *node.health.lock().unwrap();
            node.requests.send_modify(|requests| *requests += 1);
            let service = node.service.lock().unwrap().clone().unwrap();
            match health {
                Health::Down => return Err(PeerSendError::NotSent("refused".to_owned())),
                Health::Frozen => std::future::pending().await,
                Health::Up | Health::Breaks => {}
            }
            let response = service.respond(request);
            if health == Health::Breaks {
                response.into_body().collect().await.unwrap();
                return Err(PeerSendError::Unknown("connection reset".to_owned()));
            }
            Ok(response.map(|body| body.map_err(|never| match never {}).boxed_unsync()))
        })
    }
}

struct Nodes {
    here: Shen,
    other: Shen,
    other_node: Arc<OtherNode>,
    /// Both nodes use the same store, so that their copies are always equal.
    store: StoreHandle,
    store_actor: ActorCell,
    tree: ActorRef<SupervisorMessage>,
    /// By the directory, this node leads it.
    led_here: PartitionId,
    /// By the directory, the other node leads it.
    led_there: PartitionId,
}

impl Nodes {
    async fn start() -> Nodes {
        let machine = TestMachine::new(5);
        let (((store_actor, _), store), obelisk) = (machine.start_store().await, &machine.obelisk);
        let (pharaoh, directory) = obelisk.member_client(Arc::new(machine.disk.clone()), HERE);
        let (spec, clock) = (SupervisorSpec::one_for_one(vec![directory]), RealClock::default());
        let (tree, _) =
            Supervisor::start("coordination", spec, Arc::new(clock), None).await.unwrap();
        let advertised = BTreeMap::from([("link".to_owned(), "other".to_owned())]);
        let name = NodeName("other".to_owned());
        let register = DirectoryCommand::RegisterNode { name, store: OTHER, advertised };
        obelisk.apply(register).unwrap();

        let other_node = Arc::new(OtherNode {
            service: Mutex::default(),
            health: Mutex::new(Health::Up),
            requests: watch::Sender::new(0),
        });
        let shen = |machine: &TestMachine| {
            let registry = PartitionRegistry::default();
            registry.set_store(store.clone());
            let peers = Peers::new(Arc::new(TestTransport(Arc::clone(&other_node))));
            machine.facade(pharaoh.clone(), registry).with_peers(peers)
        };
        let (here, other) = (shen(&machine), shen(&machine.next()));
        *other_node.service.lock().unwrap() = Some(PeerService::new(&other));

        let number = |store| obelisk.directory().nodes().find(|n| n.store == store).unwrap().number;
        let nodes: [NodeNumber; 2] = [HERE, OTHER].map(number);
        let create = |name: &str, nodes: [NodeNumber; 2]| {
            let name = LogName::for_user(name).unwrap();
            let create = DirectoryCommand::CreatePlacedLog {
                assignment: PartitionAssignment::Explicit(vec![nodes.to_vec()]),
                name: name.clone(),
                partitions: 1,
                replication_factor: 2,
                settings: LogSettings::default(),
                internal: false,
                schema: None,
            };
            obelisk.apply(create).unwrap();
            PartitionId::new(obelisk.directory().log(&name).unwrap().number.0, 0)
        };
        let led_here = create("here", nodes);
        let led_there = create("there", [nodes[1], nodes[0]]);
        let mut directory = here.view().watch_directory();
        directory.wait_for(|now| now.log_by_number(led_there.log).is_some()).await.unwrap();
        Nodes { here, other, other_node, store, store_actor, tree, led_here, led_there }
    }

    /// Lets a node lead a partition.
    async fn serve(&self, shen: &Shen, id: PartitionId) -> Arc<ServedPartition> {
        let log = self.store.create_partition(id, Durability::Fsync).await.unwrap();
        let open = CommitterRequest::Open(Arc::clone(&log));
        let CommitterResponse::Opened(opened) = self.store.submit(open).await.unwrap() else {
            panic!("the partition is not opened");
        };
        let (name, services) = (LogName::for_user("any").unwrap(), PartitionServices::default());
        let store = self.store.clone();
        let state = LeaderState {
            opened,
            epoch: LeaderEpoch(opened.last_epoch.0 + 1),
            durable: Arc::new(HighWatermark::new(opened.end)),
            committed: None,
            in_sync: 1,
        };
        let served = Arc::new(ServedPartition::new(name, log, store, services, state));
        shen.view().registry.insert(id, Arc::clone(&served));
        served
    }

    async fn stop(self) {
        call_t!(self.tree, SupervisorMessage::Shutdown, 20_000).unwrap();
        self.store_actor.kill();
    }
}

fn batch(value: &[u8]) -> Vec<(BatchHeader, Bytes)> {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, Some(value), &[]);
    split_produced_batches(builder.finish().unwrap()).unwrap()
}

async fn append(shen: &Shen, id: PartitionId) -> Result<Offset, ApiError> {
    Ok(shen.records().append(id, batch(b"x")).await?.await?.base_offset)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn reads_are_repeated_at_the_next_leader() {
    let nodes = Nodes::start().await;
    let (id, client) = (nodes.led_there, nodes.here.for_all_nodes());
    nodes.serve(&nodes.other, id).await;
    assert_eq!(append(&client, id).await, Ok(Offset(0)));
    for health in [Health::Down, Health::Frozen] {
        nodes.other_node.set(health);
        let mut requests = nodes.other_node.requests.subscribe();
        let shen = client.clone();
        let reads = tokio::spawn(async move {
            let read = async { shen.records().read(id, Offset(0), 1 << 20).await };
            let offsets = async { shen.records().offsets(&[id]).await.remove(0) };
            tokio::join!(read, offsets)
        });
        requests.changed().await.unwrap();
        let served = nodes.serve(&nodes.here, id).await;
        let (read, offsets) = reads.await.unwrap();
        assert_eq!(read.unwrap().batches.len(), 1, "{health:?}");
        assert_eq!(offsets.unwrap().high, Offset(1), "{health:?}");
        nodes.here.view().registry.remove(id, &served);
    }
    let plain = nodes.here.records().read(id, Offset(0), 1).await.unwrap_err();
    assert_eq!(plain.code, ErrorCode::Elsewhere, "Kafka clients find the leader themselves");
    nodes.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_append_is_repeated_only_if_it_was_not_executed() {
    let nodes = Nodes::start().await;
    let (id, client) = (nodes.led_there, nodes.here.for_all_nodes());
    nodes.serve(&nodes.other, id).await;
    nodes.other_node.set(Health::Breaks);
    assert_eq!(append(&client, id).await.unwrap_err().code, ErrorCode::Timeout);
    assert_eq!(nodes.other.records().watermarks(id).unwrap().high, Offset(1), "it was stored once");

    nodes.other_node.set(Health::Down);
    let mut requests = nodes.other_node.requests.subscribe();
    let appending = tokio::spawn(async move { append(&client, id).await });
    requests.changed().await.unwrap();
    nodes.serve(&nodes.here, id).await;
    assert_eq!(appending.await.unwrap(), Ok(Offset(1)));
    assert_eq!(nodes.here.records().watermarks(id).unwrap().high, Offset(2));
    nodes.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_leadership_ends_for_good() {
    let nodes = Nodes::start().await;
    let (id, shen) = (nodes.led_here, &nodes.here);
    assert!(shen.records().leadership(id).is_err());
    let waiting = tokio::spawn({
        let shen = shen.clone();
        async move { shen.records().wait_until_led(id).await }
    });
    let served = nodes.serve(shen, id).await;
    let first: Leadership = waiting.await.unwrap();
    shen.records().append_under(&first, batch(b"x")).await.unwrap().await.unwrap();
    assert!(first.is_current());
    shen.view().registry.remove(id, &served);
    first.ended().await;
    drop(served);
    nodes.serve(shen, id).await;
    assert!(!first.is_current() && shen.records().leadership(id).unwrap().is_current());
    let refused = shen.records().append_under(&first, batch(b"x")).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Elsewhere);
    assert_eq!(shen.records().watermarks(id).unwrap().high, Offset(1));
    nodes.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_offset_is_denied_only_by_the_leader() {
    let nodes = Nodes::start().await;
    let (id, shen) = (nodes.led_here, &nodes.here);
    assert!(shen.records().may_have_offset(id, Offset(9)).await, "it does not lead the partition");
    let served = nodes.serve(shen, id).await;
    assert!(!shen.records().may_have_offset(id, Offset(9)).await);
    append(shen, id).await.unwrap();
    served.log.set_replicated(Offset::ZERO);
    assert!(shen.records().may_have_offset(id, Offset(1)).await, "the record is not committed yet");
    assert!(!shen.records().may_have_offset(id, Offset(2)).await);
    nodes.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn followed_partitions_go_on_when_the_leader_changes() {
    let nodes = Nodes::start().await;
    let id = nodes.led_there;
    let served = nodes.serve(&nodes.here, id).await;
    let watched = nodes.here.for_all_nodes().records().watch_all(&[(id, Offset(0))]);
    let mut high_watermark = watched.unwrap().remove(0);
    let mut wait_for = async |end| {
        let seen = high_watermark.wait_for(|high| *high == end);
        tokio::time::timeout(Duration::from_secs(10), seen).await.unwrap().unwrap();
    };
    append(&nodes.here, id).await.unwrap();
    wait_for(Offset(1)).await;
    nodes.here.view().registry.remove(id, &served);
    nodes.serve(&nodes.other, id).await;
    append(&nodes.other, id).await.unwrap();
    wait_for(Offset(2)).await;
    nodes.stop().await;
}
