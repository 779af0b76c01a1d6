//! Producer sessions, which detect retried batches.
//!
//! A producer numbers its records within a *session* (Kafka: producer id) and an *epoch*. For each
//! session of a partition, the table has the epoch and the last five batches with their offsets.
//! The table is computed from the frames of the partition and nothing else. So it is the same after
//! a restart and on every replica.
//!
//! ```text
//!  frames ──apply──▶ SessionTable ──check──▶ Next │ Duplicate │ OutOfOrder │ …
//!                        │
//!       when a segment is sealed: `<base>.sessions`, so that recovery reads only the last segment
//! ```
//!
//! Sequence numbers have 31 bits and wrap from 2,147,483,647 to 0. Idle sessions expire, and so do
//! the longest idle ones if there are too many. A session that is not in the table may continue at
//! any sequence number, as in Kafka: most clients would never recover from a refusal. As a
//! consequence, a batch is stored twice if its session expires before the retry.
//!
//! A log that was deleted and created again has an empty table, and so does a log in memory after a
//! restart.

mod partition_files;
mod producer_session;
pub(crate) mod snapshot;
#[cfg(test)]
mod tests;

pub(crate) use partition_files::PartitionFiles;
pub use producer_session::{ProducerSession, SequenceCheck, SessionBatch};
pub(crate) use snapshot::{SNAPSHOT_EXTENSION, SnapshotIdentity, write_snapshot};

use crate::transactions::{ProducerFrame, TransactionTable};
use pyralog_env::MonotonicTime;
use pyralog_model::{HASHED_PRODUCER_ID_MIN, Offset, ProducerEpoch};
use std::collections::HashMap;
use std::time::Duration;

/// Maximum number of sessions of a partition.
pub(crate) const SESSIONS_MAX: usize = 100_000;

/// The state of a session in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionState {
    /// The session has written.
    Known(ProducerSession),
    /// The session has not written here, or has expired.
    Unknown,
}

impl SessionState {
    /// Checks the sequence number of a batch of this session.
    pub fn check(&self, batch: &SessionBatch) -> SequenceCheck {
        match self {
            SessionState::Known(session) => session.check(batch),
            SessionState::Unknown => SequenceCheck::Next,
        }
    }

    /// The session after the batch was stored.
    pub fn after(self, batch: &SessionBatch) -> ProducerSession {
        match self {
            SessionState::Known(mut session) => {
                session.apply(batch);
                session
            }
            SessionState::Unknown => ProducerSession::first(batch),
        }
    }
}

/// All sessions of a partition, as of an offset in its log.
#[derive(Debug, Clone)]
pub struct SessionTable {
    entries: HashMap<i64, SessionEntry>,
    /// The number of entries whose ids are no hashes.
    producers: usize,
    expired: ExpiredSessions,
    sessions_max: usize,
    pub(crate) transactions: TransactionTable,
}

/// A summary of expired sessions. It does not affect the check of batches. It tells a leader which
/// sessions are certainly new, and an audit why the table may have fewer sessions than the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ExpiredSessions {
    /// The highest session id. -1 without an expired session.
    session: i64,
    /// The highest epoch of an expired session. 0 without one.
    epoch: i16,
}

impl ExpiredSessions {
    const NONE: ExpiredSessions = ExpiredSessions { session: -1, epoch: 0 };

    fn merge(self, other: ExpiredSessions) -> ExpiredSessions {
        let ExpiredSessions { session, epoch } = other;
        ExpiredSessions { session: self.session.max(session), epoch: self.epoch.max(epoch) }
    }
}

#[derive(Debug, Clone)]
struct SessionEntry {
    session: ProducerSession,
    /// When the session was first found idle. `None` if it was used since the last check.
    idle_since: Option<MonotonicTime>,
}

impl SessionEntry {
    /// The summary of this session, for when it expires.
    fn as_expired(&self, id: i64) -> ExpiredSessions {
        // A hash would make every other session look as if it had expired.
        let session = if id < HASHED_PRODUCER_ID_MIN { id } else { 0 };
        ExpiredSessions { session, epoch: self.session.epoch() }
    }
}

