//! The messages, events and effects of a [`Member`](super::Member).

use crate::codec::{self, ReplicationDecodeError};
use crate::{Assignment, MemberIncarnation};
use pyralog_model::{LeaderEpoch, Offset, StoreId};
use serde::{Deserialize, Serialize};

/// Maximum length of an encoded message without its payload.
const MESSAGE_BYTES_MAX: usize = 256;

/// Consecutive batches of one epoch. The protocol does not look into `payload`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk<P> {
    /// The epoch of all batches.
    pub epoch: LeaderEpoch,
    /// The offset of the first record.
    pub first: Offset,
    /// The offset after the last record.
    pub next: Offset,
    /// Length of the batches in bytes, for flow control.
    pub bytes: u32,
    /// The batches. The type should be cheap to move.
    pub payload: P,
}

/// The last epoch of a log and the offset after its last record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The epoch of the last record. 0 for a log that never had records.
    pub epoch: LeaderEpoch,
    /// The offset after the last record.
    pub end: Offset,
}

/// Identifies one attempt of a follower to match its log with its source, and the stream of records
/// that follows. Messages of older sessions are dropped.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Session {
    /// The follower's incarnation.
    pub incarnation: MemberIncarnation,
    /// Counts the sessions of the incarnation.
    pub number: u64,
}

/// The reason why a store follows another one. It determines the part of the log that it receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FollowMode {
    /// The next member of the chain receives all records.
    Chain,
    /// A learner receives the records that all members have.
    Learn,
    /// A learner that will join the next epoch receives the whole log of a sealed store.
    CatchUp,
}

/// A message from the member of a partition in one store to the member in another store. The
/// messages of a connection must arrive in order. After a lost message, end the connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberMessage<P> {
    /// Predecessor to successor: match your log with mine.
    Ready {
        /// The sender's epoch.
        epoch: LeaderEpoch,
    },
    /// Follower to source: where does this epoch end in your log?
    MatchRequest {
        /// A new session.
        session: Session,
        /// The epoch in which both stores act.
        epoch: LeaderEpoch,
        /// Why the follower follows.
        mode: FollowMode,
        /// The epoch to look up. The first request names the last epoch of the follower's log.
        last_epoch: LeaderEpoch,
        /// The follower takes records that are not stable yet. See [`MemberMessage::overlaps_mut`].
        #[serde(skip)]
        overlaps: bool,
    },
    /// Source to follower: the answer.
    MatchResponse {
        /// The session of the request.
        session: Session,
        /// The last epoch up to the requested one that has records, and its end.
        found: Option<LogEnd>,
        /// The first offset that the source has.
        log_start: Offset,
        /// The end of the stable records that the source will send for now.
        source_end: Offset,
        /// The source will also send records that are not stable yet.
        #[serde(skip)]
        overlaps: bool,
    },
    /// Follower to source: all records below this offset are durable here. The first one in a
    /// session starts the stream.
    Progress {
        /// The follower's session.
        session: Session,
        /// The durable end of the follower's log.
        end: Offset,
    },
    /// Source to follower: the next records.
    Records {
        /// The follower's session.
        session: Session,
        /// The records.
        chunk: Chunk<P>,
        /// The end of the stable records that the source will send for now.
        source_end: Offset,
    },
    /// Tail to all members: records below this offset are committed.
    Committed {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The commit offset.
        end: Offset,
    },
    /// Source to a follower that overlaps: records below this offset are durable in all members up to
    /// the source.
    Stable {
        /// The follower's session.
        session: Session,
        /// The stable end of the source.
        end: Offset,
    },
}

impl<P> MemberMessage<P> {
    /// The flag with which two stores agree to overlap their syncs. Earlier releases refuse any further
    /// byte in a message, so `encode` leaves the flag out, and the link must carry it.
    pub fn overlaps_mut(&mut self) -> Option<&mut bool> {
        match self {
            MemberMessage::MatchRequest { overlaps, .. }
            | MemberMessage::MatchResponse { overlaps, .. } => Some(overlaps),
            _ => None,
        }
    }

