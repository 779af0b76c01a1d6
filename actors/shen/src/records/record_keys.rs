//! Checks that all records have keys, as compacted logs require. Compaction would keep a record
//! without a key for ever, and it could not tell one in a batch that it cannot read.

use bytes::Bytes;
use pyralog_model::{
    ApiError, BatchHeader, COMPACTED_BATCH_BYTES_MAX, COMPACTED_BATCH_RECORDS_MAX, ErrorCode,
    decode_raw_records,
};

/// Refuses batches with a record that has no key.
pub(super) fn check_keys(batches: &[(BatchHeader, Bytes)]) -> Result<(), ApiError> {
    batches.iter().try_for_each(|(header, batch)| {
        check_count(header)?;
        let unreadable = |error| refusal(&format!("the keys of a batch cannot be read: {error}"));
        let records =
            decode_raw_records(header, batch, COMPACTED_BATCH_BYTES_MAX).map_err(unreadable)?;
        for (index, record) in (0..).zip(records) {
            if record.map_err(unreadable)?.key.is_none() {
                return Err(without_key(index));
            }
        }
        Ok(())
    })
}

/// Like `check_keys`, if the index of the first record without a key is known already.
pub(super) fn check_keys_known(
    batches: &[(BatchHeader, Bytes)],
    first_without_key: Option<i32>,
) -> Result<(), ApiError> {
    batches.iter().try_for_each(|(header, _)| check_count(header))?;
    first_without_key.map_or(Ok(()), |index| Err(without_key(index)))
}

fn check_count(header: &BatchHeader) -> Result<(), ApiError> {
    let (count, most) = (header.records(), COMPACTED_BATCH_RECORDS_MAX);
    match count > most {
        true => Err(refusal(&format!("a batch has {count} records; at most {most} are allowed"))),
        false => Ok(()),
    }
}

fn without_key(index: i32) -> ApiError {
    refusal(&format!("record {index} of a batch has no key"))
}

fn refusal(what: &str) -> ApiError {
    ApiError::new(ErrorCode::KeyMissing, format!("the log is compacted, and {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{BatchBuilder, Compression, batch_crc, split_produced_batches};

    fn refusal(batch: Bytes) -> Option<String> {
        check_keys(&split_produced_batches(batch).unwrap()).err().map(|error| error.message)
    }

    #[test]
    fn a_record_without_a_key_is_refused() {
        for compression in [Compression::None, Compression::Zstd] {
            let mut builder = BatchBuilder::new();
            builder.push(1, Some(b""), Some(b"v"), &[]);
            builder.push(1, Some(b"k"), None, &[]);
            assert_eq!(refusal(builder.finish_compressed(compression).unwrap()), None);
            builder.push(1, Some(b"k"), Some(b"v"), &[]);
            builder.push(1, None, Some(b"v"), &[]);
            let refused = refusal(builder.finish_compressed(compression).unwrap()).unwrap();
            assert!(refused.contains("record 1 of a batch has no key"), "{refused}");
        }
    }

    #[test]
    fn an_unreadable_or_too_large_batch_is_refused() {
        let mut builder = BatchBuilder::new();
        builder.push(1, Some(b"k"), Some(b"v"), &[]);
        let batch = builder.finish().unwrap();
        let changed = |change: &dyn Fn(&mut [u8])| {
            let mut bytes = batch.to_vec();
            change(&mut bytes);
            let crc = batch_crc(&bytes);
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            refusal(bytes.into()).unwrap()
        };
        let unreadable = changed(&|bytes| bytes[22] |= 4);
        assert!(unreadable.contains("cannot be read"), "{unreadable}");
        let large = changed(&|bytes| {
            bytes[23..27].copy_from_slice(&i32::to_be_bytes(1 << 20));
            bytes[57..61].copy_from_slice(&i32::to_be_bytes((1 << 20) + 1));
        });
        assert!(large.contains("1048577 records"), "{large}");
    }
}
