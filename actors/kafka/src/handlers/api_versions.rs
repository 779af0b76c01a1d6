//! ApiVersions: which APIs and versions a client may send. It is the first request of almost
//! every connection, and must be answered in any version.

use crate::context::KafkaContext;
use crate::kafka_errors::UNSUPPORTED_VERSION;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::supported_apis::{SUPPORTED_APIS, SupportedApi};
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

/// The first version with features.
const FEATURES_SINCE: i16 = 3;
/// At this level of `transaction.version`, Java's producers use the new protocol (KIP-890).
const TRANSACTION_VERSION: i16 = 2;

pub(crate) fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    request.decode::<ApiVersionsRequest>()?;
    let apis = SUPPORTED_APIS.iter().map(api_version).collect();
    let mut response = ApiVersionsResponse::default().with_api_keys(apis);
    if request.version >= FEATURES_SINCE && context.supports_transactions() {
        add_transaction_version(&mut response);
    }
    KafkaResponse::encode(request, &response)
}

fn add_transaction_version(response: &mut ApiVersionsResponse) {
    let name = StrBytes::from_static_str("transaction.version");
    let supported = SupportedFeatureKey::default().with_name(name.clone());
    let finalized = FinalizedFeatureKey::default().with_name(name);
    response
        .supported_features
        .push(supported.with_min_version(1).with_max_version(TRANSACTION_VERSION));
    response.finalized_features.push(
        finalized
            .with_min_version_level(TRANSACTION_VERSION)
            .with_max_version_level(TRANSACTION_VERSION),
    );
    // The features change only once, when the last node is upgraded.
    response.finalized_features_epoch = 1;
}

/// The response to an unsupported version of ApiVersions. Its format is that of version 0, which
/// every client can read, and it lists the supported versions of ApiVersions alone.
pub(crate) fn unknown_version(correlation_id: i32) -> Result<KafkaResponse, CloseReason> {
    let apis = SUPPORTED_APIS.iter().filter(|api| api.key == ApiKey::ApiVersions);
    let response = ApiVersionsResponse::default()
        .with_error_code(UNSUPPORTED_VERSION)
        .with_api_keys(apis.map(api_version).collect());
    Ok(KafkaResponse::encode_version(correlation_id, 0, false, &response)?
        .with_error(response.error_code))
}

fn api_version(api: &SupportedApi) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key as i16)
        .with_min_version(api.advertised_min_version())
        .with_max_version(api.max_version)
}
