//! The end of a group's log in memory, and its compaction.
//!
//! The tail has the entries that no snapshot covers, and some older ones for replicas that are a
//! little behind. Snapshots replace old entries, so the tail stays short:
//!
//! ```text
//!  purged │ for replicas that are a little behind │ since the snapshot
//!         └────────────── at most 384 KiB ────────┴─ then proposals wait ─┘
//! ```

use crate::MESSAGE_BYTES_MAX;
use crate::mutation::{ActiveMutation, RaftMutation};
use crate::raft_types::{Entry, LogId, Membership, Raft, RaftMetrics, RaftTypes, Vote};
use openraft::rt::WatchReceiver;
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftLogReader, ServerState};
use pyralog_env::MonotonicTime;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The entries of one message to a peer. A longer entry is sent alone.
const MESSAGE_ENTRIES_BYTES_MAX: usize = 512 << 10;
const _: () = assert!(MESSAGE_ENTRIES_BYTES_MAX < MESSAGE_BYTES_MAX);
/// The approximate size of an entry without its commands.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// Clones share the entries.
#[derive(Clone)]
pub(crate) struct LogTail(Arc<Mutex<Entries>>);

struct Entries {
    /// openraft reads the vote from the reader of the log.
    vote: Option<Vote>,
    /// The last entry that was removed from the front.
    purged: Option<LogId>,
    /// Without gaps.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// An entry that other replicas know to be committed. It may be missing here.
    required: Option<LogId>,
    /// The last entry of the longest log that is known, which may have been committed. Until
    /// the given time a leader must have it.
    preferred: Option<(LogId, MonotonicTime)>,
}

impl LogTail {
    pub(crate) fn new(purged: Option<LogId>, entries: Vec<Entry>) -> LogTail {
        let bytes = entries.iter().map(bytes_of).sum();
        let entries = entries.into();
        LogTail(Arc::new(Mutex::new(Entries {
            vote: None,
            purged,
            entries,
            bytes,
            required: None,
            preferred: None,
        })))
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.lock().vote
    }

    pub(crate) fn set_vote(&self, vote: Option<Vote>) {
        self.lock().vote = vote;
    }

