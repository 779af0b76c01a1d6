//! Manifests and their lists, in Avro.

use super::avro_file::{AvroRows, record};
use super::metadata::table_schema;
use super::{IcebergDataFile, IcebergTable, SnapshotId};
use crate::ColumnMetrics;
use pyralog_model::Schema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The content of files that have rows, not deletions.
const DATA: u64 = 0;

/// Some files of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) path: String,
    /// `None` until it is encoded.
    pub(super) bytes: Option<u64>,
    pub(super) written_by: SnapshotId,
    /// It lists the files that its snapshot has removed.
    pub(super) is_removal: bool,
    pub(super) entries: Vec<ManifestEntry>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestEntry {
    pub(super) file: IcebergDataFile,
    pub(super) added_by: SnapshotId,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EntryStatus {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

impl Manifest {
    pub(super) fn encode(
        &self,
        location: &str,
        schema: &Schema,
        metrics: &BTreeMap<IcebergDataFile, Vec<ColumnMetrics>>,
    ) -> Vec<u8> {
        let mut rows = AvroRows::default();
        for (ManifestEntry { file, added_by }, status) in self.listed() {
            let snapshot = if self.is_removal { self.written_by } else { *added_by };
            rows.row().long(status as u64).some().long(snapshot.random);
            rows.some().long(added_by.sequence).some().long(added_by.sequence);
            rows.long(DATA).bytes(format!("{location}/{}", file.path())).bytes("PARQUET");
            rows.long(file.name.rows).long(file.bytes);
            write_metrics(&mut rows, file, metrics.get(file).map_or(&[], Vec::as_slice));
        }
        rows.into_file(
            &entry_type(),
            self.written_by.random,
            &[
                ("schema", &table_schema(schema).to_string()),
                ("schema-id", &schema.version.to_string()),
                ("partition-spec", "[]"),
                ("partition-spec-id", "0"),
                ("format-version", "2"),
                ("content", "data"),
            ],
        )
    }

    /// Readers do not see the files without rows.
    fn listed(&self) -> impl Iterator<Item = (&ManifestEntry, EntryStatus)> {
        self.entries.iter().filter(|entry| entry.file.name.rows > 0).map(|entry| {
            match (self.is_removal, entry.added_by == self.written_by) {
                (true, _) => (entry, EntryStatus::Deleted),
                (false, true) => (entry, EntryStatus::Added),
                (false, false) => (entry, EntryStatus::Existing),
            }
        })
    }
}

pub(super) fn encode_list(table: &IcebergTable, snapshot: SnapshotId) -> Vec<u8> {
    const FIELDS: [(u32, &str, &str); 13] = [
        (500, "manifest_path", "string"),
        (501, "manifest_length", "long"),
        (502, "partition_spec_id", "int"),
        (517, "content", "int"),
        (515, "sequence_number", "long"),
        (516, "min_sequence_number", "long"),
        (503, "added_snapshot_id", "long"),
        (504, "added_files_count", "int"),
        (505, "existing_files_count", "int"),
        (506, "deleted_files_count", "int"),
        (512, "added_rows_count", "long"),
        (513, "existing_rows_count", "long"),
        (514, "deleted_rows_count", "long"),
    ];
    let mut rows = AvroRows::default();
    for manifest in &table.manifests {
        let SnapshotId { random, sequence } = manifest.written_by;
        let oldest =
            manifest.entries.iter().map(|it| it.added_by.sequence).fold(sequence, u64::min);
        rows.row().bytes(format!("{}/{}", table.location, manifest.path));
        rows.long(manifest.bytes.expect("manifests are encoded before their list")).long(0);
        rows.long(DATA).long(sequence).long(oldest).long(random);
        for count in [|_| 1, |rows: u64| rows] {
            for status in [EntryStatus::Added, EntryStatus::Existing, EntryStatus::Deleted] {
                let entries = manifest.listed().filter(|(_, found)| *found == status);
                rows.long(entries.map(|(entry, _)| count(entry.file.name.rows)).sum());
            }
        }
        // No partition fields. Spark's table of manifests fails without this list.
        rows.some().long(0);
    }
    let summary = record("r508", [(509, "contains_null", json!("boolean"))]);
    let partitions = (
        507,
        "partitions",
        json!(["null", {"type": "array", "items": summary, "element-id": 508}]),
    );
    let fields = FIELDS.map(|(id, name, kind)| (id, name, json!(kind)));
    let kind = record("manifest_file", fields.into_iter().chain([partitions]));
    rows.into_file(&kind, snapshot.random, &[("format-version", "2")])
}

fn write_metrics(rows: &mut AvroRows, file: &IcebergDataFile, columns: &[ColumnMetrics]) {
    let counts = |it: &ColumnMetrics| [Some(it.bytes), Some(file.name.rows), it.nulls, it.nans];
    for kind in 0..4 {
        let known = columns.iter().filter_map(|it| Some((it.field_id, counts(it)[kind]?)));
        rows.some().map(known.collect(), AvroRows::long);
    }
    for side in 0..2 {
        let known = columns.iter().filter_map(|it| Some((it.field_id, &it.bounds.as_ref()?[side])));
        rows.some().map(known.collect(), AvroRows::bytes);
    }
}

fn entry_type() -> Value {
    let optional = || json!(["null", "long"]);
    let map = |key: u32, value: &str| {
        let fields = [(key, "key", json!("int")), (key + 1, "value", json!(value))];
        let entry = record(&format!("k{key}_v{}", key + 1), fields);
        json!(["null", {"type": "array", "logicalType": "map", "items": entry}])
    };
    let data_file = [
        (134, "content", json!("int")),
        (100, "file_path", json!("string")),
        (101, "file_format", json!("string")),
        (102, "partition", record("r102", [])),
        (103, "record_count", json!("long")),
        (104, "file_size_in_bytes", json!("long")),
        (108, "column_sizes", map(117, "long")),
        (109, "value_counts", map(119, "long")),
        (110, "null_value_counts", map(121, "long")),
        (137, "nan_value_counts", map(138, "long")),
        (125, "lower_bounds", map(126, "bytes")),
        (128, "upper_bounds", map(129, "bytes")),
    ];
    let entry = [
        (0, "status", json!("int")),
        (1, "snapshot_id", optional()),
        (3, "sequence_number", optional()),
        (4, "file_sequence_number", optional()),
        (2, "data_file", record("r2", data_file)),
    ];
    record("manifest_entry", entry)
}
