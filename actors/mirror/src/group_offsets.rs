//! Copies the committed offsets of the groups that this node coordinates.
//!
//! An offset is limited to the end of the local partition, so a consumer that moves early skips nothing. The
//! coordinator refuses to replace what a client has done here.

use crate::mirror::Mirror;
use crate::patterns::matches_any;
use crate::router::METADATA_INTERVAL;
use crate::source::{
    AskGroupOffsets, AskGroups, SourceClient, SourceGroup, SourceMetadata, SourceOffset,
};
use futures::future::join_all;
use futures::{StreamExt, stream};
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{Directory, MirrorStage};
use pyralog_groups::{
    ClusterGroups, CommittedOffset, OffsetToCommit, TopicPartition, check_group_name,
};
use pyralog_model::{ApiError, ErrorCode, LogName, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const GROUPS_JOB: &str = "groups";
pub(crate) const LONG_NAME: &str = "its name has more than 249 bytes, so it cannot exist here";
const INTERVAL: Duration = Duration::from_secs(1);
const LIST_INTERVAL: Duration = Duration::from_secs(3);
const CONCURRENT_COMMITS: usize = 16;

/// The groups of a source that match, each with the address of its coordinator.
#[derive(Default)]
pub(crate) struct GroupListing {
    pub(crate) groups: Vec<(String, SourceGroup)>,
    /// The errors of the brokers whose groups are missing.
    pub(crate) errors: Vec<ApiError>,
}

/// The offsets of a group at the source.
#[derive(Default)]
pub(crate) struct GroupPositions {
    /// Those in the logs of the mirror. An error means that a transaction will change one.
    pub(crate) offsets: BTreeMap<PartitionId, Result<SourceOffset, ApiError>>,
    /// One of the other topics in which the group has an offset.
    pub(crate) other_topic: Option<String>,
}

pub(crate) struct GroupOffsetsJob {
    mirror: Arc<Mirror>,
    listing: Option<(GroupListing, Instant)>,
}

impl GroupOffsetsJob {
    pub(crate) fn new(mirror: Arc<Mirror>) -> GroupOffsetsJob {
        GroupOffsetsJob { mirror, listing: None }
    }

    async fn copy(&mut self) -> Result<(), ApiError> {
        let mirror = &self.mirror;
        let metadata = mirror.metadata(METADATA_INTERVAL).await?;
        let (listing, listed_at) =
            match self.listing.take().filter(|(_, at)| at.elapsed() < LIST_INTERVAL) {
                Some(recent) => recent,
                None => (
                    list_groups(&mirror.source, &metadata, &mirror.entry.groups).await,
                    Instant::now(),
                ),
            };
        mirror.copy_groups(&metadata, &listing).await?;
        self.listing = Some((listing, listed_at));
        Ok(())
    }
}

impl PeriodicJob for GroupOffsetsJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let has_work = !self.mirror.entry.groups.is_empty()
            && !self.mirror.logs_with_groups(&self.mirror.node.directory()).is_empty();
        let result = if has_work { self.copy().await } else { Ok(()) };
        let problem = result
            .as_ref()
            .err()
            .map(|error| format!("the offsets of groups are not copied: {error}"));
        self.mirror.set_problems(GROUPS_JOB, problem.into_iter().collect());
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(INTERVAL)
    }
}

/// Kafka's request for a coordinator can create a topic, so the brokers are asked for their own groups instead.
pub(crate) async fn list_groups(
    source: &SourceClient,
    metadata: &SourceMetadata,
    patterns: &[String],
) -> GroupListing {
    let addresses = Vec::from_iter(metadata.brokers.values().filter(|_| !patterns.is_empty()));
    let calls: Vec<_> = addresses.iter().map(|address| source.call(address, &AskGroups)).collect();
    let mut listing = GroupListing::default();
    for (address, answer) in addresses.iter().zip(join_all(calls).await) {
        let is_chosen = |group: &SourceGroup| matches_any(patterns, &group.name);
        match answer.flatten() {
            Ok(groups) => listing
                .groups
                .extend(groups.into_iter().filter(is_chosen).map(|it| ((*address).clone(), it))),
            Err(error) => listing.errors.push(error),
        }
    }
    listing.groups.sort_by(|a, b| a.1.name.cmp(&b.1.name));
    listing
}

impl Mirror {
    /// After a planned promotion, consumers may still read the rest at the source.
    fn logs_with_groups(&self, directory: &Directory) -> BTreeSet<LogName> {
        let logs = self.logs(directory).filter(|(_, log)| {
            !matches!(
                log.stage,
                MirrorStage::Promoting { is_forced: true, .. }
                    | MirrorStage::Promoted { source_ends: None }
                    | MirrorStage::Replacing
            )
        });
        logs.map(|(log, _)| log.name.clone()).collect()
    }

