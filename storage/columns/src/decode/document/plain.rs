//! A fast reader for simple JSON objects: numbers, `true`, `false`, `null` and strings.
//!
//! It returns `None` for everything else, such as nested values, escaped names and invalid JSON,
//! and serde_json reads these documents. So it only has to be right about documents that it
//! accepts.

use crate::decode::layout::DocumentLayout;

/// Fills in the wanted fields. Returns `None` if the document is not simple. `raw_fields` may then
/// be partly filled.
pub(super) fn read_plain_object<'de>(
    text: &'de str,
    layout: &mut DocumentLayout,
    raw_fields: &mut [Option<&'de str>],
) -> Option<()> {
    let bytes = text.as_bytes();
    let mut at = expect(bytes, 0, b'{')?;
    for index in 0.. {
        at = skip_blanks(bytes, at);
        let (column, begin) = match match_expected_field(bytes, at, layout, index) {
            Some(found) => found,
            None => look_up_field(text, at, layout, index)?,
        };
        let end = value_end(bytes, begin)?;
        if let Some(column) = column {
            raw_fields[column] = Some(&text[begin..end]);
        }
        at = skip_blanks(bytes, end) + 1;
        match bytes[at - 1..].first()? {
            b',' => {}
            b'}' => break,
            _ => return None,
        }
    }
    (skip_blanks(bytes, at) == bytes.len()).then_some(())
}

/// If the field at `at` is the one that the last document had at this index: its column, and where
/// its value begins.
fn match_expected_field(
    bytes: &[u8],
    at: usize,
    layout: &DocumentLayout,
    index: usize,
) -> Option<(Option<usize>, usize)> {
    let (head, column) = layout.expected_field(index)?;
    let here = bytes.get(at..at + head.len())?;
    equal_bytes(here, head).then(|| (column, skip_blanks(bytes, at + head.len())))
}

/// The same, for a field that was not expected here.
fn look_up_field(
    text: &str,
    at: usize,
    layout: &mut DocumentLayout,
    index: usize,
) -> Option<(Option<usize>, usize)> {
    let bytes = text.as_bytes();
    let begin = expect(bytes, at, b'"')?;
    let end = text_end(bytes, begin)?;
    let name = &text[begin..end - 1];
    let colon = expect(bytes, end, b':')?;
    (!name.contains('\\')).then(|| (layout.column(index, name), skip_blanks(bytes, colon)))
}

/// Names are short. Comparing eight bytes at a time is faster than a call of `memcmp`.
fn equal_bytes(one: &[u8], other: &[u8]) -> bool {
    let (ones, others) = (one.as_chunks::<8>(), other.as_chunks::<8>());
    ones.0 == others.0 && ones.1.iter().eq(others.1)
}

/// Skips blanks and then this byte. Returns the position after it.
fn expect(bytes: &[u8], at: usize, byte: u8) -> Option<usize> {
    let at = skip_blanks(bytes, at);
    (*bytes.get(at)? == byte).then_some(at + 1)
}

fn skip_blanks(bytes: &[u8], mut at: usize) -> usize {
    while matches!(bytes.get(at), Some(b' ' | b'\n' | b'\r' | b'\t')) {
        at += 1;
    }
    at
}

/// The end of the value that begins at `at`.
fn value_end(bytes: &[u8], at: usize) -> Option<usize> {
    let word = |word: &[u8]| bytes[at..].starts_with(word).then_some(at + word.len());
    match bytes.get(at)? {
        b'"' => text_end(bytes, at + 1),
        b'-' => number_end(bytes, at + 1),
        b'0'..=b'9' => number_end(bytes, at),
        b'n' => word(b"null"),
        b't' => word(b"true"),
        b'f' => word(b"false"),
        _ => None,
    }
}

/// The end of a string whose content begins at `at`.
fn text_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match bytes.get(at)? {
            b'"' => return Some(at + 1),
            // `\u` escapes are left to serde_json, which checks surrogate pairs.
            b'\\' => match bytes.get(at + 1)? {
                b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => at += 2,
                _ => return None,
            },
            0..0x20 => return None,
            _ => at += 1,
        }
    }
}

/// The end of a number whose first digit is at `at`.
fn number_end(bytes: &[u8], at: usize) -> Option<usize> {
    let mut end = digits_end(bytes, at)?;
    if bytes[at] == b'0' && end > at + 1 {
        return None;
    }
    if bytes.get(end) == Some(&b'.') {
        end = digits_end(bytes, end + 1)?;
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        end = digits_end(bytes, end + 1 + sign)?;
    }
    Some(end)
}

