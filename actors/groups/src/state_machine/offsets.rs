//! OffsetCommit and OffsetFetch.
//!
//! A commit is accepted or refused by the generation at the time of the request, and becomes
//! visible when it is durable. A fetch waits for earlier commits of its group. So no offset that a
//! client has committed before it fetches is missing from the response, and a consumer that
//! continues from there does not go back.

use super::GroupCoordinator;
use super::context::{AfterWrite, CoordinatorContext};
use super::group::Group;
use super::input::{CallerId, GroupResponse, OffsetLookup, WriteId};
use crate::coordinator_slot::overloaded;
use crate::mutation::GroupMutation;
use crate::protocol::*;
use crate::record::{GroupRecord, StoredOffset};
use crate::stored_state::{StoredGroup, offset_bytes};
use std::collections::{BTreeSet, VecDeque};

type AcceptedOffsets = Vec<(TopicPartition, StoredOffset)>;

impl GroupCoordinator {
    pub(super) fn commit(&mut self, caller: CallerId, commit: CommitOffsets) {
        if let Err(error) = self.check_commit(&commit) {
            return self.context.respond_error(caller, error);
        }
        let group = &commit.group;
        let (offsets, results) = self.accept_offsets(group, commit.offsets);
        let superseded = self
            .supersede_pending(group, |it| offsets.iter().any(|(partition, _)| partition == it));
        let record = |(partition, offset)| GroupRecord::Offset {
            group: group.clone(),
            partition,
            value: Some(offset),
        };
        let records: Vec<_> = offsets.into_iter().map(record).chain(superseded).collect();
        if records.is_empty() {
            return self.context.respond(caller, Ok(GroupResponse::Results(results)));
        }
        if self.context.has(GroupMutation::AnswerBeforeDurable) {
            self.context.respond(caller, Ok(GroupResponse::Results(results)));
            self.context.write(records, AfterWrite::Nothing);
            return;
        }
        self.context.write(records, AfterWrite::Respond { caller, results });
    }

    /// Returns the offsets that are within the limits, and a result for each of `offsets`.
    pub(super) fn accept_offsets(
        &self,
        group: &str,
        offsets: Vec<OffsetToCommit>,
    ) -> (AcceptedOffsets, Vec<Result<(), GroupError>>) {
        let mut quota = self.offset_quota(group, &offsets);
        let metadata_max = self.context.settings.limits.offset_metadata_bytes_max;
        let (mut accepted, mut results) = (Vec::new(), Vec::with_capacity(offsets.len()));
        for OffsetToCommit { partition, log, committed } in offsets {
            results.push(if committed.metadata.len() > metadata_max {
                Err(GroupError::MetadataTooLarge)
            } else if !quota.try_take(&partition, &committed) {
                Err(GroupError::Full)
            } else {
                let mut offset = StoredOffset::new(committed, self.context.now.wall.latest.0, log);
                if self.context.has(GroupMutation::RecreatedLogInheritsOffsets) {
                    offset.log = None;
                }
                accepted.push((partition, offset));
                Ok(())
            });
        }
        (accepted, results)
    }

    /// Checks the member and its generation or epoch, in both types of groups. Creates a missing
    /// group for a commit without a member.
    pub(super) fn check_commit(&mut self, commit: &CommitOffsets) -> Result<(), GroupError> {
        if let Some(group) = self.groups.get_mut(&commit.group) {
            return match &group.consumers {
                Some(consumers) => consumers.check_commit(&self.context, commit),
                None => group.check_commit(&self.context, commit),
            };
        }
        // The group does not exist. A client that believes to be a member must join again.
        if commit.generation >= 0 {
            return Err(GroupError::IllegalGeneration);
        }
        if !commit.member.is_empty() || commit.instance.is_some() {
            return Err(GroupError::UnknownMember);
        }
        if self.groups.len() >= self.context.settings.limits.groups_max {
            return Err(overloaded());
        }
        let group = Group::new(&commit.group, self.context.now.wall.latest);
        self.groups.insert(commit.group.clone(), group);
        Ok(())
    }

    pub(super) fn check_fetch(&mut self, caller: CallerId, member: &FetchingMember) {
        let result = self.consumer_group(&member.group).map_or(Ok(()), |it| it.check_fetch(member));
        self.context.respond(caller, result.map(|()| GroupResponse::Done));
    }

    pub(super) fn fetch(&mut self, caller: CallerId, fetch: FetchOffsets) {
        let last_write = self.context.last_pending_write(&fetch.group);
        let waits = !self.context.has(GroupMutation::FetchShowsUndurable);
        match last_write.filter(|_| waits) {
            Some(write) => self.waiting_fetches.push_back((write, caller, fetch)),
            None => self.answer_fetch(caller, fetch),
        }
    }

