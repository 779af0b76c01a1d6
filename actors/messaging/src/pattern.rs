//! Patterns for the names of actors.

use crate::registry::PARTITION_PREFIX;

/// True if `name` matches `pattern`, in which `*` stands for any text. Internal names and those of
/// partitions match only patterns that begin with their prefix.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    let is_hidden_by = |prefix| name.starts_with(prefix) && !pattern.starts_with(prefix);
    if is_hidden_by("$") || is_hidden_by(PARTITION_PREFIX) {
        return false;
    }
    let mut parts = pattern.split('*');
    let Some(mut rest) = name.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

/// The text with which all matching names begin.
pub(crate) fn prefix(pattern: &str) -> &str {
    pattern.split('*').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, name, expect) in [
            ("visits", "visits", true),
            ("visits", "visits/1", false),
            ("worker/*", "worker/a/b", true),
            ("worker/*", "worker", false),
            ("*/1", "worker/1", true),
            ("a*b*b", "ab", false),
            ("a*b*b", "abb", true),
            ("a*a", "a", false),
            ("**", "é", true),
            ("*", "$keyed/account", false),
            ("*/0", "partitions/rides/0", false),
            ("partitions/*/0", "partitions/rides/0", true),
            ("$keyed/*", "$keyed/account", true),
        ] {
            assert_eq!(matches(pattern, name), expect, "{pattern} {name}");
        }
    }
}
