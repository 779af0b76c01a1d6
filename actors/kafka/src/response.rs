//! A response as chunks that are written to the socket without being copied together.
//!
//! Fetched records are chunks that share the memory into which the store read them. The few
//! bytes around them are chunks of their own.

use crate::kafka_errors::NONE;
use crate::request::{CloseReason, KafkaRequest};
use crate::wire::WireWriter;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Encodable;
use tokio::sync::OwnedSemaphorePermit;

/// A response with its length and header.
#[derive(Debug)]
pub(crate) struct KafkaResponse {
    pub chunks: Vec<Bytes>,
    /// The memory that the response takes of what all connections share.
    pub permit: Option<OwnedSemaphorePermit>,
    /// The first error code in the body, for metrics.
    pub first_error: i16,
}

impl KafkaResponse {
    /// Encodes a body with the `kafka_protocol` codec, in the version of the request.
    pub(crate) fn encode(
        request: &KafkaRequest,
        body: &impl Encodable,
    ) -> Result<KafkaResponse, CloseReason> {
        let has_tagged_header = request.has_tagged_response_header();
        KafkaResponse::encode_version(
            request.correlation_id,
            request.version,
            has_tagged_header,
            body,
        )
    }

    /// Encodes a body with the `kafka_protocol` codec, in any version.
    pub(crate) fn encode_version(
        correlation_id: i32,
        version: i16,
        has_tagged_header: bool,
        body: &impl Encodable,
    ) -> Result<KafkaResponse, CloseReason> {
        let mut out = BytesMut::new();
        body.encode(&mut out, version).map_err(|error| CloseReason::Encoding(error.to_string()))?;
        Ok(KafkaResponse::with_header(correlation_id, has_tagged_header, vec![out.freeze()]))
    }

    /// A response whose body is in `out`.
    pub(crate) fn written(request: &KafkaRequest, out: &mut WireWriter) -> KafkaResponse {
        KafkaResponse::from_chunks(request, Vec::with_capacity(2), out)
    }

    /// A response whose body begins with `chunks` and ends with the rest of `out`.
    pub(crate) fn from_chunks(
        request: &KafkaRequest,
        mut chunks: Vec<Bytes>,
        out: &mut WireWriter,
    ) -> KafkaResponse {
        chunks.push(out.take_written());
        let has_tagged_header = request.has_tagged_response_header();
        KafkaResponse::with_header(request.correlation_id, has_tagged_header, chunks)
            .with_error(out.first_error())
    }

    /// A frame that has only a length and these bytes.
    pub(crate) fn without_header(body: &[u8]) -> KafkaResponse {
        let frame = [&(body.len() as u32).to_be_bytes(), body].concat();
        KafkaResponse { chunks: vec![frame.into()], permit: None, first_error: NONE }
    }

    /// Names the error code in a body that the codec has encoded.
    pub(crate) fn with_error(self, first_error: i16) -> KafkaResponse {
        KafkaResponse { first_error, ..self }
    }

    /// Keeps as much of `permit` as the response has bytes, and releases the rest.
    pub(crate) fn with_permit(mut self, mut permit: OwnedSemaphorePermit) -> KafkaResponse {
        let bytes: usize = self.chunks.iter().map(Bytes::len).sum();
        drop(permit.split(permit.num_permits().saturating_sub(bytes)));
        self.permit = Some(permit);
        self
    }

    fn with_header(
        correlation_id: i32,
        has_tagged_header: bool,
        mut chunks: Vec<Bytes>,
    ) -> KafkaResponse {
        let mut header = BytesMut::with_capacity(9);
        let body_bytes: usize = chunks.iter().map(Bytes::len).sum();
        header.put_u32((4 + usize::from(has_tagged_header) + body_bytes) as u32);
        header.put_i32(correlation_id);
        if has_tagged_header {
            header.put_u8(0); // no tagged fields
        }
        chunks.insert(0, header.freeze());
        chunks.retain(|chunk| !chunk.is_empty());
        KafkaResponse { chunks, permit: None, first_error: NONE }
    }
}

impl KafkaRequest {
    /// The header of a flexible response ends with tagged fields. That of ApiVersions does not,
    /// because clients read it before they know which versions the server supports.
    fn has_tagged_response_header(&self) -> bool {
        self.is_flexible() && self.api.key != ApiKey::ApiVersions
    }
}
