//! Effects on logs, queries, ids and counters.

use super::{EffectFailure, EffectResult, ok};
use crate::ProgramQuery;
use crate::execution::{CodePlace, EffectHost};
use crate::limits::{APPENDED_BYTES_MAX, RESULT_BYTES_MAX, RESULT_ROWS_MAX};
use crate::services::{NodeServices, run_on};
use bytes::Bytes;
use pyralog_batuta::{LogRecord, StoredRecord, Value};
use pyralog_directory::Directory;
use pyralog_durable::{ActorOutput, TimedOutput};
use pyralog_model::{
    ApiError, BatchBuilder, CounterMode, ErrorCode, Offset, Operation, PartitionId, Record,
    ResourceType, partition_of, split_produced_batches,
};
use pyralog_shen::{FindKey, LogMetadata, Shen};
use std::sync::Arc;
use std::time::Duration;

/// The bytes of one read, unless its first batch is larger.
pub const READ_BYTES: usize = 1 << 20;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The map that programs see as a record.
pub fn record_map(partition: u32, offset: u64, record: &Record) -> Value {
    let headers = record.headers.iter().map(|it| (it.key.as_str(), it.value.as_deref())).collect();
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    StoredRecord { partition, offset, timestamp: record.timestamp, key, value, headers }.to_map()
}

pub fn output(log: String, partition: Option<u32>, record: LogRecord) -> TimedOutput {
    let LogRecord { key, value, headers, timestamp } = record;
    let headers = headers.into_iter().map(|(name, value)| (name, value.map(Bytes::from))).collect();
    let (key, value) = (key.map(Bytes::from), value.map(Bytes::from));
    TimedOutput { output: ActorOutput { log, partition, key, value, headers }, timestamp }
}

/// Checks that the log would accept the record now.
pub fn check_output(services: &NodeServices, timed: &TimedOutput) -> Result<(), ApiError> {
    services.durable.check_output(&timed.output)?;
    let Some(timestamp) = timed.timestamp else { return Ok(()) };
    let limits = find_log(&services.shen, &timed.output.log)?.settings.timestamp_limits();
    limits.check(timestamp, services.clock.wall().0)
}

/// Appends a checked record, and returns when it is durable. Without a key, `sender` decides the
/// partition.
async fn append_now(
    services: Arc<NodeServices>,
    TimedOutput { output, timestamp }: TimedOutput,
    sender: String,
) -> Result<(), ApiError> {
    let (log, key) = (find_log(&services.shen, &output.log)?, output.key.as_deref());
    let by_key = || partition_of(key.unwrap_or(sender.as_bytes()), log.partitions);
    let partition = PartitionId::new(log.number.0, output.partition.unwrap_or_else(by_key));
    let headers = output.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref()));
    let mut batch = BatchBuilder::new();
    let timestamp = timestamp.unwrap_or_else(|| services.clock.wall().0);
    batch.push(timestamp, key, output.value.as_deref(), &headers.collect::<Vec<_>>());
    let batches = split_produced_batches(batch.finish().expect("it has a record"));
    let batches = batches.expect("the builder makes valid batches");
    services.shen.records().append(partition, batches).await?.await.map(drop)
}

fn find_log(shen: &Shen, name: &str) -> Result<Arc<LogMetadata>, ApiError> {
    shen.view().log(name).ok_or_else(|| {
        let message = format!("there is no log {name:?}; `pyralog log create` makes it");
        ApiError::new(ErrorCode::LogNotFound, message)
    })
}

