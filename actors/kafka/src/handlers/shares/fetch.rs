//! ShareFetch and ShareAcknowledge. A fetch applies its acknowledgements, and takes records while they become durable.

use super::request::{
    FetchLimits, RENEWAL_SINCE, SessionPartition, ShareRequest, acknowledgements,
};
use super::session::{FINAL_EPOCH, ShareFetchSession};
use super::{ShareConnection, write_error};
use crate::context::KafkaContext;
use crate::handlers::fetch::{QuotaTurn, RECHECK_INTERVAL};
use crate::handlers::partition_id;
use crate::kafka_errors::*;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use pyralog_shares::{TakeLimits, TakenRecords};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};

/// A change of a leader ends no wait, so the client hears of it after this time.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The wait of a fetch with an error. Clients repeat such a fetch at once.
const ERROR_WAIT: Duration = Duration::from_millis(100);
/// A slower read goes on while the fetch asks other partitions.
const READ_TIMEOUT: Duration = Duration::from_millis(50);
/// How often a fetch looks again while the records have fewer bytes than it asks for. It holds no lock meanwhile.
const SMALL_TAKE_INTERVAL: Duration = Duration::from_millis(50);
/// The acknowledged partitions of one request that are in progress together.
const COMMITS_MAX: usize = 1_024;

type ByPartition<T> = BTreeMap<SessionPartition, Result<T, KafkaError>>;

#[derive(Default)]
struct Fetched {
    partitions: ByPartition<TakenRecords>,
    throttle: Duration,
    memory: Option<OwnedSemaphorePermit>,
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
    slot: &mut Option<ShareFetchSession>,
    turn: &mut QuotaTurn,
    connection: &ShareConnection,
) -> Result<KafkaResponse, CloseReason> {
    let body = ShareRequest::read(request)?;
    let (mut acknowledged, mut fetched) = (ByPartition::new(), Fetched::default());
    let session = ShareFetchSession::of_request(slot, context, request, &body);
    let result = session.as_ref().map(drop).map_err(KafkaError::clone);
    if let Ok(session) = session {
        let limits = body.fetch.filter(|it| {
            it.records_max > 0 && it.bytes_max > 0 && body.session_epoch != FINAL_EPOCH
        });
        let fetching = async {
            match limits {
                Some(limits) => tokio::select! {
                    biased;
                    () = connection.closed() => Fetched::default(),
                    fetched = fetch(context, request, session, limits, turn) => fetched,
                },
                None => Fetched::default(),
            }
        };
        (acknowledged, fetched) =
            tokio::join!(biased; acknowledge(context, request, session, &body), fetching);
        if let Some(taken) = fetched.partitions.values().flatten().next() {
            connection.set_lock_time(taken.lock);
        }
        if body.session_epoch == FINAL_EPOCH {
            *slot = None;
        }
    }
    let (mut out, mut chunks) = (WireWriter::new(true, 256), Vec::new());
    out.throttle_time(fetched.throttle);
    write_error(&result, &mut out);
    if body.fetch.is_some() || request.version >= RENEWAL_SINCE {
        out.i32(connection.lock_time().as_millis() as i32);
    }
    let mut partitions =
        Vec::from_iter(acknowledged.keys().chain(fetched.partitions.keys()).copied());
    partitions.sort_unstable();
    partitions.dedup();
    out.count(partitions.chunk_by(|one, next| one.0 == next.0).count());
    for topic in partitions.chunk_by(|one, next| one.0 == next.0) {
        out.uuid(topic[0].0);
        out.count(topic.len());
        for partition in topic {
            let taken = body.fetch.map(|_| {
                fetched.partitions.remove(partition).unwrap_or(Ok(TakenRecords::default()))
            });
            write_partition(
                partition.1,
                acknowledged.remove(partition).unwrap_or(Ok(())),
                taken,
                &mut out,
                &mut chunks,
            );
        }
        out.end_struct();
    }
    out.count(0); // addresses of new leaders
    out.end_struct();
    let response = KafkaResponse::from_chunks(request, chunks, &mut out);
    Ok(match fetched.memory {
        Some(memory) => response.with_permit(memory),
        None => response,
    })
}

async fn acknowledge(
    context: &KafkaContext,
    request: &KafkaRequest,
    session: &ShareFetchSession,
    body: &ShareRequest<'_>,
) -> ByPartition<()> {
    let (mut results, mut running) = (ByPartition::new(), FuturesUnordered::new());
    let mut counts = BTreeMap::<_, usize>::new();
    let named =
        || body.partitions().filter(|(_, batches)| batches.len() > 0 || body.fetch.is_none());
    named().for_each(|(partition, _)| *counts.entry(partition).or_default() += 1);
    for (partition, batches) in Vec::from_iter(named()) {
        let is_repeated = counts[&partition] > 1;
        running.push(async move {
            let result = async {
                if is_repeated {
                    return Err((
                        INVALID_REQUEST,
                        "the request names this partition more than once".to_owned(),
                    ));
                }
                let (id, all) = (
                    find_partition(context, partition)?,
                    acknowledgements(batches, request.version)?,
                );
                session
                    .worker
                    .acknowledge(&request.caller, id, all)
                    .await
                    .map_err(acknowledgement_error)
            };
            (partition, result.await)
        });
        if running.len() == COMMITS_MAX {
            results.extend(running.next().await);
        }
    }
    results.extend(running.collect::<Vec<_>>().await);
    results
}

