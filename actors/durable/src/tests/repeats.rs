//! Repeated commands and unreadable replies: no error makes a caller run a command twice.

use super::commands::{assert_error, json};
use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::{
    ActorIdentity, CommandEffects, CommandOptions, DurableActor, DurableDecision, DurableKind,
    DurableTurn, REPLY_BYTES_MAX, StateChange,
};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, pending, ready};
use pyralog_env::sim::SimClock;
use pyralog_messaging::ProxyTarget;
use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// The command is the size of the reply. The first command of size 0 is never decided. From then
/// on, loading the actor takes a minute.
#[derive(Default)]
struct SlowToLoad {
    clock: Arc<SimClock>,
    empty_commands: AtomicUsize,
}

impl DurableKind for SlowToLoad {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let bytes: usize = turn.command.decode().unwrap();
        if bytes == 0 && self.empty_commands.fetch_add(1, Ordering::Relaxed) == 0 {
            return pending().boxed();
        }
        let change = StateChange::Events(vec![Bytes::from("event")]);
        let decision = DurableDecision::reply(json(&"1".repeat(bytes)));
        ready(Ok(DurableDecision { change, ..decision })).boxed()
    }

    fn apply(&self, _: Option<&[u8]>, _: &[Bytes]) -> Result<Bytes, ApiError> {
        if self.empty_commands.load(Ordering::Relaxed) > 0 {
            self.clock.advance(Duration::from_secs(60));
        }
        Ok(Bytes::from("state"))
    }
}

fn once(key: &str) -> CommandOptions {
    CommandOptions { idempotency_key: Some(key.to_owned()), ..CommandOptions::within(TIMEOUT) }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_repeat_that_waits_in_the_shard_does_not_become_a_new_command() {
    let (mut machine, kind) = (Machine::new(1), Arc::new(SlowToLoad::default()));
    machine.actor_clock = Some(Arc::clone(&kind.clock));
    let node = machine.start().await;
    node.actors.host_kind("slow", Arc::<SlowToLoad>::clone(&kind)).await.unwrap();
    let actor = ActorIdentity::new("slow", "a").unwrap();
    // The cache drops the first reply. The last command leaves an event to load.
    for (key, bytes) in [("a", REPLY_BYTES_MAX), ("b", REPLY_BYTES_MAX), ("c", 1)] {
        node.actors.call(&actor, json(&bytes.to_string()), once(key)).await.unwrap();
    }
    let decisions = || kind.empty_commands.load(Ordering::Relaxed);
    let interrupt = async {
        eventually("the first attempt runs", async || decisions() == 1).await;
        node.kill_shards().await;
    };
    let call = node.actors.call(&actor, json("0"), CommandOptions::within(TIMEOUT));
    let (repeated, ()) = tokio::join!(call, interrupt);
    assert_error(repeated, ErrorCode::Timeout, "no reply to it any more");
    assert_eq!(decisions(), 1);
    node.kill().await;
}

/// Records each command that begins, and decides none until it is released.
#[derive(Default)]
struct Blocked {
    begun: std::sync::Mutex<Vec<u32>>,
    is_released: watch::Sender<bool>,
}

impl DurableKind for Blocked {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        self.begun.lock().unwrap().push(turn.command.decode().unwrap());
        let mut is_released = self.is_released.subscribe();
        let decision = async move {
            is_released.wait_for(|it| *it).await.unwrap();
            Ok(DurableDecision::reply(json("null")))
        };
        decision.boxed()
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_call_that_has_timed_out_does_not_begin_later_but_a_sent_message_does() {
    let (node, kind) = (Machine::new(1).start().await, Arc::new(Blocked::default()));
    node.actors.host_kind("blocked", Arc::<Blocked>::clone(&kind)).await.unwrap();
    let actor = ActorIdentity::new("blocked", "a").unwrap();
    let call =
        |command, time| node.actors.call(&actor, json(command), CommandOptions::within(time));
    let impatient = async {
        eventually("the first command", async || !kind.begun.lock().unwrap().is_empty()).await;
        let time = Duration::from_secs(1);
        let sent = node.actors.send(&actor, json("3"), CommandOptions::within(time));
        let (called, sent) = tokio::join!(call("2", time), sent);
        assert_eq!([called.unwrap_err().code, sent.unwrap_err().code], [ErrorCode::Timeout; 2]);
        // The shard counts from the arrival, which a busy machine can delay.
        tokio::time::sleep(time).await;
        kind.is_released.send_replace(true);
    };
    tokio::join!(call("1", TIMEOUT), impatient).0.unwrap();
    call("4", TIMEOUT).await.unwrap();
    assert_eq!(*kind.begun.lock().unwrap(), [1, 3, 4]);
    node.kill().await;
}

/// Postcard writes this type and cannot read it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(f64),
    Text(String),
}

/// Counts its commands, and replies with the number or text in each.
struct Parser;

impl DurableActor for Parser {
    const KIND: &'static str = "parser";
    type State = u64;
    type Command = String;
    type Event = ();
    type Reply = Untagged;

    fn decide(_: &u64, text: String, effects: &mut CommandEffects<()>) -> Untagged {
        effects.event(());
        text.parse().map_or(Untagged::Text(text), Untagged::Number)
    }

    fn apply(count: &mut u64, (): &()) {
        *count += 1;
    }
}

/// Replies with its command.
struct Echo<T>(T);

impl<T: Serialize + for<'a> Deserialize<'a> + Send + 'static> DurableActor for Echo<T> {
    const KIND: &'static str = "echo";
    type State = ();
    type Command = T;
    type Event = ();
    type Reply = T;

    fn decide((): &(), command: T, _: &mut CommandEffects<()>) -> T {
        command
    }

    fn apply((): &mut (), (): &()) {}
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_reply_is_only_committed_in_a_format_that_reads_it() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Parser>().await.unwrap();
    let parser = node.actors.durable::<Parser>("a");
    assert_eq!(parser.call("1.5".into(), TIMEOUT).await, Ok(Untagged::Number(1.5)));
    let parser = parser.postcard();
    assert_eq!(parser.call("2.5".into(), TIMEOUT).await, Ok(Untagged::Number(2.5)));
    // JSON has no NaN.
    let unreadable = parser.call("NaN".into(), TIMEOUT).await;
    assert_error(unreadable, ErrorCode::ActorFailed, "nothing was committed");
    let unreadable = parser.call_once("key", "NaN".into(), TIMEOUT).await;
    assert_error(unreadable, ErrorCode::ActorFailed, "nothing was committed");
    assert_eq!(parser.state(TIMEOUT).await, Ok(2));
    node.kill().await;
}