impl Default for SessionTable {
    fn default() -> SessionTable {
        SessionTable::with_max(SESSIONS_MAX)
    }
}

impl PartialEq for SessionTable {
    /// Compares only what follows from the log, not how long sessions are idle.
    fn eq(&self, other: &SessionTable) -> bool {
        let of_other = |id: &i64| other.entries.get(id).map(|entry| &entry.session);
        self.expired == other.expired
            && self.transactions == other.transactions
            && self.entries.len() == other.entries.len()
            && self.entries.iter().all(|(id, entry)| of_other(id) == Some(&entry.session))
    }
}

impl SessionTable {
    /// An empty table with a maximum number of sessions.
    pub(crate) fn with_max(sessions_max: usize) -> SessionTable {
        SessionTable {
            entries: HashMap::new(),
            producers: 0,
            expired: ExpiredSessions::NONE,
            sessions_max,
            transactions: TransactionTable::default(),
        }
    }

    /// Number of known sessions.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// A session whose id is a hash is not displaced before this many later ones have written.
    pub(crate) fn hashed_capacity(&self) -> usize {
        self.sessions_max - self.sessions_max / 8 - self.producers.min(self.sessions_max / 2)
    }

    fn count_producers(&mut self) {
        self.producers = self.entries.keys().filter(|id| **id < HASHED_PRODUCER_ID_MIN).count();
    }

