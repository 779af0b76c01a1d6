//! Logs and counters in memory, for tests of programs. Every log exists and has one partition.

use crate::effect::ProgramEffect;
use crate::record::{LogRecord, StoredRecord};
use crate::value::Value;
use std::collections::BTreeMap;

/// The most bytes of all records and names.
const BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(super) struct MemoryLogs {
    logs: BTreeMap<String, MemoryLog>,
    counters: BTreeMap<String, i64>,
    /// The last id or strict timestamp.
    last_unique: i64,
    bytes: usize,
}

#[derive(Default)]
struct MemoryLog {
    records: Vec<Value>,
    /// The offset of the newest record of each key. `None` for a tombstone.
    newest: BTreeMap<Vec<u8>, Option<usize>>,
}

impl MemoryLogs {
    /// Performs an effect on logs, ids or counters. All others need a node.
    pub(super) fn perform(&mut self, effect: ProgramEffect, now_ms: i64) -> Result<Value, String> {
        Ok(match effect {
            ProgramEffect::Append { log, record, .. } => self.append(log, &record, now_ms)?,
            ProgramEffect::GetRecord { log, key } => {
                let newest = |log: &MemoryLog| Some(log.records[(*log.newest.get(&key)?)?].clone());
                self.logs.get(&log).and_then(newest).unwrap_or_default()
            }
            ProgramEffect::Read { partition: 1.., .. } => {
                return Err("a log in a test has only partition 0".to_owned());
            }
            ProgramEffect::Read { log, offset, limit, .. } => {
                let records = self.logs.get(&log).map_or(&[][..], |log| &log.records);
                let from = usize::try_from(offset).unwrap_or(usize::MAX);
                Value::vector(records.iter().skip(from).take(limit).cloned())
            }
            ProgramEffect::ScarabId | ProgramEffect::Timestamp => {
                self.last_unique += 1;
                Value::Int(self.last_unique)
            }
            ProgramEffect::NextCounter(name) => {
                if !self.counters.contains_key(&name) {
                    self.count_bytes(name.len())?;
                }
                let counter = self.counters.entry(name).or_default();
                *counter += 1;
                Value::Int(*counter)
            }
            ProgramEffect::CounterValue(name) => {
                Value::Int(self.counters.get(&name).copied().unwrap_or(0))
            }
            other => return Err(needs_node(&other)),
        })
    }

    fn append(&mut self, name: String, record: &LogRecord, now_ms: i64) -> Result<Value, String> {
        let offset = self.logs.get(&name).map_or(0, |log| log.records.len());
        let headers = record.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref()));
        let stored = StoredRecord {
            partition: 0,
            offset: offset as u64,
            timestamp: record.timestamp.unwrap_or(now_ms),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: headers.collect(),
        };
        let map = stored.to_map();
        self.count_bytes(name.len() + map.size_bytes())?;
        let log = self.logs.entry(name).or_default();
        log.records.push(map);
        if let Some(key) = &record.key {
            log.newest.insert(key.clone(), record.value.as_ref().map(|_| offset));
        }
        Ok(Value::keyword("ok"))
    }

    /// Counts an entry with this content against the limit.
    fn count_bytes(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes + 64;
        match self.bytes <= BYTES_MAX {
            true => Ok(()),
            false => Err("the logs and counters of a test hold at most 64 MiB".to_owned()),
        }
    }
}

/// The fault of an effect that only a node can perform.
pub(super) fn needs_node(effect: &ProgramEffect) -> String {
    format!("`{}` needs a node, and this program runs without one", effect.name())
}
