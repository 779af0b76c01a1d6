//! Decides which files a partition keeps, and which offsets get the next file.

use super::ColumnFile;
use std::cmp::Reverse;
use std::ops::Range;

/// A file is full at this size.
pub(super) const FILE_BYTES_MAX: u64 = 32 << 20;

/// The range of a new file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PlannedFile {
    pub(super) offsets: Range<u64>,
    /// The end of the files that it replaces. It may end early, but only after this offset.
    pub(super) replaced_end: u64,
}

/// Chooses files that do not overlap, and sorts them. A file always ends later than those that it replaces.
pub(super) fn without_overlaps(mut files: Vec<ColumnFile>) -> Vec<ColumnFile> {
    files.sort_by_key(|file| {
        (Reverse(file.name.to), file.name.from, Reverse(file.name.epoch), !file.is_local)
    });
    files.dedup_by(|earlier, kept| earlier.name.to > kept.name.from);
    files.reverse();
    files
}

/// The first of the wanted offsets that no file has.
pub(super) fn first_gap(files: &[ColumnFile], wanted: Range<u64>) -> Range<u64> {
    let mut from = wanted.start;
    for file in files {
        if file.name.from > from {
            return from..file.name.from.min(wanted.end).max(from);
        }
        from = from.max(file.name.to);
    }
    from..wanted.end.max(from)
}

/// The file for a gap. It replaces the short files before it that are at most twice as long. So the number
/// of short files is logarithmic, and so is the number of times that a record is decoded.
pub(super) fn plan_file(
    files: &[ColumnFile],
    gap: Range<u64>,
    log_start: u64,
    offsets_max: u64,
) -> PlannedFile {
    let (mut from, mut bytes) = (gap.start, 0);
    for file in files.iter().rev().filter(|file| file.name.to <= gap.start) {
        let name = file.name;
        bytes += file.bytes;
        let has_room = gap.start - name.from < offsets_max && bytes < FILE_BYTES_MAX;
        if name.to != from
            || name.is_full
            || !has_room
            || name.to - name.from > 2 * (gap.end - from)
        {
            break;
        }
        from = name.from;
    }
    let from = from.max(log_start);
    PlannedFile { offsets: from..gap.end.min(from + offsets_max), replaced_end: gap.start }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_columns::ColumnFileName;
    use pyralog_model::LeaderEpoch;

    #[test]
    fn a_growing_log_is_covered_by_few_files_with_little_work() {
        for (step, retained) in
            [(1, u64::MAX), (7, u64::MAX), (700, u64::MAX), (2_500, u64::MAX), (7, 300)]
        {
            let (mut files, mut all, mut decoded) = (Vec::new(), Vec::new(), 0);
            for end in (0..=10_000_u64).step_by(step) {
                let start = end.saturating_sub(retained);
                files.retain(|file: &ColumnFile| file.name.to > start);
                while let gap = first_gap(&files, start..end)
                    && !gap.is_empty()
                {
                    let Range { start: from, end: to } =
                        plan_file(&files, gap.clone(), start, 1_000).offsets;
                    assert!(start <= from && from <= gap.start && gap.start < to && to <= end);
                    let (rows, epoch) = (to - from, LeaderEpoch(1));
                    let name = ColumnFileName {
                        from,
                        to,
                        rows,
                        epoch,
                        fingerprint: 0,
                        checksum: 0,
                        is_full: rows == 1_000,
                    };
                    let file = ColumnFile { name, bytes: 1, is_local: true, is_uploaded: false };
                    all.push(file);
                    files.push(file);
                    files = without_overlaps(files);
                    decoded += rows;
                }
                assert!(files.windows(2).all(|pair| pair[0].name.to == pair[1].name.from));
                assert!(files.len() <= 25, "{} files with steps of {step}", files.len());
            }
            assert!(decoded <= 100_000, "{decoded} with steps of {step}");
            assert!(
                without_overlaps(all).ends_with(&files),
                "a new leader chooses the same files from the bucket"
            );
        }
    }
}
