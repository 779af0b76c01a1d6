//! Which groups can move. Both clusters are asked now, because an old answer would let a consumer repeat records.

use crate::group_offsets::{GroupPositions, list_groups};
use crate::mirror::Mirror;
use crate::source::SourceGroup;
use futures::{StreamExt, stream};
use pyralog_api::{MirrorStatus, MirroredGroup};
use pyralog_groups::{ClusterGroups, GroupError};
use pyralog_model::{ApiError, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

const GROUPS_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_GROUPS: usize = 4;

/// A state of [`MirroredGroup`], and its reason.
type GroupVerdict = (&'static str, String);

impl Mirror {
    pub(crate) async fn add_groups(&self, status: &mut MirrorStatus) {
        let stopped = status.partitions.iter().filter(|it| it.state == "stopped");
        let stopped: BTreeSet<String> =
            stopped.map(|it| format!("{}/{}", it.log, it.partition)).collect();
        let listed = async {
            let metadata = self.metadata(Duration::from_secs(1)).await?;
            let directory = self.node.directory();
            let late = self.written_after_promotion(&metadata, &directory, |_| true).await?;
            let partitions = late
                .iter()
                .filter_map(|name| directory.log(name))
                .flat_map(|log| log.partition_ids());
            let stopped = stopped
                .iter()
                .cloned()
                .chain(partitions.map(|id| directory.partition_name(id)))
                .collect();
            let listing = list_groups(&self.source, &metadata, &self.entry.groups).await;
            let described: Vec<_> = listing
                .groups
                .iter()
                .map(|(address, group)| self.describe(address, group, &stopped))
                .collect();
            let mut described = stream::iter(described).buffered(CONCURRENT_GROUPS);
            while let Some(group) = described.next().await {
                status.groups.extend(group);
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
        address: &str,
        group: &SourceGroup,
        stopped: &BTreeSet<String>,
    ) -> Option<MirroredGroup> {
        let (state, reason) = match self.group_positions(address, &group.name, true).await {
            Ok(positions) if positions.offsets.is_empty() => return None,
            Ok(positions) => self
                .judge(group, positions, stopped)
                .await
                .unwrap_or_else(|it| ("unknown", it.to_string())),
            Err(error) => ("unknown", error.message),
        };
        Some(MirroredGroup { name: group.name.clone(), state: state.to_owned(), reason })
    }

    /// The members were listed before the offsets were read. So the offsets of an empty group are its last ones.
    async fn judge(
        &self,
        group: &SourceGroup,
        positions: GroupPositions,
        stopped: &BTreeSet<String>,
    ) -> Result<GroupVerdict, GroupError> {
        let (cluster, directory) =
            (ClusterGroups::new(&self.node.groups, &self.node.shen), self.node.directory());
        let (has_had_member, offsets) = match cluster.describe(&group.name).await {
            Err(GroupError::NotFound) => (false, Vec::new()),
            described => {
                (!described?.summary.protocol_type.is_empty(), cluster.offsets(&group.name).await?)
            }
        };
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
            positions.iter().find(|(partition, _)| stopped.contains(partition))
        {
            return verdict(
                "blocked",
                &format!("{partition} has stopped, or its topic got records after the promotion"),
            );
        } else if let Some(topic) = other_topic {
            return verdict(
                "blocked",
                &format!("it also has offsets in topic {topic:?}, which this mirror does not copy"),
            );
        } else if group.has_members == Some(true) {
            return verdict("active", "it has members at the source; stop them to move it");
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
                verdict(
                    "copying",
                    &format!(
                        "its offset of {partition} is {offset} at the source, and {here} here; a commit of a client here is not replaced"
                    ),
                )
            }
            None if group.has_members.is_none() => verdict(
                "unknown",
                "its offsets are copied, but the source does not tell if it has members",
            ),
            None => verdict("ready", "its consumers can start here"),
        }
    }
}
