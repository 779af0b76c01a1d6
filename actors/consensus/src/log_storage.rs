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
use crate::raft_types::{Entry, LogId, Membership, RaftTypes, STORAGE_VERSION, StorageError, Vote};
use crate::replica::CoreGuard;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{EntryPayload, ErrorSubject, ErrorVerb, LogState, OptionalSend, RaftLogReader};
use pyralog_disk::{RaftLog, RaftLogError};
use pyralog_meta::{RaftGroupData, RaftMetadata, RaftStoreChange};
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use tokio::sync::watch;

/// Far more terms than pass between a backup and its restoration.
pub(crate) const LOST_TERMS_MAX: u64 = 1_000;

pub(crate) struct GroupLogStorage {
    storage: RaftLog,
    tail: LogTail,
    vote: Option<Vote>,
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
        Ok(GroupLogStorage {
            storage,
            tail,
            vote,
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
        GroupKnowledge::new(self.vote.unwrap_or_default(), committed, last)
    }

    /// Stores what other replicas know and this one does not. Must be called before openraft
    /// starts.
    pub(crate) async fn learn(&mut self, others: GroupKnowledge) -> Result<(), StorageError> {
        let last = self.tail.last().max(self.tail.required());
        if let Some(committed) = others.committed().filter(|committed| last < Some(*committed)) {
            self.tail.require(Some(committed));
            let change = self.set_metadata(RaftMetadata::Required, encode_log_id(&committed));
            let written = self.write(change, RaftMutation::VoteNotDurable).await;
            written.map_err(|error| storage_error(ErrorSubject::Vote, ErrorVerb::Write, error))?;
        }
        match others.vote() > self.vote.unwrap_or_default() {
            true => self.save_vote(&others.vote()).await,
            false => Ok(()),
        }
    }

    /// Writes the entry that openraft writes when it founds a group. Must be called before openraft
    /// starts, and only for an empty log.
    pub(crate) async fn found(&mut self, membership: Membership) -> Result<(), RaftLogError> {
        let payload = EntryPayload::Membership(membership);
        self.append_durably(vec![Entry { log_id: LogId::default(), payload }]).await
    }

    /// Sets a later term than any in which this replica may have led and forgotten it. Must be
    /// called before openraft starts.
    pub(crate) async fn skip_lost_terms(&mut self, replica: u64) -> Result<(), StorageError> {
        let term = self.vote.unwrap_or_default().leader_id.term;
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

    /// Waits for the snapshot that replaces purged entries. openraft purges the entries that a
    /// leader's snapshot covers while that snapshot is still being written. Later entries must
    /// not become durable before it: after a power cut, the entries before them would be missing.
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

/// The error type that openraft expects. It stops the replica's core.
pub(crate) fn storage_error(
    subject: ErrorSubject<u64>,
    verb: ErrorVerb,
    error: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> StorageError {
    StorageError::from_io_error(subject, verb, io::Error::other(error))
}

impl RaftLogReader<RaftTypes> for GroupLogStorage {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        self.tail.try_get_log_entries(range).await
    }
}

impl RaftLogStorage<RaftTypes> for GroupLogStorage {
    type LogReader = LogTail;

    async fn get_log_state(&mut self) -> Result<LogState<RaftTypes>, StorageError> {
        let (last_purged_log_id, last_log_id) = (self.tail.purged(), self.tail.last());
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogTail {
        self.tail()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.vote = Some(*vote);
        let change = self.set_metadata(RaftMetadata::Vote, encode(STORAGE_VERSION, vote));
        let written = self.write(change, RaftMutation::VoteNotDurable).await;
        written.map_err(|error| storage_error(ErrorSubject::Vote, ErrorVerb::Write, error))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        self.committed = committed;
        self.deferred.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<RaftTypes>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect();
        // openraft does nothing before the callback, so waiting here costs no time.
        let appended = self.append_durably(entries).await;
        callback.log_io_completed(appended.map_err(io::Error::other));
        Ok(())
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError> {
        self.tail.truncate(since.index);
        let change = RaftStoreChange::Truncate { group: self.storage.group(), from: since.index };
        let written = self.write(change, RaftMutation::EntriesNotDurable).await;
        written.map_err(|error| storage_error(ErrorSubject::Logs, ErrorVerb::Delete, error))
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        self.tail.purge(upto);
        self.deferred.purged = Some(upto);
        Ok(())
    }
}
