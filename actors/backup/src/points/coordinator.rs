//! Leads the attempts, while this node is the maintainer of the bucket.
//!
//! It needs no lease. A coordinator chooses the number of its point before the hold, and each number can be
//! stored only once. So a point with a higher number has a later instant.

use super::assembly::{check_leaders, decide_transactions, outline};
use super::held_partition::DELETED_RECORDS;
use super::participant::HOLD_MAX;
use super::protocol::{AttemptRequest, AttemptResponse, AttemptStep, UploadedPartition};
use super::{PointProgress, unavailable};
use crate::backoff::{AWAITED_PAUSE_MAX, next_pause};
use crate::backups::{Backups, overtaken};
use futures::future::{join_all, try_join_all};
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_bucket::with_retries;
use pyralog_bugs::ClusterBug;
use pyralog_model::{ApiError, ErrorCode, NodeNumber, PartitionId};
use pyralog_partition::DeletionDelay;
use pyralog_tier::RestorePoint;
use ractor::ActorProcessingErr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The limit of a hold. It doubles after each hold that has expired, because nodes may be far apart.
const HOLD_MIN: Duration = Duration::from_millis(100);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// A point that is late by this time, and by `tier_interval`, counts as an error of the node.
const LATENESS_MIN: Duration = Duration::from_secs(60);
const TASK: &str = "restore points";

pub(crate) struct PointCoordinator {
    backups: Arc<Backups>,
    /// True from the request for a point until a round has succeeded.
    is_wanted: bool,
    /// When the next point is due. `None` until this node is the maintainer and knows the last point.
    due_at: Option<Instant>,
    hold_limit: Duration,
    /// Deletions may end only one attempt for each point.
    deletions: DeletionDelay,
    attempt: u64,
    /// True if this attempt has begun its uploads.
    has_uploaded: bool,
    /// The nodes that lead partitions in this attempt.
    participants: Vec<NodeNumber>,
}

impl PeriodicJob for PointCoordinator {
    async fn run(&mut self, vitals: &Vitals) -> JobResult {
        Box::pin(self.step(self.is_wanted, vitals)).await?;
        self.is_wanted = false;
        Ok(())
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(self.backups.options.tick())
    }

    fn pause_after_error(&self, error: &ActorProcessingErr, last: Duration) -> JobPause {
        let code = error.downcast_ref::<ApiError>().map(|it| it.code);
        let max = match self.has_uploaded {
            // The status shows the error until the next attempt, also if the bucket has returned.
            true if code == Some(ErrorCode::TierUnavailable) => self.backups.options.backoff_max(),
            // Such an attempt has cost an upload of each busy partition.
            true => self.backups.options.point_interval(),
            false => AWAITED_PAUSE_MAX.min(self.backups.options.backoff_max()),
        };
        JobPause::AtMost(next_pause(last, max))
    }

    async fn woken(&mut self) {
        self.backups.points.wanted.notified().await;
        self.is_wanted = true;
    }
}

impl PointCoordinator {
    pub(crate) fn new(backups: Arc<Backups>) -> PointCoordinator {
        PointCoordinator {
            backups,
            is_wanted: false,
            due_at: None,
            hold_limit: HOLD_MIN,
            deletions: DeletionDelay::ThenDelete,
            attempt: 0,
            has_uploaded: false,
            participants: Vec::new(),
        }
    }

