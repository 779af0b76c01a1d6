//! A member of a group.

use super::input::CallerId;
use crate::protocol::{DescribedMember, JoinGroup, JoinedMember};
use crate::record::{ByteString, StoredMember};
use bytes::Bytes;
use pyralog_env::MonotonicTime;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The shortest rebalance timeout. With a timeout of zero, a rebalance that waits for a static
/// member would restart in an endless loop.
pub(super) const REBALANCE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct GroupMemberState {
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_timeout: Duration,
    /// As the client requests it; see [`GroupMemberState::effective_rebalance_timeout`].
    pub(super) rebalance_timeout: Duration,
    pub(super) protocols: MemberProtocols,
    pub(super) assignment: Bytes,
    /// The JoinGroup that waits for the other members.
    pub(super) join_caller: Option<CallerId>,
    /// The SyncGroup that waits for the leader.
    pub(super) sync_caller: Option<CallerId>,
    /// True if the member has sent SyncGroup for the present generation.
    pub(super) has_synced: bool,
    /// True if the client has received its member id. Otherwise it cannot join again as this member.
    pub(super) knows_id: bool,
    /// The member is removed at this time, unless a request extends its session.
    pub(super) session_expires: MonotonicTime,
}

impl GroupMemberState {
    pub(super) fn new(join: JoinGroup, knows_id: bool, total: &ProtocolBytes) -> GroupMemberState {
        GroupMemberState {
            instance: join.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocols: MemberProtocols::new(join.protocols, total),
            assignment: Bytes::new(),
            join_caller: None,
            sync_caller: None,
            has_synced: false,
            knows_id,
            session_expires: MonotonicTime(0),
        }
    }

    /// Takes over what a repeated JoinGroup says.
    pub(super) fn update(&mut self, join: JoinGroup) {
        self.client_id = join.client_id;
        self.client_host = join.client_host;
        self.session_timeout = join.session_timeout;
        self.rebalance_timeout = join.rebalance_timeout;
        self.protocols.replace(join.protocols);
    }

    pub(super) fn is_static(&self) -> bool {
        self.instance.is_some()
    }

    /// True if the member waits for a response. Meanwhile its client cannot send heartbeats.
    pub(super) fn is_waiting(&self) -> bool {
        self.join_caller.is_some() || self.sync_caller.is_some()
    }

    /// Takes out the callers that wait for a response.
    pub(super) fn take_callers(&mut self) -> impl Iterator<Item = CallerId> + use<> {
        [self.join_caller.take(), self.sync_caller.take()].into_iter().flatten()
    }

    pub(super) fn extend_session(&mut self, now: MonotonicTime) {
        self.session_expires = self.session_expires.max(now + self.session_timeout);
    }

    pub(super) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| name == protocol)
    }

    /// How long other members wait for this one in a rebalance.
    pub(super) fn effective_rebalance_timeout(&self) -> Duration {
        self.rebalance_timeout.max(REBALANCE_TIMEOUT_MIN)
    }

    pub(super) fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|(name, _)| name == protocol);
        found.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// The member in the JoinGroup result for the leader.
    pub(super) fn joined(&self, member: &str, protocol: &str) -> JoinedMember {
        JoinedMember {
            member: member.to_owned(),
            instance: self.instance.clone(),
            metadata: self.metadata(protocol),
        }
    }

    /// The member in the description of its group. `protocol` is `None` during a rebalance, when
    /// there are no assignments.
    pub(super) fn description(&self, member: &str, protocol: Option<&str>) -> DescribedMember {
        DescribedMember {
            member: member.to_owned(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            metadata: protocol.map(|protocol| self.metadata(protocol)).unwrap_or_default(),
            assignment: protocol.map(|_| self.assignment.clone()).unwrap_or_default(),
        }
    }

    pub(super) fn to_stored(&self, member: &str) -> StoredMember {
        let protocols = self.protocols.iter().cloned();
        StoredMember {
            member: member.to_owned(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            session_timeout_ms: millis(self.session_timeout),
            rebalance_timeout_ms: millis(self.rebalance_timeout),
            protocols: protocols.map(|(name, metadata)| (name, ByteString(metadata))).collect(),
            assignment: ByteString(self.assignment.clone()),
        }
    }

    pub(super) fn load(stored: &StoredMember, total: &ProtocolBytes) -> GroupMemberState {
        let protocols = stored.protocols.iter().cloned();
        let protocols = protocols.map(|(name, metadata)| (name, metadata.0)).collect();
        GroupMemberState {
            instance: stored.instance.clone(),
            client_id: stored.client_id.clone(),
            // Older records have the leading slash of Kafka's DescribeGroups response.
            client_host: stored.client_host.trim_start_matches('/').to_owned(),
            session_timeout: Duration::from_millis(stored.session_timeout_ms.into()),
            rebalance_timeout: Duration::from_millis(stored.rebalance_timeout_ms.into()),
            protocols: MemberProtocols::new(protocols, total),
            assignment: stored.assignment.0.clone(),
            join_caller: None,
            sync_caller: None,
            has_synced: false,
            knows_id: true,
            session_expires: MonotonicTime(0),
        }
    }
}

/// The bytes of the protocol metadata of all members of a coordinator. Members that wait in a
/// rebalance are not part of the stored state yet, but take memory.
#[derive(Debug, Clone, Default)]
pub(super) struct ProtocolBytes(Arc<AtomicUsize>);

impl ProtocolBytes {
    pub(super) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// The assignors that a member supports, in order of preference, with its metadata for each. Its
/// bytes are counted until it is dropped.
#[derive(Debug)]
pub(super) struct MemberProtocols {
    protocols: Vec<(String, Bytes)>,
    total: ProtocolBytes,
}

impl MemberProtocols {
    fn new(protocols: Vec<(String, Bytes)>, total: &ProtocolBytes) -> MemberProtocols {
        total.0.fetch_add(protocol_bytes(&protocols), Ordering::Relaxed);
        MemberProtocols { protocols, total: total.clone() }
    }

    fn replace(&mut self, protocols: Vec<(String, Bytes)>) {
        *self = MemberProtocols::new(protocols, &self.total);
    }
}

impl Drop for MemberProtocols {
    fn drop(&mut self) {
        self.total.0.fetch_sub(protocol_bytes(&self.protocols), Ordering::Relaxed);
    }
}

impl Deref for MemberProtocols {
    type Target = [(String, Bytes)];

    fn deref(&self) -> &[(String, Bytes)] {
        &self.protocols
    }
}

pub(super) fn protocol_bytes(protocols: &[(String, Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
}

/// A timeout in milliseconds, as records store it.
pub(super) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
