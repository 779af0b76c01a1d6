//! openraft's types with our parameters, and their binary format.
//!
//! `docs/formats.md` describes the format of what is stored and sent.

use crate::RaftMember;
use crate::codec::{BinaryFormat, ByteReader, InvalidEncoding};
use crate::command_batch::{CommandAnswers, CommandBatch};
use crate::state_machine::GroupStateMachine;
use openraft::EntryPayload;
use pyralog_model::StoreId;
use std::collections::{BTreeMap, BTreeSet};

openraft::declare_raft_types!(
    /// The parameters of openraft.
    pub(crate) RaftTypes:
        D = CommandBatch,
        R = CommandAnswers,
        NodeId = u64,
        Node = RaftMember,
);

pub(crate) type Raft = openraft::Raft<RaftTypes, GroupStateMachine>;
pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Entry = openraft::Entry<LeaderId, EntryPayload<CommandBatch, Membership>>;
pub(crate) type Membership = openraft::Membership<u64, RaftMember>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
/// A snapshot is held in memory as the bytes of the state machine.
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, Vec<u8>>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<RaftTypes>;

/// The vote of a replica that has never voted.
pub(crate) const NO_VOTE: Vote = Vote { leader_id: NO_LEADER, committed: false };
/// The id of the first entry of a group that needs no election to begin.
pub(crate) const FIRST_ENTRY: LogId = LogId { leader_id: NO_LEADER, index: 0 };
const NO_LEADER: LeaderId = LeaderId { term: 0, node_id: 0 };

/// The version of votes, log ids, entries and snapshot metadata on disk.
pub(crate) const STORAGE_VERSION: u8 = 1;

impl BinaryFormat for LeaderId {
    fn write(&self, out: &mut Vec<u8>) {
        (self.term, self.node_id).write(out);
    }
    fn read(from: &mut ByteReader<'_>) -> Result<LeaderId, InvalidEncoding> {
        Ok(LeaderId { term: u64::read(from)?, node_id: u64::read(from)? })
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
        // This fails if a voter is no member.
        Membership::new(sets, members).map_err(|_| InvalidEncoding)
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
        Ok(SnapshotMeta {
            last_log_id: Option::read(from)?,
            last_membership: StoredMembership::read(from)?,
        })
    }
}
