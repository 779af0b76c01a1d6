//! Sizes as people write them.

use bytesize::ByteSize;

/// Parses a size in bytes. The `bytesize` crate accepts units such as "1g" and "1 gigs", which are
/// probably typing errors. Only complete units are accepted here.
pub fn parse_bytes(text: &str) -> Option<u64> {
    const UNITS: [&str; 12] =
        ["", "B", "kB", "KB", "MB", "GB", "TB", "KiB", "MiB", "GiB", "TiB", "PB"];
    let unit =
        text.trim_start_matches(|c: char| c.is_ascii_digit() || matches!(c, '.' | '_' | ' '));
    if !UNITS.contains(&unit) {
        return None;
    }
    text.replace('_', "").parse::<ByteSize>().ok().map(|size| size.as_u64())
}
