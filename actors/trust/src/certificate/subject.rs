//! Writes the subject of a certificate in Java's form of RFC 2253, which the rules of Kafka use.

mod other_forms;

pub use other_forms::subjects_meant_by;

use super::elements;

/// The encoded object identifiers that have a keyword.
const KEYWORDS: [(&[u8], &str); 9] = [
    (super::COMMON_NAME, "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 100, 1, 1], "UID"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 100, 1, 25], "DC"),
];

/// `None` if an attribute is malformed.
pub(super) fn subject_text(subject: &[u8]) -> Option<String> {
    let name = |(_, set)| {
        let attributes = elements(set).map(|(_, attribute)| attribute_text(attribute));
        Some(attributes.collect::<Option<Vec<_>>>()?.join("+"))
    };
    let mut names: Vec<String> = elements(subject).map(name).collect::<Option<_>>()?;
    names.reverse();
    Some(names.join(","))
}

fn attribute_text(attribute: &[u8]) -> Option<String> {
    let mut parts = elements(attribute);
    let ((_, kind), (tag, value)) = (parts.next()?, parts.next()?);
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == kind).map(|(_, keyword)| *keyword);
    if let Some(keyword) = keyword.filter(|_| super::TEXT_TAGS.contains(&tag)) {
        return Some(format!("{keyword}={}", escaped(&String::from_utf8_lossy(value))));
    }
    // The value follows the tag, the length and the content of the identifier.
    let encoded = attribute.get(2 + kind.len()..)?;
    let digits: Vec<_> = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    Some(format!("{}=#{}", keyword.map_or_else(|| dotted(kind), str::to_owned), digits.concat()))
}

fn dotted(identifier: &[u8]) -> String {
    let number =
        |bytes: &[u8]| bytes.iter().fold(0, |sum: u128, it| sum << 7 | u128::from(it & 0x7f));
    let mut numbers = identifier.split_inclusive(|byte| *byte < 0x80).map(number);
    // The first number has two arcs.
    let both = numbers.next().unwrap_or_default();
    let first = (both / 40).min(2);
    let arcs = [first, both - 40 * first].into_iter().chain(numbers);
    arcs.map(|arc| arc.to_string()).collect::<Vec<_>>().join(".")
}

fn escaped(value: &str) -> String {
    let inner =
        value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    let mut text = String::new();
    for (at, character) in value.char_indices() {
        if !inner.contains(&at) || ",=+<>#;\"\\".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

/// True if a name has a common name among its attributes, but not Java's form of RFC 2253.
pub fn is_misspelled_subject(name: &str) -> bool {
    let escapes = "\\,=+<>#;\" ".chars().map(|it| format!("\\{it}"));
    let unescaped = escapes.fold(name.to_owned(), |text, escape| text.replace(&escape, "_"));
    let attributes =
        || unescaped.split([',', '+']).map(|it| it.split_once('=').unwrap_or_default());
    let types = || attributes().map(|(kind, _)| kind);
    let lacks_escape = |(_, value): (_, &str)| {
        value.trim_matches(' ') != value || value.contains(['=', '<', '>', ';', '"', '\\'])
    };
    let is_valid = |it: &str| {
        KEYWORDS.iter().any(|(_, keyword)| *keyword == it)
            || it.starts_with(|first: char| first.is_ascii_digit())
    };
    !name.starts_with("oidc:")
        && (name.contains("/CN=")
            || name.starts_with("subject=")
            || types().any(|it| it.trim().eq_ignore_ascii_case("CN")))
        && (!types().all(is_valid) || attributes().any(lacks_escape))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_in_the_forms_of_other_tools_are_noticed() {
        for name in [
            "CN=x, O=Acme",
            "cn=x",
            "CN=x ,O=Acme",
            "CN= x",
            "CN=x;O=Acme",
            "CN=x,O=Acme, Inc.",
            r#"CN=x,O="Acme""#,
            r"CN=x,O=M\C3\BCller",
            r"CN=x,O=\00A",
            "CN = x",
            "/O=Acme/CN=x",
            "emailAddress=a@b.c,CN=x",
        ] {
            assert!(is_misspelled_subject(name), "{name}");
        }
        for name in ["shop", "YQ==", r"CN=x,O=A\, b\=c", "1.2.3=#16,CN=x", "oidc:o=a,cn=x"] {
            assert!(!is_misspelled_subject(name), "{name}");
        }
        assert!(!is_misspelled_subject(&format!("CN={}", escaped(" a\\,=+<>#;\" "))));
    }
}
