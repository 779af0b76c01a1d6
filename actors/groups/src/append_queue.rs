//! Decides which records the coordinator appends next, and when it writes a checkpoint. It does no
//! I/O itself.
//!
//! One append is in progress at a time. All writes that are queued meanwhile go into the next one.
//! So a slow disk leads to larger appends, not to a longer queue.
//!
//! When the log has become long compared with the state that it holds, a *checkpoint* is appended:
//! the whole state, between a begin and an end record. Nothing else is appended in between, so a
//! complete checkpoint equals the log before it, and an incomplete one does no harm. When it is
//! durable, the log before it can be deleted.
//!
//! After a refusal, decisions of transactions get appends of their own, because a full disk takes only those.

use crate::record::{EncodedGroupRecord, GroupRecord};
use crate::settings::GroupLimits;
use crate::state_machine::WriteId;
use crate::stored_state::StoredState;
use std::collections::VecDeque;

/// The memory of a queued write and its caller, without the records.
const WRITE_BYTES: usize = 64;

/// The queue of a log.
#[derive(Debug)]
pub struct AppendQueue {
    append_bytes_max: usize,
    queue_bytes_max: usize,
    checkpoint_bytes_min: u64,
    queue: VecDeque<QueuedWrite>,
    queue_bytes: usize,
    in_progress: Option<AppendInProgress>,
    checkpoint: Option<CheckpointInProgress>,
    /// The bytes of the log since its last checkpoint.
    log_bytes: u64,
    /// After a failed checkpoint: no other one before the log has this many bytes.
    next_checkpoint_bytes: u64,
    /// The last append of other records than decisions was refused.
    was_refused: bool,
    #[cfg(any(test, debug_assertions))]
    stale_checkpoint: Option<StaleCheckpoint>,
}

#[derive(Debug)]
struct QueuedWrite {
    id: WriteId,
    records: Vec<EncodedGroupRecord>,
    bytes: usize,
    is_decision: bool,
}

#[derive(Debug)]
struct AppendInProgress {
    /// Empty for a part of a checkpoint.
    writes: Vec<WriteId>,
    bytes: u64,
    has_only_decisions: bool,
}

#[derive(Debug)]
struct CheckpointInProgress {
    /// Each part is one append.
    parts: VecDeque<Vec<EncodedGroupRecord>>,
    /// The offset of the first record.
    start: Option<u64>,
    bytes: u64,
}

/// The result of an append for the coordinator.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AppendOutcome {
    /// The writes that were part of it, in order.
    pub writes: Vec<WriteId>,
    /// True if they are durable, false if the log has none of them.
    pub stored: bool,
    /// A checkpoint was completed. The log before this offset can be deleted.
    pub truncate_before: Option<u64>,
}

impl AppendQueue {
    /// For a log that has `log_bytes` since its last checkpoint.
    pub fn new(limits: &GroupLimits, log_bytes: u64) -> AppendQueue {
        AppendQueue {
            append_bytes_max: limits.append_bytes_max,
            queue_bytes_max: limits.queue_bytes_max,
            checkpoint_bytes_min: limits.checkpoint_bytes_min,
            queue: VecDeque::new(),
            queue_bytes: 0,
            in_progress: None,
            checkpoint: None,
            log_bytes,
            next_checkpoint_bytes: 0,
            was_refused: false,
            #[cfg(any(test, debug_assertions))]
            stale_checkpoint: None,
        }
    }

    /// Queues a write. Writes must come in the order of their ids.
    pub fn push(&mut self, id: WriteId, records: &[GroupRecord]) {
        let is_decision = records.iter().all(GroupRecord::is_decision);
        let records: Vec<EncodedGroupRecord> = records.iter().map(GroupRecord::encode).collect();
        let bytes = WRITE_BYTES + total_bytes(&records);
        self.queue_bytes += bytes;
        self.queue.push_back(QueuedWrite { id, records, bytes, is_decision });
    }

    /// True if further requests that write should be refused.
    pub fn is_full(&self) -> bool {
        self.queue_bytes >= self.queue_bytes_max
    }

    /// The bytes of the log since its last checkpoint.
    pub fn log_bytes(&self) -> u64 {
        self.log_bytes
    }

    /// The records to append now; `None` if there are none, or an append is in progress. `state` is
    /// the state that the log holds.
    pub fn next(&mut self, state: &StoredState) -> Option<Vec<EncodedGroupRecord>> {
        if self.in_progress.is_some() {
            return None;
        }
        if self.checkpoint.is_none() && self.needs_checkpoint(state) {
            self.start_checkpoint(state);
        }
        self.remember_state(state);
        match &mut self.checkpoint {
            Some(checkpoint) => {
                let part = checkpoint.parts.pop_front().expect("a checkpoint has a part left");
                let bytes = total_bytes(&part) as u64;
                self.in_progress =
                    Some(AppendInProgress { writes: Vec::new(), bytes, has_only_decisions: false });
                Some(part)
            }
            None => self.next_writes(),
        }
    }

    /// True if the append in progress only ends transactions.
    pub fn is_appending_decisions(&self) -> bool {
        self.in_progress.as_ref().is_some_and(|it| it.has_only_decisions)
    }

    /// Completes the append in progress. `base_offset` is the offset of its first record, or `None`
    /// if nothing was appended.
    pub fn appended(&mut self, base_offset: Option<u64>) -> AppendOutcome {
        let Some(AppendInProgress { writes, bytes, has_only_decisions }) = self.in_progress.take()
        else {
            return AppendOutcome::default();
        };
        let stored = base_offset.is_some();
        if !has_only_decisions {
            self.was_refused = !stored;
        }
        self.log_bytes += if stored { bytes } else { 0 };
        let truncate_before = self.checkpoint_part_appended(base_offset, bytes);
        AppendOutcome { writes, stored, truncate_before }
    }

