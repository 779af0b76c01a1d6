//! A partition of the source: its batches, its transactions and its leader epochs.

use super::batch::{SourceBatch, SourceBatchKind, SourceTransaction};
use crate::random::Random;
use pyralog_env::{Clock, RealClock};
use pyralog_model::{Record, RecordHeader};
use std::ops::Range;

const PRODUCERS: usize = 2;

#[derive(Clone, Default)]
pub struct SourcePartition {
    batches: Vec<SourceBatch>,
    pub epoch: i32,
    /// The epochs after 0, with their first offsets.
    epoch_starts: Vec<(i32, u64)>,
    /// The highest stable end so far. The loss of a marker lowers the current one.
    pub stable_end_max: u64,
    pub loss: Option<SourceLoss>,
}

#[derive(Clone)]
pub struct SourceLoss {
    /// The first offset that was lost.
    pub offset: u64,
    /// The partition just before the loss.
    pub before: Box<SourcePartition>,
}

impl SourcePartition {
    pub fn end(&self) -> u64 {
        self.batches.last().map_or(0, |batch| batch.offsets.end)
    }

    pub fn stable_end(&self) -> u64 {
        self.open_transactions().map(|it| it.first_offset).min().unwrap_or(self.end())
    }

    /// The records at these offsets, without aborted ones. Their offset deltas are 0.
    pub fn committed(&self, offsets: Range<u64>) -> Vec<(u64, Record)> {
        let batches = self.batches_from(offsets.start).iter();
        let batches = batches.take_while(|batch| batch.offsets.start < offsets.end);
        let records = batches.filter(|batch| batch.is_visible()).flat_map(|batch| {
            batch.records.iter().map(|record| {
                let offset = batch.offsets.start + record.offset_delta as u64;
                (offset, Record { offset_delta: 0, ..record.clone() })
            })
        });
        records.filter(|(offset, _)| offsets.contains(offset)).collect()
    }

    /// The first batch can begin before the offset.
    pub(super) fn batches_from(&self, offset: u64) -> &[SourceBatch] {
        &self.batches[self.batches.partition_point(|batch| batch.offsets.end <= offset)..]
    }

    /// The aborted transactions that overlap these offsets.
    pub(super) fn aborted(&self, offsets: Range<u64>) -> Vec<SourceTransaction> {
        let ended = self.batches_from(offsets.start).iter().filter_map(|batch| match batch.kind {
            SourceBatchKind::Marker(transaction) => Some(transaction),
            _ => None,
        });
        ended.filter(|it| !it.commits && it.first_offset < offsets.end).collect()
    }

    /// The last known epoch up to this one, and its end.
    pub(super) fn epoch_end(&self, epoch: i32) -> (i32, u64) {
        let later = self.epoch_starts.partition_point(|(known, _)| *known <= epoch);
        let found = self.epoch_starts[..later].last().map_or(0, |(known, _)| *known);
        (found, self.epoch_starts.get(later).map_or(self.end(), |(_, start)| *start))
    }

    pub(super) fn begin_epoch(&mut self) {
        self.epoch += 1;
        self.epoch_starts.push((self.epoch, self.end()));
    }

    pub(super) fn lose_batches(&mut self, batches: usize) {
        assert!(self.loss.is_none(), "the checks know one loss");
        let before = Box::new(self.clone());
        self.batches.truncate(self.batches.len().saturating_sub(batches));
        let offset = self.end();
        self.epoch_starts.retain(|(_, start)| *start < offset);
        self.stable_end_max = self.stable_end_max.min(offset);
        self.loss = Some(SourceLoss { offset, before });
        self.begin_epoch();
    }

    /// Appends a batch of any kind.
    pub(super) fn write(&mut self, random: &Random) {
        let producer = random.below(PRODUCERS) as i64;
        match (random.below(10), self.open_transaction(producer)) {
            (0..=2, _) | (3..=4, None) => self.write_plain(random),
            (3..=7, Some(open)) => self.write_marker(open),
            (5..=6, None) => self.write_compacted(random),
            (_, open) => {
                let (first_offset, commits) = (self.end(), random.chance(50));
                let new = SourceTransaction { producer, first_offset, commits };
                self.write_dense(SourceBatchKind::Part(open.unwrap_or(new)), random);
            }
        }
    }

    pub(super) fn write_plain(&mut self, random: &Random) {
        self.write_dense(SourceBatchKind::Plain, random);
    }

    pub(super) fn end_transactions(&mut self) {
        Vec::from_iter(self.open_transactions()).into_iter().for_each(|it| self.write_marker(it));
    }

    fn write_dense(&mut self, kind: SourceBatchKind, random: &Random) {
        let offsets = self.end()..self.end() + 1 + random.below(4) as u64;
        let records = offsets.clone().map(|it| self.new_record(offsets.start, it, random));
        self.append(offsets.clone(), kind, records.collect());
    }

    /// What compaction leaves: a gap, and a batch with some of its records or none.
    fn write_compacted(&mut self, random: &Random) {
        let base = self.end() + [0, 1, 7, 300][random.below(4)];
        let offsets = base..base + 1 + random.below(6) as u64;
        let kept = offsets.clone().filter(|_| random.chance(50));
        let records = kept.map(|offset| self.new_record(base, offset, random)).collect();
        self.append(offsets, SourceBatchKind::Plain, records);
    }

    fn write_marker(&mut self, transaction: SourceTransaction) {
        let marker = Record {
            offset_delta: 0,
            timestamp: RealClock::new().wall().0,
            key: Some(vec![0, 0, 0, transaction.commits.into()].into()),
            value: Some(vec![0; 6].into()),
            headers: Vec::new(),
        };
        self.append(self.end()..self.end() + 1, SourceBatchKind::Marker(transaction), vec![marker]);
    }

    fn append(&mut self, offsets: Range<u64>, kind: SourceBatchKind, records: Vec<Record>) {
        self.batches.push(SourceBatch { offsets, epoch: self.epoch, kind, records });
        self.stable_end_max = self.stable_end_max.max(self.stable_end());
    }

    /// The key has the epoch, so a record differs from a lost one with the same offset.
    fn new_record(&self, base: u64, offset: u64, random: &Random) -> Record {
        let header =
            || RecordHeader { key: "h".to_owned(), value: Some(vec![offset as u8].into()) };
        Record {
            offset_delta: (offset - base) as i32,
            timestamp: RealClock::new().wall().0 - random.below(50) as i64,
            key: Some(format!("{offset} in epoch {}", self.epoch).into()),
            value: random.chance(90).then(|| format!("order {}", random.below(1_000_000)).into()),
            headers: Vec::from_iter(random.chance(30).then(header)),
        }
    }

    fn open_transactions(&self) -> impl Iterator<Item = SourceTransaction> {
        (0..PRODUCERS as i64).filter_map(|producer| self.open_transaction(producer))
    }

    fn open_transaction(&self, producer: i64) -> Option<SourceTransaction> {
        for batch in self.batches.iter().rev() {
            match batch.kind {
                SourceBatchKind::Part(it) if it.producer == producer => return Some(it),
                SourceBatchKind::Marker(it) if it.producer == producer => return None,
                _ => {}
            }
        }
        None
    }
}
