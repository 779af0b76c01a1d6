//! Writes a column file into memory.

use super::stored_types::{convert, stored_schema};
use super::{ColumnFileFooter, GROUPS_KEY, RowGroupFacts, SCHEMAS_KEY};
use crate::{QueryWarnings, SystemColumn, UsedSchemas};
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{Int64Type, SchemaRef, TimestampMillisecondType};
use crc_fast::crc32_iscsi;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use pyralog_model::Schema;
use std::sync::Arc;

/// A row group ends when its decoded columns have this size.
const GROUP_BYTES_MAX: usize = 32 << 20;

/// A column file that is being written.
pub struct ColumnFileWriter {
    writer: ArrowWriter<Vec<u8>>,
    schema: SchemaRef,
    group_rows_max: usize,
    groups: Vec<RowGroupFacts>,
    open: Option<RowGroupFacts>,
    warnings: QueryWarnings,
}

impl ColumnFileWriter {
    /// The decoder of the rows must report to `warnings`. The file keeps them for the queries that read it.
    pub fn new(
        schema: &Schema,
        group_rows_max: usize,
        warnings: QueryWarnings,
    ) -> Result<ColumnFileWriter> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        for rising in [SystemColumn::Offset, SystemColumn::Timestamp, SystemColumn::ScarabId] {
            properties = properties
                .set_column_dictionary_enabled(rising.name().into(), false)
                .set_column_encoding(rising.name().into(), Encoding::DELTA_BINARY_PACKED);
        }
        let schema = stored_schema(schema);
        // Parquet's bounds leave NaN out. Spark and DuckDB sort it above all numbers, and would skip its rows.
        for float in schema.fields().iter().filter(|field| field.data_type().is_floating()) {
            properties = properties.set_column_statistics_enabled(
                float.name().as_str().into(),
                EnabledStatistics::None,
            );
        }
        let options = ArrowWriterOptions::new()
            .with_properties(properties.build())
            .with_skip_arrow_metadata(true);
        let writer = ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(&schema), options)?;
        Ok(ColumnFileWriter {
            writer,
            schema,
            group_rows_max,
            groups: Vec::new(),
            open: None,
            warnings,
        })
    }

    /// Adds at least one row with the [`stored_columns`](super::stored_columns). Returns the offset after
    /// the last row.
    pub fn push(&mut self, batch: &RecordBatch) -> Result<u64> {
        let offsets = batch.column(SystemColumn::Offset as usize).as_primitive::<Int64Type>();
        let times = batch
            .column(SystemColumn::Timestamp as usize)
            .as_primitive::<TimestampMillisecondType>();
        let (from, to) = (offsets.value(0) as u64, offsets.value(offsets.len() - 1) as u64 + 1);
        let group = self.open.get_or_insert_with(|| RowGroupFacts {
            offsets: from..from,
            decoded_bytes: vec![0; batch.num_columns()],
            ..RowGroupFacts::default()
        });
        group.offsets.end = to;
        group.has_clamped_timestamp |=
            times.values().iter().any(|ms| ms.checked_mul(1_000).is_none());
        let mut columns = Vec::new();
        for (position, column) in batch.columns().iter().enumerate() {
            group.decoded_bytes[position] += column.to_data().get_slice_memory_size()?;
            if column.data_type().is_floating() {
                group.floats.entry(position).or_default().add(column)?;
            }
            columns.push(convert(column, self.schema.field(position).data_type())?);
        }
        self.writer.write(&RecordBatch::try_new(Arc::clone(&self.schema), columns)?)?;
        let is_large = group.decoded_bytes.iter().sum::<usize>() >= GROUP_BYTES_MAX;
        if is_large || self.writer.in_progress_rows() >= self.group_rows_max {
            self.end_group()?;
        }
        Ok(to)
    }

    /// The size of the finished row groups.
    pub fn bytes(&self) -> usize {
        self.writer.bytes_written()
    }

    /// Returns the file, and the checksum for its name.
    pub fn finish(mut self, schemas: &UsedSchemas) -> Result<(Vec<u8>, u32)> {
        self.end_group()?;
        let (groups, schemas) =
            (serde_json::to_string(&self.groups), serde_json::to_string(schemas));
        for (key, json) in [(GROUPS_KEY, groups), (SCHEMAS_KEY, schemas)] {
            let json = json.map_err(|error| ParquetError::External(error.into()))?;
            self.writer.append_key_value_metadata(KeyValue::new(key.to_owned(), json));
        }
        let bytes = self.writer.into_inner()?;
        let checksum = crc32_iscsi(&bytes[bytes.len() - ColumnFileFooter::length(&bytes)..]);
        Ok((bytes, checksum))
    }

    fn end_group(&mut self) -> Result<()> {
        let Some(mut group) = self.open.take() else { return Ok(()) };
        self.writer.flush()?;
        self.writer.sync()?;
        let written = self.writer.flushed_row_groups();
        assert_eq!(written.len(), self.groups.len() + 1, "only this function ends a row group");
        for chunk in written[self.groups.len()].columns() {
            let (start, length) = chunk.byte_range();
            group
                .checksums
                .push(crc32_iscsi(&self.writer.inner()[start as usize..][..length as usize]));
        }
        group.warnings = self.warnings.drain();
        self.groups.push(group);
        Ok(())
    }
}
