//! Reads stored batches for the key index. Control batches and batches whose records cannot be
//! decompressed have no keys.

use bytes::Bytes;
use pyralog_bugs::ClusterBug;
use pyralog_index::KeyIndex;
use pyralog_log::{LogError, LogReadResult, PartitionLog, StoredBatch};
use pyralog_model::{
    BatchHeader, COMPACTED_BATCH_BYTES_MAX, Isolation, Offset, Record, ScarabId,
    decode_raw_records, decode_records, find_record,
};

/// Bytes of one read.
const READ_BYTES: usize = 1 << 20;

/// The records of one stored batch.
pub(super) struct StoredRecords {
    pub(super) header: BatchHeader,
    batch: Bytes,
    /// The Scarab id of the first record; 0 if the batch has no ids.
    scarab_base: u64,
    /// The read has left out the records of the batch.
    is_emptied: bool,
}

impl StoredRecords {
    /// Some batches, beginning with the one that holds `from` or the next one that exists. Empty
    /// if no such batch is committed.
    pub(super) fn read(
        log: &PartitionLog,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Vec<StoredRecords>, LogError> {
        let mut from = from;
        loop {
            match log.read_isolated(from, READ_BYTES, isolation) {
                // The log start has moved.
                Err(LogError::OutOfRange { start, .. }) if from < start => from = start,
                read => return Ok(StoredRecords::parse(read?)),
            }
        }
    }

    fn parse(read: LogReadResult) -> Vec<StoredRecords> {
        let batches = read.batches.into_iter().zip(read.scarab_bases);
        // Every stored batch was parsed when it was appended.
        let parsed = batches.enumerate().filter_map(|(index, (batch, scarab_base))| {
            let header = BatchHeader::parse(&batch).ok()?;
            let is_emptied = read.emptied.binary_search(&index).is_ok();
            Some(StoredRecords { header, batch, scarab_base, is_emptied })
        });
        parsed.collect()
    }

    fn base(&self) -> u64 {
        self.header.base_offset as u64
    }

    /// True if the stored batch only covers offsets that had records.
    pub(super) fn replaces_records(&self) -> bool {
        let is_emptied = self.is_emptied && !ClusterBug::LocalAbortsAreCold.is_planted();
        self.header.records() == 0 && !self.header.is_control() && !is_emptied
    }

    /// The offset after the batch.
    pub(super) fn end(&self) -> Offset {
        Offset(self.base() + self.header.offset_count())
    }

    /// The records from `from` on that have a key, in the form of [`KeyIndex::insert_all`].
    pub(super) fn keyed(&self, index: &KeyIndex, from: Offset) -> Vec<(u64, Offset, bool)> {
        let records = decode_raw_records(&self.header, &self.batch, COMPACTED_BATCH_BYTES_MAX);
        let records = records.ok().filter(|_| !self.header.is_control());
        let records = records.into_iter().flatten().map_while(Result::ok);
        let keyed = records.filter_map(|record| {
            let offset = self.offset(record.offset_delta);
            let key = record.key.filter(|_| offset >= from)?;
            Some((index.hash(&key), offset, record.is_tombstone))
        });
        keyed.collect()
    }

    /// All records with their offsets.
    pub(super) fn records(&self) -> impl Iterator<Item = (Offset, Record)> + '_ {
        let records = decode_records(&self.header, &self.batch, COMPACTED_BATCH_BYTES_MAX);
        let records = records.ok().filter(|_| !self.header.is_control());
        let records = records.into_iter().flatten().map_while(Result::ok);
        records.map(|record| (self.offset(record.offset_delta), record))
    }

    /// The Scarab id of the record at `offset`.
    pub(super) fn scarab_id(&self, offset: Offset) -> Option<ScarabId> {
        scarab_id(self.scarab_base, offset.0.saturating_sub(self.base()))
    }

    fn offset(&self, delta: i32) -> Offset {
        Offset(self.base().wrapping_add(delta as u64))
    }
}

/// The record at `offset` with its Scarab id. Only this record of the batch is copied.
pub(super) fn record_at(
    log: &PartitionLog,
    offset: Offset,
) -> Result<Option<(Record, Option<ScarabId>)>, LogError> {
    let record_in = |StoredBatch { header, bytes, scarab_base }: StoredBatch<'_>| {
        let index = offset.0.checked_sub(u64::try_from(header.base_offset).ok()?)?;
        let delta = i32::try_from(index).ok().filter(|_| !header.is_control())?;
        let record = find_record(&header, bytes, delta, COMPACTED_BATCH_BYTES_MAX).ok()?;
        let record = record.filter(|record| record.offset_delta == delta)?;
        Some((record, scarab_id(scarab_base, index)))
    };
    match log.with_batch_at(offset, record_in) {
        Err(LogError::OutOfRange { .. }) => Ok(None),
        found => Ok(found?.flatten()),
    }
}

fn scarab_id(base: u64, index: u64) -> Option<ScarabId> {
    (base != 0).then(|| ScarabId(base).nth(index))
}
