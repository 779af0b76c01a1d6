//! The messages between replicas.
//!
//! Each request contains the ids of its group and of its receiver. The endpoint of a member may
//! belong to another store by now, and that store has not voted.

use crate::codec::{BinaryFormat, ByteReader, InvalidEncoding, decode, encode, write_bytes};
use crate::network::MESSAGE_BYTES_MAX;
use crate::raft_types::{Entry, LogId, RaftTypes, SnapshotMeta, Vote};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};

/// A peer with another version does not answer.
const MESSAGE_VERSION: u8 = 1;

/// The longest chunk of a snapshot, in bytes.
pub(crate) const CHUNK_BYTES: usize = 512 << 10;
const _: () = assert!(CHUNK_BYTES < MESSAGE_BYTES_MAX);

pub(crate) struct RaftRequest {
    pub(crate) group: u64,
    pub(crate) to: u64,
    pub(crate) body: RaftRequestBody,
}

pub(crate) enum RaftRequestBody {
    /// Asks for a vote in an election.
    Vote(VoteRequest<RaftTypes>),
    /// Sends entries. Without entries it is a heartbeat.
    Append(AppendEntriesRequest<RaftTypes>),
    SnapshotChunk(SnapshotChunk),
    /// The leader with this vote gives up its leadership.
    Resigned(Vote),
    /// Asks whether the candidate would get a vote. Changes nothing.
    PreVote {
        candidate: u64,
        /// The last entry of the candidate's log.
        last: Option<LogId>,
    },
    /// A heartbeat that offers longer intervals. See `slow_heartbeats`.
    SlowHeartbeat(AppendEntriesRequest<RaftTypes>),
}

/// A part of a snapshot. After the last chunk the receiver installs the snapshot.
pub(crate) struct SnapshotChunk {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// The length of the whole snapshot.
    pub(crate) total: u64,
    /// Where the chunk begins.
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug)]
pub(crate) enum RaftResponse {
    /// The replica does not take part, or is not the receiver of the request.
    NotServing,
    Vote(VoteResponse<RaftTypes>),
    Append(AppendResponse),
    /// The next chunk can be sent.
    NextChunk,
    /// The snapshot is installed, unless this vote is higher than the leader's.
    Installed(Vote),
    Acknowledged,
    /// This entry removed the candidate from the group.
    CandidateRemoved(LogId),
    PreVoteGranted,
    PreVoteRejected {
        /// The candidate's log is behind. If false, there is a leader, or may be one soon.
        candidate_is_behind: bool,
    },
    /// The heartbeat has succeeded, and the follower waits longer for the next one.
    SlowHeartbeatAccepted,
}

/// The answer of a follower to entries or to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendResponse {
    Success,
    /// The follower has accepted the entries up to this one.
    PartialSuccess(Option<LogId>),
    /// The follower lacks the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

impl AppendResponse {
    /// `previous` is the entry before those of the request, and `last` is its last one. Returns `None`
    /// if the answer does not fit that request.
    pub(crate) fn to_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<RaftTypes>> {
        match self {
            AppendResponse::Success => Some(Ok(last)),
            AppendResponse::PartialSuccess(upto) => {
                (previous..=last).contains(&upto).then_some(Ok(upto))
            }
            AppendResponse::Conflict => {
                Some(Err(AppendError::Conflict { log_id: previous?, hint: None }))
            }
            AppendResponse::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote))),
        }
    }
}

impl RaftRequest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode(MESSAGE_VERSION, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<RaftRequest, InvalidEncoding> {
        if bytes.len() > MESSAGE_BYTES_MAX {
            Err(InvalidEncoding)
        } else {
            decode(MESSAGE_VERSION, bytes)
        }
    }
}

impl RaftResponse {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode(MESSAGE_VERSION, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<RaftResponse, InvalidEncoding> {
        if bytes.len() > MESSAGE_BYTES_MAX {
            Err(InvalidEncoding)
        } else {
            decode(MESSAGE_VERSION, bytes)
        }
    }
}

impl BinaryFormat for RaftRequest {
    fn write(&self, out: &mut Vec<u8>) {
        (self.group, self.to).write(out);
        match &self.body {
            RaftRequestBody::Vote(VoteRequest { vote, last_log_id, .. }) => {
                0u8.write(out);
                (*vote, *last_log_id).write(out);
            }
            RaftRequestBody::Append(request) => {
                1u8.write(out);
                request.write(out);
            }
            RaftRequestBody::SnapshotChunk(SnapshotChunk { vote, meta, total, offset, bytes }) => {
                2u8.write(out);
                vote.write(out);
                meta.write(out);
                (*total, *offset).write(out);
                write_bytes(bytes, out);
            }
            RaftRequestBody::Resigned(vote) => {
                3u8.write(out);
                vote.write(out);
            }
            RaftRequestBody::PreVote { candidate, last } => {
                4u8.write(out);
                (*candidate, *last).write(out);
            }
            RaftRequestBody::SlowHeartbeat(request) => {
                5u8.write(out);
                request.write(out);
            }
        }
    }

