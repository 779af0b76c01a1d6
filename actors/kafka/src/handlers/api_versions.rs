//! ApiVersions: which APIs and versions a client may send. It is the first request of almost
//! every connection, and must be answered in any version.

use crate::kafka_errors::UNSUPPORTED_VERSION;
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::supported_apis::{SUPPORTED_APIS, SupportedApi};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};

pub(crate) fn handle(request: &KafkaRequest) -> Result<KafkaResponse, CloseReason> {
    request.decode::<ApiVersionsRequest>()?;
    let apis = SUPPORTED_APIS.iter().map(api_version).collect();
    KafkaResponse::encode(request, &ApiVersionsResponse::default().with_api_keys(apis))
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
        .with_min_version(advertised_min_version(api))
        .with_max_version(api.max_version)
}

fn advertised_min_version(api: &SupportedApi) -> i16 {
    match api.key {
        // librdkafka compresses with gzip, Snappy or LZ4 only if the broker advertises version
        // 0, which it then never sends. Kafka 4 advertises it, too.
        ApiKey::Produce => 0,
        // The same holds for its use of SASL.
        ApiKey::SaslHandshake => 0,
        _ => api.min_version,
    }
}
