//! Segments that compaction wrote: finds the files that the manifest names, removes leftovers, and
//! opens a segment.

use super::{OpenedSegment, PartitionOpener};
use crate::error::io_error;
use crate::paths::SegmentName;
use crate::sealed_summary::SealedSummary;
use crate::segment::{encode_compacted_header, has_header, scan};
use crate::sparse_index::SealedFacts;
use crate::{CompactedSegment, CompactionManifest, LogError, SessionTable};
use pyralog_model::{Lsn, Offset, PartitionId};
use std::path::Path;

impl PartitionOpener<'_> {
    /// Lists the segments by offset and makes their names durable. Removes leftovers of compaction.
    pub(super) fn list_segments(
        &self,
        dir: &Path,
        manifest: &CompactionManifest,
        log_start: Offset,
    ) -> Result<Vec<SegmentName>, LogError> {
        let entries = self.disk.list(dir).map_err(io_error("cannot list", dir))?;
        // After a killed process, names may be visible and not durable. A new partition has none.
        if !entries.is_empty() {
            self.disk.sync_dir(dir).map_err(io_error("cannot sync", dir))?;
        }
        let files = entries.iter().filter_map(|entry| SegmentName::of_file(&entry.name));
        let (mut names, mut leftovers) = (Vec::new(), Vec::new());
        for (name, extension) in files {
            match manifest.is_current(name) {
                true if extension == "segment" => names.push(name),
                true => {}
                false => leftovers.push((name, extension)),
            }
        }
        names.sort_unstable();
        for entry in manifest.segments.iter().filter(|entry| entry.end > log_start) {
            if !names.contains(&entry.name()) {
                let what = format!("generation {} is missing", entry.compaction_number);
                return Err(self.corrupt(dir, entry.base, what));
            }
        }
        // Derived files from before the first segment are the only record of the sessions there.
        let first = names.iter().map(|name| name.base).filter(|base| *base <= log_start).max();
        for (name, extension) in leftovers {
            if extension == "segment" || first.is_none_or(|first| name.base >= first) {
                let path = name.file(dir, extension);
                self.disk.remove_file(&path).map_err(io_error("cannot remove", &path))?;
            }
        }
        Ok(names)
    }

    /// Opens a segment. All of it was synced before the manifest named it, so damage is corruption.
    pub(super) fn open_compacted(
        &self,
        id: PartitionId,
        dir: &Path,
        entry: &CompactedSegment,
        summary: &SealedSummary,
    ) -> Result<OpenedSegment, LogError> {
        let name = entry.name();
        let path = name.file(dir, "segment");
        let file = self.open_file(&path)?;
        let len = file.len().map_err(io_error("cannot measure", &path))?;
        if len != entry.bytes {
            let what = format!("it has {len} bytes instead of {}", entry.bytes);
            return Err(self.corrupt(&path, entry.base, what));
        }
        let matches_file =
            |facts: &SealedFacts| facts.segment_bytes == len && facts.next_offset == entry.end;
        if let Some(row) = self.find_row(dir, name, summary, matches_file)? {
            return Ok(self.segment_from_row(path, file, row));
        }
        if !has_header(&*file, &path, &encode_compacted_header(self.store, id, entry))? {
            return Err(self.corrupt(&path, entry.base, "its header is damaged".into()));
        }
        let mut request = self.scan_request(id, &file, &path, entry.base, len, Lsn::default());
        request.compacted_end = Some(entry.end);
        let scanned = scan(&request, &mut SessionTable::default())?;
        if scanned.extent.end != entry.end {
            let what = format!("it ends at {} instead of {}", scanned.extent.end, entry.end);
            return Err(self.corrupt(&path, entry.base, what));
        }
        Ok(self.segment_from_scan(name, path, file, scanned))
    }
}
