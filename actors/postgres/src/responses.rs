//! Encodes the messages of the server.

use crate::encoding::ClientEncoding;
use crate::error::{STALE_STATEMENT, SqlError};
use crate::requests::Formats;
use arrow::datatypes::SchemaRef;
use bytes::BufMut;
use pyralog_query::PostgresType;

/// An error can quote a long part of its statement.
const MESSAGE_CHARS_MAX: usize = 4_000;

/// The tags of the messages without a body.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Signal {
    ParseComplete = b'1',
    BindComplete = b'2',
    CloseComplete = b'3',
    EmptyQuery = b'I',
    NoData = b'n',
    PortalSuspended = b's',
}

/// Whole messages that are not sent yet.
#[derive(Default)]
pub(crate) struct Responses {
    pub(crate) bytes: Vec<u8>,
    pub(crate) encoding: ClientEncoding,
}

impl Responses {
    pub(crate) fn of_error(error: &SqlError) -> Vec<u8> {
        let mut responses = Responses::default();
        responses.error(error);
        responses.bytes
    }

    pub(crate) fn message<T>(&mut self, tag: u8, body: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.bytes.push(tag);
        with_length(&mut self.bytes, 4, body)
    }

    /// Like `message`, for a body that is all text.
    pub(crate) fn text_message<T>(&mut self, tag: u8, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        let encoding = self.encoding;
        self.message(tag, |body| {
            let (start, result) = (body.len(), write(body));
            encoding.encode(body, start);
            result
        })
    }

    pub(crate) fn signal(&mut self, signal: Signal) {
        self.message(signal as u8, |_| {});
    }

    pub(crate) fn protocol_version(&mut self, version: u32, unknown_extensions: &[&str]) {
        self.message(b'v', |body| {
            body.put_u32(version);
            body.put_u32(unknown_extensions.len() as u32);
            unknown_extensions.iter().for_each(|name| put_text(body, name));
        });
    }

    pub(crate) fn cancel_key(&mut self, key: u64) {
        self.message(b'K', |body| body.put_u64(key));
    }

    pub(crate) fn setting(&mut self, name: &str, value: &str) {
        self.message(b'S', |body| [name, value].iter().for_each(|text| put_text(body, text)));
    }

    pub(crate) fn ready(&mut self, is_in_transaction: bool) {
        self.message(b'Z', |body| body.push(if is_in_transaction { b'T' } else { b'I' }));
    }

    pub(crate) fn complete(&mut self, tag: &str) {
        self.message(b'C', |body| put_text(body, tag));
    }

    pub(crate) fn parameter_types(&mut self, types: &[PostgresType]) {
        self.message(b't', |body| {
            body.put_u16(types.len() as u16);
            types.iter().for_each(|kind| body.put_u32(kind.oid()));
        });
    }

    /// `None` stands for a statement without a result.
    pub(crate) fn columns(&mut self, schema: Option<&SchemaRef>, formats: &Formats) {
        let Some(schema) = schema else { return self.signal(Signal::NoData) };
        let encoding = self.encoding;
        self.message(b'T', |body| {
            body.put_u16(schema.fields().len() as u16);
            for (position, field) in schema.fields().iter().enumerate() {
                let kind = PostgresType::of(field.data_type());
                let start = body.len();
                put_text(body, field.name());
                encoding.encode(body, start);
                // The table and the position in it are unknown.
                body.put_bytes(0, 6);
                body.put_u32(kind.oid());
                body.put_i16(kind.bytes());
                body.put_i32(PostgresType::modifier_of(field.data_type()));
                body.put_u16(formats.is_binary(position).into());
            }
        });
    }

    pub(crate) fn error(&mut self, error: &SqlError) {
        self.report(
            b'E',
            if error.is_fatal { "FATAL" } else { "ERROR" },
            error.state,
            &error.message,
        );
    }

    pub(crate) fn warning(&mut self, message: &str) {
        self.report(b'N', "WARNING", "01000", message);
    }

    fn report(&mut self, tag: u8, severity: &str, state: &str, message: &str) {
        // The message may quote a record, and psql prints it to a terminal as it is.
        let message: String = message
            .chars()
            .take(MESSAGE_CHARS_MAX)
            .map(|c| if c.is_control() { ' ' } else { c })
            .collect();
        self.text_message(tag, |body| {
            for (field, text) in
                [(b'S', severity), (b'V', severity), (b'C', state), (b'M', &message)]
            {
                body.push(field);
                put_text(body, text);
            }
            if message == STALE_STATEMENT {
                // JDBC and asyncpg prepare the statement again if the error names this routine.
                put_text(body, "RRevalidateCachedQuery");
            }
            body.push(0);
        });
    }
}

/// Writes a length in four bytes, and then the content. `extra` is added to the length.
pub(crate) fn with_length<T>(
    out: &mut Vec<u8>,
    extra: usize,
    content: impl FnOnce(&mut Vec<u8>) -> T,
) -> T {
    out.put_u32(0);
    let (start, result) = (out.len(), content(out));
    let length = (out.len() - start + extra) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    result
}

fn put_text(body: &mut Vec<u8>, text: &str) {
    body.extend(text.bytes().map(|byte| if byte == 0 { b' ' } else { byte }).chain([0]));
}
