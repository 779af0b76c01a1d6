//! Finds the schema that a record names, and guesses the format of a value that cannot be read.
//!
//! ```text
//!   in the value     0 │ id, 4 bytes    │ Protobuf: message indexes │ data
//!   in the header    1 │ GUID, 16 bytes │ Protobuf: message indexes           the value is the data
//! ```

use crate::protobuf::wire;
use pyralog_model::RecordHeader;
use std::fmt;
use uuid::Uuid;

/// Messages are not nested more often.
const INDEXES_MAX: i64 = 100;

/// Confluent's serializers put a zero byte and the id of a schema before a value.
const CONFLUENT_BYTES: usize = 5;

/// How a record names its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaPointer {
    /// By its id.
    Id(i32),
    /// By its GUID.
    Guid(Uuid),
}

/// The parts of a record's framing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Framing<'a> {
    pub(crate) pointer: SchemaPointer,
    /// The rest of the header, if the pointer is there.
    in_header: Option<&'a [u8]>,
    pub(crate) data: &'a [u8],
}

impl SchemaPointer {
    /// The name of the header that can name the schema of a value.
    pub const HEADER: &str = "__value_schema_id";

    /// The value of that header. The last one counts.
    pub fn header_among(headers: &[RecordHeader]) -> Option<&[u8]> {
        headers.iter().rfind(|header| header.key == SchemaPointer::HEADER)?.value.as_deref()
    }

    /// The schema of a record's value.
    pub fn of_record(value: &[u8], headers: &[RecordHeader]) -> Option<SchemaPointer> {
        Some(Framing::in_headers(value, headers).or_else(|| Framing::in_value(value))?.pointer)
    }

    /// Like `of_record`, in a log that may have a schema for values without framing: its id, and whether it is Protobuf.
    /// An Avro value can begin like a framing.
    pub fn of_value_in_log(
        value: &[u8],
        header: Option<&[u8]>,
        of_log: Option<(i32, bool)>,
    ) -> Option<SchemaPointer> {
        let in_value = || {
            Framing::in_value(value).filter(|_| of_log.is_none_or(|(_, is_protobuf)| is_protobuf))
        };
        let in_header = header.and_then(SchemaPointer::split).map(|it| it.0);
        in_header
            .or_else(|| Some(in_value()?.pointer))
            .or(of_log.map(|(id, _)| SchemaPointer::Id(id)))
    }

    /// Reads the text of a GUID.
    pub fn of_guid(text: &str) -> Option<SchemaPointer> {
        text.parse().ok().map(SchemaPointer::Guid)
    }

    fn split(bytes: &[u8]) -> Option<(SchemaPointer, &[u8])> {
        match bytes {
            [0, a, b, c, d, rest @ ..] => {
                let id = i32::from_be_bytes([*a, *b, *c, *d]);
                (id > 0).then_some((SchemaPointer::Id(id), rest))
            }
            [1, rest @ ..] => rest
                .split_first_chunk()
                .map(|(guid, rest)| (SchemaPointer::Guid(Uuid::from_bytes(*guid)), rest)),
            _ => None,
        }
    }
}

impl fmt::Display for SchemaPointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaPointer::Id(id) => id.fmt(f),
            SchemaPointer::Guid(guid) => guid.fmt(f),
        }
    }
}

impl<'a> Framing<'a> {
    pub(crate) fn in_value(value: &'a [u8]) -> Option<Framing<'a>> {
        let (pointer, data) = SchemaPointer::split(value).filter(|_| value[0] == 0)?;
        Some(Framing { pointer, in_header: None, data })
    }

    pub(crate) fn in_headers(value: &'a [u8], headers: &'a [RecordHeader]) -> Option<Framing<'a>> {
        let (pointer, rest) = SchemaPointer::split(SchemaPointer::header_among(headers)?)?;
        Some(Framing { pointer, in_header: Some(rest), data: value })
    }

