//! Requests to a simulated service: conflicts, and the fairness between the actors of a shard.

use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::{
    ActorIdentity, AttemptError, CommandEffects, DurableActor, HttpRequest, HttpResponse,
    HttpResult, OutboundClient,
};
use futures::future::{BoxFuture, pending, ready};
use futures::{FutureExt, StreamExt, stream};
use pyralog_api::WaitingAction;
use pyralog_model::ApiError;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// More requests than the window of a queue has.
const MANY: usize = 1_100;

/// A URL lists the statuses of its attempts, and the last one stays. The status 0 never arrives, and 429 asks
/// for a pause of an hour.
#[derive(Debug, Default)]
struct ScriptedService {
    attempts_by_key: Mutex<HashMap<String, usize>>,
    is_repaired: AtomicBool,
}

impl ScriptedService {
    async fn wait_for_keys(&self, count: usize) {
        eventually("the attempts", async || self.attempts_by_key.lock().unwrap().len() >= count)
            .await;
    }
}

impl OutboundClient for ScriptedService {
    fn check(&self, _: &HttpRequest) -> Result<String, ApiError> {
        Ok("service:80".to_owned())
    }

    fn send<'a>(
        &'a self,
        request: &'a HttpRequest,
    ) -> BoxFuture<'a, Result<HttpResponse, AttemptError>> {
        let mut attempts = self.attempts_by_key.lock().unwrap();
        let count = attempts.entry(request.headers[0].1.clone()).or_default();
        *count += 1;
        let script = if self.is_repaired.load(Ordering::Relaxed) { "200" } else { &request.url };
        match script.split(' ').take(*count).last().unwrap().parse().unwrap() {
            0 => pending().boxed(),
            status => {
                let pause = (status == 429).then(|| ("retry-after".to_owned(), "3600".to_owned()));
                ready(Ok(HttpResponse {
                    status,
                    headers: pause.into_iter().collect(),
                    body: vec![],
                }))
                .boxed()
            }
        }
    }
}

/// Requests a URL several times, and counts the results by their status.
struct Fetcher;

impl DurableActor for Fetcher {
    const KIND: &'static str = "fetcher";
    type State = BTreeMap<u16, usize>;
    type Command = (String, usize);
    type Event = u16;
    type Reply = ();

    fn decide(_: &Self::State, (url, count): (String, usize), effects: &mut CommandEffects<u16>) {
        (0..count).for_each(|_| effects.request("page", HttpRequest::get(&url)));
    }

    fn on_response(
        _: &Self::State,
        _: &str,
        result: HttpResult,
        effects: &mut CommandEffects<u16>,
    ) {
        effects.event(result.map_or(0, |response| response.status));
    }

    fn apply(counts: &mut Self::State, status: &u16) {
        *counts.entry(*status).or_default() += 1;
    }
}

impl TestNode {
    async fn fetch(&self, key: &str, script: &str, count: usize) {
        self.actors.durable::<Fetcher>(key).call((script.into(), count), TIMEOUT).await.unwrap();
    }

    async fn expect_results(&self, key: &str, status: u16, count: usize) {
        let state = async || self.actors.durable::<Fetcher>(key).state(TIMEOUT).await.unwrap();
        eventually("the results", async || state().await.values().sum::<usize>() >= count).await;
        assert_eq!(state().await, [(status, count)].into());
    }
}

/// Also returns keys of one shard.
async fn start(actors: usize) -> (TestNode, Arc<ScriptedService>, Vec<String>) {
    let (mut machine, service) = (Machine::new(1), Arc::new(ScriptedService::default()));
    machine.outbound = Arc::<ScriptedService>::clone(&service);
    machine.settings.segment_bytes = 1 << 20;
    let node = machine.start().await;
    node.actors.host::<Fetcher>().await.unwrap();
    let shard = |key: &str| node.actors.shard_of(&ActorIdentity::new("fetcher", key).unwrap());
    let keys = (0..100_000).map(|key| key.to_string()).filter(|key| shard(key) == Some(0));
    let keys = keys.take(actors).collect();
    (node, service, keys)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_conflict_is_repeated_only_if_an_earlier_run_may_have_sent_the_request() {
    let (node, service, keys) = start(2).await;
    node.fetch(&keys[0], "0 409 409 201", 1).await;
    service.wait_for_keys(1).await;
    node.kill_shards().await;
    node.fetch(&keys[1], "409 201", 1).await;
    node.expect_results(&keys[0], 201, 1).await;
    node.expect_results(&keys[1], 409, 1).await;
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn actors_with_many_failing_or_hanging_requests_delay_no_other_actor() {
    let (node, service, keys) = start(5).await;
    node.fetch(&keys[0], "500", MANY).await;
    service.wait_for_keys(MANY).await;
    node.fetch(&keys[1], "0", MANY).await;
    for key in &keys[3..] {
        node.fetch(key, "0", 20).await;
    }
    node.fetch(&keys[2], "503 201", 10).await;
    node.expect_results(&keys[2], 201, 10).await;
    service.is_repaired.store(true, Ordering::Relaxed);
    node.kill_shards().await;
    for key in &keys[..2] {
        node.expect_results(key, 200, MANY).await;
    }
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn many_actors_with_a_failing_request_delay_no_other_actor() {
    let (node, service, keys) = start(MANY + 1).await;
    let failing = || stream::iter(&keys[1..]);
    failing().for_each_concurrent(64, |key| node.fetch(key, "500 409", 1)).await;
    node.fetch(&keys[0], "201", 1).await;
    node.expect_results(&keys[0], 201, 1).await;
    service.is_repaired.store(true, Ordering::Relaxed);
    failing().for_each(|key| node.expect_results(key, 200, 1)).await;
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_operator_repeats_and_drops_requests() {
    let (node, service, keys) = start(2).await;
    let [paused, hanging] = [0, 1].map(|at| ActorIdentity::new("fetcher", &keys[at]).unwrap());
    node.fetch(&keys[0], "429 201", 1).await;
    node.fetch(&keys[1], "0", 2).await;
    service.wait_for_keys(3).await;
    let items = node.list_of(&hanging, 2).await.items;
    assert_eq!(items[0].text.as_deref(), Some("GET 0"));
    assert_eq!(node.drop_items(&paused, vec![items[0].id.clone()]).await, 0);
    assert_eq!(node.drop_items(&hanging, vec![items[0].id.clone()]).await, 1);
    node.expect_results(&keys[1], 0, 1).await;
    assert_eq!(node.list_of(&hanging, 1).await.items, items[1..]);
    node.actors.act_on_waiting(&paused, WaitingAction::Retry {}).await.unwrap();
    node.expect_results(&keys[0], 201, 1).await;
    node.kill().await;
}
