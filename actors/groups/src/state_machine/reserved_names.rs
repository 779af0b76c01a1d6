//! The names of share groups. `pyralog_shares` runs those groups, and reserves their names here.
//!
//! A reserved name is stored as an empty group with a generation that no client can cause.

use super::GroupCoordinator;
use super::admin::dead_group;
use super::context::AfterWrite;
use super::group::Group;
use super::input::{CallerId, GroupRequest, GroupResponse};
use crate::coordinator_slot::overloaded;
use crate::protocol::GroupError;

const GENERATION: i32 = -1;
const PROTOCOL_TYPE: &str = "share";

impl Group {
    pub(super) fn is_reserved(&self) -> bool {
        self.generation == GENERATION && self.protocol_type == PROTOCOL_TYPE
    }
}

impl GroupCoordinator {
    pub(super) fn reserve_name(&mut self, caller: CallerId, name: &str) {
        let is_stored = self.stored.group(name).is_some();
        let is_settled = self.context.last_pending_write(name).is_none();
        match self.groups.get(name) {
            Some(group) if group.is_reserved() && is_stored && is_settled => {
                return self.context.respond(caller, Ok(GroupResponse::Done));
            }
            Some(group)
                if !group.is_reserved() && (is_stored || !is_settled || !group.is_idle()) =>
            {
                return self.context.respond_error(caller, GroupError::OtherType("consumer"));
            }
            None if self.groups.len() >= self.context.settings.limits.groups_max => {
                return self.context.respond_error(caller, overloaded());
            }
            _ => {}
        }
        let mut group = Group::new(name, self.context.now.wall.latest);
        (group.generation, group.protocol_type) = (GENERATION, PROTOCOL_TYPE.to_owned());
        self.context
            .write(vec![group.record(false)], AfterWrite::Respond { caller, results: Vec::new() });
        self.groups.insert(name.to_owned(), group);
    }

    pub(super) fn release_name(&mut self, caller: CallerId, name: &str) {
        match self.groups.get(name).is_some_and(Group::is_reserved) {
            true => self.write_deletion(name, Some(caller)),
            false => self.context.respond_error(caller, GroupError::NotFound),
        }
    }

    /// The response to a request that would use a reserved name for a consumer group.
    pub(super) fn response_if_reserved(
        &self,
        request: &GroupRequest,
    ) -> Option<Result<GroupResponse, GroupError>> {
        let reserved = |name: &str| self.groups.get(name).filter(|it| it.is_reserved());
        let other_type = |_| Err(GroupError::OtherType(PROTOCOL_TYPE));
        match request {
            GroupRequest::Join(join) => {
                reserved(&join.group).map(|_| Err(GroupError::InconsistentProtocol))
            }
            GroupRequest::ConsumerHeartbeat(heartbeat) => {
                reserved(&heartbeat.group).map(other_type)
            }
            GroupRequest::Commit(commit) | GroupRequest::CommitInTransaction { commit, .. } => {
                reserved(&commit.group).map(other_type)
            }
            GroupRequest::Delete(name) | GroupRequest::DeleteOffsets(name, _) => {
                reserved(name).map(other_type)
            }
            GroupRequest::Describe(name) => {
                reserved(name).map(|_| Ok(GroupResponse::Described(dead_group(name.clone()))))
            }
            _ => None,
        }
    }
}
