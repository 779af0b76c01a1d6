//! A Kafka broker whose partitions a test writes batch by batch.
//!
//! It stands for what Pyralog never sends: aborted batches, lost records and damage. It has one version of each
//! request that a mirror needs, and any other request fails the test.

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use pyralog_simulated::{MILLISECOND, advance, now_ms};
use pyralog_tests::batch;
use pyralog_tests::kafka::{code, topic};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::thread;

pub const ZSTD: i16 = 4;
pub const APPEND_TIME: i16 = 8;
const TRANSACTIONAL: i16 = 16;
const CONTROL: i16 = 32;
const FENCED_LEADER_EPOCH: i16 = 74;
const VERSIONS: [(i16, i16); 6] = [
    (ApiVersionsRequest::KEY, 0),
    (MetadataRequest::KEY, 7),
    (ListOffsetsRequest::KEY, 2),
    (FetchRequest::KEY, 9),
    (DescribeConfigsRequest::KEY, 1),
    (OffsetForLeaderEpochRequest::KEY, 2),
];

/// The timestamp of offset 0.
pub static TIME_MS: LazyLock<i64> = LazyLock::new(now_ms);

/// The record at offset N has the key `kN`, the value `{text}N` and the timestamp `TIME_MS + N`.
#[derive(Clone)]
pub struct Batch {
    pub offsets: Range<i64>,
    /// The offsets that have a record.
    pub kept: Vec<i64>,
    pub text: &'static str,
    pub epoch: i32,
    pub attributes: i16,
    pub producer: i64,
    /// Changes the encoded batch.
    pub damage: fn(&mut Vec<u8>),
}

impl Batch {
    pub fn of(offsets: Range<i64>) -> Batch {
        let kept = offsets.clone().collect();
        Batch { offsets, kept, text: "v", epoch: 0, attributes: 0, producer: -1, damage: |_| {} }
    }

    pub fn transactional(offsets: Range<i64>, producer: i64) -> Batch {
        Batch { attributes: TRANSACTIONAL, producer, ..Batch::of(offsets) }
    }

    /// The end of a transaction. [`Partition::aborted`] has its outcome.
    pub fn marker(offset: i64, producer: i64) -> Batch {
        Batch { attributes: TRANSACTIONAL | CONTROL, producer, ..Batch::of(offset..offset + 1) }
    }

    fn is_marker(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    fn encode(&self) -> Vec<u8> {
        // All numbers of a record are below 64, so each varint has one byte.
        let varint = |number: usize| u8::try_from(2 * number).unwrap();
        let (base, mut records) = (self.offsets.start, Vec::new());
        for offset in &self.kept {
            let key = if self.is_marker() { "\0".repeat(4) } else { format!("k{offset}") };
            let delta = varint((offset - base) as usize);
            let mut record = vec![0, delta, delta];
            for field in [key, format!("{}{offset}", self.text)] {
                record.push(varint(field.len()));
                record.extend(field.bytes());
            }
            record.push(0);
            records.push(varint(record.len()));
            records.extend(record);
        }
        if self.attributes & ZSTD != 0 {
            records = zstd::encode_all(&records[..], 1).unwrap();
        }
        let times =
            (*TIME_MS + base, if self.attributes & APPEND_TIME != 0 { *TIME_MS } else { -1 });
        let mut bytes = batch::assemble(self.attributes, self.kept.len() as i32, times, &records);
        (&mut bytes[..]).put_i64(base);
        (&mut bytes[12..]).put_i32(self.epoch);
        (&mut bytes[23..]).put_i32((self.offsets.end - base - 1) as i32);
        let first = self.producer.min(0);
        let mut bytes = batch::with_session(bytes, self.producer, first as i16, first as i32);
        (self.damage)(&mut bytes);
        bytes
    }
}

/// The lines of [`consume_lines`](super::consume_lines) for these records.
pub fn lines(offsets: impl IntoIterator<Item = i64>, text: &str) -> Vec<String> {
    let line = |offset| format!("{offset} {} k{offset} {text}{offset}", *TIME_MS + offset);
    offsets.into_iter().map(line).collect()
}

/// The only partition of a topic.
#[derive(Default)]
pub struct Partition {
    pub batches: Vec<Batch>,
    pub start: i64,
    pub epoch: i32,
    /// The producer and the first offset of each aborted transaction.
    pub aborted: Vec<(i64, i64)>,
    /// The first offset of an open transaction.
    pub open_from: Option<i64>,
    /// The settings of its topic.
    pub settings: Vec<(&'static str, &'static str)>,
}

impl Partition {
    pub fn of(batches: impl Into<Vec<Batch>>) -> Partition {
        Partition { batches: batches.into(), ..Partition::default() }
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(self.start, |batch| batch.offsets.end)
    }

