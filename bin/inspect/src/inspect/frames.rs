//! Frames and their records, which segments and the WAL have in common.

use super::arguments::InspectArguments;
use super::field_value::{FieldList, FieldValue};
use crate::offline::store_of;
use bytes::Bytes;
use pyralog_api::JsonBytes;
use pyralog_log::{FrameHeader, FrameKind};
use pyralog_model::{BatchHeader, Record, ScarabId, StoreId, decode_records};
use serde_json::{Value, json};
use std::path::Path;

/// Maximum size of a decompressed batch.
const BATCH_BYTES_MAX: usize = 256 << 20;

/// Decodes the records of a batch. `base` is the offset of the first record and `scarab` its
/// Scarab id, or 0 without ids. If a record cannot be decoded, the records before it and an error
/// are returned.
pub(super) fn rows(
    base: u64,
    scarab: u64,
    header: &BatchHeader,
    batch: &Bytes,
) -> (Vec<FieldList>, Option<String>) {
    let records = match decode_records(header, batch, BATCH_BYTES_MAX) {
        Ok(records) => records,
        Err(error) => return (Vec::new(), Some(error.to_string())),
    };
    let mut rows = Vec::new();
    for record in records {
        match record {
            Ok(record) => rows.push(row(base, scarab, &record)),
            Err(error) => return (rows, Some(error.to_string())),
        }
    }
    (rows, None)
}

/// Converts rows to one JSON value.
pub(super) fn value(rows: &[FieldList]) -> Value {
    serde_json::to_value(rows).unwrap_or_default()
}

fn row(base: u64, scarab: u64, record: &Record) -> FieldList {
    let delta = u64::try_from(record.offset_delta).unwrap_or_default();
    let id = if scarab == 0 { 0 } else { ScarabId(scarab).nth(delta).0 };
    let headers: Vec<Value> = record
        .headers
        .iter()
        .map(|header| json!({ "key": header.key, "value": plain(header.value.as_ref()) }))
        .collect();
    let headers = if headers.is_empty() { Value::Null } else { Value::Array(headers) };
    FieldList::default()
        .with("offset", base + delta)
        .with("time", FieldValue::time(record.timestamp))
        .with("scarab", FieldValue::null_if(id, 0))
        .with("key", bytes(record.key.as_ref()))
        .with("value", bytes(record.value.as_ref()))
        .with("headers", headers)
}

/// Converts UTF-8 to a string, other bytes to base64, and `None` to null.
fn plain(bytes: Option<&Bytes>) -> Value {
    let text = bytes.map(|bytes| JsonBytes::from_bytes(bytes));
    text.map_or(Value::Null, |text| serde_json::to_value(text).unwrap_or_default())
}

fn bytes(bytes: Option<&Bytes>) -> FieldValue {
    let value = plain(bytes);
    let text = match &value {
        Value::Null => "-".to_owned(),
        // Escape newlines, so that each row stays on one line.
        Value::String(text) => text.escape_debug().to_string(),
        other => format!("base64:{}", other["base64"].as_str().unwrap_or_default()),
    };
    FieldValue { value, text: Some(text) }
}

/// The fields of a frame header and its batch header. They are the same in a segment and in the
/// WAL.
pub(super) fn frame_fields(header: &FrameHeader, batch: &Bytes) -> FieldList {
    let parsed = BatchHeader::parse(batch).ok();
    let kind = match header.kind {
        FrameKind::Append => "append",
        FrameKind::Truncate => "truncate",
    };
    let codec = parsed.and_then(|parsed| parsed.compression().ok());
    let codec = codec.map(|codec| format!("{codec:?}").to_lowercase());
    let time =
        parsed.map_or_else(|| FieldValue::new(Value::Null), |p| FieldValue::time(p.max_timestamp));
    let epoch = parsed.map_or(-1, |parsed| parsed.producer_epoch);
    // Compaction removes records from a batch without changing its offsets.
    let records = parsed.map_or(0, |parsed| parsed.records());
    FieldList::default()
        .with("bytes", header.frame_bytes())
        .with("kind", FieldValue::json_only(kind))
        .with("lsn", header.lsn.0)
        .with("epoch", header.epoch.0)
        .with("offset", header.base_offset.0)
        .with("offsets", FieldValue::json_only(header.offset_count))
        .with("records", records)
        .with("session", FieldValue::null_if(header.producer_id, -1))
        .with("producer_epoch", FieldValue { text: None, ..FieldValue::null_if(epoch, -1) })
        .with("sequence", FieldValue::null_if(header.base_sequence, -1))
        .with("codec", codec)
        .with("base_time", FieldValue::json_only(parsed.map(|parsed| parsed.base_timestamp)))
        .with("time", time)
        .with("scarab", FieldValue { text: None, ..FieldValue::null_if(header.scarab_base, 0) })
        .with("synced_before", FieldValue::json_only(header.synced_before))
        .with("crc", FieldValue::json_only(parsed.map(|parsed| format!("{:08x}", parsed.crc))))
}

/// The store id for verifying checksums: from the command line, from the file, or if the header is
/// damaged from the data directory.
pub(super) fn expected_store(
    path: &Path,
    arguments: &InspectArguments,
    found: StoreId,
    is_damaged: bool,
) -> StoreId {
    let elsewhere = || is_damaged.then(|| store_of(path)).flatten();
    arguments.store.or_else(elsewhere).unwrap_or(found)
}
