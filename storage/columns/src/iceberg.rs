//! The metadata that makes column files an Iceberg table of format 2.
//!
//! Each version has one schema and one snapshot, which lists all files. There is no partition spec.

mod avro_file;

use crate::ColumnFileName;
use crate::file::stored_schema;
use arrow::datatypes::{DataType, Field, Fields};
use avro_file::{AvroRows, record};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use pyralog_model::Schema;
use serde_json::{Value, json};

/// The status of a file that its snapshot has added.
const ADDED: u64 = 1;
/// The content of files that have rows, not deletions.
const DATA: u64 = 0;
const PARTITION_FIELD: u64 = 1;
const OFFSET_FIELD: u64 = 2;

/// One version of a table.
#[derive(Debug)]
pub struct IcebergSnapshot<'a> {
    /// The URL of the table's folder.
    pub location: &'a str,
    /// The id of the table.
    pub uuid: u128,
    /// The number of the version.
    pub version: u64,
    /// A random number below 2⁶³. It keeps the files of two writers apart.
    pub id: u64,
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// The columns of the log.
    pub schema: &'a Schema,
    /// All files of the table.
    pub files: &'a [IcebergDataFile],
}

/// A column file in the folder of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IcebergDataFile {
    /// The partition of the log.
    pub partition: u32,
    /// Its name.
    pub name: ColumnFileName,
    /// Its size.
    pub bytes: u64,
}

impl IcebergDataFile {
    /// The folder of a partition's files, below that of the table.
    pub fn folder(partition: u32) -> String {
        format!("data/{partition}")
    }

    /// The path below the folder of the table.
    pub fn path(&self) -> String {
        format!("{}/{}", IcebergDataFile::folder(self.partition), self.name)
    }
}

