//! Single Kafka requests, and the error codes of any response.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use pyralog_simulated::{ErrorNumber, record};
use pyralog_tests::batch;
use pyralog_tests::kafka::{KafkaClient, topic};
use std::collections::BTreeSet;
use std::fmt::Debug;

pub const LOG_DENIED: ErrorNumber = 29;
pub const GROUP_DENIED: ErrorNumber = 30;
pub const CLUSTER_DENIED: ErrorNumber = 31;
pub const TRANSACTIONAL_ID_DENIED: ErrorNumber = 53;

/// A message with these fields, and the defaults of the others. The library allows no literal of its structs.
macro_rules! message {
    ($kind:path { $($field:ident: $value:expr),+ $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)+
        message
    }};
}

/// A string of any type that a message has.
pub fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

/// All error codes in a response, without 0.
pub fn error_codes(response: &impl Debug) -> Vec<ErrorNumber> {
    let response = format!("{response:?}");
    let codes = response.split("error_code: ").skip(1).map(|rest| {
        let digits = rest.split([',', ' ']).next().unwrap();
        digits.parse::<ErrorNumber>().unwrap()
    });
    BTreeSet::from_iter(codes).into_iter().filter(|code| *code != 0).collect()
}

/// The response to a request that must have no error.
#[track_caller]
pub fn accepted<R: Request<Response: Debug>>(
    client: &mut KafkaClient,
    version: i16,
    request: &R,
) -> R::Response {
    let response = client.call(version, request).unwrap();
    assert!(error_codes(&response).is_empty(), "{response:?}");
    response
}

/// Appends one record to the first partition.
pub fn produce(log: &str, value: &str) -> ProduceRequest {
    let records = Some(batch::encode(&[record("key", value)]).into());
    message!(ProduceRequest {
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![message!(produce_request::TopicProduceData {
            name: topic(log),
            partition_data: vec![message!(produce_request::PartitionProduceData {
                records: records
            })],
        })],
    })
}

/// Fetches from the first partition.
pub fn fetch(log: &str, offset: i64, wait_ms: i32) -> FetchRequest {
    message!(FetchRequest {
        max_wait_ms: wait_ms,
        min_bytes: 1,
        max_bytes: 32 << 20,
        topics: vec![message!(fetch_request::FetchTopic {
            topic: topic(log),
            partitions: vec![message!(fetch_request::FetchPartition {
                fetch_offset: offset,
                partition_max_bytes: 32 << 20,
            })],
        })],
    })
}
