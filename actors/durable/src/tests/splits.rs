//! What a split of the shards must keep. `split_faults` has it under power cuts.

mod losses;

use super::commands::assert_error;
use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::message::{MessageContent, StoredMessage};
use crate::protocol::MessageBatch;
use crate::splits::room_for_split;
use crate::{
    ACTORS_LOG, ActorIdentity, CommandEffects, CommandOptions, DurableActor, DurableDecision,
    DurableKind, DurableMutation, DurableTurn, ListedActor, StartPosition,
};
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, TryStreamExt};
use pyralog_directory::DirectoryCommand;
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, CleanupPolicy, ErrorCode};
use pyralog_pharaoh::simulated::SimBehaviour;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// More messages than the window of a queue has.
const MANY: u32 = 1_300;
const SHORT: Duration = Duration::from_millis(300);

/// Counts the numbers that arrive, and those that arrive in their turn.
struct Counter;

#[derive(Serialize, Deserialize)]
enum Step {
    Count(u32),
    /// Like `Count`, but it waits until the log `gate` exists.
    Gated(u32),
    /// Sends each number to each of these counters. The number 0 is gated.
    Tell(Vec<String>, Range<u32>),
    Remind {
        delay_ms: u64,
        number: u32,
    },
    /// Starts this many timers for the next hour, each with the text.
    RemindWith {
        timers: u32,
        text: String,
    },
    Write {
        key: Option<String>,
        value: String,
    },
}

impl DurableActor for Counter {
    const KIND: &'static str = "counter";
    type State = (u32, u32);
    type Command = Step;
    type Event = u32;
    type Reply = u32;

    fn decide((all, _): &(u32, u32), step: Step, effects: &mut CommandEffects<u32>) -> u32 {
        match step {
            Step::Count(number) => effects.event(number),
            Step::Gated(number) => {
                effects.append("gate", None, "passed");
                effects.event(number);
            }
            Step::Tell(keys, numbers) => {
                for (number, key) in numbers.flat_map(|it| keys.iter().map(move |key| (it, key))) {
                    effects.send::<Counter>(
                        key,
                        if number == 0 { Step::Gated(0) } else { Step::Count(number) },
                    );
                }
            }
            Step::Remind { delay_ms, number } => {
                effects.send_after(
                    &number.to_string(),
                    Duration::from_millis(delay_ms),
                    Step::Count(number),
                );
            }
            Step::RemindWith { timers, text } => {
                for name in (0..timers).map(|it| it.to_string()) {
                    let write = Step::Write { key: None, value: text.clone() };
                    effects.send_after(&name, Duration::from_hours(1), write);
                }
            }
            Step::Write { key, value } => {
                effects.append("out", key.as_deref().map(str::as_bytes), value)
            }
        }
        *all
    }

    fn apply((all, in_turn): &mut (u32, u32), number: &u32) {
        (*all, *in_turn) = (*all + 1, *in_turn + u32::from(number == all));
    }
}

/// A key with this prefix that belongs to `shard` of 64. So it is in shard 0 of 16 for 0, 16, 32 and 48.
fn key_in(kind: &str, prefix: &str, shard: u32) -> String {
    let mut keys = (0..100_000).map(|number| format!("{prefix}{number}"));
    keys.find(|key| ActorIdentity::new(kind, key).unwrap().shard(64) == shard).unwrap()
}

fn family(prefix: &str) -> Vec<String> {
    [0, 16, 32, 48].map(|shard| key_in("counter", prefix, shard)).to_vec()
}

fn machine(mutation: Option<DurableMutation>) -> Machine {
    let mut machine = Machine::new(1);
    (machine.settings.segment_bytes, machine.mutation) = (256 << 10, mutation);
    machine
}

async fn start(machine: &Machine) -> TestNode {
    let node = machine.start().await;
    node.actors.host::<Counter>().await.unwrap();
    node
}

impl TestNode {
    async fn step(&self, key: &str, step: Step) {
        self.actors.durable::<Counter>(key).call(step, TIMEOUT).await.unwrap();
    }

    /// The state once this many numbers have arrived.
    async fn counted(&self, key: &str, count: u32) -> (u32, u32) {
        let state = async || self.actors.durable::<Counter>(key).state(TIMEOUT).await.unwrap();
        eventually("the numbers", async || state().await.0 >= count).await;
        state().await
    }

    /// Sends [`MANY`] numbers to each counter. Some are parked, and the others stay in the inbox, because the
    /// kind is then not hosted.
    async fn block_messages(&self, keys: &[String]) {
        self.step("sender", Step::Tell(keys.to_vec(), 0..MANY / 2)).await;
        let has_parked = async || {
            self.records(ACTORS_LOG)
                .await
                .iter()
                .any(|it| it.key.as_deref() == Some(b"shard/parked"))
        };
        eventually("parked messages", has_parked).await;
        self.step("sender", Step::Tell(keys.to_vec(), MANY / 2..MANY)).await;
        self.actors.remove_kind("counter");
    }

