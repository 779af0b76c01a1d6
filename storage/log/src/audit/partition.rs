//! Checks one partition: its segments in order, their derived files, the frames of the WAL that
//! continue them, and the checkpoint.

use super::derived_files::DerivedFiles;
use super::segments::{AuditedSegment, ExpectedSegment};
use super::wal::{WalTail, WalTailFrame};
use super::{AuditRequest, Auditor, KeyIndexDirectory};
use crate::paths::{
    self, KEYS_DIR, NEW_RESERVATION_FILE, RESERVATION_FILE, SUMMARY_FILE, SegmentName,
};
use crate::reservation_file::read_copies;
use crate::resume_snapshot::{RESUME_EXTENSION, ResumeSnapshot};
use crate::sessions::{PartitionFiles, SNAPSHOT_EXTENSION, SessionTable};
use crate::{CompactedSegment, CompactionManifest, FrameKind, PartitionCheckpoint};
use pyralog_model::{Finding, LeaderEpoch, Lsn, Offset, PartitionId, Severity};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub(super) const RESTORE: &str =
    "the node starts without this partition; restore its directory from a backup";

/// The extensions of the existing files, by segment.
pub(super) type SegmentFiles = BTreeMap<SegmentName, BTreeSet<String>>;

/// A segment that recovery will keep.
#[derive(Debug, Clone, Copy)]
struct RetainedSegment {
    name: SegmentName,
    /// Its entry in the manifest, if compaction wrote it.
    entry: Option<CompactedSegment>,
}

/// The partition that is being checked.
#[derive(Clone, Copy)]
struct AuditedPartition<'a> {
    id: PartitionId,
    dir: &'a Path,
    files: &'a SegmentFiles,
    checkpoint: PartitionCheckpoint,
    /// The partition was truncated after the checkpoint.
    was_truncated: bool,
}

/// The state of the audit of a partition.
struct PartitionProgress {
    /// The offset after the last record in segments.
    end: Offset,
    lsn: Lsn,
    /// The epoch of the last record.
    epoch: LeaderEpoch,
    /// The sessions as of `end`, as long as they can be known.
    sessions: Option<SessionTable>,
    /// Data is known to be lost. Consequences of that are not reported again.
    has_lost_data: bool,
}

