//! Tests that valid batches pass, and that every batch that passes can be decoded.

use super::*;
use crate::{BatchBuilder, batch_crc, decode_records};
use bytes::Bytes;
use proptest::prelude::*;

const ALL: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// Record `place` of a batch, with the key `k` and the value `v`.
fn plain(place: u8) -> Vec<u8> {
    vec![16, 0, 0, 2 * place, 2, b'k', 2, b'v', 0]
}

/// An uncompressed batch with these encoded records.
fn batch(count: i32, records: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(1_000, None, None, &[]);
    let mut bytes = builder.finish().unwrap()[..BATCH_HEADER_BYTES].to_vec();
    bytes.extend_from_slice(records);
    let length = (bytes.len() - 12) as i32;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    let crc = batch_crc(&bytes);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

fn check(batch: &Bytes) -> Result<RecordsSummary, RecordsError> {
    validate_records(&BatchHeader::verify(batch).unwrap(), batch, 1 << 20)
}

#[test]
fn each_error_is_reported() {
    let facts = RecordsSummary {
        max_timestamp: 1_000,
        min_timestamp: Some(1_000),
        first_without_key: None,
    };
    assert_eq!(check(&batch(2, &[plain(0), plain(1)].concat())), Ok(facts));

    let short = |index| RecordsError::Short { index };
    let malformed = |index, what| RecordsError::Malformed { index, what };
    let cases: [(i32, Vec<u8>, RecordsError); 16] = [
        // Counts.
        (2, plain(0), short(1)),
        (1, [plain(0), plain(1)].concat(), RecordsError::Trailing { records: 1 }),
        (1, [plain(0), vec![0]].concat(), RecordsError::Trailing { records: 1 }),
        // Repeated offset deltas, a first one that is not 0, and a negative one.
        (2, [plain(0), plain(0)].concat(), malformed(1, "offset delta")),
        (1, plain(1), malformed(0, "offset delta")),
        (1, vec![16, 0, 0, 1, 2, b'k', 2, b'v', 0], malformed(0, "offset delta")),
        // Records that are longer or shorter than their length says.
        (1, vec![18, 0, 0, 0, 2, b'k', 2, b'v', 0, 0], malformed(0, "record length")),
        (1, vec![14, 0, 0, 0, 2, b'k', 2, b'v', 0], malformed(0, "record length")),
        (1, vec![1], malformed(0, "record length")),
        (1, vec![3], malformed(0, "record length")),
        // Fields that exceed their record.
        (1, vec![16, 0, 0, 0, 40, b'k', 2, b'v', 0], short(0)),
        (1, vec![16, 0, 0, 0, 3, b'k', 2, b'v', 0], malformed(0, "key length")),
        (1, vec![16, 0, 0, 0, 2, b'k', 5, b'v', 0], malformed(0, "value length")),
        (1, vec![16, 0, 0, 0, 2, b'k', 2, b'v', 1], malformed(0, "header count")),
        (1, vec![20, 0, 0, 0, 2, b'k', 2, b'v', 2, 1, 1], malformed(0, "header key")),
        (1, vec![0xff; 20], malformed(0, "a number of more than ten bytes")),
    ];
    for (count, records, fault) in cases {
        assert_eq!(check(&batch(count, &records)), Err(fault), "{records:?}");
    }
}

#[test]
fn wrong_lengths_allocate_nothing() {
    // A record of 2 GiB, a key of 2 GiB, and as many headers.
    let huge = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    assert_eq!(
        check(&batch(1, &[&huge[..], &[0]].concat())),
        Err(RecordsError::Short { index: 0 })
    );
    let key = [&[20, 0, 0, 0][..], &huge, &[0; 3]].concat();
    assert_eq!(check(&batch(1, &key)), Err(RecordsError::Short { index: 0 }));
    let headers = [&[20, 0, 0, 0, 1, 1][..], &huge].concat();
    assert_eq!(check(&batch(1, &headers)), Err(RecordsError::Short { index: 0 }));
    assert_eq!(check(&batch(i32::MAX, &plain(0))), Err(RecordsError::Short { index: 1 }));
}

#[test]
fn decompressed_size_is_limited() {
    let value = vec![0; 1 << 20];
    for compression in ALL.into_iter().filter(|kind| *kind != Compression::None) {
        let mut builder = BatchBuilder::new();
        builder.push(5, None, Some(&value), &[]);
        let bytes = builder.bytes() - BATCH_HEADER_BYTES;
        let batch = builder.finish_compressed(compression).unwrap();
        let header = BatchHeader::verify(&batch).unwrap();
        let facts =
            RecordsSummary { max_timestamp: 5, min_timestamp: Some(5), first_without_key: Some(0) };
        assert_eq!(validate_records(&header, &batch, bytes), Ok(facts), "{compression:?}");
        let refused = CompressionError::TooLarge { bytes_max: bytes - 1 };
        assert_eq!(validate_records(&header, &batch, bytes - 1), Err(refused.into()));
    }
}

#[test]
fn bytes_that_do_not_decompress_are_refused() {
    for kind in 1..=4 {
        let mut bytes = batch(1, &plain(0)).to_vec();
        bytes[22] = kind;
        let crc = batch_crc(&bytes);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        let checked = check(&bytes.into());
        assert!(matches!(checked, Err(RecordsError::Compression(_))), "{kind}: {checked:?}");
    }
}

proptest! {
    #[test]
    fn batches_from_the_builder_are_valid(
        records in proptest::collection::vec(
            (any::<i64>(), proptest::option::of(0_usize..200), proptest::option::of(0_usize..70_000)),
            1..20,
        ),
        compression in proptest::sample::select(&ALL),
    ) {
        let mut builder = BatchBuilder::new();
        for (time, key, value) in &records {
            let (key, value) = (key.map(|len| vec![7; len]), value.map(|len| vec![9; len]));
            let headers = [("name", key.as_deref()), ("", None)];
            builder.push(*time, key.as_deref(), value.as_deref(), &headers);
        }
        let batch = builder.finish_compressed(compression).unwrap();
        let header = BatchHeader::verify(&batch).unwrap();
        let facts = RecordsSummary {
            max_timestamp: records.iter().map(|record| record.0).max().unwrap(),
            min_timestamp: records.iter().map(|record| record.0).filter(|time| *time != -1).min(),
            first_without_key: records.iter().position(|record| record.1.is_none()).map(|at| at as i32),
        };
        prop_assert_eq!(validate_records(&header, &batch, BATCH_RECORDS_BYTES_MAX), Ok(facts));
        prop_assert_eq!(header.max_timestamp, facts.max_timestamp);
    }

    #[test]
    fn valid_batches_can_be_decoded(
        changes in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 1..4),
        count in 1_i32..5,
    ) {
        let mut records: Vec<u8> = (0..3).flat_map(plain).collect();
        for (at, byte) in changes {
            let at = at.index(records.len());
            records[at] = byte;
        }
        let batch = batch(count, &records);
        let header = BatchHeader::verify(&batch).unwrap();
        let read: Result<Vec<_>, _> = decode_records(&header, &batch, 0).unwrap().collect();
        if check(&batch).is_ok() {
            prop_assert_eq!(read.map(|records| records.len()), Ok(count as usize));
        }
    }
}
