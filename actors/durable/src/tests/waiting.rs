//! Blocked actors: their parked messages, and the actions of an operator.

use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::{ActorIdentity, CommandEffects, DurableActor};
use pyralog_api::{WaitingAction, WaitingKind, WaitingList};
use pyralog_env::sim::SeededRandom;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;

/// More messages than the window of a queue has.
const MANY: u32 = 1_500;

/// Counts the numbers that arrive, and those that are higher than all earlier ones.
struct Worker;

#[derive(Debug, Serialize, Deserialize)]
enum Job {
    /// Sends each number to each of these workers.
    Tell(Vec<String>, Range<u32>),
    /// The number 0 needs the log `gate`, unless the key begins with `free`.
    Count(u32),
    Remind(String),
    /// Blocks itself, and starts this many timers that are due at once.
    Jam(u32),
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counts {
    all: u32,
    rising: u32,
    highest: Option<u32>,
}

impl DurableActor for Worker {
    const KIND: &'static str = "worker";
    type State = Counts;
    type Command = Job;
    type Event = u32;
    type Reply = ();

    fn decide(_: &Counts, job: Job, effects: &mut CommandEffects<u32>) {
        match job {
            Job::Tell(keys, numbers) => {
                for number in numbers {
                    keys.iter().for_each(|key| effects.send::<Worker>(key, Job::Count(number)));
                }
            }
            Job::Count(number) => {
                if number == 0 && !effects.key().starts_with("free") {
                    effects.append("gate", None, "passed");
                }
                effects.event(number);
            }
            Job::Jam(timers) => {
                let key = effects.key().to_owned();
                effects.send::<Worker>(&key, Job::Count(0));
                for number in 0..timers {
                    effects.send_after(&number.to_string(), Duration::ZERO, Job::Count(1));
                }
            }
            Job::Remind(name) => effects.send_after(&name, Duration::from_hours(1), Job::Count(1)),
        }
    }

    fn apply(counts: &mut Counts, number: &u32) {
        counts.all += 1;
        counts.rising += u32::from(counts.highest < Some(*number));
        counts.highest = counts.highest.max(Some(*number));
    }
}

fn worker(key: &str) -> ActorIdentity {
    ActorIdentity::new("worker", key).unwrap()
}

fn machine(seed: u64) -> Machine {
    let mut machine = Machine::new(seed);
    machine.settings.segment_bytes = 256 << 10;
    machine
}

async fn start(machine: &Machine) -> TestNode {
    let node = machine.start().await;
    node.actors.host::<Worker>().await.unwrap();
    node
}

impl TestNode {
    /// Keys of one shard.
    fn workers(&self, prefix: &str, count: usize) -> Vec<String> {
        let keys = (0..100_000).map(|number| format!("{prefix}{number}"));
        keys.filter(|key| self.actors.shard_of(&worker(key)) == Some(0)).take(count).collect()
    }

    async fn tell(&self, keys: &[String], numbers: Range<u32>) {
        let sender = self.actors.durable::<Worker>("sender");
        sender.call(Job::Tell(keys.to_vec(), numbers), TIMEOUT).await.unwrap();
    }

    async fn expect_count(&self, key: &str, count: u32) {
        let state = async || self.actors.durable::<Worker>(key).state(TIMEOUT).await.unwrap();
        eventually("the numbers", async || state().await.all >= count).await;
        let Counts { all, rising, .. } = state().await;
        assert_eq!((key, all, rising), (key, count, count));
    }

    pub(super) async fn drop_items(&self, actor: &ActorIdentity, ids: Vec<String>) -> usize {
        self.actors.act_on_waiting(actor, WaitingAction::Drop { ids }).await.unwrap().dropped.len()
    }