async fn fetch(
    context: &KafkaContext,
    request: &KafkaRequest,
    session: &ShareFetchSession,
    limits: FetchLimits,
    turn: &mut QuotaTurn,
) -> Fetched {
    let (caller, mut fetched) = (&request.caller, Fetched::default());
    let mut deadline = Instant::now() + limits.wait.min(WAIT_MAX);
    let quota_wait = turn.wait_time(caller);
    if !quota_wait.is_zero() {
        sleep(quota_wait.min(RECHECK_INTERVAL)).await;
    }
    if quota_wait > RECHECK_INTERVAL {
        return Fetched { throttle: turn.wait_time(caller), ..fetched };
    }
    let mut names = BTreeMap::new();
    for partition in &session.partitions {
        match find_partition(context, *partition) {
            Ok(id) => _ = names.insert(id, *partition),
            Err(error) => _ = fetched.partitions.insert(*partition, Err(error)),
        }
    }
    let ids = Vec::from_iter(names.keys().copied());
    let mut candidates = ids.clone();
    loop {
        let memory =
            context.acquire_fetch_memory(limits.bytes_max.min(QuotaTurn::bytes_max(caller))).await;
        let take_limits = TakeLimits {
            records_max: limits.records_max,
            bytes_max: memory.num_permits(),
            read_timeout: READ_TIMEOUT,
        };
        let results = session.worker.take(caller, &candidates, take_limits).await;
        let may_wait = Instant::now() < deadline
            && fetched.partitions.is_empty()
            && results.iter().all(|(_, taken)| taken.is_ok());
        if may_wait && session.worker.undo_small_take(&results, take_limits, limits.bytes_min).await
        {
            drop((memory, results));
            sleep_until(deadline.min(Instant::now() + SMALL_TAKE_INTERVAL)).await;
            candidates.clone_from(&ids);
            continue;
        }
        for (id, taken) in results {
            fetched.partitions.insert(names[&id], taken.map_err(fetch_error));
        }
        let bytes =
            fetched.partitions.values().flatten().flat_map(|it| &it.batches).map(Vec::len).sum();
        if bytes > 0 {
            turn.end(caller, bytes);
            return Fetched { memory: Some(memory), ..fetched };
        }
        drop(memory);
        if !fetched.partitions.is_empty() {
            deadline = deadline.min(Instant::now() + ERROR_WAIT);
        }
        candidates = session.worker.wait(&ids, deadline).await;
        if candidates.is_empty() || Instant::now() >= deadline {
            return fetched;
        }
    }
}

fn find_partition(
    context: &KafkaContext,
    (topic_id, index): SessionPartition,
) -> Result<PartitionId, KafkaError> {
    let log = context.view().log_by_topic_id(topic_id);
    partition_id(log.as_deref(), index).ok_or_else(|| {
        let code = match context.unknown_log(NOT_LEADER_OR_FOLLOWER) {
            UNKNOWN_TOPIC_OR_PARTITION if log.is_none() => UNKNOWN_TOPIC_ID,
            code => code,
        };
        (code, "there is no such partition".to_owned())
    })
}

/// Java's consumer fails after a code that it does not expect here.
fn fetch_error(error: ApiError) -> KafkaError {
    let code = match kafka_error(error.code) {
        code @ (TOPIC_AUTHORIZATION_FAILED
        | UNKNOWN_TOPIC_OR_PARTITION
        | CORRUPT_MESSAGE
        | KAFKA_STORAGE_ERROR) => code,
        _ => NOT_LEADER_OR_FOLLOWER,
    };
    (code, error.message)
}

fn acknowledgement_error(error: ApiError) -> KafkaError {
    match error.code {
        // The group was deleted, and its locks with it.
        ErrorCode::GroupNotFound => (INVALID_RECORD_STATE, error.message),
        _ => error_with_message(error),
    }
}

/// `taken` is `None` for ShareAcknowledge.
fn write_partition(
    index: i32,
    acknowledged: Result<(), KafkaError>,
    taken: Option<Result<TakenRecords, KafkaError>>,
    out: &mut WireWriter,
    chunks: &mut Vec<Bytes>,
) {
    out.i32(index);
    taken.iter().for_each(|taken| write_error(taken, out));
    write_error(&acknowledged, out);
    out.i32(-1); // the new leader, which the client finds in the metadata
    out.i32(-1); // its epoch
    out.end_struct();
    if let Some(TakenRecords { batches, ranges, .. }) = taken.map(Result::unwrap_or_default) {
        out.count(batches.iter().map(Vec::len).sum());
        chunks.push(out.take_written());
        chunks.extend(batches.into_iter().map(Bytes::from));
        out.count(ranges.len());
        for range in ranges {
            out.i64(range.first as i64);
            out.i64(range.last as i64);
            out.i16(range.attempt.try_into().unwrap_or(i16::MAX));
            out.end_struct();
        }
    }
    out.end_struct();
}
