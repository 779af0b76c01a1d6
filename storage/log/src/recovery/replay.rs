//! The WAL during recovery: finds its rounds, checks that none is missing, and replays their frames
//! into the segments.

use super::RecoveryReport;
use crate::checkpoint::WalCheckpoint;
use crate::error::{io_error, sync_error};
use crate::mutation::{ActiveMutation, LogMutation};
use crate::partition_log::PartitionLog;
use crate::segment_writer::ignore_disk_full;
use crate::wal::{FilledFile, PAGE_BYTES, RoundLocation, check_header, read_round, scan_file};
use crate::{Frame, FrameHeader, FrameKind, LogError, LogOptions, paths};
use pyralog_env::Disk;
use pyralog_model::{Lsn, Offset, PartitionId, StoreId};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;

/// The rounds that are still needed, in order. All are intact.
pub(super) struct WalRounds {
    pub(super) rounds: Vec<RoundLocation>,
    /// The last round, if it is torn.
    pub(super) torn: Option<RoundLocation>,
    pub(super) next_round: u64,
    pub(super) next_lsn: Lsn,
}

pub(super) fn find_rounds(
    disk: &dyn Disk,
    pyramid: &Path,
    store: StoreId,
    wal: &WalCheckpoint,
    mutation: ActiveMutation,
    report: &mut RecoveryReport,
) -> Result<WalRounds, LogError> {
    let dir = paths::wal_dir(pyramid);
    let mut rounds = Vec::new();
    for entry in disk.list(&dir).map_err(io_error("cannot list", &dir))? {
        if entry.is_dir || !entry.name.ends_with(".wal") {
            continue;
        }
        let path = dir.join(&entry.name);
        let file = disk.open(&path).map_err(io_error("cannot open", &path))?;
        check_header(&*file, &path, store)?;
        // After a killed process, rounds may be visible and not durable. Recovery acts on them, so
        // sync them first.
        file.sync_data().map_err(sync_error(&path))?;
        scan_file(&file, &path, store, &mut rounds)?;
    }
    rounds.retain(|round| round.number >= wal.first_needed_round);
    rounds.sort_by_key(|round| round.number);
    check_contiguity(&rounds, wal.first_needed_round)?;
    let next_round = rounds.last().map_or(wal.first_needed_round, |round| round.number + 1);
    let (torn, next_lsn) = take_torn_round(&mut rounds, store, mutation)?;
    report.torn_tails += u64::from(torn.is_some());
    report.rounds = rounds.len() as u64;
    Ok(WalRounds { rounds, torn, next_round, next_lsn: next_lsn.max(wal.next_lsn) })
}

/// Checks that no round is missing from the first needed round to the last.
fn check_contiguity(rounds: &[RoundLocation], first: u64) -> Result<(), LogError> {
    for (expect, round) in (first..).zip(rounds) {
        if round.number != expect {
            return Err(corrupt(round, format!("round {expect} is missing before it")));
        }
    }
    Ok(())
}

/// Removes the last round if it is torn. No other round was in progress. Returns it, and the LSN
/// after the last frame.
fn take_torn_round(
    rounds: &mut Vec<RoundLocation>,
    store: StoreId,
    mutation: ActiveMutation,
) -> Result<(Option<RoundLocation>, Lsn), LogError> {
    let accept_torn = mutation.is(LogMutation::BatchChecksumIgnored);
    let mut next_lsn = Lsn::default();
    let mut is_torn = false;
    for (index, round) in rounds.iter().enumerate() {
        match read_round(round, store, accept_torn)? {
            Some(frames) => {
                let last = frames.last().map_or(Lsn::default(), |frame| frame.header.lsn.next());
                next_lsn = next_lsn.max(last);
            }
            None if index + 1 == rounds.len() => is_torn = true,
            None => return Err(corrupt(round, "the round is damaged".to_owned())),
        }
    }
    Ok((rounds.pop_if(|_| is_torn), next_lsn))
}

