//! AddPartitionsToTxn, AddOffsetsToTxn and EndTxn: the requests of a producer to its coordinator.
//!
//! The version of a request selects the protocol. In the new one (KIP-890), Produce and TxnOffsetCommit
//! add their participants, and EndTxn raises the epoch.

pub(crate) mod admin;

use crate::authorization::NamedLog;
use crate::client_warnings::ClientLimit;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::kafka_errors::{
    CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS, INVALID_TOPIC, NONE,
    OPERATION_NOT_ATTEMPTED, group_error, transaction_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{
    MalformedMessage, TopicPartitions, WireArray, WireElement, WireReader, WireWriter,
};
use pyralog_groups::{
    Groups, Participant, ProducerAction, ProducerRequest, TransactionError, TransactionResult,
    Transactions, check_group_name,
};
use pyralog_model::{Operation, PartitionId, ProducerEpoch, TransactionOutcome};
use pyralog_shen::Records;
use std::collections::BTreeSet;

/// The first version of all three requests with the error PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;
/// The first version of EndTxn in the new protocol.
const NEW_END_SINCE: i16 = 5;
/// The producer in a response with an error.
pub(super) const NO_PRODUCER: ProducerEpoch = ProducerEpoch { id: -1, epoch: -1 };

impl WireElement<'_> for ProducerEpoch {
    fn read(reader: &mut WireReader<'_>, _: i16) -> Result<ProducerEpoch, MalformedMessage> {
        Ok(ProducerEpoch { id: reader.i64()?, epoch: reader.i16()? })
    }
}

/// A request and the fields with which it begins.
struct ProducerCall<'a> {
    request: &'a KafkaRequest,
    addresses: ConnectionAddresses,
    name: &'a str,
    producer: ProducerEpoch,
}

impl<'a> ProducerCall<'a> {
    fn read(
        request: &'a KafkaRequest,
        addresses: ConnectionAddresses,
    ) -> Result<(Self, WireReader<'a>), MalformedMessage> {
        let mut reader = request.reader();
        let (name, producer) =
            (reader.string()?, ProducerEpoch::read(&mut reader, request.version)?);
        Ok((ProducerCall { request, addresses, name, producer }, reader))
    }

    fn authorize<'c>(&self, context: &'c KafkaContext) -> Result<&'c Transactions, i16> {
        self.request.transactions(context, self.name).map_err(|error| self.code(&error))
    }

    /// Sends an action to the coordinator.
    async fn send<T, F: Future<Output = TransactionResult<T>>>(
        &self,
        action: ProducerAction,
        call: impl Fn(ProducerRequest) -> F,
    ) -> Result<T, i16> {
        let (name, connection) = (self.name.to_owned(), Some(self.addresses.client));
        let request = ProducerRequest { name, connection, action };
        let repeat = self.request.is_repeated_by_node().then(|| request.clone());
        let result = match (call(request).await, repeat) {
            (Err(TransactionError::Concurrent), Some(repeat)) => call(repeat).await,
            (result, _) => result,
        };
        result.map_err(|error| self.code(&error))
    }

    async fn add(
        &self,
        transactions: &Transactions,
        participants: BTreeSet<Participant>,
    ) -> Result<(), i16> {
        let add = ProducerAction::Add(self.producer, participants);
        self.send(add, |request| transactions.add_participants(request)).await
    }

    fn code(&self, error: &TransactionError) -> i16 {
        transaction_error(error, self.request.version >= FENCED_SINCE)
    }
}

/// Adds all partitions or none.
pub(crate) async fn add_partitions(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (call, mut reader) = ProducerCall::read(request, addresses)?;
    let topics = WireArray::<TopicPartitions<'_, i32>>::read(&mut reader, request.version)?;
    let (allowed, mut participants, mut errors) =
        (call.authorize(context), BTreeSet::new(), Vec::new());
    for topic in topics.clone().take_while(|_| allowed.is_ok()) {
        let log = request.find_log(context, topic.name);
        let checked = topic.partitions.map(|index| {
            participant(&log, index).map(|(id, _)| participants.insert(Participant::Partition(id)))
        });
        errors.extend(checked.map(|checked| checked.err().unwrap_or(NONE)));
    }
    let added = match allowed {
        Ok(_) if errors.iter().any(|error| *error != NONE) => Err(OPERATION_NOT_ATTEMPTED),
        Ok(transactions) if !participants.is_empty() => call.add(transactions, participants).await,
        other => other.map(drop),
    };
    let (mut out, mut errors) = (
        WireWriter::new(request.is_flexible(), 64 + request.body.len() * 7 / 4),
        errors.into_iter(),
    );
    out.i32(0); // throttle time
    out.count(topics.len());
    for topic in topics {
        out.string(topic.name);
        out.count(topic.partitions.len());
        for index in topic.partitions {
            out.i32(index);
            out.error_code(
                errors.next().filter(|error| *error != NONE).or(added.err()).unwrap_or(NONE),
            );
            out.end_struct();
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// A partition that may get a marker.
pub(super) fn participant<'a>(
    log: &NamedLog<'a>,
    index: i32,
) -> Result<(PartitionId, &'a Records), i16> {
    let partition = log.partition(index, COORDINATOR_LOAD_IN_PROGRESS)?;
    match log.get().is_some_and(|log| log.name.is_internal()) {
        true => Err(INVALID_TOPIC),
        false => Ok(partition),
    }
}

pub(crate) async fn add_offsets(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (call, mut reader) = ProducerCall::read(request, addresses)?;
    let group = reader.string()?;
    let added = async {
        let transactions = call.authorize(context)?;
        call.add(transactions, [group_participant(context, request, group)?.0].into()).await
    };
    let mut out = WireWriter::new(request.is_flexible(), 8);
    out.i32(0); // throttle time
    out.error_code(added.await.err().unwrap_or(NONE));
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

/// A group that may get offsets from the caller.
pub(super) fn group_participant<'a>(
    context: &'a KafkaContext,
    request: &KafkaRequest,
    group: &str,
) -> Result<(Participant, &'a Groups), i16> {
    let code = |error| group_error(&error);
    let groups = request.groups_for(Operation::Read, context, group).map_err(code)?;
    check_group_name(group).map_err(code)?;
    Ok((Participant::Group(group.to_owned()), groups))
}

pub(crate) async fn end(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let (call, mut reader) = ProducerCall::read(request, addresses)?;
    let outcome =
        if reader.bool()? { TransactionOutcome::Commit } else { TransactionOutcome::Abort };
    let raises_epoch = request.version >= NEW_END_SINCE;
    let ended = async {
        let transactions = call.authorize(context)?;
        let end = ProducerAction::End { producer: call.producer, outcome, raises_epoch };
        call.send(end, |request| transactions.end(request)).await
    };
    let (ended, mut out) = (ended.await, WireWriter::new(request.is_flexible(), 24));
    if ended == Err(CONCURRENT_TRANSACTIONS)
        && request.may_be_from_kafkajs()
        && !request.is_repeated_by_node()
    {
        let message = "a producer must repeat the end of its transaction after a new connection or a \
                       failover; kafkajs cannot, so put \"kafkajs\" into its clientId";
        context.warnings.warn(addresses.client.ip(), ClientLimit::RepeatedEnd, message);
    }
    out.i32(0); // throttle time
    out.error_code(ended.err().unwrap_or(NONE));
    if raises_epoch {
        write_producer(ended.unwrap_or(NO_PRODUCER), &mut out);
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

pub(super) fn write_producer(producer: ProducerEpoch, out: &mut WireWriter) {
    out.i64(producer.id);
    out.i16(producer.epoch);
}
