//! Groups of the type `consumer` (KIP-848), whose partitions the coordinator assigns.
//!
//! An assignor computes a *target* for each member. Each new target raises the group epoch. A
//! member approaches its target with its own heartbeats, so no member waits for the whole group:
//!
//! ```text
//!  assigned to A ──not in A's target──▶ revoking ──A reports it, or is removed──▶ released
//!                                                                                    │ durable
//!  assigned to B ◀──────────── in B's target, at B's next heartbeat ───────── free ◀─┘
//! ```
//!
//! Clients of the classic protocol can be members, too. So a running group can change its protocol
//! one member at a time.

mod assignors;
mod classic_format;
mod classic_members;
mod conversion;
mod description;
mod fencing;
mod heartbeat;
mod membership;
mod patterns;
mod persistence;
mod reconciliation;

use super::GroupCoordinator;
use super::context::CoordinatorContext;
use super::member::millis;
use crate::log_catalog::{LogCatalog, TopicIdPartition};
use crate::protocol::GroupState;
use crate::record::StoredConsumer;
use persistence::Changes;
use pyralog_env::MonotonicTime;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The protocol type of consumers in the classic protocol.
pub(super) const PROTOCOL_TYPE: &str = "consumer";

type Partitions = BTreeSet<TopicIdPartition>;

#[derive(Debug, Default)]
pub(super) struct ConsumerGroup {
    name: String,
    epoch: i32,
    members: BTreeMap<String, Consumer>,
    /// The partitions that a member holds, or whose release is not durable yet.
    taken: Partitions,
    /// False if members, subscriptions or logs have changed since the assignor ran.
    has_current_targets: bool,
    /// The share of this group in `CoordinatorContext::consumer_bytes`.
    bytes: usize,
    /// The changes for the next write.
    unsaved: Changes,
    /// The changes of the write in progress.
    saving: Option<Changes>,
}

#[derive(Debug, Default)]
struct Consumer {
    stored: StoredConsumer,
    target: Partitions,
    /// True if the client has reported exactly its assigned partitions.
    knows_assignment: bool,
    /// True while the timer for the release of partitions is set.
    has_deadline: bool,
    /// When the regular expression was last matched against the current logs.
    matched_at: Option<MonotonicTime>,
}

impl GroupCoordinator {
    /// Changes a group and writes the changes. Returns `None` unless it has the type `consumer`.
    pub(super) fn change_consumer_group<T>(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut ConsumerGroup, &mut CoordinatorContext) -> T,
    ) -> Option<T> {
        let group = self.groups.get_mut(name)?;
        let consumers = group.consumers.as_mut()?;
        let result = change(consumers, &mut self.context);
        consumers.save(&mut self.context);
        let state = if consumers.is_empty() { GroupState::Empty } else { GroupState::Stable };
        if group.state != state {
            group.set_state(&self.context, state);
        }
        Some(result)
    }

    /// The group with this name, if it has the type `consumer`.
    pub(super) fn consumer_group(&self, name: &str) -> Option<&ConsumerGroup> {
        self.groups.get(name)?.consumers.as_deref()
    }

    /// Computes new targets for the groups whose logs have changed.
    pub(super) fn set_catalog(&mut self, catalog: Arc<LogCatalog>) {
        if Arc::ptr_eq(&self.context.catalog, &catalog) {
            return;
        }
        let previous = std::mem::replace(&mut self.context.catalog, Arc::clone(&catalog));
        let mut changed = None;
        for group in self.groups.values_mut().filter_map(|group| group.consumers.as_mut()) {
            let changed = changed.get_or_insert_with(|| catalog.differences(&previous));
            for member in group.members.values_mut() {
                member.matched_at = None;
                if member.stored.profile.subscribed().any(|name| changed.contains(name)) {
                    group.has_current_targets = false;
                }
            }
            group.save(&mut self.context);
        }
    }
}
