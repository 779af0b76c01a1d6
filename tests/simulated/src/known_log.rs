//! A log with one partition that remembers what was written, and checks reads against that.

use crate::{Cluster, ConsumedRecord, Log, Settings, now_ms};
use pyralog_env::{Entropy, RealEntropy};
use pyralog_tests::batch::PlainRecord;
use std::ops::Deref;

const VALUE_BYTES: usize = 1_000;

/// It has the methods of [`Log`], too.
#[derive(Clone)]
pub struct KnownLog {
    log: Log,
    /// The first offset that was not deleted.
    pub start: i64,
    /// The index is the offset.
    pub records: Vec<ConsumedRecord>,
    /// The timestamps of new records end this long ago.
    pub age_ms: i64,
}

impl Deref for KnownLog {
    type Target = Log;

    fn deref(&self) -> &Log {
        &self.log
    }
}

impl KnownLog {
    /// Creates the log.
    #[track_caller]
    pub fn create(cluster: &Cluster, name: &str, settings: Settings<'_>) -> KnownLog {
        KnownLog::of(cluster.log(name).create(settings))
    }

    /// A log that has no records yet.
    pub fn of(log: Log) -> KnownLog {
        KnownLog { log, start: 0, records: Vec::new(), age_ms: 0 }
    }

    /// The offset of the next record.
    pub fn end(&self) -> i64 {
        self.records.len() as i64
    }

    /// Appends records of 1 kB with the keys `key-OFFSET`. Their timestamps rise by 1 ms.
    #[track_caller]
    pub fn write(&mut self, count: i64) {
        let after_ms = self.records.last().map_or(0, |record| record.timestamp);
        let first_ms = (after_ms + 1).max(now_ms() - self.age_ms - count);
        let record = |at| {
            // Random digits keep objects from compressing to nothing.
            let digits =
                (0..VALUE_BYTES.div_ceil(32)).map(|_| format!("{:032x}", RealEntropy.next_u128()));
            let value = String::from_iter(digits)[..VALUE_BYTES].into();
            PlainRecord {
                timestamp: first_ms + at,
                key: Some(format!("key-{}", self.end() + at).into()),
                value: Some(value),
            }
        };
        self.append(&Vec::from_iter((0..count).map(record)));
    }

    /// Appends these records.
    #[track_caller]
    pub fn append(&mut self, records: &[PlainRecord]) {
        let offset = self.cluster.producer().send(&self.name, 0, records);
        assert_eq!(offset, Ok(self.end()), "the append to {}", self.name);
        let offsets = self.end()..;
        self.records.extend(
            offsets.zip(records).map(|(offset, record)| ConsumedRecord::new(offset, record)),
        );
    }

    /// Waits until the bucket has all records that were written.
    #[track_caller]
    pub fn wait_uploaded(&self) {
        self.wait_backup(&format!("offset {}", self.end()), |state| {
            state["uploaded_end"] == self.end()
        });
    }

    /// Moves the start of the log.
    #[track_caller]
    pub fn delete_before(&mut self, offset: i64) {
        assert_eq!(self.cluster.delete_records(&self.name, 0, offset), Ok(offset));
        self.start = offset;
    }

    /// Another log that must have the current records of this one.
    pub fn expect_as(&self, cluster: &Cluster, name: &str) -> KnownLog {
        KnownLog { log: cluster.log(name), age_ms: 0, ..self.clone() }
    }

    /// Runs `pyralog log restore` with these further flags.
    #[track_caller]
    pub fn restore_as(&self, name: &str, flags: &[&str]) -> KnownLog {
        self.cluster.run(&[&["log", "restore", &self.name, "--as", name], flags].concat());
        self.expect_as(&self.cluster, name)
    }

    /// A Kafka consumer must get exactly the records from this offset on.
    #[track_caller]
    pub fn check_from(&self, offset: i64) {
        let found =
            self.cluster.try_consume(&self.name, 0, offset).expect("the offset must be in the log");
        assert_same(&found, &self.records[offset as usize..]);
    }

    /// Reads by offset, by time, by key and with SQL.
    #[track_caller]
    pub fn check(&self) {
        let expected = &self.records[self.start as usize..];
        assert_same(&self.cluster.consume(&self.name, 0), expected);
        let early = &expected[expected.len() / 3];
        assert_eq!(self.cluster.offset_at(&self.name, 0, early.timestamp), Ok(early.offset));
        self.check_from(early.offset);
        for record in [&expected[0], early, &expected[expected.len() - 1]] {
            assert_eq!(self.value(record.key.as_deref().expect("it has a key")), record.value);
            assert_eq!(
                self.read(&format!("from_time={}&limit=1", record.timestamp))[0]["offset"],
                record.offset
            );
        }
        for offset in [self.start - 1, self.end()] {
            assert_eq!(self.value(&format!("key-{offset}")), None);
        }
        let columns = "_offset, CAST(_timestamp AS BIGINT), _key, _value";
        let rows =
            self.cluster.sql(&format!("SELECT {columns} FROM \"{}\" ORDER BY _offset", self.name));
        let row = |record: &ConsumedRecord| {
            let key = record.key.as_deref().unwrap_or_default();
            format!("{},{},{key},{}", record.offset, record.timestamp, record.text())
        };
        assert_same(&rows, &Vec::from_iter(expected.iter().map(row)));
    }
}

/// Shows only the first difference.
#[track_caller]
fn assert_same<T: PartialEq + std::fmt::Debug>(found: &[T], expected: &[T]) {
    if let Some(at) =
        (0..found.len().max(expected.len())).find(|at| found.get(*at) != expected.get(*at))
    {
        let [one, other] = [found, expected].map(|items| format!("{:?}", items.get(at)));
        panic!(
            "found {} items, expected {}; item {at} is\n{one:.200}\nand not\n{other:.200}",
            found.len(),
            expected.len()
        );
    }
}
