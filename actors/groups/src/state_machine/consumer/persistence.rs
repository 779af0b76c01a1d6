//! Writes the changes of a group, holds back the responses that depend on them, and loads a group.
//!
//! A group has one write in progress. A refused write is repeated together with the later changes,
//! so the log never has a change without the earlier ones. A crash may keep only the first records
//! of a write. That is safe, because no write both releases a partition and assigns it again.
//!
//! Targets are not stored. The assignor computes them again from the assignments.

use super::{Consumer, ConsumerGroup, PROTOCOL_TYPE};
use crate::log_catalog::TopicIdPartition;
use crate::mutation::GroupMutation;
use crate::protocol::GroupState;
use crate::record::{GroupRecord, StoredConsumer, StoredConsumerGroup};
use crate::state_machine::context::{AfterWrite, CoordinatorContext, not_written};
use crate::state_machine::group::Group;
use crate::state_machine::input::{CallerId, GroupResponse};
use crate::state_machine::timers::Timer;
use crate::stored_state::StoredGroup;
use pyralog_env::WallMillis;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time after which a refused write is repeated, unless a caller needs it earlier.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Changes that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The ids of the changed and the removed members.
    pub(super) members: BTreeSet<String>,
    /// The partitions that become free with these changes.
    pub(super) released: Vec<TopicIdPartition>,
    pub(super) responses: Vec<(CallerId, GroupResponse)>,
    /// True from a refused write until the time to repeat it.
    is_delayed: bool,
}

impl Group {
    /// Makes this a group of the type `consumer`, if it is stored as such.
    pub(in crate::state_machine) fn load_consumers(
        &mut self,
        context: &mut CoordinatorContext,
        stored: &StoredGroup,
    ) {
        let Some(StoredConsumerGroup { epoch, since_ms }) = stored.consumer_group else { return };
        let consumers = ConsumerGroup::new(context, &self.name, epoch, stored.consumers.clone());
        self.state = if consumers.is_empty() { GroupState::Empty } else { GroupState::Stable };
        self.since = WallMillis(since_ms);
        self.protocol_type = PROTOCOL_TYPE.to_owned();
        self.consumers = Some(Box::new(consumers));
    }
}

impl ConsumerGroup {
    /// Creates a group, and starts the sessions of its members.
    pub(super) fn new(
        context: &mut CoordinatorContext,
        name: &str,
        epoch: i32,
        members: BTreeMap<String, StoredConsumer>,
    ) -> ConsumerGroup {
        let mut group = ConsumerGroup { name: name.to_owned(), epoch, ..ConsumerGroup::default() };
        for (id, stored) in members {
            // A crash may have cut off the record with the group epoch. A release needs a new epoch.
            let needed = stored.epoch.saturating_add((!stored.revoking.is_empty()).into());
            group.epoch = group.epoch.max(needed);
            group.taken.extend(stored.held());
            let target = stored.assigned.keys().copied().collect();
            group.members.insert(id.clone(), Consumer { stored, target, ..Consumer::default() });
            group.extend_session(context, &id);
        }
        group
    }

    /// True if the group has no members, also in the log.
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.unsaved.members.is_empty() && self.saving.is_none()
    }

    /// Sends a response when the current state of the member is durable.
    pub(super) fn respond_when_durable(
        &mut self,
        context: &mut CoordinatorContext,
        id: &str,
        caller: CallerId,
        response: GroupResponse,
    ) {
        let mut pending = [&mut self.unsaved].into_iter().chain(&mut self.saving);
        match pending.find(|changes| changes.members.contains(id)) {
            Some(changes) if !context.has(GroupMutation::AssignmentSentBeforeDurable) => {
                changes.responses.push((caller, response));
            }
            _ => context.respond(caller, Ok(response)),
        }
    }

    /// Starts the next write, if it is due.
    pub(super) fn save(&mut self, context: &mut CoordinatorContext) {
        if self.saving.is_some() || (self.unsaved.is_delayed && self.unsaved.responses.is_empty()) {
            return;
        }
        self.update_targets(context);
        if self.unsaved.members.is_empty() {
            return;
        }
        let changes = std::mem::take(&mut self.unsaved);
        // Deletions come first, because a static member hands its partitions to its new id.
        let mut ids = Vec::from_iter(&changes.members);
        ids.sort_by_key(|id| self.members.contains_key(*id));
        let mut records: Vec<_> = ids.into_iter().map(|id| self.record(context, id)).collect();
        // This record comes last, because it completes the conversion of a classic group.
        let value = StoredConsumerGroup { epoch: self.epoch, since_ms: context.now.wall.latest.0 };
        records.push(GroupRecord::ConsumerGroup { group: self.name.clone(), value });
        context.write(records, AfterWrite::CompleteConsumerChanges { group: self.name.clone() });
        self.saving = Some(changes);
    }

    fn record(&self, context: &CoordinatorContext, id: &str) -> GroupRecord {
        let mut value = self.members.get(id).map(|member| Box::new(member.stored.clone()));
        if context.has(GroupMutation::RevocationNotStored) {
            value.iter_mut().for_each(|member| member.revoking.clear());
        }
        GroupRecord::Consumer { group: self.name.clone(), member: id.to_owned(), value }
    }

    /// The write in progress is durable or refused.
    pub(in crate::state_machine) fn written(
        &mut self,
        context: &mut CoordinatorContext,
        stored: bool,
    ) {
        let Some(Changes { members, released, responses, .. }) = self.saving.take() else { return };
        for (caller, response) in responses {
            context.respond(caller, if stored { Ok(response) } else { Err(not_written()) });
        }
        if stored || context.has(GroupMutation::RefusedChangesForgotten) {
            for partition in &released {
                self.taken.remove(partition);
            }
        } else {
            self.unsaved.members.extend(members);
            self.unsaved.released.extend(released);
            self.unsaved.is_delayed = true;
            context.set_timer(Timer::RepeatWrite(self.name.clone()), RETRY_DELAY);
        }
    }

    pub(in crate::state_machine) fn end_write_delay(&mut self) {
        self.unsaved.is_delayed = false;
    }
}
