//! Loads a queue, and gives its changes to a write.
//!
//! A write removes keys, then sets keys, and then stores the state. A crash may leave any first part of it, and `load`
//! accepts each.

use super::delays::Delays;
use super::stored::{Parked, ParkedChanges, QueueState, UnfinishedRun};
use super::{ActiveRecord, Phase, Queue};
use crate::settings::ShareSettings;
use pyralog_bugs::ClusterBug;
use pyralog_model::{LeaderEpoch, LogNumber};
use std::collections::{BTreeMap, BTreeSet};

impl Queue {
    /// The log still has the same records as when the state was stored, but only before `unchanged_end`. Later
    /// offsets may mean new records, so the queue forgets them.
    pub(crate) fn load(settings: ShareSettings, state: &QueueState, unchanged_end: u64) -> Queue {
        let keeps_all = ClusterBug::ShareStateOutlivesRestore.is_planted();
        let next = if keeps_all { state.next } else { state.next.min(unchanged_end) };
        let mut queue = Queue {
            settings,
            is_memory_full: Default::default(),
            retention_ms: None,
            trusts_suspects: false,
            expired_locks: Default::default(),
            next,
            active: BTreeMap::new(),
            available: BTreeSet::new(),
            delays: Delays::default(),
            dead: Vec::new(),
            counts: state.counts,
            gaps: state.gaps.clone(),
            expiry_ms_min: i64::MAX,
            parked_offset_min: u64::MAX,
            is_changed: next < state.next,
            changed_keys: BTreeMap::new(),
            dying_unsaved: Vec::new(),
            dying_in_write: Vec::new(),
            dying_saved: BTreeSet::new(),
        };
        for run in &state.unfinished {
            for offset in run.offsets().filter(|offset| *offset < next) {
                let phase = run.death.map_or(Phase::Available, Phase::Dying);
                queue.active.insert(
                    offset,
                    ActiveRecord { phase, attempts: run.attempts, ..Default::default() },
                );
                let set =
                    if run.death.is_some() { &mut queue.dying_saved } else { &mut queue.available };
                set.insert(offset);
            }
        }
        queue
    }

    /// Adds a stored key. It comes after `load`, and before all other calls.
    pub(crate) fn load_parked(&mut self, offset: u64, parked: Parked) {
        if offset >= self.next {
            return self.set_key(offset, None);
        } else if self.dying_saved.contains(&offset) {
            return self.active.get_mut(&offset).expect("a dying record is active").has_key = true;
        } else if self.available.remove(&offset) {
            self.active.remove(&offset);
            self.is_changed = true;
        }
        self.parked_offset_min = self.parked_offset_min.min(offset);
        match parked {
            Parked::DEAD => self.dead.push(offset),
            _ => self.delays.add_until(offset, parked),
        }
    }

    /// Causes a write.
    pub(crate) fn mark_changed(&mut self) {
        self.is_changed = true;
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// All changes since the last write, in the order in which they must be stored. One write runs at a time.
    pub(crate) fn begin_write(
        &mut self,
        log: LogNumber,
        epoch: LeaderEpoch,
    ) -> (ParkedChanges, QueueState) {
        assert!(self.dying_in_write.is_empty(), "the last write has ended");
        (self.is_changed, self.dying_in_write) = (false, std::mem::take(&mut self.dying_unsaved));
        let mut changes = Vec::from_iter(std::mem::take(&mut self.changed_keys));
        changes.sort_by_key(|(_, parked)| parked.is_some());
        let state = QueueState {
            log,
            epoch,
            next: self.next,
            unfinished: self.unfinished(),
            counts: self.counts,
            gaps: self.gaps.clone(),
        };
        (changes, state)
    }

    /// The write is durable.
    pub(crate) fn end_write(&mut self) {
        self.dying_saved.extend(self.dying_in_write.drain(..));
    }

    fn unfinished(&self) -> Vec<UnfinishedRun> {
        let mut runs: Vec<UnfinishedRun> = Vec::new();
        for (&start, &ActiveRecord { phase, attempts, has_key, .. }) in &self.active {
            let death = if let Phase::Dying(cause) = phase { Some(cause) } else { None };
            match runs.last_mut() {
                _ if has_key && death.is_none() => {}
                Some(run)
                    if (run.offsets().end, run.attempts, run.death) == (start, attempts, death) =>
                {
                    run.length += 1
                }
                _ => runs.push(UnfinishedRun { start, length: 1, attempts, death }),
            }
        }
        runs
    }
}
