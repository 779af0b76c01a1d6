//! openraft's types with our parameters, their binary format, and the async runtime.
//!
//! `docs/formats.md` describes the format of what is stored and sent.

use crate::RaftMember;
use crate::codec::{BinaryFormat, ByteReader, InvalidEncoding};
use crate::command_batch::{CommandAnswers, CommandBatch};
use openraft::{AsyncRuntime, EntryPayload, LeaderId, OptionalSend, TokioRuntime};
use pyralog_model::StoreId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

openraft::declare_raft_types!(
    /// The parameters of openraft. A snapshot is held in memory as the bytes of the state machine.
    pub(crate) RaftTypes:
        D = CommandBatch,
        R = CommandAnswers,
        NodeId = u64,
        Node = RaftMember,
        SnapshotData = Vec<u8>,
        AsyncRuntime = LongTimeoutRuntime,
);

pub(crate) type Raft = openraft::Raft<RaftTypes>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Entry = openraft::Entry<RaftTypes>;
pub(crate) type Membership = openraft::Membership<u64, RaftMember>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, RaftMember>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, RaftMember>;
pub(crate) type Snapshot = openraft::Snapshot<RaftTypes>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<u64, RaftMember>;

/// The version of votes, log ids, entries and snapshot metadata on disk.
pub(crate) const STORAGE_VERSION: u8 = 1;

impl BinaryFormat for LeaderId<u64> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.term, self.node_id).write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<LeaderId<u64>, InvalidEncoding> {
        Ok(LeaderId::new(u64::read(from)?, u64::read(from)?))
    }
}

impl BinaryFormat for Vote {
    fn write(&self, out: &mut Vec<u8>) {
        (self.leader_id, self.committed).write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<Vote, InvalidEncoding> {
        Ok(Vote { leader_id: LeaderId::read(from)?, committed: bool::read(from)? })
    }
}

impl BinaryFormat for LogId {
    fn write(&self, out: &mut Vec<u8>) {
        (self.leader_id, self.index).write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<LogId, InvalidEncoding> {
        Ok(LogId::new(LeaderId::read(from)?, u64::read(from)?))
    }
}

impl BinaryFormat for RaftMember {
    fn write(&self, out: &mut Vec<u8>) {
        self.store.0.write(out);
        self.name.write(out);
        self.endpoint.write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<RaftMember, InvalidEncoding> {
        let store = StoreId(u128::read(from)?);
        Ok(RaftMember { store, name: String::read(from)?, endpoint: String::read(from)? })
    }
}

/// The sets of voters, of which there are two during a change, then all members by replica id.
impl BinaryFormat for Membership {
    fn write(&self, out: &mut Vec<u8>) {
        let sets = self.get_joint_config().iter();
        let sets: Vec<Vec<u64>> = sets.map(|set| set.iter().copied().collect()).collect();
        sets.write(out);
        let members = self.nodes().map(|(replica, member)| (*replica, member.clone()));
        members.collect::<Vec<(u64, RaftMember)>>().write(out);
    }

    fn read(from: &mut ByteReader<'_>) -> Result<Membership, InvalidEncoding> {
        let sets: Vec<BTreeSet<u64>> =
            Vec::<Vec<u64>>::read(from)?.into_iter().map(BTreeSet::from_iter).collect();
        let members = BTreeMap::from_iter(Vec::<(u64, RaftMember)>::read(from)?);
        // For a voter that is no member, openraft would add a member without an address.
        match sets.iter().flatten().all(|voter| members.contains_key(voter)) {
            true => Ok(Membership::new(sets, members)),
            false => Err(InvalidEncoding),
        }
    }
}

impl BinaryFormat for StoredMembership {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_id().write(out);
        self.membership().write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<StoredMembership, InvalidEncoding> {
        Ok(StoredMembership::new(Option::read(from)?, Membership::read(from)?))
    }
}

impl BinaryFormat for Entry {
    fn write(&self, out: &mut Vec<u8>) {
        self.log_id.write(out);
        match &self.payload {
            EntryPayload::Blank => 0u8.write(out),
            EntryPayload::Normal(batch) => {
                1u8.write(out);
                batch.write(out);
            }
            EntryPayload::Membership(membership) => {
                2u8.write(out);
                membership.write(out);
            }
        }
    }

    fn read(from: &mut ByteReader<'_>) -> Result<Entry, InvalidEncoding> {
        let log_id = LogId::read(from)?;
        let payload = match u8::read(from)? {
            0 => EntryPayload::Blank,
            1 => EntryPayload::Normal(CommandBatch::read(from)?),
            2 => EntryPayload::Membership(Membership::read(from)?),
            _ => return Err(InvalidEncoding),
        };
        Ok(Entry { log_id, payload })
    }
}

impl BinaryFormat for SnapshotMeta {
    fn write(&self, out: &mut Vec<u8>) {
        self.last_log_id.write(out);
        self.last_membership.write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<SnapshotMeta, InvalidEncoding> {
        Ok(snapshot_meta(Option::read(from)?, StoredMembership::read(from)?))
    }
}

/// The id of a snapshot follows from the last entry that it covers.
pub(crate) fn snapshot_meta(
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
) -> SnapshotMeta {
    let snapshot_id = last_log_id.map_or_else(|| "empty".to_owned(), |last| last.to_string());
    SnapshotMeta { last_log_id, last_membership, snapshot_id }
}

/// The shortest timeout that openraft can set.
const TIMEOUT_MIN: Duration = Duration::from_secs(10);

type Tokio = TokioRuntime;

/// Tokio with long timeouts.
///
/// openraft gives a vote two thirds of the voters' lease. On a disk whose syncs take longer, no
/// election would succeed. Our calls to peers have their own timeouts, which depend on what a
/// call carries, so openraft's are extended until they have no effect.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LongTimeoutRuntime;

impl AsyncRuntime for LongTimeoutRuntime {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type OneshotSender<T: OptionalSend> = <Tokio as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiverError = <Tokio as AsyncRuntime>::OneshotReceiverError;
    type OneshotReceiver<T: OptionalSend> = <Tokio as AsyncRuntime>::OneshotReceiver<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        Tokio::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(duration.max(TIMEOUT_MIN), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Tokio::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Tokio::thread_rng()
    }

    fn oneshot<T: OptionalSend>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        Tokio::oneshot()
    }
}
