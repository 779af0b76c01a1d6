//! Tests of the batches that a fetch becomes, and the source's batches for other tests.

use super::*;
use crate::source::AbortedTransaction;
use pyralog_model::{
    BatchBuilder, Compression, batch_crc, decode_raw_records, decode_records, rewrite_batch,
};

const PRODUCER: i64 = 7;
pub(crate) const TRANSACTIONAL: u8 = 0x10;
pub(crate) const MARKER: u8 = 0x30;

/// A batch of a source. Each record has the value `text`.
#[derive(Debug, Clone)]
pub(crate) struct SourceBatch {
    pub(crate) offsets: Range<u64>,
    pub(crate) kept: Vec<u64>,
    pub(crate) text: String,
    pub(crate) epoch: i32,
    pub(crate) attributes: u8,
}

impl SourceBatch {
    pub(crate) fn new(offsets: Range<u64>, attributes: u8) -> SourceBatch {
        SourceBatch {
            kept: offsets.clone().collect(),
            offsets,
            text: "v".to_owned(),
            epoch: 3,
            attributes,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        self.offsets
            .clone()
            .for_each(|offset| builder.push(offset as i64, None, Some(self.text.as_bytes()), &[]));
        let codec =
            if self.offsets.start.is_multiple_of(2) { Compression::Lz4 } else { Compression::None };
        let full = builder.finish_compressed(codec).unwrap();
        let header = BatchHeader::parse(&full).unwrap();
        let mut records: Vec<_> =
            decode_raw_records(&header, &full, 1 << 20).unwrap().map(Result::unwrap).collect();
        records.retain(|record| {
            self.kept.contains(&(self.offsets.start + record.offset_delta as u64))
        });
        let mut bytes = rewrite_batch(&header, &full, &records, None).to_vec();
        bytes[..8].copy_from_slice(&self.offsets.start.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.epoch.to_be_bytes());
        bytes[22] |= self.attributes;
        bytes[43..51].copy_from_slice(&PRODUCER.to_be_bytes());
        let crc = batch_crc(&bytes);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes
    }
}

/// `aborted` has the first offsets of aborted transactions.
pub(crate) fn fetched(batches: &[SourceBatch], aborted: &[u64], end: u64) -> FetchedPartition {
    let transaction =
        |first: &u64| AbortedTransaction { first_offset: *first as i64, producer: PRODUCER };
    FetchedPartition {
        start: None,
        stable_end: Offset(end),
        end: Offset(end),
        aborted: aborted.iter().map(transaction).collect(),
        batches: batches.iter().flat_map(SourceBatch::encode).collect(),
    }
}

/// Checks that the batches are valid and continue each other from an offset on, and returns their records.
pub(crate) fn records_of(
    batches: &[StoredBatch],
    mut end: u64,
) -> Vec<(Offset, pyralog_model::Record)> {
    let mut records = Vec::new();
    for (header, batch) in batches {
        assert_eq!(BatchHeader::verify(batch).as_ref(), Ok(header));
        assert!(header.is_mirrored() && !header.is_transactional() && !header.is_control());
        assert_eq!(header.base_offset as u64, end);
        let decoded = decode_records(header, batch, 1 << 20).unwrap().map(Result::unwrap);
        records.extend(decoded.map(|record| (Offset(end + record.offset_delta as u64), record)));
        end += header.offset_count();
    }
    records
}

fn offsets_in(fetched: &FetchedPartition, from: u64) -> (Vec<u64>, u64) {
    let read = CommittedBatches::read(fetched, Offset(from)).unwrap();
    let records = records_of(&read.batches, from);
    records.iter().for_each(|(offset, record)| assert_eq!(record.timestamp as u64, offset.0));
    (records.iter().map(|(offset, _)| offset.0).collect(), read.offsets.end.0)
}

#[test]
fn only_committed_records_remain_at_their_offsets() {
    let batches = [
        SourceBatch::new(0..4, 0),
        SourceBatch::new(4..6, TRANSACTIONAL),
        SourceBatch::new(6..7, MARKER),
        SourceBatch::new(7..8, TRANSACTIONAL),
        SourceBatch::new(8..9, MARKER),
        SourceBatch { kept: vec![21, 23], ..SourceBatch::new(20..25, 0) },
    ];
    assert_eq!(offsets_in(&fetched(&batches, &[4], 25), 2), (vec![2, 3, 7, 21, 23], 25));
    assert_eq!(offsets_in(&fetched(&batches, &[4], 25), 22), (vec![23], 25));
    assert_eq!(
        offsets_in(&fetched(&batches, &[4], 7), 0),
        (vec![0, 1, 2, 3], 7),
        "a transaction is open"
    );
    let read = |count: usize| {
        CommittedBatches::read(&fetched(&batches[..count], &[4], 25), Offset::ZERO).unwrap()
    };
    assert_eq!([read(5).has_removals, read(6).has_removals], [false, true]);
    assert_eq!(read(5).batches.last().unwrap().0.source_epoch(), Some(LeaderEpoch(3)));
}

#[test]
fn a_batch_that_is_cut_off_or_damaged_ends_the_records() {
    let whole = fetched(&[SourceBatch::new(0..2, 0), SourceBatch::new(2..4, 0)], &[], 4);
    let first_bytes = SourceBatch::new(0..2, 0).encode().len();
    for length in first_bytes..whole.batches.len() {
        assert_eq!(
            offsets_in(
                &FetchedPartition { batches: whole.batches.slice(..length), ..whole.clone() },
                0
            )
            .1,
            2
        );
    }
    let mut damaged = whole.batches.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let damaged = FetchedPartition { batches: damaged.into(), ..whole };
    assert_eq!(offsets_in(&damaged, 0).1, 2);
    assert!(
        CommittedBatches::read(&damaged, Offset(2)).unwrap_err().message.contains("at offset 2")
    );
}

#[test]
fn an_absurd_offset_is_refused_before_any_allocation() {
    for (base, code) in
        [(1 << 50, ErrorCode::OffsetOutOfRange), (1 << 62, ErrorCode::RecordCorrupt)]
    {
        let far = fetched(&[SourceBatch::new(base..base + 1, 0)], &[], base + 1);
        assert_eq!(CommittedBatches::read(&far, Offset::ZERO).unwrap_err().code, code);
    }
}
