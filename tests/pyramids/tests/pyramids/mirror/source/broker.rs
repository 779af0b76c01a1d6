//! Serves the source on the loopback interface. It has one version of each request that a mirror needs.

use super::{Source, SourcePartition};
use crate::mirror::TOPIC;
use crate::report::{fail, require};
use bytes::{Buf, BufMut, Bytes};
use std::cmp::Ordering;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_local;
use tokio::time::{Instant, timeout_at};

/// Each is the key of a request, and its version.
const FETCH: (i16, i16) = (1, 9);
const LIST_OFFSETS: (i16, i16) = (2, 2);
const METADATA: (i16, i16) = (3, 7);
const API_VERSIONS: (i16, i16) = (18, 0);
const OFFSET_FOR_LEADER_EPOCH: (i16, i16) = (23, 2);

const OFFSET_OUT_OF_RANGE: i16 = 1;
const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;
const EARLIEST: i64 = -2;
const BROKER: i32 = 1;

pub async fn serve(source: Rc<Source>, listener: TcpListener) {
    loop {
        let (stream, _) = listener.accept().await.expect("the source accepts connections");
        let source = source.clone();
        spawn_local(async move {
            tokio::select! {
                biased;
                () = source.closed.notified() => {}
                _ = serve_connection(&source, stream) => {}
            }
        });
    }
}

async fn serve_connection(source: &Source, mut stream: TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        let mut request = Bytes::from(request);
        let (api, correlation) = ((request.get_i16(), request.get_i16()), request.get_i32());
        let (_client, mut body) = (take_text(&mut request), Vec::new());
        match api {
            API_VERSIONS => put_versions(&mut body),
            METADATA => put_metadata(source, stream.local_addr()?.port(), &mut body),
            LIST_OFFSETS => put_offsets(source, request, &mut body),
            OFFSET_FOR_LEADER_EPOCH => put_epoch_ends(source, request, &mut body),
            FETCH => body = fetch(source, request).await,
            _ => fail(format_args!("the source gets the request {api:?}, which it does not offer")),
        }
        // The source can change while its answer is under way.
        source.random.sleep(if source.random.chance(3) { 100..600 } else { 0..5 }).await;
        let length = (body.len() as u32 + 4).to_be_bytes();
        stream.write_all(&[&length[..], &correlation.to_be_bytes(), &body].concat()).await?;
    }
}

fn put_versions(body: &mut Vec<u8>) {
    let apis = [FETCH, LIST_OFFSETS, METADATA, API_VERSIONS, OFFSET_FOR_LEADER_EPOCH];
    body.put_i16(0);
    body.put_u32(apis.len() as u32);
    for (key, version) in apis {
        [key, version, version].into_iter().for_each(|number| body.put_i16(number));
    }
}

fn put_metadata(source: &Source, port: u16, body: &mut Vec<u8>) {
    body.put_i32(0); // the throttle time
    body.put_u32(1);
    body.put_i32(BROKER);
    put_text(body, "127.0.0.1");
    body.put_i32(port.into());
    body.put_i16(-1); // no rack
    put_text(body, "simulated");
    body.put_i32(BROKER); // the controller
    body.put_u32(1);
    body.put_i16(0);
    put_text(body, TOPIC);
    body.put_u8(0); // not internal
    body.put_u32(source.partitions());
    for number in 0..source.partitions() {
        body.put_i16(0);
        body.put_u32(number);
        body.put_i32(BROKER);
        body.put_i32(source.partition(number).epoch);
        body.put_bytes(0, 12); // three empty lists of replicas
    }
}

fn put_offsets(source: &Source, mut request: Bytes, body: &mut Vec<u8>) {
    let (_replica, is_stable) = (request.get_i32(), request.get_u8() == 1);
    body.put_i32(0); // the throttle time
    for_each_partition(request, body, |number, request, body| {
        body.put_u32(number);
        body.put_i16(0);
        body.put_i64(-1); // no timestamp
        body.put_u64(match request.get_i64() {
            EARLIEST => 0,
            _ if is_stable => source.partition(number).stable_end(),
            _ => source.partition(number).end(),
        });
    });
}

