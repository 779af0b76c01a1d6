//! Finds the JSON in a value, and guesses the format of a value that has none.

/// Confluent's serializers put a zero byte and the id of a schema before a value.
const CONFLUENT_BYTES: usize = 5;

/// The value without Confluent's framing and without a byte-order mark. JSON begins with neither.
pub(crate) fn unframed(value: &[u8]) -> &[u8] {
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
    while let Some(rest) = after_field(bytes) {
        if rest.is_empty() {
            return true;
        }
        bytes = rest;
    }
    false
}

fn after_field(bytes: &[u8]) -> Option<&[u8]> {
    let (tag, rest) = varint(bytes).filter(|(tag, _)| *tag >= 8)?;
    match tag & 7 {
        0 => Some(varint(rest)?.1),
        1 => rest.get(8..),
        2 => varint(rest).and_then(|(length, rest)| rest.get(usize::try_from(length).ok()?..)),
        5 => rest.get(4..),
        _ => None,
    }
}

fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (digits, rest) = bytes.split_at(bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1);
    Some((digits.iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f)), rest))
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
