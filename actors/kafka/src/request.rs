//! Parses the header of a request and validates its body.
//!
//! ```text
//!   API key i16 │ version i16 │ correlation id i32 │ client id │ (tagged fields) │ body …
//! ```
//!
//! A request of an unsupported API or version closes the connection, as at Kafka, because its
//! client could not read a response. The exception is ApiVersions, by which a client finds out
//! what it may send.

use crate::client_library::ClientLibrary;
use crate::request_validation::validate_body;
use crate::supported_apis::{SupportedApi, supported_api};
use crate::wire::{MalformedMessage, WireReader};
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Decodable;
use pyralog_access::Caller;
use thiserror::Error;

/// Why the server closes a connection; the text is for the log.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum CloseReason {
    #[error(transparent)]
    Malformed(#[from] MalformedMessage),
    /// The codec could not decode a request that was validated.
    #[error("malformed request: {0}")]
    Undecodable(String),
    #[error("API {key} in version {version} is not supported; ApiVersions lists what is")]
    UnsupportedApi { key: i16, version: i16 },
    /// A frame length that no request has.
    #[error("{0} bytes cannot be the length of a request")]
    FrameLength(i32),
    #[error(
        "a request has {bytes} bytes, more than the {bytes_max} that kafka_request_size_max \
         allows: send smaller requests, or raise the setting"
    )]
    TooLarge { bytes: usize, bytes_max: usize },
    /// The first bytes are those of another protocol.
    #[error("a client speaks {0} to a port for Kafka's protocol")]
    OtherProtocol(&'static str),
    /// A produce request with acks=0 failed. To close the connection is the only way to tell
    /// the client.
    #[error("a produce request with acks=0 failed: {0}")]
    ProduceFailed(String),
    /// The client has no login, or its login has failed or ended.
    #[error("{0}")]
    Login(String),
    /// A bug in a handler.
    #[error("a response could not be encoded: {0}")]
    Encoding(String),
}

/// A request whose body was validated.
#[derive(Debug, Clone)]
pub(crate) struct KafkaRequest {
    pub api: &'static SupportedApi,
    pub version: i16,
    pub correlation_id: i32,
    /// Valid UTF-8. It shares the memory of the request.
    client_id: Bytes,
    pub body: Bytes,
    /// The connection sets it. Until then the request may do nothing.
    pub caller: Caller,
    /// The connection sets it.
    pub library: ClientLibrary,
}

#[derive(Debug)]
pub(crate) enum ParsedRequest {
    Known(KafkaRequest),
    /// ApiVersions in an unsupported version.
    UnknownApiVersions {
        correlation_id: i32,
    },
}

/// The API that a frame names, if it is supported. The rest of the frame may be invalid.
pub(crate) fn api_of(frame: &[u8]) -> Option<&'static SupportedApi> {
    supported_api(i16::from_be_bytes(*frame.first_chunk()?))
}

/// Parses a frame without its length.
pub(crate) fn parse_request(frame: Bytes) -> Result<ParsedRequest, CloseReason> {
    let mut reader = WireReader::new(&frame, false);
    let (key, version, correlation_id) = (reader.i16()?, reader.i16()?, reader.i32()?);
    let api = supported_api(key).ok_or(CloseReason::UnsupportedApi { key, version })?;
    if !api.supports(version) {
        return match api.key {
            ApiKey::ApiVersions => Ok(ParsedRequest::UnknownApiVersions { correlation_id }),
            _ => Err(CloseReason::UnsupportedApi { key, version }),
        };
    }
    let flexible = api.is_flexible(version);
    let client_id = reader.nullable_string()?.unwrap_or_default();
    let client_id = Bytes::slice_ref(&frame, client_id.as_bytes());
    let mut reader = WireReader::new(&frame[frame.len() - reader.remaining()..], flexible);
    // No version defines tagged fields in the header. Unknown ones are skipped.
    reader.skip_tagged_fields()?;
    let body = frame.slice(frame.len() - reader.remaining()..);
    validate_body(api.schema, version, &body, flexible)?;
    Ok(ParsedRequest::Known(KafkaRequest {
        api,
        version,
        correlation_id,
        client_id,
        body,
        caller: Caller::default(),
        library: ClientLibrary::default(),
    }))
}

impl KafkaRequest {
    /// True if strings and arrays have compact lengths.
    pub(crate) fn is_flexible(&self) -> bool {
        self.api.is_flexible(self.version)
    }

    /// The client's `client.id`, which may be empty.
    pub(crate) fn client_id(&self) -> &str {
        std::str::from_utf8(&self.client_id).expect("the reader checked that it is UTF-8")
    }

    /// Decodes the body with the `kafka_protocol` codec.
    pub(crate) fn decode<T: Decodable>(&self) -> Result<T, CloseReason> {
        let mut body = self.body.clone();
        T::decode(&mut body, self.version)
            .map_err(|error| CloseReason::Undecodable(error.to_string()))
    }

    /// A reader of the body.
    pub(crate) fn reader(&self) -> WireReader<'_> {
        WireReader::new(&self.body, self.is_flexible())
    }
}