    pub(crate) async fn group_positions(
        &self,
        address: &str,
        group: &str,
        is_stable: bool,
    ) -> Result<GroupPositions, ApiError> {
        let offsets = self.source.call(address, &AskGroupOffsets { group, is_stable }).await??;
        let directory = self.node.directory();
        let mut positions = GroupPositions::default();
        for ((topic, number), offset) in offsets {
            let Some(offset) = offset.transpose() else { continue };
            let claim = directory.mirrors().logs.get_key_value(topic.as_str());
            let claim = claim
                .filter(|(_, log)| log.mirror == self.name && log.stage != MirrorStage::Deleted);
            match claim.and_then(|(name, _)| directory.log(name)) {
                Some(log) => {
                    _ = positions.offsets.insert(PartitionId::new(log.number.0, number), offset)
                }
                None => positions.other_topic = Some(topic),
            }
        }
        Ok(positions)
    }

    /// Copies all that it can, and returns the first error.
    pub(crate) async fn copy_groups(
        &self,
        metadata: &SourceMetadata,
        listing: &GroupListing,
    ) -> Result<(), ApiError> {
        let _one_at_a_time = self.copying_groups.lock().await;
        let cluster = ClusterGroups::new(&self.node.groups, &self.node.shen);
        let (mut failure, mut all, mut silent) =
            (listing.errors.first().cloned(), Vec::new(), BTreeSet::new());
        let is_own = |name| check_group_name(name).is_ok() && cluster.coordinator(name).is_none();
        for (address, group) in listing.groups.iter().filter(|(_, it)| is_own(&it.name)) {
            if !silent.contains(address) {
                match self.group_positions(address, &group.name, false).await {
                    Ok(positions) => all.push((group.name.as_str(), positions.offsets)),
                    Err(error) => {
                        silent.extend(
                            (error.code == ErrorCode::SourceUnavailable).then_some(address),
                        );
                        failure = Some(error);
                    }
                }
            }
        }
        let ids: BTreeSet<PartitionId> =
            all.iter().flat_map(|(_, positions)| positions.keys().copied()).collect();
        let limits = self.offset_limits(metadata, ids).await;
        let mut commits = Vec::new();
        for (group, positions) in all {
            let offsets = positions.into_iter().filter_map(|(id, position)| {
                let ((topic, end), SourceOffset { offset, metadata }) =
                    (limits.get(&id)?, position.ok()?);
                Some(OffsetToCommit {
                    partition: TopicPartition {
                        topic: topic.to_string(),
                        partition: id.partition.0,
                    },
                    log: id.log,
                    // A Java consumer would take the source's epoch for the newest one of this cluster.
                    committed: CommittedOffset {
                        offset: offset.min(*end).0 as i64,
                        leader_epoch: -1,
                        metadata,
                    },
                })
            });
            commits.push(self.commit(group, offsets.collect()));
        }
        let results: Vec<_> =
            stream::iter(commits).buffer_unordered(CONCURRENT_COMMITS).collect().await;
        failure.map_or(Ok(()), Err).and(results.into_iter().collect())
    }

    async fn commit(&self, group: &str, offsets: Vec<OffsetToCommit>) -> Result<(), ApiError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let copied = self.node.groups.copy_offsets(group, offsets).await;
        // The first copy creates `__groups`, which may give the group to another node.
        let is_elsewhere =
            || ClusterGroups::new(&self.node.groups, &self.node.shen).coordinator(group).is_some();
        copied.or_else(|error| match is_elsewhere() {
            true => Ok(()),
            false => {
                Err(ApiError::new(ErrorCode::Unavailable, format!("group {group:?}: {error}")))
            }
        })
    }

    /// The name and the end of each partition whose offsets mean the same on both sides.
    async fn offset_limits(
        &self,
        metadata: &SourceMetadata,
        ids: BTreeSet<PartitionId>,
    ) -> BTreeMap<PartitionId, (LogName, Offset)> {
        let directory = self.node.directory();
        let mut logs = self.logs_with_groups(&directory);
        let is_used =
            |log: &pyralog_directory::LogEntry| log.partition_ids().any(|id| ids.contains(&id));
        // The ends are read after the offsets. If they are unchanged, no offset is past the end at the promotion.
        for name in self.written_after_promotion(metadata, &directory, is_used).await.into_keys() {
            logs.remove(&name);
        }
        let name_of = |id: &PartitionId| {
            let log =
                directory.log_by_number(id.log).filter(|log| id.partition.0 < log.partitions)?;
            let is_same_topic = metadata
                .topics
                .get(log.name.as_str())?
                .may_have_id(directory.mirrored_log(id.log)?.topic_id);
            (is_same_topic && logs.contains(&log.name)).then(|| log.name.clone())
        };
        let ends = self
            .checked_ends(ids.iter().copied().filter(|id| name_of(id).is_some()).collect())
            .await;
        ends.into_iter().filter_map(|(id, end)| Some((id, (name_of(&id)?, end)))).collect()
    }
}