impl Auditor<'_> {
    pub(super) fn audit_partition(&mut self, id: PartitionId, tail: &WalTail) {
        let dir = paths::partition_dir(self.request.pyramid, id);
        if self.request.placed.is_some_and(|placed| !placed.contains(&id)) {
            let what = "belongs to a log that is not placed on this node";
            self.report_finding(
                Severity::Note,
                &dir,
                what,
                "the log was deleted, and the node will remove its files",
            );
        }
        let Some((mut names, has_keys)) = self.list_segment_files(&dir) else { return };
        self.check_reservation_file(id, &dir);
        let checkpoint = self.request.checkpoints.and_then(|all| all.partitions.get(&id)).copied();
        // Without checkpoints, assume that the partition begins with its first segment.
        let first = names.keys().next().map_or(Offset::ZERO, |name| name.base);
        let begin = if self.request.checkpoints.is_some() { Offset::ZERO } else { first };
        let checkpoint =
            checkpoint.unwrap_or(PartitionCheckpoint { log_start: begin, ..Default::default() });
        let pending = tail.pending(id);
        let was_truncated = pending.last_truncation() > checkpoint.lsn;
        let manifest = self.compaction_manifest(id, &dir, &names);
        self.report_leftovers(&dir, &manifest, &checkpoint, &mut names);
        let is_missing =
            self.report_missing_compacted(&dir, &manifest, checkpoint.log_start, &names);
        let partition =
            AuditedPartition { id, dir: &dir, files: &names, checkpoint, was_truncated };
        let retained = self.retained_segments(&partition, &manifest);
        let mut progress = self.initial_progress(&partition, &retained, is_missing);
        for (index, segment) in retained.iter().enumerate() {
            let next = retained.get(index + 1).map(|next| next.name.base);
            self.audit_next_segment(&partition, segment, next, &mut progress);
        }
        let synced = pending.end_after_truncations(checkpoint.next_offset, checkpoint.lsn);
        match was_truncated {
            true if synced > progress.end => self.report_lost_end(&dir, synced, &progress),
            true => {}
            false => self.check_checkpoint(&partition, &progress),
        }
        progress.has_lost_data |= tail.has_gap;
        self.check_wal_frames(tail.of(id), &checkpoint, pending.last_truncation(), &mut progress);
        if has_keys {
            let end = (!progress.has_lost_data).then_some(progress.end);
            self.report.key_indexes.push(KeyIndexDirectory {
                partition: id,
                dir: dir.join(KEYS_DIR),
                end,
            });
        }
    }

    /// The files of segments in `dir`, and whether a key index exists there.
    fn list_segment_files(&mut self, dir: &Path) -> Option<(SegmentFiles, bool)> {
        let entries = match self.request.disk.list(dir) {
            Ok(entries) => entries,
            Err(error) => {
                self.report_unreadable(dir, &error);
                return None;
            }
        };
        let (mut names, mut has_keys) = (SegmentFiles::new(), false);
        for entry in entries {
            let extensions = ["segment", "offsets", "times", SNAPSHOT_EXTENSION, RESUME_EXTENSION];
            match SegmentName::of_file(&entry.name) {
                Some((name, extension)) if !entry.is_dir && extensions.contains(&extension) => {
                    names.entry(name).or_default().insert(extension.to_owned());
                }
                // The key index is checked by `storage/index`.
                None if entry.is_dir && entry.name == KEYS_DIR => has_keys = true,
                None if !entry.is_dir
                    && [RESERVATION_FILE, NEW_RESERVATION_FILE, SUMMARY_FILE]
                        .contains(&&*entry.name) => {}
                _ => self.report_unknown_file(&dir.join(&entry.name)),
            }
        }
        Some((names, has_keys))
    }

    /// Checks the reserved offsets and epoch of a log that is not synced on each append.
    fn check_reservation_file(&mut self, id: PartitionId, dir: &Path) {
        let (disk, path) = (self.request.disk, paths::reservation_file(dir));
        if !disk.exists(&path).unwrap_or(true) {
            return;
        }
        let file = match disk.open(&path) {
            Ok(file) => file,
            Err(error) => return self.report_unreadable(&path, &error),
        };
        self.report.files += 1;
        self.count_bytes(file.len().unwrap_or(0));
        let finding = match read_copies(&*file, &path, self.request.store, id) {
            Ok([Some(_), Some(_)]) => return,
            Ok([None, None]) => {
                Finding::new(Severity::Damage, path, "both copies in the floor file are damaged")
                    .advice(RESTORE)
            }
            // A power failure during a write has the same effect.
            Ok(_) => {
                Finding::new(Severity::Repairable, path, "one copy in the floor file is damaged")
                    .advice("the other copy is valid, and the next start repairs this copy")
            }
            Err(error) => Finding::new(Severity::Damage, path, error.to_string()).advice(RESTORE),
        };
        self.add_finding(finding);
    }

    /// The segments that recovery will keep.
    fn retained_segments(
        &mut self,
        partition: &AuditedPartition<'_>,
        manifest: &CompactionManifest,
    ) -> Vec<RetainedSegment> {
        let AuditedPartition { dir, files, checkpoint, .. } = *partition;
        let segments = files.iter().filter(|(_, extensions)| extensions.contains("segment"));
        let segments = segments.map(|(&name, _)| RetainedSegment {
            name,
            entry: manifest.segment_at(name.base).copied(),
        });
        let mut retained: Vec<RetainedSegment> = segments.collect();
        let bases = retained.iter().map(|segment| segment.name.base);
        let first = bases.filter(|base| *base <= checkpoint.log_start).max();
        let is_retained =
            |segment: &RetainedSegment| first.is_none_or(|first| segment.name.base >= first);
        for removed in retained.iter().filter(|segment| !is_retained(segment)) {
            let path = removed.name.file(dir, "segment");
            let what =
                format!("ends before the start of the partition, offset {}", checkpoint.log_start);
            self.report_finding(Severity::Note, path, what, "the next start removes it");
        }
        retained.retain(is_retained);
        retained
    }

    /// The state at the start of the first segment.
    fn initial_progress(
        &mut self,
        partition: &AuditedPartition<'_>,
        retained: &[RetainedSegment],
        is_missing: bool,
    ) -> PartitionProgress {
        let AuditedPartition { id, dir, files, checkpoint, .. } = *partition;
        let first = retained.first().map_or(Offset::ZERO, |segment| segment.name.base);
        let mut progress = PartitionProgress {
            end: first,
            lsn: Lsn::default(),
            epoch: checkpoint.epoch,
            sessions: None,
            has_lost_data: is_missing,
        };
        if is_missing {
            // The missing segment was reported already.
        } else if first > checkpoint.log_start {
            let what = format!("offsets {}..{first} are missing", checkpoint.log_start);
            self.report_finding(Severity::Damage, dir, what, RESTORE);
            progress.has_lost_data = true;
        } else if retained.is_empty() && checkpoint.next_offset > Offset::ZERO {
            let what = format!("has no segment, but was synced up to {}", checkpoint.next_offset);
            self.report_finding(Severity::Damage, dir, what, RESTORE);
            progress.has_lost_data = true;
        }
        if first == Offset::ZERO {
            progress.sessions = Some(SessionTable::default());
            return progress;
        }
        // Usually the last file. Files of compacted segments may still exist.
        let before = files.range(..SegmentName::appended(first)).rev();
        let derived = before
            .filter_map(|(name, _)| self.check_derived_files(id, dir, *name, None, Severity::Note))
            .find(|derived| derived.facts.next_offset == first && derived.sessions.is_some());
        let is_sealed = |(index, segment): (usize, &RetainedSegment)| {
            index + 1 < retained.len() || segment.entry.is_some()
        };
        let sealed = retained.iter().enumerate().filter(|segment| is_sealed(*segment)).count();
        match derived {
            Some(DerivedFiles { facts, sessions }) => {
                (progress.lsn, progress.sessions) = (facts.last_lsn, sessions);
            }
            // A later session file makes up for it.
            None if sealed > 0 => {}
            None if !progress.has_lost_data => {
                let what = format!("the producer sessions before offset {first} are missing");
                self.report_finding(Severity::Damage, dir, what, RESTORE);
            }
            None => {}
        }
        progress
    }

    /// Checks a segment. `next` is the base offset of the next segment.
    fn audit_next_segment(
        &mut self,
        partition: &AuditedPartition<'_>,
        segment: &RetainedSegment,
        next: Option<Offset>,
        progress: &mut PartitionProgress,
    ) {
        let AuditedPartition { id, dir, checkpoint, was_truncated, .. } = *partition;
        let RetainedSegment { name, entry } = *segment;
        let base = name.base;
        let path: PathBuf = name.file(dir, "segment");
        if base != progress.end && !progress.has_lost_data {
            let what =
                format!("begins at {base}, but the previous segment ends at {}", progress.end);
            self.report_finding(Severity::Damage, &path, what, RESTORE);
        }
        let end = entry.map(|entry| entry.end).or(next);
        let (is_last, before) = (end.is_none(), progress.lsn);
        let expected = ExpectedSegment {
            id,
            base,
            path: &path,
            entry,
            is_last,
            end,
            checkpoint,
            was_truncated,
            before,
        };
        let mut applied = progress.sessions.clone().unwrap_or_default();
        applied.begin_segment(base);
        let Some(audited) = self.audit_segment(&expected, &mut applied) else {
            progress.has_lost_data |= !is_last;
            progress.end = end.unwrap_or(base);
            progress.sessions = None;
            return;
        };
        if let Some(end) = end {
            self.check_sealed_segment(partition, name, &audited, &applied, progress);
            // A lost end was reported already.
            progress.end = if audited.is_damaged { end } else { audited.end };
        } else {
            self.check_active_segment_files(partition, name, audited.len);
            (progress.end, progress.lsn) = (audited.end, audited.lsn);
            progress.has_lost_data |= audited.is_damaged;
        }
        if audited.end > base && progress.lsn >= checkpoint.lsn {
            progress.epoch = audited.epoch;
        }
    }

    fn check_sealed_segment(
        &mut self,
        partition: &AuditedPartition<'_>,
        name: SegmentName,
        audited: &AuditedSegment,
        applied: &SessionTable,
        progress: &mut PartitionProgress,
    ) {
        let AuditedPartition { id, dir, .. } = *partition;
        let derived = self.check_derived_files(id, dir, name, Some(audited), Severity::Repairable);
        let lsn = derived.as_ref().map(|derived| derived.facts.last_lsn);
        let retained = derived.and_then(|derived| derived.sessions);
        // Compaction may have removed batches, so the segment alone does not give all sessions.
        let before = progress.sessions.take().filter(|_| name.compaction_number == 0);
        if let Some((retained, before)) = retained.as_ref().zip(before.as_ref()) {
            let comparable = !audited.is_damaged && applied.has_same_expired(before);
            if let Some(what) = retained.contradiction(applied).filter(|_| comparable) {
                let path = name.file(dir, SNAPSHOT_EXTENSION);
                let what = format!("does not match the segments: {what}");
                self.report_finding(
                    Severity::Repairable,
                    path,
                    what,
                    "remove it while the node is stopped; the next start computes the sessions \
                     from the segments",
                );
            }
        }
        progress.sessions = retained.or_else(|| before.map(|_| applied.clone()));
        progress.lsn = lsn.unwrap_or_default().max(audited.lsn);
    }

    /// The active segment may have a resume snapshot. Its other derived files are outdated.
    fn check_active_segment_files(
        &mut self,
        partition: &AuditedPartition<'_>,
        name: SegmentName,
        len: u64,
    ) {
        let AuditedPartition { id, dir, files, .. } = *partition;
        let AuditRequest { disk, store, .. } = self.request;
        let location = PartitionFiles { disk, dir, store, partition: id };
        let extensions = files.get(&name).into_iter().flatten();
        for extension in extensions.filter(|extension| *extension != "segment") {
            if extension == RESUME_EXTENSION {
                if !matches!(ResumeSnapshot::read(location, name, len), Ok(Some(_))) {
                    let what = "is damaged, or the power failed while it was written";
                    self.report_finding(
                        Severity::Note,
                        name.file(dir, extension),
                        what,
                        "the next start reads the whole segment and writes this file again",
                    );
                }
                continue;
            }
            let what = "belongs to the last segment, which is not sealed";
            self.report_finding(
                Severity::Note,
                name.file(dir, extension),
                what,
                "it is written again when the segment is sealed",
            );
        }
    }

    /// Checks that the checkpoint covers no more than exists.
    fn check_checkpoint(&mut self, partition: &AuditedPartition<'_>, progress: &PartitionProgress) {
        let AuditedPartition { dir, checkpoint, .. } = *partition;
        let PartitionProgress { end, lsn, has_lost_data, .. } = *progress;
        if has_lost_data {
            return;
        }
        let what = if checkpoint.next_offset > end {
            return self.report_lost_end(dir, checkpoint.next_offset, progress);
        } else if checkpoint.log_start > end {
            format!("should begin at offset {}, but ends at {end}", checkpoint.log_start)
        } else if checkpoint.next_offset == end && checkpoint.lsn < lsn {
            format!("ends with LSN {}, but the checkpoint has {}", lsn.0, checkpoint.lsn.0)
        } else {
            return;
        };
        self.report_checkpoint_mismatch(dir, what);
    }

    /// Reports that records are missing which were synced and not truncated since.
    fn report_lost_end(&mut self, dir: &Path, synced: Offset, progress: &PartitionProgress) {
        if !progress.has_lost_data {
            let end = progress.end;
            self.report_checkpoint_mismatch(
                dir,
                format!("was synced up to offset {synced}, but ends at {end}"),
            );
        }
    }

    fn report_checkpoint_mismatch(&mut self, dir: &Path, what: String) {
        self.report_finding(Severity::Damage, dir, what, format!(
            "acknowledged records are missing, or meta.redb does not belong to this state of the \
             directory; {RESTORE}"
        ));
    }

    /// Checks that the frames of the WAL continue the segments, in the same way as replay.
    fn check_wal_frames(
        &mut self,
        frames: &[WalTailFrame],
        checkpoint: &PartitionCheckpoint,
        last_truncation: Lsn,
        progress: &mut PartitionProgress,
    ) {
        let mut lsn = checkpoint.lsn.max(progress.lsn);
        for WalTailFrame { header, path, position } in frames {
            if header.lsn <= lsn || progress.has_lost_data {
                continue;
            }
            lsn = header.lsn;
            match header.kind {
                FrameKind::Truncate => {
                    progress.end = progress.end.min(header.base_offset);
                    progress.epoch = header.epoch;
                }
                FrameKind::Append if header.base_offset == progress.end => {
                    progress.end = header.next_offset();
                    if header.epoch < progress.epoch {
                        let (id, epoch, before) = (header.partition, header.epoch, progress.epoch);
                        let what = format!("partition {id} has epoch {epoch} after epoch {before}");
                        let finding = Finding::new(Severity::Damage, &**path, what).at(*position);
                        self.add_finding(finding.advice(RESTORE));
                        progress.has_lost_data = true;
                    }
                    progress.epoch = header.epoch;
                }
                // A later truncation removed it together with the frames before it.
                FrameKind::Append if header.lsn < last_truncation => {}
                FrameKind::Append => {
                    let (id, base, end) = (header.partition, header.base_offset, progress.end);
                    let what = format!(
                        "continues partition {id} at {base}, but the partition ends at {end}"
                    );
                    let finding = Finding::new(Severity::Damage, &**path, what).at(*position);
                    self.add_finding(
                        finding.advice(format!("records in between are missing; {RESTORE}")),
                    );
                    progress.has_lost_data = true;
                }
            }
        }
    }
}