/// The frames of each partition.
pub(super) fn pending_frames(
    rounds: &[RoundLocation],
    store: StoreId,
    mutation: ActiveMutation,
) -> Result<HashMap<PartitionId, PendingFrames>, LogError> {
    let mut pending: HashMap<PartitionId, PendingFrames> = HashMap::new();
    for_each_frame(rounds, store, mutation, |_, frame| {
        pending.entry(frame.header.partition).or_default().push(&frame.header);
        Ok(())
    })?;
    Ok(pending)
}

/// Replays frames that segments do not have yet. If frames are missing in between, the partition is
/// moved to `damaged`. Frames without a partition belong to deleted logs. Once the disk is full,
/// the remaining frames stay in the tails.
pub(super) fn replay(
    rounds: &[RoundLocation],
    store: StoreId,
    partitions: &mut BTreeMap<PartitionId, Arc<PartitionLog>>,
    damaged: &mut BTreeMap<PartitionId, LogError>,
    pending: &HashMap<PartitionId, PendingFrames>,
    mutation: ActiveMutation,
    report: &mut RecoveryReport,
) -> Result<(), LogError> {
    let truncations: HashMap<PartitionId, Lsn> =
        pending.iter().map(|(id, pending)| (*id, pending.last_truncation())).collect();
    let mut is_full = false;
    for_each_frame(rounds, store, mutation, |round, frame| {
        let id = frame.header.partition;
        let Some(log) = partitions.get(&id) else { return Ok(()) };
        let last_truncation = truncations.get(&id).copied().unwrap_or_default();
        match replay_frame(log, round, frame, last_truncation, &mut is_full, report) {
            Err(error) if error.is_damage() => {
                partitions.remove(&id);
                damaged.insert(id, error);
                Ok(())
            }
            replayed => replayed,
        }
    })
}

fn replay_frame(
    log: &PartitionLog,
    round: &RoundLocation,
    frame: Frame,
    last_truncation: Lsn,
    is_full: &mut bool,
    report: &mut RecoveryReport,
) -> Result<(), LogError> {
    let mut file_writer = log.lock_file_writer();
    let in_tail = log.view(|view| view.tail.back().map(|frame| frame.header.lsn));
    if frame.header.lsn <= file_writer.lsn.max(in_tail.unwrap_or_default()) {
        return Ok(());
    }
    report.frames_replayed += 1;
    match frame.header.kind {
        FrameKind::Truncate => {
            let end = frame.header.base_offset.min(log.end());
            file_writer.truncate(log, &FrameHeader { base_offset: end, ..frame.header })
        }
        FrameKind::Append if frame.header.base_offset == log.end() => {
            let (epoch, before, id) =
                (frame.header.epoch, log.last_epoch(), frame.header.partition);
            if epoch < before {
                let what = format!("partition {id} has epoch {epoch} after epoch {before}");
                return Err(corrupt(round, what));
            }
            log.publish_tail(vec![frame]);
            if *is_full {
                return Ok(());
            }
            let written = file_writer.write_tail(log);
            *is_full = matches!(written, Err(LogError::DiskFull { .. }));
            ignore_disk_full(written)
        }
        // The records before this frame were written directly to the segment and truncated later.
        // The truncation would remove this frame too.
        FrameKind::Append if frame.header.lsn < last_truncation => Ok(()),
        FrameKind::Append => {
            let (base, end) = (frame.header.base_offset, log.end());
            let id = frame.header.partition;
            Err(corrupt(
                round,
                format!("partition {id} ends at {end}, but the frame begins at {base}"),
            ))
        }
    }
}

pub(super) fn for_each_frame(
    rounds: &[RoundLocation],
    store: StoreId,
    mutation: ActiveMutation,
    mut visit: impl FnMut(&RoundLocation, Frame) -> Result<(), LogError>,
) -> Result<(), LogError> {
    let accept_torn = mutation.is(LogMutation::BatchChecksumIgnored);
    for round in rounds {
        let frames = read_round(round, store, accept_torn)?;
        let frames =
            frames.ok_or_else(|| corrupt(round, "it has changed while it was read".into()))?;
        for frame in frames {
            visit(round, frame)?;
        }
    }
    Ok(())
}

