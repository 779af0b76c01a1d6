//! The offsets that a mirror copies from its source. They never replace what a client has done here.

use super::GroupCoordinator;
use super::input::{CallerId, GroupResponse};
use crate::protocol::{CommitOffsets, OffsetToCommit};
use crate::record::StoredOffset;

impl GroupCoordinator {
    pub(super) fn copy_offsets(&mut self, caller: CallerId, mut commit: CommitOffsets) {
        let has_had_member = self.groups.get(&commit.group).is_some_and(|group| {
            !group.is_idle() || !group.protocol_type.is_empty() || group.consumers.is_some()
        });
        commit.offsets.retain(|offset| !has_had_member && self.is_new_copy(&commit.group, offset));
        if commit.offsets.is_empty() {
            return self.context.respond(caller, Ok(GroupResponse::Results(Vec::new())));
        }
        commit.offsets.iter_mut().for_each(|it| it.committed.leader_epoch = StoredOffset::COPIED);
        self.commit(caller, commit);
    }

    /// False if the partition has this offset already, or one of a client.
    fn is_new_copy(&self, group: &str, new: &OffsetToCommit) -> bool {
        let stored = || self.stored.group(group)?.offsets.get(&new.partition);
        let current = self.context.pending_offset(group, &new.partition).or_else(stored);
        current.filter(|it| it.is_of(Some(new.log))).is_none_or(|it| {
            it.leader_epoch == StoredOffset::COPIED
                && (it.offset, &it.metadata) != (new.committed.offset, &new.committed.metadata)
        })
    }
}
