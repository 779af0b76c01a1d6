//! A small Kafka client. It reaches the real listener of a node on the loopback interface, and uses the
//! oldest versions of the requests, which are the simplest.

pub mod transactions;

use crate::world::NodeProcess;
use bytes::{Buf, BufMut, Bytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub const OFFSET_OUT_OF_RANGE: i16 = 1;
pub const NOT_ENOUGH_REPLICAS: i16 = 19;
pub const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
pub const UNKNOWN_PRODUCER_ID: i16 = 59;
pub const NO_REASSIGNMENT_IN_PROGRESS: i16 = 85;
/// Stands for a request without a response.
pub const NO_RESPONSE: i16 = -100;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
const TIMEOUT_MS: i32 = 2_000;

/// The result of a request, or Kafka's error code.
pub type KafkaResult<T> = Result<T, i16>;

/// A partition as Kafka names it.
#[derive(Clone, Copy)]
pub struct TopicPartition<'a>(pub &'a str, pub u32);

struct Request(Vec<u8>);

impl Request {
    fn new(api: i16, version: i16) -> Request {
        // The length, the header, a correlation id, and no client id.
        Request(Vec::new()).int(0).short(api).short(version).int(0).short(-1)
    }

    fn bytes(mut self, bytes: &[u8]) -> Request {
        self.0.put_slice(bytes);
        self
    }

    fn short(self, number: i16) -> Request {
        self.bytes(&number.to_be_bytes())
    }

    fn int(self, number: i32) -> Request {
        self.bytes(&number.to_be_bytes())
    }

    fn long(self, number: i64) -> Request {
        self.bytes(&number.to_be_bytes())
    }

    fn text(self, text: &str) -> Request {
        self.short(text.len() as i16).bytes(text.as_bytes())
    }

    /// The compact length of a list or a text with fewer than 127 elements.
    fn compact_length(self, length: usize) -> Request {
        self.bytes(&[length as u8 + 1])
    }

    fn compact_text(self, text: &str) -> Request {
        self.compact_length(text.len()).bytes(text.as_bytes())
    }

    /// A list of one topic with one partition. The fields of the partition follow.
    fn only(self, TopicPartition(topic, partition): TopicPartition<'_>) -> Request {
        self.int(1).text(topic).int(1).int(partition as i32)
    }

    fn into_frame(mut self) -> Vec<u8> {
        let length = self.0.len() as u32 - 4;
        self.0[..4].copy_from_slice(&length.to_be_bytes());
        self.0
    }

    async fn send(self, process: &NodeProcess) -> KafkaResult<Bytes> {
        exchange(process, vec![self]).await.pop().ok_or(NO_RESPONSE)
    }

    async fn send_on(self, process: &NodeProcess, stream: &mut TcpStream) -> Option<Bytes> {
        let exchanged = async {
            stream.write_all(&self.into_frame()).await?;
            read_response(stream).await
        };
        process.while_running(exchanged).await?.ok()
    }
}

/// Sends all requests at once on one connection. Returns the responses that arrive.
async fn exchange(process: &NodeProcess, requests: Vec<Request>) -> Vec<Bytes> {
    let (count, mut responses) = (requests.len(), Vec::new());
    let frames: Vec<_> = requests.into_iter().map(Request::into_frame).collect();
    let exchanged = async {
        let mut stream = connection(process).await?;
        stream.write_all(&frames.concat()).await?;
        while responses.len() < count {
            responses.push(read_response(&mut stream).await?);
        }
        process.idle_connections.lock().unwrap().push(stream);
        std::io::Result::Ok(())
    };
    process.while_running(exchanged).await;
    responses
}

async fn connection(process: &NodeProcess) -> std::io::Result<TcpStream> {
    let idle = process.idle_connections.lock().unwrap().pop();
    let stream = match idle {
        Some(stream) => stream,
        None => TcpStream::connect(process.kafka_address).await?,
    };
    stream.set_nodelay(true).map(|()| stream)
}

async fn read_response(stream: &mut TcpStream) -> std::io::Result<Bytes> {
    let mut response = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut response).await?;
    Ok(Bytes::from(response).slice(4..))
}

