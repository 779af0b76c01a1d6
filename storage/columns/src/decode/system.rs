//! Builders of the system columns.

use super::BatchRecordFields;
use crate::table::{SystemColumn, header_element, header_fields};
use arrow::array::{
    ArrayBuilder, ArrayRef, BinaryBuilder, Int32Builder, Int64Builder, ListBuilder, StringBuilder,
    StructBuilder, TimestampMillisecondBuilder, UInt64Builder,
};
use pyralog_model::{Record, RecordHeader};
use std::sync::Arc;

/// Collects the values of one system column.
pub(super) enum SystemColumnBuilder {
    Partition(Int32Builder),
    Offset(Int64Builder),
    Timestamp(TimestampMillisecondBuilder),
    Epoch(Int32Builder),
    ScarabId(UInt64Builder),
    Key(BinaryBuilder),
    Value(BinaryBuilder),
    Headers(ListBuilder<StructBuilder>),
}

impl SystemColumnBuilder {
    pub(super) fn new(column: SystemColumn) -> SystemColumnBuilder {
        match column {
            SystemColumn::Partition => SystemColumnBuilder::Partition(Int32Builder::new()),
            SystemColumn::Offset => SystemColumnBuilder::Offset(Int64Builder::new()),
            SystemColumn::Timestamp => {
                SystemColumnBuilder::Timestamp(TimestampMillisecondBuilder::new())
            }
            SystemColumn::Epoch => SystemColumnBuilder::Epoch(Int32Builder::new()),
            SystemColumn::ScarabId => SystemColumnBuilder::ScarabId(UInt64Builder::new()),
            SystemColumn::Key => SystemColumnBuilder::Key(BinaryBuilder::new()),
            SystemColumn::Value => SystemColumnBuilder::Value(BinaryBuilder::new()),
            SystemColumn::Headers => {
                let fields: [Box<dyn ArrayBuilder>; 2] =
                    [Box::new(StringBuilder::new()), Box::new(BinaryBuilder::new())];
                let header = StructBuilder::new(header_fields(), fields.into());
                SystemColumnBuilder::Headers(ListBuilder::new(header).with_field(header_element()))
            }
        }
    }

    /// Adds a value from the batch header.
    pub(super) fn push_position(&mut self, position: &BatchRecordFields) {
        match self {
            SystemColumnBuilder::Partition(column) => column.append_value(position.partition),
            SystemColumnBuilder::Offset(column) => column.append_value(position.offset),
            SystemColumnBuilder::Epoch(column) => column.append_value(position.epoch),
            SystemColumnBuilder::ScarabId(column) => {
                column.append_option(position.scarab_id.map(|id| id.0))
            }
            _ => unreachable!("a column of the record is pushed with its record"),
        }
    }

    /// Adds a value. Returns how many bytes of variable length it has.
    pub(super) fn push(&mut self, position: &BatchRecordFields, record: &Record) -> usize {
        match self {
            SystemColumnBuilder::Timestamp(column) => {
                column.append_value(record.timestamp);
                0
            }
            SystemColumnBuilder::Key(column) => push_bytes(column, record.key.as_deref()),
            SystemColumnBuilder::Value(column) => push_bytes(column, record.value.as_deref()),
            SystemColumnBuilder::Headers(column) => push_headers(column, &record.headers),
            _ => {
                self.push_position(position);
                0
            }
        }
    }

    pub(super) fn finish(&mut self) -> ArrayRef {
        match self {
            SystemColumnBuilder::Partition(column) | SystemColumnBuilder::Epoch(column) => {
                Arc::new(column.finish())
            }
            SystemColumnBuilder::Offset(column) => Arc::new(column.finish()),
            SystemColumnBuilder::Timestamp(column) => Arc::new(column.finish()),
            SystemColumnBuilder::ScarabId(column) => Arc::new(column.finish()),
            SystemColumnBuilder::Key(column) | SystemColumnBuilder::Value(column) => {
                Arc::new(column.finish())
            }
            SystemColumnBuilder::Headers(column) => Arc::new(column.finish()),
        }
    }
}

fn push_bytes(column: &mut BinaryBuilder, bytes: Option<&[u8]>) -> usize {
    column.append_option(bytes);
    bytes.map_or(0, <[u8]>::len)
}

fn push_headers(column: &mut ListBuilder<StructBuilder>, headers: &[RecordHeader]) -> usize {
    let mut bytes = 0;
    for header in headers {
        let fields = column.values();
        let value = header.value.as_deref();
        bytes += header.key.len() + value.map_or(0, <[u8]>::len) + size_of::<u64>();
        fields
            .field_builder::<StringBuilder>(0)
            .expect("a header's first field is its key")
            .append_value(&header.key);
        fields
            .field_builder::<BinaryBuilder>(1)
            .expect("a header's second field is its value")
            .append_option(value);
        fields.append(true);
    }
    column.append(true);
    bytes
}
