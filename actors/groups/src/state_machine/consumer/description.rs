//! Describes a group of the type `consumer` for tools.

use super::classic_format::{encode_assignment, encode_subscription};
use super::{Consumer, ConsumerGroup, Partitions};
use crate::log_catalog::LogCatalog;
use crate::protocol::*;

impl ConsumerGroup {
    pub(in crate::state_machine) fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(in crate::state_machine) fn state(&self) -> GroupState {
        if self.is_empty() {
            GroupState::Empty
        } else if self.has_current_targets
            && !self.members.is_empty()
            && self.members.values().all(Consumer::has_reached_target)
        {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    pub(in crate::state_machine) fn is_subscribed_to(&self, log: &str) -> bool {
        let mut profiles = self.members.values().map(|member| &member.stored.profile);
        profiles.any(|it| it.topics.contains(log) || it.matched_topics.contains(log))
    }

    pub(in crate::state_machine) fn description(
        &self,
        catalog: &LogCatalog,
    ) -> ConsumerGroupDescription {
        let members =
            self.members.iter().map(|(id, Consumer { stored, target, .. })| DescribedConsumer {
                member: id.clone(),
                epoch: if stored.is_away {
                    ConsumerHeartbeat::LEAVE_TEMPORARILY
                } else {
                    stored.epoch
                },
                profile: stored.profile.clone(),
                assignment: catalog.topics(stored.assigned.keys()),
                target: catalog.topics(target),
            });
        let (state, assignor) = (self.state(), self.assignor());
        ConsumerGroupDescription { state, epoch: self.epoch, assignor, members: members.collect() }
    }

    /// The description in the formats of the classic protocol. A member is shown with a partition
    /// until it has released it.
    pub(in crate::state_machine) fn classic_description(
        &self,
        summary: GroupSummary,
        catalog: &LogCatalog,
    ) -> GroupDescription {
        let members = self.members.iter().map(|(id, Consumer { stored, .. })| DescribedMember {
            member: id.clone(),
            instance: stored.profile.instance.clone(),
            client_id: stored.profile.client_id.clone(),
            client_host: stored.profile.client_host.clone(),
            metadata: encode_subscription(&Vec::from_iter(stored.profile.subscribed())),
            assignment: encode_assignment(&catalog.topics(&Partitions::from_iter(stored.held()))),
        });
        let assignor = if self.members.is_empty() { "" } else { self.assignor().as_str() };
        GroupDescription {
            summary,
            generation: self.epoch,
            protocol: assignor.to_owned(),
            leader: None,
            members: members.collect(),
        }
    }
}
