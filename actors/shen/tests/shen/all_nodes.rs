//! Two nodes in one process. Each sends requests for partitions of the other one there.

use super::{TestNode, batch, eventually, machine};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::{Request, Response};
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::DirectoryCommand;
use pyralog_model::{
    ApiError, BatchBuilder, BatchHeader, ErrorCode, LeaderEpoch, LogName, LogSettings, NodeName,
    Offset, PartitionId, split_produced_batches,
};
use pyralog_shen::{
    FindKey, ForwardedRequest, ForwardedResponse, MessageBody, PeerResponseBody, PeerSendError,
    PeerService, PeerTransport, Peers, Shen,
};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PARTITIONS: u32 = 4;

/// How a node treats requests of others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    Up,
    /// It refuses connections.
    Down,
    /// It executes requests, but the connection breaks before the response.
    Breaks,
}

/// The connections between the nodes.
#[derive(Debug, Default)]
struct TestNetwork {
    nodes: Mutex<HashMap<String, (PeerService, Health)>>,
}

impl TestNetwork {
    fn set(&self, endpoint: &str, health: Health) {
        self.nodes.lock().unwrap().get_mut(endpoint).unwrap().1 = health;
    }
}

#[derive(Debug)]
struct TestTransport(Arc<TestNetwork>);

