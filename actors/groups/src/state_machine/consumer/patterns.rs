//! Finds the logs of a subscription by regular expression.

use crate::log_catalog::LogCatalog;
use crate::protocol::{GroupError, LogVisibility};
use regex::bytes::{Regex, RegexBuilder};
use std::collections::BTreeSet;

/// Bounds the time to parse an expression.
const PATTERN_BYTES_MAX: usize = 4_096;
/// Bounds the memory of a compiled expression, and the time to match a name.
const COMPILED_BYTES_MAX: usize = 256 << 10;

/// The visible logs whose whole names match.
pub(super) fn matching_logs(
    pattern: &str,
    catalog: &LogCatalog,
    LogVisibility(is_visible): &LogVisibility,
) -> Result<BTreeSet<String>, GroupError> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(GroupError::InvalidPattern(format!("it has over {PATTERN_BYTES_MAX} bytes")));
    }
    // An expression such as `a)|(b` would become valid inside the parentheses.
    compile(pattern)?;
    let regex = compile(&format!("^(?:{pattern})$"))?;
    let names = catalog.public_names().filter(|it| is_visible(it) && regex.is_match(it.as_bytes()));
    Ok(names.cloned().collect())
}

fn compile(pattern: &str) -> Result<Regex, GroupError> {
    // The names of logs are ASCII. With Unicode, each `\w` would take 50 KB.
    let compiled = RegexBuilder::new(pattern).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
    compiled.map_err(|error| GroupError::InvalidPattern(error.to_string()))
}