impl EffectHost {
    /// Runs an operation on the node's main runtime, when the program's limit of operations allows it.
    async fn operation<T, F>(
        &mut self,
        effect: &str,
        operation: impl FnOnce(Arc<NodeServices>) -> F,
    ) -> Result<T, EffectFailure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        self.count_operation(effect)?;
        let _permit = self.program.operations.acquire().await;
        let services = &self.program.services;
        Ok(run_on(&services.main, operation(Arc::clone(services))).await?)
    }

    pub(super) async fn catch_up_with_schemas(&mut self) -> Result<(), EffectFailure> {
        let (services, schemas) = (&self.program.services, self.program.services.shen.schemas());
        Ok(run_on(&services.main, async move { schemas.catch_up_for_check().await }).await?)
    }

    /// The record is appended exactly once after the commit.
    pub(super) fn append_at_commit(&mut self, output: TimedOutput) -> EffectResult {
        check_output(&self.program.services, &output)?;
        if let CodePlace::Durable(commit) = &mut self.place {
            commit.append(output)?;
        }
        Ok(ok())
    }

    /// Returns when the record is durable. Without a key, a process always uses the same partition.
    pub(super) async fn append(&mut self, output: TimedOutput) -> EffectResult {
        check_output(&self.program.services, &output)?;
        self.appended_bytes += output.output.bytes();
        if self.appended_bytes > APPENDED_BYTES_MAX {
            let limit = APPENDED_BYTES_MAX >> 20;
            return Err(format!("one message may append at most {limit} MiB").into());
        }
        let sender = self.own_process("append")?.address().to_owned();
        self.operation("append", |services| append_now(services, output, sender))
            .await
            .map(|()| ok())
    }

    /// The newest record with a key, or nil if there is none or it is a tombstone.
    pub(super) async fn get_record(&mut self, log: String, key: Vec<u8>) -> EffectResult {
        let find = FindKey {
            key: key.into(),
            partition: None,
            before: None,
            records_max: 1,
            timeout: LOOKUP_TIMEOUT,
        };
        let lookup = |services: Arc<NodeServices>| async move {
            services.shen.records().find_key(&*find_log(&services.shen, &log)?, &find).await
        };
        let found = self.operation("get-record", lookup).await?;
        let newest = found.first().filter(|found| found.record.value.is_some());
        Ok(newest.map_or(Value::Nil, |found| {
            record_map(found.partition.partition.0, found.offset.0, &found.record)
        }))
    }

    /// Returns fewer records than `limit` only at the end of the partition.
    pub(super) async fn read(
        &mut self,
        log: String,
        partition: u32,
        mut offset: u64,
        limit: usize,
    ) -> EffectResult {
        if limit > RESULT_ROWS_MAX {
            return Err(
                format!("`read` returns at most {RESULT_ROWS_MAX} records at a time").into()
            );
        }
        let id = PartitionId::new(find_log(&self.program.services.shen, &log)?.number.0, partition);
        let (mut records, mut bytes) = (Vec::new(), 0);
        loop {
            let open = move |services: Arc<NodeServices>| async move {
                services.shen.records().reader_of_remaining(id, Offset(offset), READ_BYTES).await
            };
            let mut reader = self.operation("read", open).await?;
            while records.len() < limit {
                let Some(next) = reader.next_record()? else { break };
                if bytes >= RESULT_BYTES_MAX {
                    let (size, count) = (RESULT_BYTES_MAX >> 20, records.len());
                    let message = format!(
                        "`read` returns about {size} MiB at a time; lower :limit to {count}"
                    );
                    return Err(message.into());
                }
                let map = record_map(partition, next.offset.0, &next.record);
                bytes += map.size_bytes();
                records.push(map);
            }
            offset = reader.position().0;
            let is_at_end = offset >= reader.watermarks().stable.0;
            if records.len() >= limit || is_at_end {
                return Ok(Value::vector(records));
            }
        }
    }

    pub(super) async fn query(&mut self, sql: String, parameters: Vec<Value>) -> EffectResult {
        self.count_operation("query")?;
        let _permit = self.program.queries.acquire().await;
        let (rows_max, bytes_max) = (RESULT_ROWS_MAX, RESULT_BYTES_MAX);
        let query = ProgramQuery {
            sql,
            parameters,
            rows_max,
            bytes_max,
            caller: self.program.caller.clone(),
        };
        Ok(self.program.services.queries.run(query).await?)
    }

    pub(super) async fn scarab_id(&mut self) -> EffectResult {
        let next = |services: Arc<NodeServices>| async move { services.pharaoh.new_ids(1).await };
        Ok(Value::integer(self.operation("scarab-id", next).await?.0.into()))
    }

    /// A strict timestamp of the Obelisks.
    pub(super) async fn timestamp(&mut self) -> EffectResult {
        let next = |services: Arc<NodeServices>| async move {
            services.pharaoh.strict_timestamps(1).await
        };
        Ok(Value::integer(self.operation("timestamp", next).await?.0.into()))
    }

    /// Creates an exact counter if there is none with this name.
    pub(super) async fn next_counter(&mut self, name: String) -> EffectResult {
        let caller = self.program.caller.clone();
        let next = |services: Arc<NodeServices>| async move {
            let (name, pharaoh) = (Directory::user_counter_name(&name)?, &services.pharaoh);
            match pharaoh.next_values(&name, 1).await {
                Err(error) if error.code == ErrorCode::CounterNotFound => {
                    caller.check(Operation::Create, ResourceType::Counter, name.as_str())?;
                    pharaoh.create_counter(name.clone(), CounterMode::Exact).await?;
                    pharaoh.next_values(&name, 1).await
                }
                issued => issued,
            }
        };
        Ok(Value::integer(self.operation("next-counter", next).await?.first.into()))
    }

    /// 0 for a counter that does not exist.
    pub(super) async fn counter_value(&mut self, name: String) -> EffectResult {
        let value = |services: Arc<NodeServices>| async move {
            match services.pharaoh.counter_value(&Directory::user_counter_name(&name)?).await {
                Err(error) if error.code == ErrorCode::CounterNotFound => Ok(0),
                view => view.map(|view| view.value),
            }
        };
        Ok(Value::integer(self.operation("counter-value", value).await?.into()))
    }
}