    fn next_writes(&mut self) -> Option<Vec<EncodedGroupRecord>> {
        let (mut writes, mut records, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut has_only_decisions = true;
        while let Some(write) = self.queue.pop_front_if(|write| {
            let may_join = !self.was_refused || write.is_decision == has_only_decisions;
            writes.is_empty() || may_join && bytes + write.bytes <= self.append_bytes_max
        }) {
            has_only_decisions &= write.is_decision;
            bytes += write.bytes;
            writes.push(write.id);
            records.extend(write.records);
        }
        self.queue_bytes -= bytes;
        if writes.is_empty() {
            return None;
        }
        let bytes = total_bytes(&records) as u64;
        self.in_progress = Some(AppendInProgress { writes, bytes, has_only_decisions });
        Some(records)
    }

    fn needs_checkpoint(&self, state: &StoredState) -> bool {
        let limit = self.checkpoint_bytes_min.max(4 * state.bytes() as u64);
        self.log_bytes > limit && self.log_bytes >= self.next_checkpoint_bytes
    }

    fn start_checkpoint(&mut self, state: &StoredState) {
        let (mut parts, mut part, mut bytes) = (VecDeque::new(), Vec::new(), 0);
        for record in self.checkpoint_state(state).checkpoint() {
            let record = record.encode();
            bytes += record.bytes();
            part.push(record);
            if bytes >= self.append_bytes_max {
                parts.push_back(std::mem::take(&mut part));
                bytes = 0;
            }
        }
        if !part.is_empty() {
            parts.push_back(part);
        }
        self.checkpoint = Some(CheckpointInProgress { parts, start: None, bytes: 0 });
    }

    /// Returns the start of the checkpoint when its last part is durable.
    fn checkpoint_part_appended(&mut self, base_offset: Option<u64>, bytes: u64) -> Option<u64> {
        let checkpoint = self.checkpoint.as_mut()?;
        let Some(base_offset) = base_offset else {
            self.checkpoint = None;
            self.next_checkpoint_bytes = self.log_bytes + self.checkpoint_bytes_min;
            return None;
        };
        let start = *checkpoint.start.get_or_insert(base_offset);
        checkpoint.bytes += bytes;
        if !checkpoint.parts.is_empty() {
            return None;
        }
        (self.log_bytes, self.next_checkpoint_bytes) = (checkpoint.bytes, 0);
        self.checkpoint = None;
        Some(start)
    }
}

fn total_bytes(records: &[EncodedGroupRecord]) -> usize {
    records.iter().map(EncodedGroupRecord::bytes).sum()
}

/// The planted bug [`GroupMutation::StaleCheckpoint`](crate::GroupMutation::StaleCheckpoint).
#[cfg(any(test, debug_assertions))]
#[derive(Debug, Default)]
struct StaleCheckpoint {
    previous_state: StoredState,
}

impl AppendQueue {
    /// Plants a bug.
    #[cfg(any(test, debug_assertions))]
    pub fn with_mutation(mut self, mutation: Option<crate::GroupMutation>) -> AppendQueue {
        let is_planted = mutation == Some(crate::GroupMutation::StaleCheckpoint);
        self.stale_checkpoint = is_planted.then(StaleCheckpoint::default);
        self
    }

    #[cfg(any(test, debug_assertions))]
    fn checkpoint_state<'a>(&'a self, state: &'a StoredState) -> &'a StoredState {
        self.stale_checkpoint.as_ref().map_or(state, |stale| &stale.previous_state)
    }

    #[cfg(not(any(test, debug_assertions)))]
    fn checkpoint_state<'a>(&self, state: &'a StoredState) -> &'a StoredState {
        state
    }

    #[cfg(any(test, debug_assertions))]
    fn remember_state(&mut self, state: &StoredState) {
        if let Some(stale) = &mut self.stale_checkpoint {
            stale.previous_state = state.clone();
        }
    }

    #[cfg(not(any(test, debug_assertions)))]
    fn remember_state(&mut self, _: &StoredState) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{PendingChange, TransactionRecord};
    use pyralog_model::{TransactionId, TransactionOutcome};

    #[test]
    fn after_a_refusal_decisions_are_appended_alone() {
        let end = PendingChange::End(TransactionId(1), TransactionOutcome::Abort, 0);
        let decision = GroupRecord::Transaction(TransactionRecord::Pending("g".into(), 7, end));
        let other = GroupRecord::Group { group: "g".into(), value: None };
        let mut queue = AppendQueue::new(&GroupLimits::default(), 0);
        // Returns the length of each append, and whether it has only decisions.
        let mut round = |is_full: bool| {
            for (id, record) in (0..).zip([&other, &decision, &decision, &other]) {
                queue.push(WriteId(id), std::slice::from_ref(record));
            }
            let append = || {
                let records = queue.next(&StoredState::default())?.len();
                let are_decisions = queue.is_appending_decisions();
                queue.appended((are_decisions || !is_full).then_some(0));
                Some((records, are_decisions))
            };
            std::iter::from_fn(append).collect::<Vec<_>>()
        };
        assert_eq!(round(true), [(4, false)]);
        assert_eq!(round(true), [(1, false), (2, true), (1, false)]);
        assert_eq!(round(false), [(1, false), (3, false)]);
    }
}
