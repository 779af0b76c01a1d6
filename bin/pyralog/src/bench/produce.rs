//! `bench produce`: appends over the Kafka protocol and counts acknowledged records.
//!
//! The requests are encoded once. A batch without a producer id may be sent repeatedly, so only
//! the correlation id changes. The benchmark itself therefore costs little more than copying bytes
//! to the socket.

use super::payload::{self, KeyWriter};
use super::{LatencyHistogram, ThroughputReport};
use crate::kafka_client::{self, PRODUCE_VERSION, connection_error};
use bytes::{Bytes, BytesMut};
use clap::Args;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use pyralog_client::client::Credentials;
use pyralog_client::flags::OutputFlag;
use pyralog_env::{Clock, Entropy, MonotonicTime, RealClock, RealEntropy};
use pyralog_listener::{Connection, ConnectionReader, ConnectionWriter};
use pyralog_text::failure::Failure;
use serde_json::json;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

#[derive(Debug, Args)]
pub struct ProduceBench {
    /// Kafka address of the node
    #[arg(long, default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    pub bootstrap: String,
    /// Log to append to; it must already exist
    #[arg(long, default_value = "bench")]
    pub log: String,
    /// Number of partitions to append to
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub partitions: u32,
    /// Size of a record's value in bytes
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..))]
    pub record_bytes: u32,
    /// Approximate size of a batch in bytes
    #[arg(long, default_value_t = 1_048_576, value_parser = clap::value_parser!(u32).range(1..))]
    pub batch_bytes: u32,
    /// Give every record a different key
    #[arg(long, conflicts_with = "request_partitions")]
    pub keys: bool,
    /// Number of partitions per request, each with one batch
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub request_partitions: u32,
    /// Maximum number of unanswered requests per connection
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub in_flight: u32,
    /// Number of connections
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub connections: u32,
    /// Duration in seconds
    #[arg(long, default_value_t = 10, conflicts_with = "total_bytes")]
    pub seconds: u64,
    /// Total bytes to send, instead of a duration
    #[arg(long)]
    pub total_bytes: Option<u64>,
    /// Ends a run with a duration early.
    #[arg(skip)]
    pub bytes_max: Option<u64>,
    /// Data directory of the node; the report shows its file system
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub output: OutputFlag,
}

/// Timeout of one append, in milliseconds.
const ACKNOWLEDGE_TIMEOUT_MS: i32 = 60_000;

/// Empty tagged fields at the end of the partition, the topic and the request.
const TAGGED_FIELDS_BYTES: usize = 3;

/// Size of the write buffer for small requests.
const WRITE_BYTES: usize = 256 << 10;

/// State that all connections share.
struct ProduceState {
    clock: RealClock,
    log: String,
    batch_bytes: u64,
    batch_records: u64,
    deadline: Option<MonotonicTime>,
    /// Requests that may still be sent.
    requests_left: AtomicU64,
    /// One histogram for all connections stays in the processor's cache.
    totals: Mutex<ProduceTotals>,
}

/// Acknowledged batches and their latency.
#[derive(Default)]
struct ProduceTotals {
    batches: u64,
    latency: LatencyHistogram,
}

/// Encoded requests that a connection sends in turn.
struct RequestFrames {
    frames: Vec<BytesMut>,
    /// Writes new keys before each request, if records have keys.
    keys: Option<KeyWriter>,
    batch_bytes: usize,
}

impl RequestFrames {
    /// The next request, with this correlation id.
    fn next(&mut self, correlation: usize) -> &[u8] {
        let count = self.frames.len();
        let frame = &mut self.frames[correlation % count];
        kafka_client::set_correlation_id(frame, (correlation & 0x7fff_ffff) as i32);
        if let Some(keys) = &mut self.keys {
            // The only batch of the request is followed by three empty lists of tagged fields.
            let end = frame.len() - TAGGED_FIELDS_BYTES;
            keys.write_next(&mut frame[end - self.batch_bytes..end]);
        }
        frame
    }
}

pub async fn run(arguments: &ProduceBench) -> Result<ThroughputReport, Failure> {
    kafka_client::check_log(&arguments.bootstrap, &arguments.log, arguments.partitions).await?;
    measure(arguments, &kafka_client::credentials_for(&arguments.bootstrap).await?).await
}

