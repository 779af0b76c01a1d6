//! Reads a column file. The caller fetches the bytes. No byte is decoded before its checksum was verified.

use super::stored_types::{convert, stored_position};
use super::{
    ColumnFileName, ColumnMetrics, GROUPS_KEY, RowGroupFacts, SCHEMAS_KEY, TRAILER_BYTES, damaged,
    metrics,
};
use crate::{
    QueryWarnings, SystemColumn, Tally, UsedSchemas, WarningSubject, has_text_views,
    with_text_views,
};
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Int64Type, SchemaRef};
use bytes::{Buf, Bytes};
use crc_fast::crc32_iscsi;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaDataReader, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::statistics::Statistics;
use pyralog_model::ApiError;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

const OFFSET: usize = SystemColumn::Offset as usize;
const TIMESTAMP: usize = SystemColumn::Timestamp as usize;
/// The usual size of a batch of wide rows.
const BATCH_BYTES: usize = 4 << 20;

/// The footer of a column file.
pub struct ColumnFileFooter {
    parquet: ArrowReaderMetadata,
    groups: Vec<RowGroupFacts>,
    schemas: UsedSchemas,
}

/// The read of some columns and offsets of one row group.
pub struct RowGroupRead<'a> {
    footer: &'a ColumnFileFooter,
    group: usize,
    offsets: Range<u64>,
    /// The positions in the file of the columns of `schema`.
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl ColumnFileFooter {
    /// How many bytes at the end of a file `parse` needs. `tail` is any part at the end of the file.
    pub fn length(tail: &[u8]) -> usize {
        match *tail {
            [.., a, b, c, d, _, _, _, _] => {
                u32::from_le_bytes([a, b, c, d]) as usize + TRAILER_BYTES
            }
            _ => TRAILER_BYTES,
        }
    }

    /// Parses the end of a file.
    ///
    /// # Errors
    /// `storage-corrupt`.
    pub fn parse(name: &ColumnFileName, tail: &[u8]) -> Result<ColumnFileFooter, ApiError> {
        let footer =
            tail.len().checked_sub(ColumnFileFooter::length(tail)).map(|start| &tail[start..]);
        let footer = footer.filter(|footer| crc32_iscsi(footer) == name.checksum);
        let footer = footer.ok_or_else(|| damaged("its footer has a wrong checksum"))?;
        let metadata =
            ParquetMetaDataReader::decode_metadata(&footer[..footer.len() - TRAILER_BYTES])
                .map_err(damaged)?;
        let entry = |key: &str| {
            let entries = metadata.file_metadata().key_value_metadata()?;
            entries.iter().find(|entry| entry.key == key)?.value.as_deref()
        };
        let groups =
            serde_json::from_str(entry(GROUPS_KEY).unwrap_or_default()).map_err(damaged)?;
        let schemas = entry(SCHEMAS_KEY).map(serde_json::from_str).transpose().map_err(damaged)?;
        let parquet = ArrowReaderMetadata::try_new(Arc::new(metadata), ArrowReaderOptions::new())
            .map_err(damaged)?;
        Ok(ColumnFileFooter { parquet, groups, schemas: schemas.unwrap_or_default() })
    }

    /// How its Avro values were read.
    pub fn schemas(&self) -> &UsedSchemas {
        &self.schemas
    }

    /// True for a file of an earlier release with a column of floats. Parquet's bounds leave NaN out, so other
    /// engines would skip such rows.
    pub fn has_float_statistics(&self) -> bool {
        let mut chunks = self.parquet.metadata().row_groups().iter().flat_map(|it| it.columns());
        chunks
            .any(|it| matches!(it.statistics(), Some(Statistics::Float(_) | Statistics::Double(_))))
    }

    /// The counts and bounds of its columns.
    pub fn metrics(&self) -> Vec<ColumnMetrics> {
        metrics::of_columns(self.parquet.metadata(), &self.groups)
    }

    /// Verifies all checksums of a whole file.
    ///
    /// # Errors
    /// `storage-corrupt`.
    pub fn verify(name: &ColumnFileName, file: &[u8]) -> Result<(), ApiError> {
        let footer = ColumnFileFooter::parse(name, file)?;
        (0..footer.groups.len()).flat_map(|group| footer.chunks(group)).try_for_each(|chunk| {
            chunk.verify(
                file.get(chunk.bytes.start as usize..chunk.bytes.end as usize).unwrap_or_default(),
            )
        })
    }

    /// The offsets of each row group. The offsets between the groups have no rows.
    pub fn group_offsets(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.groups.iter().map(|group| group.offsets.clone())
    }

    /// A lower and an upper bound for each row group, of the column at this position of the table.
    pub fn bounds(&self, column: usize, data_type: &DataType) -> Option<[ArrayRef; 2]> {
        let is_clamped =
            column == TIMESTAMP && self.groups.iter().any(|group| group.has_clamped_timestamp);
        // The statistics leave out NaN, and order Scarab ids as signed numbers.
        if is_clamped
            || data_type.is_floating()
            || data_type.is_nested()
            || *data_type == DataType::UInt64
        {
            return None;
        }
        let (schema, groups) = (self.parquet.schema(), self.parquet.metadata().row_groups());
        let name = schema.fields().get(stored_position(column)?)?.name();
        let statistics =
            StatisticsConverter::try_new(name, schema, self.parquet.parquet_schema()).ok()?;
        let (lower, upper) =
            (statistics.row_group_mins(groups).ok()?, statistics.row_group_maxes(groups).ok()?);
        Some([convert(&lower, data_type).ok()?, convert(&upper, data_type).ok()?])
    }

    /// Plans a read. `projection` has the positions in the table of the columns of `schema`. Returns `None`
    /// if the result or its warnings could differ from those of the records.
    pub fn read(
        &self,
        group: usize,
        offsets: Range<u64>,
        projection: &[usize],
        schema: SchemaRef,
    ) -> Option<RowGroupRead<'_>> {
        let columns =
            projection.iter().map(|column| stored_position(*column)).collect::<Option<_>>()?;
        let read = RowGroupRead { footer: self, group, offsets, columns, schema };
        let is_clamped = read.facts().has_clamped_timestamp && projection.contains(&TIMESTAMP);
        (!is_clamped && (read.is_whole() || read.warnings().next().is_none())).then_some(read)
    }

    fn group(&self, group: usize) -> &RowGroupMetaData {
        self.parquet.metadata().row_group(group)
    }

    fn chunks(&self, group: usize) -> impl Iterator<Item = ChunkPlace> {
        let chunks = self.group(group).columns().iter().zip(&self.groups[group].checksums);
        chunks.enumerate().map(|(leaf, (chunk, checksum))| {
            let (start, length) = chunk.byte_range();
            let column = self.parquet.parquet_schema().get_column_root_idx(leaf);
            ChunkPlace { column, bytes: start..start + length, checksum: *checksum }
        })
    }
}

