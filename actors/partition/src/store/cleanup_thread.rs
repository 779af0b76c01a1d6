//! The thread that enforces retention and compaction. It decides and does the long work. The
//! segment writer changes the files.
//!
//! ```text
//!  every 10 s, or on request ──▶ each partition: seal ─▶ expire ─▶ compact ─▶ delete old files
//!                                                  │        │         │
//!                                                  └─ segment writer ◀┘
//! ```
//!
//! Compaction may take hours. It is interrupted at the usual interval to expire old records.
//!
//! An error of one partition is logged, and its cleanup is retried later. Only a failed write or
//! sync stops the store.

mod rate_limiter;
mod retry_delays;

pub(crate) use retry_delays::RetryDelays;

use super::findings::DamageFindings;
use super::metrics::StoreGauges;
use super::retention_time::RetentionTimeSource;
use super::segment_writer_thread::{CleanupTask, SegmentWriterJob};
use super::start_requests::{StartHandlers, StartRequest};
use super::stop_signal::StopSignal;
use super::tombstone_checks::{TombstoneCheck, TombstoneChecks};
use super::write_watch;
use bytes::Bytes;
use pyralog_disk::HealthLatch;
use pyralog_env::{Clock, MonotonicTime};
use pyralog_log::{
    CompactionHost, CompactionOptions, LogError, PartitionLog, ReplacementOutcome, RetentionTime,
    SegmentReplacement, compact, dirty_range, retention_action, should_seal,
};
use pyralog_model::{LogNumber, Offset, PartitionId};
use rate_limiter::RateLimiter;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, RwLock};
use std::time::Duration;
use tokio::sync::oneshot;

/// The wait after a change of settings. All partitions of a log report the same change, and there
/// may be ten thousand.
const SETTINGS_CHANGE_DELAY: Duration = Duration::from_millis(100);
/// How often a wait for other partitions looks whether the store stops.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The most bytes of a partition that one pass searches for gaps, so that compaction gets its turn.
const GAP_SEARCH_BYTES_MAX: u64 = 1 << 30;

/// Limits of retention and compaction.
#[derive(Debug, Clone, Copy)]
pub struct CleanupOptions {
    /// The time between two passes over all partitions.
    pub interval: Duration,
    /// The most bytes that compaction reads and writes in a second.
    pub bytes_per_second_max: u64,
    /// Memory for the keys of a partition that is being compacted, in bytes.
    pub key_bytes_max: usize,
}

impl Default for CleanupOptions {
    fn default() -> CleanupOptions {
        CleanupOptions {
            interval: Duration::from_secs(10),
            bytes_per_second_max: 64 << 20,
            key_bytes_max: 64 << 20,
        }
    }
}

/// A job of the cleanup thread.
pub(crate) enum CleanupJob {
    /// Start a pass after a change of settings.
    SettingsChanged,
    /// Start a pass now, and answer when it is done.
    RunPass(oneshot::Sender<()>),
    Stop,
}

pub(crate) struct CleanupThread {
    pub(crate) journal: usize,
    pub(crate) queue: Receiver<CleanupJob>,
    pub(crate) stop: Arc<StopSignal>,
    pub(crate) partitions: Arc<RwLock<BTreeMap<PartitionId, Arc<PartitionLog>>>>,
    /// Partitions with several copies, whose leaders remove old records.
    pub(crate) start_handlers: StartHandlers,
    pub(crate) tombstone_checks: TombstoneChecks,
    pub(crate) writer_jobs: SyncSender<SegmentWriterJob>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The time that the age of records is measured by.
    pub(crate) time: Arc<RetentionTimeSource>,
    /// The wall clock was in doubt in the last pass.
    pub(crate) is_clock_in_doubt: bool,
    pub(crate) health: HealthLatch,
    pub(crate) gauges: Arc<StoreGauges>,
    pub(crate) findings: DamageFindings,
    pub(crate) options: CleanupOptions,
    pub(crate) retry_delays: RetryDelays,
    /// When old records of all partitions were last expired.
    pub(crate) expired_at: Cell<MonotonicTime>,
    /// A check of this log has failed in this pass. Its further partitions do not wait for the same failure.
    pub(crate) unchecked_log: Cell<Option<LogNumber>>,
}

impl CleanupThread {
    pub(crate) fn run(mut self) {
        write_watch::ignore_this_thread();
        self.run_passes();
        if self.keeps_time() && self.health.failure().is_none() {
            self.time.save();
        }
    }

    fn run_passes(&mut self) {
        while !self.stop.is_sent() {
            let reply = match self.queue.recv_timeout(self.options.interval) {
                Ok(CleanupJob::SettingsChanged) => {
                    if self.stop.wait(SETTINGS_CHANGE_DELAY) {
                        return;
                    }
                    None
                }
                Ok(CleanupJob::RunPass(reply)) => Some(reply),
                Err(RecvTimeoutError::Timeout) => None,
                Ok(CleanupJob::Stop) | Err(RecvTimeoutError::Disconnected) => return,
            };
            if catch_unwind(AssertUnwindSafe(|| self.run_pass())).is_err() {
                tracing::error!("log cleanup panicked; please report it with the log");
            }
            if let Some(reply) = reply {
                let _ = reply.send(());
            }
        }
    }

