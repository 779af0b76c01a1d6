//! The columns of a log's table: eight system columns, then the columns of the log's schema.

use arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef, TimeUnit};
use pyralog_model::ColumnKind;
use std::sync::{Arc, LazyLock};

/// The time zone of the type `TIMESTAMPTZ`.
pub const UTC: &str = "+00:00";

/// A column that every log has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SystemColumn {
    /// The number of the record's partition.
    Partition,
    /// The record's offset.
    Offset,
    /// The record's timestamp, in milliseconds since 1970 UTC.
    Timestamp,
    /// The leader epoch under which the record was stored.
    Epoch,
    /// The record's Scarab id, if it has one.
    ScarabId,
    /// The key's bytes.
    Key,
    /// The value's bytes.
    Value,
    /// The record's headers, as a list of keys and values.
    Headers,
}

impl SystemColumn {
    /// In the order of the table.
    pub const ALL: [SystemColumn; 8] = [
        SystemColumn::Partition,
        SystemColumn::Offset,
        SystemColumn::Timestamp,
        SystemColumn::Epoch,
        SystemColumn::ScarabId,
        SystemColumn::Key,
        SystemColumn::Value,
        SystemColumn::Headers,
    ];

    /// The name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            SystemColumn::Partition => "_partition",
            SystemColumn::Offset => "_offset",
            SystemColumn::Timestamp => "_timestamp",
            SystemColumn::Epoch => "_epoch",
            SystemColumn::ScarabId => "_scarab_id",
            SystemColumn::Key => "_key",
            SystemColumn::Value => "_value",
            SystemColumn::Headers => "_headers",
        }
    }

    fn field(self) -> Field {
        let (data_type, nullable) = match self {
            SystemColumn::Partition | SystemColumn::Epoch => (DataType::Int32, false),
            SystemColumn::Offset => (DataType::Int64, false),
            SystemColumn::Timestamp => (DataType::Timestamp(TimeUnit::Millisecond, None), false),
            SystemColumn::ScarabId => (DataType::UInt64, true),
            SystemColumn::Key | SystemColumn::Value => (DataType::Binary, true),
            SystemColumn::Headers => (DataType::List(HEADER.clone()), false),
        };
        Field::new(self.name(), data_type, nullable)
    }

    /// True if the value is known from the batch header, without decoding records.
    pub(crate) fn is_in_batch_header(self) -> bool {
        use SystemColumn::{Epoch, Offset, Partition, ScarabId};
        matches!(self, Partition | Offset | Epoch | ScarabId)
    }
}

pub(crate) fn header_fields() -> Fields {
    let key = Field::new("key", DataType::Utf8, false);
    Fields::from(vec![key, Field::new("value", DataType::Binary, true)])
}

/// The item type of the `_headers` list.
static HEADER: LazyLock<Arc<Field>> =
    LazyLock::new(|| Arc::new(Field::new("item", DataType::Struct(header_fields()), false)));

/// The item type of the `_headers` list.
pub(crate) fn header_element() -> Arc<Field> {
    HEADER.clone()
}

/// The Arrow schema of a log's table.
pub fn table_schema(schema: Option<&pyralog_model::Schema>) -> SchemaRef {
    let system = SystemColumn::ALL.into_iter().map(SystemColumn::field);
    let columns = schema.map(|schema| schema.columns.as_slice()).unwrap_or_default();
    let own = columns.iter().map(|column| Field::new(&column.name, data_type(column.kind), true));
    Arc::new(Schema::new(system.chain(own).collect::<Vec<_>>()))
}

fn data_type(kind: ColumnKind) -> DataType {
    match kind {
        ColumnKind::Boolean => DataType::Boolean,
        ColumnKind::SmallInt => DataType::Int16,
        ColumnKind::Integer => DataType::Int32,
        ColumnKind::BigInt => DataType::Int64,
        ColumnKind::Real => DataType::Float32,
        ColumnKind::Double => DataType::Float64,
        ColumnKind::Text => DataType::Utf8,
        ColumnKind::Date => DataType::Date32,
        ColumnKind::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        ColumnKind::TimestampTz => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
        ColumnKind::Decimal { precision, scale } => {
            // The scale is at most the precision, which is at most 38.
            DataType::Decimal128(precision, scale as i8)
        }
    }
}

/// True if a column has Arrow's views for text.
pub fn has_text_views(columns: &Schema) -> bool {
    columns.fields().iter().any(|field| *field.data_type() == DataType::Utf8View)
}

/// The same columns, with Arrow's views for text. Decoders and files return either form.
pub fn with_text_views(columns: &Schema) -> SchemaRef {
    let fields = columns.fields().iter().map(|field| match field.data_type() {
        DataType::Utf8 => Arc::new(Field::clone(field).with_data_type(DataType::Utf8View)),
        _ => Arc::clone(field),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}
