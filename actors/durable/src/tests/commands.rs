//! Commands to durable actors: results, errors and limits.

use super::node::Machine;
use super::{Account, Balance, TIMEOUT, Transfer, eventually};
use crate::{
    ACTORS_LOG, ActorIdentity, CommandEffects, CommandOptions, DurableActor, DurableDecision,
    DurableKind, DurableTurn, REPLY_BYTES_MAX, STATE_BYTES_MAX, StateChange,
};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use pyralog_directory::DirectoryCommand;
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, ErrorCode, NodeName, StoreId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

fn cents(cents: i64) -> Transfer {
    Transfer { id: 0, cents }
}

pub(super) fn json(text: &str) -> Envelope {
    Envelope { format: BodyFormat::Json, body: text.into() }
}

#[track_caller]
pub(super) fn assert_error<T: std::fmt::Debug>(
    result: Result<T, ApiError>,
    code: ErrorCode,
    part: &str,
) {
    let error = result.unwrap_err();
    assert!(error.code == code && error.message.contains(part), "{error:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_node_without_kinds_has_no_log_and_says_so() {
    let node = Machine::new(1).start().await;
    let call = node.actors.durable::<Account>("ada");
    assert_error(call.call(cents(1), TIMEOUT).await, ErrorCode::ActorNotFound, "no node hosts");
    assert!(node.shen.view().log(ACTORS_LOG).is_none());
    node.actors.create_log().await.unwrap();
    assert_error(call.call(cents(1), TIMEOUT).await, ErrorCode::ActorNotFound, "does not host");
    let empty = node.actors.durable::<Account>("").call(cents(1), TIMEOUT).await;
    assert_error(empty, ErrorCode::RequestInvalid, "not 0");
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_actor_is_not_reported_missing_while_its_node_loads_its_kinds() {
    let node = Machine::new(1).start().await;
    let call = node.actors.durable::<Account>("ada");
    node.actors.set_loading_kinds(true);
    let answer = call.call(cents(1), Duration::from_secs(2)).await;
    assert_error(answer, ErrorCode::Unavailable, "the node is starting");
    node.actors.set_loading_kinds(false);
    node.actors.create_log().await.unwrap();
    assert_error(call.call(cents(1), TIMEOUT).await, ErrorCode::ActorNotFound, "does not host");
    node.actors.set_loading_kinds(true);
    let answer = call.call(cents(1), Duration::from_secs(2)).await;
    assert_error(answer, ErrorCode::Unavailable, "is loading its programs");
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_log_is_not_created_while_a_pyramid_runs_an_earlier_release() {
    let machine = Machine::new(1);
    machine.start().await.kill().await;
    let (name, store, advertised) = (NodeName("old".into()), StoreId(2), BTreeMap::new());
    machine.base.obelisk.apply(DirectoryCommand::RegisterNode { name, store, advertised }).unwrap();
    let node = machine.start().await;
    assert_error(node.actors.host::<Account>().await, ErrorCode::NotSupported, "node 'old'");
    assert!(node.shen.view().log(ACTORS_LOG).is_none());
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_shards_follow_a_log_that_is_created_again() {
    let machine = Machine::new(1);
    let node = machine.start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    assert_eq!(ada.call_latest(cents(0), TIMEOUT).await, Ok(0));
    let number = node.shen.view().log(ACTORS_LOG).unwrap().number;
    machine.base.obelisk.apply(DirectoryCommand::DeleteLog { number }).unwrap();
    eventually("it is deleted", async || node.shen.view().log(ACTORS_LOG).is_none()).await;
    node.actors.create_log().await.unwrap();
    assert_eq!(ada.call(cents(1), TIMEOUT).await, Ok(1));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn concurrent_commands_run_one_after_the_other_and_one_lookup_activates() {
    let machine = Machine::new(1);
    let node = machine.start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    let replies = join_all((0..200).map(|_| ada.call(cents(1), Duration::MAX))).await;
    let mut numbers: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=200).collect::<Vec<_>>());
    node.kill().await;
    let node = machine.start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    assert_eq!(ada.call(cents(0), TIMEOUT).await, Ok(200));
    let metrics = node.actors.metrics();
    assert_eq!((metrics.lookups, metrics.commits), (1, 0));
    assert_eq!(ada.call_latest(cents(0), TIMEOUT).await, Ok(200));
    assert_eq!(node.actors.metrics().commits, 1);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_panic_or_a_wrong_message_fails_only_its_command() {
    let node = Machine::new(1).start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    assert_eq!(ada.call(cents(5), TIMEOUT).await, Ok(1));
    assert_error(ada.call(cents(13), TIMEOUT).await, ErrorCode::ActorFailed, "decide dislikes");
    assert_error(ada.call(cents(17), TIMEOUT).await, ErrorCode::ActorFailed, "apply dislikes");
    let actor = ActorIdentity::new("account", "ada").unwrap();
    let call = |text| node.actors.call(&actor, json(text), CommandOptions::within(TIMEOUT));
    assert_error(call(r#"{"id": 1}"#).await, ErrorCode::MessageInvalid, "cents");
    assert_eq!(call(r#"{"id": 1, "cents": 2}"#).await, Ok(json("2")));
    assert_eq!(ada.state(TIMEOUT).await, Ok(Balance { cents: 7, transfers: 2 }));
    assert_eq!(node.delivered("ledger").await, ["1 0 5", "2 1 2"]);
    assert_eq!(node.actors.metrics().activations, 1);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_idempotency_key_belongs_to_one_command() {
    let node = Machine::new(1).start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    assert_eq!(ada.call_once("look", cents(0), TIMEOUT).await, Ok(0));
    let twice = join_all([0, 1].map(|_| ada.call_once("pay", cents(5), TIMEOUT))).await;
    assert_eq!(twice, [Ok(1), Ok(1)]);
    assert_eq!(ada.call_once("look", cents(0), TIMEOUT).await, Ok(0), "the first reply");
    let other = ada.call_once("pay", cents(6), TIMEOUT).await;
    assert_error(other, ErrorCode::RequestInvalid, "another command");
    assert_error(ada.call_once("", cents(6), TIMEOUT).await, ErrorCode::RequestInvalid, "not 0");
    node.kill().await;
}

/// The next version of `Account`, with a state of another type.
struct ChangedAccount;

impl DurableActor for ChangedAccount {
    const KIND: &'static str = "account";
    type State = u64;
    type Command = ();
    type Event = i64;
    type Reply = u64;

    fn decide(state: &u64, (): (), _: &mut CommandEffects<i64>) -> u64 {
        *state
    }

    fn apply(_: &mut u64, _: &i64) {}
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_state_that_no_longer_decodes_is_an_error_and_stays() {
    let node = Machine::new(1).start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    ada.call(cents(5), TIMEOUT).await.unwrap();
    node.actors.host::<ChangedAccount>().await.unwrap();
    let changed = node.actors.durable::<ChangedAccount>("ada").call((), TIMEOUT).await;
    assert_error(changed, ErrorCode::ActorFailed, "cannot be read as u64: invalid type: map");
    assert_error(ada.call(cents(5), TIMEOUT).await, ErrorCode::MessageInvalid, "expected unit");
    node.actors.host::<Account>().await.unwrap();
    assert_eq!(ada.call(cents(5), TIMEOUT).await, Ok(2));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn idle_actors_leave_the_memory_and_come_back() {
    let mut machine = Machine::new(1);
    machine.settings.idle_actors_max = 2;
    machine.settings.idle_timeout = Duration::from_secs(1);
    let node = machine.start_bank().await;
    for round in 1..=2 {
        for key in 0..100 {
            let account = node.actors.durable::<Account>(&key.to_string());
            assert_eq!(account.call(cents(1), TIMEOUT).await, Ok(round));
            assert!(node.actors.metrics().active <= 3 * 16);
        }
        eventually("all are idle", async || node.actors.metrics().active == 0).await;
    }
    assert_eq!(node.actors.metrics().lookups, 200);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_commands_and_changes_nothing() {
    let machine = Machine::new(1);
    let node = machine.start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    let mut done = ada.call(cents(1), TIMEOUT).await.unwrap();
    machine.base.disk.set_copy_on_write(true);
    machine.base.disk.set_capacity(machine.base.disk.used_bytes());
    let refused = loop {
        match ada.call(cents(1), Duration::from_secs(1)).await {
            Ok(number) => done = number,
            refused => break refused,
        }
    };
    assert_error(refused, ErrorCode::DiskFull, "");
    assert_eq!(ada.call(cents(0), TIMEOUT).await, Ok(done));
    machine.base.disk.set_capacity(u64::MAX);
    assert_eq!(ada.call(cents(1), TIMEOUT).await, Ok(done + 1));
    assert_eq!(node.delivered("ledger").await.len() as u64, done + 1);
    node.kill().await;
}

/// The command is the size of the next state and of the reply. A size of 0 clears the state.
struct Sizes(Arc<AtomicUsize>);

impl DurableKind for Sizes {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let commits = Arc::clone(&self.0);
        let decide = async move {
            tokio::task::yield_now().await;
            let (state, reply): (Option<usize>, usize) = turn.command.decode()?;
            let change = match state {
                None => StateChange::Unchanged,
                Some(0) => StateChange::Clear,
                Some(bytes) => StateChange::Replace(vec![7; bytes].into()),
            };
            let count = move || _ = commits.fetch_add(1, Ordering::Relaxed);
            let decision = DurableDecision::reply(json(&"1".repeat(reply)));
            Ok(DurableDecision { change, after_commit: Some(Box::new(count)), ..decision })
        };
        decide.boxed()
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_untyped_kind_has_limits_and_can_be_removed() {
    let (node, commits) = (Machine::new(1).start().await, Arc::new(AtomicUsize::new(0)));
    node.actors.host_kind("sizes", Arc::new(Sizes(Arc::clone(&commits)))).await.unwrap();
    let actor = ActorIdentity::new("sizes", "a/b").unwrap();
    let call = |state: Option<usize>, reply: usize| {
        let command = Envelope::encode(BodyFormat::Json, &(state, reply)).unwrap();
        node.actors.call(
            &actor,
            command,
            CommandOptions { latest: true, ..CommandOptions::within(TIMEOUT) },
        )
    };
    let state = async || node.actors.state(&actor, TIMEOUT).await.unwrap().map(|it| it.len());
    call(Some(STATE_BYTES_MAX), REPLY_BYTES_MAX).await.unwrap();
    assert_error(call(Some(STATE_BYTES_MAX + 1), 1).await, ErrorCode::RecordTooLarge, "the state");
    assert_error(call(Some(1), REPLY_BYTES_MAX + 1).await, ErrorCode::RecordTooLarge, "the reply");
    assert_eq!(state().await, Some(STATE_BYTES_MAX));
    call(Some(0), 1).await.unwrap();
    assert_eq!(state().await, None);
    call(Some(3), 1).await.unwrap();
    call(None, 1).await.unwrap();
    assert_eq!(commits.load(Ordering::Relaxed), 4);
    assert!(node.actors.remove_kind("sizes"));
    assert_error(call(Some(1), 1).await, ErrorCode::ActorNotFound, "does not host");
    node.kill_shards().await;
    assert_eq!(state().await, Some(3));
    node.kill().await;
}
