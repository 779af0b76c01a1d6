//! ListTransactions, DescribeTransactions and DescribeProducers.

use super::{NO_PRODUCER, write_producer};
use crate::context::KafkaContext;
use crate::kafka_errors::{
    COORDINATOR_LOAD_IN_PROGRESS, INVALID_REQUEST, NONE, NOT_LEADER_OR_FOLLOWER,
    TRANSACTIONAL_ID_NOT_FOUND, kafka_error, transaction_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{TopicPartitions, WireArray, WireElement, WireWriter};
use pyralog_groups::{Participant, StoredTransaction, TransactionSummary};
use pyralog_model::{Operation, ResourceType};
use pyralog_shen::ActiveProducer;
use std::collections::{BTreeMap, BTreeSet};

/// The states that Kafka knows. The last two never occur here.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];
/// The most bytes of a described transactional id without its name, state and partitions.
const DESCRIPTION_BYTES: usize = 28;
/// A response has about this many producers at most, which take about 32 MiB.
const PRODUCERS_MAX: usize = 800_000;

/// Lists the transactional ids that this node coordinates.
pub(crate) async fn list(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let states = WireArray::<&str>::read(&mut reader, request.version)?;
    let mut producers =
        (0..reader.count()?).map(|_| reader.i64()).collect::<Result<Vec<_>, _>>()?;
    producers.sort_unstable();
    let age_ms_min = if request.version >= 1 { u128::try_from(reader.i64()?).ok() } else { None };
    let wanted: Vec<_> = STATES
        .into_iter()
        .filter(|state| states.len() == 0 || states.clone().any(|it| it == *state))
        .collect();
    let is_selected = |it: &TransactionSummary| {
        wanted.contains(&it.state.as_str())
            && (producers.is_empty() || producers.binary_search(&it.producer.id).is_ok())
            && age_ms_min
                .is_none_or(|min| context.age_of(it).is_some_and(|age| age.as_millis() > min))
    };
    let permit = context.acquire_group_response_memory(request.body.len()).await;
    let listed = request.list_transactions(context).await;
    let mut out = WireWriter::new(request.is_flexible(), 64 + request.body.len());
    out.i32(0); // throttle time
    out.error_code(if listed.is_ok() { NONE } else { COORDINATOR_LOAD_IN_PROGRESS });
    let unknown = states.filter(|state| !STATES.contains(state));
    out.count(unknown.clone().count());
    unknown.for_each(|state| out.string(state));
    let mut listed = listed.unwrap_or_default();
    listed.retain(is_selected);
    out.count(listed.len());
    for summary in listed {
        out.string(&summary.name);
        out.i64(summary.producer.id);
        out.string(summary.state.as_str());
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(permit))
}

pub(crate) async fn describe(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let names = WireArray::<&str>::read(&mut request.reader(), request.version)?;
    let bytes = 64 + request.body.len() + DESCRIPTION_BYTES * names.len();
    let permit = context.acquire_group_response_memory(bytes).await;
    let (mut out, mut handled) = (WireWriter::new(request.is_flexible(), bytes), BTreeSet::new());
    out.i32(0); // throttle time
    out.count(names.len());
    for name in names {
        let described = async { request.transactions(context, name)?.describe(name).await };
        let described = match described.await {
            Ok(Some(_)) if !handled.insert(name) => Err(INVALID_REQUEST),
            Ok(found) => found.ok_or(TRANSACTIONAL_ID_NOT_FOUND),
            Err(error) => Err(transaction_error(&error, true)),
        };
        out.error_code(described.as_ref().err().copied().unwrap_or(NONE));
        out.string(name);
        write_transaction(context, request, described.as_deref().ok(), &mut out);
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(permit))
}

fn write_transaction(
    context: &KafkaContext,
    request: &KafkaRequest,
    stored: Option<&StoredTransaction>,
    out: &mut WireWriter,
) {
    let unfinished = stored.and_then(|it| it.unfinished.as_ref());
    out.string(stored.map_or("", |it| it.state.as_str()));
    out.i32(stored.map_or(0, |it| it.timeout_ms as i32));
    out.i64(unfinished.map_or(-1, |it| it.started_ms));
    write_producer(stored.map_or(NO_PRODUCER, |it| it.producer), out);
    let (directory, mut topics) = (context.view().directory(), BTreeMap::<&str, Vec<i32>>::new());
    for participant in unfinished.iter().flat_map(|it| &it.participants) {
        if let Participant::Partition(id) = participant
            && let Some(log) = directory.log_by_number(id.log)
        {
            topics.entry(log.name.as_str()).or_default().push(id.partition.0 as i32);
        }
    }
    topics.retain(|name, _| request.caller.may(Operation::Describe, ResourceType::Log, name));
    out.count(topics.len());
    for (name, partitions) in topics {
        out.string(name);
        out.i32_array(&partitions);
        out.end_struct();
    }
    out.end_struct();
}

pub(crate) async fn describe_producers(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let topics =
        WireArray::<TopicPartitions<'_, i32>>::read(&mut request.reader(), request.version)?;
    let bytes = 64 + request.body.len() * 9 / 4;
    let permit = context.acquire_group_response_memory(bytes).await;
    let (mut out, mut handled, mut count) =
        (WireWriter::new(request.is_flexible(), bytes), BTreeSet::new(), 0);
    out.i32(0); // throttle time
    out.count(topics.len());
    for topic in topics {
        let log = request.find_log(context, topic.name);
        out.string(topic.name);
        out.count(topic.partitions.len());
        for index in topic.partitions {
            let producers = match log.partition(index, NOT_LEADER_OR_FOLLOWER) {
                Err(code) => Err(code),
                Ok((id, _)) if !handled.insert(id) || count > PRODUCERS_MAX => Err(INVALID_REQUEST),
                Ok((id, records)) => {
                    records.active_producers(id).map_err(|error| kafka_error(error.code))
                }
            };
            out.i32(index);
            out.error_code(producers.as_ref().err().copied().unwrap_or(NONE));
            out.nullable_string((count > PRODUCERS_MAX).then_some("ask for fewer partitions"));
            let producers = producers.unwrap_or_default();
            count += producers.len();
            out.count(producers.len());
            producers.iter().for_each(|producer| write_active_producer(producer, &mut out));
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out).with_permit(permit))
}

fn write_active_producer(producer: &ActiveProducer, out: &mut WireWriter) {
    out.i64(producer.id);
    out.i32(producer.epoch.into());
    out.i32(producer.last_sequence);
    out.i64(-1); // the last timestamp is not kept
    out.i32(-1); // coordinators have no epochs
    out.i64(producer.transaction_start.map_or(-1, |offset| offset.0 as i64));
    out.end_struct();
}
