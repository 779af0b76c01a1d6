//! A node inside this process. A process has one node at a time, so the tests take turns.

use pyralog::ractor::{Actor, ActorProcessingErr, ActorRef};
use pyralog::*;
use pyralog_tests::{http, ports};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);

static TURN: Mutex<()> = Mutex::const_new(());

fn builder(folder: &Path) -> PyralogBuilder {
    Pyralog::at(folder.join("data")).set("cookie_file", folder.join("cookie").display())
}

/// Replies with the number of messages that this run has handled. Fails at the message `crash`, and
/// at its start while its argument is true.
struct Probe;

impl Actor for Probe {
    type Msg = ActorRequest<String, u64>;
    type State = u64;
    type Arguments = Arc<AtomicBool>;

    async fn pre_start(
        &self,
        _: ActorRef<Self::Msg>,
        is_broken: Arc<AtomicBool>,
    ) -> Result<u64, ActorProcessingErr> {
        if is_broken.load(Ordering::Relaxed) { Err("it is broken".into()) } else { Ok(0) }
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        request: Self::Msg,
        handled: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        if request.body == "crash" {
            return Err("it was told to crash".into());
        }
        *handled += 1;
        request.reply.send(*handled);
        Ok(())
    }
}

fn probe(node: &Pyralog, name: &str, is_broken: &Arc<AtomicBool>) -> ChildSpec {
    let is_broken = Arc::clone(is_broken);
    let start = move |context: ChildContext| {
        Actor::spawn_linked(None, Probe, Arc::clone(&is_broken), context.supervisor())
    };
    node.named(name, start).unwrap()
}

async fn call(node: &Pyralog, name: &str, message: &str) -> Result<u64, ApiError> {
    node.actor(name).call(message.to_owned(), TIMEOUT).await
}