/// Its command names the place that gets a value which would be read as `None`.
struct Flag;

impl DurableActor for Flag {
    const KIND: &'static str = "flag";
    type State = (u8, Option<()>);
    type Command = (String, Option<f64>);
    type Event = (bool, Option<()>);
    type Reply = Option<()>;

    fn decide(
        _: &Self::State,
        (place, _): Self::Command,
        effects: &mut CommandEffects<Self::Event>,
    ) -> Option<()> {
        effects.event((place == "state", (place == "event").then_some(())));
        match place.as_str() {
            "timer" => effects.send_after("t", TIMEOUT, ("", Some(f64::NAN))),
            "message" => effects.send::<Flag>("b", (String::new(), Some(f64::INFINITY))),
            _ => {}
        }
        (place == "reply").then_some(())
    }

    fn apply(state: &mut Self::State, (is_set, _): &Self::Event) {
        *state = (state.0 + 1, is_set.then_some(()));
    }
}

/// A field of a patch. It is absent, null or set, and its type reads all three back.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Patch {
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    note: Option<Option<u8>>,
}

fn present<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Option<Option<u8>>, D::Error> {
    Deserialize::deserialize(field).map(Some)
}

impl DurableActor for Patch {
    const KIND: &'static str = "patch";
    type State = Patch;
    type Command = Patch;
    type Event = Patch;
    type Reply = ();

    fn decide(_: &Patch, patch: Patch, effects: &mut CommandEffects<Patch>) {
        if effects.key() == "a" {
            effects.send_after("later", Duration::from_hours(1), &patch);
            effects.send::<Patch>("b", patch.clone());
        }
        effects.event(patch);
    }

