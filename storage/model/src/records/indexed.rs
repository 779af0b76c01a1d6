//! A batch whose records can be found by their offsets, and copied to a smaller batch.

use super::builder::{put_varlong, varlong_bytes};
use super::values::{field, varlong};
use super::{BATCH_RECORDS_BYTES_MAX, Record, RecordIter, RecordsError, decode_records};
use crate::batch::{self, COMPRESSION_BITS, write_crc, write_length};
use crate::{BATCH_HEADER_BYTES, BatchHeader};
use bytes::Bytes;
use std::ops::Range;

/// A stored batch, its decompressed records, and their places.
#[derive(Debug)]
pub struct IndexedBatch {
    header: BatchHeader,
    stored: Bytes,
    records: Bytes,
    /// The offset delta of each record, and its start in `records`.
    index: Vec<(u32, u32)>,
}

/// The parts of an encoded record before and after its offset delta.
struct SplitRecord<'a> {
    before: &'a [u8],
    offset_delta: i64,
    after: &'a [u8],
}

impl IndexedBatch {
    /// Opens a verified batch. A control batch has no records.
    ///
    /// # Errors
    /// The records cannot be decompressed, or are malformed.
    pub fn new(header: BatchHeader, stored: Bytes) -> Result<IndexedBatch, RecordsError> {
        let records = decode_records(&header, &stored, BATCH_RECORDS_BYTES_MAX)?.rest;
        let (mut rest, mut index) = (&records[..], Vec::<(u32, u32)>::new());
        for at in 0..if header.is_control() { 0 } else { header.record_count } {
            let start = (records.len() - rest.len()) as u32;
            let written =
                split_record(&mut rest).ok_or(RecordsError::Short { index: at })?.offset_delta;
            let delta = if header.is_dense() { at.into() } else { written };
            let delta_min = index.last().map_or(0, |(last, _)| i64::from(*last) + 1);
            if !(delta_min..=header.last_offset_delta.into()).contains(&delta) {
                return Err(RecordsError::Malformed { index: at, what: "offset delta" });
            }
            index.push((delta as u32, start));
        }
        Ok(IndexedBatch { header, stored, records, index })
    }

    /// All its offsets, also those without a record.
    pub fn offsets(&self) -> Range<u64> {
        let base = self.header.base_offset.unsigned_abs();
        base..base + self.header.offset_count()
    }

    /// The first record at this offset or later: its position among the records, and its offset.
    pub fn find(&self, from: u64) -> Option<(usize, u64)> {
        let base = self.offsets().start;
        let position = self.index.partition_point(|(delta, _)| base + u64::from(*delta) < from);
        Some((position, base + u64::from(self.index.get(position)?.0)))
    }

    /// The record at a position.
    ///
    /// # Errors
    /// It is malformed.
    pub fn record(&self, position: usize) -> Result<Record, RecordsError> {
        let encoded = self.records.slice(self.place(position));
        RecordIter::new(&self.header, encoded, position as i32).record()
    }

    /// The uncompressed bytes of the record at a position.
    pub fn record_bytes(&self, position: usize) -> usize {
        self.place(position).len()
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.stored.len().max(self.records.len()) + size_of_val(&self.index[..])
    }

    /// A copy with the records at these ascending positions. It is compressed only if it has all records.
    pub fn cut(&self, positions: &[usize]) -> Vec<u8> {
        if positions.len() == self.index.len() {
            return self.stored.to_vec();
        }
        let bytes: usize = positions.iter().map(|it| self.record_bytes(*it)).sum();
        let mut cut = Vec::with_capacity(BATCH_HEADER_BYTES + bytes);
        cut.extend_from_slice(&self.stored[..BATCH_HEADER_BYTES]);
        for &position in positions {
            // Readers ignore the written deltas only while a batch has no gaps.
            let delta = i64::from(self.index[position].0);
            let record = split_record(&mut &self.records[self.place(position)])
                .expect("it was split before");
            put_varlong(
                &mut cut,
                (record.before.len() + varlong_bytes(delta) + record.after.len()) as i64,
            );
            cut.extend_from_slice(record.before);
            put_varlong(&mut cut, delta);
            cut.extend_from_slice(record.after);
        }
        write_length(&mut cut);
        let attributes = self.header.attributes & !COMPRESSION_BITS;
        cut[batch::field::ATTRIBUTES].copy_from_slice(&attributes.to_be_bytes());
        cut[batch::field::RECORD_COUNT].copy_from_slice(&(positions.len() as i32).to_be_bytes());
        write_crc(&mut cut);
        cut
    }

    fn place(&self, position: usize) -> Range<usize> {
        let end =
            self.index.get(position + 1).map_or(self.records.len(), |(_, start)| *start as usize);
        self.index[position].1 as usize..end
    }
}

fn split_record<'a>(records: &mut &'a [u8]) -> Option<SplitRecord<'a>> {
    let body = field(records)??;
    let mut rest = body.get(1..)?;
    varlong(&mut rest)?;
    let before = &body[..body.len() - rest.len()];
    Some(SplitRecord { before, offset_delta: varlong(&mut rest)?, after: rest })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Compression};

    fn open(batch: Bytes) -> IndexedBatch {
        IndexedBatch::new(BatchHeader::verify(&batch).unwrap(), batch).unwrap()
    }

    #[test]
    fn a_cut_has_the_chosen_records_at_their_offsets() {
        for compression in [Compression::None, Compression::Zstd] {
            let mut builder = BatchBuilder::new();
            (0..200).for_each(|it| {
                builder.push(it, None, Some(it.to_string().as_bytes()), &[("a", None)])
            });
            let whole = open(builder.finish_compressed(compression).unwrap());
            let cut = open(whole.cut(&[3, 150]).into());
            assert_eq!(
                [0, 4, 151].map(|from| cut.find(from)),
                [Some((0, 3)), Some((1, 150)), None]
            );
            assert_eq!([cut.record(0), cut.record(1)], [whole.record(3), whole.record(150)]);
            assert_eq!(cut.record(1).unwrap().value.unwrap(), "150");
            assert_eq!(whole.cut(&Vec::from_iter(0..200)), whole.stored);
        }
    }
}
