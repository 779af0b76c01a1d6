//! A connection to one broker of a source. It has one request at a time.

use super::file::SourceFile;
use super::hosts::host_of;
use super::requests::{AskVersions, SourceRequest, read_response};
use super::{source_invalid, source_unavailable};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader};
use kafka_protocol::protocol::{Encodable, HeaderVersion, Request, StrBytes};
use pyralog_env::Entropy;
use pyralog_listener::Connection;
use pyralog_model::{ApiError, ErrorCode};
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest silence of a broker. A large response may take longer.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// A fetch can return one batch of 32,000,000 bytes beyond its limit.
const RESPONSE_BYTES_MAX: usize = 48 << 20;
/// This much of a larger response to a fetch is read. It shows which batch is too large.
const CUT_RESPONSE_BYTES: usize = 16 << 20;
const SKIP_BYTES: usize = 1 << 20;

pub(crate) struct BrokerConnection {
    stream: Connection,
    address: String,
    client_id: StrBytes,
    /// The versions of each API that the broker has.
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    correlation: i32,
    /// A response is not read to its end. After a failure, the connection must be dropped.
    is_busy: bool,
    /// The broker closes the connection soon after this time, because its login ends.
    renew_at: Option<tokio::time::Instant>,
}

/// A response of which only the length is read.
pub(crate) struct AnnouncedResponse {
    version: i16,
    /// The bytes that will be read.
    pub(crate) bytes: usize,
    /// The bytes after those, which will be dropped.
    surplus: usize,
}

impl BrokerConnection {
    /// Connects, and logs in.
    pub(super) async fn open(
        file: &SourceFile,
        address: &str,
        entropy: &dyn Entropy,
    ) -> Result<BrokerConnection, ApiError> {
        if !file.hosts.allows(address) {
            return Err(not_allowed(&format!("{address:?}")));
        }
        let stream = timeout(CONNECT_TIMEOUT, open_stream(file, address)).await;
        let mut connection = BrokerConnection {
            stream: stream
                .unwrap_or_else(|_| Err(lost(address, io::ErrorKind::TimedOut.into())))?,
            address: address.to_owned(),
            client_id: file.client_id.clone().into(),
            versions: BTreeMap::from([(ApiKey::ApiVersions as i16, 0..=0)]),
            correlation: 0,
            is_busy: false,
            renew_at: None,
        };
        connection.versions = connection.call(&AskVersions).await??;
        if let Some(login) = &file.login {
            login.perform(&mut connection, entropy).await?;
        }
        Ok(connection)
    }

    /// Sends a message of the login, and returns the broker's next one.
    pub(super) async fn login_step(&mut self, message: &str) -> Result<String, ApiError> {
        let began = tokio::time::Instant::now();
        let (next, lifetime) = self.call(&super::AskLoginStep(message)).await??;
        self.renew_at = lifetime.and_then(|lifetime| began.checked_add(lifetime / 4 * 3));
        Ok(next)
    }

    /// True if the next request needs a new connection.
    pub(crate) fn is_login_ending(&self) -> bool {
        self.renew_at.is_some_and(|at| tokio::time::Instant::now() >= at)
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// # Errors
    /// `not-supported` if the broker lacks the request; then the connection stays usable.
    pub(crate) async fn call<R: SourceRequest>(
        &mut self,
        request: &R,
    ) -> Result<R::Answer, ApiError> {
        let announced = self.send(request).await?;
        self.receive(request, announced).await
    }

    /// Sends a request, and waits until its response begins.
    pub(crate) async fn send<R: SourceRequest>(
        &mut self,
        request: &R,
    ) -> Result<AnnouncedResponse, ApiError> {
        assert!(!self.is_busy, "a connection has one request at a time");
        let version = self.version_for(request)?;
        self.correlation = self.correlation.wrapping_add(1);
        let frame = self.encode(request, version);
        self.is_busy = true;
        let exchange = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await?;
            self.stream.read_u32().await
        };
        let length = within_silence(exchange).await.map_err(|error| self.failure(error))? as usize;
        match length > RESPONSE_BYTES_MAX {
            false => Ok(AnnouncedResponse { version, bytes: length, surplus: 0 }),
            true if R::MAY_BE_CUT => Ok(AnnouncedResponse {
                version,
                bytes: CUT_RESPONSE_BYTES,
                surplus: length - CUT_RESPONSE_BYTES,
            }),
            true => Err(source_invalid(format!(
                "{} announces a response of {length} bytes. It is no Kafka broker, or needs another security.protocol",
                self.address
            ))),
        }
    }

