//! InitProducerId: gives an idempotent producer its id, by which retries are recognised.
//!
//! Every call without a transactional id returns a new producer id with epoch 0, as at Kafka. A
//! producer that sends its old id wants to continue after an error, and a new id is the safest
//! way to do so.
//!
//! While no Obelisk answers, the error is COORDINATOR_LOAD_IN_PROGRESS, as of Kafka's brokers
//! when they have no more producer ids: every client retries. COORDINATOR_NOT_AVAILABLE would
//! make some clients search for the coordinator of a transaction that they do not have.
//!
//! A request with a transactional id goes to its coordinator, which needs no Obelisk for it.

use crate::authorization::cluster_error;
use crate::client_library::ClientLibrary;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::transactions::{NO_PRODUCER, write_producer};
use crate::kafka_errors::{COORDINATOR_LOAD_IN_PROGRESS, NONE, kafka_error, transaction_error};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireElement, WireWriter};
use pyralog_groups::{ProducerAction, ProducerRequest, TransactionError};
use pyralog_model::{
    ApiError, CLUSTER_NAME, ErrorCode, Operation, ProducerEpoch, ProducerId, ResourceType,
};
use std::time::Duration;

/// How long to wait for a producer id before the client is told to retry.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(2);

/// The first version with the error PRODUCER_FENCED.
const FENCED_SINCE: i16 = 4;

/// The transactional id and its request, if the producer has one.
pub(crate) fn read(
    request: &KafkaRequest,
) -> Result<Option<(&str, ProducerAction)>, MalformedMessage> {
    let mut reader = request.reader();
    let (name, timeout_ms) = (reader.nullable_string()?, reader.i32()?);
    let previous = if request.version >= 3 {
        ProducerEpoch::read(&mut reader, request.version)?
    } else {
        NO_PRODUCER
    };
    reader.skip_tagged_fields()?;
    // No producer has the id 0. @platformatic/kafka sends it instead of -1.
    let recovering = (previous.id > 0).then_some(previous);
    Ok(name.map(|name| (name, ProducerAction::Init { timeout_ms, recovering })))
}

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let producer = match read(request)? {
        Some((name, action)) => {
            let init = async {
                let transactions = request.transactions(context, name)?;
                // After a failed batch, kafka-python takes a new epoch in the middle of its transaction. That
                // aborts the earlier records, but the client would report a commit.
                if request.library == ClientLibrary::KafkaPython
                    && matches!(action, ProducerAction::Init { recovering: Some(_), .. })
                {
                    return Err(TransactionError::Fenced);
                }
                let (name, connection) = (name.to_owned(), Some(addresses.client));
                transactions.init(ProducerRequest { name, connection, action }).await
            };
            Box::pin(init)
                .await
                .map_err(|error| transaction_error(&error, request.version >= FENCED_SINCE))
        }
        None => match authorize(request) {
            Ok(()) => allocate_producer_id(context)
                .await
                .map(|id| ProducerEpoch { id: id.0 as i64, epoch: 0 }),
            Err(error) => Err(cluster_error(error).0),
        },
    };
    let mut out = WireWriter::new(request.is_flexible(), 24);
    out.i32(0); // throttle time
    out.error_code(producer.err().unwrap_or(NONE));
    write_producer(producer.unwrap_or(NO_PRODUCER), &mut out);
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

fn authorize(request: &KafkaRequest) -> Result<(), ApiError> {
    match request.caller.may(Operation::IdempotentWrite, ResourceType::Cluster, CLUSTER_NAME) {
        true => Ok(()),
        false => request.caller.check_any(request.operation(), ResourceType::Log),
    }
}

async fn allocate_producer_id(context: &KafkaContext) -> Result<ProducerId, i16> {
    match tokio::time::timeout(ALLOCATION_TIMEOUT, context.producer_ids.next()).await {
        Ok(Ok(producer_id)) => Ok(producer_id),
        Err(_) => Err(COORDINATOR_LOAD_IN_PROGRESS),
        Ok(Err(error)) => {
            tracing::debug!(%error, "no producer id could be allocated");
            Err(match error.code {
                ErrorCode::ObeliskAway
                | ErrorCode::Unavailable
                | ErrorCode::Timeout
                // Retriable, because an operator can restore the right directory.
                | ErrorCode::DirectoryDiverged => COORDINATOR_LOAD_IN_PROGRESS,
                code => kafka_error(code),
            })
        }
    }
}