    fn apply(state: &mut Patch, patch: &Patch) {
        state.clone_from(patch);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_null_that_its_type_reads_back_is_committed() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Patch>().await.unwrap();
    let (actor, cleared) = (node.actors.durable::<Patch>("a").json(), Patch { note: Some(None) });
    actor.call(cleared.clone(), TIMEOUT).await.unwrap();
    assert_eq!(actor.state(TIMEOUT).await, Ok(cleared));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_value_that_would_be_read_as_none_is_not_committed() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Flag>().await.unwrap();
    let flag = node.actors.durable::<Flag>("a");
    for place in ["state", "event", "timer", "message", "reply"] {
        let refused = flag.call((place.to_owned(), None), TIMEOUT).await;
        assert_error(refused, ErrorCode::ActorFailed, "would arrive as");
    }
    let refused = flag.call_once("k", (String::new(), Some(f64::NAN)), TIMEOUT).await;
    assert_error(refused, ErrorCode::MessageInvalid, "would arrive as");
    let refused = flag.call_once("k", ("reply".to_owned(), None), TIMEOUT).await;
    assert_error(refused, ErrorCode::ActorFailed, "would arrive as");
    let other_types = node.actors.keyed_actor::<(&str, f64), Option<()>>("flag", "a");
    let refused = other_types.call(("", f64::NAN), TIMEOUT).await;
    assert_error(refused, ErrorCode::MessageInvalid, "would arrive as");
    flag.call((String::new(), None), TIMEOUT).await.unwrap();
    // Nobody gets this reply.
    ProxyTarget::send(&flag.clone().json(), ("reply".to_owned(), None), TIMEOUT).await.unwrap();
    assert_eq!(flag.state(TIMEOUT).await, Ok((2, None)));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_reply_of_another_type_does_not_claim_that_nothing_was_committed() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Parser>().await.unwrap();
    let other = node.actors.keyed_actor::<String, bool>("parser", "a");
    assert_error(other.call("x".into(), TIMEOUT).await, ErrorCode::Timeout, "expected a boolean");
    assert_eq!(node.actors.durable::<Parser>("a").state(TIMEOUT).await, Ok(1));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn handles_send_postcard_only_on_request() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Echo<Untagged>>().await.unwrap();
    // JSON has no infinity.
    let number = || Untagged::Number(f64::INFINITY);
    let durable = node.actors.durable::<Echo<Untagged>>("a");
    assert_eq!(durable.call(number(), TIMEOUT).await, Ok(number()));
    let (json, postcard) = (durable.clone().json(), durable.postcard());
    assert_error(json.call(number(), TIMEOUT).await, ErrorCode::MessageInvalid, "any variant");
    assert_error(
        postcard.call(number(), TIMEOUT).await,
        ErrorCode::MessageInvalid,
        "`.postcard()`",
    );
    let keyed = node.actors.keyed_actor::<Untagged, Untagged>("echo", "a");
    assert_eq!(keyed.call(number(), TIMEOUT).await, Ok(number()));
    let (json, postcard) = (keyed.clone().json(), keyed.postcard());
    assert_error(json.call(number(), TIMEOUT).await, ErrorCode::MessageInvalid, "any variant");
    assert_error(
        postcard.call(number(), TIMEOUT).await,
        ErrorCode::MessageInvalid,
        "`.postcard()`",
    );
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_repeat_may_have_its_keys_in_another_order() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Echo<Vec<BTreeMap<String, BTreeMap<String, u64>>>>>().await.unwrap();
    let actor = ActorIdentity::new("echo", "a").unwrap();
    let call = |text| node.actors.call(&actor, json(text), once("key"));
    let first = call(r#"[{"a":{"x":1,"y":2},"b":{}},{}]"#).await.unwrap();
    assert_eq!(call(r#"[{"b": {}, "a": {"y": 2, "x": 1}}, {}]"#).await, Ok(first));
    for other in [r#"[{"a":{"x":2,"y":1},"b":{}},{}]"#, r#"[{},{"a":{"x":1,"y":2},"b":{}}]"#, "["] {
        assert_error(call(other).await, ErrorCode::RequestInvalid, "another command");
    }
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_repeat_must_have_all_digits_of_long_numbers() {
    let node = Machine::new(1).start().await;
    node.actors.host::<Echo<BTreeMap<String, Vec<f64>>>>().await.unwrap();
    let actor = ActorIdentity::new("echo", "a").unwrap();
    for (key, long) in
        [("integer", "10000000000000000000000"), ("decimal", "-0.1000000000000000000")]
    {
        let call = |text: &str| node.actors.call(&actor, json(&text.replace('#', long)), once(key));
        let first = call(r#"{"a":[#1,#2],"b":[0.5]}"#).await.unwrap();
        assert_eq!(call(r#"{"b": [5e-1], "a": [#1, #2]}"#).await, Ok(first));
        for other in [r#"{"a":[#1,#3],"b":[0.5]}"#, r#"{"a":[#2,#1],"b":[0.5]}"#] {
            assert_error(call(other).await, ErrorCode::RequestInvalid, "another command");
        }
    }
    for (short, long) in [("1e20", "100000000000000000001"), ("0.0", "1e-400")] {
        let call =
            |number| node.actors.call(&actor, json(&format!(r#"{{"a":[{number}]}}"#)), once(short));
        call(short).await.unwrap();
        assert_error(call(long).await, ErrorCode::RequestInvalid, "another command");
    }
    node.kill().await;
}

/// Sends the numbers below 150, each with its own key. That is more than the cache keeps.
async fn send_numbers(node: &TestNode) {
    node.actors.host::<Parser>().await.unwrap();
    let parser = node.actors.durable::<Parser>("a");
    for number in 0..150 {
        let reply = parser.call_once(&format!("key-{number}"), number.to_string(), TIMEOUT).await;
        assert_eq!(reply, Ok(Untagged::Number(number.into())));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_idempotency_key_outlasts_other_callers_a_power_cut_and_midnight() {
    let (mut machine, clock) = (Machine::new(1), Arc::new(SimClock::default()));
    machine.actor_clock = Some(Arc::clone(&clock));
    // The later clock counts, so this one must be ahead of the Obelisk's.
    clock.advance(Duration::from_hours(1_000_000));
    let node = machine.start().await;
    send_numbers(&node).await;
    clock.advance(Duration::from_hours(24));
    for number in 0..101 {
        let parser = node.actors.durable::<Parser>("a");
        parser.call_once(&format!("later-{number}"), String::new(), TIMEOUT).await.unwrap();
    }
    node.pyramid.store.run_cleanup().await.unwrap();
    node.kill().await;
    machine.base.disk.crash(1);

    let node = machine.start().await;
    send_numbers(&node).await;
    let parser = node.actors.durable::<Parser>("a");
    let other = parser.call_once("key-0", "other".into(), TIMEOUT).await;
    assert_error(other, ErrorCode::RequestInvalid, "another command");
    assert_eq!(parser.state(TIMEOUT).await, Ok(251));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn stored_replies_are_removed_after_their_time() {
    let mut machine = Machine::new(1);
    machine.settings.reply_retention = Duration::from_secs(3);
    machine.settings.segment_bytes = 1 << 20;
    let node = machine.start().await;
    send_numbers(&node).await;
    node.kill_shards().await;
    let replies = async || {
        let records = node.records(crate::ACTORS_LOG).await.into_iter();
        let replies = records.filter(|it| it.key.as_ref().unwrap().starts_with(b"shard/replies/"));
        replies.partition::<Vec<_>, _>(|it| it.value.is_some())
    };
    eventually("the tombstones", async || replies().await.1.len() >= 50).await;
    let (stored, tombstones) = replies().await;
    assert_eq!((stored.len(), tombstones.len()), (50, 50));
    for (reply, tombstone) in stored.iter().zip(tombstones) {
        assert!(reply.key == tombstone.key && tombstone.timestamp >= reply.timestamp + 3_000);
    }
    let parser = node.actors.durable::<Parser>("a");
    parser.call_once("key-0", "other".into(), TIMEOUT).await.unwrap();
    node.kill().await;
}