fn digits_end(bytes: &[u8], at: usize) -> Option<usize> {
    let mut end = at;
    while bytes.get(end).is_some_and(u8::is_ascii_digit) {
        end += 1;
    }
    (end > at).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::super::read_object_in_full;
    use super::*;
    use proptest::prelude::*;

    /// Compares the fast reader with serde_json. Returns true if the fast reader accepted the
    /// document.
    fn agrees(document: &str, layout: &mut DocumentLayout) -> bool {
        let (mut plain, mut full) = ([None; 3], [None; 3]);
        let mut other = DocumentLayout::new(["a", "b", "long_name"].into_iter());
        let was_accepted = read_plain_object(document, layout, &mut plain).is_some();
        let is_object = read_object_in_full(document, &mut other, &mut full);
        assert!(!was_accepted || is_object, "{document:?} is no object");
        assert!(!was_accepted || plain == full, "{document:?}: {plain:?}, not {full:?}");
        was_accepted
    }

    #[test]
    fn only_simple_documents_take_the_fast_path() {
        let mut layout = DocumentLayout::new(["a", "b", "long_name"].into_iter());
        let plain = [
            r#"{"a":1,"b":"x","long_name":null}"#,
            r#"{"a":-0.5e+3,"b":"","long_name":true}"#,
            "{ \"a\" : 1 ,\n\t\"b\" : \"\\\"\\n\", \"long_name\" : 0 } ",
            r#"{"long_name":"last","c":12,"long_name":"first"}"#,
            r#"{"é":"ü","a":0}"#,
        ];
        for document in plain.iter().chain(&plain) {
            assert!(agrees(document, &mut layout), "{document}");
        }
        let others = [
            "",
            "{}",
            "[]",
            "null",
            "{\"a\":1",
            "{\"a\":1,}",
            "{\"a\":01}",
            "{\"a\":1.}",
            "{\"a\":-}",
            "{\"a\":1e}",
            "{\"a\":.5}",
            "{\"a\":nul}",
            "{\"a\":1}}",
            "{\"a\":1} x",
            "{\"a\" 1}",
            "{a:1}",
            "{\"a\":\"\u{1}\"}",
            "{\"a\":\"\\x\"}",
            "{\"a\":\"\\u00e9\"}",
            "{\"a\":[1]}",
            "{\"\\u0061\":1}",
            "{\"a\":{}}",
            "{\"a\":+1}",
            "{\"a\":\"",
            "{\"a\":truex}",
            "{\"a",
        ];
        for document in others.iter().chain(&others) {
            assert!(!agrees(document, &mut layout), "{document}");
        }
    }

    #[test]
    fn names_with_escapes_are_never_expected() {
        let name = "a\",\"b";
        let mut layout = DocumentLayout::new([name].into_iter());
        layout.column(0, name);
        let mut raw_field = [None];
        assert_eq!(read_plain_object("{\"a\",\"b\":1}", &mut layout, &mut raw_field), None);
    }

    proptest! {
        #[test]
        fn random_text_agrees_with_serde_json(
            documents in prop::collection::vec("[{}\\[\\]\",:ab01.eE+\\\\ tn-]{0,24}", 1..6),
        ) {
            let mut layout = DocumentLayout::new(["a", "b", "long_name"].into_iter());
            for document in &documents {
                agrees(document, &mut layout);
            }
        }

        #[test]
        fn documents_with_a_changed_byte_agree_with_serde_json(
            values in prop::collection::vec("(-?(0|[1-9][0-9]{0,3})(\\.[0-9]{1,2})?|\"[a-z]{0,9}\"|null|true)", 3),
            at in 0..60_usize,
            byte in 0x20..0x7f_u8,
        ) {
            let document = format!("{{\"a\":{},\"long_name\":{},\"b\": {}}}", values[0], values[1], values[2]);
            let mut layout = DocumentLayout::new(["a", "b", "long_name"].into_iter());
            prop_assert!(agrees(&document, &mut layout));
            let mut mutant = document.into_bytes();
            let at = at % mutant.len();
            mutant[at] = byte;
            agrees(&String::from_utf8(mutant).unwrap(), &mut layout);
        }
    }
}
