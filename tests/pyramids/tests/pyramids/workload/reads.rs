//! The reads of a partition. Each fails the run if its answer is wrong, and returns an error if it gets
//! no answer.

use super::kafka::{self, TopicPartition};
use crate::cluster::Cluster;
use crate::model::{PartitionModel, StoredRecord, decode_batches, key_name};
use crate::report::{count, fail, require};
use crate::world::NodeProcess;
use bytes::Bytes;
use pyralog_model::ApiError;
use pyralog_query::{CollectedRows, Queries, RunOptions, SqlScalar};
use pyralog_shen::FindKey;
use std::time::Duration;

pub fn kafka_error(code: i16) -> String {
    format!("Kafka's error {code}")
}

/// The result of a call in a process.
pub fn answered<T>(answer: Option<Result<T, ApiError>>) -> Result<T, String> {
    answer.ok_or("no answer")?.map_err(|error| error.to_string())
}

fn partition(model: &PartitionModel) -> TopicPartition<'_> {
    TopicPartition(&model.log, model.id.partition.0)
}

/// Returns the records from an offset on, and the offset after them. All earlier records must be
/// acknowledged.
pub async fn fetch(
    process: &NodeProcess,
    model: &PartitionModel,
    from: u64,
) -> Result<(Vec<StoredRecord>, u64), String> {
    // A fetch that may not wait only starts the download of cold records.
    let wait_ms = if model.kind.is_tiered() { 500 } else { 0 };
    let local_start = process.local_start(model.id);
    let fetched = match wait_ms == 0 && from % 4 == 1 {
        true => kafka::fetch_in_session(process, partition(model), from).await,
        false => kafka::fetch(process, partition(model), from, wait_ms).await,
    };
    let batches = fetched.map_err(|code| {
        let is_wrong = code == kafka::OFFSET_OUT_OF_RANGE && !model.may_have_expired(from);
        require!(!is_wrong, "offset {from} of {model} is out of range");
        kafka_error(code)
    })?;
    let (mut records, end) = decode_batches(batches);
    let end = end.unwrap_or(from);
    model.check_range("a fetch", from, end, &records);
    count("checked fetches");
    if from < end.min(local_start) {
        count("checked cold fetches");
    }
    records.retain(|record| record.offset >= from);
    Ok((records, end))
}

/// The committed records of any partition, from an offset on.
pub async fn fetch_records(
    process: &NodeProcess,
    partition: TopicPartition<'_>,
    mut next: u64,
) -> Result<Vec<StoredRecord>, String> {
    let mut records = Vec::new();
    loop {
        let batches = kafka::fetch(process, partition, next, 200).await;
        let (more, Some(end)) = decode_batches(batches.map_err(kafka_error)?) else {
            return Ok(records);
        };
        records.extend(more.into_iter().filter(|it| it.offset >= next));
        next = end;
    }
}

/// Like `fetch_records`, but has all records up to the end that the leader had at first.
pub async fn fetch_from_leader(
    cluster: &Cluster,
    partition: TopicPartition<'_>,
    mut next: u64,
) -> Result<Vec<StoredRecord>, String> {
    let leader = cluster.leader_of(partition).await.and_then(|node| node.process());
    let (leader, mut records) = (leader.ok_or("there is no leader")?, Vec::new());
    let end = kafka::list_offset(&leader, partition, kafka::LATEST).await.map_err(kafka_error)?;
    while next < end {
        let batches = kafka::fetch(&leader, partition, next, 1_000).await;
        let (more, after) = decode_batches(batches.map_err(kafka_error)?);
        records.extend(more.into_iter().filter(|it| it.offset >= next));
        next = after.ok_or("a transaction is open, or the bucket is slow")?;
    }
    Ok(records)
}

/// Fetches an offset that no record has.
pub async fn fetch_beyond_end(process: &NodeProcess, model: &PartitionModel) -> Result<(), String> {
    match kafka::fetch(process, partition(model), model.sent() + 1_000_000, 0).await {
        Err(kafka::OFFSET_OUT_OF_RANGE) => Ok(()),
        other => Err(format!("a fetch beyond the end gets {other:?}")),
    }
}

