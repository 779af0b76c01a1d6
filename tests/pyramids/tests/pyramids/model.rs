//! What each partition must contain, and the checks of answers against that.
//!
//! A partition has one idempotent producer, which never gives up. So record `n` of the producer must
//! get offset `n`, whatever happens, and every answer can be checked when it arrives.

use crate::report::require;
use bytes::Bytes;
use pyralog_model::{LogNumber, PartitionId, decode_records, split_stored_batches};
use pyralog_scheduler::elapsed;
use pyralog_shen::FoundRecord;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

pub const KEYS: usize = 6;
/// How long an expiring log keeps its records.
pub const RETENTION: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogKind {
    /// Keeps all records.
    Plain,
    /// Like `Plain`, with `min.insync.replicas=3`.
    Strict,
    Expiring,
    /// Has tombstones.
    Compacted,
    /// Keeps all records, and only the last ones on the disks.
    Tiered,
    /// Begins as `Plain`, and becomes `Tiered` during the run.
    TieredLater,
    TieredExpiring,
}

impl LogKind {
    pub fn keeps_all(self) -> bool {
        matches!(self, LogKind::Plain | LogKind::Strict | LogKind::Tiered | LogKind::TieredLater)
    }

    pub fn expires(self) -> bool {
        matches!(self, LogKind::Expiring | LogKind::TieredExpiring)
    }

    pub fn is_tiered(self) -> bool {
        matches!(self, LogKind::Tiered | LogKind::TieredLater | LogKind::TieredExpiring)
    }
}

#[derive(Debug, Clone)]
pub struct ModelRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
    created: Duration,
}

/// A record in an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRecord {
    pub offset: u64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

impl From<FoundRecord> for StoredRecord {
    fn from(FoundRecord { offset, record, .. }: FoundRecord) -> StoredRecord {
        StoredRecord { offset: offset.0, key: record.key, value: record.value }
    }
}

/// The records of consecutive batches, and the offset after them.
pub fn decode_batches(batches: Bytes) -> (Vec<StoredRecord>, Option<u64>) {
    let (mut records, mut end) = (Vec::new(), None);
    if batches.is_empty() {
        return (records, end);
    }
    for (header, batch) in split_stored_batches(batches).expect("batches are whole") {
        let base = header.base_offset as u64;
        end = Some(base + header.offset_count());
        if header.is_control() {
            continue;
        }
        for record in decode_records(&header, &batch, usize::MAX).expect("a batch is intact") {
            let record = record.expect("a record is intact");
            let offset = base + record.offset_delta as u64;
            records.push(StoredRecord { offset, key: record.key, value: record.value });
        }
    }
    (records, end)
}

pub fn key_name(number: usize) -> Bytes {
    format!("k{number}").into()
}

pub struct PartitionModel {
    pub log: String,
    pub id: PartitionId,
    pub kind: LogKind,
    /// All records before this offset are acknowledged.
    pub acknowledged: Cell<u64>,
    /// The highest first offset that ListOffsets has returned.
    pub log_start: Cell<u64>,
    /// An acknowledged record must be on this many disks.
    pub disks_min: Cell<usize>,
    /// The records that may have been sent, by offset.
    records: RefCell<Vec<ModelRecord>>,
}

impl PartitionModel {
    pub fn new(log: &str, id: PartitionId, kind: LogKind) -> PartitionModel {
        let (acknowledged, log_start, records) = Default::default();
        PartitionModel {
            log: log.to_owned(),
            id,
            kind,
            acknowledged,
            log_start,
            disks_min: Cell::new(2),
            records,
        }
    }

    /// The model of the same partition in a restored log.
    pub fn restored_as(&self, log: &str, number: LogNumber) -> PartitionModel {
        PartitionModel {
            acknowledged: self.acknowledged.clone(),
            records: self.records.clone(),
            ..PartitionModel::new(log, PartitionId { log: number, ..self.id }, self.kind)
        }
    }

    /// The model of this partition in a restored cluster, where it ends at `end`.
    pub fn truncated(&self, end: u64) -> PartitionModel {
        require!(end <= self.sent(), "{self} is restored up to {end}, after all records");
        let model = self.restored_as(&self.log, self.id.log);
        model.records.borrow_mut().truncate(end as usize);
        model.acknowledged.set(end);
        model
    }

    /// The offset of the newest record of a key.
    pub fn last_offset(&self, key: &Bytes) -> Option<u64> {
        self.records.borrow().iter().rposition(|record| record.key == key).map(|it| it as u64)
    }