impl IcebergSnapshot<'_> {
    /// The path of the file with the number of the current version.
    pub const HINT: &'static str = "metadata/version-hint.text";

    /// The version whose table metadata has this path.
    pub fn version_of(path: &str) -> Option<u64> {
        path.strip_prefix("metadata/v")?.strip_suffix(".metadata.json")?.parse().ok()
    }

    /// Paths and contents of the manifest, the manifest list and the table metadata. Write them in this order.
    pub fn encode(&self) -> [(String, Vec<u8>); 3] {
        let IcebergSnapshot { version, id, location, .. } = self;
        let [manifest_path, list_path] =
            ["manifest", "list"].map(|kind| format!("metadata/{version}-{id:016x}-{kind}.avro"));
        let manifest = self.manifest();
        let list = self.manifest_list(&format!("{location}/{manifest_path}"), manifest.len());
        let metadata = self.table_metadata(&format!("{location}/{list_path}")).to_string();
        [
            (manifest_path, manifest),
            (list_path, list),
            (format!("metadata/v{version}.metadata.json"), metadata.into()),
        ]
    }

    fn manifest(&self) -> Vec<u8> {
        let optional = || json!(["null", "long"]);
        let bounds = |key: u32| {
            let entry = record(
                &format!("k{key}_v{}", key + 1),
                [(key, "key", json!("int")), (key + 1, "value", json!("bytes"))],
            );
            json!(["null", {"type": "array", "logicalType": "map", "items": entry}])
        };
        let data_file = record(
            "r2",
            [
                (134, "content", json!("int")),
                (100, "file_path", json!("string")),
                (101, "file_format", json!("string")),
                (102, "partition", record("r102", [])),
                (103, "record_count", json!("long")),
                (104, "file_size_in_bytes", json!("long")),
                (125, "lower_bounds", bounds(126)),
                (128, "upper_bounds", bounds(129)),
            ],
        );
        let entry = record(
            "manifest_entry",
            [
                (0, "status", json!("int")),
                (1, "snapshot_id", optional()),
                (3, "sequence_number", optional()),
                (4, "file_sequence_number", optional()),
                (2, "data_file", data_file),
            ],
        );
        let mut rows = AvroRows::default();
        for file in self.files {
            rows.row()
                .long(ADDED)
                .some()
                .long(self.id)
                .some()
                .long(self.version)
                .some()
                .long(self.version);
            rows.long(DATA).bytes(format!("{}/{}", self.location, file.path())).bytes("PARQUET");
            rows.long(file.name.rows).long(file.bytes);
            for offset in [file.name.from, file.name.to - 1] {
                // A block of two entries, and the end of the array.
                rows.some().long(2).long(PARTITION_FIELD).bytes(file.partition.to_le_bytes());
                rows.long(OFFSET_FIELD).bytes(offset.to_le_bytes()).long(0);
            }
        }
        rows.into_file(
            &entry,
            self.id,
            &[
                ("schema", &self.table_schema().to_string()),
                ("schema-id", &self.schema.version.to_string()),
                ("partition-spec", "[]"),
                ("partition-spec-id", "0"),
                ("format-version", "2"),
                ("content", "data"),
            ],
        )
    }

    fn manifest_list(&self, manifest_url: &str, manifest_bytes: usize) -> Vec<u8> {
        let numbers = [
            (501, "manifest_length", "long", manifest_bytes as u64),
            (502, "partition_spec_id", "int", 0),
            (517, "content", "int", DATA),
            (515, "sequence_number", "long", self.version),
            (516, "min_sequence_number", "long", self.version),
            (503, "added_snapshot_id", "long", self.id),
            (504, "added_files_count", "int", self.files.len() as u64),
            (505, "existing_files_count", "int", 0),
            (506, "deleted_files_count", "int", 0),
            (512, "added_rows_count", "long", self.files.iter().map(|file| file.name.rows).sum()),
            (513, "existing_rows_count", "long", 0),
            (514, "deleted_rows_count", "long", 0),
        ];
        let (mut rows, mut fields) =
            (AvroRows::default(), vec![(500, "manifest_path", json!("string"))]);
        rows.row().bytes(manifest_url);
        for (id, name, kind, number) in numbers {
            fields.push((id, name, json!(kind)));
            rows.long(number);
        }
        rows.into_file(&record("manifest_file", fields), self.id, &[("format-version", "2")])
    }

    fn table_metadata(&self, list_url: &str) -> Value {
        let hex = format!("{:032x}", self.uuid);
        let uuid = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-");
        json!({
            "format-version": 2,
            "table-uuid": uuid,
            "location": self.location,
            "last-sequence-number": self.version,
            "last-updated-ms": self.time_ms,
            "last-column-id": stored_schema(self.schema).fields().last().map(|field| id_of(field)),
            "schemas": [self.table_schema()],
            "current-schema-id": self.schema.version,
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-spec-id": 0,
            "last-partition-id": 999,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "current-snapshot-id": self.id,
            "snapshots": [{
                "snapshot-id": self.id,
                "sequence-number": self.version,
                "timestamp-ms": self.time_ms,
                "manifest-list": list_url,
                "summary": {"operation": "overwrite"},
                "schema-id": self.schema.version,
            }],
        })
    }

    fn table_schema(&self) -> Value {
        let mut schema = struct_type(stored_schema(self.schema).fields());
        schema["schema-id"] = self.schema.version.into();
        schema
    }
}

fn struct_type(fields: &Fields) -> Value {
    let field = |field: &Field| json!({"id": id_of(field), "name": field.name(), "required": !field.is_nullable(), "type": type_of(field)});
    json!({"type": "struct", "fields": fields.iter().map(|it| field(it)).collect::<Value>()})
}

fn type_of(field: &Field) -> Value {
    match field.data_type() {
        DataType::Boolean => json!("boolean"),
        DataType::Int32 => json!("int"),
        DataType::Int64 => json!("long"),
        DataType::Float32 => json!("float"),
        DataType::Float64 => json!("double"),
        DataType::Utf8 => json!("string"),
        DataType::Binary => json!("binary"),
        DataType::Date32 => json!("date"),
        DataType::Timestamp(_, None) => json!("timestamp"),
        DataType::Timestamp(_, Some(_)) => json!("timestamptz"),
        DataType::Decimal128(precision, scale) => json!(format!("decimal({precision}, {scale})")),
        DataType::Struct(fields) => struct_type(fields),
        DataType::List(item) => {
            json!({"type": "list", "element-id": id_of(item), "element-required": true, "element": type_of(item)})
        }
        other => unreachable!("no column file has the type {other}"),
    }
}

fn id_of(field: &Field) -> u32 {
    field.metadata()[PARQUET_FIELD_ID_META_KEY].parse().expect("a field id is a number")
}