    async fn split(&self, total: u32) {
        self.actors.split_shards(total).await.unwrap();
        self.wait_for_split(total).await;
    }

    async fn all_actors(&self) -> Result<Vec<ListedActor>, ApiError> {
        let mut listed: Vec<ListedActor> = self.actors.list(true).try_collect().await?;
        listed.sort_by(|one, other| one.actor.cmp(&other.actor));
        Ok(listed)
    }

    async fn expect_waiting(&self, messages: u32, timers: u64) {
        let gauges =
            || (self.actors.metrics().messages_waiting, self.actors.metrics().timers_waiting);
        eventually("the gauges", async || gauges() == (messages.into(), timers)).await;
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn states_replies_and_timers_move_with_their_actors() {
    let machine = machine(None);
    let (mut node, keys) = (start(&machine).await, family("a"));
    for key in &keys {
        // The first replies leave the cache of the actor.
        for number in 0..110 {
            let counter = node.actors.durable::<Counter>(key);
            counter.call_once(&number.to_string(), Step::Count(number), TIMEOUT).await.unwrap();
        }
        node.step(key, Step::Remind { delay_ms: 3_600_000, number: 999 }).await;
        node.step(key, Step::Count(110)).await;
    }
    node.expect_waiting(0, 4).await;
    let before = node.all_actors().await.unwrap();
    node.split(64).await;
    assert_eq!((before.len(), node.all_actors().await.unwrap()), (4, before));
    node.expect_waiting(0, 4).await;
    node.pyramid.store.run_cleanup().await.unwrap();
    node.kill().await;
    machine.base.disk.crash(1);

    node = start(&machine).await;
    for key in &keys {
        for number in [0, 5, 109] {
            let counter = node.actors.durable::<Counter>(key);
            assert_eq!(
                counter.call_once(&number.to_string(), Step::Count(number), TIMEOUT).await,
                Ok(number)
            );
        }
        node.step(key, Step::Remind { delay_ms: 1, number: 111 }).await;
        assert_eq!(node.counted(key, 112).await, (112, 112));
    }
    node.expect_waiting(0, 4).await;
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn waiting_and_parked_messages_move_in_their_order() {
    let node = start(&machine(None)).await;
    let keys = family("blocked");
    node.block_messages(&keys).await;
    node.split(64).await;
    node.actors.host::<Counter>().await.unwrap();
    node.step("sender", Step::Tell(keys.clone(), MANY..MANY + 2)).await;
    node.create_log("gate", 1, &[]).await;
    for key in &keys {
        assert_eq!(node.counted(key, MANY + 2).await, (MANY + 2, MANY + 2));
    }
    assert_eq!(node.delivered("gate").await.len(), 4);
    node.expect_waiting(0, 0).await;
    assert_eq!(node.actors.warnings().await, Vec::<String>::new());
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_subscription_goes_on_in_its_new_shard() {
    let node = start(&machine(None)).await;
    node.create_log("out", 1, &[]).await;
    let moves = |name: &String| {
        ActorIdentity::new(crate::subscription::KIND, &format!("{name}/out/0")).unwrap().shard(32)
            >= 16
    };
    let name = (0..100).map(|number| format!("feed{number}")).find(moves).unwrap();
    let route = |_, offset: u64, _| Some(("all".to_owned(), Step::Count(offset as u32)));
    node.actors.subscribe::<Counter>(&name, "out", StartPosition::Start, route).await.unwrap();
    for (count, total) in [(1, 32), (2, 64), (3, 64)] {
        node.step("writer", Step::Write { key: None, value: String::new() }).await;
        assert_eq!(node.counted("all", count).await, (count, count));
        node.split(total).await;
    }
    node.kill().await;
}

/// A sender that is not split yet repeats a batch, and then sends a longer one. Returns the states of the receivers.
async fn receive_from_unsplit_sender(mutation: Option<DurableMutation>) -> Vec<(u32, u32)> {
    let (node, keys) = (start(&machine(mutation)).await, family("a"));
    let deliver = async |numbers: Range<u32>| {
        let encode = |number, key| {
            let content = MessageContent::Command(
                Envelope::encode(BodyFormat::Json, &Step::Count(number)).unwrap(),
            );
            StoredMessage { to: format!("counter/{key}"), due_ms: None, content }.encode()
        };
        let messages =
            numbers.clone().flat_map(|it| keys.iter().map(move |key| encode(it, key))).collect();
        let batch =
            MessageBatch { source: 7, session: 1, first: u64::from(numbers.start) * 4, messages };
        eventually("the delivery", async || node.actors.deliver(0, batch.clone()).await.is_ok())
            .await;
    };
    deliver(0..2).await;
    node.split(32).await;
    deliver(0..3).await;
    node.split(64).await;
    deliver(1..4).await;
    deliver(3..5).await;
    node.expect_waiting(0, 0).await;
    let mut states = Vec::new();
    for key in &keys {
        states.push(node.counted(key, 5).await);
    }
    node.kill().await;
    states
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn messages_of_a_sender_that_is_not_split_arrive_once() {
    assert_eq!(receive_from_unsplit_sender(None).await, [(5, 5); 4]);
    let with_bug = receive_from_unsplit_sender(Some(DurableMutation::SourcesAreNotInherited)).await;
    assert!(with_bug[1].0 > 5, "{with_bug:?}");
}

/// An output of a moving actor waits when the split begins. Returns the outputs in their order.
async fn write_behind_blocked_output(mutation: Option<DurableMutation>) -> Vec<String> {
    let (machine, key) = (machine(mutation), key_in("counter", "a", 16));
    let write = |key: Option<&str>, value: &str| Step::Write {
        key: key.map(str::to_owned),
        value: value.to_owned(),
    };
    let node = start(&machine).await;
    node.create_log("out", 1, &[]).await;
    // Without an Obelisk the shard gets no producer session. Then the log begins to demand keys.
    machine.base.obelisk.set_behaviour(SimBehaviour::Unavailable);
    node.step(&key, write(None, "first")).await;
    let log = node.shen.view().log("out").unwrap();
    node.kill().await;
    machine.base.obelisk.set_behaviour(SimBehaviour::Healthy);
    let alter = |policy| {
        let mut settings = log.settings.clone();
        settings.cleanup.policy = policy;
        machine
            .base
            .obelisk
            .apply(DirectoryCommand::AlterLog { number: log.number, settings })
            .unwrap();
    };
    alter(CleanupPolicy::Compact);

    let node = start(&machine).await;
    let is_reported = async |text: &str| node.actors.warnings().await.concat().contains(text);
    if mutation.is_none() {
        assert_error(node.actors.split_shards(32).await, ErrorCode::Unavailable, "has no key");
        assert!(is_reported("outputs wait for partition 0 of log 'out'").await);
    }
    // The outputs may also begin to wait after that check.
    node.actors.0.log.add_shards(32).await.unwrap();
    let counter = node.actors.durable::<Counter>(&key);
    let second = async |time| counter.call_once("second", write(Some("k"), "second"), time).await;
    if mutation.is_none() {
        eventually("the step", async || is_reported("shard 0 delivers its last outputs").await)
            .await;
        assert_error(
            second(SHORT).await,
            ErrorCode::Unavailable,
            "shard 16 of durable actors is being split",
        );
        assert_error(node.all_actors().await, ErrorCode::Unavailable, "being split");
        node.step(&key_in("counter", "a", 17), Step::Count(0)).await;
    } else {
        second(TIMEOUT).await.unwrap();
        eventually("the output", async || node.records("out").await.len() == 1).await;
    }
    alter(log.settings.cleanup.policy);
    second(TIMEOUT).await.unwrap();
    node.wait_for_split(32).await;
    eventually("the outputs", async || node.records("out").await.len() >= 2).await;
    let outputs = node.delivered("out").await;
    node.kill().await;
    outputs
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn outputs_keep_their_order_and_a_blocked_one_delays_only_its_shard() {
    assert_eq!(write_behind_blocked_output(None).await, ["first", "second"]);
    for bug in [DurableMutation::SealedBeforeDelivery, DurableMutation::CopiedBeforeSeal] {
        assert_eq!(write_behind_blocked_output(Some(bug)).await, ["second", "first"]);
    }
}

/// Replies with the epoch of its shard.
struct Epochs;

impl DurableKind for Epochs {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        ready(Envelope::encode(BodyFormat::Json, &turn.epoch.0).map(DurableDecision::reply)).boxed()
    }
}

/// The epochs that an actor sees before and after each of two moves.
async fn epochs_of_moving_actor(mutation: Option<DurableMutation>) -> Vec<u32> {
    let node = machine(mutation).start().await;
    node.actors.host_kind("epochs", Arc::new(Epochs)).await.unwrap();
    let (actor, mut epochs) =
        (ActorIdentity::new("epochs", &key_in("epochs", "a", 48)).unwrap(), Vec::new());
    for total in [16, 32, 64] {
        node.split(total).await;
        let command = Envelope::encode(BodyFormat::Json, &()).unwrap();
        let reply = node.actors.call(&actor, command, CommandOptions::within(TIMEOUT)).await;
        epochs.push(reply.unwrap().decode().unwrap());
    }
    node.kill().await;
    epochs
}

/// Receivers would refuse all calls of a trigger whose epoch has fallen.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_epoch_of_an_actor_grows_with_each_move() {
    assert!(epochs_of_moving_actor(None).await.is_sorted_by(|one, next| one < next));
    let with_bug = epochs_of_moving_actor(Some(DurableMutation::EpochIsNotInherited)).await;
    assert!(!with_bug.is_sorted_by(|one, next| one < next), "{with_bug:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn only_doubling_is_accepted() {
    let machine = machine(None);
    let node = machine.start().await;
    assert_error(
        node.actors.split_shards(32).await,
        ErrorCode::LogNotFound,
        "the setting `shards`",
    );
    node.actors.host::<Counter>().await.unwrap();
    for total in [0, 8, 17, 48, 512] {
        assert_error(
            node.actors.split_shards(total).await,
            ErrorCode::PartitionsInvalid,
            "[32, 64, 128, 256]",
        );
    }
    let before = node.shen.view().log(ACTORS_LOG).unwrap();
    assert_eq!(before.settings.first_shards(), None);
    node.split(32).await;
    let (number, mut settings) = (before.number, before.settings.clone());
    assert!(settings.set("pyralog.first.shards", "16").is_err());
    let outdated = machine.base.obelisk.apply(DirectoryCommand::AlterLog { number, settings });
    assert!(outdated.unwrap_err().to_string().contains("split meanwhile"));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_parent_removes_the_moved_actors_later() {
    let mut machine = machine(None);
    machine.settings.reply_retention = Duration::from_millis(100);
    let (node, keys) = (start(&machine).await, family("a"));
    for key in &keys {
        node.step(key, Step::Count(0)).await;
        node.step(key, Step::Remind { delay_ms: 3_600_000, number: 999 }).await;
    }
    node.split(64).await;
    let copies = async || {
        let records = node.records(ACTORS_LOG).await.into_iter();
        let last: BTreeMap<_, _> = records.map(|it| (it.key.unwrap(), it.value)).collect();
        let moved = last.into_iter().filter(|(key, _)| key.starts_with(b"shard/moved/"));
        Vec::from_iter(moved.map(|(_, value)| value))
    };
    assert!(!copies().await.is_empty());
    eventually("the removal of the copy", async || copies().await.iter().all(Option::is_none))
        .await;
    for (key, shard) in keys.iter().zip([0, 16, 32, 48]) {
        let holders = async || {
            let mut holders = Vec::new();
            for number in [0, 16, 32, 48] {
                let found = node
                    .actors
                    .0
                    .log
                    .partition(number)
                    .unwrap()
                    .find(&format!("counter/{key}"), 1)
                    .await;
                holders.extend(
                    found.unwrap().first().and_then(|it| it.record.value.as_ref()).map(|_| number),
                );
            }
            holders
        };
        eventually("the removal", async || holders().await == [shard]).await;
        assert_eq!(node.counted(key, 0).await, (1, 1));
    }
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_split_does_not_begin_without_room() {
    let machine = machine(None);
    let (node, key) = (start(&machine).await, key_in("counter", "a", 16));
    node.step(&key, Step::Count(0)).await;
    machine.base.disk.set_capacity(0);
    assert_error(node.actors.split_shards(32).await, ErrorCode::DiskFull, "free some space");
    assert_eq!(node.actors.shards().await.unwrap().shards, 16);
    machine.base.disk.set_capacity(u64::MAX);
    node.split(32).await;
    assert_eq!(node.counted(&key, 0).await, (1, 1));
    node.kill().await;
}

/// Timers take the most room, because the parent writes them twice.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_split_of_timers_fits_into_the_room_that_it_asks_for() {
    let node = start(&machine(None)).await;
    let keys = family("a");
    for key in &keys {
        node.step(key, Step::RemindWith { timers: 40, text: "x".repeat(10_000) }).await;
    }
    node.expect_waiting(0, 160).await;
    let began = node.records(ACTORS_LOG).await.iter().map(|it| it.timestamp).max();
    node.split(32).await;
    let new = node.records(ACTORS_LOG).await.into_iter().filter(|it| Some(it.timestamp) > began);
    let added: u64 = new.filter_map(|it| Some(it.value?.len() as u64)).sum();
    // After a compaction, the log has little more than the texts.
    let stored = 160 * 10_000;
    assert!(stored < added && added <= room_for_split(stored, 16, 32), "{added}");
    node.kill().await;
}
