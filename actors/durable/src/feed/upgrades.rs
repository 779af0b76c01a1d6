//! Finds the partitions of a feed whose state still needs an upgrade.

use super::stored::StoredFeed;
use super::{FeedListing, FeedSpec};
use crate::DurableActors;
use futures::{StreamExt, stream};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const CONCURRENT_READS: usize = 16;

impl DurableActors {
    /// Waits some seconds until each state has passed the upgrade with this hash. Returns the partitions that
    /// may not have. It omits those that have stopped at a fault, because they may need another upgrade.
    pub async fn wait_for_feed_upgrade(&self, spec: &FeedSpec, upgrade: u64) -> BTreeSet<u32> {
        let (feed, deadline) = (&FeedListing::of(spec), Instant::now() + WAIT_MAX);
        let count = self.0.shen.view().log(&feed.log).map_or(0, |log| log.partitions);
        let passed = |partition| async move {
            let (actor, time_left) = (feed.actor(partition).ok()?, deadline - Instant::now());
            let Some(state) = self.state(&actor, time_left).await.ok()? else {
                return Some(partition);
            };
            let StoredFeed { state, extras, .. } = StoredFeed::decode(&state)?;
            (state.is_empty() || extras.upgrades.contains(&upgrade)).then_some(partition)
        };
        let mut waiting = BTreeSet::from_iter(0..count);
        while Instant::now() < deadline {
            let reads = stream::iter(waiting.clone()).map(passed);
            let done: Vec<_> = reads.buffer_unordered(CONCURRENT_READS).boxed().collect().await;
            done.iter().flatten().for_each(|partition| _ = waiting.remove(partition));
            if waiting.is_empty() {
                return waiting;
            }
            sleep(POLL_INTERVAL).await;
        }
        for status in self.feed_statuses().await {
            if status.full_name() == feed.full_name() && status.state == "stopped" {
                waiting.remove(&status.partition);
            }
        }
        waiting
    }
}
