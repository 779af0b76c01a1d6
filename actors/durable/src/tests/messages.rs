//! Messages, timers, subscriptions, deletion and the list of actors, on one node. `tests/pyramids` has them
//! under faults.

use super::commands::assert_error;
use super::node::{Machine, TestNode};
use super::{TIMEOUT, eventually};
use crate::{
    ACTORS_LOG, ActorOutput, CommandEffects, DurableActor, DurableMutation, FeedControl,
    HttpRequest, RecordCall, StartPosition,
};
use futures::TryStreamExt;
use pyralog_env::sim::SimClock;
use pyralog_env::{Clock, RealClock, WallMillis};
use pyralog_messaging::ActorRequest;
use pyralog_model::{ErrorCode, Offset, PartitionId, partition_of};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Does what it is told, and remembers its notes.
struct Clerk;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Order {
    Note(u32),
    /// Sends these notes to a clerk.
    Tell(String, Range<u32>),
    /// Sends these numbers to the only `Sequence`.
    Count(Range<u32>),
    Write(Range<u32>),
    Remind {
        name: String,
        delay_ms: u64,
        note: u32,
    },
    Cancel(String),
    Fetch,
    Delete,
    All(Vec<Order>),
}

impl DurableActor for Clerk {
    const KIND: &'static str = "clerk";
    type State = Vec<u32>;
    type Command = Order;
    type Event = u32;
    type Reply = usize;

    fn decide(notes: &Vec<u32>, order: Order, effects: &mut CommandEffects<u32>) -> usize {
        match order {
            Order::Note(note) => {
                assert_ne!(note, 13, "the clerk dislikes it");
                effects.event(note);
            }
            Order::Tell(key, notes) => {
                notes.for_each(|it| effects.send::<Clerk>(&key, Order::Note(it)))
            }
            Order::Count(numbers) => numbers.for_each(|it| effects.send::<Sequence>("only", it)),
            Order::Write(numbers) => {
                numbers.for_each(|it| effects.append("in", None, it.to_string()))
            }
            Order::Remind { name, delay_ms, note } => {
                effects.send_after(&name, Duration::from_millis(delay_ms), Order::Note(note));
            }
            Order::Cancel(name) => effects.cancel(&name),
            Order::Fetch => effects.request("page", HttpRequest::get("http://not-listed.invalid/")),
            Order::Delete => effects.delete(),
            Order::All(orders) => {
                orders.into_iter().for_each(|it| _ = Clerk::decide(notes, it, effects))
            }
        }
        notes.len()
    }

    fn apply(notes: &mut Vec<u32>, note: &u32) {
        notes.push(*note);
    }
}

/// Counts the numbers that arrive, and those that arrive in their turn.
struct Sequence;

impl DurableActor for Sequence {
    const KIND: &'static str = "sequence";
    type State = (u32, u32);
    type Command = u32;
    type Event = u32;
    type Reply = ();

    fn decide(_: &(u32, u32), number: u32, effects: &mut CommandEffects<u32>) {
        effects.event(number);
    }

    fn apply((all, in_turn): &mut (u32, u32), number: &u32) {
        (*all, *in_turn) = (*all + 1, *in_turn + u32::from(number == all));
    }
}

async fn start(machine: &Machine) -> TestNode {
    let node = machine.start_bank().await;
    node.actors.host::<Clerk>().await.unwrap();
    node
}

fn remind(name: &str, delay_ms: u64, note: u32) -> Order {
    Order::Remind { name: name.to_owned(), delay_ms, note }
}

impl TestNode {
    async fn order(&self, key: &str, order: Order) {
        self.actors.durable::<Clerk>(key).call(order, TIMEOUT).await.unwrap();
    }

    async fn notes(&self, key: &str, count: usize) -> Vec<u32> {
        let clerk = self.actors.durable::<Clerk>(key);
        eventually("the notes", async || clerk.state(TIMEOUT).await.unwrap().len() >= count).await;
        clerk.state(TIMEOUT).await.unwrap()
    }

    async fn listed(&self) -> Vec<(String, Option<String>, bool)> {
        let rows = self
            .actors
            .list(true)
            .map_ok(|it| (it.actor.to_string(), it.state, it.next_timer_ms.is_some()));
        let mut rows: Vec<_> = rows.try_collect().await.unwrap();
        rows.sort();
        rows
    }
}

