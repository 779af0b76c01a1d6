//! The log and the vote of a replica as openraft uses them.
//!
//! The entries since the last snapshot are also in memory. Votes, entries and truncations are
//! durable before this returns, so their order on disk is the order of the calls. Two values
//! only save work at the next start: how far the log is committed, and how far it may be purged.
//! They are written together with the next change, so that an idle group writes nothing.

use crate::GroupKnowledge;
use crate::codec::{InvalidEncoding, decode, encode};
use crate::log_tail::LogTail;
use crate::mutation::{ActiveMutation, RaftMutation};
use crate::raft_types::{
    Entry, FIRST_ENTRY, LogId, Membership, NO_VOTE, RaftTypes, STORAGE_VERSION, Vote,
};
use crate::replica::CoreGuard;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, LogState, OptionalSend};
use pyralog_disk::{RaftLog, RaftLogError};
use pyralog_meta::{RaftGroupData, RaftMetadata, RaftStoreChange};
use std::io;
use tokio::sync::watch;

/// Far more terms than pass between a backup and its restoration.
pub(crate) const LOST_TERMS_MAX: u64 = 1_000;

pub(crate) struct GroupLogStorage {
    storage: RaftLog,
    tail: LogTail,
    committed: Option<LogId>,
    deferred: DeferredChanges,
    /// The last index that the durable snapshot covers.
    covered_index: watch::Receiver<Option<u64>>,
    mutation: ActiveMutation,
    _guard: CoreGuard,
}

/// Written together with the next change.
#[derive(Default)]
struct DeferredChanges {
    committed: Option<LogId>,
    purged: Option<LogId>,
}

impl GroupLogStorage {
    /// Restores the log and the vote from what is stored.
    pub(crate) fn new(
        storage: RaftLog,
        stored: &RaftGroupData,
        covered_index: watch::Receiver<Option<u64>>,
        mutation: ActiveMutation,
        guard: CoreGuard,
    ) -> Result<GroupLogStorage, InvalidEncoding> {
        let log_id = |bytes: &Option<Vec<u8>>| {
            bytes.as_ref().map(|bytes| decode::<LogId>(STORAGE_VERSION, bytes)).transpose()
        };
        let vote = stored.vote.as_ref().map(|bytes| decode::<Vote>(STORAGE_VERSION, bytes));
        // A replica that led before it stopped must be elected again. Its log may be older than
        // it was, and it would give the indexes of lost entries to new ones.
        let vote = vote.transpose()?.map(|vote| Vote { committed: false, ..vote });
        let entries = stored.entries.1.iter().map(|bytes| decode::<Entry>(STORAGE_VERSION, bytes));
        let tail = LogTail::new(log_id(&stored.purged)?, entries.collect::<Result<_, _>>()?);
        tail.require(log_id(&stored.required)?);
        tail.set_vote(vote);
        Ok(GroupLogStorage {
            storage,
            tail,
            committed: log_id(&stored.committed)?,
            deferred: DeferredChanges::default(),
            covered_index,
            mutation,
            _guard: guard,
        })
    }

    pub(crate) fn tail(&self) -> LogTail {
        self.tail.clone()
    }

    /// What this replica knows. `snapshot_end` is the last entry that the snapshot covers.
    pub(crate) fn knowledge(&self, snapshot_end: Option<LogId>) -> GroupKnowledge {
        let committed = self.committed.max(snapshot_end).max(self.tail.required());
        let last = self.tail.last().max(snapshot_end);
        GroupKnowledge::new(self.tail.vote().unwrap_or(NO_VOTE), committed, last)
    }

    /// Stores what other replicas know and this one does not. Must be called before openraft
    /// starts.
    pub(crate) async fn learn(&mut self, others: GroupKnowledge) -> io::Result<()> {
        let last = self.tail.last().max(self.tail.required());
        if let Some(committed) = others.committed().filter(|committed| last < Some(*committed)) {
            self.tail.require(Some(committed));
            let change = self.set_metadata(RaftMetadata::Required, encode_log_id(&committed));
            let written = self.write(change, RaftMutation::VoteNotDurable).await;
            written.map_err(io::Error::other)?;
        }
        match others.vote() > self.tail.vote().unwrap_or(NO_VOTE) {
            true => self.save_vote(&others.vote()).await,
            false => Ok(()),
        }
    }