    async fn step(&mut self, is_wanted: bool, vitals: &Vitals) -> Result<(), ApiError> {
        let (backups, began) = (Arc::clone(&self.backups), Instant::now());
        if backups.maintainer() != backups.shen.view().node() {
            self.due_at = None;
            backups.points.progress.send_replace(PointProgress::default());
            backups.tier.set_point_time(None);
            self.report(None);
            return Ok(());
        } else if backups.directory().restoring_from().is_some() {
            self.due_at = Some(began);
            return Ok(());
        } else if !is_wanted && self.due_at.is_some_and(|at| began < at) {
            return Ok(());
        }
        self.has_uploaded = false;
        let result = self.take_if_due(is_wanted, vitals).await;
        self.report(result.clone().err());
        self.deletions = match &result {
            Ok(()) => DeletionDelay::ThenDelete,
            Err(error) if error.message.ends_with(DELETED_RECORDS) => DeletionDelay::ThenRefuse,
            Err(_) => self.deletions,
        };
        if let Err(error) = &result {
            tracing::debug!(%error, "an attempt at a restore point has failed");
            // A node that misses this ends the attempt by itself.
            let _ = self.ask_all(AttemptStep::Abandon).await;
        }
        self.participants.clear();
        backups
            .points
            .progress
            .send_modify(|it| (it.tried_at, it.is_uploading) = (Some(began), false));
        result
    }

    async fn take_if_due(&mut self, is_wanted: bool, vitals: &Vitals) -> Result<(), ApiError> {
        let backups = Arc::clone(&self.backups);
        backups.tier.connection().await?;
        let (points, interval) = (backups.folder().points(), backups.options.point_interval());
        let (last, highest) = points.newest_readable().await?;
        let (began, last_ms) = (Instant::now(), last.as_ref().map(|it| it.time_ms));
        backups.points.progress.send_modify(|it| it.time_ms = last_ms);
        if self.due_at.is_none() {
            let age_ms = last_ms.map_or(0, |ms| backups.clock.wall().0.saturating_sub(ms).max(0));
            let age = Duration::from_millis(age_ms as u64);
            self.due_at = Some(began + interval.saturating_sub(age));
            backups.tier.set_point_time(began.checked_sub(age));
            if !is_wanted {
                return Ok(());
            }
        }
        let mut point = self.take(vitals).await?;
        if !last.is_some_and(|last| last.number == highest && last.has_state_of(&point)) {
            point.number = highest + 1;
            // The counters of the catalog must cover the values in the records.
            if !ClusterBug::PointSavesNoCatalog.is_planted() {
                with_retries(|| backups.save_catalog()).await?;
            }
            with_retries(|| backups.check_bucket()).await?;
            points.commit(&point).await?.then_some(()).ok_or_else(overtaken)?;
            vitals.set_detail("point", point.number.to_string());
            backups.points.progress.send_modify(|it| it.time_ms = Some(point.time_ms));
        }
        backups.points.progress.send_modify(|it| it.complete_at = Some(began));
        backups.tier.set_point_time(Some(began));
        self.due_at = Some(began + interval);
        Ok(())
    }

    /// Returns a point without a number, whose records are in the bucket.
    async fn take(&mut self, vitals: &Vitals) -> Result<RestorePoint, ApiError> {
        // Without an Obelisk, the hold would be in vain.
        let earlier = self.current_outline().await?;
        let led = self.prepare(&earlier).await?;
        self.check_no_missed_recovery()?;
        let time_ms = self.hold_and_release(vitals).await?;
        self.has_uploaded = true;
        let outline = self.current_outline().await?;
        check_leaders(&outline, &led)?;
        if outline.mirrors != earlier.mirrors {
            // The ends may be from before or after a promotion.
            return Err(unavailable("a mirror has changed"));
        }
        self.check_no_missed_recovery()?;
        let uploads: Vec<_> = self.participants.iter().map(|node| self.collect(*node)).collect();
        let partitions = decide_transactions(try_join_all(uploads).await?.concat());
        Ok(RestorePoint { time_ms, partitions, ..outline })
    }

    /// The point would have offsets of groups that skip new records.
    fn check_no_missed_recovery(&self) -> Result<(), ApiError> {
        let directory = self.backups.directory();
        let Some(number) = directory.missed_recoveries().values().flatten().next() else {
            return Ok(());
        };
        Err(unavailable(format!("partition {number} of __groups has not yet applied a recovery")))
    }

    async fn current_outline(&self) -> Result<RestorePoint, ApiError> {
        self.backups.shen.view().wait_for_current_directory(ANSWER_TIMEOUT).await?;
        let directory = self.backups.directory();
        match directory.restoring_from() {
            Some(_) => Err(unavailable("the cluster is being restored")),
            None => Ok(outline(&directory)),
        }
    }

