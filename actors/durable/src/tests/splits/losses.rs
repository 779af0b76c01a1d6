//! Children that have lost all their commits, as after a restore of the newest uploads.

use super::{Counter, MANY, SHORT, Step, family, key_in, machine, start};
use crate::DurableMutation;
use crate::layout::ShardLayout;
use crate::record::{LAYOUT_KEY, ShardRecord};
use crate::tests::commands::assert_error;
use crate::tests::node::TestNode;
use crate::tests::{TIMEOUT, eventually};
use pyralog_api::LostShard;
use pyralog_model::{BatchBuilder, ErrorCode, LeaderEpoch};
use tokio::time::timeout;

impl TestNode {
    /// A shard reads its layout at its next start. Without one, it ignores all its records.
    async fn store_layout(&self, shard: u32, layout: Option<ShardLayout>) {
        let (mut batch, value) =
            (BatchBuilder::new(), layout.map(|it| ShardRecord::Layout(it).encode()));
        batch.push(0, Some(LAYOUT_KEY.as_bytes()), value.as_deref(), &[]);
        let log = self.actors.0.log.wait_until_led(shard).await;
        log.append(vec![batch.finish().unwrap()]).await.unwrap();
    }

    /// Returns the shards that have waited.
    async fn accept_losses(&self, total: u32) -> Vec<LostShard> {
        let lost = self.actors.lost_shards().await.unwrap();
        // A shard that starts again needs a new consent.
        let have_begun = async || {
            self.actors.accept_loss(&lost).await.is_ok()
                && self.actors.lost_shards().await == Ok(Vec::new())
        };
        eventually("the consent", have_begun).await;
        self.wait_for_split(total).await;
        lost
    }
}

fn lost(shard: u32, has_copy: bool) -> LostShard {
    LostShard { shard, has_copy, waits_for_parent: false }
}

