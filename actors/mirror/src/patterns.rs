//! Patterns for the names of logs and groups, in which `*` stands for any text.

/// True if one of the patterns matches the name.
pub(crate) fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, name))
}

/// Like `matches_any`, but no pattern stands for all names.
pub(crate) fn is_selected(patterns: &[String], name: &str) -> bool {
    patterns.is_empty() || matches_any(patterns, name)
}

pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(first).and_then(|name| name.strip_suffix(last));
    inner
        .and_then(|inner| {
            middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1))
        })
        .is_some()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name, expect) in [
            ("orders", "orders", true),
            ("orders", "orders2", false),
            ("orders*", "orders", true),
            ("*", "a", true),
            ("a.b", "axb", false),
            ("*.eu.*", "orders.eu.v1", true),
            ("ab*ba", "aba", false),
            ("a*b*c*d", "acbd", false),
            ("a**b", "ab", true),
        ] {
            assert_eq!(super::matches(pattern, name), expect, "{pattern} {name}");
        }
    }
}