    /// The last entry that was removed from the front.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.lock().purged
    }

    /// The last entry of the log.
    pub(crate) fn last(&self) -> Option<LogId> {
        let this = self.lock();
        this.entries.back().map(|entry| entry.log_id).or(this.purged)
    }

    /// The id of the entry at this index, if the tail still knows it.
    pub(crate) fn id_at(&self, index: u64) -> Option<LogId> {
        let this = self.lock();
        let place = this.entries.front().and_then(|first| index.checked_sub(first.log_id.index));
        let entry = place.and_then(|place| this.entries.get(usize::try_from(place).ok()?));
        entry.map(|entry| entry.log_id).or(this.purged.filter(|purged| purged.index == index))
    }

    /// From now on a leader must have this entry.
    pub(crate) fn require(&self, committed: Option<LogId>) {
        let mut this = self.lock();
        this.required = this.required.max(committed);
    }

    pub(crate) fn required(&self) -> Option<LogId> {
        self.lock().required
    }

    /// Until the given time a leader must have this entry.
    pub(crate) fn prefer(&self, last: Option<LogId>, until: MonotonicTime) {
        self.lock().preferred = last.map(|last| (last, until));
    }

    /// Whether an entry that a leader must have is missing here and in a log that ends with
    /// `last`.
    pub(crate) fn lacks_required(&self, last: Option<LogId>, now: MonotonicTime) -> bool {
        let preferred = self.lock().preferred.filter(|(_, until)| now < *until);
        let required = self.required().max(preferred.map(|(last, _)| last));
        required > last.max(self.last())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().entries.is_empty()
    }

    pub(crate) fn append(&self, entries: Vec<Entry>) {
        let mut this = self.lock();
        for entry in entries {
            if let EntryPayload::Normal(batch) = &entry.payload {
                batch.appended().get_or_init(|| entry.log_id);
            }
            if let Some(last) = this.entries.back() {
                assert_eq!(last.log_id.index + 1, entry.log_id.index, "a log has no gaps");
            }
            this.bytes += bytes_of(&entry);
            this.entries.push_back(entry);
        }
    }

    pub(crate) fn truncate(&self, from: u64) {
        let mut this = self.lock();
        while let Some(last) = this.entries.pop_back_if(|last| last.log_id.index >= from) {
            this.bytes -= bytes_of(&last);
        }
    }

    pub(crate) fn purge(&self, upto: LogId) {
        let mut this = self.lock();
        this.purged = this.purged.max(Some(upto));
        while let Some(first) = this.entries.pop_front_if(|first| first.log_id.index <= upto.index)
        {
            this.bytes -= bytes_of(&first);
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// The last membership in the tail, committed or not.
    pub(crate) fn membership(&self) -> Option<Membership> {
        let this = self.lock();
        this.entries.iter().rev().find_map(|entry| match &entry.payload {
            EntryPayload::Membership(membership) => Some(membership.clone()),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn range(&self, range: impl RangeBounds<u64>, bytes_max: usize) -> Vec<Entry> {
        let this = self.lock();
        let Some(first) = this.entries.front().map(|entry| entry.log_id.index) else {
            return Vec::new();
        };
        let begin = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let skipped = usize::try_from(begin.saturating_sub(first)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let in_range = this.entries.iter().skip(skipped);
        let in_range = in_range.take_while(|entry| range.contains(&entry.log_id.index));
        let fitting = in_range.take_while(|entry| {
            // The first entry always fits, or a replica would never get past it.
            let fits = bytes == 0 || bytes + bytes_of(entry) <= bytes_max;
            bytes += bytes_of(entry);
            fits
        });
        fitting.cloned().collect()
    }
}

fn bytes_of(entry: &Entry) -> usize {
    ENTRY_OVERHEAD_BYTES
        + match &entry.payload {
            EntryPayload::Blank => 0,
            EntryPayload::Normal(batch) => batch.len(),
            EntryPayload::Membership(membership) => {
                membership.nodes().count() * ENTRY_OVERHEAD_BYTES
            }
        }
}

impl RaftLogReader<RaftTypes> for LogTail {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.range(range, usize::MAX))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        Ok(self.range(start..end, MESSAGE_ENTRIES_BYTES_MAX))
    }
}

/// A longer tail is compacted.
const COMPACT_ABOVE_BYTES: usize = 256 << 10;
const COMPACT_ABOVE_ENTRIES: usize = 4_096;
/// What compaction leaves for replicas that are a little behind.
const RETAINED_BYTES: usize = 128 << 10;
const RETAINED_ENTRIES: usize = 1_024;
/// With a longer tail, proposals wait. The entries that are being written then have less than
/// this.
const FULL_BYTES: usize = 384 << 10;

const _: () = assert!(RETAINED_BYTES < COMPACT_ABOVE_BYTES && COMPACT_ABOVE_BYTES < FULL_BYTES);
const _: () = assert!(RETAINED_ENTRIES < COMPACT_ABOVE_ENTRIES);

/// openraft ignores the trigger while it builds another snapshot. It drops that one if the leader
/// has sent a later snapshot meanwhile. So the trigger must be repeated.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Triggers snapshots, and purges the entries that they cover.
pub(crate) struct LogCompaction {
    raft: Raft,
    tail: LogTail,
    /// The index of the last snapshot when the next one was triggered, and the time.
    snapshot_triggered: Option<(Option<u64>, MonotonicTime)>,
    /// The last index up to which a purge was triggered.
    purge_triggered: Option<u64>,
    /// This replica led at the last step.
    has_led: bool,
    mutation: ActiveMutation,
}

impl LogCompaction {
    pub(crate) fn new(raft: Raft, tail: LogTail, mutation: ActiveMutation) -> LogCompaction {
        LogCompaction {
            raft,
            tail,
            snapshot_triggered: None,
            purge_triggered: None,
            has_led: false,
            mutation,
        }
    }

    /// Must be called at every change of the metrics. Each heartbeat counts as a change.
    pub(crate) async fn step(&mut self, metrics: &RaftMetrics, now: MonotonicTime) {
        self.resume_purge(metrics).await;
        let Some(upto) = self.tail.compact_upto() else { return };
        let snapshot = metrics.snapshot.index();
        // Errors mean that openraft has stopped, which the replica notices elsewhere.
        if snapshot >= Some(upto) {
            if self.purge_triggered < Some(upto) {
                self.purge_triggered = Some(upto);
                let _ = self.raft.trigger().purge_log(upto).await;
            }
        } else if metrics.last_applied.index() >= Some(upto) {
            let is_triggered = self.snapshot_triggered.is_some_and(|(before, at)| {
                before == snapshot && now.since(at) < SNAPSHOT_RETRY_INTERVAL
            });
            if !is_triggered {
                self.snapshot_triggered = Some((snapshot, now));
                let _ = self.raft.trigger().snapshot().await;
            }
        }
    }

    /// A leader postpones a purge while it sends those entries. openraft does not resume it when the
    /// leader becomes a follower, whose log would then stay full.
    async fn resume_purge(&mut self, metrics: &RaftMetrics) {
        let leads = metrics.state == ServerState::Leader;
        if std::mem::replace(&mut self.has_led, leads)
            && !leads
            && !self.mutation.is(RaftMutation::PurgeNotResumed)
            && let Some(upto) = self.purge_triggered
            && metrics.purged.index() < Some(upto)
        {
            // openraft ignores the same index, and lowers this one to the end of the snapshot.
            let _ = self.raft.trigger().purge_log(upto + 1).await;
        }
    }
}

impl LogTail {
    /// The last index that compaction removes. None if the tail is short enough.
    fn compact_upto(&self) -> Option<u64> {
        let this = self.lock();
        if this.bytes <= COMPACT_ABOVE_BYTES && this.entries.len() <= COMPACT_ABOVE_ENTRIES {
            return None;
        }
        let mut retained = 0;
        let is_removed = |(number, entry): &(usize, &Entry)| {
            let is_removed = retained >= RETAINED_BYTES || *number >= RETAINED_ENTRIES;
            retained += bytes_of(entry);
            is_removed
        };
        let removed = this.entries.iter().rev().enumerate().find(is_removed);
        removed.map(|(_, entry)| entry.log_id.index)
    }

    /// Whether the log accepts no more entries until it is compacted. Compaction retains the last
    /// entries, which alone exceed `FULL_BYTES` if one of them has a long command.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes() >= FULL_BYTES && self.compact_upto().is_some()
    }

    /// Whether the log is full and its compaction needs no further entries.
    ///
    /// Compaction needs committed entries. This replica may have entries of which it does not
    /// know that they are committed. It learns that only when the leader sends them again, or
    /// later ones. If it refused those, its log would stay full for ever.
    pub(crate) async fn waits_for_compaction(&self, raft: &Raft) -> bool {
        if !self.is_full() {
            return false;
        }
        let committed =
            raft.with_raft_state(|state| state.local_committed().map(|last| last.index)).await;
        committed.is_ok_and(|committed| committed >= self.compact_upto())
    }

    /// Waits until the log accepts entries. Returns false if openraft has stopped.
    pub(crate) async fn wait_for_room(&self, raft: &Raft) -> bool {
        let mut changes = raft.data_metrics();
        while self.is_full() {
            if changes.changed().await.is_err() {
                return false;
            }
        }
        true
    }
}
