//! Outputs that cannot be appended, and targets that forget sessions.

use super::commands::assert_error;
use super::node::{Machine, TestNode};
use super::{Account, TIMEOUT, Transfer, eventually};
use crate::{
    ActorIdentity, ActorOutput, CommandEffects, CommandOptions, DurableActor, DurableDecision,
    DurableKind, DurableTurn, OUTPUTS_BYTES_MAX, TimedOutput,
};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use pyralog_directory::DirectoryCommand;
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{
    ApiError, BatchBuilder, CleanupPolicy, ErrorCode, LogSettings, PartitionId, TransactionId,
    partition_of, with_transactional_bit,
};
use pyralog_pharaoh::simulated::SimBehaviour;
use pyralog_shen::{ProducedBatches, ValidatedAppend};
use std::sync::Arc;
use std::time::Duration;

/// Counts its commands, and appends what they say: log, partition, key, bytes of the value.
struct Writer;

type Write = (String, Option<u32>, Option<String>, usize);

impl DurableActor for Writer {
    const KIND: &'static str = "writer";
    type State = u32;
    type Command = Vec<Write>;
    type Event = ();
    type Reply = u32;

    fn decide(count: &u32, writes: Vec<Write>, effects: &mut CommandEffects<()>) -> u32 {
        for (log, partition, key, bytes) in writes {
            let output =
                ActorOutput::new(log, key.as_deref().map(str::as_bytes), "x".repeat(bytes));
            let headers = vec![("by".to_owned(), Some(effects.key().to_owned().into()))];
            effects.output(ActorOutput { partition, headers, ..output });
        }
        effects.event(());
        count + 1
    }

    fn apply(count: &mut u32, (): &()) {
        *count += 1;
    }
}

