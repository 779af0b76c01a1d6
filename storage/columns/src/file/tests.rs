//! A file returns the rows that were written, or an error.

use super::*;
use crate::{BatchRecordFields, QueryWarnings, RowDecoder, SchemaRegistry, table_schema};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use bytes::Bytes;
use pyralog_model::{LeaderEpoch, Record, RecordHeader, ScarabId, Schema};
use std::sync::Arc;

fn schema() -> Schema {
    "b BOOLEAN, s SMALLINT, r REAL, t TEXT, d DATE, at TIMESTAMP, z TIMESTAMPTZ, m DECIMAL(30, 2)"
        .parse()
        .unwrap()
}

/// Every third offset has no row.
fn rows(offsets: Range<u64>, projection: &[usize]) -> RecordBatch {
    let columns = Arc::new(table_schema(Some(&schema())).project(projection).unwrap());
    let mut decoder =
        RowDecoder::new(columns, projection, Some(&schema()), 1_000, SchemaRegistry::default());
    for n in offsets.filter(|n| n % 3 != 2) {
        let time = "\"2013-01-31T05:00:00.000001\"";
        let value = format!(
            r#"{{"b":true,"s":-{n},"r":"NaN","t":"é{n}","d":"1900-01-01","at":{time},"z":{time},"m":{n}.25}}"#
        );
        let record = Record {
            offset_delta: 0,
            timestamp: n as i64 - 1,
            key: (n % 2 == 0).then(|| Bytes::from_static(&[0xff])),
            value: (n % 5 != 0).then(|| value.into()),
            headers: vec![RecordHeader { key: "h".into(), value: None }; n as usize % 4],
        };
        let scarab_id = Some(ScarabId(u64::MAX - n));
        decoder
            .push(
                &BatchRecordFields { partition: 2, offset: n as i64, epoch: 1, scarab_id },
                &record,
            )
            .unwrap();
    }
    decoder.finish().unwrap()
}

fn write() -> (ColumnFileName, Bytes) {
    let mut writer = ColumnFileWriter::new(&schema(), 6, QueryWarnings::default()).unwrap();
    for offsets in [0..5, 5..12, 12..18] {
        writer.push(&rows(offsets, &stored_columns(&schema()))).unwrap();
    }
    let ((bytes, checksum), fingerprint) = (
        writer.finish(&Default::default()).unwrap(),
        columns_fingerprint(&schema(), &Default::default(), None),
    );
    let name = ColumnFileName {
        from: 0,
        to: 18,
        rows: 12,
        epoch: LeaderEpoch(1),
        fingerprint,
        checksum,
        is_full: false,
    };
    (name, bytes.into())
}

fn check(
    name: &ColumnFileName,
    file: &Bytes,
    offsets: Range<u64>,
    projection: &[usize],
) -> Result<(), ApiError> {
    let (footer, mut batches) = (ColumnFileFooter::parse(name, file)?, Vec::new());
    let expected = rows(offsets.clone(), projection);
    for (group, all) in footer.group_offsets().enumerate() {
        let wanted = all.start.max(offsets.start)..all.end.min(offsets.end);
        if !wanted.is_empty() {
            let read = footer.read(group, wanted, projection, expected.schema()).unwrap();
            let parts = read
                .byte_ranges()
                .into_iter()
                .map(|it| file.slice(it.start as usize..it.end as usize));
            batches.extend(read.decode(parts.collect(), 3)?.map(Result::unwrap));
        }
    }
    assert_eq!(concat_batches(&expected.schema(), &batches).unwrap(), expected, "{offsets:?}");
    Ok(())
}

#[test]
fn each_range_and_projection_has_the_written_rows() {
    let (name, file) = write();
    for offsets in (0..18).flat_map(|from| (from..=18).map(move |to| from..to)) {
        for projection in [stored_columns(&schema()), vec![11, 1, 9], Vec::new()] {
            check(&name, &file, offsets.clone(), &projection).unwrap();
        }
    }
}

#[test]
fn the_metrics_cover_all_row_groups() {
    let (name, file) = write();
    let footer = ColumnFileFooter::parse(&name, &file).unwrap();
    assert!(!footer.has_float_statistics());
    let all = footer.metrics();
    let of = |id| all.iter().find(|column| column.field_id == id).unwrap().clone();
    assert_eq!(of(102).bounds, Some([-16_i32, -1].map(|it| it.to_le_bytes().to_vec())));
    assert_eq!((of(103).nulls, of(103).nans, of(103).bounds), (Some(3), Some(9), None));
    assert_eq!(of(104).bounds, Some(["é1", "é9"].map(Vec::from)));
    assert_eq!(of(108).bounds, Some([vec![125], 1_625_i16.to_be_bytes().to_vec()]));
}

#[test]
fn each_changed_byte_is_found() {
    let (name, file) = write();
    // No reader looks at the magic bytes at the start.
    for position in (4..file.len()).step_by(3) {
        let mut changed = file.to_vec();
        changed[position] ^= 0x10;
        assert!(ColumnFileFooter::verify(&name, &changed).is_err(), "byte {position}");
        assert!(
            check(&name, &changed.into(), 0..18, &stored_columns(&schema())).is_err(),
            "byte {position}"
        );
    }
}

#[test]
fn the_fixture_of_version_1_is_read() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/v1");
    let entry = std::fs::read_dir(folder).unwrap().next().unwrap().unwrap();
    let name = ColumnFileName::parse(entry.file_name().to_str().unwrap()).unwrap();
    assert_eq!(name.fingerprint, columns_fingerprint(&schema(), &Default::default(), None));
    check(&name, &std::fs::read(entry.path()).unwrap().into(), 0..18, &stored_columns(&schema()))
        .unwrap();
}
