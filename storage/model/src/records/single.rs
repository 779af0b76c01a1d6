//! Searches a batch for one record, without decoding the others.

use super::{RecordIter, RecordsError, decode_records};
use crate::{BATCH_HEADER_BYTES, BatchHeader, Compression, Record};
use bytes::Bytes;

/// −1 as a varint.
const NULL_LENGTH: u8 = 1;

/// Returns the first record whose offset delta is at least `offset_delta`. The record does not
/// share memory with `batch`. Decompresses at most `bytes_max` bytes. In an uncompressed batch
/// without gaps, the records before it are skipped without decoding.
pub fn find_record(
    header: &BatchHeader,
    batch: &[u8],
    offset_delta: i32,
    bytes_max: usize,
) -> Result<Option<Record>, RecordsError> {
    if header.compression() == Ok(Compression::None)
        && header.is_dense()
        && let Some(record) = record_in_place(header, batch, offset_delta)
    {
        return Ok(Some(record));
    }
    let mut records = decode_records(header, &Bytes::copy_from_slice(batch), bytes_max)?;
    let matches = |record: &Record| record.offset_delta >= offset_delta;
    records.find(|record| record.as_ref().map_or(true, matches)).transpose()
}

/// False only for an uncompressed batch that has records, none of which has a key.
pub fn may_have_keys(header: &BatchHeader, batch: &[u8]) -> bool {
    let lacks_keys = || {
        let mut rest = batch.get(BATCH_HEADER_BYTES..header.batch_bytes)?;
        for _ in 0..header.records() {
            let record;
            (record, rest) = split_record(rest)?;
            // The length, the attributes and the two deltas precede the length of the key.
            let deltas = after_varint(record)?.get(1..)?;
            after_varint(after_varint(deltas)?)?
                .first()
                .filter(|length| **length == NULL_LENGTH)?;
        }
        Some(())
    };
    header.compression() != Ok(Compression::None) || header.records() == 0 || lacks_keys().is_none()
}

fn after_varint(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(bytes.iter().position(|byte| *byte < 0x80)? + 1..)
}

/// Returns the record with this index of an uncompressed batch without gaps.
fn record_in_place(header: &BatchHeader, batch: &[u8], index: i32) -> Option<Record> {
    let mut rest = batch.get(BATCH_HEADER_BYTES..header.batch_bytes)?;
    for _ in 0..index {
        rest = split_record(rest)?.1;
    }
    let single = Bytes::copy_from_slice(split_record(rest)?.0);
    RecordIter::new(header, single, index).next()?.ok()
}

/// Splits `bytes` after the first record, which includes its length field.
fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (mut raw, mut at) = (0_u64, 0);
    loop {
        let byte = *bytes.get(at)?;
        raw |= u64::from(byte & 0x7f) << (7 * at);
        at += 1;
        if byte < 0x80 {
            break;
        }
        // Lengths have at most 32 bits.
        if at == 5 {
            return None;
        }
    }
    // In zigzag encoding, odd numbers are negative.
    let length = usize::try_from(raw >> 1).ok().filter(|_| raw & 1 == 0)?;
    bytes.split_at_checked(at.checked_add(length)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BatchBuilder;

    #[test]
    fn a_key_is_noticed_in_each_record() {
        let has_keys = |keyed: Option<(i64, &[u8])>| {
            let mut builder = BatchBuilder::new();
            for at in 0..200 {
                let key = keyed.filter(|(keyed, _)| *keyed == at).map(|(_, key)| key);
                builder.push(at * 1_000, key, Some(&vec![1; at as usize]), &[]);
            }
            let batch = builder.finish().unwrap();
            may_have_keys(&BatchHeader::verify(&batch).unwrap(), &batch)
        };
        assert!(!has_keys(None));
        assert!((0..200).all(|at| has_keys(Some((at, b"key"))) && has_keys(Some((at, b"")))));
    }
}
