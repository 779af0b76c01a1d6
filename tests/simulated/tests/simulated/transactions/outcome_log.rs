//! A log with one partition that remembers the outcome of each record, and checks all readers against that.

use pyralog_simulated::*;
use pyralog_tests::batch::PlainRecord;
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::Deref;

/// These records fit into one batch, so no marker comes between them.
const BATCH_RECORDS: usize = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Open { producer_id: i64 },
    Committed,
    Aborted,
}

#[derive(Debug, Clone)]
pub struct WrittenRecord {
    pub offset: i64,
    pub key: String,
    pub value: Option<String>,
    pub outcome: Outcome,
}

impl WrittenRecord {
    pub fn text(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }

    pub fn is_open(&self) -> bool {
        matches!(self.outcome, Outcome::Open { .. })
    }
}

#[derive(Clone)]
pub struct OutcomeLog {
    pub log: Log,
    /// Values are padded to this size.
    value_bytes: usize,
    pub records: Vec<WrittenRecord>,
}

impl Deref for OutcomeLog {
    type Target = Log;

    fn deref(&self) -> &Log {
        &self.log
    }
}

impl OutcomeLog {
    #[track_caller]
    pub fn create(cluster: &Cluster, name: &str, settings: Settings<'_>) -> OutcomeLog {
        OutcomeLog { log: cluster.log(name).create(settings), value_bytes: 0, records: Vec::new() }
    }

    pub fn with_value_bytes(self, value_bytes: usize) -> OutcomeLog {
        OutcomeLog { value_bytes, ..self }
    }

    /// Restores the log under another name, and expects the same records there.
    #[track_caller]
    pub fn restore_as(&self, name: &str) -> OutcomeLog {
        self.cluster.run(&["log", "restore", &self.name, "--as", name]);
        OutcomeLog { log: self.cluster.log(name), ..self.clone() }
    }

    /// Appends records outside of any transaction.
    #[track_caller]
    pub fn write_plain(&mut self, keys: &[&str]) {
        self.append(&mut self.cluster.producer(), keys, Outcome::Committed);
    }

    /// Appends records in the transaction of `writer`. Returns the offset of the first one.
    #[track_caller]
    pub fn write(&mut self, writer: &mut Producer, keys: &[&str]) -> i64 {
        let (first, outcome) = (self.records.len(), Outcome::Open { producer_id: writer.id });
        self.append(writer, keys, outcome);
        self.records[first].offset
    }

    #[track_caller]
    pub fn write_tombstone(&mut self, writer: &mut Producer, key: &str) {
        let tombstone = PlainRecord { value: None, ..record(key, "") };
        let offset = writer.send(&self.name, 0, &[tombstone]).unwrap();
        let outcome = Outcome::Open { producer_id: writer.id };
        self.records.push(WrittenRecord { offset, key: key.to_owned(), value: None, outcome });
    }

    #[track_caller]
    fn append(&mut self, producer: &mut Producer, keys: &[&str], outcome: Outcome) {
        for keys in keys.chunks(BATCH_RECORDS) {
            let value =
                |(number, key)| format!("{:.<1$}", format!("{key}-{number}"), self.value_bytes);
            let values = Vec::from_iter((self.records.len()..).zip(keys).map(value));
            let batch =
                Vec::from_iter(keys.iter().zip(&values).map(|(key, value)| record(key, value)));
            let offsets = producer.send(&self.name, 0, &batch).unwrap()..;
            for ((offset, key), value) in offsets.zip(keys).zip(values) {
                let (key, value) = (key.to_string(), Some(value));
                self.records.push(WrittenRecord { offset, key, value, outcome });
            }
        }
    }

    /// Appends records and commits the transaction.
    #[track_caller]
    pub fn write_and_commit(&mut self, writer: &mut Producer, keys: &[&str]) {
        self.write(writer, keys);
        self.commit(writer);
    }

    #[track_caller]
    pub fn commit(&mut self, writer: &mut Producer) {
        self.end(writer, Outcome::Committed);
    }

    #[track_caller]
    pub fn abort(&mut self, writer: &mut Producer) {
        self.end(writer, Outcome::Aborted);
    }

    #[track_caller]
    pub fn end(&mut self, writer: &mut Producer, outcome: Outcome) {
        let ended = if outcome == Outcome::Committed { writer.commit() } else { writer.abort() };
        assert_eq!(ended, Ok(()));
        for record in &mut self.records {
            if record.outcome == (Outcome::Open { producer_id: writer.id }) {
                record.outcome = outcome;
            }
        }
    }

