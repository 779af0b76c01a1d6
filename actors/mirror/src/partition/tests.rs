//! Seeded histories of a source that aborts transactions and loses records, and of a mirror that restarts.

use super::*;
use crate::committed::tests::{MARKER, SourceBatch, TRANSACTIONAL, fetched, records_of};
use pyralog_env::sim::SeededRandom;

#[derive(Default)]
struct Source {
    batches: Vec<SourceBatch>,
    aborted: Vec<u64>,
    epoch: i32,
    has_epochs: bool,
}

impl Source {
    fn end(&self) -> u64 {
        self.batches.last().map_or(0, |batch| batch.offsets.end)
    }

    fn write(&mut self, random: &mut SeededRandom) {
        let (base, is_transaction) = (self.end(), random.chance(40));
        let offsets = base..base + 1 + random.below(4);
        let (text, epoch) = (random.next_u64().to_string(), self.epoch);
        let marker =
            SourceBatch { epoch, ..SourceBatch::new(offsets.end..offsets.end + 1, MARKER) };
        self.batches.push(SourceBatch {
            text,
            epoch,
            ..SourceBatch::new(offsets, if is_transaction { TRANSACTIONAL } else { 0 })
        });
        self.batches.extend(is_transaction.then_some(marker));
        self.aborted.extend((is_transaction && random.chance(50)).then_some(base));
    }

    /// An unclean election. It loses whole transactions.
    fn lose_records(&mut self) {
        let count =
            if self.batches.last().is_some_and(|last| last.attributes == MARKER) { 2 } else { 1 };
        self.batches.truncate(self.batches.len().saturating_sub(count));
        let end = self.end();
        self.aborted.retain(|first| *first < end);
        self.epoch += 1;
    }

    fn committed(&self) -> Vec<(u64, String)> {
        let visible = self
            .batches
            .iter()
            .filter(|it| it.attributes != MARKER && !self.aborted.contains(&it.offsets.start));
        visible
            .flat_map(|batch| batch.kept.iter().map(|offset| (*offset, batch.text.clone())))
            .collect()
    }

    fn answer(
        &self,
        machine: &mut PartitionMirror,
        now_ms: i64,
        batches_max: usize,
    ) -> Result<Vec<StoredBatch>, ApiError> {
        match machine.question() {
            Question::Start => machine.on_start(Offset::ZERO, None)?,
            Question::EpochEnd(epoch) => {
                let later = self.batches.iter().find(|batch| batch.epoch > epoch.0 as i32);
                let end = Offset(later.map_or(self.end(), |batch| batch.offsets.start));
                machine.on_epoch_end(self.has_epochs.then_some(SourceEpochEnd { epoch, end }))?;
            }
            Question::Records(from) if from.0 > self.end() => machine.on_out_of_range(),
            Question::Records(from) => {
                let rest = &self.batches
                    [self.batches.partition_point(|batch| batch.offsets.end <= from.0)..];
                let first = rest.first().map_or(from.0, |batch| batch.offsets.start);
                let aborted =
                    Vec::from_iter(self.aborted.iter().copied().filter(|it| *it >= first));
                let fetched = fetched(&rest[..rest.len().min(batches_max)], &aborted, self.end());
                return machine.on_records(
                    now_ms,
                    &fetched,
                    CommittedBatches::read(&fetched, from)?,
                );
            }
        }
        Ok(Vec::new())
    }
}

fn machine_for(stored: &[StoredBatch]) -> PartitionMirror {
    let (header, last) = (stored.last().map(|(header, _)| header), records_of(stored, 0).pop());
    let end = header.map_or(0, |header| header.base_offset as u64 + header.offset_count());
    let tail = LocalTail {
        end: Offset(end),
        source_epoch: header.and_then(|header| header.source_epoch()),
        known_offsets: end - last.as_ref().map_or(0, |(offset, _)| offset.0),
        last,
    };
    PartitionMirror::new(tail, RemovalRules::default(), CopyProgress::default())
}

fn texts(stored: &[StoredBatch]) -> Vec<(u64, String)> {
    let text = |record: Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
    records_of(stored, 0).into_iter().map(|(offset, record)| (offset.0, text(record))).collect()
}

#[test]
fn a_log_equals_its_source_or_stops_after_a_loss() {
    let (mut stops, mut survived_losses) = (0, 0);
    for seed in pyralog_effort::seeds(300, 3_000, 100_000) {
        let mut random = SeededRandom::new(seed);
        let mut source = Source { has_epochs: random.chance(50), ..Source::default() };
        let (mut stored, mut has_lost_copied) = (Vec::new(), false);
        let (mut machine, mut stop) = (machine_for(&stored), None);
        for step in 0..150 {
            match if step < 40 { random.below(20) } else { 19 } {
                0..6 => source.write(&mut random),
                6..9 => machine = machine_for(&stored),
                9 if random.chance(50) => {
                    source.lose_records();
                    machine = machine_for(&stored);
                    has_lost_copied |= machine.tail.end.0 > source.end();
                }
                _ => {
                    match source.answer(&mut machine, step * 1_000, 1 + random.below(3) as usize) {
                        Ok(batches) => stored.extend(batches),
                        Err(error) => {
                            stop = Some(error);
                            break;
                        }
                    }
                }
            }
        }
        match stop {
            Some(error) => assert!(
                has_lost_copied && error.code == ErrorCode::MirrorDiverged,
                "seed {seed}: {error}"
            ),
            None => {
                assert!(machine.is_checked() && texts(&stored) == source.committed(), "seed {seed}")
            }
        }
        stops += u32::from(has_lost_copied);
        survived_losses += u32::from(source.epoch > 0 && !has_lost_copied);
    }
    assert!(stops > 10 && survived_losses > 10, "{stops} {survived_losses}");
}

#[test]
fn only_a_removal_after_a_long_lag_can_hide_a_tombstone() {
    let rules = RemovalRules {
        source_tombstone_ms: Some(1_000),
        is_log_compacted: true,
        begins_at_zero: false,
    };
    for (next, now_ms, accepts_missed_tombstones, stops) in [
        (9, 1_001, false, true),
        (9, 1_000, false, false),
        (5, 9_000, false, false),
        (9, 9_000, true, false),
    ] {
        let source =
            Source { batches: vec![SourceBatch::new(next..next + 1, 0)], ..Source::default() };
        let tail = LocalTail { end: Offset(5), ..LocalTail::default() };
        let mut machine = PartitionMirror::new(
            tail,
            rules,
            CopyProgress { accepts_missed_tombstones, ..CopyProgress::default() },
        );
        source.answer(&mut machine, now_ms, 1).unwrap();
        assert_eq!(source.answer(&mut machine, now_ms, 1).is_err(), stops, "{next} at {now_ms}");
    }
}

#[test]
fn a_consent_covers_one_gap() {
    let source = Source { batches: vec![SourceBatch::new(9..10, 0)], ..Source::default() };
    let tail = LocalTail { end: Offset(5), ..LocalTail::default() };
    let progress =
        CopyProgress { accepts_missed_tombstones: true, accepts_gap: true, ..Default::default() };
    let mut machine = PartitionMirror::new(tail, RemovalRules::default(), progress);
    // The start moves again before anything is copied.
    machine.on_start(Offset(7), None).unwrap();
    machine.on_out_of_range();
    machine.on_start(Offset(9), None).unwrap();
    assert!(!source.answer(&mut machine, 0, 1).unwrap().is_empty());
    machine.on_out_of_range();
    assert_eq!(machine.on_start(Offset(20), None).unwrap_err().code, ErrorCode::MirrorGap);
}