/// Skips what [`Request::only`] writes.
fn skip_to_partition(response: &mut Bytes) {
    response.advance(4);
    skip_text(response);
    response.advance(8);
}

fn skip_text(response: &mut Bytes) {
    let length = response.get_i16().max(0);
    response.advance(length as usize);
}

fn check_error(response: &mut Bytes) -> KafkaResult<()> {
    match response.get_i16() {
        0 => Ok(()),
        code => Err(code),
    }
}

/// Sends each batch in a request of its own, without waiting for the earlier ones. Returns their offsets.
pub async fn produce(
    process: &NodeProcess,
    to: TopicPartition<'_>,
    acks: i16,
    batches: &[Bytes],
) -> Vec<KafkaResult<u64>> {
    let request = |batch: &Bytes| {
        let request = Request::new(0, 3).short(-1).short(acks).int(TIMEOUT_MS).only(to);
        request.int(batch.len() as i32).bytes(batch)
    };
    let offset = |mut response: Bytes| {
        skip_to_partition(&mut response);
        check_error(&mut response).map(|()| response.get_u64())
    };
    let responses = exchange(process, batches.iter().map(request).collect()).await;
    let mut offsets: Vec<_> = responses.into_iter().map(offset).collect();
    offsets.resize(batches.len(), Err(NO_RESPONSE));
    offsets
}

/// Waits up to `wait_ms` for a record, with `read_committed`.
pub async fn fetch(
    process: &NodeProcess,
    from: TopicPartition<'_>,
    offset: u64,
    wait_ms: i32,
) -> KafkaResult<Bytes> {
    let request = Request::new(1, 4).int(-1).int(wait_ms).int(wait_ms.min(1));
    let request = request.int(1 << 20).bytes(&[1]).only(from);
    let mut response = request.long(offset as i64).int(2_000).send(process).await?;
    response.advance(4);
    skip_to_partition(&mut response);
    check_error(&mut response)?;
    // Two offsets, no aborted transactions, and the length of the batches.
    Ok(response.slice(24..))
}

/// Like `fetch`, as the second request of a session that began at offset 0.
pub async fn fetch_in_session(
    process: &NodeProcess,
    from: TopicPartition<'_>,
    offset: u64,
) -> KafkaResult<Bytes> {
    let request = |id, epoch, offset| {
        let request = Request::new(1, 7).int(-1).int(0).int(0).int(1 << 20).bytes(&[0]);
        request.int(id).int(epoch).only(from).long(offset).long(-1).int(2_000).int(0)
    };
    let exchanged = async {
        let mut stream = process.while_running(connection(process)).await?.ok()?;
        let id = request(0, 0, 0).send_on(process, &mut stream).await?.slice(6..).get_i32();
        let response = request(id, 1, offset as i64).send_on(process, &mut stream).await?;
        process.idle_connections.lock().unwrap().push(stream);
        Some(response)
    };
    let mut response = exchanged.await.ok_or(NO_RESPONSE)?.slice(4..);
    check_error(&mut response)?;
    response.advance(4);
    if response.starts_with(&[0; 4]) {
        return Ok(Bytes::new()); // No topic has news.
    }
    skip_to_partition(&mut response);
    check_error(&mut response)?;
    // Three offsets, no aborted transactions, and the length of the batches.
    Ok(response.slice(32..))
}

pub async fn list_offset(
    process: &NodeProcess,
    of: TopicPartition<'_>,
    time: i64,
) -> KafkaResult<u64> {
    let mut response = Request::new(2, 1).int(-1).only(of).long(time).send(process).await?;
    skip_to_partition(&mut response);
    check_error(&mut response)?;
    response.advance(8);
    Ok(response.get_u64())
}

pub async fn commit_offset(
    process: &NodeProcess,
    group: &str,
    of: TopicPartition<'_>,
    offset: i64,
) -> KafkaResult<()> {
    let request = Request::new(8, 2).text(group).int(-1).text("").long(-1).only(of);
    let mut response = request.long(offset).text("").send(process).await?;
    skip_to_partition(&mut response);
    check_error(&mut response)
}

