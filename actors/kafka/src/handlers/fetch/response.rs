//! Encodes the response to a fetch. The records are chunks of the store's memory.

use super::pass::FetchedPartition;
use super::request::{FetchRequest, FetchTopic, TopicKey};
use super::session::FetchSession;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::handlers::leader_hints::LeaderHints;
use crate::kafka_errors::NONE;
use crate::request::KafkaRequest;
use crate::response::KafkaResponse;
use crate::wire::WireWriter;
use bytes::Bytes;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// The most bytes of a partition without its records, and of a topic without its name.
const PARTITION_BYTES: usize = 48;
const TOPIC_BYTES: usize = 8;

/// The tag of the current leader in a partition. Version 12 has the field too, but Kafka sets it only from
/// version 16 on, which has the leader's address.
const LEADER_TAG: u32 = 1;

/// The results of one pass.
pub(super) struct FetchResponse<'a> {
    version: i16,
    out: WireWriter,
    chunks: Vec<Bytes>,
    hints: LeaderHints<'a>,
    /// Without a session, each partition is written at once. With one, `finish` chooses among them.
    session: Option<&'a mut FetchSession>,
    unwritten: Vec<(&'a TopicKey, i32, FetchedPartition)>,
}

/// The response to a request that cannot continue its session.
pub(super) fn session_error(request: &KafkaRequest, error: i16) -> KafkaResponse {
    without_topics(request, error, 0, Duration::ZERO)
}

/// The response to a client above its quota.
pub(super) fn throttled(
    request: &KafkaRequest,
    session_id: i32,
    throttle: Duration,
) -> KafkaResponse {
    without_topics(request, NONE, session_id, throttle)
}

fn without_topics(
    request: &KafkaRequest,
    error: i16,
    session_id: i32,
    throttle: Duration,
) -> KafkaResponse {
    let mut out = WireWriter::new(request.is_flexible(), 32);
    out.throttle_time(throttle);
    write_start(request.version, error, session_id, 0, &mut out);
    out.end_struct();
    KafkaResponse::written(request, &mut out)
}

impl<'a> FetchResponse<'a> {
    pub(super) fn start(
        context: &'a KafkaContext,
        addresses: ConnectionAddresses,
        request: &KafkaRequest,
        fetch: &FetchRequest,
        session: Option<&'a mut FetchSession>,
    ) -> FetchResponse<'a> {
        let sizes = fetch.topics.iter().map(|topic| {
            TOPIC_BYTES + topic.key.bytes() + PARTITION_BYTES * topic.partitions.len()
        });
        let mut out = WireWriter::new(request.is_flexible(), 32 + sizes.sum::<usize>());
        out.throttle_time(Duration::ZERO);
        if session.is_none() {
            write_start(request.version, NONE, 0, fetch.topics.len(), &mut out);
        }
        let hints =
            LeaderHints::new(context, addresses, (request.version >= 16).then_some(LEADER_TAG));
        FetchResponse {
            version: request.version,
            out,
            chunks: Vec::new(),
            hints,
            session,
            unwritten: Vec::new(),
        }
    }

    pub(super) fn start_topic(&mut self, topic: &FetchTopic) {
        if self.session.is_none() {
            topic.key.write(&mut self.out);
            self.out.count(topic.partitions.len());
        }
    }

    pub(super) fn add_partition(
        &mut self,
        key: &'a TopicKey,
        index: i32,
        mut fetched: FetchedPartition,
    ) {
        match self.session {
            Some(_) => self.unwritten.push((key, index, fetched)),
            None => self.write_partition(index, &mut fetched),
        }
    }

    fn write_partition(&mut self, index: i32, fetched: &mut FetchedPartition) {
        let out = &mut self.out;
        let (log_start, high_watermark) = fetched
            .watermarks
            .as_ref()
            .map_or((-1, -1), |offsets| (offsets.log_start.0 as i64, offsets.high.0 as i64));
        out.i32(index);
        out.error_code(fetched.error);
        out.i64(high_watermark);
        out.i64(fetched.watermarks.map_or(-1, |offsets| offsets.stable.0 as i64));
        if self.version >= 5 {
            out.i64(log_start);
        }
        out.count(0); // aborted transactions: the read has left out their batches
        if self.version >= 11 {
            out.i32(fetched.preferred_read_replica.map_or(-1, |node| node.0 as i32));
        }
        // Without records the field is empty, not null: some clients fail at null.
        out.count(fetched.bytes);
        if fetched.bytes > 0 {
            self.chunks.push(out.take_written());
            self.chunks.append(&mut fetched.batches);
        }
        self.hints.end_partition(out, fetched.error, || fetched.id);
    }

    pub(super) fn end_topic(&mut self) {
        if self.session.is_none() {
            self.out.end_struct();
        }
    }

    /// Writes the partitions that have news for the client of this session.
    fn write_news(&mut self, session: &mut FetchSession) {
        let mut news = std::mem::take(&mut self.unwritten);
        news.retain(|(key, index, fetched)| session.note_response(key, *index, fetched));
        news.sort_by_key(|(key, ..)| *key);
        let topics = news.chunk_by(|a, b| a.0 == b.0).count();
        write_start(self.version, NONE, session.id, topics, &mut self.out);
        for topic in news.chunk_by_mut(|a, b| a.0 == b.0) {
            topic[0].0.write(&mut self.out);
            self.out.count(topic.len());
            topic.iter_mut().for_each(|(_, index, fetched)| self.write_partition(*index, fetched));
            self.out.end_struct();
        }
    }

    pub(super) fn finish(
        mut self,
        request: &KafkaRequest,
        permit: Option<OwnedSemaphorePermit>,
    ) -> KafkaResponse {
        if let Some(session) = self.session.take() {
            self.write_news(session);
        }
        self.hints.end_response(&mut self.out);
        let mut response = KafkaResponse::from_chunks(request, self.chunks, &mut self.out);
        response.permit = permit;
        response
    }
}

fn write_start(version: i16, error: i16, session_id: i32, topics: usize, out: &mut WireWriter) {
    if version >= 7 {
        out.error_code(error);
        out.i32(session_id);
    }
    out.count(topics);
}