    /// Writes the first entry of a group, which is the same on all its replicas. Must be called before openraft
    /// starts, and only for an empty log.
    pub(crate) async fn found(&mut self, membership: Membership) -> Result<(), RaftLogError> {
        let payload = EntryPayload::Membership(membership);
        self.append_durably(vec![Entry { log_id: FIRST_ENTRY, payload }]).await
    }

    /// Sets a later term than any in which this replica may have led and forgotten it. Must be
    /// called before openraft starts.
    pub(crate) async fn skip_lost_terms(&mut self, replica: u64) -> io::Result<()> {
        let term = self.tail.vote().unwrap_or(NO_VOTE).leader_id.term;
        self.save_vote(&Vote::new(term + LOST_TERMS_MAX, replica)).await
    }

    fn set_metadata(&self, kind: RaftMetadata, bytes: Vec<u8>) -> RaftStoreChange {
        RaftStoreChange::SetMetadata { group: self.storage.group(), kind, bytes }
    }

    /// Writes the deferred changes and `change`, and waits until they are durable. With the
    /// planted bug `no_wait` it does not wait.
    async fn write(
        &mut self,
        change: RaftStoreChange,
        no_wait: RaftMutation,
    ) -> Result<(), RaftLogError> {
        let mut changes = self.take_deferred();
        changes.push(change);
        let durable = self.storage.write(changes).await?;
        if self.mutation.is(no_wait) { Ok(()) } else { durable.await }
    }

    fn take_deferred(&mut self) -> Vec<RaftStoreChange> {
        let mut changes = Vec::new();
        if let Some(committed) = self.deferred.committed.take() {
            changes.push(self.set_metadata(RaftMetadata::Committed, encode_log_id(&committed)));
        }
        let covered = *self.covered_index.borrow();
        let purged = self.deferred.purged.take_if(|purged| Some(purged.index) <= covered);
        if let Some(purged) = purged {
            let group = self.storage.group();
            changes.push(RaftStoreChange::Purge { group, upto: purged.index });
            changes.push(self.set_metadata(RaftMetadata::Purged, encode_log_id(&purged)));
        }
        changes
    }

    /// Waits for the snapshot that replaces purged entries. Later entries must not become durable
    /// before it: after a power cut, the entries before them would be missing. openraft keeps this
    /// order too, but its interface does not promise it.
    async fn wait_for_snapshot(&mut self) -> Result<(), RaftLogError> {
        if self.mutation.is(RaftMutation::EntriesBeforeSnapshot) {
            return Ok(());
        }
        if let Some(purged) = self.deferred.purged.filter(|_| self.tail.is_empty()) {
            let is_covered = |covered: &Option<u64>| *covered >= Some(purged.index);
            self.covered_index.wait_for(is_covered).await.map_err(|_| RaftLogError::Closed)?;
        }
        Ok(())
    }

    async fn append_durably(&mut self, entries: Vec<Entry>) -> Result<(), RaftLogError> {
        let Some(first) = entries.first().map(|entry| entry.log_id.index) else { return Ok(()) };
        let encoded = entries.iter().map(|entry| encode(STORAGE_VERSION, entry)).collect();
        self.wait_for_snapshot().await?;
        self.tail.append(entries);
        let group = self.storage.group();
        let change = RaftStoreChange::Append { group, first, entries: encoded };
        self.write(change, RaftMutation::EntriesNotDurable).await
    }
}

fn encode_log_id(log_id: &LogId) -> Vec<u8> {
    encode(STORAGE_VERSION, log_id)
}

impl RaftLogStorage<RaftTypes> for GroupLogStorage {
    type LogReader = LogTail;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let (last_purged_log_id, last_log_id) = (self.tail.purged(), self.tail.last());
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogTail {
        self.tail()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.tail.set_vote(Some(*vote));
        let change = self.set_metadata(RaftMetadata::Vote, encode(STORAGE_VERSION, vote));
        let written = self.write(change, RaftMutation::VoteNotDurable).await;
        written.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.committed = committed;
        self.deferred.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect();
        // Waiting here keeps the order of the writes, and no follower gets an entry that the leader lacks.
        let appended = self.append_durably(entries).await;
        callback.io_completed(appended.map_err(io::Error::other));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.next_index();
        self.tail.truncate(from);
        let change = RaftStoreChange::Truncate { group: self.storage.group(), from };
        let written = self.write(change, RaftMutation::EntriesNotDurable).await;
        written.map_err(io::Error::other)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.tail.purge(upto);
        self.deferred.purged = Some(upto);
        Ok(())
    }
}