/// Appends to a log that exists.
pub async fn measure(
    arguments: &ProduceBench,
    credentials: &Credentials,
) -> Result<ThroughputReport, Failure> {
    let mut streams = Vec::new();
    for _ in 0..arguments.connections {
        streams.push(kafka_client::connect_with(&arguments.bootstrap, credentials).await?);
    }
    let clock = RealClock::new();
    let make = if arguments.keys { payload::batch_with_keys } else { payload::batch };
    let (batch, batch_records) = make(
        &RealEntropy,
        clock.wall().0,
        arguments.record_bytes as usize,
        arguments.batch_bytes as usize,
    );
    let each = arguments.request_partitions.min(arguments.partitions);
    let frames = encode_requests(&arguments.log, arguments.partitions, each, &batch)?;
    let batch_bytes = batch.len() as u64;
    let started = clock.monotonic();
    let load = Arc::new(ProduceState {
        log: arguments.log.clone(),
        batch_bytes,
        batch_records,
        deadline: arguments
            .total_bytes
            .is_none()
            .then(|| started + Duration::from_secs(arguments.seconds)),
        requests_left: AtomicU64::new(
            arguments
                .total_bytes
                .or(arguments.bytes_max)
                .map_or(u64::MAX, |bytes| bytes.div_ceil(batch_bytes * u64::from(each))),
        ),
        totals: Mutex::default(),
        clock,
    });
    let mut connections = JoinSet::new();
    for (index, stream) in streams.into_iter().enumerate() {
        let (load, mut frames) = (Arc::clone(&load), frames.clone());
        // Each connection begins with a different partition.
        let shift = index * frames.len() / arguments.connections as usize;
        let count = frames.len();
        frames.rotate_left(shift % count);
        let in_flight = arguments.in_flight as usize;
        let keys = arguments.keys.then(|| KeyWriter::new(&batch, RealEntropy.next_u64()));
        let requests = RequestFrames { frames, keys, batch_bytes: batch.len() };
        connections.spawn(async move { run_connection(&load, stream, requests, in_flight).await });
    }
    while let Some(result) = connections.join_next().await {
        result.map_err(Failure::failed)??;
    }
    Ok(report(arguments, &load, &load.totals(), load.clock.monotonic().since(started)))
}