fn corrupt(round: &RoundLocation, what: String) -> LogError {
    let what = format!("round {}: {what}", round.number);
    LogError::Corrupt { path: round.path.clone(), position: round.position, what }
}

/// The frames of the WAL for one partition, in order. They are known before its segments are
/// opened.
///
/// If a segment ends with bytes that are no frame, it is either torn or damaged. It is torn only if
/// no more data is known to have existed. A checkpoint can show that there was more, unless it was
/// truncated since. So can a frame of the WAL that does not continue the remaining segment.
#[derive(Debug, Default)]
pub(crate) struct PendingFrames(Vec<PendingFrame>);

/// The fields of a frame's header that decide whether it continues the partition.
#[derive(Debug)]
struct PendingFrame {
    lsn: Lsn,
    /// The first offset of its records, or the new end after a truncation.
    base: Offset,
    /// The offset after its records. `None` for a truncation.
    next: Option<Offset>,
}

impl PendingFrames {
    pub(crate) fn push(&mut self, header: &FrameHeader) {
        let next = (header.kind == FrameKind::Append).then(|| header.next_offset());
        self.0.push(PendingFrame { lsn: header.lsn, base: header.base_offset, next });
    }

    /// LSN of the last truncation. 0 without one.
    pub(crate) fn last_truncation(&self) -> Lsn {
        let truncations = self.0.iter().filter(|frame| frame.next.is_none());
        truncations.map(|frame| frame.lsn).max().unwrap_or_default()
    }

    /// The offsets up to `end` were synced when `lsn` was the last frame. Returns how much of that
    /// must still exist after later truncations.
    pub(crate) fn end_after_truncations(&self, end: Offset, lsn: Lsn) -> Offset {
        let truncations = self.0.iter().filter(|frame| frame.next.is_none() && frame.lsn > lsn);
        truncations.map(|frame| frame.base).fold(end, Offset::min)
    }

    /// True if the frames after `lsn` continue segments that end at `end`, as replay would require.
    pub(crate) fn continues_from(&self, mut end: Offset, mut lsn: Lsn) -> bool {
        let last_truncation = self.last_truncation();
        for frame in &self.0 {
            // Deferred frames may still be in the WAL.
            if frame.lsn <= lsn {
                continue;
            }
            lsn = frame.lsn;
            match frame.next {
                None => end = end.min(frame.base),
                Some(next) if frame.base == end => end = next,
                Some(_) if frame.lsn < last_truncation => {}
                Some(_) => return false,
            }
        }
        true
    }
}

/// For a start on a full disk: keeps the WAL files that have frames for which segments had no room.
/// These frames also stay in the tails. The segment writer continues with them once there is room,
/// and new rounds follow in the last file. Returns the files, oldest first, and the number of the next round.
///
/// # Errors
/// `DiskFull` if the files cannot be kept, because the number or the size of WAL files was changed.
pub(super) fn keep_wal_files(
    rounds: &WalRounds,
    options: &LogOptions,
) -> Result<(Vec<FilledFile>, u64), LogError> {
    let mut files: Vec<FilledFile> = Vec::new();
    for round in &rounds.rounds {
        let len = round.file.len().map_err(io_error("cannot measure", &round.path))?;
        let number = paths::wal_number(&round.path).filter(|number| {
            *number < options.wal_files_max && len == options.wal_file_bytes as u64
        });
        let full = || LogError::DiskFull { what: round.path.display().to_string() };
        let (number, rounds_end) = (number.ok_or_else(full)?, round.number + 1);
        match files.last_mut().filter(|last| last.number == number) {
            Some(last) => last.rounds_end = rounds_end,
            None => files.push(FilledFile { number, rounds_end }),
        }
    }
    let Some(torn) = &rounds.torn else { return Ok((files, rounds.next_round)) };
    // Its number is used again, and all needed rounds must be intact. So overwrite its header.
    if !options.active_mutation().is(LogMutation::RefusedRoundKept) {
        let written = torn.file.rewrite_at(&[0; PAGE_BYTES], torn.position);
        written.map_err(io_error("cannot write", &torn.path))?;
        torn.file.sync_data().map_err(sync_error(&torn.path))?;
    }
    Ok((files, torn.number))
}