/// The layout of shard 0 after its first split.
fn finished(removal_due_ms: i64) -> Option<ShardLayout> {
    Some(ShardLayout::first(16).sealed(LeaderEpoch(1)).doubled(removal_due_ms))
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_child_that_has_lost_its_split_copies_again_and_reports_the_loss() {
    let (node, key) = (start(&machine(None)).await, key_in("counter", "a", 16));
    node.step(&key_in("counter", "a", 0), Step::Count(0)).await;
    node.step(&key, Step::Count(0)).await;
    node.store_layout(0, finished(i64::MAX)).await;
    node.kill_shards().await;
    let counter = node.actors.durable::<Counter>(&key);
    let names_remedy =
        async || counter.state(SHORT).await.is_err_and(|it| it.message.contains("--shards 32"));
    eventually("the remedy", names_remedy).await;
    node.actors.split_shards(32).await.unwrap();
    eventually("the list", async || node.actors.lost_shards().await.is_ok()).await;
    assert_eq!(node.accept_losses(32).await, [lost(16, false)]);
    node.step(&key, Step::Count(1)).await;
    assert_eq!(node.counted(&key, 0).await, (2, 2));
    let listed = node.all_actors().await.unwrap();
    let mut losses: Vec<_> =
        listed.iter().map(|it| (it.actor.shard(32), it.loss.is_some())).collect();
    losses.sort_unstable();
    assert_eq!(losses, [(0, false), (16, true)]);
    node.kill().await;
}

/// A counter gets a number before its split, and one after it. Then its shard is lost.
async fn lose_counter(
    mutation: Option<DurableMutation>,
    removal_due_ms: i64,
) -> (TestNode, String) {
    let (node, key) = (start(&machine(mutation)).await, key_in("counter", "a", 16));
    node.step(&key, Step::Count(0)).await;
    node.split(32).await;
    node.step(&key, Step::Count(1)).await;
    node.store_layout(16, None).await;
    node.store_layout(0, finished(removal_due_ms)).await;
    node.kill_shards().await;
    (node, key)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_lost_child_serves_nobody_before_the_consent() {
    const REMEDY: &str = "shard 16 of durable actors has lost all its commits";
    let (node, key) = lose_counter(None, i64::MAX).await;
    let counter = node.actors.durable::<Counter>(&key);
    let is_refused =
        async || counter.state(SHORT).await.is_err_and(|it| it.message.contains(REMEDY));
    eventually("the warning", async || node.actors.warnings().await.concat().contains(REMEDY))
        .await;
    let refused = timeout(TIMEOUT, counter.state(TIMEOUT * 10)).await.expect("a quick refusal");
    assert_error(refused, ErrorCode::Unavailable, REMEDY);
    assert_error(node.actors.split_shards(64).await, ErrorCode::Unavailable, "actors recover");
    node.step(&key_in("counter", "a", 0), Step::Count(0)).await;
    assert_eq!(node.accept_losses(32).await, [lost(16, true)]);
    assert_eq!((node.counted(&key, 0).await, node.actors.warnings().await), ((1, 1), Vec::new()));

    // A consent holds for one loss.
    node.store_layout(16, None).await;
    node.kill_shards().await;
    eventually("the refusal", is_refused).await;
    node.kill().await;

    let (node, key) = lose_counter(Some(DurableMutation::LossNeedsNoConsent), i64::MAX).await;
    assert_eq!(node.counted(&key, 0).await, (1, 1));
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_lost_child_needs_no_consent_once_its_parent_has_gone_back_too() {
    let (node, key) = lose_counter(None, i64::MAX).await;
    eventually("the wait", async || node.actors.warnings().await.concat().contains("has lost"))
        .await;
    node.store_layout(0, None).await;
    node.kill_shard(0).await;
    node.wait_for_split(32).await;
    assert_eq!(node.counted(&key, 0).await, (1, 1));
    node.kill().await;
}

/// The parent's copy is due when the child is lost. Returns the state of the counter after the consent.
async fn recover_late(mutation: Option<DurableMutation>) -> (u32, u32) {
    let (node, key) = lose_counter(mutation, 0).await;
    let has_tried = async || {
        let stored = node.actors.0.shard_log(0).unwrap().layout().await.unwrap().unwrap();
        let error = node.last_error_of_shard(0).await.unwrap_or_default();
        stored.removal_due_ms.is_none() || error.contains("shard 16 has lost its commits")
    };
    eventually("the attempt to remove the copy", has_tried).await;
    node.accept_losses(32).await;
    let state = node.counted(&key, 0).await;
    node.kill().await;
    state
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_parent_keeps_its_copy_while_the_child_is_lost() {
    assert_eq!(recover_late(None).await, (1, 1));
    assert_eq!(recover_late(Some(DurableMutation::CopyOfLostChildIsRemoved)).await, (0, 0));
}

/// The children lose all their commits after two splits. Also returns the timers of the family after that.
async fn lose_waiting_children(mutation: Option<DurableMutation>) -> (TestNode, u64) {
    let (node, keys) = (start(&machine(mutation)).await, family("blocked"));
    for key in &keys {
        node.step(key, Step::Remind { delay_ms: 3_600_000, number: 999 }).await;
        node.step(key, Step::Remind { delay_ms: 3_600_000, number: 998 }).await;
    }
    node.block_messages(&keys).await;
    node.split(64).await;
    for child in [48, 32, 16] {
        node.store_layout(child, None).await;
    }
    node.pyramid.store.run_cleanup().await.unwrap();
    node.kill_shards().await;
    // Shard 48 comes from shard 16, which splits again.
    let listed = node.accept_losses(64).await.into_iter().map(|it| (it.shard, it.waits_for_parent));
    assert_eq!(Vec::from_iter(listed), [(16, false), (32, false), (48, true)]);
    node.actors.host::<Counter>().await.unwrap();
    node.create_log("gate", 1, &[]).await;
    let mut timers = 0;
    for shard in [0, 16, 32, 48] {
        let index = node.actors.0.shard_log(shard).unwrap().timers().await.unwrap();
        timers += index.len();
    }
    (node, timers)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_child_that_has_lost_its_split_gets_its_messages_and_timers_again() {
    let (node, timers) = lose_waiting_children(None).await;
    assert_eq!(timers, 8);
    for key in &family("blocked") {
        assert_eq!(node.counted(key, MANY).await, (MANY, MANY));
    }
    node.expect_waiting(0, 8).await;
    node.kill().await;
    let (node, timers) = lose_waiting_children(Some(DurableMutation::CopyIsNotKept)).await;
    assert_eq!(timers, 2);
    node.kill().await;
}
