//! TxnOffsetCommit: stores offsets that count once their transaction commits.

use super::{LEADER_EPOCH_SINCE, OffsetCommitRequest, commit_offsets, for_all_partitions, respond};
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::transactions::group_participant;
use crate::kafka_errors::{
    COORDINATOR_LOAD_IN_PROGRESS, UNKNOWN_TOPIC_OR_PARTITION, group_error, participant_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireArray, WireElement};
use pyralog_groups::{ProducerAction, ProducerRequest};
use pyralog_model::ProducerEpoch;

/// From this version on, the request adds its group to the transaction (KIP-890).
const ADDS_GROUP_SINCE: i16 = 5;

/// The transactional id, its producer, and the offsets.
fn read(
    request: &KafkaRequest,
) -> Result<(&str, ProducerEpoch, OffsetCommitRequest<'_>), MalformedMessage> {
    let (version, mut reader) = (request.version, request.reader());
    let (name, group) = (reader.string()?, reader.string()?);
    let producer = ProducerEpoch::read(&mut reader, version)?;
    let (generation, member, instance) = match version {
        ..3 => (-1, "", None),
        _ => (reader.i32()?, reader.string()?, reader.nullable_string()?),
    };
    let offset_commit_version = if version >= 2 { LEADER_EPOCH_SINCE } else { 0 };
    let topics = WireArray::read(&mut reader, offset_commit_version)?;
    let transaction = None;
    Ok((
        name,
        producer,
        OffsetCommitRequest { group, generation, member, instance, topics, transaction },
    ))
}

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (name, producer, mut body) = read(request)?;
    // Every client repeats the request after both codes, but kafkajs only after the first.
    let retriable = match request.may_be_from_kafkajs() {
        true => UNKNOWN_TOPIC_OR_PARTITION,
        false => COORDINATOR_LOAD_IN_PROGRESS,
    };
    let code = |error| participant_error(&error, retriable);
    let consent = async {
        let transactions = request.transactions(context, name).map_err(code)?;
        let (group, groups) = group_participant(context, request, body.group)?;
        groups.ensure_coordinator(body.group).await.map_err(|it| group_error(&it))?;
        let group = [group].into();
        let (action, connection) = match request.version {
            ..ADDS_GROUP_SINCE => (ProducerAction::Verify(producer, group), Some(addresses.client)),
            _ => (ProducerAction::Add(producer, group), None),
        };
        let request = ProducerRequest { name: name.to_owned(), connection, action };
        Ok((groups, transactions.consent(request).await.map_err(code)?))
    };
    let errors = match consent.await {
        Ok((groups, transaction)) => {
            body.transaction = Some((producer.id, transaction));
            commit_offsets(context, request, groups, &body).await
        }
        Err(error) => for_all_partitions(&body, error),
    };
    Ok(respond(request, body, errors, true))
}