fn write(log: &str, key: Option<&str>, bytes: usize) -> Write {
    (log.to_owned(), None, key.map(str::to_owned), bytes)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_impossible_output_fails_its_command_before_the_commit() {
    let node = Machine::new(1).start().await;
    node.create_log("plain", 4, &[]).await;
    let settings = [("cleanup.policy", "compact"), ("max.message.bytes", "1024")];
    node.create_log("table", 1, &settings).await;
    node.actors.host::<Writer>().await.unwrap();
    let writer = node.actors.durable::<Writer>("w");
    for (wrong, code, part) in [
        (write("none", None, 1), ErrorCode::LogNotFound, "create it first"),
        (write("no name", None, 1), ErrorCode::LogNameInvalid, "can be no log"),
        (write("__actors", Some("k"), 1), ErrorCode::LogNameInvalid, "own logs"),
        (("plain".to_owned(), Some(4), None, 1), ErrorCode::PartitionNotFound, "partition 4"),
        (write("table", None, 1), ErrorCode::KeyMissing, "needs a key"),
        (write("table", Some("k"), 1_000), ErrorCode::RecordTooLarge, "max.message.bytes"),
        (write("plain", None, OUTPUTS_BYTES_MAX), ErrorCode::RecordTooLarge, "the outputs"),
    ] {
        assert_error(writer.call(vec![write("plain", None, 1), wrong], TIMEOUT).await, code, part);
    }
    let mut writes = vec![write("table", Some("k"), 900); 3];
    writes.push(write("plain", Some("21"), 2));
    assert_eq!(writer.call(writes, TIMEOUT).await, Ok(1));
    assert_eq!(node.delivered("plain").await, ["xx"]);
    let id =
        PartitionId::new(node.shen.view().log("plain").unwrap().number.0, partition_of(b"21", 4));
    assert_eq!(node.shen.records().watermarks(id).unwrap().high.0, 1);
    let table = node.records("table").await;
    assert_eq!((table.len(), table[0].headers[0].value.as_deref()), (3, Some(&b"w"[..])));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_blocked_log_refuses_commands_with_the_cause_until_it_is_repaired_or_deleted() {
    let machine = Machine::new(1);
    let node = machine.start().await;
    for log in ["repaired", "deleted", "other"] {
        node.create_log(log, 1, &[]).await;
    }
    node.actors.host::<Writer>().await.unwrap();
    let writer = node.actors.durable::<Writer>("w");
    // Without an Obelisk the shard gets no producer session, so the outputs wait.
    machine.base.obelisk.set_behaviour(SimBehaviour::Unavailable);
    writer.call(vec![write("deleted", None, 1)], TIMEOUT).await.unwrap();
    for _ in 0..5 {
        writer.call(vec![write("repaired", None, 900_000)], TIMEOUT).await.unwrap();
    }
    let (deleted, repaired) =
        (node.shen.view().log("deleted").unwrap(), node.shen.view().log("repaired").unwrap());
    node.kill().await;
    machine.base.obelisk.set_behaviour(SimBehaviour::Healthy);
    let mut settings = repaired.settings.clone();
    settings.cleanup.policy = CleanupPolicy::Compact;
    let alter = |settings| DirectoryCommand::AlterLog { number: repaired.number, settings };
    machine.base.obelisk.apply(alter(settings)).unwrap();
    machine.base.obelisk.apply(DirectoryCommand::DeleteLog { number: deleted.number }).unwrap();
    let node = machine.start().await;
    node.actors.host::<Writer>().await.unwrap();
    let writer = node.actors.durable::<Writer>("w");
    let more = || writer.call(vec![write("repaired", Some("k"), 1)], Duration::from_millis(200));
    eventually("the cause is named", async || {
        let error = more().await.unwrap_err();
        error.code == ErrorCode::Overloaded && error.message.contains("has no key")
    })
    .await;
    assert_eq!(writer.call(vec![write("other", None, 1)], TIMEOUT).await, Ok(7));
    eventually("other logs go on", async || node.records("other").await.len() == 1).await;
    eventually("the drop is counted", async || node.actors.metrics().outputs_dropped == 1).await;
    machine.base.obelisk.apply(alter(repaired.settings.clone())).unwrap();
    assert_eq!(node.delivered("repaired").await.len(), 5);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn outputs_are_not_appended_again_to_a_log_that_forgot_their_session() {
    let mut machine = Machine::new(1);
    machine.settings.producer_id_expiration = Duration::from_millis(10);
    let node = machine.start_bank().await;
    let ada = node.actors.durable::<Account>("ada");
    for id in 1..=3 {
        ada.call(Transfer { id, cents: 1 }, TIMEOUT).await.unwrap();
    }
    assert_eq!(node.delivered("ledger").await.len(), 3);
    let id =
        PartitionId::new(node.shen.view().log("ledger").unwrap().number.0, partition_of(b"ada", 2));
    restart_with_expired_session(&node, id, machine.settings.producer_id_expiration).await;
    ada.call(Transfer { id: 4, cents: 1 }, TIMEOUT).await.unwrap();
    assert_eq!(node.delivered("ledger").await, ["1 1 1", "2 2 1", "3 3 1", "4 4 1"]);
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn outputs_behind_an_open_transaction_are_not_appended_again() {
    let mut machine = Machine::new(1);
    machine.settings.producer_id_expiration = Duration::from_millis(10);
    let node = machine.start_bank().await;
    let (ada, records) = (node.actors.durable::<Account>("ada"), node.shen.records());
    let id =
        PartitionId::new(node.shen.view().log("ledger").unwrap().number.0, partition_of(b"ada", 2));
    open_transaction(&node, id).await;
    let deposit = async |id| {
        ada.call(Transfer { id, cents: 1 }, TIMEOUT).await.unwrap();
        eventually("outputs", async || node.actors.metrics().outputs_waiting == 0).await;
    };
    deposit(1).await;
    deposit(2).await;
    restart_with_expired_session(&node, id, machine.settings.producer_id_expiration).await;
    deposit(3).await;
    records.abort_orphan(records.open_transactions()[0]).await.unwrap();
    assert_eq!(node.delivered("ledger").await, ["1 1 1", "2 2 1", "3 3 1"]);
    node.kill().await;
}

async fn open_transaction(node: &TestNode, id: PartitionId) {
    let mut batch = BatchBuilder::new();
    batch.push(node.pyramid.store.clock().wall().0, None, Some(b"open"), &[]);
    let batch = with_transactional_bit(&batch.finish_for(1 << 50, 0, 0).unwrap(), true);
    let batches =
        ProducedBatches::split(batch, &LogSettings::default()).unwrap().validate().unwrap();
    let consent = Some(TransactionId(1));
    let append = ValidatedAppend { batches, waits_for_copies: true, refused: None, consent };
    node.shen.records().append_validated(id, append).await.unwrap().await.unwrap();
}

/// Appends one record to `copies`, with the command as its timestamp.
struct Copier;

impl DurableKind for Copier {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let decision = turn.command.decode().map(|timestamp| {
            let output = ActorOutput::new("copies", None, format!("{timestamp:?}"));
            let outputs = vec![TimedOutput { output, timestamp }];
            DurableDecision { outputs, ..DurableDecision::reply(turn.command) }
        });
        ready(decision).boxed()
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn outputs_with_old_timestamps_keep_them_and_are_not_repeated_after_a_restart() {
    let mut machine = Machine::new(1);
    machine.settings.producer_id_expiration = Duration::from_millis(10);
    let node = machine.start().await;
    node.create_log("copies", 1, &[]).await;
    node.actors.host_kind("copier", Arc::new(Copier)).await.unwrap();
    let actor = ActorIdentity::new("copier", "a").unwrap();
    let copy = async |timestamp: i64| {
        let command = Envelope::encode(BodyFormat::Json, &timestamp).unwrap();
        node.actors.call(&actor, command, CommandOptions::within(TIMEOUT)).await.unwrap();
    };
    let id = PartitionId::new(node.shen.view().log("copies").unwrap().number.0, 0);
    for timestamps in [[1_000_000_000, 1_000_000_001], [-1, 5]] {
        for timestamp in timestamps {
            copy(timestamp).await;
        }
        node.delivered("copies").await;
        restart_with_expired_session(&node, id, machine.settings.producer_id_expiration).await;
    }
    copy(7).await;
    assert_eq!(node.delivered("copies").await.len(), 5);
    let timestamps: Vec<i64> = node.records("copies").await.iter().map(|it| it.timestamp).collect();
    assert_eq!(timestamps, [1_000_000_000, 1_000_000_001, -1, 5, 7]);
    node.kill().await;
}

/// Waits until the target partition has forgotten the session of the shard, and ends the shard. The
/// progress is saved once a second, so the next run finds the outputs undelivered.
async fn restart_with_expired_session(node: &TestNode, id: PartitionId, expiration: Duration) {
    let target = node.pyramid.store.partition(id).unwrap();
    eventually("the session expires", async || {
        target.expire_idle_sessions(node.pyramid.store.clock().monotonic(), expiration);
        // The session of an open transaction never expires.
        target.session_count() == target.open_transactions().len()
    })
    .await;
    node.kill_shards().await;
    eventually("the shard ends", async || node.actors.metrics().active == 0).await;
}