pub async fn list_offsets(process: &NodeProcess, model: &PartitionModel) -> Result<(), String> {
    let (acknowledged, known_start) = (model.acknowledged.get(), model.log_start.get());
    let end = kafka::list_offset(process, partition(model), kafka::LATEST).await;
    model.check_end("the latest offset", acknowledged, end.map_err(kafka_error)?);
    let start = kafka::list_offset(process, partition(model), kafka::EARLIEST).await;
    let start = start.map_err(kafka_error)?;
    model.check_log_start("the list of offsets", start);
    require!(
        start >= known_start,
        "the first offset of {model} went from {known_start} to {start}"
    );
    model.log_start.set(start.max(model.log_start.get()));
    count("checked lists of offsets");
    Ok(())
}

pub async fn get(process: &NodeProcess, model: &PartitionModel, key: usize) -> Result<(), String> {
    let (acknowledged, key) = (model.acknowledged.get(), key_name(key));
    let local_start = process.local_start(model.id);
    let found = find_newest(process, partition(model), key.clone()).await?;
    model.check_lookup("get", &key, acknowledged, found.as_ref());
    count("checked lookups");
    if found.is_some_and(|found| model.kind.is_tiered() && found.offset < local_start) {
        count("checked cold lookups");
    }
    Ok(())
}

pub async fn find_newest(
    process: &NodeProcess,
    TopicPartition(log, partition): TopicPartition<'_>,
    key: Bytes,
) -> Result<Option<StoredRecord>, String> {
    let (log, timeout) = (log.to_owned(), Duration::from_secs(2));
    let find = FindKey { key, partition: Some(partition), before: None, records_max: 1, timeout };
    let found = process.ask(|shen| async move {
        let log = shen.view().log(&log).ok_or_else(|| ApiError::unavailable("the log"))?;
        shen.records().find_key(&log, &find).await
    });
    Ok(answered(found.await)?.into_iter().next().map(StoredRecord::from))
}

/// Runs a query for the newest record of a key, or one for the extent of the partition.
pub async fn query(
    process: &NodeProcess,
    model: &PartitionModel,
    key: usize,
    is_lookup: bool,
) -> Result<(), String> {
    let (acknowledged, log, number) = (model.acknowledged.get(), &model.log, model.id.partition.0);
    if is_lookup {
        let condition = format!("_partition = {number} AND _key = 'k{key}'");
        let sql = format!(
            "SELECT _offset, _value FROM {log} WHERE {condition} ORDER BY _offset DESC LIMIT 1"
        );
        let found = run_sql(process, sql).await?.pop().map(|row| StoredRecord {
            offset: integer(&row[0]).expect("a record has an offset"),
            key: Some(key_name(key)),
            value: bytes(&row[1]),
        });
        model.check_lookup("SQL by key", &key_name(key), acknowledged, found.as_ref());
    } else if model.kind.keeps_all() {
        // `count(*)` may need no record, and so no bucket.
        let column = if model.kind.is_tiered() && key.is_multiple_of(2) { "_value" } else { "*" };
        let sql = format!("SELECT count({column}) FROM {log} WHERE _partition = {number}");
        model.check_end("count(*)", acknowledged, count_rows(process, sql).await?);
    } else {
        return Ok(());
    }
    count("checked queries");
    Ok(())
}

pub async fn count_rows(process: &NodeProcess, sql: String) -> Result<u64, String> {
    Ok(integer(&run_sql(process, sql).await?[0][0]).expect("a count is not null"))
}

pub async fn run_sql(
    process: &NodeProcess,
    sql: String,
) -> Result<Vec<Vec<SqlScalar<'static>>>, String> {
    run_sql_with(process, None, sql).await
}

pub async fn run_sql_with(
    process: &NodeProcess,
    snapshot: Option<Queries>,
    sql: String,
) -> Result<Vec<Vec<SqlScalar<'static>>>, String> {
    let rows = process.call(|tree| async move {
        let result =
            snapshot.or(tree.queries).expect("a Pyramid").run(&sql, RunOptions::default()).await?;
        Ok(CollectedRows::collect(result, usize::MAX, usize::MAX).await?.rows)
    });
    answered(rows.await)
}

pub fn integer(value: &SqlScalar<'_>) -> Option<u64> {
    match value {
        SqlScalar::Integer(number) => Some(*number as u64),
        _ => None,
    }
}

pub fn bytes(value: &SqlScalar<'_>) -> Option<Bytes> {
    match value {
        SqlScalar::Bytes(bytes) => Some(Bytes::copy_from_slice(bytes)),
        SqlScalar::Text(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
        SqlScalar::Null => None,
        other => fail(format_args!("SQL returns {other:?} as a value")),
    }
}
