//! Logs and counters in memory, for tests of programs. Every log exists and has one partition.

use super::process::ProcessId;
use crate::effect::ProgramEffect;
use crate::record::{LogRecord, StoredRecord};
use crate::value::Value;
use std::collections::BTreeMap;

/// The most bytes of all records and names.
const BYTES_MAX: usize = 64 << 20;
/// The memory of an entry besides its content.
const ENTRY_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct MemoryLogs {
    logs: BTreeMap<String, MemoryLog>,
    /// The appends of each process that is in a procedure, with their logs.
    held: BTreeMap<ProcessId, Vec<(String, LogRecord)>>,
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
    pub(super) fn perform(
        &mut self,
        id: ProcessId,
        effect: ProgramEffect,
        now_ms: i64,
    ) -> Result<Value, String> {
        Ok(match effect {
            ProgramEffect::Append { log, record, .. } if self.held.contains_key(&id) => {
                let append = (log, record);
                self.count_bytes(held_bytes(&append))?;
                self.held.entry(id).or_default().push(append);
                Value::keyword("ok")
            }
            ProgramEffect::Append { log, record, .. } => self.append(log, &record, now_ms)?,
            // The outermost procedure has the savepoint nil.
            ProgramEffect::BeginProcedure => {
                let savepoint = self.held.get(&id).map(|held| Value::count(held.len()));
                self.held.entry(id).or_default();
                savepoint.unwrap_or_default()
            }
            ProgramEffect::EndProcedure { savepoint: Value::Int(count), has_failed } => {
                if has_failed {
                    self.held.entry(id).and_modify(|held| held.truncate(count as usize));
                }
                Value::Nil
            }
            ProgramEffect::EndProcedure { has_failed, .. } => {
                for (log, record) in self.take_held(id).into_iter().filter(|_| !has_failed) {
                    self.append(log, &record, now_ms)?;
                }
                Value::Nil
            }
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

    /// Ends the procedures of a process, and returns their appends.
    pub(super) fn take_held(&mut self, id: ProcessId) -> Vec<(String, LogRecord)> {
        let held = self.held.remove(&id).unwrap_or_default();
        self.bytes -= held.iter().map(|append| held_bytes(append) + ENTRY_BYTES).sum::<usize>();
        held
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
        self.bytes += bytes + ENTRY_BYTES;
        match self.bytes <= BYTES_MAX {
            true => Ok(()),
            false => Err("the logs and counters of a test hold at most 64 MiB".to_owned()),
        }
    }
}

fn held_bytes((log, record): &(String, LogRecord)) -> usize {
    let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let headers =
        record.headers.iter().map(|(name, value)| ENTRY_BYTES + name.len() + length(value));
    log.len() + length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

/// The fault of an effect that only a node can perform.
pub(super) fn needs_node(effect: &ProgramEffect) -> String {
    format!("`{}` needs a node, and this program runs without one", effect.name())
}
