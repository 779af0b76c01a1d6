//! Keyed actors: start, order, failure, limits and idleness.

use super::commands::assert_error;
use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::instances::WAITING_MAX;
use crate::{ActorIdentity, CommandOptions};
use pyralog_messaging::{ActorRequest, BodyFormat, Envelope, ReplySender};
use pyralog_model::ErrorCode;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Joins its messages. It panics on `!`, and never answers `?`. It counts its orderly stops.
struct Joiner(Arc<AtomicUsize>);

impl Actor for Joiner {
    type Msg = ActorRequest<String, String>;
    type State = (String, Vec<ReplySender<String>>);
    type Arguments = String;

    async fn pre_start(
        &self,
        _: ActorRef<Self::Msg>,
        key: String,
    ) -> Result<Self::State, ActorProcessingErr> {
        if key == "broken" { Err("no such room".into()) } else { Ok((key, Vec::new())) }
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        request: Self::Msg,
        (text, unanswered): &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match request.body.as_str() {
            "!" => panic!("as requested"),
            "?" => unanswered.push(request.reply),
            more => {
                text.push_str(more);
                request.reply.send(text.clone());
            }
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<Self::Msg>,
        _: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

async fn start(machine: &Machine) -> (TestNode, Arc<AtomicUsize>) {
    let (node, stops) = (machine.start().await, Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&stops);
    let served = node.actors.serve_keyed("room", move |context| {
        let joiner = Joiner(Arc::clone(&counter));
        Actor::spawn_linked(None, joiner, context.key().to_owned(), context.supervisor())
    });
    served.await.unwrap();
    (node, stops)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn each_key_has_its_own_actor_which_starts_again_after_a_failure() {
    let (node, _) = start(&Machine::new(1)).await;
    let room = |key| node.actors.keyed_actor::<String, String>("room", key);
    let call = async |key, text: &str| room(key).call(text.to_owned(), TIMEOUT).await;
    let mut expect = "a".to_owned();
    for number in 0..200 {
        room("a").send(number.to_string()).await.unwrap();
        expect += &number.to_string();
    }
    assert_eq!(call("a", "").await, Ok(expect));
    assert_eq!(call("b", "1").await, Ok("b1".to_owned()));
    assert_error(call("a", "!").await, ErrorCode::ActorFailed, "without a reply");
    eventually("it starts again", async || call("a", "").await == Ok("a".to_owned())).await;
    assert_eq!(call("b", "2").await, Ok("b12".to_owned()));
    assert_error(call("broken", "").await, ErrorCode::ActorFailed, "no such room");
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn other_types_are_converted_or_refused() {
    let (node, _) = start(&Machine::new(1)).await;
    let by_character = node.actors.keyed_actor::<char, Box<str>>("room", "a");
    assert_eq!(by_character.call('x', TIMEOUT).await, Ok("ax".into()));
    let by_number = node.actors.keyed_actor::<u8, String>("room", "a");
    assert_error(by_number.call(0, TIMEOUT).await, ErrorCode::MessageInvalid, "expected a string");
    assert_error(by_number.send(0).await, ErrorCode::MessageInvalid, "expected a string");
    let (actor, idempotency_key) = (ActorIdentity::new("room", "a").unwrap(), Some("k".to_owned()));
    let options = CommandOptions { idempotency_key, ..CommandOptions::within(TIMEOUT) };
    let message = Envelope::encode(BodyFormat::Json, "y").unwrap();
    let keyed = node.actors.call(&actor, message, options).await;
    assert_error(keyed, ErrorCode::RequestInvalid, "not durable");
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_full_actor_blocks_no_other_and_no_message_is_delivered_twice() {
    let (node, _) = start(&Machine::new(1)).await;
    let room = |key: &str| node.actors.keyed_actor::<String, String>("room", key);
    let waiting = room("full");
    let waiting = tokio::spawn(async move { waiting.call("?".to_owned(), TIMEOUT).await });
    eventually("it runs", async || node.actors.metrics().activations == 1).await;
    for _ in 1..WAITING_MAX {
        room("full").send("?".to_owned()).await.unwrap();
    }
    let refused = room("full").call("x".to_owned(), Duration::from_millis(300)).await;
    assert_error(refused, ErrorCode::Overloaded, "was not handled");
    let shard = |key: &String| ActorIdentity::new("room", key).unwrap().shard(16);
    let mut keys = (0..).map(|number: u32| number.to_string());
    let neighbour = keys.find(|key| shard(key) == shard(&"full".to_owned())).unwrap();
    assert_eq!(room(&neighbour).call(String::new(), TIMEOUT).await, Ok(neighbour));
    node.kill_shards().await;
    let lost = waiting.await.unwrap().unwrap_err();
    assert!(matches!(lost.code, ErrorCode::ActorFailed | ErrorCode::Timeout), "{lost:?}");
    assert_eq!(node.actors.metrics().activations, 2);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_idle_actor_stops_in_order_unless_it_owes_a_reply() {
    let mut machine = Machine::new(1);
    machine.settings.idle_timeout = Duration::from_millis(20);
    let (node, stops) = start(&machine).await;
    let room = node.actors.keyed_actor::<String, String>("room", "a");
    let owing = node.actors.keyed_actor::<String, String>("room", "b");
    owing.send("?".to_owned()).await.unwrap();
    owing.send("1".to_owned()).await.unwrap();
    for round in 1..=2 {
        assert_eq!(room.call("x".to_owned(), TIMEOUT).await, Ok("ax".to_owned()));
        eventually("it stops", async || stops.load(Ordering::Relaxed) == round).await;
    }
    assert_eq!(owing.call("2".to_owned(), TIMEOUT).await, Ok("b12".to_owned()));
    node.kill().await;
}
