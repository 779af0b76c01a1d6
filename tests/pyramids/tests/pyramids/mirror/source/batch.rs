//! A batch of the source, in Kafka's format 2. The product's builder writes no markers and no sparse batches.

use bytes::BufMut;
use pyralog_model::{Record, batch_crc};
use std::ops::Range;

const TRANSACTIONAL: i16 = 16;
const CONTROL: i16 = 32;
const LENGTH_FIELD: Range<usize> = 8..12;
const CRC_FIELD: Range<usize> = 17..21;

/// Its outcome is chosen when it begins, so a marker that is lost and written again does not change it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceTransaction {
    pub producer: i64,
    pub first_offset: u64,
    pub commits: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceBatchKind {
    Plain,
    Part(SourceTransaction),
    Marker(SourceTransaction),
}

#[derive(Debug, Clone)]
pub struct SourceBatch {
    pub offsets: Range<u64>,
    pub epoch: i32,
    pub kind: SourceBatchKind,
    /// A sparse batch has fewer records than offsets.
    pub records: Vec<Record>,
}

impl SourceBatch {
    /// True if readers must get its records once they are stable.
    pub fn is_visible(&self) -> bool {
        match self.kind {
            SourceBatchKind::Plain => true,
            SourceBatchKind::Part(transaction) => transaction.commits,
            SourceBatchKind::Marker(_) => false,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let (attributes, producer) = match self.kind {
            SourceBatchKind::Plain => (0, -1),
            SourceBatchKind::Part(it) => (TRANSACTIONAL, it.producer),
            SourceBatchKind::Marker(it) => (TRANSACTIONAL | CONTROL, it.producer),
        };
        let times = || self.records.iter().map(|record| record.timestamp);
        let (first_ms, mut batch) = (times().next().unwrap_or(-1), Vec::new());
        batch.put_u64(self.offsets.start);
        batch.put_u32(0); // the length
        batch.put_i32(self.epoch);
        batch.put_u8(2);
        batch.put_u32(0); // the checksum
        batch.put_i16(attributes);
        batch.put_u32((self.offsets.end - self.offsets.start - 1) as u32);
        batch.put_i64(first_ms);
        batch.put_i64(times().max().unwrap_or(-1));
        batch.put_i64(producer);
        batch.put_i16(producer.min(0) as i16); // the producer's epoch
        batch.put_i32(producer.min(0) as i32); // the sequence
        batch.put_u32(self.records.len() as u32);
        for record in &self.records {
            put_field(&mut batch, Some(&encode_record(record, first_ms)));
        }
        let (length, crc) = ((batch.len() - LENGTH_FIELD.end) as u32, batch_crc(&batch));
        batch[LENGTH_FIELD].copy_from_slice(&length.to_be_bytes());
        batch[CRC_FIELD].copy_from_slice(&crc.to_be_bytes());
        batch
    }
}

fn encode_record(record: &Record, first_ms: i64) -> Vec<u8> {
    let mut bytes = vec![0];
    put_varint(&mut bytes, record.timestamp - first_ms);
    put_varint(&mut bytes, record.offset_delta.into());
    put_field(&mut bytes, record.key.as_deref());
    put_field(&mut bytes, record.value.as_deref());
    put_varint(&mut bytes, record.headers.len() as i64);
    for header in &record.headers {
        put_field(&mut bytes, Some(header.key.as_bytes()));
        put_field(&mut bytes, header.value.as_deref());
    }
    bytes
}

fn put_field(bytes: &mut Vec<u8>, field: Option<&[u8]>) {
    put_varint(bytes, field.map_or(-1, |field| field.len() as i64));
    bytes.put_slice(field.unwrap_or_default());
}

fn put_varint(bytes: &mut Vec<u8>, number: i64) {
    let mut rest = (number << 1 ^ number >> 63) as u64;
    while rest >= 128 {
        bytes.push(rest as u8 | 128);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}
