//! `keys.manifest`: the files of a partition's key index.

use crate::inspect::arguments::InspectArguments;
use crate::inspect::{FieldList, InspectOutput, read_file};
use pyralog_index::inspection::InspectedKeyManifest;
use pyralog_text::failure::Failure;
use std::path::Path;

/// Larger files are not read.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Shows one row per index file, and whether the file exists.
pub(crate) fn keys(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let bytes = read_file(path, FILE_BYTES_MAX)?;
    let manifest = InspectedKeyManifest::read(&bytes);
    let of = manifest.source;
    let header = FieldList::default()
        .with("log", of.partition.log.0)
        .with("partition", of.partition.partition.0)
        .with("store", of.store.to_string())
        .with("hash_seed", format!("{:016x}", manifest.hash_seed))
        .with("next_number", manifest.next_number)
        .with("version", manifest.version)
        .with("bytes", bytes.len());
    let mut report = output.begin_file(path, "a manifest of indexes of keys", header)?;
    if let Some(damage) = &manifest.damage {
        report.damage(damage)?;
    }
    let from = arguments.from.unwrap_or_default();
    let mut gap = None;
    for (index, file) in manifest.files.iter().enumerate() {
        let (start, end) = (file.range.start, file.range.end);
        let is_gap = gap.replace(end).is_some_and(|before| before < start);
        if end.0 <= from {
            continue;
        }
        let fields = FieldList::default()
            .with("position", InspectedKeyManifest::position(index))
            .with("file", file.name())
            .with("start", start.0)
            .with("end", end.0)
            .with("base_offset", file.base.0)
            .with("header_crc", format!("{:08x}", file.header_crc))
            .with("gap_before", is_gap)
            .with("there", path.with_file_name(file.name()).is_file());
        report.row("file", fields)?;
    }
    let covered = |file: &pyralog_index::KeyManifestEntry| {
        file.range.end.0.saturating_sub(file.range.start.0)
    };
    let offsets = manifest.files.iter().map(covered).fold(0, u64::saturating_add);
    report.end(
        FieldList::default().with("files", manifest.files.len()).with("indexed_offsets", offsets),
    )
}