    /// Finds the participants, and returns their partitions. A node that leads none need not answer.
    async fn prepare(&mut self, outline: &RestorePoint) -> Result<Vec<PartitionId>, ApiError> {
        self.attempt = self.backups.entropy.next_u64();
        let (nodes, mut led, mut failure) =
            (self.backups.shen.view().pyramids_up(), Vec::new(), None);
        let calls: Vec<_> =
            nodes.iter().map(|node| self.ask(*node, AttemptStep::Prepare)).collect();
        for (response, node) in join_all(calls).await.into_iter().zip(nodes) {
            match response {
                Ok(AttemptResponse::Prepared(ids)) if !ids.is_empty() => {
                    self.participants.push(node);
                    led.extend(ids);
                }
                other => failure = failure.or(other.err()),
            }
        }
        check_leaders(outline, &led).map_err(|error| failure.unwrap_or(error))?;
        Ok(led)
    }

    /// Returns the time of the instant.
    async fn hold_and_release(&mut self, vitals: &Vitals) -> Result<i64, ApiError> {
        let began = Instant::now();
        let held = self
            .ask_all(AttemptStep::Hold { limit: self.hold_limit, deletions: self.deletions })
            .await?;
        let time_ms = self.backups.clock.wall().0;
        let needs_decisions = held
            .iter()
            .any(|it| matches!(it, AttemptResponse::Held { has_open_transactions: true }));
        let released = self.ask_all(AttemptStep::Release { needs_decisions }).await?;
        vitals.set_detail("hold_us", began.elapsed().as_micros().to_string());
        let limit = std::mem::replace(&mut self.hold_limit, HOLD_MIN);
        if released.iter().all(|it| matches!(it, AttemptResponse::Released)) {
            return Ok(time_ms);
        }
        self.hold_limit = HOLD_MAX.min(limit * 2);
        Err(unavailable(format!(
            "the Pyramids have not all answered within {} ms",
            limit.as_millis()
        )))
    }

    async fn collect(&self, node: NodeNumber) -> Result<Vec<UploadedPartition>, ApiError> {
        loop {
            match self.ask(node, AttemptStep::Collect).await? {
                AttemptResponse::Uploaded(partitions) => return Ok(partitions),
                AttemptResponse::Waiting(obstacle) => {
                    self.backups.points.progress.send_modify(|it| it.is_uploading = true);
                    self.report(Some(obstacle));
                }
                _ => return Err(unavailable("the attempt has ended")),
            }
        }
    }

    async fn ask_all(&self, step: AttemptStep) -> Result<Vec<AttemptResponse>, ApiError> {
        let calls: Vec<_> = self.participants.iter().map(|node| self.ask(*node, step)).collect();
        join_all(calls).await.into_iter().collect()
    }

    async fn ask(&self, node: NodeNumber, step: AttemptStep) -> Result<AttemptResponse, ApiError> {
        let (backups, request) = (&self.backups, AttemptRequest { attempt: self.attempt, step });
        let response = async {
            match node == backups.shen.view().node() {
                true => backups.answer_attempt(request).await,
                false => backups.shen.ask(node, request).await.flatten(),
            }
        };
        timeout(ANSWER_TIMEOUT, response).await.map_err(|_| backups.no_answer(node))?
    }

    fn report(&self, obstacle: Option<ApiError>) {
        let lateness = self.due_at.map(|at| at.elapsed()).unwrap_or_default();
        let result = match &obstacle {
            Some(cause) if lateness > LATENESS_MIN.max(self.backups.options.interval) => {
                let message = format!(
                    "the next restore point is {} min late: {cause}",
                    lateness.as_secs() / 60
                );
                Err(ApiError::new(cause.code, message))
            }
            _ => Ok(()),
        };
        self.backups.tier.set_task_result(TASK, &result);
        self.backups.points.progress.send_modify(|it| it.obstacle = obstacle);
    }
}