    /// Each writer commits once and aborts once, between records of the other writer and plain records.
    #[track_caller]
    pub fn interleave(&mut self, first: &mut Producer, second: &mut Producer, repeats: usize) {
        let mut writers = [first, second];
        for _ in 0..2 {
            let [winner, loser] = &mut writers;
            self.write(loser, &["shared", "aborted"].repeat(repeats));
            self.write(winner, &["shared", "committed"].repeat(repeats));
            self.write_plain(&["plain"].repeat(repeats));
            self.write_and_commit(winner, &["shared"]);
            self.write(loser, &["shared"]);
            self.write_tombstone(loser, "committed");
            self.abort(loser);
            writers.reverse();
        }
    }

    fn committed(&self) -> Vec<&WrittenRecord> {
        self.records.iter().filter(|record| record.outcome == Outcome::Committed).collect()
    }

    /// The committed records before the first open transaction.
    pub fn stable(&self) -> Vec<&WrittenRecord> {
        let decided = self.records.iter().take_while(|record| !record.is_open());
        decided.filter(|record| record.outcome == Outcome::Committed).collect()
    }

    pub fn keys(&self) -> BTreeSet<&str> {
        self.records.iter().map(|record| record.key.as_str()).collect()
    }

    /// EndTxn may be answered before its markers are written.
    #[track_caller]
    pub fn wait_for_markers(&self) {
        let first_open = self.records.iter().find(|record| record.is_open());
        let end = first_open.map_or("high".to_owned(), |record| record.offset.to_string());
        let query = format!(
            "SELECT stable = {end}, stable, high FROM sys.partitions WHERE log = '{}'",
            self.name
        );
        eventually(&query, || self.cluster.sql(&query), |rows| rows[0].starts_with("true"));
    }

    /// Reads with SQL, Kafka, HTTP, the command line and lookups.
    #[track_caller]
    pub fn check(&self) {
        self.check_sql();
        self.wait_for_markers();
        self.check_scans();
        self.check_keys();
    }

    /// An open transaction does not delay SQL.
    #[track_caller]
    fn check_sql(&self) {
        let (committed, name) = (self.committed(), &self.name);
        let select =
            |rest: &str| self.cluster.sql(&format!("SELECT _offset, _value FROM {name} {rest}"));
        assert_lines(select("ORDER BY _offset"), &committed);
        let count = self.cluster.sql(&format!("SELECT count(*) FROM {name}"));
        assert_eq!(count, [committed.len().to_string()]);
        assert_lines(select("ORDER BY _offset DESC LIMIT 1"), &committed[committed.len() - 1..]);
        let keys = Vec::from_iter(self.keys()).join("', '");
        assert_lines(select(&format!("WHERE _key IN ('{keys}') ORDER BY _offset")), &committed);
    }

    #[track_caller]
    fn check_scans(&self) {
        let stable = self.stable();
        let fetched = |record: &ConsumedRecord| format!("{},{}", record.offset, record.text());
        assert_lines(self.cluster.consume(&self.name, 0).iter().map(fetched), &stable);
        let read = |record: &Value| {
            format!("{},{}", record["offset"], record["value"].as_str().unwrap_or_default())
        };
        assert_lines(self.read("from=start").iter().map(read), &stable);
        let printed = self.cluster.run(&["consume", &self.name, "--until-end"]);
        assert!(printed.lines().eq(stable.iter().map(|record| record.text())), "{printed:.2000}");

        let aborted = self.records.iter().filter(|record| record.outcome == Outcome::Aborted);
        let aborted = Vec::from_iter(aborted);
        if let Some(middle) = aborted.get(aborted.len() / 2) {
            let found = self.cluster.try_consume(&self.name, 0, middle.offset).unwrap();
            let later = stable.partition_point(|record| record.offset < middle.offset);
            assert_lines(found.iter().map(fetched), &stable[later..]);
        }
    }

    #[track_caller]
    fn check_keys(&self) {
        for key in self.keys() {
            let versions = self.committed().into_iter().rev().filter(|record| record.key == key);
            let versions = Vec::from_iter(versions);
            assert_eq!(
                self.value(key),
                versions.first().and_then(|last| last.value.clone()),
                "{key}"
            );
            let path = format!("{}/keys/{key}?all=true&limit=10000", self.path());
            let response = self.cluster.request("GET", &path, Value::Null);
            let found = match response.error_code() {
                Some("key-not-found") => Vec::new(),
                _ => response.all().iter().map(|version| version["offset"].number()).collect(),
            };
            assert_eq!(found, Vec::from_iter(versions.iter().map(|record| record.offset)), "{key}");
        }
    }
}

/// Each line must have the offset and the value of its record. A failure shows only the first difference.
#[track_caller]
fn assert_lines(found: impl IntoIterator<Item = String>, expected: &[&WrittenRecord]) {
    let mut found = found.into_iter();
    for record in expected {
        assert_eq!(found.next(), Some(format!("{},{}", record.offset, record.text())));
    }
    assert_eq!(found.next(), None);
}
