//! A replica that takes part in its group: the requests of its peers.

use crate::client_requests::{LeadershipCheck, Proposal};
use crate::election_signals::ElectionSignals;
use crate::log_tail::LogTail;
use crate::messages::{AppendResponse, RaftRequestBody, RaftResponse, SnapshotChunk};
use crate::network::PeerNetwork;
use crate::pre_vote::vote_without_lease;
use crate::raft_types::{LogId, Raft, RaftTypes, Snapshot, Vote};
use openraft::LogIdOptionExt;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest};
use openraft::rt::WatchReceiver;
use pyralog_disk::RaftLog;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

/// The largest snapshot that is accepted from a peer, in bytes.
const SNAPSHOT_BYTES_MAX: u64 = 512 << 20;

pub(crate) struct ActiveReplica {
    /// Its id in openraft.
    pub(crate) id: u64,
    pub(crate) raft: Raft,
    pub(crate) network: PeerNetwork,
    pub(crate) storage: RaftLog,
    pub(crate) tail: LogTail,
    pub(crate) proposals: mpsc::Sender<Proposal>,
    pub(crate) leadership_checks: mpsc::Sender<LeadershipCheck>,
    /// The snapshot whose chunks are arriving.
    pub(crate) incoming_snapshot: Mutex<Option<IncomingSnapshot>>,
    /// Held during a change of the members.
    pub(crate) membership_lock: Mutex<()>,
}

pub(crate) struct IncomingSnapshot {
    vote: Vote,
    /// The last entry that it covers.
    last: Option<LogId>,
    bytes: Vec<u8>,
}

impl ActiveReplica {
    pub(crate) fn signals(&self) -> &ElectionSignals {
        &self.network.signals
    }

    /// Handles a request of a peer.
    pub(crate) async fn handle(&self, request: RaftRequestBody) -> RaftResponse {
        match request {
            RaftRequestBody::PreVote { candidate, last } => self.pre_vote(candidate, last),
            RaftRequestBody::Vote(request) => self.vote(request).await,
            RaftRequestBody::Append(request) => self.append(request).await,
            RaftRequestBody::SlowHeartbeat(request) => match self.append(request).await {
                RaftResponse::Append(AppendResponse::Success)
                    if self.network.transport.allows_slow_heartbeats() =>
                {
                    self.signals().slow_heartbeats().accept(self.signals().now());
                    RaftResponse::SlowHeartbeatAccepted
                }
                response => response,
            },
            RaftRequestBody::SnapshotChunk(chunk) => self.receive_chunk(chunk).await,
            RaftRequestBody::Resigned(vote) => {
                self.signals().record_resignation(vote);
                RaftResponse::Acknowledged
            }
        }
    }

    /// True if the current leader has another entry at an index that this replica has applied.
    /// openraft does not compare such entries.
    pub(crate) fn contradicts_applied(&self, request: &RaftRequestBody) -> bool {
        let (leader, ids): (Vote, Vec<LogId>) = match request {
            RaftRequestBody::Append(request) | RaftRequestBody::SlowHeartbeat(request) => {
                let entries = request.entries.iter().map(|entry| entry.log_id);
                (request.vote, request.prev_log_id.into_iter().chain(entries).collect())
            }
            RaftRequestBody::SnapshotChunk(chunk) => {
                (chunk.vote, chunk.meta.last_log_id.into_iter().collect())
            }
            _ => return false,
        };
        let (vote, applied) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.last_applied)
        };
        let Some(applied) = applied else { return false };
        let differs = |id: LogId| match id.index <= applied.index {
            true => self.tail.id_at(id.index).map_or(id > applied, |own| own != id),
            // The terms of a log never decrease.
            false => id < applied,
        };
        leader.leader_id >= vote.leader_id && ids.into_iter().any(differs)
    }

    async fn vote(&self, request: VoteRequest<RaftTypes>) -> RaftResponse {
        if self.tail.lacks_required(request.last_log_id, self.signals().now()) {
            return RaftResponse::NotServing;
        }
        let Some(guard) = self.signals().begin_vote() else { return RaftResponse::NotServing };
        let Ok(response) = vote_without_lease(&self.raft, request).await else {
            return RaftResponse::NotServing;
        };
        if response.vote_granted {
            guard.record_granted_vote();
        }
        RaftResponse::Vote(response)
    }

    async fn append(&self, mut request: AppendEntriesRequest<RaftTypes>) -> RaftResponse {
        // openraft does not check that the entries have no gaps.
        let previous = request.prev_log_id;
        let mut indexes = previous.next_index()..;
        if !request.entries.iter().all(|entry| indexes.next() == Some(entry.log_id.index)) {
            return RaftResponse::NotServing;
        }
        let Some(guard) = self.signals().begin_request() else { return RaftResponse::NotServing };
        // A full log accepts no entries. But it must learn what is committed: without that there
        // is no snapshot, and the log stays full.
        let is_refused = !request.entries.is_empty()
            && previous.is_some()
            && self.tail.waits_for_compaction(&self.raft).await;
        if is_refused {
            request.entries.clear();
        }
        let response = match self.raft.append_entries(request).await {
            Ok(Ok(_)) if is_refused => {
                let wait = self.network.timing.heartbeat_interval;
                let _ = timeout(wait, self.tail.wait_for_room(&self.raft)).await;
                AppendResponse::PartialSuccess(previous)
            }
            Ok(Ok(_)) => AppendResponse::Success,
            Ok(Err(AppendError::Conflict { .. })) => AppendResponse::Conflict,
            Ok(Err(AppendError::HigherVote(vote))) => AppendResponse::HigherVote(vote),
            Err(_) => return RaftResponse::NotServing,
        };
        if !matches!(response, AppendResponse::HigherVote(_)) {
            guard.record_leader();
            // Only a leader sends entries, and only to members of its group.
            self.signals().set_inactive(None);
        }
        RaftResponse::Append(response)
    }

    async fn receive_chunk(&self, chunk: SnapshotChunk) -> RaftResponse {
        let SnapshotChunk { vote, meta, total, offset, bytes } = chunk;
        let Some(guard) = self.signals().begin_request() else { return RaftResponse::NotServing };
        let mut incoming = self.incoming_snapshot.lock().await;
        if offset == 0 {
            *incoming = Some(IncomingSnapshot { vote, last: meta.last_log_id, bytes: Vec::new() });
        }
        let Some(received) = incoming.as_mut().filter(|received| {
            received.vote == vote
                && received.last == meta.last_log_id
                && received.bytes.len() as u64 == offset
        }) else {
            return RaftResponse::NotServing;
        };
        let end = offset + bytes.len() as u64;
        if end > total || total > SNAPSHOT_BYTES_MAX || (bytes.is_empty() && total > 0) {
            return RaftResponse::NotServing;
        }
        received.bytes.extend_from_slice(&bytes);
        if end < total {
            return RaftResponse::NextChunk;
        }
        let machine = incoming.take().map(|received| received.bytes).unwrap_or_default();
        let snapshot = Snapshot { meta, snapshot: machine };
        match self.raft.install_full_snapshot(vote, snapshot).await {
            Ok(response) => {
                if response.vote == vote {
                    guard.record_leader();
                }
                RaftResponse::Installed(response.vote)
            }
            Err(_) => RaftResponse::NotServing,
        }
    }
}