#[test]
fn a_unit_test_sees_the_effects() {
    let mut effects = CommandEffects::new("ada").at(7);
    let orders = vec![
        Order::Tell("bob".into(), 1..2),
        remind("a", 5, 0),
        remind("b", 5, 0),
        Order::Cancel("b".into()),
        Order::Fetch,
    ];
    Clerk::decide(&Vec::new(), Order::All(orders), &mut effects);
    assert_eq!(effects.sent::<Clerk>(), [("bob", Order::Note(1))]);
    assert_eq!([effects.timer("a"), effects.timer("b")], [Some(Duration::from_millis(5)), None]);
    assert_eq!((effects.now(), effects.requests().len(), effects.is_deleted()), (7, 1, false));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_faulty_message_becomes_a_dead_letter_and_a_failed_command_sends_nothing() {
    let node = start(&Machine::new(1)).await;
    let ada = node.actors.durable::<Clerk>("ada");
    let failing = |last| Order::All(vec![Order::Tell("bob".into(), 0..1), last]);
    assert_error(
        ada.call(failing(Order::Note(13)), TIMEOUT).await,
        ErrorCode::ActorFailed,
        "dislikes",
    );
    assert_error(
        ada.call(failing(Order::Fetch), TIMEOUT).await,
        ErrorCode::RequestInvalid,
        "outbound_hosts",
    );
    let nobody = Order::Tell(String::new(), 0..1);
    assert_error(
        ada.call(failing(nobody), TIMEOUT).await,
        ErrorCode::ActorFailed,
        "cannot be sent",
    );
    node.order("ada", Order::Tell("bob".into(), 11..16)).await;
    assert_eq!(node.notes("bob", 4).await, [11, 12, 14, 15]);
    assert_eq!(node.delivered("actors.dead").await, [r#"{"Note":13}"#]);
    let letter = node.records("actors.dead").await.remove(0);
    assert_eq!(letter.key.unwrap(), "clerk/bob");
    assert!(
        str::from_utf8(letter.headers[0].value.as_ref().unwrap()).unwrap().contains("dislikes")
    );
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn messages_for_a_kind_that_is_not_hosted_wait_on_the_disk_and_delay_no_others() {
    let machine = Machine::new(2);
    let node = start(&machine).await;
    for first in (0..3_000).step_by(100) {
        node.order("ada", Order::Count(first..first + 100)).await;
    }
    node.order("ada", Order::Tell("bob".into(), 0..2)).await;
    assert_eq!(node.notes("bob", 2).await, [0, 1]);
    let is_reported =
        async || node.actors.warnings().await.concat().contains("the kind 'sequence' wait");
    eventually("the warning", is_reported).await;
    assert_eq!(node.actors.metrics().messages_waiting, 3_000);
    node.pyramid.store.run_cleanup().await.unwrap();
    node.kill().await;
    machine.base.disk.crash(1);

    let node = start(&machine).await;
    node.actors.host::<Sequence>().await.unwrap();
    let state = async || node.actors.durable::<Sequence>("only").state(TIMEOUT).await.unwrap();
    eventually("some messages", async || state().await.0 > 0).await;
    node.kill_shards().await;
    node.order("ada", Order::Count(3_000..3_001)).await;
    eventually("all messages", async || state().await.0 > 3_000).await;
    assert_eq!((state().await, node.actors.warnings().await), ((3_001, 3_001), Vec::new()));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn timers_survive_a_power_cut_and_fire_in_order_unless_replaced_or_cancelled() {
    let machine = Machine::new(3);
    let node = start(&machine).await;
    let timers = vec![
        remind("last", 900, 3),
        remind("replaced", 100, 98),
        remind("cancelled", 100, 99),
        remind("first", 300, 1),
        remind("replaced", 600, 2),
        Order::Cancel("cancelled".into()),
        remind("next week", 604_800_000, 4),
    ];
    node.order("ada", Order::All(timers)).await;
    // Until then they are in the outbox, which would deliver them after the restart.
    eventually("the stored timers", async || node.actors.metrics().timers_waiting >= 4).await;
    node.kill().await;
    machine.base.disk.crash(1);
    let node = start(&machine).await;
    assert_eq!(node.notes("ada", 3).await, [1, 2, 3]);
    assert_eq!(node.listed().await, [("clerk/ada".to_owned(), Some("[1,2,3]".to_owned()), true)]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_deleted_actor_loses_its_timers_and_then_its_records() {
    let mut machine = Machine::new(4);
    machine.settings.reply_retention = Duration::from_secs(2);
    let node = start(&machine).await;
    node.order("ada", Order::All(vec![Order::Note(1), remind("a", 1_500, 2)])).await;
    node.order("ada", Order::All(vec![Order::Delete, Order::Tell("bob".into(), 5..6)])).await;
    assert_eq!(node.notes("bob", 1).await, [5]);
    let only_bob = [("clerk/bob".to_owned(), Some("[5]".to_owned()), false)];
    assert_eq!(node.listed().await, only_bob);
    let has_tombstone = async || {
        let records = node.records(ACTORS_LOG).await;
        let last = records.iter().rfind(|it| it.key.as_deref() == Some(b"clerk/ada"));
        last.is_none_or(|last| last.value.is_none())
    };
    eventually("the tombstone", has_tombstone).await;
    assert_eq!(node.listed().await, only_bob);
    node.kill_shards().await;
    node.order("ada", Order::Note(7)).await;
    assert_eq!(node.notes("ada", 1).await, [7]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_subscription_keeps_its_position_and_follows_orders() {
    let machine = Machine::new(5);
    let subscribe = async |node: &TestNode, name: &'static str, start| {
        let route = move |_, _, record: pyralog_model::Record| {
            let note = str::from_utf8(&record.value?).unwrap().parse().unwrap();
            assert_ne!(note, 3, "the route dislikes it");
            Some((name.to_owned(), Order::Note(note)))
        };
        node.actors.subscribe::<Clerk>(name, "in", start, route).await.unwrap();
    };
    let node = start(&machine).await;
    node.create_log("in", 1, &[]).await;
    node.order("writer", Order::Write(1..5)).await;
    node.delivered("in").await;
    subscribe(&node, "all", StartPosition::Start).await;
    subscribe(&node, "new", StartPosition::End).await;
    assert_eq!(node.notes("all", 3).await, [1, 2, 4]);
    assert_eq!(node.delivered("in.dead").await, ["3"]);
    node.actors.control_feed("all", None, FeedControl::Pause).await.unwrap();
    node.order("writer", Order::Write(5..6)).await;
    node.kill().await;
    machine.base.disk.crash(1);

    let node = start(&machine).await;
    subscribe(&node, "all", StartPosition::Start).await;
    subscribe(&node, "new", StartPosition::End).await;
    assert_eq!(node.notes("new", 1).await, [5]);
    let is_paused = async || node.actors.feed_statuses().await[0].state == "paused";
    eventually("the status", is_paused).await;
    assert_eq!(node.notes("all", 0).await, [1, 2, 4]);
    let reset = FeedControl::Reset { to: Some(StartPosition::Offset(3)), clears_state: false };
    for order in [reset, FeedControl::Resume] {
        node.actors.control_feed("all", Some(0), order).await.unwrap();
    }
    assert_eq!(node.notes("all", 5).await, [1, 2, 4, 4, 5]);

    node.actors.control_feed("all", None, FeedControl::Pause).await.unwrap();
    node.order("writer", Order::Write(6..7)).await;
    assert_eq!(node.notes("new", 2).await, [5, 6]);
    let id = PartitionId::new(node.shen.view().log("in").unwrap().number.0, 0);
    node.shen.records().delete_records(id, Offset(6)).await.unwrap();
    node.actors.control_feed("all", None, FeedControl::Resume).await.unwrap();
    let has_stopped = async || node.actors.feed_statuses().await[0].state == "stopped";
    eventually("the stop at the removed record", has_stopped).await;
    let statuses = node.actors.feed_statuses().await;
    assert_eq!(node.actors.expired_offsets(&statuses[..1]).await, [Some(1)]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_actor_ref_reaches_a_durable_actor() {
    let node = start(&Machine::new(6)).await;
    let clerk = node.actors.durable::<Clerk>("ada").actor_ref().await;
    clerk.cast(ActorRequest::cast(Order::Note(1))).unwrap();
    let reply = clerk.call(|port| ActorRequest::call(Order::Note(2), port), Some(TIMEOUT)).await;
    assert_eq!(reply.unwrap().unwrap(), 1);
    assert_eq!(node.notes("ada", 2).await, [1, 2]);
    node.kill().await;
}

const KEPT_NOTES: Range<u32> = 100..140;

/// Sets timers while sweeps run, and returns the notes of those that fire.
async fn notes_after_sweeps(mutation: Option<DurableMutation>) -> Vec<u32> {
    const DAY_MS: u64 = 86_400_000;
    let (mut machine, clock) =
        (Machine::new(7), Arc::new(SimClock::new(RealClock::default().wall())));
    machine.settings.timer_sweep_interval = Duration::from_millis(1);
    // Commits must take time, so that sweeps begin between them.
    machine.base.disk.set_sync_time(Duration::from_millis(2));
    (machine.actor_clock, machine.mutation) = (Some(Arc::clone(&clock)), mutation);
    let node = start(&machine).await;
    for note in KEPT_NOTES {
        let replaced = (0..300).map(|_| remind("replaced", DAY_MS, 1));
        let kept = remind(&note.to_string(), DAY_MS + u64::from(note), note);
        node.order("ada", Order::All(replaced.chain([kept]).collect())).await;
    }
    node.order("ada", Order::Cancel("replaced".into())).await;
    node.delivered("ledger").await;
    eventually("the sweep", async || node.actors.metrics().timers_waiting < 2 * 256).await;
    node.kill().await;
    machine.base.disk.crash(1);
    clock.advance(Duration::from_millis(2 * DAY_MS));
    let node = start(&machine).await;
    node.order("ada", remind("last", 0, 0)).await;
    clock.advance(Duration::from_secs(1));
    eventually("the last timer", async || node.notes("ada", 0).await.last() == Some(&0)).await;
    let mut notes = node.notes("ada", 0).await;
    notes.pop();
    node.kill().await;
    notes
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn cancelled_timers_are_removed_before_they_are_due() {
    assert_eq!(notes_after_sweeps(None).await, Vec::from_iter(KEPT_NOTES));
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_sweeps_find_their_planted_bug() {
    // A timer must arrive between the read of a bucket and its commit.
    for _ in 0..10 {
        let notes = notes_after_sweeps(Some(DurableMutation::SweepMissesNewTimers)).await;
        if notes.len() < KEPT_NOTES.len() {
            return;
        }
    }
    panic!("no timer was lost");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_restart_fires_only_the_rest_of_a_bucket() {
    let mut machine = Machine::new(8);
    // A bucket begins at each multiple of 1,024 ms.
    let clock =
        Arc::new(SimClock::new(WallMillis((RealClock::default().wall().0 / 1_024 + 60) * 1_024)));
    machine.actor_clock = Some(Arc::clone(&clock));
    let node = start(&machine).await;
    node.order("ada", Order::All(vec![remind("a", 10, 1), remind("b", 900, 2)])).await;
    eventually("the timers", async || node.actors.metrics().timers_waiting == 2).await;
    clock.advance(Duration::from_millis(100));
    assert_eq!(node.notes("ada", 1).await, [1]);
    node.kill().await;
    let node = start(&machine).await;
    assert_eq!(node.notes("ada", 1).await, [1]);
    clock.advance(Duration::from_millis(900));
    assert_eq!(node.notes("ada", 2).await, [1, 2]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_message_is_handled_once_wherever_the_power_is_cut() {
    let machine = Machine::new(9);
    let mut node = start(&machine).await;
    for note in 100..120 {
        machine.base.disk.arm_crash_at(u64::from(note - 100));
        let sender = node.actors.durable::<Clerk>("sender");
        let is_off = async || machine.base.disk.is_off();
        let send = async {
            let _ = sender.call(Order::Tell("ada".into(), note..note + 1), TIMEOUT).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        tokio::select! { () = send => {}, () = eventually("the power cut", is_off) => {} }
        node.kill().await;
        machine.base.disk.crash(note.into());
        node = start(&machine).await;
    }
    node.order("sender", Order::Tell("ada".into(), 120..121)).await;
    eventually("the last note", async || node.notes("ada", 0).await.contains(&120)).await;
    let notes = node.notes("ada", 0).await;
    assert!(notes.len() > 5 && notes.is_sorted_by(|one, next| one < next), "{notes:?}");
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_large_dead_letter_is_stored_once_for_each_skip() {
    let node = start(&Machine::new(10)).await;
    node.create_log("in.dead", 8, &[]).await;
    let append = async |source, epoch, position| {
        let letter = ActorOutput::new("in.dead", None, format!("{position}"));
        let call = RecordCall { source, epoch, committed: position, position, number: 0 };
        node.actors.append_dead_record(letter.into(), call).await.unwrap();
    };
    // A reset changes the source. Its letters stay in the same partition.
    for (source, epoch, position) in [(1, 1, 7), (1, 2, 7), (1, 2, 8), (2, 2, 7), (3, 2, 7)] {
        append(source, epoch, position).await;
    }
    let log = node.shen.view().log("in.dead").unwrap().number.0;
    let id = PartitionId::new(log, partition_of(&[], 8));
    assert_eq!(node.delivered("in.dead").await, ["7", "8", "7", "7"]);
    node.shen.records().delete_records(id, Offset(4)).await.unwrap();
    append(1, 3, 7).await;
    assert_eq!(node.shen.records().watermarks(id).unwrap().high, Offset(5));
    node.kill().await;
}
