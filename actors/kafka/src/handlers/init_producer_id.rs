//! InitProducerId: gives an idempotent producer its id, by which retries are recognised.
//!
//! Every call without a transactional id returns a new producer id with epoch 0, as at Kafka. A
//! producer that sends its old id wants to continue after an error, and a new id is the safest
//! way to do so.
//!
//! While no Obelisk answers, the error is COORDINATOR_LOAD_IN_PROGRESS, as of Kafka's brokers
//! when they have no more producer ids: every client retries. COORDINATOR_NOT_AVAILABLE would
//! make some clients search for the coordinator of a transaction that they do not have. A
//! transactional id is refused with an error that is not retriable.

use crate::authorization::cluster_error;
use crate::context::KafkaContext;
use crate::kafka_errors::{
    COORDINATOR_LOAD_IN_PROGRESS, NONE, TRANSACTIONAL_ID_AUTHORIZATION_FAILED, kafka_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedRequest, WireWriter};
use pyralog_model::{ApiError, CLUSTER_NAME, ErrorCode, Operation, ProducerId, ResourceType};
use std::time::Duration;

/// How long to wait for a producer id before the client is told to retry.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the request, of which only one fact matters: whether it has a transactional id.
pub(crate) fn is_transactional(request: &KafkaRequest) -> Result<bool, MalformedRequest> {
    let mut reader = request.reader();
    let is_transactional = reader.nullable_string()?.is_some();
    reader.i32()?; // transaction timeout
    if request.version >= 3 {
        reader.i64()?; // previous producer id
        reader.i16()?; // previous producer epoch
    }
    reader.skip_tagged_fields()?;
    Ok(is_transactional)
}

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let producer_id = match is_transactional(request)? {
        true => Err(TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
        false => match authorize(request) {
            Ok(()) => allocate_producer_id(context).await,
            Err(error) => Err(cluster_error(error).0),
        },
    };
    let (error, producer_id, epoch) = match producer_id {
        Ok(ProducerId(id)) => (NONE, id as i64, 0),
        Err(error) => (error, -1, -1),
    };
    let mut out = WireWriter::new(request.is_flexible(), 24);
    out.i32(0); // throttle time
    out.error_code(error);
    out.i64(producer_id);
    out.i16(epoch);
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
