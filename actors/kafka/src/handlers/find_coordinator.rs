//! FindCoordinator: the node that coordinates a group or a transactional id. It is the node that has its
//! partition of the internal log `__groups`. The first search for a coordinator creates that
//! log. While no node leads the partition, its groups have no coordinator, and clients search again.
//!
//! While a node of an earlier release prevents transactions, they are refused with the only error after
//! which every client gives up.
//! All other errors tell the client to retry, because librdkafka searches for a
//! coordinator also for consumers that only assign partitions to themselves, and reports an
//! error that is not retriable to the application.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::admin::KafkaError;
use crate::kafka_errors::{
    COORDINATOR_NOT_AVAILABLE, INVALID_REQUEST, NONE, NOT_COORDINATOR, group_error,
    transaction_error,
};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::{MalformedMessage, WireWriter};
use pyralog_groups::{GROUPS_LOG, GroupError, TransactionError};
use pyralog_model::{ErrorCode, PartitionId};
use pyralog_shen::BrokerAddress;

/// Kafka's codes of coordinator types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// The approximate bytes of a coordinator in the response, without its key.
const COORDINATOR_BYTES: usize = 40;

/// The first version with several keys in a request.
const MANY_KEYS_SINCE: i16 = 4;

/// The coordinator; `None` if it is this node.
type CoordinatorResult = Result<Option<BrokerAddress>, KafkaError>;

pub(crate) struct FindCoordinatorRequest<'a> {
    key_type: i8,
    keys: Vec<&'a str>,
}

impl FindCoordinatorRequest<'_> {
    pub(crate) fn read(
        request: &KafkaRequest,
    ) -> Result<FindCoordinatorRequest<'_>, MalformedMessage> {
        let mut reader = request.reader();
        if request.version < MANY_KEYS_SINCE {
            let keys = vec![reader.string()?];
            let key_type = if request.version >= 1 { reader.i8()? } else { GROUP };
            return Ok(FindCoordinatorRequest { key_type, keys });
        }
        let key_type = reader.i8()?;
        Ok(FindCoordinatorRequest { key_type, keys: reader.strings()? })
    }
}

pub(crate) async fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let version = request.version;
    let FindCoordinatorRequest { key_type, keys } = FindCoordinatorRequest::read(request)?;
    let capacity = 64 + request.body.len() + COORDINATOR_BYTES * keys.len();
    let mut out = WireWriter::new(request.is_flexible(), capacity);
    if version >= 1 {
        out.i32(0); // throttle time
    }
    if version >= MANY_KEYS_SINCE {
        out.count(keys.len());
    }
    let others = context.view().other_brokers(context.listener_name(addresses));
    for key in keys {
        let coordinator = find_coordinator(context, request, &others, key_type, key).await;
        if version < MANY_KEYS_SINCE {
            write_error(version, &coordinator, &mut out);
            write_node(context, addresses, &coordinator, &mut out);
        } else {
            out.string(key);
            write_node(context, addresses, &coordinator, &mut out);
            write_error(version, &coordinator, &mut out);
            out.end_struct();
        }
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}

async fn find_coordinator(
    context: &KafkaContext,
    request: &KafkaRequest,
    others: &[BrokerAddress],
    key_type: i8,
    key: &str,
) -> CoordinatorResult {
    let remote = || remote_coordinator(context, others, key).map(Some);
    let (code, message) = match key_type {
        GROUP => {
            match async { request.groups(context, key)?.ensure_coordinator(key).await }.await {
                Ok(()) => return Ok(None),
                Err(GroupError::Unavailable(error)) if error.code == ErrorCode::Elsewhere => {
                    return remote();
                }
                Err(error) => (group_error(&error), error.to_string()),
            }
        }
        TRANSACTION => {
            match async { request.transactions(context, key)?.ensure_coordinator(key).await }.await
            {
                Ok(()) => return Ok(None),
                Err(TransactionError::Unavailable(error)) if error.code == ErrorCode::Elsewhere => {
                    return remote();
                }
                Err(error) => (transaction_error(&error, true), error.to_string()),
            }
        }
        other => (INVALID_REQUEST, format!("there is no coordinator type {other}")),
    };
    // No node is the coordinator at the moment.
    Err((if code == NOT_COORDINATOR { COORDINATOR_NOT_AVAILABLE } else { code }, message))
}

/// The coordinator of a name that another node coordinates.
fn remote_coordinator(
    context: &KafkaContext,
    others: &[BrokerAddress],
    name: &str,
) -> Result<BrokerAddress, KafkaError> {
    let log = context.view().log(GROUPS_LOG);
    let partition = log.map(|log| PartitionId::new(log.number.0, context.coordinator_of(name)));
    let node = partition.and_then(|partition| context.view().served_elsewhere(partition));
    let broker = others.iter().find(|broker| Some(broker.node) == node);
    broker.cloned().ok_or_else(|| {
        let message = match node {
            Some(node) => {
                format!("node {} is the coordinator, and is down or lacks this listener", node.0)
            }
            None => "the coordinator is being chosen".to_owned(),
        };
        (COORDINATOR_NOT_AVAILABLE, message)
    })
}

fn write_error(version: i16, coordinator: &CoordinatorResult, out: &mut WireWriter) {
    let (error, message) = match coordinator {
        Ok(_) => (NONE, None),
        Err((error, message)) => (*error, Some(message.as_str())),
    };
    out.error_code(error);
    if version >= 1 {
        out.nullable_string(message);
    }
}

fn write_node(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    coordinator: &CoordinatorResult,
    out: &mut WireWriter,
) {
    let (node, host, port) = match coordinator {
        Err(_) => (-1, String::new(), -1),
        Ok(Some(broker)) => (broker.node.0 as i32, broker.host.clone(), i32::from(broker.port)),
        Ok(None) => {
            let (host, port) = context.advertised_address(addresses);
            (context.view().node().0 as i32, host, i32::from(port))
        }
    };
    out.i32(node);
    out.string(&host);
    out.i32(port);
}
