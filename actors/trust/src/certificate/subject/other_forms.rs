//! Reads a subject as OpenSSL, keytool or Windows prints it, and writes it in Java's form of RFC 2253.

use super::{KEYWORDS, escaped};

const EMAIL: &str = "1.2.840.113549.1.9.1";
/// The tag of an IA5String, which is the only type of an e-mail address.
const EMAIL_TAG: u8 = 0x16;

/// The subjects that a name may stand for. Tools print the attributes in opposite orders, and the text does not
/// show which one it has, so the result has both. `None` if an attribute is malformed or unknown.
pub fn subjects_meant_by(name: &str) -> Option<Vec<String>> {
    let name = name.trim_start();
    let name = name.strip_prefix("subject=").unwrap_or(name).trim_start();
    let parts = match name.strip_prefix('/') {
        Some(rest) => split(rest, &['/']),
        None => split(name, &[',', ';']),
    };
    let part_text = |part| {
        let attributes = split(part, &['+']).into_iter().map(attribute_text);
        Some(attributes.collect::<Option<Vec<_>>>()?.join("+"))
    };
    let mut parts: Vec<String> = parts.into_iter().map(part_text).collect::<Option<_>>()?;
    let mut subjects = vec![parts.join(",")];
    parts.reverse();
    subjects.push(parts.join(","));
    subjects.dedup();
    Some(subjects)
}

/// Splits at the separators that are neither escaped nor quoted.
fn split<'a>(text: &'a str, separators: &[char]) -> Vec<&'a str> {
    let (mut is_escaped, mut is_quoted) = (false, false);
    let is_separator = |character: char| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        is_escaped = character == '\\';
        is_quoted ^= character == '"';
        !is_quoted && separators.contains(&character)
    };
    text.split(is_separator).collect()
}

fn attribute_text(attribute: &str) -> Option<String> {
    let (kind, value) = attribute.split_once('=')?;
    let (kind, value) = (kind.trim().to_ascii_uppercase(), trimmed(value));
    let is_encoded = |value: &str| {
        value.strip_prefix('#').is_some_and(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()))
    };
    match kind.as_str() {
        "E" | "EMAIL" | "EMAILADDRESS" => {
            let address = unescaped(value).filter(|address| address.len() < 0x80)?;
            let digits = Vec::from_iter(address.bytes().map(|byte| format!("{byte:02x}")));
            Some(format!("{EMAIL}=#{EMAIL_TAG:02x}{:02x}{}", address.len(), digits.concat()))
        }
        "S" => Some(format!("ST={}", escaped(&unescaped(value)?))),
        kind if KEYWORDS.iter().any(|(_, keyword)| *keyword == kind) => {
            Some(format!("{kind}={}", escaped(&unescaped(value)?)))
        }
        kind if kind.starts_with(|first: char| first.is_ascii_digit()) && is_encoded(value) => {
            Some(format!("{kind}={}", value.to_ascii_lowercase()))
        }
        _ => None,
    }
}

/// Removes the spaces around a value, except an escaped one at its end.
fn trimmed(value: &str) -> &str {
    let value = value.trim_start();
    let inner = value.trim_end();
    let backslashes = inner.len() - inner.trim_end_matches('\\').len();
    value.get(..inner.len() + backslashes % 2).unwrap_or(inner)
}

/// A backslash precedes a character, or the two hexadecimal digits of a byte, with or without an `x`.
fn unescaped(value: &str) -> Option<String> {
    let quoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let (mut rest, mut bytes) = (quoted.unwrap_or(value).as_bytes(), Vec::new());
    while let [first, after @ ..] = rest {
        let (byte, after) = match (*first, after) {
            (b'\\', [b'x', high, low, after @ ..] | [high, low, after @ ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (u8::from_str_radix(str::from_utf8(&[*high, *low]).ok()?, 16).ok()?, after)
            }
            (b'\\', [next, after @ ..]) => (*next, after),
            (b'\\' | b'"', _) => return None,
            _ => (*first, after),
        };
        bytes.push(byte);
        rest = after;
    }
    String::from_utf8(bytes).ok().filter(|text| !text.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::is_misspelled_subject;

    #[test]
    fn the_forms_of_other_tools_give_that_of_java() {
        for (name, expected) in [
            ("CN = x, O = Acme", "CN=x,O=Acme"),
            ("subject=O = Acme, CN = x", "CN=x,O=Acme"),
            ("/O=Acme, Inc./CN=x", r"CN=x,O=Acme\, Inc."),
            ("cn=x;s=Bern", "CN=x,ST=Bern"),
            ("CN = x", "CN=x"),
            (r#"CN = x, O = "Acme, Inc.""#, r"CN=x,O=Acme\, Inc."),
            (r"CN=x\ , O=M\C3\BCller", r"CN=x\ ,O=Müller"),
            (r"/O=M\xC3\xBCller/CN=x", "CN=x,O=Müller"),
            ("CN=x, OU=a + UID=b", "CN=x,OU=a+UID=b"),
            ("emailAddress=a@b.c,CN=x", "1.2.840.113549.1.9.1=#16056140622e63,CN=x"),
            ("2.5.4.5=#1301AB, CN=x", "2.5.4.5=#1301ab,CN=x"),
        ] {
            let subjects = subjects_meant_by(name).expect(name);
            assert!(subjects.iter().any(|subject| subject == expected), "{name}: {subjects:?}");
            assert!(!subjects.iter().any(|subject| is_misspelled_subject(subject)), "{name}");
        }
        for name in ["CN=x,O=Acme, Inc.", "CN=x, title=boss", r"CN=x, O=\00", "CN=\"x", r"CN=x\"] {
            assert_eq!(subjects_meant_by(name), None, "{name}");
        }
    }
}
