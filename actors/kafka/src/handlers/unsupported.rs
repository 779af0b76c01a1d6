//! Requests about features that Pyralog does not have: access control lists and quotas. Tools send
//! them when they start or show a topic. An empty list lets them continue.

use crate::handlers::admin::ErrorMessages;
use crate::kafka_errors::{NONE, SECURITY_DISABLED};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use kafka_protocol::messages::ApiKey;

const NO_ACLS: &str = "access control lists are not supported: every client may do everything";

/// Answers DescribeAcls as a Kafka broker without an authorizer.
pub(crate) fn describe_acls(request: &KafkaRequest) -> KafkaResponse {
    empty_response(request, SECURITY_DISABLED, Some(NO_ACLS))
}

/// Answers DescribeClientQuotas with an empty list.
pub(crate) fn empty_list(request: &KafkaRequest) -> KafkaResponse {
    empty_response(request, NONE, None)
}

fn empty_response(request: &KafkaRequest, error: i16, message: Option<&str>) -> KafkaResponse {
    let mut out = WireWriter::new(request.is_flexible(), 128);
    out.i32(0); // throttle time
    out.error_code(error);
    out.nullable_string(message);
    out.count(0);
    out.end_struct();
    KafkaResponse::written(request, &mut out)
}

/// Refuses every element of CreateAcls or DeleteAcls.
pub(crate) fn refuse_acls(request: &KafkaRequest) -> Result<KafkaResponse, CloseReason> {
    let count = request.reader().count()?;
    let mut messages = ErrorMessages::default();
    let mut out = WireWriter::new(request.is_flexible(), 64 + request.body.len());
    out.i32(0); // throttle time
    out.count(count);
    for _ in 0..count {
        out.error_code(SECURITY_DISABLED);
        out.nullable_string(messages.limit(NO_ACLS.to_owned()).as_deref());
        if request.api.key == ApiKey::DeleteAcls {
            out.count(0); // matching lists
        }
        out.end_struct();
    }
    out.end_struct();
    Ok(KafkaResponse::written(request, &mut out))
}