    pub(super) async fn list_of(&self, actor: &ActorIdentity, count: usize) -> WaitingList {
        let list = async || self.actors.waiting(actor).await.unwrap();
        eventually("the list", async || list().await.items.len() == count).await;
        list().await
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_blocked_actor_with_many_messages_delays_no_other_and_keeps_its_order() {
    let machine = machine(1);
    let mut node = start(&machine).await;
    let (blocked, free) = (node.workers("blocked", 1), node.workers("free", 1));
    node.tell(&blocked, 0..MANY).await;
    node.tell(&free, 0..3).await;
    node.expect_count(&free[0], 3).await;
    node.pyramid.store.run_cleanup().await.unwrap();
    node.kill().await;
    machine.base.disk.crash(1);

    node = start(&machine).await;
    node.tell(&blocked, MANY..MANY + 5).await;
    let is_reported = async || node.actors.warnings().await.concat().contains("gate");
    eventually("the warning", is_reported).await;
    let is_counted = async || node.actors.metrics().messages_waiting == u64::from(MANY) + 5;
    eventually("the gauge", is_counted).await;
    node.create_log("gate", 1, &[]).await;
    let counts = async || node.actors.durable::<Worker>(&blocked[0]).state(TIMEOUT).await.unwrap();
    eventually("the first messages", async || counts().await.all > 0).await;
    assert!(!is_reported().await, "the cause has ended");
    node.expect_count(&blocked[0], MANY + 5).await;
    assert_eq!(node.delivered("gate").await, ["passed"]);
    eventually("the gauge", async || node.actors.metrics().messages_waiting == 0).await;
    assert_eq!(node.actors.warnings().await, Vec::<String>::new());
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn fired_timers_hide_no_parked_message() {
    let node = start(&machine(3)).await;
    let (keys, free) = (node.workers("blocked", 1), node.workers("free", 1));
    for _ in 0..10 {
        node.actors.durable::<Worker>(&keys[0]).call(Job::Jam(60), TIMEOUT).await.unwrap();
    }
    node.tell(&keys, 1..MANY).await;
    // This message arrives only after the others were parked.
    node.tell(&free, 0..1).await;
    node.expect_count(&free[0], 1).await;
    let list = node.actors.waiting(&worker(&keys[0])).await.unwrap();
    assert_eq!(list.items.iter().filter(|it| it.kind == WaitingKind::Message).count(), 256);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn many_blocked_actors_delay_no_other() {
    let node = start(&machine(2)).await;
    let (blocked, free) = (node.workers("blocked", 700), node.workers("free", 1));
    node.tell(&blocked, 0..2).await;
    node.tell(&free, 0..3).await;
    node.expect_count(&free[0], 3).await;
    node.create_log("gate", 1, &[]).await;
    for key in &blocked {
        node.expect_count(key, 2).await;
    }
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn parked_messages_are_handled_once_and_in_order_under_kills_and_power_cuts() {
    let (machine, mut random) = (machine(3), SeededRandom::new(3));
    let mut node = start(&machine).await;
    let (blocked, free) = (node.workers("blocked", 3), node.workers("free", 1));
    for round in 0..12 {
        node.tell(&[&blocked[..], &free].concat(), round * 100..(round + 1) * 100).await;
        if round == 7 {
            node.expect_count(&free[0], 800).await;
            node.create_log("gate", 1, &[]).await;
        }
        tokio::time::sleep(Duration::from_millis(random.below(200))).await;
        if random.below(2) == 0 {
            node.kill_shards().await;
        } else {
            node.kill().await;
            machine.base.disk.crash(random.below(1_000));
            node = start(&machine).await;
        }
    }
    for key in blocked.iter().chain(&free) {
        node.expect_count(key, 1_200).await;
    }
    assert_eq!(node.delivered("gate").await.len(), 3);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_operator_drops_blocking_messages_whether_they_are_parked_or_not() {
    let node = start(&machine(4)).await;
    let (keys, free) = (node.workers("blocked", 2), node.workers("free", 1));
    for (key, count, prefix) in [(&keys[0], 5, 'm'), (&keys[1], MANY, 'p')] {
        node.tell(std::slice::from_ref(key), 0..count).await;
        node.tell(&free, count..count + 1).await;
        node.expect_count(&free[0], if count == MANY { 2 } else { 1 }).await;
        let WaitingList { items, complete } =
            node.list_of(&worker(key), count.min(256) as usize).await;
        assert_eq!((items[2].text.as_deref(), complete), (Some(r#"{"Count":2}"#), count < MANY));
        assert!(items[0].id.starts_with(prefix));
        for (index, expect) in [(2, 1), (2, 0), (0, 1)] {
            assert_eq!(node.drop_items(&worker(key), vec![items[index].id.clone()]).await, expect);
        }
        node.actors.act_on_waiting(&worker(key), WaitingAction::Retry {}).await.unwrap();
        node.expect_count(key, count - 2).await;
        node.list_of(&worker(key), 0).await;
    }
    assert_eq!(node.delivered("actors.dead").await, [r#"{"Count":2}"#, r#"{"Count":0}"#].repeat(2));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_operator_drops_a_timer() {
    let node = start(&machine(5)).await;
    for name in ["first", "second"] {
        node.actors.durable::<Worker>("ada").call(Job::Remind(name.into()), TIMEOUT).await.unwrap();
    }
    let items = node.list_of(&worker("ada"), 2).await.items;
    assert_eq!((items[0].kind, items[0].text.as_deref()), (WaitingKind::Timer, Some("first")));
    assert_eq!(node.drop_items(&worker("bob"), vec![items[0].id.clone()]).await, 0);
    assert_eq!(node.drop_items(&worker("ada"), vec![items[0].id.clone()]).await, 1);
    // This commit would bring the timer back, if the actor had kept it in memory.
    node.actors.durable::<Worker>("ada").call(Job::Remind("third".into()), TIMEOUT).await.unwrap();
    assert_eq!(node.list_of(&worker("ada"), 2).await.items[0], items[1]);
    node.kill().await;
}
