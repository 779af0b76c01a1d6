//! What a mirrored partition may contain, and the checks of answers against that.
//!
//! Invariant MIRROR: the partition has the committed records of its source up to some offset, either as the source has
//! them now or as it had them before its loss. Invariant PROMOTE: only records of the client follow.

use super::TOPIC;
use super::source::{Source, SourcePartition};
use crate::report::require;
use crate::workload::kafka::TopicPartition;
use bytes::Bytes;
use pyralog_model::{PartitionId, Record};
use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

/// The key of the client's records.
pub const CLIENT_KEY: &[u8] = b"client";
/// A forced promotion skips at least this many offsets. The source never gets that far.
const FORCED_GAP: u64 = 1 << 30;

/// Where the records of the source end, and those of the client may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Border {
    /// Nobody has asked for a promotion that may succeed.
    Closed,
    /// A planned promotion, while the source stood still at this end.
    At(u64),
    /// A forced promotion.
    Gap,
}

pub struct MirroredModel {
    pub id: PartitionId,
    pub border: Cell<Border>,
    source: Rc<Source>,
    /// All records that readers have got.
    seen: RefCell<BTreeMap<u64, Record>>,
    /// The highest end of a read.
    pub seen_end: Cell<u64>,
    /// The values that the client has sent, without those that were refused.
    pub possible_values: RefCell<BTreeSet<Bytes>>,
    acknowledged: RefCell<BTreeMap<u64, Bytes>>,
}

impl MirroredModel {
    pub fn new(source: &Rc<Source>, id: PartitionId) -> MirroredModel {
        MirroredModel {
            id,
            border: Cell::new(Border::Closed),
            source: source.clone(),
            seen: RefCell::default(),
            seen_end: Cell::new(0),
            possible_values: RefCell::default(),
            acknowledged: RefCell::default(),
        }
    }

    pub fn partition(&self) -> TopicPartition<'static> {
        TopicPartition(TOPIC, self.id.partition.0)
    }

    pub fn source(&self) -> Ref<'_, SourcePartition> {
        self.source.partition(self.id.partition.0)
    }

    pub fn has_acknowledged(&self) -> bool {
        !self.acknowledged.borrow().is_empty()
    }

    pub fn on_acknowledged(&self, offset: u64, value: Bytes) {
        self.check_client_offset(offset);
        let earlier = self.acknowledged.borrow_mut().insert(offset, value);
        require!(earlier.is_none(), "two writes to {self} have got offset {offset}");
    }

    /// Checks the answer to a read of these offsets.
    pub fn check_read(&self, offsets: Range<u64>, answer: &[(u64, Record)]) {
        let is_sorted = answer.is_sorted_by(|a, b| a.0 < b.0);
        require!(is_sorted, "MIRROR: {self} repeats or reorders records: {answer:?}");
        let first_own = answer.iter().position(|(_, record)| is_of_client(record));
        let (mirrored, own) = answer.split_at(first_own.unwrap_or(answer.len()));
        self.check_own(&offsets, own);
        self.check_mirrored(&offsets, mirrored);
        let mut seen = self.seen.borrow_mut();
        for (offset, record) in seen.range(offsets.clone()) {
            let found = answer.binary_search_by_key(offset, |it| it.0).ok().map(|at| &answer[at].1);
            require!(found == Some(record), "{self} had {record:?} at {offset}, and has {found:?}");
        }
        seen.extend(answer.iter().cloned());
        self.seen_end.set(self.seen_end.get().max(offsets.end));
    }

    /// Checks all records, after the client has stopped.
    pub fn check_whole(&self, end: u64, records: &[(u64, Record)]) {
        let seen_end = self.seen_end.get();
        require!(end >= seen_end, "{self} ends at {end}, but was read up to {seen_end}");
        self.check_read(0..end, records);
        for (offset, value) in self.acknowledged.borrow().iter() {
            let found = self.seen.borrow().get(offset).and_then(|record| record.value.clone());
            require!(found.as_ref() == Some(value), "{self} lacks {value:?} at offset {offset}");
        }
    }

    fn check_own(&self, offsets: &Range<u64>, own: &[(u64, Record)]) {
        for (offset, record) in own {
            require!(
                is_of_client(record),
                "PROMOTE: in {self}, the mirrored offset {offset} follows a record of the client"
            );
            self.check_client_offset(*offset);
            let is_sent = |value| self.possible_values.borrow().contains(value);
            let is_possible = record.value.as_ref().is_some_and(is_sent);
            require!(is_possible, "PROMOTE: {self} has the refused write {record:?}");
        }
        if let Border::At(border) = self.border.get() {
            let after = offsets.start.max(border)..offsets.end;
            require!(
                own.iter().map(|(offset, _)| *offset).eq(after.clone()),
                "PROMOTE: {self} was promoted at {border}, but not all of {after:?} is the client's"
            );
        }
    }

    fn check_client_offset(&self, offset: u64) {
        let is_possible = match self.border.get() {
            Border::Closed => false,
            Border::At(border) => offset >= border,
            Border::Gap => offset >= FORCED_GAP,
        };
        let border = self.border.get();
        require!(is_possible, "PROMOTE: {self} has a write at {offset}, and the border {border:?}");
    }

    fn check_mirrored(&self, offsets: &Range<u64>, mirrored: &[(u64, Record)]) {
        let end = match self.border.get() {
            Border::At(border) => offsets.end.min(border),
            // The gap begins wherever the copy has ended.
            Border::Gap if offsets.end >= FORCED_GAP => mirrored.last().map_or(0, |it| it.0 + 1),
            _ => offsets.end,
        };
        let source = self.source();
        let Some(difference) = difference(&source, offsets.start..end, mirrored) else { return };
        let was_right = |before| self::difference(before, offsets.start..end, mirrored).is_none();
        require!(
            source.loss.as_ref().is_some_and(|loss| was_right(&loss.before)),
            "MIRROR: a read of {offsets:?} of {self} {difference}"
        );
    }
}

/// How these records differ from those that the source has at these offsets.
pub fn difference(
    source: &SourcePartition,
    offsets: Range<u64>,
    records: &[(u64, Record)],
) -> Option<String> {
    if offsets.end > source.stable_end_max {
        return Some(format!("is past the source's stable end {}", source.stable_end_max));
    }
    let expected = source.committed(offsets);
    let at =
        (0..records.len().max(expected.len())).find(|at| records.get(*at) != expected.get(*at))?;
    Some(format!("has {:?} instead of {:?}", records.get(at), expected.get(at)))
}

fn is_of_client(record: &Record) -> bool {
    record.key.as_deref() == Some(CLIENT_KEY)
}

impl fmt::Display for MirroredModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{TOPIC} ({})", self.id)
    }
}