fn put_epoch_ends(source: &Source, request: Bytes, body: &mut Vec<u8>) {
    body.put_i32(0); // the throttle time
    for_each_partition(request, body, |number, request, body| {
        let partition = source.partition(number);
        body.put_i16(epoch_error(&partition, request.get_i32()));
        let (epoch, end) = partition.epoch_end(request.get_i32());
        body.put_u32(number);
        body.put_i32(epoch);
        body.put_u64(end);
    });
}

/// Waits until a partition has records or an error, or for the time that the request allows.
async fn fetch(source: &Source, mut request: Bytes) -> Vec<u8> {
    let (_replica, wait_ms) = (request.get_i32(), request.get_u32());
    request.advance(8); // the limits of the size
    require!(request.get_u8() == 1, "the mirror fetches without read_committed");
    request.advance(8); // the session
    let deadline = Instant::now() + Duration::from_millis(wait_ms.into());
    loop {
        // The throttle time, no error and no session.
        let (mut body, mut has_news) = (vec![0; 10], false);
        for_each_partition(request.clone(), &mut body, |number, request, body| {
            has_news |= put_records(source, number, request, body);
        });
        if has_news || timeout_at(deadline, source.changed.notified()).await.is_err() {
            return body;
        }
    }
}

/// Returns true if the partition has batches or an error.
fn put_records(source: &Source, number: u32, request: &mut Bytes, body: &mut Vec<u8>) -> bool {
    let (partition, random) = (source.partition(number), &source.random);
    let (epoch, from) = (request.get_i32(), request.get_u64());
    request.advance(12); // the follower's start, and the limit of the size
    let code = match epoch_error(&partition, epoch) {
        0 if from > partition.end() => OFFSET_OUT_OF_RANGE,
        code => code,
    };
    // Short answers end within transactions.
    let batches_max = if code == 0 { [1, 3, 100][random.below(3)] } else { 0 };
    let (stable_end, rest) = (partition.stable_end(), partition.batches_from(from));
    let stable = rest.iter().take(batches_max).take_while(|it| it.offsets.end <= stable_end);
    let batches: Vec<_> = stable.collect();
    let mut bytes: Vec<u8> = batches.iter().flat_map(|batch| batch.encode()).collect();
    if batches.len() > 1 && random.chance(20) {
        // Kafka cuts the last batch at the limit of the size.
        bytes.truncate(bytes.len() - 1 - random.below(60));
    }
    let aborted = batches.last().map(|last| partition.aborted(from..last.offsets.end));
    body.put_u32(number);
    body.put_i16(code);
    [partition.end(), stable_end, 0].into_iter().for_each(|offset| body.put_u64(offset));
    body.put_u32(aborted.as_ref().map_or(0, Vec::len) as u32);
    for transaction in aborted.into_iter().flatten() {
        body.put_i64(transaction.producer);
        body.put_u64(transaction.first_offset);
    }
    body.put_u32(bytes.len() as u32);
    body.put_slice(&bytes);
    code != 0 || !bytes.is_empty()
}

fn epoch_error(partition: &SourcePartition, known: i32) -> i16 {
    match known.cmp(&partition.epoch) {
        Ordering::Less => FENCED_LEADER_EPOCH,
        Ordering::Equal => 0,
        Ordering::Greater => UNKNOWN_LEADER_EPOCH,
    }
}

/// Repeats the topics of a request in its response. `answer` reads and writes the fields of one partition.
fn for_each_partition(
    mut request: Bytes,
    body: &mut Vec<u8>,
    mut answer: impl FnMut(u32, &mut Bytes, &mut Vec<u8>),
) {
    let topics = request.get_u32();
    body.put_u32(topics);
    for _ in 0..topics {
        let (topic, partitions) = (take_text(&mut request), request.get_u32());
        require!(topic == TOPIC, "the source is asked for the topic {topic:?}");
        put_text(body, TOPIC);
        body.put_u32(partitions);
        (0..partitions).for_each(|_| answer(request.get_u32(), &mut request, body));
    }
}

fn take_text(request: &mut Bytes) -> Bytes {
    let length = request.get_i16().max(0);
    request.split_to(length as usize)
}

fn put_text(body: &mut Vec<u8>, text: &str) {
    body.put_u16(text.len() as u16);
    body.put_slice(text.as_bytes());
}
