//! Checks, builds, uploads and removes the files of one partition. It runs on the thread of the builder.

use super::coverage::{PlannedFile, first_gap, plan_file, without_overlaps};
use super::encoding::FileEncoder;
use super::schemas::FileSchemas;
use super::{ColumnFile, ColumnFiles, FileList, is_uploaded};
use pyralog_bugs::ClusterBug;
use pyralog_columns::{ColumnFileFooter, ColumnFileName, IcebergDataFile};
use pyralog_model::{ApiError, ErrorCode, Isolation, LeaderEpoch, Offset, PartitionId};
use pyralog_shen::LogMetadata;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::Instant;

/// With less free space, no file is built.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// A partition without new records waits only this part of the delay, so an import soon has its files.
const IDLE_DIVISOR: u32 = 12;
/// The removal of records from the first file of a table takes one part in this number of the time, at most.
const TRIM_SHARE_DIVISOR: u32 = 10;
/// The pause after a failure doubles up to this number of ticks.
const BACKOFF_TICKS_MAX: u32 = 256;

/// If any of this changes, the files are checked again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileBasis {
    epoch: LeaderEpoch,
    fingerprint: u64,
    is_uploaded: bool,
    is_table: bool,
    was_compacted: bool,
    has_room: bool,
    /// The manifest of the last cut that has given up records.
    last_cut: Option<u64>,
}

impl FileBasis {
    pub(super) fn of(
        files: &ColumnFiles,
        log: &LogMetadata,
        id: PartitionId,
        fingerprint: u64,
        has_room: bool,
    ) -> Result<FileBasis, ApiError> {
        Ok(FileBasis {
            epoch: files.shen.records().watermarks(id)?.epoch,
            was_compacted: files.shen.records().was_compacted(id)?,
            last_cut: files.shen.records().cold_loss(id).map(|loss| loss.manifest),
            is_uploaded: is_uploaded(log),
            is_table: log.settings.is_iceberg_table(),
            fingerprint,
            has_room,
        })
    }
}

pub(super) struct PartitionFiles {
    node: Arc<ColumnFiles>,
    log: Arc<LogMetadata>,
    id: PartitionId,
    pub(super) basis: FileBasis,
    list: FileList,
    schemas: FileSchemas,
    /// The files that were damaged or outdated.
    invalid: Vec<ColumnFileName>,
    /// When the first file of a table may next lose its removed records.
    trim_at: Instant,
    /// From the first offset that gets a file, to the end that a complete list must reach.
    required: Range<u64>,
    waiting: Option<WaitingRecords>,
    retry_at: Instant,
    backoff_ticks: u32,
}

/// The records after the last file.
struct WaitingRecords {
    since: Instant,
    end: u64,
    grown_at: Instant,
}

impl PartitionFiles {
    pub(super) fn new(
        node: Arc<ColumnFiles>,
        log: Arc<LogMetadata>,
        id: PartitionId,
        basis: FileBasis,
    ) -> PartitionFiles {
        node.shared().lists.remove(&id);
        let (list, retry_at) = (FileList::default(), Instant::now());
        PartitionFiles {
            node,
            log,
            id,
            basis,
            list,
            schemas: FileSchemas::default(),
            invalid: Vec::new(),
            trim_at: retry_at,
            required: 0..0,
            waiting: None,
            retry_at,
            backoff_ticks: 1,
        }
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.list.epoch.is_some()
    }

    /// Loads the list, or builds at most one file. Returns true if it has built one.
    pub(super) async fn step(&mut self) -> bool {
        if Instant::now() < self.retry_at {
            return false;
        }
        let result = match self.is_loaded() {
            true => self.maintain().await,
            false => self.load().await.map(|()| false),
        };
        match &result {
            Ok(_) => (self.list.error, self.backoff_ticks) = (None, 1),
            Err(error) => {
                // A single failure is usual when the leader changes.
                if self.backoff_ticks == 4 {
                    let (log, partition) = (&self.log.name, self.id.partition.0);
                    tracing::warn!(%log, partition, %error, "column files are delayed; queries read the records");
                }
                self.list.error = Some(error.to_string());
                self.retry_at = Instant::now() + self.node.settings.tick() * self.backoff_ticks;
                self.backoff_ticks = BACKOFF_TICKS_MAX.min(2 * self.backoff_ticks);
            }
        }
        self.publish();
        result == Ok(true)
    }