impl RowGroupRead<'_> {
    /// The parts of the file that `decode` needs.
    pub fn byte_ranges(&self) -> Vec<Range<u64>> {
        self.chunks().map(|chunk| chunk.bytes).collect()
    }

    /// The memory of these parts and of all rows.
    pub fn memory_bytes(&self) -> usize {
        self.decoded_bytes()
            + self
                .chunks()
                .map(|chunk| (chunk.bytes.end - chunk.bytes.start) as usize)
                .sum::<usize>()
    }

    /// Adds the warnings of these rows and columns. Returns the number of values that became NULL.
    pub fn report(&self, warnings: &QueryWarnings) -> u64 {
        self.warnings()
            .for_each(|(subject, tally)| warnings.take(&mut tally.clone(), || subject.clone()));
        let nulls = self
            .warnings()
            .filter(|(subject, _)| !matches!(subject, WarningSubject::Doubtful { .. }));
        nulls.map(|(_, tally)| tally.count()).sum()
    }

    /// Returns the rows in batches. `parts` has the bytes of `byte_ranges`.
    ///
    /// # Errors
    /// `storage-corrupt`.
    pub fn decode(
        &self,
        parts: Vec<Bytes>,
        batch_rows_max: usize,
    ) -> Result<impl Iterator<Item = Result<RecordBatch, ApiError>> + Send + use<>, ApiError> {
        let verified = self
            .chunks()
            .zip(parts)
            .map(|(chunk, bytes)| chunk.verify(&bytes).map(|()| (chunk.bytes.start, bytes)));
        let chunks = FetchedChunks(verified.collect::<Result<_, _>>()?);
        let rows = self.wanted_rows(&chunks).map_err(damaged)?;
        let batch_rows =
            (BATCH_BYTES * self.rows() / self.decoded_bytes().max(1)).clamp(1, batch_rows_max);
        let mut reader =
            self.reader(chunks, &self.columns).map_err(damaged)?.with_batch_size(batch_rows);
        if !self.is_whole() {
            reader = reader.with_offset(rows.start).with_limit(rows.len());
        }
        // The reader returns each column once, in the order of the file.
        let sorted: BTreeSet<_> = self.columns.iter().copied().collect();
        let places: Vec<_> =
            self.columns.iter().map(|column| sorted.range(..column).count()).collect();
        let schema = Arc::clone(&self.schema);
        let as_table = move |batch: RecordBatch| {
            let fields = places.iter().zip(schema.fields());
            let columns =
                fields.map(|(place, field)| convert(batch.column(*place), field.data_type()));
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            RecordBatch::try_new_with_options(
                Arc::clone(&schema),
                columns.collect::<Result<_, _>>()?,
                &options,
            )
        };
        Ok(reader
            .build()
            .map_err(damaged)?
            .map(move |batch| batch.and_then(&as_table).map_err(damaged)))
    }

    fn wanted_rows(&self, chunks: &FetchedChunks) -> Result<Range<usize>, ParquetError> {
        let (Range { start, end }, first) = (self.offsets.clone(), self.facts().offsets.start);
        if !self.needs_offsets() {
            return Ok((start - first) as usize..self.rows().min((end - first) as usize));
        }
        let mut rows = 0..0;
        for batch in self.reader(chunks.clone(), &[OFFSET])?.build()? {
            let batch = batch?;
            let offsets = batch.column(0).as_primitive::<Int64Type>().values();
            rows.start += offsets.partition_point(|offset| (*offset as u64) < start);
            rows.end += offsets.partition_point(|offset| (*offset as u64) < end);
        }
        Ok(rows)
    }

    fn reader(
        &self,
        chunks: FetchedChunks,
        columns: &[usize],
    ) -> Result<ParquetRecordBatchReaderBuilder<FetchedChunks>, ParquetError> {
        let mut parquet = self.footer.parquet.clone();
        if has_text_views(&self.schema) {
            let options = ArrowReaderOptions::new().with_schema(with_text_views(parquet.schema()));
            parquet = ArrowReaderMetadata::try_new(Arc::clone(parquet.metadata()), options)?;
        }
        let mask = ProjectionMask::roots(parquet.parquet_schema(), columns.iter().copied());
        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(chunks, parquet);
        Ok(reader.with_row_groups(vec![self.group]).with_projection(mask))
    }

    fn chunks(&self) -> impl Iterator<Item = ChunkPlace> {
        let is_needed =
            |column| self.columns.contains(&column) || (column == OFFSET && self.needs_offsets());
        self.footer.chunks(self.group).filter(move |chunk| is_needed(chunk.column))
    }

    fn warnings(&self) -> impl Iterator<Item = &(WarningSubject, Tally)> {
        let concerns = |subject: &WarningSubject| {
            self.schema.fields().iter().any(|field| subject.concerns(field.name()))
        };
        self.facts().warnings.iter().filter(move |(subject, _)| concerns(subject))
    }

    /// True if only the column `_offset` can say which rows are wanted.
    fn needs_offsets(&self) -> bool {
        let all = &self.facts().offsets;
        !self.is_whole() && all.end - all.start != self.rows() as u64
    }

    fn is_whole(&self) -> bool {
        self.offsets == self.facts().offsets
    }

    fn rows(&self) -> usize {
        self.footer.group(self.group).num_rows() as usize
    }

    fn decoded_bytes(&self) -> usize {
        self.columns.iter().filter_map(|column| self.facts().decoded_bytes.get(*column)).sum()
    }

    fn facts(&self) -> &RowGroupFacts {
        &self.footer.groups[self.group]
    }
}

