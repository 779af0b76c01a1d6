//! Which groups can move. Both clusters are asked now, because an old answer would let a consumer repeat records.

use crate::group_offsets::{GroupPositions, LONG_NAME, list_groups};
use crate::mirror::Mirror;
use crate::source::{OffsetKind, SourceGroup, SourceMetadata};
use futures::{StreamExt, stream};
use pyralog_api::{MirrorStatus, MirroredGroup, MirroredPartition};
use pyralog_groups::{ClusterGroups, GroupError, check_group_name};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

const GROUPS_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_GROUPS: usize = 4;

/// A state of [`MirroredGroup`], and its reason.
type GroupVerdict = (&'static str, String);

/// What the status says about the partitions, by their names.
struct PartitionFacts {
    /// Their offsets may mean other records at the source.
    stopped: BTreeSet<String>,
    source_ends: BTreeMap<String, u64>,
}

impl Mirror {
    pub(crate) async fn add_groups(&self, status: &mut MirrorStatus) {
        let stopped = status.partitions.iter().filter(|it| it.state == "stopped");
        let name = |it: &MirroredPartition| format!("{}/{}", it.log, it.partition);
        let mut facts = PartitionFacts {
            stopped: stopped.map(name).collect(),
            source_ends: status
                .partitions
                .iter()
                .filter_map(|it| Some((name(it), it.source_end?)))
                .collect(),
        };
        let listed = async {
            let metadata = self.metadata(Duration::from_secs(1)).await?;
            let directory = self.node.directory();
            let late = self.written_after_promotion(&metadata, &directory, |_| true).await;
            let partitions = late
                .keys()
                .filter_map(|name| directory.log(name))
                .flat_map(|log| log.partition_ids());
            facts.stopped.extend(partitions.map(|id| directory.partition_name(id)));
            let listing = list_groups(&self.source, &metadata, &self.entry.groups).await;
            let described: Vec<_> = listing
                .groups
                .iter()
                .map(|(address, group)| self.describe(&metadata, address, group, &facts))
                .collect();
            let mut described = stream::iter(described).buffered(CONCURRENT_GROUPS);
            while let Some(group) = described.next().await {
                status.groups.extend(group);
            }
            if status.groups.iter().any(|it| it.state == "ready")
                && self.source.may_hide_topics(&listing.groups[0].0).await
            {
                let ready = status.groups.iter_mut().filter(|it| it.state == "ready");
                ready.for_each(|it| it.reason += ", unless they also read a topic that the mirror's login may not describe");
            }
            listing.errors.first().cloned().map_or(Ok(()), Err)
        };
        let late = || ApiError::new(ErrorCode::Timeout, "the answers take too long");
        if !self.entry.groups.is_empty()
            && let Err(error) =
                timeout(GROUPS_TIMEOUT, listed).await.unwrap_or_else(|_| Err(late()))
        {
            status.problems.push(format!("the list of groups is incomplete: {error}"));
        }
    }

    /// `None` if the group has no offsets in the logs of the mirror.
    async fn describe(
        &self,
        metadata: &SourceMetadata,
        address: &str,
        group: &SourceGroup,
        facts: &PartitionFacts,
    ) -> Option<MirroredGroup> {
        let (state, reason) = match self.group_positions(address, &group.name, true).await {
            Ok(positions) if positions.offsets.is_empty() => return None,
            Ok(_) if check_group_name(&group.name).is_err() => ("blocked", LONG_NAME.to_owned()),
            Ok(positions) => self
                .judge(metadata, group, positions, facts)
                .await
                .unwrap_or_else(|it| ("unknown", it.to_string())),
            Err(error) => ("unknown", error.message),
        };
        Some(MirroredGroup { name: group.name.clone(), state: state.to_owned(), reason })
    }

    /// The members were listed before the offsets were read. So the offsets of an empty group are its last ones.
    async fn judge(
        &self,
        metadata: &SourceMetadata,
        group: &SourceGroup,
        positions: GroupPositions,
        facts: &PartitionFacts,
    ) -> Result<GroupVerdict, GroupError> {
        let (cluster, directory) =
            (ClusterGroups::new(&self.node.groups, &self.node.shen), self.node.directory());
        let (has_had_member, offsets) = match cluster.describe(&group.name).await {
            Err(GroupError::NotFound) => (false, Vec::new()),
            described => {
                let has_had_member = !described?.summary.protocol_type.is_empty();
                let mut offsets = cluster.offsets(&group.name).await?;
                offsets.retain(|offset| offset.committed.is_some());
                (has_had_member, offsets)
            }
        };
        let is_mirrored = |topic: &str| {
            directory
                .mirrors()
                .logs
                .get(topic)
                .is_some_and(|log| log.mirror == self.name && log.stage.is_read_only())
        };
        let mirrored_here = Vec::from_iter(
            offsets
                .iter()
                .filter(|it| it.committed.is_some() && is_mirrored(&it.partition.topic))
                .map(|it| format!("{}/{}", it.partition.topic, it.partition.partition)),
        );
        let removed = self
            .first_removed_position(metadata, &positions)
            .await
            .map_err(GroupError::Unavailable);
        let here = offsets.into_iter().filter_map(|it| {
            Some((
                format!("{}/{}", it.partition.topic, it.partition.partition),
                it.committed?.offset,
            ))
        });
        let here: BTreeMap<String, i64> = here.collect();
        let other_topic = positions.other_topic;
        let positions =
            Vec::from_iter(positions.offsets.into_iter().map(|(id, it)| {
                (directory.partition_name(id), it.ok().map(|it| it.offset.0 as i64))
            }));
        let verdict = |state, reason: &str| Ok((state, reason.to_owned()));
        if has_had_member && group.has_members == Some(true) {
            return verdict(
                "moved",
                "it has had members here and still has some at the source, so both sides may process a record",
            );
        } else if has_had_member {
            return verdict(
                "moved",
                "it has had members here, so its offsets are no longer copied",
            );
        } else if let Some((partition, _)) =
            positions.iter().find(|(partition, _)| facts.stopped.contains(partition))
        {
            return verdict(
                "blocked",
                &format!(
                    "{partition} has stopped, or its topic may have got records after the promotion"
                ),
            );
        } else if let Some(topic) = other_topic {
            return verdict(
                "blocked",
                &format!("it also has offsets in topic {topic:?}, which this mirror does not copy"),
            );
        } else if let Some(reason) = removed? {
            return verdict("blocked", &reason);
        } else if group.has_members == Some(true) {
            return verdict("active", "it has members at the source; stop them to move it");
        } else if let Some(partition) =
            mirrored_here.iter().find(|it| positions.iter().all(|(known, _)| known != *it))
        {
            return verdict(
                "blocked",
                &format!(
                    "it has an offset of {partition} only here; after `pyralog group delete`, the others are copied again"
                ),
            );
        }
        match positions
            .iter()
            .find(|(partition, offset)| offset.is_none() || here.get(partition) != offset.as_ref())
        {
            Some((partition, None)) => verdict(
                "copying",
                &format!("a transaction at the source has an offset of {partition}"),
            ),
            Some((partition, Some(offset))) => {
                let here = here.get(partition).map_or("none".to_owned(), i64::to_string);
                let reason = match facts
                    .source_ends
                    .get(partition)
                    .filter(|end| **end < *offset as u64)
                {
                    Some(end) => format!(
                        "its offset of {partition} is {offset}, but the source's records end at {end}; if that lasts, reset the offset there"
                    ),
                    None => format!(
                        "its offset of {partition} is {offset} at the source, and {here} here; it follows the log, unless a client has committed here"
                    ),
                };
                verdict("copying", &reason)
            }
            None if group.has_members.is_none() => verdict(
                "unknown",
                "its offsets are copied, but the source does not tell if it has members",
            ),
            None => verdict("ready", "its consumers can start here"),
        }
    }

    /// Names records that the group has not read, and that only the source still has. Kafka keeps expired records until
    /// their whole segment has expired.
    async fn first_removed_position(
        &self,
        metadata: &SourceMetadata,
        positions: &GroupPositions,
    ) -> Result<Option<String>, ApiError> {
        let directory = self.node.directory();
        let known = positions.offsets.iter().filter(|(id, _)| directory.placement(**id).is_some());
        let (ids, offsets): (Vec<PartitionId>, Vec<_>) =
            known.filter_map(|(id, it)| Some((*id, it.as_ref().ok()?.offset))).unzip();
        let watermarks = self.node.shen.for_all_nodes().records().offsets(&ids).await;
        for ((id, offset), watermarks) in ids.into_iter().zip(offsets).zip(watermarks) {
            let start = watermarks?.log_start;
            let Some(log) = directory.log_by_number(id.log).filter(|_| offset < start) else {
                continue;
            };
            let partition = (log.name.to_string(), id.partition.0);
            let first = offset.max(
                self.source.offsets(metadata, [partition.clone()], OffsetKind::Start).await?
                    [&partition],
            );
            if first < start {
                let name = directory.partition_name(id);
                return Ok(Some(format!(
                    "it has not read the offsets {first} to {} of {name}, which retention has removed here; let it read them at the source",
                    start.0 - 1
                )));
            }
        }
        Ok(None)
    }
}
