//! The JSON of one version of a table.

use super::{IcebergTable, Snapshot};
use crate::file::stored_schema;
use arrow::datatypes::{DataType, Field, Fields};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use pyralog_model::Schema;
use serde_json::{Value, json};

/// The property with the path of the encoded [`IcebergTable`].
pub(super) const STATE_PROPERTY: &str = "pyralog.state";

pub(super) fn encode(table: &IcebergTable, uuid: u128, schema: &Schema) -> Value {
    let snapshot = |snapshot: &Snapshot| {
        let mut json = json!({
            "snapshot-id": snapshot.id.random,
            "sequence-number": snapshot.id.sequence,
            "timestamp-ms": snapshot.time_ms,
            "manifest-list": format!("{}/{}", table.location, snapshot.id.list_path()),
            "summary": snapshot.counts,
            "schema-id": schema.version,
        });
        json["summary"]["operation"] = json!(snapshot.operation);
        snapshot.parent.into_iter().for_each(|parent| json["parent-snapshot-id"] = parent.into());
        json
    };
    let logged = |it: &Snapshot| json!({"snapshot-id": it.id.random, "timestamp-ms": it.time_ms});
    let current = table.snapshots.last().map(|snapshot| snapshot.id.random);
    json!({
        "format-version": 2,
        "table-uuid": uuid::Uuid::from_u128(uuid).to_string(),
        "location": table.location,
        "last-sequence-number": table.version.sequence,
        "last-updated-ms": table.time_ms,
        "last-column-id": stored_schema(schema).fields().last().map(|field| id_of(field)),
        "schemas": [table_schema(schema)],
        "current-schema-id": schema.version,
        "partition-specs": [{"spec-id": 0, "fields": []}],
        "default-spec-id": 0,
        "last-partition-id": 999,
        "sort-orders": [{"order-id": 0, "fields": []}],
        "default-sort-order-id": 0,
        "properties": {
            // Before Iceberg 1.10, the vectorized reader of Spark lacks DELTA_BINARY_PACKED.
            "read.parquet.vectorization.enabled": "false",
            STATE_PROPERTY: table.version.state_path(),
        },
        "current-snapshot-id": current,
        "refs": {"main": {"snapshot-id": current, "type": "branch"}},
        "snapshots": table.snapshots.iter().map(snapshot).collect::<Value>(),
        "snapshot-log": table.snapshots.iter().map(logged).collect::<Value>(),
    })
}

pub(super) fn table_schema(columns: &Schema) -> Value {
    let mut schema = struct_type(stored_schema(columns).fields());
    schema["schema-id"] = columns.version.into();
    schema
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
