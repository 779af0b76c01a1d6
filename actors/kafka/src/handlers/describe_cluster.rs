//! DescribeCluster: the nodes of the cluster, as in the response to Metadata.

use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::authorized_operations::{if_requested, of_cluster};
use crate::kafka_errors::{MISMATCHED_ENDPOINT_TYPE, NONE, UNSUPPORTED_ENDPOINT_TYPE};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use pyralog_shen::BrokerAddress;

/// Kafka's codes of endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn handle(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let body: DescribeClusterRequest = request.decode()?;
    // Version 0 has no endpoint type and means brokers.
    let endpoint_type = if request.version >= 1 { body.endpoint_type } else { BROKERS };
    let response = match endpoint_type {
        BROKERS => cluster_response(context, addresses),
        CONTROLLERS => error_response(
            MISMATCHED_ENDPOINT_TYPE,
            "this address is for clients, not for controllers",
        ),
        _ => {
            error_response(UNSUPPORTED_ENDPOINT_TYPE, "only endpoint type 1 (brokers) is supported")
        }
    };
    let is_requested = body.include_cluster_authorized_operations;
    let operations = if_requested(is_requested, || of_cluster(&request.caller));
    let response = response.with_cluster_authorized_operations(operations);
    let response = response.with_endpoint_type(BROKERS);
    Ok(KafkaResponse::encode(request, &response)?.with_error(response.error_code))
}

fn cluster_response(
    context: &KafkaContext,
    addresses: ConnectionAddresses,
) -> DescribeClusterResponse {
    let broker = |broker: BrokerAddress| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.node.0 as i32))
            .with_host(StrBytes::from_string(broker.host))
            .with_port(i32::from(broker.port))
            .with_rack(broker.rack.map(StrBytes::from_string))
    };
    DescribeClusterResponse::default()
        .with_error_code(NONE)
        .with_error_message(None)
        .with_cluster_id(StrBytes::from_string(context.view().cluster_id().to_string()))
        .with_controller_id(BrokerId(context.view().node().0 as i32))
        .with_brokers(context.brokers(addresses).into_iter().map(broker).collect())
}

fn error_response(code: i16, message: &'static str) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_error_code(code)
        .with_error_message(Some(StrBytes::from_static_str(message)))
}