    /// Finds the files on the disk and in the bucket that still have the records of the log.
    async fn load(&mut self) -> Result<(), ApiError> {
        let (records, id) = (self.node.shen.records(), self.id);
        if self.basis.was_compacted {
            self.node.folder.retain_files(id, &[])?;
            return Err(ApiError::new(
                ErrorCode::NotSupported,
                "the partition still has compacted segments",
            ));
        }
        let (mut found, mut valid) = (self.node.folder.files(id)?, Vec::new());
        if self.basis.is_uploaded {
            records.confirm_log_start(id).await?;
            let table = self.node.connected_folder(id.log).await?;
            for object in table.list(&IcebergDataFile::folder(id.partition.0)).await? {
                let Some(name) = ColumnFileName::parse(&object.name).filter(|_| object.bytes > 0)
                else {
                    continue;
                };
                match found.iter_mut().find(|file| file.name == name) {
                    Some(local) => local.is_uploaded = local.bytes == object.bytes,
                    None => found.push(ColumnFile {
                        name,
                        bytes: object.bytes,
                        is_local: false,
                        is_uploaded: true,
                    }),
                }
            }
        }
        for file in found.into_iter().filter(|file| file.name.fingerprint == self.basis.fingerprint)
        {
            if file.name.to <= records.unchanged_end(id, file.name.epoch).await?.0 {
                valid.push(file);
            }
        }
        // The bucket still has the first file from before it lost its removed records.
        let (log_start, all) = (records.watermarks(id)?.log_start.0, valid.clone());
        valid.retain(|ColumnFile { name, .. }| {
            let is_rest = |it: &ColumnFile| {
                (name.from + 1..=log_start).contains(&it.name.from) && it.name.to >= name.to
            };
            name.from >= log_start || !all.iter().any(is_rest)
        });
        // Only an Iceberg table is worth a download of all cold records.
        let local_start = if self.basis.is_table { 0 } else { records.local_start(id)?.0 };
        let start = valid.iter().map(|file| file.name.from).fold(local_start, u64::min);
        self.required = start..records.watermarks(id)?.stable.0;
        self.list.epoch = Some(self.basis.epoch);
        self.set_files(valid)
    }

    async fn maintain(&mut self) -> Result<bool, ApiError> {
        let marks = self.node.shen.records().watermarks(self.id)?;
        let log_start = marks.log_start.0;
        self.remove_unused(log_start).await?;
        let start = self.required.start.max(log_start);
        let end = if ClusterBug::ColumnFileHasOpenTransactions.is_planted() {
            marks.high
        } else {
            marks.stable
        };
        let gap = first_gap(&self.list.files, start..end.0);
        let mut built = Ok(false);
        if marks.epoch == self.basis.epoch && self.is_due(&gap) {
            built =
                async { self.build(self.next_file(gap, log_start).await?).await.map(|()| true) }
                    .await;
        }
        self.required.end =
            self.required.end.max(self.list.files.last().map_or(0, |file| file.name.to));
        self.list.is_complete = first_gap(&self.list.files, start..self.required.end).is_empty();
        let built = self.upload().await.and(built)?;
        self.trim_first_file().await?;
        Ok(built)
    }

    /// Builds the first file of a table again without its removed records. The old file stays until the bucket has the new one.
    async fn trim_first_file(&mut self) -> Result<(), ApiError> {
        let (began, log_start) =
            (Instant::now(), self.node.shen.records().watermarks(self.id)?.log_start.0);
        let Some(&ColumnFile { name: old, .. }) = self.list.files.first() else { return Ok(()) };
        if !self.basis.is_table
            || began < self.trim_at
            || !(old.from + 1..old.to).contains(&log_start)
        {
            return Ok(());
        }
        self.trim_at = began + self.node.settings.delay;
        self.prepare_build().await?;
        let planned = PlannedFile { offsets: log_start..old.to, replaced_end: old.to };
        let (name, bytes) = self.encoder().encode(planned).await?;
        let file =
            ColumnFile { name, bytes: bytes.len() as u64, is_local: true, is_uploaded: true };
        self.node.folder.write(self.id, &name, &bytes)?;
        let table = self.node.connected_folder(self.id.log).await?;
        table.write(&file.in_table(self.id).path(), bytes.into()).await?;
        self.trim_at = self.trim_at.max(began + began.elapsed() * TRIM_SHARE_DIVISOR);
        self.set_files([&[file], &self.list.files[1..]].concat())
    }

    /// Removes expired, damaged and outdated files. An uploaded file leaves the disk with its records.
    async fn remove_unused(&mut self, log_start: u64) -> Result<(), ApiError> {
        let local_start = self.node.shen.records().local_start(self.id)?.0;
        let mut invalid =
            self.schemas.outdated(&self.node, &self.log, self.id, &self.list.files).await;
        invalid.extend(self.node.shared().damaged.remove(&self.id).unwrap_or_default());
        self.list.is_complete &= invalid.is_empty();
        let mut files = self.list.files.clone();
        files.retain(|file| file.name.to > log_start && !invalid.contains(&file.name));
        files
            .iter_mut()
            .for_each(|file| file.is_local &= !file.is_uploaded || file.name.to > local_start);
        if self.list.is_complete {
            self.invalid.clear();
        }
        self.invalid.extend(invalid);
        if files == self.list.files { Ok(()) } else { self.set_files(files) }
    }