    fn run_pass(&mut self) {
        if self.keeps_time() {
            self.check_clock();
        }
        let logs = self.logs();
        self.retry_delays.retain(&logs);
        self.unchecked_log.set(None);
        self.expired_at.set(self.clock.monotonic());
        for log in &logs {
            let expired = self.expire(log);
            self.handle_result(log, expired);
        }
        let mut dirty_millionths = 0;
        for log in logs {
            if self.should_stop() {
                return;
            }
            if log.cleanup_settings().is_some() {
                let compacted =
                    self.compact(&log).and_then(|()| log.delete_retired_segments().map(|_| ()));
                self.handle_result(&log, compacted);
                let searched = self.search_for_gaps(&log);
                self.handle_result(&log, searched);
            }
            let (_, end) = log.bounds();
            if let Some(dirty) = dirty_range(&log, self.time.now().earliest, end) {
                dirty_millionths = dirty.millionths.max(dirty_millionths);
            }
        }
        self.gauges.cleanup.set_dirty_millionths(self.journal, dirty_millionths);
    }

    /// The node has one retention clock, which the first journal saves.
    fn keeps_time(&self) -> bool {
        self.journal == 0
    }

    /// Logs once when the wall clock has jumped, because old records stay meanwhile.
    fn check_clock(&mut self) {
        let RetentionTime { earliest, latest } = self.time.now();
        let was_in_doubt = std::mem::replace(&mut self.is_clock_in_doubt, self.time.is_in_doubt());
        if self.is_clock_in_doubt && !was_in_doubt {
            let difference = Duration::from_millis(latest.0.abs_diff(earliest.0));
            tracing::info!(
                ?difference,
                "the clock has jumped, or the node was off: for ten minutes no record is removed \
                 because of that"
            );
        }
        self.time.save_if_due();
    }

    fn logs(&self) -> Vec<Arc<PartitionLog>> {
        let partitions = self.partitions.read().expect("no one panics holding this");
        partitions.values().filter(|log| log.journal() == self.journal).cloned().collect()
    }

    fn should_stop(&self) -> bool {
        self.stop.is_sent() || self.health.failure().is_some()
    }

    fn handle_result(&mut self, log: &PartitionLog, result: Result<(), LogError>) {
        match result {
            Ok(()) => {}
            // The log was deleted, or the store is stopping.
            Err(LogError::NotOpen(_) | LogError::Closed) => {}
            Err(LogError::Failed { cause }) => self.health.fail(&cause),
            Err(error) => {
                self.findings.add_error(log, &error);
                let now = self.clock.monotonic();
                if self.retry_delays.add(log.id(), &error, now) {
                    self.gauges.cleanup.gave_up();
                    tracing::warn!(partition = %log.id(), %error, "old records stay for now");
                }
            }
        }
    }

    /// Expires old records of all partitions during a long compaction, if that is due. Errors
    /// other than a failed sync are ignored: the next pass finds them again.
    fn expire_during_compaction(&self) {
        if self.clock.monotonic() - self.expired_at.get() < self.options.interval {
            return;
        }
        self.expired_at.set(self.clock.monotonic());
        if self.keeps_time() {
            self.time.save_if_due();
        }
        for log in self.logs() {
            if self.should_stop() {
                return;
            }
            if let Err(LogError::Failed { cause }) = self.expire(&log) {
                self.health.fail(&cause);
            }
        }
    }

    /// Seals the growing segment if it is too large or too old, and removes the records that
    /// retention does not keep.
    fn expire(&self, log: &Arc<PartitionLog>) -> Result<(), LogError> {
        if log.cleanup_settings().is_none() || self.should_stop() {
            return Ok(());
        }
        log.observe_time(self.time.now().latest);
        let sealed = self.seal_if_due(log);
        if !matches!(sealed, Ok(()) | Err(LogError::DiskFull { .. })) {
            return sealed;
        }
        // On a full disk, removing old records makes the missing room.
        self.remove_expired(log).and(sealed)
    }

    fn seal_if_due(&self, log: &Arc<PartitionLog>) -> Result<(), LogError> {
        if log.exceeds_segment_bytes() {
            self.run_on_writer(log, CleanupTask::KeepToSize)?;
        }
        if should_seal(log, self.time.now().earliest, self.clock.monotonic()) {
            self.run_on_writer(log, CleanupTask::Seal)?;
        }
        Ok(())
    }

    fn remove_expired(&self, log: &Arc<PartitionLog>) -> Result<(), LogError> {
        let (start, end) = log.bounds();
        // On a full disk, an open transaction cannot end until retention has freed space.
        let below = if self.gauges.is_disk_full(self.journal) { end } else { log.stable_end() };
        let action = retention_action(log, self.time.now().earliest, below);
        let Some(action) = action.filter(|action| action.start > start) else { return Ok(()) };
        let request = StartRequest { start: action.start, reply: None };
        if self.start_handlers.send(log.id(), request).is_ok() {
            return Ok(());
        }
        let before = log.sizes();
        self.run_on_writer(log, CleanupTask::Expire(action))?;
        let after = log.sizes();
        let bytes = before.segment_bytes.saturating_sub(after.segment_bytes);
        self.gauges.cleanup.expired(action.start.0 - start.0, bytes);
        tracing::debug!(partition = %log.id(), start = %action.start, bytes, "old records expired");
        Ok(())
    }