    /// The offset after the records that may have been sent.
    pub fn sent(&self) -> u64 {
        self.records.borrow().len() as u64
    }

    pub fn add_record(&self, key: usize, is_tombstone: bool) -> ModelRecord {
        let value = (!is_tombstone).then(|| format!("value {} of {self}", self.sent()).into());
        let record = ModelRecord { key: key_name(key), value, created: elapsed() };
        self.records.borrow_mut().push(record.clone());
        record
    }

    fn check_record(&self, reader: &str, record: &StoredRecord) {
        let records = self.records.borrow();
        let sent = records.get(record.offset as usize);
        let is_same = |sent: &ModelRecord| {
            record.key.as_ref() == Some(&sent.key) && record.value == sent.value
        };
        require!(
            sent.is_some_and(is_same),
            "{reader} of {self} has {record:?} instead of {sent:?}"
        );
    }

    /// Checks the answer to a read of the offsets `from..end`. It may begin earlier.
    pub fn check_range(&self, reader: &str, from: u64, end: u64, answer: &[StoredRecord]) {
        require!(end <= self.sent(), "{reader} of {self} ends at {end}, after all records");
        answer.iter().for_each(|record| self.check_record(reader, record));
        let is_sorted = answer.is_sorted_by(|a, b| a.offset < b.offset);
        require!(is_sorted, "{reader} of {self} repeats or reorders records: {answer:?}");
        let records = self.records.borrow();
        for offset in from..end {
            if answer.binary_search_by_key(&offset, |record| record.offset).is_err() {
                let (missing, later) =
                    records[offset as usize..].split_first().expect("it was sent");
                let is_obsolete =
                    missing.value.is_none() || later.iter().any(|record| record.key == missing.key);
                let is_compacted = self.kind == LogKind::Compacted && is_obsolete;
                require!(is_compacted, "{reader} of {self} lacks offset {offset}");
            }
        }
    }

    /// Checks all records of a partition whose producer has stopped.
    pub fn check_whole(&self, reader: &str, start: u64, answer: &[StoredRecord]) {
        // The local start of a tiered log is compared with the bucket instead.
        if !self.kind.is_tiered() {
            self.check_log_start(reader, start);
        }
        self.check_range(reader, start, self.sent(), answer);
        let last: BTreeMap<_, _> = answer.iter().map(|record| (&record.key, record)).collect();
        for (key, record) in last {
            let key = key.as_ref().expect("it was checked");
            self.check_lookup(reader, key, self.sent(), Some(record));
        }
    }

    /// Checks the newest record of a key. The lookup began when `acknowledged` records were.
    pub fn check_lookup(
        &self,
        reader: &str,
        key: &Bytes,
        acknowledged: u64,
        found: Option<&StoredRecord>,
    ) {
        let records = self.records.borrow();
        let last = records[..acknowledged as usize].iter().rposition(|record| record.key == key);
        match (found, last) {
            (Some(found), last) => {
                self.check_record(reader, found);
                let is_current =
                    found.key.as_ref() == Some(key) && last <= Some(found.offset as usize);
                require!(
                    is_current,
                    "{reader} of {self} has {found:?}, but {last:?} was acknowledged"
                );
            }
            (None, Some(last)) => {
                let mut since = records[last..].iter().filter(|record| record.key == key);
                let is_deleted = since.any(|record| record.value.is_none());
                let is_gone = is_deleted || self.may_have_expired(last as u64);
                require!(
                    is_gone,
                    "{reader} of {self} lacks {key:?}, acknowledged at offset {last}"
                );
            }
            (None, None) => {}
        }
    }

    /// Checks the end of the partition. The request began when `acknowledged` records were.
    pub fn check_end(&self, reader: &str, acknowledged: u64, end: u64) {
        let possible = acknowledged..=self.sent();
        require!(possible.contains(&end), "{reader} of {self} is {end}, not in {possible:?}");
    }

    pub fn check_log_start(&self, reader: &str, start: u64) {
        let is_possible = start == 0 || self.may_have_expired(start - 1);
        require!(
            is_possible,
            "{reader} of {self} begins at {start}, after records that must be kept"
        );
    }

    pub fn may_have_expired(&self, offset: u64) -> bool {
        let records = self.records.borrow();
        // Timestamps are whole milliseconds.
        let now = elapsed() + Duration::from_millis(2);
        let is_old = |record: &ModelRecord| record.created + RETENTION <= now;
        self.kind.expires() && records.get(offset as usize).is_some_and(is_old)
    }
}

impl fmt::Display for PartitionModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.log, self.id)
    }
}
