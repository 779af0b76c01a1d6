//! A minimal client of the Kafka protocol for benchmarks and the demo.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ListOffsetsRequest, MetadataRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest, TopicName,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    metadata_request::MetadataRequestTopic,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use pyralog_client::client::Credentials;
use pyralog_listener::Connection;
use pyralog_text::failure::{Failure, FailureStatus};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// API versions that the benchmarks use.
pub const PRODUCE_VERSION: i16 = 9;
pub const FETCH_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 6;
pub const METADATA_VERSION: i16 = 9;

const BENCH_CLIENT_ID: &str = "pyralog-bench";
/// A server without TLS may never answer a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Larger responses are rejected.
const FRAME_BYTES_MAX: usize = 512 * 1024 * 1024;
/// Position of the correlation id in an encoded request.
const CORRELATION_ID_POSITION: usize = 8;

/// Connects with the credentials for this address.
pub async fn connect(bootstrap: &str) -> Result<Connection, Failure> {
    connect_with(bootstrap, &credentials_for(bootstrap).await?).await
}

/// The credentials of the environment. Without any, those of the last login, if its authority has signed for the server.
pub async fn credentials_for(bootstrap: &str) -> Result<Credentials, Failure> {
    let given = Credentials::of_environment()?;
    let stored = Credentials::of_last_login(bootstrap)
        .filter(|_| given.token.is_none() && given.ca_pem.is_none());
    let Some(stored) = stored else { return Ok(given) };
    let only_tls = Credentials { token: None, ca_pem: stored.ca_pem.clone() };
    let connected = timeout(HANDSHAKE_TIMEOUT, connect_with(bootstrap, &only_tls)).await;
    Ok(if matches!(connected, Ok(Ok(_))) { stored } else { given })
}

/// Connects with TLS if the credentials have an authority, and logs in if they have a token.
pub async fn connect_with(
    bootstrap: &str,
    credentials: &Credentials,
) -> Result<Connection, Failure> {
    let mut stream = open(bootstrap).await.map_err(|error| {
        Failure::new(
            FailureStatus::Retryable,
            format!("cannot reach a node at {bootstrap}: {error}"),
        )
        .help("--bootstrap names the node's Kafka address")
    })?;
    let Credentials { token, ca_pem } = credentials;
    if let Some(ca_pem) = ca_pem {
        let config = pyralog_trust::config_for_client(Some(ca_pem)).map_err(Failure::failed)?;
        let host =
            bootstrap.rsplit_once(':').map_or(bootstrap, |(host, _)| host).trim_matches(['[', ']']);
        let name = host.to_owned().try_into().map_err(Failure::failed)?;
        stream = stream.connect_tls(config.into(), name).await.map_err(connection_error)?;
    }
    let is_loopback = || bootstrap.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
    if let Some(token) = token.as_ref().filter(|_| stream.has_tls() || is_loopback()) {
        let handshake = SaslHandshakeRequest::default()
            .with_mechanism(StrBytes::from_static_str("OAUTHBEARER"));
        call(&mut stream, &handshake, 1).await?;
        let login = SaslAuthenticateRequest::default()
            .with_auth_bytes(format!("n,,\x01auth=Bearer {token}\x01\x01").into());
        if let Some(message) = call(&mut stream, &login, 1).await?.error_message {
            return Err(Failure::failed(format!(
                "cannot log in with PYRALOG_TOKEN: {}",
                message.as_str()
            )));
        }
    }
    Ok(stream)
}

/// Connects without TLS and without a login.
pub async fn open(bootstrap: &str) -> io::Result<Connection> {
    let mut opened = Err(io::ErrorKind::NotFound.into());
    for address in tokio::net::lookup_host(bootstrap).await? {
        if opened.is_err() {
            opened = Connection::connect(address).await;
        }
    }
    opened
}

pub fn encode_request<R: Request>(request: &R, version: i16) -> Result<BytesMut, Failure> {
    encode_request_of(BENCH_CLIENT_ID, request, version)
}

fn encode_request_of<R: Request>(
    client_id: &'static str,
    request: &R,
    version: i16,
) -> Result<BytesMut, Failure> {
    let mut frame = BytesMut::new();
    frame.put_u32(0);
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str(client_id)));
    header.encode(&mut frame, R::header_version(version)).map_err(Failure::failed)?;
    request.encode(&mut frame, version).map_err(Failure::failed)?;
    let length = u32::try_from(frame.len() - 4).map_err(Failure::failed)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

pub fn set_correlation_id(frame: &mut BytesMut, correlation: i32) {
    frame[CORRELATION_ID_POSITION..CORRELATION_ID_POSITION + 4]
        .copy_from_slice(&correlation.to_be_bytes());
}