/// Waits until the description of an actor by `GET /v1/actors` satisfies `is_so`.
async fn wait_for_actor(node: &Pyralog, path: &str, is_so: impl Fn(&Value) -> bool) -> Value {
    let address = node.http_address();
    let find = || {
        let mut actor = http::get(address, "/v1/actors").ok()?.json().ok()?;
        for id in path.split('/') {
            actor = actor["children"].as_array()?.iter().find(|child| child["id"] == id)?.clone();
        }
        Some(actor).filter(&is_so)
    };
    tokio::task::block_in_place(|| pyralog_tests::wait::until(TIMEOUT, find)).expect(path)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_strategy_restarts_exactly_its_set() {
    let (_turn, folder) = (TURN.lock().await, tempfile::tempdir().unwrap());
    let node = builder(folder.path()).random_ports().start().await.unwrap();
    for (strategy, restarts) in [
        (RestartStrategy::OneForOne, [0, 1, 0]),
        (RestartStrategy::OneForAll, [1, 1, 1]),
        (RestartStrategy::RestForOne, [0, 1, 1]),
    ] {
        let names = ["a", "b", "c"];
        let children = names.map(|name| probe(&node, name, &Arc::default())).to_vec();
        let spec = SupervisorSpec { strategy, ..SupervisorSpec::one_for_one(children) };
        node.supervise(ChildSpec::supervisor("team", move |_| spec.clone())).await.unwrap();
        assert_eq!(call(&node, "b", "crash").await.unwrap_err().code, ErrorCode::ActorFailed);
        wait_for_actor(&node, "users/team", |team| {
            let children = team["children"].as_array().unwrap();
            children.iter().all(|child| child["state"] == "running")
                && children.iter().map(|child| child["restarts"].as_u64().unwrap()).eq(restarts)
        })
        .await;
        for name in names {
            assert_eq!(call(&node, name, "hello").await, Ok(1));
        }
        node.stop_actor("team").await.unwrap();
        assert_eq!(node.flock("*").members(), []);
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_actor_that_cannot_start_is_quarantined_and_the_node_goes_on() {
    let (_turn, folder) = (TURN.lock().await, tempfile::tempdir().unwrap());
    let node = builder(folder.path()).random_ports().start().await.unwrap();
    let (log, is_broken) = (node.log("a").create_if_missing().await.unwrap(), Arc::default());
    let quick = Backoff { first: Duration::ZERO, max: Duration::from_secs(3_600) };
    node.supervise(probe(&node, "worker/bad", &is_broken).backoff(quick)).await.unwrap();
    node.supervise(probe(&node, "worker/good", &Arc::default())).await.unwrap();
    let before = node.tree().snapshot(TIMEOUT).await;
    is_broken.store(true, Ordering::Relaxed);
    call(&node, "worker/bad", "crash").await.unwrap_err();
    let bad = wait_for_actor(&node, "users/worker:bad", |bad| bad["state"] == "quarantined").await;
    assert_eq!(bad["last_error"], "it is broken");
    let bad = node.actor::<_, u64>("worker/bad");
    let refused = timeout(TIMEOUT, bad.send("hello".to_owned())).await.unwrap();
    assert_eq!(refused.unwrap_err().code, ErrorCode::ActorNotFound);
    let after = node.tree().snapshot(TIMEOUT).await;
    for actor in before.all().iter().filter(|actor| actor.id != "worker:bad") {
        let generation = after.find(&actor.path).map_or(actor.generation, |it| it.generation);
        assert_eq!(generation, actor.generation, "{}", actor.path);
    }

    // The broken actor does not keep the good one from coming back.
    node.tree().kill("pyralog/users").await.unwrap();
    wait_for_actor(&node, "users", |users| users["restarts"] == 1).await;
    assert_eq!(call(&node, "worker/good", "hello").await, Ok(1));
    log.append(None, "the node goes on").await.unwrap();

    node.stop_actor("worker/bad").await.unwrap();
    let start = move |context: ChildContext| {
        Actor::spawn_linked(None, Probe, Arc::clone(&is_broken), context.supervisor())
    };
    for (name, code) in [
        ("worker/bad", ErrorCode::ActorFailed),
        ("worker/bad", ErrorCode::ActorFailed),
        ("worker/good", ErrorCode::ActorExists),
        ("a*", ErrorCode::RequestInvalid),
    ] {
        assert_eq!(node.serve(name, start.clone()).await.unwrap_err().code, code, "{name}");
    }
    assert_eq!(call(&node, "worker/good", "hello").await, Ok(2));
    assert_eq!(node.stop_actor("nobody").await.unwrap_err().code, ErrorCode::ActorNotFound);
    node.stop().await.unwrap();
}

#[derive(Debug, PartialEq, Deserialize)]
struct Distance {
    km: f64,
    city: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_sql_and_counters_survive_a_restart_on_the_same_ports() {
    let (_turn, folder) = (TURN.lock().await, tempfile::tempdir().unwrap());
    let with_port =
        |builder: PyralogBuilder, key| builder.set(key, format!("127.0.0.1:{}", ports::free()));
    let builder = ["listen_addr", "http_addr", "link_addr"]
        .into_iter()
        .fold(builder(folder.path()), with_port);
    let first = builder.clone().start().await.unwrap();
    let rides = first.log("rides").partitions(3).schema("city TEXT, km DOUBLE");
    assert_eq!(rides.append(None, "{}").await.unwrap_err().code, ErrorCode::LogNotFound);
    let rides = rides.create_if_missing().await.unwrap();
    for (key, city, km) in [("a", "Oslo", 1.5), ("b", "Oslo", 2.0), ("a", "Bergen", 4.0)] {
        let value = format!(r#"{{"city": "{city}", "km": {km}}}"#);
        rides.append(Some(key.as_bytes()), value).await.unwrap();
    }
    let too_large = rides.append(None, vec![0; 20 << 20]).await;
    assert_eq!(too_large.unwrap_err().code, ErrorCode::RecordTooLarge);
    let mut reader = rides.read(ReadFrom::Start).await.unwrap();
    let read = reader.next().await.unwrap().unwrap();
    let invoices = first.counter("invoices").create_if_missing().await.unwrap();
    let (id, invoice) = (first.id().await.unwrap(), invoices.next().await.unwrap());
    first.stop().await.unwrap();
    first.until_stopped().await.unwrap();
    assert_eq!(rides.append(None, "{}").await.unwrap_err().code, ErrorCode::Unavailable);

    let node = builder.start().await.unwrap();
    assert!(node.id().await.unwrap() > id);
    assert!(node.counter("invoices").next().await.unwrap() > invoice);
    let query = "SELECT city, sum(km) AS km FROM rides GROUP BY city ORDER BY city";
    let expect =
        [("Bergen", 4.0), ("Oslo", 3.5)].map(|(city, km)| Distance { km, city: city.into() });
    assert_eq!(node.sql::<Distance>(query).await.unwrap(), expect);
    let other_columns = node.sql::<Distance>("SELECT city FROM rides").await.unwrap_err();
    assert!(other_columns.message.contains("missing field `km`"), "{other_columns}");

    let rides = node.log("rides").create_if_missing().await.unwrap();
    let newest = rides.get("a").await.unwrap().unwrap();
    assert_eq!(newest.json::<Distance>().unwrap(), expect[0]);
    let mut follower = rides.follow(ReadFrom::Offsets(reader.offsets())).await.unwrap();
    for _ in 0..2 {
        assert_ne!(follower.next().await.unwrap().unwrap(), read);
    }
    assert!(timeout(TIMEOUT / 600, follower.next()).await.is_err());
    let deleted = rides.delete("a").await.unwrap();
    let tombstone = follower.next().await.unwrap().unwrap();
    assert_eq!((tombstone.offset, tombstone.value), (deleted.offset, None));
    assert_eq!(rides.get("a").await, Ok(None));
    let beyond = rides.read(ReadFrom::Offsets(BTreeMap::from([(0, 99)]))).await;
    assert_eq!(beyond.unwrap_err().code, ErrorCode::OffsetOutOfRange);
    let address = node.http_address();
    tokio::task::block_in_place(|| http::request(address, "DELETE", "/v1/logs/rides", None))
        .unwrap();
    assert_eq!(follower.next().await.unwrap_err().code, ErrorCode::LogNotFound);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_fails_names_the_cause_and_the_next_step() {
    let (_turn, folder) = (TURN.lock().await, tempfile::tempdir().unwrap());
    let random = || builder(folder.path()).random_ports();
    let used = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let nobody = format!("127.0.0.1:{}", ports::free());
    let lonely = builder(&folder.path().join("lonely")).random_ports().joining(nobody);
    for (builder, expect) in [
        (random().set("segment_sise", "64MB"), "did you mean 'segment_size'?"),
        (random().set("obelisk.lease_term", "soon"), "invalid value 'soon' of 'lease_term'"),
        (random().roles(&[]), "at least one role"),
        (builder(folder.path()).set("listen_addr", used.local_addr().unwrap()), ".random_ports()"),
        (lonely.start_timeout(Duration::from_millis(200)), "no Obelisk at 127.0.0.1"),
    ] {
        let error = builder.start().await.unwrap_err().to_string();
        assert!(error.contains(expect), "{error}");
    }
    let node = random().start().await.unwrap();
    let second = random().start().await.unwrap_err().to_string();
    assert!(second.contains("runs a node already"), "{second}");
    node.tree().kill("pyralog").await.unwrap();
    assert!(node.until_stopped().await.unwrap_err().to_string().contains("was killed"));
    node.stop().await.unwrap_err();
    let after_failure = random().start().await.unwrap_err().to_string();
    assert!(after_failure.contains("in use"), "{after_failure}");
}

#[tokio::test]
async fn a_runtime_with_one_thread_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let error = builder(folder.path()).start().await.unwrap_err().to_string();
    assert!(error.contains("flavor = \"multi_thread\""), "{error}");
}
