//! The offsets of aborted transactions.

use super::{OpenTransaction, TransactionTable};
use pyralog_model::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// The first offsets of aborted transactions, by producer id and the offset of the marker.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AbortedRanges(BTreeMap<(i64, Offset), Offset>);

impl AbortedRanges {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// `offsets` ends at the marker.
    pub(crate) fn insert(&mut self, producer: i64, offsets: Range<Offset>) {
        self.0.insert((producer, offsets.end), offsets.start);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (i64, Range<Offset>)> {
        self.0.iter().map(|((producer, marker), first)| (*producer, *first..*marker))
    }

    pub(crate) fn contains(&self, producer: i64, offset: Offset) -> bool {
        let next = self.0.range((producer, offset)..).next();
        next.is_some_and(|((owner, _), first)| *owner == producer && *first <= offset)
    }

    /// Forgets the ranges whose markers lie before a new segment. The files of their segments have them.
    pub(crate) fn forget_before(&mut self, base: Offset) {
        self.0.retain(|(_, marker), _| *marker >= base);
    }
}

/// What the end of a sealed segment says about the batches before it.
#[derive(Debug)]
pub(crate) struct SegmentOutcomes {
    aborted: AbortedRanges,
    open: BTreeMap<i64, OpenTransaction>,
}

impl SegmentOutcomes {
    pub(crate) fn new(TransactionTable { aborted, open, .. }: TransactionTable) -> SegmentOutcomes {
        SegmentOutcomes { aborted, open }
    }

    pub(crate) fn entries(&self) -> usize {
        self.aborted.len() + self.open.len()
    }

    /// Whether a batch is aborted. Its marker must not lie before the segment. `None` if it lies after it.
    pub(crate) fn is_aborted(&self, producer: i64, offset: Offset) -> Option<bool> {
        let is_open = self.open.get(&producer).is_some_and(|open| open.first <= offset);
        (!is_open).then(|| self.aborted.contains(producer, offset))
    }
}