    /// Answers the fetches that waited for this write.
    pub(super) fn answer_waiting_fetches(&mut self, completed: WriteId) {
        let (ready, waiting): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.waiting_fetches)
                .into_iter()
                .partition(|(write, _, _)| *write <= completed);
        self.waiting_fetches = waiting;
        for (_, caller, fetch) in ready {
            self.answer_fetch(caller, fetch);
        }
    }

    fn answer_fetch(&mut self, caller: CallerId, fetch: FetchOffsets) {
        let group = self.stored.group(&fetch.group);
        let stored_offset = |partition: &TopicPartition| {
            if self.context.has(GroupMutation::FetchShowsUndurable)
                && let Some(pending) = self.context.pending_offset(&fetch.group, partition)
            {
                return Some(pending.clone());
            }
            group?.offsets.get(partition).cloned()
        };
        let partitions = fetch.partitions.unwrap_or_else(|| {
            let all = BTreeSet::from_iter(group.into_iter().flat_map(StoredGroup::partitions));
            all.into_iter().cloned().collect()
        });
        let lookup = |partition| {
            let stored = stored_offset(&partition);
            let expired = group.and_then(|group| group.expired.get(&partition).copied());
            OffsetLookup { partition, stored, expired: expired.unwrap_or_default() }
        };
        let found = partitions.into_iter().map(lookup).collect();
        self.context.respond(caller, Ok(GroupResponse::Fetched(found)));
    }

    fn offset_quota<'a>(&'a self, name: &str, offsets: &[OffsetToCommit]) -> OffsetQuota<'a> {
        let limits = &self.context.settings.limits;
        let group = self.stored.group(name);
        let present = group.map_or(0, |group| group.offsets.len());
        // Pending offsets are searched only if they could matter.
        let offsets_bound = present + offsets.len() + self.context.pending_records;
        let pending = match offsets_bound > limits.offsets_max {
            true => self.context.partitions_with_pending_offset(name),
            false => BTreeSet::new(),
        };
        OffsetQuota {
            group,
            new_partitions: pending,
            offsets_max: limits.offsets_max,
            bytes_left: limits.state_bytes_max.saturating_sub(self.stored.bytes()),
            allows_growth: self.context.has(GroupMutation::OffsetGrowthUnbounded),
        }
    }
}

/// Checks the limits of a commit: the number of offsets of the group, and the bytes of all groups.
struct OffsetQuota<'a> {
    group: Option<&'a StoredGroup>,
    /// Partitions that are not in `group` and get an offset.
    new_partitions: BTreeSet<TopicPartition>,
    offsets_max: usize,
    /// Bytes by which the stored state may grow. Pending writes are not counted: the append queue
    /// limits them.
    bytes_left: usize,
    /// The planted bug `OffsetGrowthUnbounded`.
    allows_growth: bool,
}

impl OffsetQuota<'_> {
    /// Returns false if the offset exceeds a limit. An offset can always be replaced by one that is
    /// not larger.
    fn try_take(&mut self, partition: &TopicPartition, committed: &CommittedOffset) -> bool {
        let present = self.group.and_then(|group| group.offsets.get(partition));
        let present_bytes = present.map_or(0, |offset| offset_bytes(partition, &offset.metadata));
        let bytes = offset_bytes(partition, &committed.metadata);
        let growth = bytes.saturating_sub(present_bytes);
        if growth > self.bytes_left && !(self.allows_growth && present.is_some()) {
            return false;
        }
        if present.is_none() {
            let count =
                self.group.map_or(0, |group| group.offsets.len()) + self.new_partitions.len();
            if count >= self.offsets_max && !self.new_partitions.contains(partition) {
                return false;
            }
            self.new_partitions.insert(partition.clone());
        }
        self.bytes_left = self.bytes_left.saturating_sub(growth);
        true
    }
}

impl CoordinatorContext {
    /// The partitions for which an offset of this group is being written.
    pub(super) fn partitions_with_pending_offset(&self, name: &str) -> BTreeSet<TopicPartition> {
        let partitions = self.pending_records().filter_map(|record| match record {
            GroupRecord::Offset { group, partition, value: Some(_) } if group == name => {
                Some(partition)
            }
            _ => None,
        });
        partitions.cloned().collect()
    }

    pub(super) fn pending_offset(&self, name: &str, of: &TopicPartition) -> Option<&StoredOffset> {
        self.pending_records().rev().find_map(|record| match record {
            GroupRecord::Offset { group, partition, value } if group == name && partition == of => {
                value.as_ref()
            }
            _ => None,
        })
    }
}

impl Group {
    fn check_commit(
        &mut self,
        context: &CoordinatorContext,
        commit: &CommitOffsets,
    ) -> Result<(), GroupError> {
        let (state, generation) = (self.state, self.generation);
        if commit.generation < 0 && state == GroupState::Empty {
            return Ok(());
        }
        let names_member = !commit.member.is_empty() || commit.instance.is_some();
        if commit.generation < 0 && !names_member {
            // A consumer that assigns its partitions itself, while the group has members.
            return Err(GroupError::UnknownMember);
        }
        let member = match self.check_member(&commit.member, commit.instance.as_deref()) {
            Err(GroupError::UnknownMember) if context.has(GroupMutation::EvictedMemberCommits) => {
                return Ok(());
            }
            Err(GroupError::FencedInstance)
                if context.has(GroupMutation::FencedInstanceContinues) =>
            {
                return Ok(());
            }
            member => member?,
        };
        if commit.generation != generation && !context.has(GroupMutation::OldGenerationCommits) {
            return Err(GroupError::IllegalGeneration);
        }
        member.extend_session(context.now.monotonic);
        match state {
            GroupState::Stable | GroupState::PreparingRebalance => Ok(()),
            GroupState::CompletingRebalance => Err(GroupError::RebalanceInProgress),
            GroupState::Empty | GroupState::Reconciling | GroupState::Dead => {
                Err(GroupError::UnknownMember)
            }
        }
    }
}
