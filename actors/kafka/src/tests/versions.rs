//! ApiVersions, unsupported requests, and invalid frames.

use super::harness::Harness;
use super::requests::fetch;
use crate::SUPPORTED_APIS;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Decodable;
use tokio::io::AsyncWriteExt;

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_of_api_versions_returns_the_supported_apis() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for version in 0..=4 {
        let mut request = ApiVersionsRequest::default();
        if version >= 3 {
            request.client_software_name = "test".into();
            request.client_software_version = "1".into();
        }
        let response = client.call(version, &request).await;
        assert_eq!(response.error_code, 0);
        let rows: Vec<_> =
            response.api_keys.iter().map(|a| (a.api_key, a.min_version, a.max_version)).collect();
        let mut table: Vec<_> = SUPPORTED_APIS
            .iter()
            .map(|api| (api.key as i16, api.min_version, api.max_version))
            .collect();
        // Otherwise librdkafka does not compress with gzip, Snappy and LZ4.
        table[0].1 = 0;
        assert_eq!(rows, table);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_version_of_api_versions_gets_a_response_of_version_0() {
    let harness = Harness::start().await;
    let mut client = harness.connect().await;
    for version in [5_i16, 99, -1] {
        let mut frame = vec![0, 0, 0, 30, 0, 18];
        frame.extend_from_slice(&version.to_be_bytes());
        frame.extend_from_slice(&[0, 0, 0, 9]);
        // Any bytes, as a later version may define them.
        frame.extend_from_slice(&[0xee; 22]);
        client.stream.write_all(&frame).await.unwrap();
        let mut frame = client.receive_frame().await.unwrap();
        let header = ResponseHeader::decode(&mut frame, 0).unwrap();
        let response = ApiVersionsResponse::decode(&mut frame, 0).unwrap();
        assert!(frame.is_empty());
        assert_eq!((header.correlation_id, response.error_code), (9, 35));
        let rows: Vec<_> =
            response.api_keys.iter().map(|a| (a.api_key, a.min_version, a.max_version)).collect();
        assert_eq!(rows, [(18, 0, 4)]);
    }
    // The connection still works.
    assert_eq!(client.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsupported_request_closes_the_connection_after_earlier_responses() {
    let harness = Harness::start().await;
    let mut unknown_key = harness.connect().await;
    unknown_key.send(0, &ApiVersionsRequest::default()).await;
    unknown_key.send(1, &CreateDelegationTokenRequest::default()).await;
    assert_eq!(unknown_key.receive::<ApiVersionsRequest>(0).await.error_code, 0);
    assert!(unknown_key.is_closed().await);
    let mut unknown_version = harness.connect().await;
    unknown_version.send(17, &fetch_by_id()).await;
    assert!(unknown_version.is_closed().await);
}

fn fetch_by_id() -> FetchRequest {
    let mut fetch = fetch("", 0, 0);
    fetch.topics.clear();
    fetch
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_frames_close_the_connection() {
    let harness = Harness::start().await;
    for frame in
        [&[0xff, 0xff, 0xff, 0xff][..], &[0x7f, 0, 0, 0], &[0, 0, 0, 4], b"GET / HTTP/1.1\r\n"]
    {
        let mut client = harness.connect().await;
        client.stream.write_all(frame).await.unwrap();
        assert!(client.is_closed().await, "{frame:02x?}");
    }
}