/// Encodes one request for each group of `each` partitions, with one batch per partition.
fn encode_requests(
    log: &str,
    partitions: u32,
    each: u32,
    batch: &Bytes,
) -> Result<Vec<BytesMut>, Failure> {
    let data = |partition: u32| {
        let index = i32::try_from(partition).map_err(Failure::failed)?;
        let data = PartitionProduceData::default().with_index(index);
        Ok::<_, Failure>(data.with_records(Some(batch.clone())))
    };
    let frame = |first: u32| {
        let data = (first..partitions.min(first + each)).map(data).collect::<Result<_, _>>()?;
        let topic = TopicProduceData::default()
            .with_name(kafka_client::topic_name(log))
            .with_partition_data(data);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(ACKNOWLEDGE_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        kafka_client::encode_request(&request, PRODUCE_VERSION)
    };
    (0..partitions).step_by(each as usize).map(frame).collect()
}

/// Sends requests on one connection, with at most `in_flight` of them unanswered.
async fn run_connection(
    load: &ProduceState,
    stream: Connection,
    requests: RequestFrames,
    in_flight: usize,
) -> Result<(), Failure> {
    // A drop of the writer would close this side. The node then waits only two seconds for the last appends.
    let (reader, mut writer) = stream.into_split();
    if in_flight == 1 {
        return send_one_at_a_time(load, reader, writer, requests).await;
    }
    // The queue holds the send times of unanswered requests. The receiver holds one of them itself
    // while it waits.
    let (sent, waiting) = mpsc::channel(in_flight - 1);
    let batch_permits = Arc::new(tokio::sync::Semaphore::new(in_flight));
    let (sending, receiving) = tokio::join!(
        send(load, &mut writer, requests, Arc::clone(&batch_permits), sent),
        receive(load, reader, Arc::clone(&batch_permits), waiting)
    );
    // An error response explains more than the closed connection that follows it.
    receiving.and(sending)
}

/// Needs no queue and no buffer for requests, which leaves more processor time to a node on this machine.
async fn send_one_at_a_time(
    load: &ProduceState,
    reader: ConnectionReader,
    mut writer: ConnectionWriter,
    mut requests: RequestFrames,
) -> Result<(), Failure> {
    let mut reader = BufReader::new(reader);
    for correlation in (0..).take_while(|_| load.claim_request()) {
        let (request, sent) = (requests.next(correlation), load.clock.monotonic());
        writer.write_all(request).await.map_err(connection_error)?;
        load.count_response(kafka_client::read_frame(&mut reader).await?, correlation, sent)?;
    }
    Ok(())
}

async fn send(
    load: &ProduceState,
    writer: &mut ConnectionWriter,
    mut requests: RequestFrames,
    batch_permits: Arc<tokio::sync::Semaphore>,
    sent: mpsc::Sender<MonotonicTime>,
) -> Result<(), Failure> {
    // Write several small requests with one system call.
    let mut writer = BufWriter::with_capacity(WRITE_BYTES, writer);
    for correlation in 0_usize.. {
        let permit = match batch_permits.try_acquire() {
            Ok(permit) => permit,
            Err(_) => {
                writer.flush().await.map_err(connection_error)?;
                batch_permits.acquire().await.map_err(Failure::failed)?
            }
        };
        if !load.claim_request() {
            break;
        }
        // The receiving task returns the permit when the response has arrived.
        permit.forget();
        let request = requests.next(correlation);
        if sent.send(load.clock.monotonic()).await.is_err() {
            break;
        }
        writer.write_all(request).await.map_err(connection_error)?;
    }
    writer.flush().await.map_err(connection_error)
}

async fn receive(
    load: &ProduceState,
    reader: ConnectionReader,
    batch_permits: Arc<tokio::sync::Semaphore>,
    mut waiting: mpsc::Receiver<MonotonicTime>,
) -> Result<(), Failure> {
    let outcome = read_responses(load, reader, &batch_permits, &mut waiting).await;
    // The sender may be waiting for a permit that will not be returned.
    batch_permits.close();
    outcome
}

async fn read_responses(
    load: &ProduceState,
    reader: ConnectionReader,
    batch_permits: &tokio::sync::Semaphore,
    waiting: &mut mpsc::Receiver<MonotonicTime>,
) -> Result<(), Failure> {
    let mut reader = BufReader::new(reader);
    let mut expected = 0;
    while let Some(sent) = waiting.recv().await {
        load.count_response(kafka_client::read_frame(&mut reader).await?, expected, sent)?;
        expected += 1;
        batch_permits.add_permits(1);
    }
    Ok(())
}

impl ProduceState {
    fn count_response(
        &self,
        frame: Bytes,
        expected: usize,
        sent: MonotonicTime,
    ) -> Result<(), Failure> {
        let elapsed = self.clock.monotonic().since(sent);
        let (correlation, response) =
            kafka_client::decode_response::<ProduceRequest>(frame, PRODUCE_VERSION)?;
        if correlation != (expected & 0x7fff_ffff) as i32 {
            return Err(Failure::failed("the node sent responses out of order"));
        }
        let mut totals = self.totals();
        let before = totals.batches;
        for partition in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
            kafka_client::check_error_code(partition.error_code, &self.log, partition.index)?;
            totals.batches += 1;
        }
        if totals.batches == before {
            return Err(Failure::failed("the node acknowledged nothing"));
        }
        totals.latency.record(elapsed);
        Ok(())
    }

    fn totals(&self) -> MutexGuard<'_, ProduceTotals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if another request may be sent, and counts it as sent.
    fn claim_request(&self) -> bool {
        let in_time = self.deadline.is_none_or(|deadline| self.clock.monotonic() < deadline);
        in_time
            && self
                .requests_left
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
                .is_ok()
    }
}

fn report(
    arguments: &ProduceBench,
    load: &ProduceState,
    found: &ProduceTotals,
    elapsed: Duration,
) -> ThroughputReport {
    let settings = json!({
        "log": arguments.log,
        "partitions": arguments.partitions,
        "record_bytes": arguments.record_bytes,
        "batch_bytes": load.batch_bytes,
        "batch_records": load.batch_records,
        "request_partitions": arguments.request_partitions,
        "in_flight": arguments.in_flight,
        "connections": arguments.connections,
        "acks": "all",
    });
    let dir = arguments.data_dir.as_deref();
    let counted = (Some(found.batches * load.batch_records), found.batches * load.batch_bytes);
    ThroughputReport::new("produce", settings, dir, elapsed, counted, &found.latency)
}