    pub(crate) async fn receive<R: SourceRequest>(
        &mut self,
        request: &R,
        announced: AnnouncedResponse,
    ) -> Result<R::Answer, ApiError> {
        let AnnouncedResponse { version, bytes, surplus } = announced;
        let (frame, is_cut) = (self.read(bytes).await?, surplus > 0);
        for skipped in (0..surplus).step_by(SKIP_BYTES) {
            self.read(SKIP_BYTES.min(surplus - skipped)).await?;
        }
        let answer =
            read_response(request, version, self.correlation, &frame, is_cut).map_err(|error| {
                source_invalid(format!(
                    "the response of {} to {} is malformed: {}",
                    self.address,
                    api_name::<R>(),
                    error.0
                ))
            })?;
        self.is_busy = false;
        Ok(answer)
    }

    async fn read(&mut self, bytes: usize) -> Result<Bytes, ApiError> {
        let mut buffer = BytesMut::with_capacity(bytes).limit(bytes);
        while buffer.has_remaining_mut() {
            match within_silence(self.stream.read_buf(&mut buffer)).await {
                Ok(0) => return Err(self.failure(io::ErrorKind::UnexpectedEof.into())),
                Ok(_) => {}
                Err(error) => return Err(self.failure(error)),
            }
        }
        Ok(buffer.into_inner().freeze())
    }

    fn version_for<R: SourceRequest>(&self, request: &R) -> Result<i16, ApiError> {
        let (ours, theirs) = (request.versions(), self.versions.get(&R::Message::KEY));
        ours.clone().rfind(|version| theirs.is_some_and(|it| it.contains(version))).ok_or_else(
            || {
                let message = format!(
                    "{} has no version {} to {} of {}",
                    self.address,
                    ours.start(),
                    ours.end(),
                    api_name::<R>()
                );
                ApiError::new(ErrorCode::NotSupported, message)
            },
        )
    }

    fn encode<R: SourceRequest>(&self, request: &R, version: i16) -> Bytes {
        let header = RequestHeader::default()
            .with_request_api_key(R::Message::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = BytesMut::zeroed(4);
        let encoded = header.encode(&mut frame, R::Message::header_version(version));
        encoded
            .and_then(|()| request.message(version).encode(&mut frame, version))
            .expect("the message suits its version");
        let length = u32::try_from(frame.len() - 4).expect("a request is small");
        frame[..4].copy_from_slice(&length.to_be_bytes());
        frame.freeze()
    }

    /// A broker answers the wrong protocol, and a missing login, only by closing the connection.
    fn failure(&self, error: io::Error) -> ApiError {
        let is_refusal = self.correlation <= 2 && error.kind() != io::ErrorKind::TimedOut;
        let error = lost(&self.address, error);
        let hint = if is_refusal { "; if it is running, check security.protocol" } else { "" };
        ApiError::new(error.code, format!("{error}{hint}"))
    }
}

async fn open_stream(file: &SourceFile, address: &str) -> Result<Connection, ApiError> {
    let host = host_of(address).trim_matches(['[', ']']);
    let mut opened = Err(lost(address, io::ErrorKind::NotFound.into()));
    for resolved in tokio::net::lookup_host(address).await.map_err(|error| lost(address, error))? {
        if opened.is_err() {
            opened = match file.hosts.allows_resolved(host, resolved.ip()) {
                true => Connection::connect(resolved).await.map_err(|error| lost(address, error)),
                false => Err(not_allowed(&format!(
                    "{address:?} with the local address {}",
                    resolved.ip()
                ))),
            };
        }
    }
    let Some(config) = file.tls.clone() else { return opened };
    let name = host
        .to_owned()
        .try_into()
        .map_err(|_| source_invalid(format!("TLS needs a valid name, not {host:?}")))?;
    opened?.connect_tls(config, name).await.map_err(|error| {
        let is_refused = error.kind() == io::ErrorKind::InvalidData;
        let message = format!(
            "TLS with {address} has failed: {error}; check security.protocol and ssl.ca.location"
        );
        if is_refused { source_invalid(message) } else { source_unavailable(message) }
    })
}

async fn within_silence<T>(transfer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(SILENCE_MAX, transfer).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

fn api_name<R: SourceRequest>() -> String {
    ApiKey::try_from(R::Message::KEY).map(|key| format!("{key:?}")).unwrap_or_default()
}

fn lost(address: &str, error: io::Error) -> ApiError {
    source_unavailable(match error.kind() {
        io::ErrorKind::UnexpectedEof => {
            format!("the source's broker {address} has closed the connection")
        }
        _ => format!("the source's broker {address} does not answer: {error}"),
    })
}

fn not_allowed(broker: &str) -> ApiError {
    source_invalid(format!(
        "the source has the broker {broker}; add it to allowed.hosts in the file of the source"
    ))
}
