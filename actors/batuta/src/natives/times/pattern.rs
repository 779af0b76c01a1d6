//! Translates the patterns of Java's `DateTimeFormatter`, which Clojure uses, for `strftime`.

const PATTERN_BYTES_MAX: usize = 200;

#[rustfmt::skip]
const FIELDS: &[(&str, &str)] = &[
    ("yyyy", "%Y"), ("uuuu", "%Y"), ("yy", "%y"),
    ("MMMM", "%B"), ("MMM", "%b"), ("MM", "%m"), ("M", "%-m"),
    ("dd", "%d"), ("d", "%-d"), ("DDD", "%j"), ("EEEE", "%A"), ("EEE", "%a"), ("E", "%a"),
    ("HH", "%H"), ("H", "%-H"), ("hh", "%I"), ("h", "%-I"), ("a", "%p"),
    ("mm", "%M"), ("m", "%-M"), ("ss", "%S"), ("s", "%-S"),
    ("S", "%1f"), ("SS", "%2f"), ("SSS", "%3f"), ("SSSSSS", "%6f"), ("SSSSSSSSS", "%9f"),
    ("XXX", "%:z"), ("XX", "%z"), ("xxx", "%:z"), ("xx", "%z"), ("Z", "%z"), ("VV", "%:Q"),
];

/// With `is_utc`, the fields `XX` and `XXX` are the letter `Z`.
pub(super) fn to_strftime(pattern: &str, is_utc: bool) -> Result<String, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("the pattern of a time has at most {PATTERN_BYTES_MAX} bytes"));
    }
    let (mut rest, mut translated, mut is_quoted) = (pattern, String::new(), false);
    let mut fields = Vec::new();
    while let Some(first) = rest.chars().next() {
        let mut length = first.len_utf8();
        match first {
            '\'' if rest.starts_with("''") => {
                translated.push('\'');
                length = 2;
            }
            '\'' => is_quoted = !is_quoted,
            '%' if is_quoted => translated.push_str("%%"),
            '%' | '[' | ']' if !is_quoted => return Err(unknown(&rest[..1])),
            _ if is_quoted || !first.is_ascii_alphabetic() => translated.push(first),
            _ => {
                length = rest.find(|next| next != first).unwrap_or(rest.len());
                let known = FIELDS.iter().find(|(letters, _)| *letters == &rest[..length]);
                let (_, field) = known.ok_or_else(|| unknown(&rest[..length]))?;
                translated.push_str(if is_utc && first == 'X' { "Z" } else { field });
                fields.push(first);
            }
        }
        rest = &rest[length..];
    }
    if is_quoted {
        return Err("a quote in the pattern of the time is not closed".to_owned());
    }
    if fields.contains(&'h') && !fields.contains(&'a') {
        return Err("`hh` counts to 12 and needs `a` for AM or PM; `HH` counts to 23".to_owned());
    }
    Ok(translated)
}

fn unknown(letters: &str) -> String {
    format!(
        "`{letters}` is no field of a time; write a pattern such as \
         \"yyyy-MM-dd'T'HH:mm:ss.SSSXXX\", with other letters in quotes"
    )
}
