//! The committed batches, as the head had them when they were committed, and the comparison of a
//! copy with them.

use super::transactions::{check_visible, is_aborted};
use crate::checker::CheckResult;
use pyralog_log::{LogError, PartitionLog, ReplicaBatch, SequenceCheck, SessionBatch};
use pyralog_model::{BatchHeader, Offset, decode_records};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct CommittedLog {
    batches: Vec<ReplicaBatch>,
    /// The base offset of the last batch of each key.
    latest: BTreeMap<Vec<u8>, Offset>,
    /// The last batch of each session.
    sessions: BTreeMap<i64, SessionBatch>,
    /// The first offset of each open transaction, by producer id.
    open: BTreeMap<i64, Offset>,
}

impl CommittedLog {
    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, ReplicaBatch::end)
    }

    /// Adds the batches of the head up to `end`. Returns their number.
    pub(super) fn extend(&mut self, head: &PartitionLog, end: Offset) -> CheckResult<u64> {
        let new = read(head, self.end(), end).map_err(|error| error.to_string())?;
        let count = new.len() as u64;
        for batch in new {
            let header = parse(&batch);
            let key = key(&header, &batch).ok_or("a batch without records was committed")?;
            if header.is_control() {
                self.open.remove(&header.producer_id);
            } else if header.is_transactional() {
                self.open.entry(header.producer_id).or_insert(batch.base());
            }
            if !is_aborted(&header) {
                self.latest.insert(key, batch.base());
            }
            if header.base_sequence >= 0 {
                let session = SessionBatch {
                    session: header.producer_id,
                    epoch: header.producer_epoch,
                    base_sequence: header.base_sequence,
                    records: header.record_count as u32,
                    base_offset: batch.base(),
                };
                self.sessions.insert(header.producer_id, session);
            }
            self.batches.push(batch);
        }
        match self.end() == end {
            true => Ok(count),
            false => Err(format!("the committed offset {end} lies within a batch")),
        }
    }

    /// Checks that a log has all committed batches from `start` or its own start up to its end,
    /// unless compaction has removed them, and shows no others to consumers. Returns the number of
    /// batches checked.
    pub(super) fn check(
        &self,
        log: &PartitionLog,
        start: Offset,
        is_compacted: bool,
    ) -> CheckResult<u64> {
        let (log_start, visible) = log.bounds();
        let start = start.max(log_start);
        if visible > self.end().max(log_start) {
            return Err(format!("consumers see {visible}, but {} is committed", self.end()));
        }
        let found = read(log, start, log.end()).map_err(|error| error.to_string())?;
        check_visible(log, start, &found)?;
        let mut checked = 0;
        for expect in &self.batches {
            if expect.base() < start || expect.end() > log.end() {
                continue;
            }
            let at = found.partition_point(|batch| batch.end() <= expect.base());
            let batch = found.get(at).ok_or(format!("{} is missing", expect.base()))?;
            if batch != expect {
                self.check_removed(expect, batch, is_compacted)?;
            }
            checked += 1;
        }
        Ok(checked)
    }

    /// Checks that compaction was allowed to replace `expect` by `found`.
    fn check_removed(
        &self,
        expect: &ReplicaBatch,
        found: &ReplicaBatch,
        is_compacted: bool,
    ) -> CheckResult {
        let base = expect.base();
        let key = key(&parse(expect), expect).expect("it has records");
        if found.epoch() != expect.epoch() {
            return Err(format!("{base} has {:?} instead of {:?}", found.epoch(), expect.epoch()));
        }
        // The last record of a key stays, with its offset and its id.
        let is_reduced = !found.is_empty()
            && (found.base(), found.end()) == (base, expect.end())
            && found.scarab_base() == expect.scarab_base();
        let is_replaced = (is_aborted(expect.header()) || self.latest[&key] > base)
            && found.end() >= expect.end();
        match is_compacted && (is_reduced || is_replaced) {
            true => Ok(()),
            false => Err(format!("the batch at {base} is not what was committed")),
        }
    }

    /// Checks that a complete log is stable up to its first open batch. Compaction may have removed earlier
    /// ones, by a marker that was truncated later. The coordinator would send that marker again.
    pub(super) fn check_stable_end(&self, log: &PartitionLog) -> CheckResult {
        let start = log.bounds().0;
        let first = self.open.values().copied().min().unwrap_or(self.end()).max(start);
        let stored = read(log, first, self.end()).map_err(|error| error.to_string())?;
        let is_open = |it: &&ReplicaBatch| {
            let first = self.open.get(&it.header().producer_id);
            !it.is_empty() && first.is_some_and(|first| *first <= it.base())
        };
        let possible =
            first..=stored.iter().find(is_open).map_or(self.end(), |it| it.base().max(start));
        match log.stable_end() {
            found if possible.contains(&found) => Ok(()),
            found => Err(format!("the stable offset {found} is not in {possible:?}")),
        }
    }

    /// Checks that a log knows the last batch of each session.
    pub(super) fn check_sessions(&self, log: &PartitionLog) -> CheckResult {
        for (session, last) in &self.sessions {
            let (state, _) = log.session(*session);
            let sequence = last.base_sequence + last.records as i32;
            let next = SessionBatch { base_sequence: sequence, ..*last };
            let checks = [state.check(last), state.check(&next)];
            let base_offset = last.base_offset;
            if checks != [SequenceCheck::Duplicate { base_offset }, SequenceCheck::Next] {
                return Err(format!("session {session} has {state:?} after {last:?}"));
            }
        }
        Ok(())
    }
}

/// Checks that a copy has the same batches after `from` as the copy before it.
pub(super) fn check_same_end(
    source: &PartitionLog,
    follower: &PartitionLog,
    from: Offset,
) -> CheckResult {
    let end = follower.end();
    let read = |log| read(log, from, end).map_err(|error| error.to_string());
    match from >= end || read(source)? == read(follower)? {
        true => Ok(()),
        false => Err(format!("the copies differ between {from} and {end}")),
    }
}

/// The offset up to which a follower has the same log as the copy before it.
pub(super) fn common_end(
    source: &PartitionLog,
    follower: &PartitionLog,
) -> Result<Offset, LogError> {
    let mut epoch = follower.last_epoch();
    while let Some((found, end)) = source.epoch_end_for_replica(epoch)? {
        match follower.epoch_end_for_replica(found)? {
            Some((own, own_end)) if own == found => return Ok(end.min(own_end)),
            Some((lower, _)) => epoch = lower,
            None => break,
        }
    }
    // There is no common epoch.
    Ok(follower.bounds().1)
}

/// All batches from the one that contains `from` to `end`.
fn read(log: &PartitionLog, from: Offset, end: Offset) -> Result<Vec<ReplicaBatch>, LogError> {
    let (mut next, mut found) = (from, Vec::new());
    while next < end {
        let batches = log.read_for_replica(next, 64 << 10)?.batches;
        next = batches.last().map_or(end, ReplicaBatch::end);
        found.extend(batches.into_iter().filter(|batch| batch.base() < end));
    }
    Ok(found)
}

fn parse(batch: &ReplicaBatch) -> BatchHeader {
    BatchHeader::parse(batch.bytes()).expect("the batch was read from a log")
}

/// The key of the first record.
fn key(header: &BatchHeader, batch: &ReplicaBatch) -> Option<Vec<u8>> {
    let mut records = decode_records(header, batch.bytes(), 1 << 20).ok()?;
    records.next()?.ok()?.key.map(|key| key.to_vec())
}
