//! Compares the offsets of this node's groups with the starts of their partitions.

use super::{GroupResult, Groups, unexpected_response};
use crate::protocol::{CommitOffsets, OffsetToCommit, TopicPartition};
use crate::state_machine::{GroupRequest, GroupResponse, LOSS_WARNING_TIME};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;

/// The longest time for which a partition that does not answer delays a commit.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

impl Groups {
    /// Stores how many removed offsets a commit passes, because nothing would show them afterwards. Commits for
    /// logs without a limit of retention do not pay for the lookup. Returns the partitions for `begin_counts`.
    pub(super) async fn count_skipped(&self, commit: &CommitOffsets) -> BTreeSet<TopicPartition> {
        let Some(shen) = &self.shen else { return BTreeSet::new() };
        let has_retention = |offset: &&OffsetToCommit| {
            let log = shen.view().log(&offset.partition.topic);
            log.is_some_and(|log| log.settings.cleanup.has_retention_limit())
        };
        let offsets = commit.offsets.iter().filter(has_retention);
        let partitions = BTreeSet::from_iter(offsets.map(|offset| offset.partition.clone()));
        if partitions.is_empty() || !self.logs().stores_expired_offsets() {
            return BTreeSet::new();
        }
        // A consumer that is no member may have chosen only some partitions.
        let topics = partitions.iter().filter(|_| !commit.member.is_empty()).map(|it| &it.topic);
        let with_count = |topic: &String| {
            shen.view().log(topic).map(|log| (topic.clone(), (log.number, log.partitions)))
        };
        let logs = BTreeSet::from_iter(topics).into_iter().filter_map(with_count).collect();
        let lookup = timeout(LOOKUP_TIMEOUT, self.logs().log_starts(partitions.clone()));
        let mut starts = lookup.await.unwrap_or_default();
        let silent = partitions.into_iter().filter(|it| !starts.contains_key(it)).collect();
        for OffsetToCommit { partition, committed, .. } in &commit.offsets {
            // The consumer may have fetched the later records before they were removed.
            if let Some(start) = starts.get_mut(partition) {
                start.offset = start.offset.min(committed.offset.try_into().unwrap_or(0));
            }
        }
        // If the coordinator is not available, the commit fails too.
        let request =
            GroupRequest::CountExpired { group: commit.group.clone(), starts, silent, logs };
        let Ok(GroupResponse::Partitions(mut uncounted)) = self.call(&commit.group, request).await
        else {
            return BTreeSet::new();
        };
        for offset in &commit.offsets {
            uncounted.remove(&offset.partition);
        }
        uncounted
    }

    /// Follows a commit. A later one tries again after a failure, and for partitions that do not answer.
    pub(super) async fn begin_counts(&self, group: &str, partitions: BTreeSet<TopicPartition>) {
        if partitions.is_empty() {
            return;
        }
        let lookup = timeout(LOOKUP_TIMEOUT, self.logs().log_starts(partitions.clone()));
        let starts = lookup.await.unwrap_or_default();
        let silent = partitions.into_iter().filter(|it| !starts.contains_key(it)).collect();
        let request = GroupRequest::BeginCounts { group: group.to_owned(), starts, silent };
        let _ = self.call(group, request).await;
    }

    /// The idle groups that nearly full coordinators have deleted since the start of this node.
    pub fn evictions(&self) -> u64 {
        self.shared.slots.iter().map(|slot| slot.evictions.load(Ordering::Relaxed)).sum()
    }

    /// The last of these groups, while the status must mention it.
    pub(crate) fn recent_eviction(&self) -> Option<String> {
        let slots = self.shared.slots.iter();
        let (at, name) = slots.filter_map(|slot| slot.last_eviction.borrow().clone()).max()?;
        (self.clock().monotonic().since(at) < LOSS_WARNING_TIME).then_some(name)
    }

    /// The groups of this node that the status must mention, each with its number of expired offsets.
    pub(crate) async fn losses(&self) -> GroupResult<BTreeMap<String, u64>> {
        let count = if self.log_exists()? { self.logs().coordinators() } else { 0 };
        let own = Vec::from_iter((0..count).filter(|it| self.logs().check_leader(*it).is_ok()));
        let (mut partitions, mut losses) = (BTreeSet::new(), BTreeMap::new());
        for &number in &own {
            self.wait_for_coordinator(number).await?;
            match self.call_coordinator(number, GroupRequest::ListPartitions).await? {
                GroupResponse::Partitions(more) => partitions.extend(more),
                other => return Err(unexpected_response(&other)),
            }
        }
        let starts = Arc::new(self.logs().log_starts(partitions).await);
        for number in own {
            match self
                .call_coordinator(number, GroupRequest::ListLosses(Arc::clone(&starts)))
                .await?
            {
                GroupResponse::Losses(more) => losses.extend(more),
                other => return Err(unexpected_response(&other)),
            }
        }
        Ok(losses)
    }
}
