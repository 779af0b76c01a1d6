//! Requests of tools: list, describe and delete groups, and delete offsets.

use super::GroupCoordinator;
use super::context::{AfterWrite, not_written};
use super::group::Group;
use super::input::{CallerId, GroupResponse, LogIdentity};
use crate::log_catalog::LogCatalog;
use crate::mutation::GroupMutation;
use crate::protocol::*;
use crate::record::{GroupRecord, StoredOffset};
use pyralog_model::LogNumber;
use std::collections::BTreeSet;

impl GroupCoordinator {
    pub(super) fn list(&mut self, caller: CallerId, states: &[GroupState]) {
        let groups = self
            .groups
            .values()
            .filter(|group| states.contains(&group.shown_state()) && !group.is_reserved());
        // Count first: there may be very many groups, and a growing vector would copy them.
        let mut list = Vec::with_capacity(groups.clone().count());
        list.extend(groups.map(Group::summary));
        self.context.respond(caller, Ok(GroupResponse::Listed(list)));
    }

    pub(super) fn describe(&mut self, caller: CallerId, name: String) {
        let description = match self.groups.get(&name) {
            Some(group) => group.description(&self.context.catalog),
            None => dead_group(name),
        };
        self.context.respond(caller, Ok(GroupResponse::Described(description)));
    }

    pub(super) fn describe_consumers(&mut self, caller: CallerId, name: &str) {
        let group = self.consumer_group(name).ok_or(GroupError::NotFound);
        let description = group.map(|group| group.description(&self.context.catalog));
        self.context.respond(caller, description.map(GroupResponse::ConsumersDescribed));
    }

    pub(super) fn delete(&mut self, caller: CallerId, name: &str) {
        match self.groups.get(name).map(|group| group.state) {
            None => self.context.respond_error(caller, GroupError::NotFound),
            Some(GroupState::Empty) => self.write_deletion(name, Some(caller)),
            Some(_) => self.context.respond_error(caller, GroupError::NotEmpty),
        }
    }

    /// Writes records that delete a group and all its offsets.
    pub(super) fn write_deletion(&mut self, name: &str, caller: Option<CallerId>) {
        let offsets = self.partitions_with_offset(name).into_iter();
        let mut records: Vec<GroupRecord> =
            offsets.map(|partition| deleted_offset(name, partition)).collect();
        // Pending offsets do not expire.
        records.extend(self.supersede_pending(name, |_| caller.is_some()));
        records.push(GroupRecord::Group { group: name.to_owned(), value: None });
        let then = AfterWrite::RemoveGroup { group: name.to_owned(), caller };
        self.context.write(records, then);
    }

    /// Completes a deletion. The group stays if a member has joined or an offset was committed in
    /// the meantime.
    pub(super) fn remove_group(&mut self, name: &str, caller: Option<CallerId>, stored: bool) {
        let is_unchanged =
            self.stored.group(name).is_none() && self.context.last_pending_write(name).is_none();
        if is_unchanged && self.groups.get(name).is_some_and(Group::is_idle) {
            self.groups.remove(name);
        }
        if let Some(caller) = caller {
            let response = if stored { Ok(GroupResponse::Done) } else { Err(not_written()) };
            self.context.respond(caller, response);
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        caller: CallerId,
        name: &str,
        partitions: Vec<TopicPartition>,
    ) {
        let Some(group) = self.groups.get(name) else {
            return self.context.respond_error(caller, GroupError::NotFound);
        };
        if group.state != GroupState::Empty && group.protocol_type != "consumer" {
            return self.context.respond_error(caller, GroupError::NotEmpty);
        }
        let present = self.partitions_with_offset(name);
        let is_deleted =
            |it: &TopicPartition| partitions.contains(it) && !group.is_subscribed_to(&it.topic);
        let (mut results, mut records) = (Vec::new(), self.supersede_pending(name, is_deleted));
        for partition in partitions {
            if group.is_subscribed_to(&partition.topic) {
                results.push(Err(GroupError::Subscribed));
                continue;
            }
            results.push(Ok(()));
            if present.contains(&partition) {
                records.push(deleted_offset(name, partition));
            }
        }
        match records.is_empty() {
            true => self.context.respond(caller, Ok(GroupResponse::Results(results))),
            false => {
                self.context.write(records, AfterWrite::Respond { caller, results });
            }
        }
    }

    /// Deletes the offsets of deleted logs, also pending ones. If an offset of a new log with the
    /// same name is pending, nothing is deleted for that partition: the record would delete the new
    /// offset, too.
    pub(super) fn delete_offsets_of_logs(&mut self, logs: &BTreeSet<LogIdentity>) {
        let logs: BTreeSet<_> =
            logs.iter().map(|(name, number)| (name.as_str(), *number)).collect();
        let is_deleted = |partition: &TopicPartition, offset: &StoredOffset| {
            logs.contains(&(partition.topic.as_str(), offset.log))
        };
        let mut deleted = BTreeSet::new();
        for (group, partition, offset) in self.all_offsets() {
            if is_deleted(partition, offset) {
                deleted.insert((group, partition));
            }
        }
        for (group, partition, offset) in self.all_offsets() {
            if !is_deleted(partition, offset) {
                deleted.remove(&(group, partition));
            }
        }
        let records: Vec<GroupRecord> = deleted
            .into_iter()
            .map(|(group, partition)| deleted_offset(group, partition.clone()))
            .collect();
        if !records.is_empty() {
            self.context.write(records, AfterWrite::Nothing);
        }
    }

    /// The logs for which there are offsets, durable or pending.
    pub fn topics(&self) -> BTreeSet<(&str, Option<LogNumber>)> {
        let offsets = self.all_offsets();
        offsets.map(|(_, partition, offset)| (partition.topic.as_str(), offset.log)).collect()
    }

    /// All offsets, durable and pending.
    fn all_offsets(&self) -> impl Iterator<Item = (&String, &TopicPartition, &StoredOffset)> {
        let stored = self.stored.groups().flat_map(|(name, group)| {
            group.offsets.iter().map(move |(partition, offset)| (name, partition, offset))
        });
        let pending = self.context.pending_records().filter_map(|record| match record {
            GroupRecord::Offset { group, partition, value: Some(offset) } => {
                Some((group, partition, offset))
            }
            _ => None,
        });
        let ignores_pending = self.context.has(GroupMutation::RecreatedLogInheritsOffsets);
        stored.chain(pending.filter(move |_| !ignores_pending))
    }

    /// The partitions for which a group has an offset, durable or pending.
    pub(super) fn partitions_with_offset(&self, name: &str) -> BTreeSet<TopicPartition> {
        let mut partitions = self.context.partitions_with_pending_offset(name);
        if let Some(group) = self.stored.group(name) {
            partitions.extend(group.offsets.keys().cloned());
        }
        partitions
    }
}

/// A record that deletes an offset.
pub(super) fn deleted_offset(group: &str, partition: TopicPartition) -> GroupRecord {
    GroupRecord::Offset { group: group.to_owned(), partition, value: None }
}

/// The description of a missing group.
pub(crate) fn dead_group(group: String) -> GroupDescription {
    let (state, group_type) = (GroupState::Dead, GroupType::Classic);
    GroupDescription {
        summary: GroupSummary {
            group,
            state,
            group_type,
            protocol_type: String::new(),
            members: 0,
        },
        generation: 0,
        protocol: String::new(),
        leader: None,
        members: Vec::new(),
    }
}

impl Group {
    fn shown_state(&self) -> GroupState {
        self.consumers.as_ref().map_or(self.state, |consumers| consumers.state())
    }

