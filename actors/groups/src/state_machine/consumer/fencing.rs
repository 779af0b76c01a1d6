//! Checks the member id, the instance id and the epoch of a request.

use super::{Consumer, ConsumerGroup};
use crate::mutation::GroupMutation;
use crate::protocol::{
    CommitOffsets, ConsumerHeartbeat, FetchingMember, GroupError, OffsetToCommit,
};
use crate::state_machine::context::CoordinatorContext;

impl ConsumerGroup {
    pub(super) fn find_member(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<&Consumer, GroupError> {
        let has_instance = |member: &&Consumer| {
            instance.is_none() || member.stored.profile.instance.as_deref() == instance
        };
        self.members.get(id).filter(has_instance).ok_or_else(|| {
            match instance.and_then(|instance| self.static_member(instance)) {
                Some(_) => GroupError::FencedInstance,
                None => GroupError::UnknownMember,
            }
        })
    }

    /// Checks the sender of a heartbeat that does not join.
    pub(super) fn check_heartbeat(
        &self,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<&Consumer, GroupError> {
        let member = self.find_member(&heartbeat.member, heartbeat.instance.as_deref())?;
        let stored = &member.stored;
        if stored.profile.classic.is_some() {
            return Err(GroupError::UnknownMember);
        }
        let is_known = [stored.previous_epoch, stored.epoch].contains(&heartbeat.epoch);
        match heartbeat.epoch < 0 || (is_known && !stored.is_away) {
            true => Ok(member),
            false => Err(GroupError::FencedMemberEpoch),
        }
    }

    /// Checks that a joining member takes no id that is in use.
    pub(super) fn check_join(&self, heartbeat: &ConsumerHeartbeat) -> Result<(), GroupError> {
        if let Some(Consumer { stored, .. }) = self.members.get(&heartbeat.member) {
            let is_same =
                stored.profile.classic.is_none() && stored.profile.instance == heartbeat.instance;
            let error = GroupError::InvalidHeartbeat("another member has this member id");
            return is_same.then_some(()).ok_or(error);
        }
        match heartbeat.instance.as_deref().and_then(|instance| self.static_member(instance)) {
            // A static member of the classic protocol does not report that it stops.
            Some((_, it)) if !it.stored.is_away && it.stored.profile.classic.is_none() => {
                Err(GroupError::UnreleasedInstance)
            }
            _ => Ok(()),
        }
    }

    /// Accepts the current epoch of a member. An earlier epoch is accepted for partitions that the
    /// member has held since then, so that a commit does not fail because another member joins.
    pub(in crate::state_machine) fn check_commit(
        &self,
        context: &CoordinatorContext,
        commit: &CommitOffsets,
    ) -> Result<(), GroupError> {
        if commit.generation < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = &self.find_member(&commit.member, commit.instance.as_deref())?.stored;
        let is_still_held = |OffsetToCommit { partition, .. }: &OffsetToCommit| {
            let partition = context.catalog.partition(&partition.topic, partition.partition);
            let since =
                partition.and_then(|it| member.assigned.get(&it).or(member.revoking.get(&it)));
            since.is_some_and(|since| *since <= commit.generation)
                || context.has(GroupMutation::StaleEpochCommits)
        };
        let is_valid = commit.generation == member.epoch
            || (commit.generation < member.epoch && commit.offsets.iter().all(is_still_held));
        match member.profile.classic {
            _ if is_valid && !member.is_away => Ok(()),
            Some(_) => Err(GroupError::IllegalGeneration),
            None => Err(GroupError::StaleMemberEpoch),
        }
    }

    pub(in crate::state_machine) fn check_fetch(
        &self,
        fetching: &FetchingMember,
    ) -> Result<(), GroupError> {
        let member = &self.find_member(&fetching.member, None)?.stored;
        let is_valid = member.profile.classic.is_some() || member.epoch == fetching.epoch;
        is_valid.then_some(()).ok_or(GroupError::StaleMemberEpoch)
    }
}
