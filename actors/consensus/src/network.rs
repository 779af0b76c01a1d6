//! Calls to other replicas: the transport, and openraft's network on top of it.
//!
//! Every failure is reported to openraft as "unreachable". It then waits for one heartbeat
//! interval and tries again, so each message may arrive twice.

use crate::election_signals::ElectionSignals;
use crate::knowledge::merge_into;
use crate::messages::{
    AppendResponse, CHUNK_BYTES, RaftRequest, RaftRequestBody, RaftResponse, SnapshotChunk,
};
use crate::raft_types::{RaftTypes, Snapshot, Vote};
use crate::{ElectionTiming, GroupKnowledge, RaftMember};
use futures::future::BoxFuture;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The longest message, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The member did not answer. It may have received the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the member cannot be reached")]
pub struct PeerUnreachable;

/// Carries calls between the replicas of a group.
pub trait RaftTransport: Send + Sync + 'static {
    /// Passes `body` to the member's [`RaftGroup::receive`](crate::RaftGroup::receive) and
    /// returns the answer. Fails at once if there is no connection to the member, and after
    /// `timeout` at the latest.
    fn call(
        &self,
        to: &RaftMember,
        body: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, PeerUnreachable>>;

    /// Whether there is a connection to the member. Must become false as soon as the connection
    /// is reset.
    fn watch_connection(&self, to: &RaftMember) -> watch::Receiver<bool>;

    /// Time that is added to the limits for silent members, because messages are late at present.
    fn patience(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a silent member may be noticed ten times later at present. While all members allow it,
    /// the group sends a tenth of its heartbeats. Must be false while a member runs a release that
    /// does not know this.
    fn allows_slow_heartbeats(&self) -> bool {
        false
    }
}

/// Added to the timeout of a call for each MiB of its body.
const TIMEOUT_PER_MEBIBYTE: Duration = Duration::from_secs(2);
/// For a peer to receive one chunk of a snapshot.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(2);
/// For a peer to store the whole snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Makes clients for other replicas.
#[derive(Clone)]
pub(crate) struct PeerNetwork {
    pub(crate) transport: Arc<dyn RaftTransport>,
    pub(crate) group: u64,
    pub(crate) timing: ElectionTiming,
    pub(crate) signals: ElectionSignals,
    /// What other replicas have told this process.
    pub(crate) learned: watch::Sender<GroupKnowledge>,
}

/// Calls one replica.
pub(crate) struct PeerClient {
    network: PeerNetwork,
    replica: u64,
    member: RaftMember,
}

impl PeerNetwork {
    pub(crate) fn client(&self, replica: u64, member: &RaftMember) -> PeerClient {
        PeerClient { network: self.clone(), replica, member: member.clone() }
    }

    /// The time that slow heartbeats add to the limits for silent members.
    pub(crate) fn extra_timeout(&self) -> Duration {
        self.signals.slow_heartbeats().extra_timeout(self.signals.now(), self.timing)
    }

    /// All time that is added to these limits.
    pub(crate) fn patience(&self) -> Duration {
        self.transport.patience() + self.extra_timeout()
    }
}

impl RaftNetworkFactory<RaftTypes> for PeerNetwork {
    type Network = PeerClient;

    async fn new_client(&mut self, replica: u64, member: &RaftMember) -> PeerClient {
        self.client(replica, member)
    }
}

type CallError = RPCError<RaftTypes>;

fn unreachable() -> Unreachable<RaftTypes> {
    Unreachable::new(&PeerUnreachable)
}

impl PeerClient {
    /// Sends a request and waits for the response. The timeout is extended for long requests.
    pub(crate) async fn call(
        &self,
        body: RaftRequestBody,
        timeout: Duration,
    ) -> Result<RaftResponse, PeerUnreachable> {
        let request = RaftRequest { group: self.network.group, to: self.replica, body }.encode();
        let mebibytes = request.len() as f64 / f64::from(1 << 20);
        let timeout = timeout + TIMEOUT_PER_MEBIBYTE.mul_f64(mebibytes) + self.network.patience();
        let call = self.network.transport.call(&self.member, request, timeout);
        // The transport applies the timeout. This one is for a faulty transport.
        let response = tokio::time::timeout(timeout * 2, call).await;
        match RaftResponse::decode(&response.map_err(|_| PeerUnreachable)??) {
            Ok(RaftResponse::NotServing) | Err(_) => Err(PeerUnreachable),
            Ok(response) => {
                self.network.signals.record_response(self.replica);
                Ok(response)
            }
        }
    }

    /// Everything that a leader sends counts as a heartbeat. A leader without a quorum sends
    /// nothing, or the replicas that still receive its messages would follow it for ever.
    fn check_quorum(&self) -> Result<(), PeerUnreachable> {
        if self.network.signals.has_lost_quorum() { Err(PeerUnreachable) } else { Ok(()) }
    }

    /// Whether the peer answered with a later vote for this replica itself. Then this replica
    /// has led in that term and lost the data. openraft would let it lead in that term again,
    /// and give the indexes of the lost entries to new ones.
    fn has_lost_vote(&self, own: Vote, answered: Vote) -> bool {
        let is_lost = answered > own && answered.leader_id.node_id == own.leader_id.node_id;
        if is_lost {
            merge_into(&self.network.learned, GroupKnowledge::new(answered, None, None));
        }
        is_lost
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<Vote, PeerUnreachable> {
        let Snapshot { meta, snapshot: machine } = snapshot;
        let total = machine.len() as u64;
        let mut offset = 0;
        loop {
            self.check_quorum()?;
            let bytes = machine[offset..machine.len().min(offset + CHUNK_BYTES)].to_vec();
            let end = offset + bytes.len();
            let chunk =
                SnapshotChunk { vote, meta: meta.clone(), total, offset: offset as u64, bytes };
            let is_last = end == machine.len();
            let timeout = if is_last { INSTALL_TIMEOUT } else { CHUNK_TIMEOUT };
            match self.call(RaftRequestBody::SnapshotChunk(chunk), timeout).await? {
                RaftResponse::NextChunk if !is_last => offset = end,
                RaftResponse::Installed(answered) if !self.has_lost_vote(vote, answered) => {
                    return Ok(answered);
                }
                _ => return Err(PeerUnreachable),
            }
        }
    }
}

impl RaftNetworkV2<RaftTypes> for PeerClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<AppendResult<RaftTypes>, CallError> {
        self.check_quorum().map_err(|_| unreachable())?;
        let ElectionTiming { election_timeout, heartbeat_interval } = self.network.timing;
        // After a lost heartbeat the next one must follow in time. Entries wait for a sync.
        let timeout =
            if request.entries.is_empty() { heartbeat_interval } else { election_timeout };
        let (own_vote, previous, last) = (request.vote, request.prev_log_id, request.last_log_id());
        let body =
            match request.entries.is_empty() && self.network.transport.allows_slow_heartbeats() {
                true => RaftRequestBody::SlowHeartbeat(request),
                false => RaftRequestBody::Append(request),
            };
        let response = self.call(body, timeout).await;
        let accepts = matches!(response, Ok(RaftResponse::SlowHeartbeatAccepted));
        self.network.signals.record_slow_answer(self.replica, accepts);
        let result = match response {
            Ok(RaftResponse::SlowHeartbeatAccepted) => Some(Ok(last)),
            Ok(RaftResponse::Append(AppendResponse::HigherVote(vote)))
                if self.has_lost_vote(own_vote, vote) =>
            {
                None
            }
            Ok(RaftResponse::Append(response)) => response.to_result(previous, last),
            _ => None,
        };
        result.ok_or_else(|| unreachable().into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, CallError> {
        let own_last = request.last_log_id;
        // A vote may take long on a slow disk, and a late vote still counts.
        let timeout = self.network.timing.election_timeout * 10;
        match self.call(RaftRequestBody::Vote(request), timeout).await {
            Ok(RaftResponse::Vote(response)) => {
                if !response.vote_granted {
                    self.network.signals.record_rejection(response.last_log_id > own_last);
                }
                Ok(response)
            }
            _ => Err(unreachable().into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(_) => Err(unreachable().into()),
            },
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(self.network.timing.heartbeat_interval)))
    }
}