/// -1 if the group has not committed an offset.
pub async fn fetch_offset(
    process: &NodeProcess,
    group: &str,
    of: TopicPartition<'_>,
) -> KafkaResult<i64> {
    let mut response = Request::new(9, 1).text(group).only(of).send(process).await?;
    skip_to_partition(&mut response);
    let offset = response.get_i64();
    skip_text(&mut response);
    check_error(&mut response).map(|()| offset)
}

/// The number of the node.
pub async fn find_coordinator(process: &NodeProcess, group: &str) -> KafkaResult<u32> {
    let mut response = Request::new(10, 0).text(group).send(process).await?;
    check_error(&mut response).map(|()| response.get_u32())
}

/// The epoch of a member, and its partitions by topic id and number.
#[derive(Default)]
pub struct MemberAssignment {
    pub epoch: i32,
    pub partitions: Vec<(u128, i32)>,
}

/// ConsumerGroupHeartbeat with all fields, so that the response has the assignment.
pub async fn consumer_heartbeat(
    process: &NodeProcess,
    group: &str,
    member: &str,
    logs: &[&str],
    current: &MemberAssignment,
) -> KafkaResult<MemberAssignment> {
    // Each zero is a null text, or the end of a structure.
    let mut request = Request::new(68, 0).bytes(&[0]).compact_text(group).compact_text(member);
    request = request.int(current.epoch).bytes(&[0, 0]).int(i32::MAX).compact_length(logs.len());
    request = logs.iter().copied().fold(request, Request::compact_text);
    request = request.bytes(&[0]).compact_length(current.partitions.len());
    for (topic, partition) in &current.partitions {
        request = request.bytes(&topic.to_be_bytes()).compact_length(1).int(*partition).bytes(&[0]);
    }
    let mut response = request.bytes(&[0]).send(process).await?;
    response.advance(5); // the end of the header, and the throttle time
    check_error(&mut response)?;
    response.advance(2 + member.len()); // no message, and the member id
    let (epoch, _interval, mut partitions) = (response.get_i32(), response.get_i32(), Vec::new());
    if response.get_i8() > 0 {
        for _ in 1..response.get_u8() {
            let topic = response.get_u128();
            partitions.extend((1..response.get_u8()).map(|_| (topic, response.get_i32())));
            response.advance(1);
        }
    }
    Ok(MemberAssignment { epoch, partitions })
}

pub async fn new_producer_id(process: &NodeProcess) -> KafkaResult<i64> {
    let mut response = Request::new(22, 0).short(-1).int(TIMEOUT_MS).send(process).await?;
    response.advance(4);
    check_error(&mut response).map(|()| response.get_i64())
}

/// AlterPartitionReassignments without replicas. It has only the compact encoding.
pub async fn cancel_move(process: &NodeProcess, of: TopicPartition<'_>) -> KafkaResult<()> {
    let TopicPartition(topic, partition) = of;
    let request =
        Request::new(45, 0).bytes(&[0]).int(TIMEOUT_MS).bytes(&[2, topic.len() as u8 + 1]);
    let request = request.bytes(topic.as_bytes()).bytes(&[2]).int(partition as i32).bytes(&[0; 4]);
    let mut response = request.send(process).await?;
    response.advance(5);
    check_error(&mut response)?;
    // No message, one topic with its name, and one partition with its number.
    response.advance(3 + topic.len() + 5);
    check_error(&mut response)
}

/// Opens a connection, and logs in with PLAIN.
pub async fn log_in(process: &NodeProcess, user: &str, password: &str) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(process.kafka_address).await.ok()?;
    stream.set_nodelay(true).ok()?;
    let message = format!("\0{user}\0{password}");
    let authenticate = Request::new(36, 0).int(message.len() as i32).bytes(message.as_bytes());
    for request in [Request::new(17, 1).text("PLAIN"), authenticate] {
        check_error(&mut request.send_on(process, &mut stream).await?).ok()?;
    }
    Some(stream)
}

/// Sends ListOffsets on a connection of `log_in`. Returns its error code, or 0.
pub async fn try_list_offset(
    process: &NodeProcess,
    stream: &mut TcpStream,
    of: TopicPartition<'_>,
) -> i16 {
    let request = Request::new(2, 1).int(-1).only(of).long(EARLIEST);
    let Some(mut response) = request.send_on(process, stream).await else { return NO_RESPONSE };
    skip_to_partition(&mut response);
    response.get_i16()
}