    fn read(from: &mut ByteReader<'_>) -> Result<RaftRequest, InvalidEncoding> {
        let (group, to) = <(u64, u64)>::read(from)?;
        let body = match u8::read(from)? {
            0 => {
                let (vote, last_log_id) = <(Vote, Option<LogId>)>::read(from)?;
                RaftRequestBody::Vote(VoteRequest::new(vote, last_log_id))
            }
            1 => RaftRequestBody::Append(AppendEntriesRequest::read(from)?),
            2 => {
                let (vote, meta) = <(Vote, SnapshotMeta)>::read(from)?;
                let (total, offset) = <(u64, u64)>::read(from)?;
                let bytes = from.bytes()?.to_vec();
                RaftRequestBody::SnapshotChunk(SnapshotChunk { vote, meta, total, offset, bytes })
            }
            3 => RaftRequestBody::Resigned(Vote::read(from)?),
            4 => {
                let (candidate, last) = <(u64, Option<LogId>)>::read(from)?;
                RaftRequestBody::PreVote { candidate, last }
            }
            5 => RaftRequestBody::SlowHeartbeat(AppendEntriesRequest::read(from)?),
            _ => return Err(InvalidEncoding),
        };
        Ok(RaftRequest { group, to, body })
    }
}

impl BinaryFormat for AppendEntriesRequest<RaftTypes> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.vote, (self.prev_log_id, self.leader_commit)).write(out);
        self.entries.write(out);
    }

    fn read(from: &mut ByteReader<'_>) -> Result<Self, InvalidEncoding> {
        let vote = Vote::read(from)?;
        let (prev_log_id, leader_commit) = <(Option<LogId>, Option<LogId>)>::read(from)?;
        let entries = Vec::<Entry>::read(from)?;
        Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
    }
}

impl BinaryFormat for RaftResponse {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            RaftResponse::NotServing => 0u8.write(out),
            RaftResponse::Vote(VoteResponse { vote, vote_granted, last_log_id }) => {
                1u8.write(out);
                (*vote, (*vote_granted, *last_log_id)).write(out);
            }
            RaftResponse::Append(AppendResponse::Success) => 2u8.write(out),
            RaftResponse::Append(AppendResponse::PartialSuccess(upto)) => {
                3u8.write(out);
                upto.write(out);
            }
            RaftResponse::Append(AppendResponse::Conflict) => 4u8.write(out),
            RaftResponse::Append(AppendResponse::HigherVote(vote)) => {
                5u8.write(out);
                vote.write(out);
            }
            RaftResponse::NextChunk => 6u8.write(out),
            RaftResponse::Installed(vote) => {
                7u8.write(out);
                vote.write(out);
            }
            RaftResponse::Acknowledged => 8u8.write(out),
            RaftResponse::CandidateRemoved(by) => {
                9u8.write(out);
                by.write(out);
            }
            RaftResponse::PreVoteGranted => 10u8.write(out),
            RaftResponse::PreVoteRejected { candidate_is_behind } => {
                11u8.write(out);
                candidate_is_behind.write(out);
            }
            RaftResponse::SlowHeartbeatAccepted => 12u8.write(out),
        }
    }

    fn read(from: &mut ByteReader<'_>) -> Result<RaftResponse, InvalidEncoding> {
        Ok(match u8::read(from)? {
            0 => RaftResponse::NotServing,
            1 => {
                let vote = Vote::read(from)?;
                let (vote_granted, last_log_id) = <(bool, Option<LogId>)>::read(from)?;
                RaftResponse::Vote(VoteResponse { vote, vote_granted, last_log_id })
            }
            2 => RaftResponse::Append(AppendResponse::Success),
            3 => RaftResponse::Append(AppendResponse::PartialSuccess(Option::read(from)?)),
            4 => RaftResponse::Append(AppendResponse::Conflict),
            5 => RaftResponse::Append(AppendResponse::HigherVote(Vote::read(from)?)),
            6 => RaftResponse::NextChunk,
            7 => RaftResponse::Installed(Vote::read(from)?),
            8 => RaftResponse::Acknowledged,
            9 => RaftResponse::CandidateRemoved(LogId::read(from)?),
            10 => RaftResponse::PreVoteGranted,
            11 => RaftResponse::PreVoteRejected { candidate_is_behind: bool::read(from)? },
            12 => RaftResponse::SlowHeartbeatAccepted,
            _ => return Err(InvalidEncoding),
        })
    }
}
