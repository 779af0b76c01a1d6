//! A row of the table of supported APIs.

use crate::authorization::ApiPermission;
use crate::context::{ConnectionAddresses, KafkaContext};
use crate::request::{CloseReason, KafkaRequest};
use crate::request_validation::FieldSchema;
use crate::response::KafkaResponse;
use futures::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use std::fmt;

/// An API and its supported versions, both included.
pub struct SupportedApi {
    /// The API.
    pub key: ApiKey,
    /// The handler checks it for each resource of the request.
    pub(crate) permission: ApiPermission,
    /// The lowest supported version.
    pub min_version: i16,
    /// The highest supported version.
    pub max_version: i16,
    /// The first flexible version: strings and arrays have compact lengths, and tagged fields
    /// follow every structure.
    pub first_flexible_version: i16,
    /// The fields of the request. A request is validated against them before it is decoded.
    pub(crate) schema: &'static [FieldSchema],
    pub(crate) handler: ApiHandler,
    /// Decodes a request without handling it, for fuzzing.
    pub(crate) decode: DecodeRequest,
}

/// How the requests of an API are answered.
pub(crate) enum ApiHandler {
    /// The appends begin when the request is read, while earlier requests still wait for theirs.
    Produce,
    /// The connection answers the request before it reads the next one.
    Sasl,
    /// The request is handled when all earlier ones of its connection are answered.
    Other(HandleRequest),
    /// Like `Other`, with the fetch session of the connection.
    Fetch,
    /// Like `Other`, with the share session of the connection.
    Share,
}

/// The future is boxed, because the largest handler is far larger than an idle connection.
pub(crate) type HandleRequest = for<'a> fn(
    &'a KafkaContext,
    ConnectionAddresses,
    &'a KafkaRequest,
) -> BoxFuture<'a, Result<KafkaResponse, CloseReason>>;

pub(super) type DecodeRequest = fn(&KafkaRequest) -> Result<(), CloseReason>;

impl SupportedApi {
    /// True if `version` is supported.
    pub fn supports(&self, version: i16) -> bool {
        (self.advertised_min_version()..=self.max_version).contains(&version)
    }

    /// librdkafka compresses with gzip, Snappy or LZ4 only if a broker lists version 0 of Produce. So the versions before 3
    /// are answered too, although records in their old formats get an error.
    pub(crate) fn advertised_min_version(&self) -> i16 {
        if self.key == ApiKey::Produce { 0 } else { self.min_version }
    }

    /// True if `version` is flexible.
    pub fn is_flexible(&self, version: i16) -> bool {
        version >= self.first_flexible_version
    }
}

impl fmt::Debug for SupportedApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key.fmt(f)
    }
}
