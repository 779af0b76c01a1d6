//! `meta.redb`: recovery checkpoints, and the segments that compaction has rewritten.

use crate::inspect::{FieldList, InspectOutput};
use pyralog_meta::{MetaStore, StoredManifest, StoredPartitionCheckpoint, StoredSegment};
use pyralog_model::PartitionId;
use pyralog_text::failure::Failure;
use serde_json::Value;
use std::path::Path;

/// Shows one row per partition and per rewritten segment.
pub(super) fn show(
    path: &Path,
    meta: &MetaStore,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let kept = meta.load_checkpoints().map_err(Failure::failed)?;
    let header = FieldList::default()
        .with("first_needed_round", kept.wal.map(|wal| wal.first_needed_round))
        .with("next_lsn", kept.wal.map(|wal| wal.next_lsn));
    let mut report = output.begin_file(path, "checkpoints", header)?;
    let (nothing, mut rewritten) = (StoredManifest::default(), 0);
    for (id, row) in &kept.partitions {
        let manifest = kept.manifests.get(id).unwrap_or(&nothing);
        report.row("partition", partition(*id, row, manifest))?;
        rewritten += segments(*id, manifest, &mut |row| report.row("rewritten", row))?;
    }
    // Compacted partitions should have a checkpoint. Show manifests without one too.
    for (id, manifest) in &kept.manifests {
        if !kept.partitions.contains_key(id) {
            rewritten += segments(*id, manifest, &mut |row| report.row("rewritten", row))?;
        }
    }
    report.end(
        FieldList::default()
            .with("partitions", kept.partitions.len())
            .with("rewritten_segments", rewritten),
    )
}

fn partition(
    id: PartitionId,
    row: &StoredPartitionCheckpoint,
    manifest: &StoredManifest,
) -> FieldList {
    FieldList::default()
        .with("what", "partition")
        .with("log", id.log.0)
        .with("partition", id.partition.0)
        .with("start", row.log_start)
        .with("next_offset", row.next_offset)
        .with("segment", row.segment_base)
        .with("generation", Value::Null)
        .with("synced_bytes", row.segment_position)
        .with("lsn", row.lsn)
        .with("epoch", row.epoch)
        .with("compacted_to", manifest.cleaned)
}

/// Adds a row for each rewritten segment. Returns their number.
fn segments(
    id: PartitionId,
    manifest: &StoredManifest,
    show: &mut dyn FnMut(FieldList) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    for (base, StoredSegment { end, compaction_number, bytes }) in &manifest.segments {
        show(
            FieldList::default()
                .with("what", "rewritten segment")
                .with("log", id.log.0)
                .with("partition", id.partition.0)
                .with("start", *base)
                .with("next_offset", *end)
                .with("segment", *base)
                .with("generation", *compaction_number)
                .with("synced_bytes", *bytes)
                .with("lsn", Value::Null)
                .with("epoch", Value::Null)
                .with("compacted_to", Value::Null),
        )?;
    }
    Ok(manifest.segments.len() as u64)
}