struct ChunkPlace {
    column: usize,
    bytes: Range<u64>,
    checksum: u32,
}

impl ChunkPlace {
    fn verify(&self, bytes: &[u8]) -> Result<(), ApiError> {
        match crc32_iscsi(bytes) == self.checksum {
            true => Ok(()),
            false => Err(damaged(format_args!("the bytes {:?} have a wrong checksum", self.bytes))),
        }
    }
}

/// Column chunks by their positions in the file.
#[derive(Clone)]
struct FetchedChunks(BTreeMap<u64, Bytes>);

impl FetchedChunks {
    /// The rest of the chunk at this position. It must have at least `length` bytes.
    fn rest(&self, position: u64, length: usize) -> Result<Bytes, ParquetError> {
        let found = self
            .0
            .range(..=position)
            .next_back()
            .map(|(start, chunk)| ((position - start) as usize, chunk));
        match found {
            Some((skipped, chunk)) if skipped + length <= chunk.len() => Ok(chunk.slice(skipped..)),
            _ => Err(ParquetError::EOF(format!("no column chunk has byte {position}"))),
        }
    }
}

impl Length for FetchedChunks {
    fn len(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(start, chunk)| start + chunk.len() as u64)
    }
}

impl ChunkReader for FetchedChunks {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        Ok(self.rest(start, 0)?.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        Ok(self.rest(start, length)?.slice(..length))
    }
}