    /// Replaces the payload. A link uses this to send the payload unencoded, after the message.
    pub fn map<Q>(self, map: impl FnOnce(P) -> Q) -> MemberMessage<Q> {
        match self {
            MemberMessage::Ready { epoch } => MemberMessage::Ready { epoch },
            MemberMessage::MatchRequest { session, epoch, mode, last_epoch, overlaps } => {
                MemberMessage::MatchRequest { session, epoch, mode, last_epoch, overlaps }
            }
            MemberMessage::MatchResponse { session, found, log_start, source_end, overlaps } => {
                MemberMessage::MatchResponse { session, found, log_start, source_end, overlaps }
            }
            MemberMessage::Progress { session, end } => MemberMessage::Progress { session, end },
            MemberMessage::Records { session, chunk, source_end } => {
                let Chunk { epoch, first, next, bytes, payload } = chunk;
                let chunk = Chunk { epoch, first, next, bytes, payload: map(payload) };
                MemberMessage::Records { session, chunk, source_end }
            }
            MemberMessage::Stable { session, end } => MemberMessage::Stable { session, end },
            MemberMessage::Committed { epoch, end } => MemberMessage::Committed { epoch, end },
        }
    }
}

impl MemberMessage<()> {
    /// Encodes a message without its payload.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes a message without its payload from untrusted bytes.
    ///
    /// # Errors
    /// The first problem of the encoding.
    pub fn decode(bytes: &[u8]) -> Result<MemberMessage<()>, ReplicationDecodeError> {
        codec::decode(bytes, MESSAGE_BYTES_MAX)
    }
}

/// Identifies a request to this store's log. The caller returns it with the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    pub(super) follower: StoreId,
    pub(super) session: Session,
}

impl Ticket {
    /// The store that gets the answer.
    pub fn follower(&self) -> StoreId {
        self.follower
    }
}

/// Order of the controller to a store that has stopped the partition: copy the log of `source`. A
/// learner can then join the epoch that is being prepared, and a member can become its head.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatchUp {
    /// The epoch that is being prepared.
    pub epoch: LeaderEpoch,
    /// The head of this epoch.
    pub source: StoreId,
    /// The end of its log.
    pub start: Offset,
}

/// Report of a learner: it has carried out this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaughtUp {
    /// The order.
    pub order: CatchUp,
    /// The learner's incarnation.
    pub incarnation: MemberIncarnation,
}

/// Report of an eligible store: it has stopped the partition. Its log stays as it is until this epoch
/// begins, unless the controller orders it to copy further records. It then reports the new end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The epoch that is being prepared.
    pub epoch: LeaderEpoch,
    /// The store's incarnation.
    pub incarnation: MemberIncarnation,
    /// The end of its log.
    pub log: LogEnd,
    /// Its commit offset. Earlier releases know neither this field nor the next, so the link must carry them.
    #[serde(skip)]
    pub committed: Offset,
    /// The store has crashed since a chain last admitted it. The caller of the member must set this: see
    /// [`ConfigurationTable::was_member_since`](crate::ConfigurationTable::was_member_since).
    #[serde(skip)]
    pub has_crashed: bool,
}

