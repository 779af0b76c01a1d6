//! Encodes the response to a fetch. The records are chunks of the store's memory.

use super::pass::FetchedPartition;
use super::request::{FetchRequest, FetchTopic};
use crate::kafka_errors::{FETCH_SESSION_ID_NOT_FOUND, NONE};
use crate::request::KafkaRequest;
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use bytes::Bytes;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// The most bytes of a partition without its records, and of a topic without its name.
const PARTITION_BYTES: usize = 48;
const TOPIC_BYTES: usize = 8;

pub(super) struct FetchResponse {
    version: i16,
    out: WireWriter,
    chunks: Vec<Bytes>,
}

/// The response to a client that continues a fetch session.
pub(super) fn unknown_session(request: &KafkaRequest) -> KafkaResponse {
    without_topics(request, FETCH_SESSION_ID_NOT_FOUND, Duration::ZERO)
}

/// The response to a client above its quota.
pub(super) fn throttled(request: &KafkaRequest, throttle: Duration) -> KafkaResponse {
    without_topics(request, NONE, throttle)
}

fn without_topics(request: &KafkaRequest, error: i16, throttle: Duration) -> KafkaResponse {
    let mut out = WireWriter::new(request.is_flexible(), 32);
    out.throttle_time(throttle);
    write_start(request.version, error, 0, &mut out);
    out.end_struct();
    KafkaResponse::written(request, &mut out)
}

impl FetchResponse {
    pub(super) fn start(request: &KafkaRequest, fetch: &FetchRequest) -> FetchResponse {
        let sizes = fetch.topics.iter().map(|topic| {
            TOPIC_BYTES + topic.name().len() + PARTITION_BYTES * topic.partitions.len()
        });
        let mut out = WireWriter::new(request.is_flexible(), 32 + sizes.sum::<usize>());
        out.throttle_time(Duration::ZERO);
        write_start(request.version, NONE, fetch.topics.len(), &mut out);
        FetchResponse { version: request.version, out, chunks: Vec::new() }
    }

    pub(super) fn start_topic(&mut self, topic: &FetchTopic) {
        self.out.string(topic.name());
        self.out.count(topic.partitions.len());
    }

    pub(super) fn write_partition(&mut self, index: i32, fetched: FetchedPartition) {
        let out = &mut self.out;
        let (log_start, high_watermark) = fetched
            .watermarks
            .as_ref()
            .map_or((-1, -1), |offsets| (offsets.log_start.0 as i64, offsets.high.0 as i64));
        out.i32(index);
        out.error_code(fetched.error);
        out.i64(high_watermark);
        out.i64(high_watermark); // last stable offset: the same without transactions
        if self.version >= 5 {
            out.i64(log_start);
        }
        out.count(0); // aborted transactions
        if self.version >= 11 {
            out.i32(fetched.preferred_read_replica.map_or(-1, |node| node.0 as i32));
        }
        // Without records the field is empty, not null: some clients fail at null.
        out.count(fetched.bytes);
        if fetched.bytes > 0 {
            self.chunks.push(out.take_written());
            self.chunks.extend(fetched.batches);
        }
        out.end_struct();
    }

    /// Ends a topic, or the response.
    pub(super) fn end_struct(&mut self) {
        self.out.end_struct();
    }

    pub(super) fn finish(
        mut self,
        request: &KafkaRequest,
        permit: Option<OwnedSemaphorePermit>,
    ) -> KafkaResponse {
        let mut response = KafkaResponse::from_chunks(request, self.chunks, &mut self.out);
        response.permit = permit;
        response
    }
}

fn write_start(version: i16, error: i16, topics: usize, out: &mut WireWriter) {
    if version >= 7 {
        out.error_code(error);
        out.i32(0); // session id: none
    }
    out.count(topics);
}