    /// True if there was never a session or a marker.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
            && self.expired == ExpiredSessions::NONE
            && self.transactions.is_unused()
    }

    /// The state of a session.
    pub fn state(&self, session: i64) -> SessionState {
        match self.entries.get(&session) {
            Some(entry) => SessionState::Known(entry.session.clone()),
            None => SessionState::Unknown,
        }
    }

    /// True if the session may have been in the table and has expired.
    pub(crate) fn may_have_expired(&self, session: i64) -> bool {
        session <= self.expired.session || session >= HASHED_PRODUCER_ID_MIN
    }

    /// True if the batch at `base` is the last one of a session.
    pub(crate) fn is_last_batch(&self, session: i64, base: Offset) -> bool {
        self.entries.get(&session).is_some_and(|entry| entry.session.last_offset() == base)
    }

    /// Checks the sequence number of a batch.
    pub fn check(&self, batch: &SessionBatch) -> SequenceCheck {
        match self.entries.get(&batch.session) {
            Some(entry) => entry.session.check(batch),
            None => SessionState::Unknown.check(batch),
        }
    }

    /// Adds a batch that is in the log. Does not check its sequence number.
    pub fn apply(&mut self, batch: &SessionBatch) {
        match self.entries.get_mut(&batch.session) {
            Some(entry) => {
                entry.session.apply(batch);
                entry.idle_since = None;
            }
            None => {
                let entry =
                    SessionEntry { session: ProducerSession::first(batch), idle_since: None };
                self.entries.insert(batch.session, entry);
                self.producers += usize::from(batch.session < HASHED_PRODUCER_ID_MIN);
                self.enforce_limit();
            }
        }
    }

    /// Adds a frame that is in the log.
    pub(crate) fn apply_frame(&mut self, frame: &ProducerFrame) {
        match frame {
            ProducerFrame::Idempotent(batch) => self.apply(batch),
            ProducerFrame::Transactional(batch) => {
                let (producer, base) =
                    (ProducerEpoch { id: batch.session, epoch: batch.epoch }, batch.base_offset);
                self.transactions.add_batch(producer, base, base.plus(batch.records.into()));
                self.apply(batch);
            }
            ProducerFrame::Marker(marker, offset) => self.transactions.add_marker(*marker, *offset),
        }
    }

    /// Forgets what only the files of the segments before `base` need.
    pub(crate) fn begin_segment(&mut self, base: Offset) {
        self.transactions.aborted.forget_before(base);
    }

    /// All sessions with their ids, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, &ProducerSession)> {
        self.entries.iter().map(|(id, entry)| (*id, &entry.session))
    }

    /// The last batches of all sessions, in the order of their offsets. The same sessions result
    /// from them.
    pub(crate) fn recent_batches(&self) -> Vec<SessionBatch> {
        let of_session = |(id, entry): (&i64, &SessionEntry)| entry.session.recent_batches(*id);
        let mut batches: Vec<SessionBatch> = self.entries.iter().flat_map(of_session).collect();
        batches.sort_unstable_by_key(|batch| batch.base_offset);
        batches
    }

    /// Removes sessions that have been idle for longer than `expiration`, and returns their number.
    /// The idle time begins with the first call after the last batch. Timestamps of producers do
    /// not matter.
    pub(crate) fn expire_idle(&mut self, now: MonotonicTime, expiration: Duration) -> usize {
        self.transactions.expire_idle(now, expiration);
        let before = self.entries.len();
        let expired = &mut self.expired;
        self.entries.retain(|&id, entry| {
            let since = *entry.idle_since.get_or_insert(now);
            let is_active =
                now.since(since) < expiration || self.transactions.open.contains_key(&id);
            if !is_active {
                *expired = expired.merge(entry.as_expired(id));
            }
            is_active
        });
        self.count_producers();
        before - self.entries.len()
    }

    /// Adds the expired sessions of another table. They must not reappear when the log is read
    /// again.
    pub(crate) fn merge_expired(&mut self, of: &SessionTable) {
        self.expired = self.expired.merge(of.expired);
    }

    /// If there are too many sessions, removes the eighth of them whose last batches are the
    /// oldest. Those with an open transaction count as the newest. Finding them takes a scan of all sessions.
    fn enforce_limit(&mut self) {
        if self.entries.len() <= self.sessions_max {
            return;
        }
        let is_open = |id| self.transactions.open.contains_key(&id);
        // Many idempotency keys must not displace a few producers, which may be idle for long.
        let hashed = self.entries.len() - self.producers;
        let is_kept =
            |id| is_open(id) || hashed > self.sessions_max / 2 && id < HASHED_PRODUCER_ID_MIN;
        let mut by_age: Vec<_> =
            self.iter().map(|(id, session)| ((is_kept(id), session.last_offset()), id)).collect();
        let removed = (self.sessions_max / 8).max(1);
        by_age.select_nth_unstable(removed - 1);
        for (_, id) in &by_age[..removed] {
            if let Some(entry) = self.entries.remove(id) {
                self.expired = self.expired.merge(entry.as_expired(*id));
            }
        }
        self.count_producers();
    }
}

impl SessionTable {
    /// Describes why this table cannot result from the same frames as `folded`, from which no
    /// session expired. `None` if it can. The table may have fewer sessions than the log, because
    /// expiry leaves no trace there, but never different ones.
    pub(crate) fn contradiction(&self, from_log: &SessionTable) -> Option<String> {
        let (own, logged) = (&self.transactions, &from_log.transactions);
        if own.open != logged.open || own.aborted != logged.aborted {
            return Some("its open or aborted transactions differ from the log".to_owned());
        }
        for (id, entry) in &self.entries {
            match from_log.entries.get(id) {
                None => return Some(format!("it has session {id}, which never wrote")),
                // A session that has expired may have started again.
                Some(in_log) if !self.may_have_expired(*id) && in_log.session != entry.session => {
                    return Some(format!("its batches of session {id} differ from the log"));
                }
                Some(_) => {}
            }
        }
        let missing = |id: &&i64| !self.may_have_expired(**id) && !self.entries.contains_key(id);
        let missing = from_log.entries.keys().find(missing);
        missing.map(|id| format!("session {id} is missing"))
    }

    /// True if no session expired between `before` and this table.
    pub(crate) fn has_same_expired(&self, before: &SessionTable) -> bool {
        self.expired == before.expired
    }
}