impl PeerTransport for TestTransport {
    fn send(
        &self,
        endpoint: &str,
        request: Request<MessageBody>,
    ) -> BoxFuture<'static, Result<Response<PeerResponseBody>, PeerSendError>> {
        let (service, health) = self.0.nodes.lock().unwrap()[endpoint].clone();
        Box::pin(async move {
            if health == Health::Down {
                return Err(PeerSendError::NotSent("connection refused".to_owned()));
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

/// Two nodes, and a log whose partitions are on both.
struct Cluster {
    nodes: [TestNode; 2],
    /// The façades for the partitions of all nodes.
    shens: [Shen; 2],
    network: Arc<TestNetwork>,
    log: u64,
}

impl Cluster {
    async fn start() -> Cluster {
        let first = machine();
        let obelisk = &first.obelisk;
        let network = Arc::new(TestNetwork::default());
        let mut nodes = Vec::new();
        for machine in [&first, &first.next()] {
            let (mut node, store) = (TestNode::start(machine).await, machine.store);
            node.shen = node.shen.with_peers(Peers::new(Arc::new(TestTransport(network.clone()))));
            let name = format!("node-{:x}", store.0);
            let service = (PeerService::new(&node.shen), Health::Up);
            network.nodes.lock().unwrap().insert(name.clone(), service);
            let advertised = BTreeMap::from([("link".to_owned(), name.clone())]);
            let name = NodeName(name);
            obelisk.apply(DirectoryCommand::RegisterNode { name, store, advertised }).unwrap();
            nodes.push(node);
        }
        let create = DirectoryCommand::CreateLog {
            name: LogName::for_user("spread").unwrap(),
            partitions: PARTITIONS,
            replication_factor: 1,
            settings: LogSettings { key_index: true, ..LogSettings::default() },
            internal: false,
        };
        obelisk.apply(create).unwrap();
        let nodes: [TestNode; 2] = nodes.try_into().ok().unwrap();
        let log = obelisk.directory().log(&LogName::for_user("spread").unwrap()).unwrap().number;
        let serves = |id| nodes.iter().any(|node| node.shen.records().watermarks(id).is_ok());
        eventually("all partitions are served", || {
            (0..PARTITIONS).all(|p| serves(PartitionId::new(log.0, p)))
        })
        .await;
        eventually("both know the log", || {
            nodes.iter().all(|node| node.shen.view().log("spread").is_some())
        })
        .await;
        let shens = [nodes[0].shen.for_all_nodes(), nodes[1].shen.for_all_nodes()];
        Cluster { nodes, shens, network, log: log.0 }
    }

    fn ids(&self) -> Vec<PartitionId> {
        (0..PARTITIONS).map(|partition| PartitionId::new(self.log, partition)).collect()
    }

    /// A partition of the node with this index.
    fn partition_of(&self, node: usize) -> PartitionId {
        let is_here = |id: &PartitionId| self.nodes[node].shen.records().watermarks(*id).is_ok();
        self.ids().into_iter().find(is_here).unwrap()
    }

    async fn stop(self) {
        for node in self.nodes {
            node.kill().await;
        }
    }
}

fn keyed(key: &str, value: &str, time: i64) -> Vec<(BatchHeader, Bytes)> {
    let mut builder = BatchBuilder::new();
    builder.push(time, Some(key.as_bytes()), Some(value.as_bytes()), &[("h", Some(b"1"))]);
    split_produced_batches(builder.finish().unwrap()).unwrap()
}

fn code<T>(result: Result<T, ApiError>) -> Option<ErrorCode> {
    result.err().map(|error| error.code)
}

async fn append(shen: &Shen, id: PartitionId, value: &[u8]) -> Result<Offset, ApiError> {
    Ok(shen.records().append(id, batch(value)).await?.await?.base_offset)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn every_node_gives_the_same_answers_for_all_partitions() {
    let cluster = Cluster::start().await;
    for id in cluster.ids() {
        for (time, shen) in (1..).zip(&cluster.shens) {
            let records = keyed("k", &format!("{time} in {}", id.partition.0), 10 * time);
            let appended = shen.records().append(id, records).await.unwrap().await.unwrap();
            assert_eq!(appended.base_offset, Offset(time as u64 - 1));
        }
        let plain = cluster.nodes.iter().map(|node| code(node.shen.records().watermarks(id)));
        assert_eq!(plain.filter(|code| *code == Some(ErrorCode::Elsewhere)).count(), 1);
    }
    let mut answers = Vec::new();
    for shen in &cluster.shens {
        let mut answer = Vec::new();
        for id in cluster.ids() {
            let read = shen.records().read(id, Offset(1), 1 << 20).await.unwrap();
            assert_eq!((read.batches.len(), read.watermarks.high), (1, Offset(2)));
            let at_time = shen.records().batch_at_time(id, 15).await.unwrap().unwrap();
            assert_eq!(at_time, read.batches[0]);
            let newest = shen.records().newest_batch(id).await.unwrap();
            let late = shen.records().batch_at_time(id, 21).await.unwrap();
            let epoch = shen.records().epoch_end(id, read.watermarks.epoch).await.unwrap();
            let future = shen.records().epoch_end(id, LeaderEpoch(99)).await.unwrap();
            let beyond = code(shen.records().read(id, Offset(3), 1).await);
            answer.push(format!("{read:?} {newest:?} {late:?} {epoch:?} {future:?} {beyond:?}"));
        }
        let log = shen.view().log("spread").unwrap();
        let mut find = FindKey {
            key: Bytes::from_static(b"k"),
            partition: None,
            before: None,
            records_max: 100,
            timeout: Duration::from_secs(10),
        };
        let found = shen.records().find_key(&log, &find).await.unwrap();
        assert_eq!(found.len(), 2 * PARTITIONS as usize);
        assert!(found.is_sorted_by_key(|found| -found.record.timestamp));
        let places = |found: &[pyralog_shen::FoundRecord]| {
            let mut all: Vec<_> = found.iter().map(|found| format!("{found:?}")).collect();
            all.sort();
            all
        };
        answer.extend(places(&found));
        find.partition = Some(3);
        find.before = Some(Offset(1));
        answer.extend(places(&shen.records().find_key(&log, &find).await.unwrap()));
        let views = shen.records().partitions(&cluster.ids()).await;
        let offsets = shen.records().offsets(&cluster.ids()).await;
        for (view, offsets) in views.into_iter().zip(offsets) {
            let view = view.unwrap();
            assert_eq!(view.watermarks, offsets.unwrap());
            answer.push(format!("{:?} {}", view.watermarks, view.sessions));
        }
        let missing = PartitionId::new(cluster.log, PARTITIONS);
        assert_eq!(
            code(shen.records().offsets(&[missing]).await.remove(0)),
            Some(ErrorCode::PartitionNotFound)
        );
        answers.push(answer);
    }
    assert_eq!(answers[0], answers[1]);
    let id = cluster.partition_of(1);
    assert_eq!(cluster.shens[0].records().delete_records(id, Offset(1)).await, Ok(Offset(1)));
    assert_eq!(cluster.nodes[1].shen.records().watermarks(id).unwrap().log_start, Offset(1));
    let deleted = cluster.shens[0].records().read(id, Offset(0), 1).await;
    assert_eq!(code(deleted), Some(ErrorCode::OffsetOutOfRange));
    cluster.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_reader_is_notified_of_records_on_another_node() {
    let cluster = Cluster::start().await;
    let ids = [cluster.partition_of(0), cluster.partition_of(1)];
    let mut watched = cluster.shens[0].records().watch_all(&ids.map(|id| (id, Offset(0)))).unwrap();
    for (id, high_watermark) in ids.into_iter().zip(&mut watched) {
        for end in 1..4 {
            append(&cluster.shens[1], id, b"x").await.unwrap();
            let seen = high_watermark.wait_for(|high| *high >= Offset(end));
            tokio::time::timeout(Duration::from_secs(10), seen).await.unwrap().unwrap();
        }
    }
    // The last request ends with an error, and no other one follows.
    cluster.network.set("node-2", Health::Down);
    append(&cluster.nodes[1].shen, ids[1], b"x").await.unwrap();
    let ended = async { while watched[1].changed().await.is_ok() {} };
    tokio::time::timeout(Duration::from_secs(10), ended).await.unwrap();
    cluster.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_dead_node_is_named_and_the_others_answer() {
    let cluster = Cluster::start().await;
    cluster.network.set("node-2", Health::Down);
    let (here, there) = (cluster.partition_of(0), cluster.partition_of(1));
    let shen = &cluster.shens[0];
    let failed = append(shen, there, b"x").await.unwrap_err();
    assert_eq!(failed.code, ErrorCode::Unavailable);
    assert!(failed.message.contains("node 'node-2'"), "{failed}");
    let offsets = shen.records().offsets(&[there, here]).await;
    assert_eq!(offsets[0].as_ref().unwrap_err().code, ErrorCode::Unavailable);
    assert_eq!(offsets[1].as_ref().unwrap().high, Offset(0));
    let log = shen.view().log("spread").unwrap();
    let find = FindKey {
        key: Bytes::from_static(b"k"),
        partition: None,
        before: None,
        records_max: 1,
        timeout: Duration::from_secs(10),
    };
    assert_eq!(code(shen.records().find_key(&log, &find).await), Some(ErrorCode::Unavailable));
    cluster.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_append_with_unknown_outcome_is_not_repeated() {
    let cluster = Cluster::start().await;
    cluster.network.set("node-2", Health::Breaks);
    let id = cluster.partition_of(1);
    let unknown = append(&cluster.shens[0], id, b"once").await.unwrap_err();
    assert_eq!(unknown.code, ErrorCode::Timeout);
    assert!(unknown.message.contains("may or may not"), "{unknown}");
    assert_eq!(cluster.nodes[1].values(id).await, [b"once"]);
    cluster.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn records_of_other_nodes_are_checked_like_those_of_clients() {
    let cluster = Cluster::start().await;
    let id = cluster.partition_of(1);
    let mut broken = batch(b"value");
    broken[0].1 = Bytes::from([&broken[0].1[..70], b"??"].concat());
    let refused = cluster.shens[0].records().append(id, broken).await.unwrap().await;
    assert_eq!(code(refused), Some(ErrorCode::RecordCorrupt));
    let long = vec![7; 2 << 20];
    assert_eq!(code(append(&cluster.shens[0], id, &long).await), Some(ErrorCode::RecordTooLarge));
    let internal = cluster.nodes[1].shen.admin().create_internal_log(
        "__groups".parse().unwrap(),
        1,
        LogSettings::default(),
    );
    let internal = PartitionId::new(internal.await.unwrap().number.0, 0);
    eventually("it is known", || cluster.shens[0].view().log("__groups").is_some()).await;
    for shen in &cluster.shens {
        assert_eq!(code(append(shen, internal, b"x").await), Some(ErrorCode::LogNameInvalid));
        assert_eq!(code(append(&shen.for_cluster(), internal, b"x").await), None);
    }
    cluster.stop().await;
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Repeat(String, usize);

impl NodeRequest for Repeat {
    const SERVICE: CallServiceId = CallServiceId::ListGroups;
    type Response = String;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_typed_request_may_have_a_large_response_and_an_unknown_one_is_not_supported() {
    let cluster = Cluster::start().await;
    let node = cluster.nodes[1].shen.view().node();
    let ask = || cluster.shens[0].ask(node, Repeat("ab".to_owned(), 1 << 20));
    assert_eq!(code(ask().await), Some(ErrorCode::NotSupported));
    cluster.nodes[1].shen.answer(|Repeat(text, times)| async move { text.repeat(times) });
    assert_eq!(ask().await.unwrap(), "ab".repeat(1 << 20));
    cluster.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn http_requests_are_forwarded() {
    let cluster = Cluster::start().await;
    let request = ForwardedRequest {
        method: "GET".to_owned(),
        path: "/v1/groups".to_owned(),
        body: Bytes::from_static(b"{}"),
    };
    let node = cluster.nodes[1].shen.view().node();
    let early = cluster.shens[0].forward(node, request.clone()).await;
    assert_eq!(code(early), Some(ErrorCode::Unavailable));
    cluster.nodes[1].shen.answer_forwarded_requests(Arc::new(|request| {
        let body = format!("{} {} {:?}", request.method, request.path, request.body);
        Box::pin(async move { ForwardedResponse { status: 418, body: body.into() } })
    }));
    let answered = cluster.shens[0].forward(node, request).await.unwrap();
    assert_eq!((answered.status, &answered.body[..]), (418, &b"GET /v1/groups b\"{}\""[..]));
    cluster.stop().await;
}