    fn stable_end(&self) -> i64 {
        self.open_from.unwrap_or(self.end())
    }

    fn fetch(&self, wanted: &fetch_request::FetchPartition) -> fetch_response::PartitionData {
        let offset = wanted.fetch_offset;
        let error = if wanted.current_leader_epoch != self.epoch {
            FENCED_LEADER_EPOCH
        } else if !(self.start..=self.end()).contains(&offset) {
            code::OFFSET_OUT_OF_RANGE
        } else {
            code::NONE
        };
        let batches = self.batches.iter().filter(|batch| {
            error == code::NONE && (offset + 1..=self.stable_end()).contains(&batch.offsets.end)
        });
        let aborted = self.aborted.iter().filter(|(producer, first)| {
            !self.batches.iter().any(|batch| {
                let is_passed = (*first..offset).contains(&batch.offsets.start);
                batch.is_marker() && batch.producer == *producer && is_passed
            })
        });
        let aborted = aborted.map(|&(producer, first)| {
            fetch_response::AbortedTransaction::default()
                .with_producer_id(producer.into())
                .with_first_offset(first)
        });
        fetch_response::PartitionData::default()
            .with_error_code(error)
            .with_high_watermark(self.end())
            .with_last_stable_offset(self.stable_end())
            .with_log_start_offset(self.start)
            .with_aborted_transactions(Some(aborted.collect()))
            .with_records(Some(Vec::from_iter(batches.map(Batch::encode)).concat().into()))
    }
}

/// All that a broker tells its clients.
pub struct Script {
    pub cluster_id: &'static str,
    /// The host in its metadata.
    pub host: &'static str,
    /// False if it lacks the request OffsetForLeaderEpoch.
    pub has_epochs: bool,
    port: u16,
    topics: BTreeMap<&'static str, Partition>,
}

pub struct ScriptedBroker {
    pub address: SocketAddr,
    script: Arc<Mutex<Script>>,
}

impl ScriptedBroker {
    pub fn start(topics: impl IntoIterator<Item = (&'static str, Partition)>) -> ScriptedBroker {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let script = Arc::new(Mutex::new(Script {
            cluster_id: "scripted",
            host: "127.0.0.1",
            has_epochs: true,
            port: address.port(),
            topics: topics.into_iter().collect(),
        }));
        let broker = ScriptedBroker { address, script: Arc::clone(&script) };
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let script = Arc::clone(&script);
                thread::spawn(move || serve_connection(stream, &script));
            }
        });
        broker
    }

    /// No request is served while the guard exists.
    pub fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }
}

fn serve_connection(mut stream: TcpStream, script: &Mutex<Script>) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        let mut frame = Bytes::from(frame);
        let header = RequestHeader::decode(&mut frame, 1).unwrap();
        if header.request_api_key == FetchRequest::KEY {
            // Without this pause, a mirror that is current would fetch without end.
            advance(100 * MILLISECOND);
        }
        let body = script.lock().unwrap().respond(&header, frame);
        let head = [body.len() as i32 + 4, header.correlation_id].map(i32::to_be_bytes);
        stream.write_all(&[head.as_flattened(), &body].concat())?;
    }
}

impl Script {
    #[track_caller]
    pub fn topic(&mut self, name: &str) -> &mut Partition {
        self.topics.get_mut(name).expect("the broker has the topic")
    }