/// Reads one response without its length prefix.
pub async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> Result<Bytes, Failure> {
    let length = stream.read_u32().await.map_err(connection_error)? as usize;
    if length > FRAME_BYTES_MAX {
        return Err(Failure::failed(format!("a response of {length} bytes is too large")));
    }
    let mut frame = BytesMut::with_capacity(length);
    while frame.len() < length {
        let left = length - frame.len();
        if stream.read_buf(&mut (&mut frame).limit(left)).await.map_err(connection_error)? == 0 {
            return Err(Failure::new(
                FailureStatus::Retryable,
                "the node closed the connection before the end of a response",
            ));
        }
    }
    Ok(frame.freeze())
}

/// Decodes the correlation id and the body of a response.
pub fn decode_response<R: Request>(
    mut frame: Bytes,
    version: i16,
) -> Result<(i32, R::Response), Failure>
where
    R::Response: HeaderVersion,
{
    let wrong = |error| Failure::failed(format!("cannot decode a response: {error}"));
    let header =
        ResponseHeader::decode(&mut frame, R::Response::header_version(version)).map_err(wrong)?;
    Ok((header.correlation_id, R::Response::decode(&mut frame, version).map_err(wrong)?))
}

/// Sends a request and waits for its response.
pub async fn call<R: Request>(
    stream: &mut Connection,
    request: &R,
    version: i16,
) -> Result<R::Response, Failure>
where
    R::Response: HeaderVersion,
{
    call_as(BENCH_CLIENT_ID, stream, request, version).await
}

/// Like `call`, with another client id.
pub async fn call_as<R: Request>(
    client_id: &'static str,
    stream: &mut Connection,
    request: &R,
    version: i16,
) -> Result<R::Response, Failure> {
    let frame = encode_request_of(client_id, request, version)?;
    stream.write_all(&frame).await.map_err(connection_error)?;
    stream.flush().await.map_err(connection_error)?;
    Ok(decode_response::<R>(read_frame(stream).await?, version)?.1)
}

/// Checks that the log exists and has enough partitions.
pub async fn check_log(bootstrap: &str, log: &str, partitions: u32) -> Result<(), Failure> {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(log)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false);
    let response = call(&mut connect(bootstrap).await?, &request, METADATA_VERSION).await;
    let response = response.map_err(|failure| {
        failure.help("a secure node needs PYRALOG_CA_FILE and PYRALOG_TOKEN=\"$(pyralog token)\"")
    })?;
    let found = response.topics.first().map_or(0, |topic| topic.partitions.len());
    if found >= partitions as usize {
        return Ok(());
    }
    let message = match found {
        0 => format!("there is no log '{log}'"),
        _ => format!("log '{log}' has {found} partitions, not {partitions}"),
    };
    Err(Failure::new(FailureStatus::NotFound, message)
        .help(format!("pyralog log create {log} --partitions {partitions}")))
}

/// The log start offset and the next offset of a partition.
pub async fn offset_range(
    stream: &mut Connection,
    log: &str,
    partition: i32,
) -> Result<(i64, i64), Failure> {
    let mut bounds = [0; 2];
    for (bound, timestamp) in bounds.iter_mut().zip([-2, -1]) {
        let requested = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_current_leader_epoch(-1)
            .with_timestamp(timestamp);
        let topic =
            ListOffsetsTopic::default().with_name(topic_name(log)).with_partitions(vec![requested]);
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let response = call(stream, &request, LIST_OFFSETS_VERSION).await?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        let found = found.ok_or_else(|| Failure::failed("the response contains no offset"))?;
        check_error_code(found.error_code, log, partition)?;
        *bound = found.offset;
    }
    Ok((bounds[0], bounds[1]))
}

/// Returns a failure if the Kafka error code is not 0.
pub fn check_error_code(code: i16, log: &str, partition: i32) -> Result<(), Failure> {
    if code == 0 {
        return Ok(());
    }
    let name = kafka_protocol::ResponseError::try_from_code(code)
        .map_or_else(|| format!("error {code}"), |error| format!("{error:?} (Kafka error {code})"));
    Err(Failure::failed(format!("request for partition {partition} of '{log}' failed: {name}")))
}

/// True if [`check_error_code`] has found that another node leads the partition.
pub fn is_leader_change(failure: &Failure) -> bool {
    failure.message().contains(&format!("{:?}", kafka_protocol::ResponseError::NotLeaderOrFollower))
}

/// Converts the name of a log to the codec's type.
pub fn topic_name(log: &str) -> TopicName {
    StrBytes::from_string(log.to_owned()).into()
}

pub fn connection_error(error: std::io::Error) -> Failure {
    Failure::new(FailureStatus::Retryable, format!("the connection broke: {error}"))
}
