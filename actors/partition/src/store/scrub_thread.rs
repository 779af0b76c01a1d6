//! The thread that verifies sealed segments, slowly and at the lowest priority.
//!
//! A pass reads every sealed segment once, and continues after a restart. Passes start
//! `scrub_interval` apart. Damage is counted, logged and added to the findings of the store. Reads
//! of a damaged batch fail, and everything else is served.

use super::findings::DamageFindings;
use super::metrics::StoreGauges;
use super::write_watch;
use pyralog_env::{Clock, MonotonicTime};
use pyralog_log::{PartitionLog, ScrubReport, Scrubber};
use pyralog_model::{Finding, PartitionId, Severity};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, RwLock};
use std::time::Duration;
use tokio::sync::oneshot;

/// The longest wait for the first pass after a start. A node that restarts every day is scrubbed,
/// too.
const FIRST_PASS_DELAY_MAX: Duration = Duration::from_secs(600);
/// A step reads as many bytes as the rate allows in this time.
const STEP_INTERVAL: Duration = Duration::from_millis(200);
/// Further findings of a pass are only counted.
const FINDINGS_LOGGED_MAX: usize = 100;

/// The bounds of a rate that is not configured. The upper one reads 95 TB in the default interval.
const BYTES_PER_SECOND_MIN: u64 = 10_000_000;
const BYTES_PER_SECOND_MAX: u64 = 200_000_000;
/// The part of the interval that such a pass takes. The rest allows for restarts and new segments.
const PASS_SHARE: f64 = 0.8;

type Reply = oneshot::Sender<ScrubReport>;

/// A job of the scrub thread.
pub(crate) enum ScrubJob {
    /// Start a pass now, and report its findings.
    RunPass(Reply),
    Stop,
}

pub(crate) struct ScrubThread {
    pub(crate) scrubber: Scrubber,
    pub(crate) partitions: Arc<RwLock<BTreeMap<PartitionId, Arc<PartitionLog>>>>,
    pub(crate) queue: Receiver<ScrubJob>,
    pub(crate) gauges: Arc<StoreGauges>,
    pub(crate) findings: DamageFindings,
    pub(crate) clock: Arc<dyn Clock>,
    /// The time between the starts of two passes. Zero: only requested passes run.
    pub(crate) interval: Duration,
    /// `None` if the rate follows from the stored bytes.
    pub(crate) bytes_per_second: Option<u64>,
}

/// The thread was told to end.
struct Stopped;

impl ScrubThread {
    pub(crate) fn run(mut self) {
        write_watch::ignore_this_thread();
        let mut due = self.clock.monotonic() + self.interval.min(FIRST_PASS_DELAY_MAX);
        let mut waiting = Vec::new();
        loop {
            if waiting.is_empty() && self.wait_until_due(due, &mut waiting).is_err() {
                return;
            }
            due = self.clock.monotonic() + self.interval;
            let replies = std::mem::take(&mut waiting);
            if !replies.is_empty() {
                self.scrubber.rewind();
            }
            let Ok(report) = self.run_pass(&mut waiting) else { return };
            for reply in replies {
                let _ = reply.send(report.clone());
            }
        }
    }

    fn wait_until_due(&self, due: MonotonicTime, waiting: &mut Vec<Reply>) -> Result<(), Stopped> {
        let time = match self.interval.is_zero() {
            true => Duration::MAX,
            false => due.since(self.clock.monotonic()),
        };
        self.wait(time, waiting)
    }

    /// Waits for `time`, or until a pass is requested.
    fn wait(&self, time: Duration, waiting: &mut Vec<Reply>) -> Result<(), Stopped> {
        match self.queue.recv_timeout(time) {
            Ok(ScrubJob::RunPass(reply)) => {
                waiting.push(reply);
                Ok(())
            }
            Err(RecvTimeoutError::Timeout) => Ok(()),
            Ok(ScrubJob::Stop) | Err(RecvTimeoutError::Disconnected) => Err(Stopped),
        }
    }

    /// Reads every sealed segment once. Requests that arrive meanwhile get the next pass.
    fn run_pass(&mut self, waiting: &mut Vec<Reply>) -> Result<ScrubReport, Stopped> {
        let rate = self.bytes_per_second.unwrap_or_else(|| self.derived_rate()).max(1);
        let step_bytes = (rate as f64 * STEP_INTERVAL.as_secs_f64()) as u64;
        let mut pass = ScrubReport::default();
        while !pass.is_pass_complete {
            let partitions = self.partitions.read().expect("no one panics holding this").clone();
            let began = self.clock.monotonic();
            let step = self.scrubber.step(&partitions, step_bytes.max(1));
            self.gauges.scrubbed(&step);
            for finding in &step.findings {
                if finding.severity == Severity::Damage {
                    let Finding { path, what, .. } = finding;
                    let cause = format!("the scrub found damage in {}: {what}", path.display());
                    partitions.values().for_each(|log| self.findings.add(log, path, &cause));
                }
                if pass.findings.len() < FINDINGS_LOGGED_MAX {
                    log_finding(finding);
                    pass.findings.push(finding.clone());
                }
            }
            pass.bytes += step.bytes;
            pass.segments += step.segments;
            pass.is_pass_complete = step.is_pass_complete;
            if !step.is_pass_complete {
                let time = Duration::from_secs_f64(step.bytes as f64 / rate as f64);
                self.wait(time.saturating_sub(self.clock.monotonic().since(began)), waiting)?;
            }
        }
        let ScrubReport { bytes, segments, .. } = pass;
        tracing::info!(bytes, segments, findings = pass.findings.len(), "scrubbed all segments");
        Ok(pass)
    }

    fn derived_rate(&self) -> u64 {
        let partitions = self.partitions.read().expect("no one panics holding this").clone();
        rate_for(partitions.values().map(|log| log.sizes().segment_bytes).sum(), self.interval)
    }
}

/// The bytes per second with which a pass ends before the next one is due.
fn rate_for(stored_bytes: u64, interval: Duration) -> u64 {
    if interval.is_zero() {
        return BYTES_PER_SECOND_MIN;
    }
    let rate = stored_bytes as f64 / (interval.as_secs_f64() * PASS_SHARE);
    (rate as u64).clamp(BYTES_PER_SECOND_MIN, BYTES_PER_SECOND_MAX)
}

fn log_finding(finding: &Finding) {
    let Finding { severity, path, position, what, advice } = finding;
    let (path, position) = (path.display(), position.unwrap_or_default());
    tracing::warn!(%severity, %path, position, what, advice, "the scrub found something");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_lets_a_large_node_finish_within_the_interval() {
        let (week, stored) = (Duration::from_secs(7 * 24 * 3_600), 20_000_000_000_000);
        assert!((5..7).contains(&(stored / rate_for(stored, week) / (24 * 3_600))));
        assert_eq!(rate_for(1 << 30, week), BYTES_PER_SECOND_MIN);
        assert_eq!(rate_for(stored, Duration::from_secs(1)), BYTES_PER_SECOND_MAX);
        assert_eq!(rate_for(stored, Duration::ZERO), BYTES_PER_SECOND_MIN);
    }
}