    /// In a table, a merge must keep all rows and their values. So it takes no file with expired records, and
    /// an invalid file is first built again for its own offsets.
    async fn next_file(
        &self,
        mut gap: Range<u64>,
        log_start: u64,
    ) -> Result<PlannedFile, ApiError> {
        let all = &self.list.files;
        let files = match self.invalid.iter().find(|name| (name.from..name.to).contains(&gap.start))
        {
            _ if !self.basis.is_table => &all[..],
            Some(name) => {
                gap.end = gap.end.min(name.to);
                &[]
            }
            None => &all[all.partition_point(|file| file.name.from < log_start)..],
        };
        let mut planned = plan_file(files, gap.clone(), log_start, self.node.settings.offsets_max);
        // A mirrored log can have billions of offsets without records, which need no files of their own.
        let records = self.node.shen.records().with_isolation(Isolation::ReadUncommitted);
        while planned.offsets.end < gap.end && records.partition(self.id)?.has_gaps {
            let next = records.reader(self.id, Offset(planned.offsets.end), 1).await?.next_header();
            let end = next
                .filter(|it| it.records() == 0)
                .map(|it| it.base_offset as u64 + it.offset_count());
            let Some(end) = end.filter(|end| *end > planned.offsets.end) else { break };
            planned.offsets.end = end.min(gap.end);
        }
        Ok(planned)
    }

    fn is_due(&mut self, gap: &Range<u64>) -> bool {
        let (settings, now, offsets) = (&self.node.settings, Instant::now(), gap.end - gap.start);
        if offsets == 0 {
            self.waiting = None;
            return false;
        }
        let waiting =
            self.waiting.get_or_insert(WaitingRecords { since: now, end: gap.end, grown_at: now });
        if waiting.end != gap.end {
            (waiting.end, waiting.grown_at) = (gap.end, now);
        }
        let is_before_file = self.list.files.last().is_some_and(|file| file.name.from > gap.start);
        let has_waited = now - waiting.since >= settings.delay;
        let is_idle = now - waiting.grown_at >= settings.delay / IDLE_DIVISOR;
        is_before_file
            || offsets >= settings.offsets_max
            || (offsets >= settings.offsets_min && (has_waited || is_idle))
            || (self.basis.is_table && has_waited)
    }

    async fn prepare_build(&self) -> Result<(), ApiError> {
        if self.node.folder.free_bytes()? < FREE_BYTES_MIN {
            let message = format!("the disk has less than {} MiB free", FREE_BYTES_MIN >> 20);
            return Err(ApiError::new(ErrorCode::Unavailable, message));
        }
        _ = self.node.shen.schemas().catch_up().await;
        Ok(())
    }

    fn encoder(&self) -> FileEncoder<'_> {
        FileEncoder {
            node: &self.node,
            shen: &self.node.shen,
            log: &self.log,
            id: self.id,
            epoch: self.basis.epoch,
            fingerprint: self.basis.fingerprint,
            hidden: None,
            published: None,
        }
    }

    async fn build(&mut self, planned: PlannedFile) -> Result<(), ApiError> {
        self.prepare_build().await?;
        let new_from = planned.replaced_end;
        let (name, bytes) = self.encoder().encode(planned).await?;
        // The table appends the new rows as a file of their own, before it takes the longer file.
        if self.basis.is_table && name.from < new_from {
            let new = PlannedFile { offsets: new_from..name.to, replaced_end: name.to };
            let (name, bytes) = self.encoder().encode(new).await?;
            let file = IcebergDataFile {
                partition: self.id.partition.0,
                name,
                bytes: bytes.len() as u64,
                is_partial: false,
            };
            self.node
                .connected_folder(self.id.log)
                .await?
                .write(&file.path(), bytes.into())
                .await?;
        }
        self.node.folder.write(self.id, &name, &bytes)?;
        self.waiting.take_if(|waiting| waiting.end == name.to);
        let file =
            ColumnFile { name, bytes: bytes.len() as u64, is_local: true, is_uploaded: false };
        self.set_files([&self.list.files[..], &[file]].concat())
    }

    async fn upload(&mut self) -> Result<(), ApiError> {
        let (node, id) = (&self.node, self.id);
        for file in
            self.list.files.iter_mut().filter(|file| self.basis.is_uploaded && !file.is_uploaded)
        {
            let table = node.connected_folder(id.log).await?;
            let read = node.folder.read(id, &file.name, 0..file.bytes);
            let read =
                read.and_then(|bytes| ColumnFileFooter::verify(&file.name, &bytes).map(|()| bytes));
            let bytes = read.inspect_err(|_| node.discard_here(id, file.name))?;
            table.write(&file.in_table(id).path(), bytes.into()).await?;
            file.is_uploaded = true;
        }
        Ok(())
    }

    fn set_files(&mut self, files: Vec<ColumnFile>) -> Result<(), ApiError> {
        self.list.files = without_overlaps(files);
        self.publish();
        self.node.folder.retain_files(self.id, &self.list.files)
    }

    fn publish(&self) {
        self.node.shared().lists.insert(self.id, self.list.clone());
    }
}