    fn summary(&self) -> GroupSummary {
        GroupSummary {
            group: self.name.clone(),
            state: self.shown_state(),
            group_type: self.consumers.as_ref().map_or(GroupType::Classic, |_| GroupType::Consumer),
            protocol_type: self.protocol_type.clone(),
            members: self.member_count(),
        }
    }

    fn description(&self, catalog: &LogCatalog) -> GroupDescription {
        if let Some(consumers) = &self.consumers {
            return consumers.classic_description(self.summary(), catalog);
        }
        let protocol = (self.state == GroupState::Stable).then_some(self.protocol.as_str());
        let members = self.members.iter().map(|(id, member)| member.description(id, protocol));
        GroupDescription {
            summary: self.summary(),
            generation: self.generation,
            protocol: protocol.unwrap_or_default().to_owned(),
            leader: self.leader.clone(),
            members: members.collect(),
        }
    }

    /// True if the subscription of a member names the log.
    fn is_subscribed_to(&self, log: &str) -> bool {
        let mut protocols = self.members.values().flat_map(|member| member.protocols.iter());
        protocols.any(|(_, subscription)| names_topic(subscription, log).unwrap_or(true))
            || self.consumers.as_ref().is_some_and(|consumers| consumers.is_subscribed_to(log))
    }
}

/// Whether the subscription of a consumer names a topic; `None` if it cannot be decoded.
fn names_topic(subscription: &[u8], topic: &str) -> Option<bool> {
    let (_version, rest) = subscription.split_first_chunk::<2>()?;
    let (count, mut rest) = rest.split_first_chunk::<4>()?;
    for _ in 0..i32::from_be_bytes(*count) {
        let (length, name) = rest.split_first_chunk::<2>()?;
        let length = usize::try_from(i16::from_be_bytes(*length)).ok()?;
        let (name, after) = name.split_at_checked(length)?;
        if name == topic.as_bytes() {
            return Some(true);
        }
        rest = after;
    }
    Some(false)
}

#[cfg(test)]
mod subscription_tests {
    use super::names_topic;

    #[test]
    fn a_subscription_is_decoded_unless_it_is_malformed() {
        let subscription = b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\0\0\0\0";
        assert_eq!(names_topic(subscription, "a"), Some(true));
        assert_eq!(names_topic(subscription, "bc"), Some(true));
        assert_eq!(names_topic(subscription, "b"), Some(false));
        for end in 0..subscription.len() - 4 {
            assert_eq!(names_topic(&subscription[..end], "b"), None, "cut after {end} bytes");
        }
        assert_eq!(names_topic(b"\0\x01\x7f\xff\xff\xff\0\x01a", "b"), None);
        assert_eq!(names_topic(b"\0\x01\0\0\0\x01\xff\xff", "b"), None);
    }
}
