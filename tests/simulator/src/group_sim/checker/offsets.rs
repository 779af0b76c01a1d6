//! The expected committed offsets: acknowledged, refused, or unknown. A note identifies each
//! commit.

use super::super::client::GROUP;
use crate::checker::CheckResult;
use pyralog_groups::{CommitOffsets, OffsetLookup, OffsetToCommit};
use pyralog_model::LogNumber;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Offsets {
    /// By group and partition.
    histories: BTreeMap<(String, u32), History>,
    /// For a name of a deleted log, the number of its successor.
    successors: BTreeMap<String, LogNumber>,
}

#[derive(Debug, Default)]
struct History {
    /// The current commit with its note.
    present: Option<(i64, String)>,
    /// Commits without a response.
    pending: Vec<(i64, String)>,
    /// Commits without a response at a crash. Each of them may exist.
    unknown: Vec<(i64, String)>,
    /// Commits in progress when their log was deleted. None of them may be seen.
    gone: Vec<(i64, String)>,
}

impl Offsets {
    pub(super) fn sent(&mut self, commit: &CommitOffsets) {
        let successors = self.successors.clone();
        let is_late = |offset: &OffsetToCommit| {
            successors.get(&offset.partition.topic).is_some_and(|successor| offset.log < *successor)
        };
        let is_late = commit.offsets.iter().any(is_late);
        self.each(commit, |history, offset| {
            if is_late { &mut history.gone } else { &mut history.pending }.push(offset);
        });
    }

    pub(super) fn refused(&mut self, commit: &CommitOffsets) {
        self.each(commit, |history, offset| history.pending.retain(|pending| *pending != offset));
    }

    pub(super) fn acknowledged(&mut self, commit: &CommitOffsets) -> CheckResult {
        let mut result = Ok(());
        self.each(commit, |history, offset| {
            if history.gone.contains(&offset) {
                return;
            }
            history.pending.retain(|pending| *pending != offset);
            // Unknown commits come before this one.
            history.unknown.clear();
            if let Some((before, _)) = history.present.replace(offset.clone())
                && before > offset.0
            {
                result =
                    Err(format!("OFFSET: {before} was replaced by {}, which is lower", offset.0));
            }
        });
        result
    }

    /// The log was deleted. Its commits must not apply to the new log of that name.
    pub(super) fn log_is_gone(&mut self, group: &str, log: &str, successor: LogNumber) {
        self.successors.insert(log.to_owned(), successor);
        for ((of, _), history) in &mut self.histories {
            if of == group {
                (history.present, history.unknown) = (None, Vec::new());
                history.gone.append(&mut history.pending);
            }
        }
    }

    /// True if the log of a commit was deleted after the commit had arrived.
    pub(super) fn is_gone(&mut self, commit: &CommitOffsets) -> bool {
        let mut is_gone = false;
        self.each(commit, |history, offset| is_gone |= history.gone.contains(&offset));
        is_gone
    }

    pub(super) fn crashed(&mut self) {
        for history in self.histories.values_mut() {
            history.unknown.append(&mut history.pending);
        }
    }

    pub(super) fn found(&mut self, group: &str, found: &[OffsetLookup]) -> CheckResult {
        for OffsetLookup { partition, stored: kept, .. } in found {
            let history =
                self.histories.entry((group.to_owned(), partition.partition)).or_default();
            let found = kept.as_ref().map(|kept| (kept.offset, kept.metadata.clone()));
            history.found(found)?;
        }
        Ok(())
    }

    /// The committed offset of the clients' group.
    pub(super) fn of_readers(&self, partition: u32) -> Option<i64> {
        self.histories
            .get(&(GROUP.to_owned(), partition))?
            .present
            .as_ref()
            .map(|(offset, _)| *offset)
    }

    fn each(&mut self, commit: &CommitOffsets, mut act: impl FnMut(&mut History, (i64, String))) {
        for offset in &commit.offsets {
            let key = (commit.group.clone(), offset.partition.partition);
            let committed = (offset.committed.offset, offset.committed.metadata.clone());
            act(self.histories.entry(key).or_default(), committed);
        }
    }
}

impl History {
    fn found(&mut self, found: Option<(i64, String)>) -> CheckResult {
        if found == self.present {
            return Ok(());
        }
        if let Some(found) = &found
            && self.pending.contains(found)
        {
            return Err(format!("OFFSET: {found:?} is visible before it is durable"));
        }
        let Some(at) = self.unknown.iter().position(|unknown| Some(unknown) == found.as_ref())
        else {
            return Err(format!("OFFSET: {found:?} is visible instead of {:?}", self.present));
        };
        // Earlier requests were overwritten by this commit, or had no effect.
        self.present = Some(self.unknown.remove(at));
        self.unknown.drain(..at);
        Ok(())
    }
}
