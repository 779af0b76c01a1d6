//! Direct writes: if one partition has many bytes in a commit group, they go directly to its
//! segment. So they are written once instead of twice.
//!
//! Syncing a growing file is slower than overwriting the WAL, but for large writes the difference
//! is small. Writeback of all segments starts first, then the rest of the group is written to the
//! WAL, and then the segments are synced concurrently.

use super::{CommitGroup, Committer, PendingResponse};
use crate::durable::SyncProof;
use crate::partition_log::PartitionLog;
use crate::segment_file_writer::SegmentFileWriter;
use crate::segment_writer::WriterTask;
use crate::{HelperThreads, LogError};
use pyralog_model::PartitionId;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

/// The part of one partition in a commit group.
#[derive(Debug)]
pub(super) struct DirectWrite<'a> {
    log: &'a Arc<PartitionLog>,
    file_writer: MutexGuard<'a, SegmentFileWriter>,
    group: CommitGroup,
    written: Option<Result<(), LogError>>,
    synced: Option<Result<SyncProof, LogError>>,
}

/// Direct writes since the last checkpoint. Recovery has to verify all of these bytes.
#[derive(Debug, Default)]
pub(super) struct UncheckpointedWrites {
    bytes: usize,
    pub(super) logs: BTreeMap<PartitionId, Arc<PartitionLog>>,
}

impl<'a> DirectWrite<'a> {
    /// Takes the part of a partition out of the group. Returns `None`
    /// if the file writer is in use: then the WAL is faster than waiting.
    pub(super) fn begin(
        log: &'a Arc<PartitionLog>,
        group: &mut CommitGroup,
    ) -> Option<DirectWrite<'a>> {
        let file_writer = log.try_lock_file_writer()?;
        let group = group.take_partition(log.id());
        Some(DirectWrite { log, file_writer, group, written: None, synced: None })
    }

    /// Writes the parts to their segments. One thread copies only about a gigabyte a second into the page cache.
    pub(super) fn write_all(
        writes: &mut [DirectWrite<'_>],
        helpers: &HelperThreads,
        threads_max: usize,
    ) {
        let parts = writes
            .iter_mut()
            .map(|it| (it.log, &mut *it.file_writer, &mut it.group.frames, &mut it.written));
        helpers.for_each(threads_max, parts.collect(), |(log, file_writer, frames, written)| {
            *written = Some(file_writer.write_direct(log, frames));
        });
    }

    /// Syncs the parts that were written, and shows them to readers.
    pub(super) fn sync_all(
        writes: &mut [DirectWrite<'_>],
        helpers: &HelperThreads,
        threads_max: usize,
    ) {
        let parts = writes.iter_mut().map(|it| {
            let written = it.written.take().expect("write_all comes first");
            (it.log, &mut *it.file_writer, &it.group.frames, written, &mut it.synced)
        });
        helpers.for_each(threads_max, parts.collect(), |(log, writer, frames, written, synced)| {
            *synced = Some(written.and_then(|()| writer.sync_direct(log, frames)));
        });
    }
}

impl Committer {
    /// The partitions whose part of this group is written directly.
    pub(super) fn direct_write_targets(&mut self, group: &CommitGroup) -> Vec<Arc<PartitionLog>> {
        let mut bytes_min = self.options.direct_write_bytes_min;
        if group.pending.windows(2).all(|pair| pair[0].partition == pair[1].partition) {
            bytes_min = bytes_min.min(self.options.sole_direct_write_bytes_min);
        }
        if group.bytes < bytes_min || self.is_in_reserve {
            return Vec::new();
        }
        let mut parts: BTreeMap<PartitionId, (usize, usize)> = BTreeMap::new();
        for header in group.frames.iter().map(|frame| &frame.header) {
            let (frames, bytes) = parts.entry(header.partition).or_default();
            (*frames, *bytes) = (*frames + 1, *bytes + header.frame_bytes());
        }
        let large = parts.into_iter().filter(|(_, (_, bytes))| *bytes >= bytes_min);
        large.filter_map(|(id, size)| self.direct_write_target(id, size)).collect()
    }

    fn direct_write_target(
        &mut self,
        id: PartitionId,
        (frames, bytes): (usize, usize),
    ) -> Option<Arc<PartitionLog>> {
        let partition = self.partitions.get_mut(&id).expect("the partition is open");
        partition.counted_bytes += bytes;
        let fits = bytes as u64 <= partition.log.segment_bytes() || frames == 1;
        // The tail is written first, and every request in the group waits for that. So the tail may
        // be no larger than the large writes that came with it.
        let is_tail_small =
            partition.log.view(|view| view.tail_bytes) + bytes <= 2 * partition.counted_bytes;
        (fits && is_tail_small).then(|| Arc::clone(&partition.log))
    }

    /// Counts a direct write, and requests a checkpoint if one is due.
    pub(super) fn finish_direct_write(
        &mut self,
        write: DirectWrite<'_>,
    ) -> (Vec<PendingResponse>, Result<SyncProof, LogError>) {
        let DirectWrite { log, group, synced, .. } = write;
        let synced = synced.expect("sync_all comes first");
        if synced.is_ok() {
            self.partitions.get_mut(&log.id()).expect("the partition is open").counted_bytes = 0;
            self.counts.direct_writes += 1;
            self.count(&group.frames, group.bytes);
            self.uncheckpointed.bytes += group.bytes;
            self.uncheckpointed.logs.entry(log.id()).or_insert_with(|| Arc::clone(log));
        }
        if self.uncheckpointed.bytes >= self.options.direct_write_checkpoint_bytes {
            let UncheckpointedWrites { mut logs, .. } = std::mem::take(&mut self.uncheckpointed);
            // Direct writes do not fill the WAL, so they alone would never cause a checkpoint.
            // Include the partitions that have frames in the WAL: they must be written before they
            // can be sealed and compacted.
            logs.extend(
                self.logs_by_wal_file.values().flatten().map(|(id, log)| (*id, Arc::clone(log))),
            );
            self.tasks.push(WriterTask::Checkpoint {
                partitions: logs.into_values().collect(),
                next_lsn: self.next_lsn,
                rounds_end: None,
                release: None,
            });
        }
        (group.pending, synced)
    }
}