    fn compact(&mut self, log: &Arc<PartitionLog>) -> Result<(), LogError> {
        let (_, end) = log.bounds();
        let began = self.clock.monotonic();
        log.update_tombstone_hold(began);
        log.expire_pins(began);
        if !self.retry_delays.may_try(log.id(), began) {
            return Ok(());
        }
        let rate = self.options.bytes_per_second_max;
        let limiter = RateLimiter::new(&*self.clock, &self.stop, rate);
        let mut host = CleanupCompactionHost { limiter, thread: self };
        let options = CompactionOptions { key_bytes_max: self.options.key_bytes_max };
        let Some(report) = compact(log, &options, self.time.now(), end, &mut host)? else {
            return Ok(());
        };
        self.retry_delays.remove(log.id());
        let took = self.clock.monotonic() - began;
        self.gauges.cleanup.compacted(&report, took);
        let (removed, written) = (report.records_removed, report.bytes_written);
        tracing::debug!(partition = %log.id(), removed, written, ?took, "compacted");
        Ok(())
    }

    /// Searches the batches that a start has found for gaps, unless the saved marks cover them. Until
    /// that is done, queries do not take offsets for counts of records.
    fn search_for_gaps(&self, log: &PartitionLog) -> Result<(), LogError> {
        let mut limiter =
            RateLimiter::new(&*self.clock, &self.stop, self.options.bytes_per_second_max);
        let mut bytes_read = 0;
        while bytes_read < GAP_SEARCH_BYTES_MAX
            && self.retry_delays.may_try(log.id(), self.clock.monotonic())
        {
            // A read can fail once because the segment is truncated meanwhile.
            let Some(bytes) = log.search_for_gaps().or_else(|_| log.search_for_gaps())? else {
                break;
            };
            bytes_read += bytes;
            self.expire_during_compaction();
            if !limiter.take(bytes) {
                break;
            }
        }
        Ok(())
    }

    /// `None` if no answer comes in time.
    fn check_tombstones(&self, partition: PartitionId, keys: Vec<Bytes>) -> Option<Vec<bool>> {
        let answer = self.tombstone_checks.ask(partition, keys)?;
        let deadline = self.clock.monotonic() + TombstoneCheck::TIMEOUT;
        while self.clock.monotonic() < deadline && !self.should_stop() {
            match answer.recv_timeout(STOP_CHECK_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => {}
                answered => return answered.ok(),
            }
        }
        None
    }

    /// Has the segment writer run a task, and waits for the outcome.
    fn run_on_writer(
        &self,
        log: &Arc<PartitionLog>,
        task: CleanupTask,
    ) -> Result<Option<ReplacementOutcome>, LogError> {
        let stopped = || match self.health.failure() {
            Some(cause) => LogError::Failed { cause },
            None => LogError::Closed,
        };
        let (reply, outcome) = oneshot::channel();
        let job = SegmentWriterJob::Cleanup(Arc::clone(log), task, reply);
        self.writer_jobs.send(job).map_err(|_| stopped())?;
        outcome.blocking_recv().map_err(|_| stopped())?
    }
}

/// Lets compaction change the files of a partition, at a limited rate.
struct CleanupCompactionHost<'a> {
    limiter: RateLimiter<'a>,
    thread: &'a CleanupThread,
}

impl CompactionHost for CleanupCompactionHost<'_> {
    fn may_continue(&mut self, bytes: u64) -> bool {
        self.thread.expire_during_compaction();
        self.limiter.take(bytes) && self.thread.health.failure().is_none()
    }

    fn find_values_elsewhere(&mut self, log: &PartitionLog, keys: Vec<Bytes>) -> Option<Vec<bool>> {
        let unchecked = &self.thread.unchecked_log;
        if unchecked.get() == Some(log.id().log) {
            return None;
        }
        let found = self.thread.check_tombstones(log.id(), keys);
        unchecked.set(found.is_none().then_some(log.id().log));
        found
    }

    fn replace(
        &mut self,
        log: &Arc<PartitionLog>,
        replacement: SegmentReplacement,
    ) -> Result<ReplacementOutcome, LogError> {
        let outcome = self.thread.run_on_writer(log, CleanupTask::Replace(replacement))?;
        Ok(outcome.unwrap_or(ReplacementOutcome::SourcesChanged))
    }

    fn save_first_dirty_offset(
        &mut self,
        log: &Arc<PartitionLog>,
        offset: Offset,
    ) -> Result<(), LogError> {
        self.thread.run_on_writer(log, CleanupTask::SaveFirstDirtyOffset(offset)).map(|_| ())
    }
}