/// An input of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberEvent<P> {
    /// The store has applied a configuration. Repetitions are ignored.
    Assigned(Assignment),
    /// An order of the controller.
    CatchUp(CatchUp),
    /// There is a new connection to this store. Messages of the previous one may be lost.
    Connected(StoreId),
    /// A message from another store.
    Received {
        /// The sender.
        from: StoreId,
        /// The message.
        message: MemberMessage<P>,
    },
    /// The records below this offset are being synced, and `Read` can return them.
    Staged(Offset),
    /// This head could not store staged records. It must append nothing more in this epoch.
    Withdrawn,
    /// The source has another record than this log, with the same epoch and offset.
    Diverged,
    /// All records below this offset are durable: after `Append`, and at the head after each commit.
    Durable(Offset),
    /// The answer to `Stop`: all requested appends and truncations are complete.
    Stopped(LogEnd),
    /// The answer to `Truncate` and `StartAt`, once it is durable. The epoch is that of the last
    /// record that remains.
    Truncated(LogEnd),
    /// The answer to `FindEpochEnd`.
    EpochEnd {
        /// The ticket of the question.
        ticket: Ticket,
        /// The last epoch up to the requested one that has records, and its end.
        found: Option<LogEnd>,
        /// The first offset of the log.
        log_start: Offset,
    },
    /// The answer to `Read`. `None` if the log now begins after the requested offset.
    Read {
        /// The ticket of the question.
        ticket: Ticket,
        /// The records.
        chunk: Option<Chunk<P>>,
    },
    /// The answer to `Read` or `FindEpochEnd` if the log cannot be read. The follower begins again.
    ReadFailed(Ticket),
    /// This learner receives nothing from its source. It switches to the next member towards the
    /// head, whose replica may be readable.
    ChangeSource,
    /// Some time has passed. Repeats requests that may have been lost.
    Retry,
}

/// An action that the caller of a member must perform, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberEffect<P> {
    /// Send a message to this store. If that is impossible, drop it.
    Send {
        /// The receiver.
        to: StoreId,
        /// The message.
        message: MemberMessage<P>,
    },
    /// Accept no more writes from producers and answer none. Complete all requested appends and
    /// truncations, then return `Stopped`. Producers may continue to wait until `Follow`,
    /// `Truncate` or `StartAt`.
    Stop,
    /// Accept writes of producers in this epoch. Answer a producer when the commit offset has passed
    /// the end of its records, *also if the records were already there*.
    Lead {
        /// The epoch of new records.
        epoch: LeaderEpoch,
    },
    /// Another store takes the writes, or this one in a chain that is too short. Refuse waiting
    /// producers with a retryable error.
    Follow {
        /// The store that takes the writes.
        head: StoreId,
    },
    /// All records below this offset are committed. Show them to readers. If this store leads,
    /// answer their producers.
    Committed(Offset),
    /// Append these records at the end of the log. Return `Durable`.
    Append(Chunk<P>),
    /// Remove the records from this offset on. Return `Truncated`. Refuse waiting producers with a
    /// retryable error: another record may get their offset.
    Truncate {
        /// The new end.
        end: Offset,
    },
    /// Remove all records. The log continues at this offset. Return `Truncated`. Refuse waiting
    /// producers as for `Truncate`.
    StartAt {
        /// The new start and end.
        start: Offset,
    },
    /// Find the last epoch up to `epoch` that has records, and its end. Return `EpochEnd`.
    FindEpochEnd {
        /// Identifies the question.
        ticket: Ticket,
        /// The greatest epoch to look for.
        epoch: LeaderEpoch,
    },
    /// Read records of one epoch. Return `Read` with at least one batch and, if there are several,
    /// at most `bytes_max` bytes. The first record must be the one at `from`.
    Read {
        /// Identifies the question.
        ticket: Ticket,
        /// The offset of the first record.
        from: Offset,
        /// The end of the part that may be read. It is greater than `from`.
        below: Offset,
        /// Maximum length in bytes.
        bytes_max: u32,
    },
    /// Send this to the controller.
    ReportSealed(Sealed),
    /// Send this to the controller.
    ReportCaughtUp(CaughtUp),
    /// Propose to end this epoch of the partition.
    ProposeSeal {
        /// The epoch that cannot continue.
        epoch: LeaderEpoch,
    },
    /// An invariant was violated. The store must stop and acknowledge nothing more (FAILSTOP).
    Fail(&'static str),
}