    fn apis(&self) -> &'static [(i16, i16)] {
        &VERSIONS[..VERSIONS.len() - usize::from(!self.has_epochs)]
    }

    fn respond(&self, header: &RequestHeader, body: Bytes) -> Vec<u8> {
        fn call<R: Request>(
            version: i16,
            mut body: Bytes,
            respond: impl FnOnce(R) -> R::Response,
        ) -> Vec<u8> {
            let mut response = Vec::new();
            respond(R::decode(&mut body, version).unwrap()).encode(&mut response, version).unwrap();
            response
        }
        let (key, version) = (header.request_api_key, header.request_api_version);
        assert!(self.apis().contains(&(key, version)), "the broker has not offered {header:?}");
        match key {
            ApiVersionsRequest::KEY => {
                call::<ApiVersionsRequest>(version, body, |_| self.versions())
            }
            MetadataRequest::KEY => call::<MetadataRequest>(version, body, |_| self.metadata()),
            ListOffsetsRequest::KEY => call(version, body, |request| self.offsets(request)),
            FetchRequest::KEY => call(version, body, |request| self.fetch(request)),
            DescribeConfigsRequest::KEY => call(version, body, |request| self.settings(request)),
            _ => call(version, body, |request| self.epoch_ends(request)),
        }
    }

    fn versions(&self) -> ApiVersionsResponse {
        let keys = self.apis().iter().map(|&(key, version)| {
            api_versions_response::ApiVersion::default()
                .with_api_key(key)
                .with_min_version(version)
                .with_max_version(version)
        });
        ApiVersionsResponse::default().with_api_keys(keys.collect())
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = metadata_response::MetadataResponseBroker::default()
            .with_node_id(1.into())
            .with_host(StrBytes::from_static_str(self.host))
            .with_port(self.port.into());
        let topics = self.topics.iter().map(|(name, partition)| {
            let described = metadata_response::MetadataResponsePartition::default()
                .with_leader_id(1.into())
                .with_leader_epoch(partition.epoch);
            metadata_response::MetadataResponseTopic::default()
                .with_name(Some(topic(name)))
                .with_partitions(vec![described])
        });
        MetadataResponse::default()
            .with_cluster_id(Some(StrBytes::from_static_str(self.cluster_id)))
            .with_brokers(vec![broker])
            .with_topics(topics.collect())
    }

    fn offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.into_iter().map(|wanted| {
            let partition = &self.topics[wanted.name.as_str()];
            let offsets = wanted.partitions.iter().map(|wanted| {
                let offset = match (wanted.timestamp, request.isolation_level) {
                    (-2, _) => partition.start,
                    (_, 0) => partition.end(),
                    _ => partition.stable_end(),
                };
                list_offsets_response::ListOffsetsPartitionResponse::default().with_offset(offset)
            });
            list_offsets_response::ListOffsetsTopicResponse::default()
                .with_partitions(offsets.collect())
                .with_name(wanted.name)
        });
        ListOffsetsResponse::default().with_topics(topics.collect())
    }

    fn fetch(&self, request: FetchRequest) -> FetchResponse {
        let topics = request.topics.into_iter().map(|wanted| {
            let partition = &self.topics[wanted.topic.as_str()];
            fetch_response::FetchableTopicResponse::default()
                .with_partitions(wanted.partitions.iter().map(|one| partition.fetch(one)).collect())
                .with_topic(wanted.topic)
        });
        FetchResponse::default().with_responses(topics.collect())
    }

    fn settings(&self, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        let results = request.resources.into_iter().map(|wanted| {
            let keys = wanted.configuration_keys.unwrap_or_default();
            let settings = self.topics[wanted.resource_name.as_str()].settings.iter();
            let settings = settings.filter(|(key, _)| keys.iter().any(|one| one.as_str() == *key));
            let settings = settings.map(|&(key, value)| {
                describe_configs_response::DescribeConfigsResourceResult::default()
                    .with_name(StrBytes::from_static_str(key))
                    .with_value(Some(StrBytes::from_static_str(value)))
                    .with_config_source(0)
            });
            describe_configs_response::DescribeConfigsResult::default()
                .with_error_message(None)
                .with_resource_type(wanted.resource_type)
                .with_resource_name(wanted.resource_name)
                .with_configs(settings.collect())
        });
        DescribeConfigsResponse::default().with_results(results.collect())
    }

    fn epoch_ends(&self, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.into_iter().map(|wanted| {
            let partition = &self.topics[wanted.topic.as_str()];
            let ends = wanted.partitions.iter().map(|wanted| {
                let next = partition.batches.iter().find(|batch| batch.epoch > wanted.leader_epoch);
                let is_current = wanted.current_leader_epoch == partition.epoch;
                offset_for_leader_epoch_response::EpochEndOffset::default()
                    .with_error_code(if is_current { code::NONE } else { FENCED_LEADER_EPOCH })
                    .with_leader_epoch(wanted.leader_epoch)
                    .with_end_offset(next.map_or(partition.end(), |batch| batch.offsets.start))
            });
            offset_for_leader_epoch_response::OffsetForLeaderTopicResult::default()
                .with_partitions(ends.collect())
                .with_topic(wanted.topic)
        });
        OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
    }
}