    /// The path to the message of a Protobuf value, and its data. A count of 0 stands for the first message.
    pub(crate) fn message_indexes(self) -> Option<(Vec<usize>, &'a [u8])> {
        let mut rest =
            self.in_header.map_or(self.data, |rest| if rest.is_empty() { &[0] } else { rest });
        let mut next = || wire::varint(&mut rest).map(wire::zigzag);
        let indexes = match next()? {
            0 => vec![0],
            count @ 1..=INDEXES_MAX => {
                (0..count).map(|_| next()?.try_into().ok()).collect::<Option<_>>()?
            }
            _ => return None,
        };
        Some((indexes, if self.in_header.is_some() { self.data } else { rest }))
    }
}

/// The value without Confluent's framing and without a byte-order mark. JSON begins with neither.
pub fn unframed(value: &[u8]) -> &[u8] {
    match value {
        [0, _, _, _, _, json @ ..] | [0xef, 0xbb, 0xbf, json @ ..] => json,
        _ => value,
    }
}

/// Describes a value that is not a JSON object.
pub(crate) fn probable_format(value: &[u8]) -> String {
    let content = unframed(value);
    let format = match (value, content.trim_ascii_start()) {
        ([], _) => return "empty".to_owned(),
        ([0x1f, 0x8b, ..], _) => "compressed with gzip",
        ([b'O', b'b', b'j', 1, ..], _) => "an Avro file",
        ([0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [b'{', 0, ..], _) => "text in UTF-16",
        (_, [b'{', b'"' | b' ' | b'\n' | b'\r' | b'\'', ..])
            if str::from_utf8(content).is_err() =>
        {
            "JSON that is not UTF-8"
        }
        (_, [b'{', ..]) if is_text(content) => "invalid JSON",
        (_, [b'[', ..]) if is_text(content) => "a JSON array",
        // The zero says that the message is the first of its schema.
        ([0, ..], [0, message @ ..]) if is_protobuf(message) => "Protobuf",
        ([0, ..], _) if value.len() >= CONFLUENT_BYTES => "Avro",
        _ if is_text(value) => "plain text",
        _ if is_protobuf(value) => "Protobuf",
        _ => "binary, such as Avro",
    };
    match value {
        [0, a, b, c, d, ..] => {
            let id = u32::from_be_bytes([*a, *b, *c, *d]);
            format!("{format} with Confluent's framing (schema id {id})")
        }
        _ => format.to_owned(),
    }
}

fn is_text(bytes: &[u8]) -> bool {
    let is_printable = |character: char| !character.is_control() || character.is_whitespace();
    str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_printable))
}

/// True if the bytes are one or more whole fields in Protobuf's wire format.
fn is_protobuf(mut bytes: &[u8]) -> bool {
    while wire::field(&mut bytes).is_some_and(|(_, kind, _)| kind != wire::WireType::Group) {
        if bytes.is_empty() {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_formats_are_recognised() {
        for (value, expect) in [
            (&b"\0\0\0\0\x07\x08Oslo\x54"[..], "Avro with Confluent's framing (schema id 7)"),
            (
                b"\0\0\0\x01\0\0\x0a\x04Oslo\x10\x2a",
                "Protobuf with Confluent's framing (schema id 256)",
            ),
            (b"\x0a\x04Oslo\x10\xaa\x01", "Protobuf"),
            (b"\x08Oslo\x54", "binary, such as Avro"),
            (b"Oslo,42", "plain text"),
            (b"{city: 1}", "invalid JSON"),
            (b"{\"city\": \"Troms\xf8\"}", "JSON that is not UTF-8"),
            (b" [1]", "a JSON array"),
            (b"\x1f\x8b\x08", "compressed with gzip"),
            (b"\0", "binary, such as Avro"),
            (b"", "empty"),
        ] {
            assert_eq!(probable_format(value), expect, "{value:?}");
        }
    }
}
