//! Opens mirrored logs for clients (invariant PROMOTE).
//!
//! 1. A planned promotion checks that the source stands still, and that its records and offsets are copied.
//! 2. The directory marks the logs as promoting. From here on, a job of one Pyramid takes the steps, also after a kill.
//! 3. Each leader confirms its end. In a forced promotion, it appends a gap first.
//! 4. A planned promotion compares these ends with those of the source, and returns to mirroring if they differ.
//! 5. The directory opens the logs.

mod job;

pub(crate) use job::{PROMOTION_JOB, PromotionJob};

use crate::mirror::Mirror;
use crate::mirrors::Mirrors;
use crate::orders::MirrorOrder;
use crate::patterns::is_selected;
use crate::source::{OffsetKind, SourceMetadata, SourcePartitionId, source_unavailable};
use crate::topics::chosen_topics;
use pyralog_api::{MirrorStatus, PromoteMirrorRequest};
use pyralog_directory::{
    Directory, LogEntry, MirrorStage, MirrorState, MirroredLog, MirroredLogChange,
};
use pyralog_model::{ApiError, ErrorCode, LogName, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The ends of the source must not change for this time.
const QUIET_TIME: Duration = Duration::from_secs(5);
/// How long a request waits for the rest of the records, and then for the leaders.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type SourceEnds = BTreeMap<SourcePartitionId, Offset>;

/// Whether a topic has got records after its promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LateWrites {
    Found,
    Unknown,
}

impl Mirrors {
    /// Promotes logs, and returns when clients can write to them.
    ///
    /// # Errors
    /// After `timeout`, the promotion goes on. After any other error, the logs are still mirrored.
    pub async fn promote(
        &self,
        name: &str,
        request: PromoteMirrorRequest,
    ) -> Result<MirrorStatus, ApiError> {
        let (mirror, is_forced) = (self.mirror(name)?, request.accept_data_loss);
        mirror.check_selection(&request.logs)?;
        let directory = self.node.directory();
        let logs = mirror.logs(&directory).filter(|(log, it)| {
            it.stage.is_read_only() && is_selected(&request.logs, log.name.as_str())
        });
        let logs: Vec<_> = logs.collect();
        let is_new = |stage| {
            stage == MirrorStage::Mirroring
                || is_forced && matches!(stage, MirrorStage::Promoting { is_forced: false, .. })
        };
        let new: Vec<_> = logs.iter().copied().filter(|(_, log)| is_new(log.stage)).collect();
        if !is_forced
            && (!new.is_empty() || logs.is_empty() && mirror.logs(&directory).next().is_none())
        {
            mirror.prepare_promotion(&request.logs, &new).await?;
        }
        let to = MirrorStage::Promoting { is_forced, since_ms: self.node.now_ms() };
        let changes = new
            .iter()
            .map(|(log, it)| (log.name.clone(), MirroredLogChange::Stage { from: it.stage, to }));
        self.node.change_logs(name, changes.collect()).await?;
        mirror.wait_until_open(&logs).await?;
        Ok(mirror.status(None).await)
    }
}

impl Mirror {
    async fn prepare_promotion(
        &self,
        selection: &[String],
        logs: &[(&LogEntry, &MirroredLog)],
    ) -> Result<(), ApiError> {
        if self.state() != MirrorState::Running {
            let message = format!(
                "the mirror does not run; run `pyralog mirror resume {}` first, or add --accept-data-loss",
                self.name
            );
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        let with_remedy = |error: ApiError| match error.code {
            ErrorCode::SourceUnavailable => source_unavailable(format!(
                "{error}. If the source is gone, add --accept-data-loss"
            )),
            _ => error,
        };
        let metadata = self.metadata(Duration::ZERO).await.map_err(with_remedy)?;
        self.check_all_are_created(selection, &metadata)?;
        let ends = self.source_ends(&metadata, logs, OffsetKind::End).await.map_err(|error| {
            ApiError::new(
                error.code,
                format!("{error}. Nothing was promoted; --log promotes the other logs, and `pyralog mirror status {}` has the remedy for this one", self.name),
            )
        })?;
        sleep(QUIET_TIME).await;
        for (kind, cause) in [
            (OffsetKind::End, "got records within the last 5 s; stop its producers"),
            (OffsetKind::StableEnd, "has an open transaction; let it end"),
        ] {
            let later = self.source_ends(&metadata, logs, kind).await?;
            if let Some(((topic, number), _)) =
                ends.iter().find(|(id, end)| later.get(id) != Some(end))
            {
                return Err(ApiError::new(
                    ErrorCode::SourceActive,
                    format!("{topic}/{number} of the source {cause}, and promote again"),
                ));
            }
        }
        self.wait_until_copied(&ends).await?;
        self.ask_all(MirrorOrder::CopyGroups).await.check()
    }

    /// A topic without a log would be left behind unnoticed.
    fn check_all_are_created(
        &self,
        selection: &[String],
        metadata: &SourceMetadata,
    ) -> Result<(), ApiError> {
        let directory = self.node.directory();
        let is_missing = |name: &LogName| {
            let is_wanted = directory
                .mirrors()
                .logs
                .get(name)
                .is_none_or(|log| log.stage == MirrorStage::Mirroring);
            is_wanted && directory.log(name).is_none() && is_selected(selection, name.as_str())
        };
        match chosen_topics(&self.entry.logs, metadata, &directory)
            .into_iter()
            .find(|(name, _)| is_missing(name))
        {
            Some((name, _)) => Err(self.not_yet(&format!("topic '{name}' has no log yet"))),
            None => Ok(()),
        }
    }

    async fn wait_until_copied(&self, ends: &SourceEnds) -> Result<(), ApiError> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let reports = self.ask_all(MirrorOrder::Report).await.partitions.into_iter();
            let reports: BTreeMap<_, _> = reports
                .map(|it| ((it.status.log.clone(), it.status.partition), it.status))
                .collect();
            let mut obstacle = None;
            for (id @ (topic, number), end) in ends {
                let cause = match reports.get(id) {
                    Some(it) if it.state == "stopped" => {
                        let message = format!(
                            "{topic}/{number} has stopped: {}",
                            it.error.as_deref().unwrap_or_default()
                        );
                        return Err(ApiError::new(ErrorCode::RequestInvalid, message));
                    }
                    Some(it) if it.lag.is_some() && it.end_offset == Some(end.0) => continue,
                    Some(it) => format!(
                        "ends at offset {} of {end}, and is {}",
                        it.end_offset.unwrap_or(0),
                        it.state
                    ),
                    None => "has no leader here".to_owned(),
                };
                obstacle = Some(format!("{topic}/{number} {cause}"));
            }
            match obstacle {
                None => return Ok(()),
                Some(obstacle) if Instant::now() > deadline => return Err(self.not_yet(&obstacle)),
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn not_yet(&self, obstacle: &str) -> ApiError {
        let message = format!(
            "{obstacle}; promote again when `pyralog mirror status {}` shows no lag",
            self.name
        );
        ApiError::new(ErrorCode::Unavailable, message)
    }

    async fn wait_until_open(&self, logs: &[(&LogEntry, &MirroredLog)]) -> Result<(), ApiError> {
        let first_in = |directory: &Directory, is_stage: fn(MirrorStage) -> bool| {
            logs.iter()
                .find(|(log, _)| {
                    directory.mirrored_log(log.number).is_some_and(|it| is_stage(it.stage))
                })
                .map(|(log, _)| &log.name)
        };
        let mut directories = self.node.shen.view().watch_directory();
        let is_decided = directories.wait_for(|it| {
            first_in(it, |stage| matches!(stage, MirrorStage::Promoting { .. })).is_none()
        });
        if timeout(STEP_TIMEOUT, is_decided).await.is_err() {
            let message = format!(
                "the promotion has begun and goes on; `pyralog mirror status {}` says what it waits for",
                self.name
            );
            return Err(ApiError::new(ErrorCode::Timeout, message));
        }
        self.node.shen.admin().wait_until_pyramids_follow().await;
        first_in(&self.node.directory(), MirrorStage::is_read_only).map_or(Ok(()), |name| {
            let message = format!("log '{name}' is mirrored again, because its topic got further records or the mirror was resumed");
            Err(ApiError::new(ErrorCode::SourceActive, message))
        })
    }

    /// The ends of all partitions that the topics of these logs have.
    async fn source_ends(
        &self,
        metadata: &SourceMetadata,
        logs: &[(&LogEntry, &MirroredLog)],
        kind: OffsetKind,
    ) -> Result<SourceEnds, ApiError> {
        let mut ids = Vec::new();
        for (log, _) in logs {
            ids.extend(
                (0..metadata.topic(log.name.as_str())?.partitions())
                    .map(|number| (log.name.to_string(), number)),
            );
        }
        self.source.offsets(metadata, ids, kind).await
    }

    /// The logs whose topics have or may have changed since their planned promotion, among those that `is_watched` accepts.
    pub(crate) async fn written_after_promotion(
        &self,
        metadata: &SourceMetadata,
        directory: &Directory,
        is_watched: impl Fn(&LogEntry) -> bool,
    ) -> BTreeMap<LogName, LateWrites> {
        let (mut ids, mut promoted) = (Vec::new(), Vec::new());
        for (log, mirrored) in self.logs(directory) {
            if let MirrorStage::Promoted { source_ends: Some(sum) } = mirrored.stage
                && is_watched(log)
                && let Some(topic) = metadata.topics.get(log.name.as_str())
            {
                ids.extend((0..topic.partitions()).map(|number| (log.name.to_string(), number)));
                promoted.push((&log.name, sum));
            }
        }
        let (mut ends, mut silent) = (SourceEnds::new(), BTreeSet::new());
        for (id, end) in self.source.each_offset(metadata, ids, OffsetKind::End).await {
            match end {
                Ok(end) => _ = ends.insert(id, end),
                Err(_) => _ = silent.insert(id.0),
            }
        }
        let changed =
            promoted.into_iter().filter_map(|(name, sum)| match silent.contains(name.as_str()) {
                true => Some((name.clone(), LateWrites::Unknown)),
                false => (sum_of(&ends, name) != sum).then(|| (name.clone(), LateWrites::Found)),
            });
        changed.collect()
    }

    /// A warning for each topic that got records after its promotion. Pyralog cannot fence the source.
    pub(crate) async fn late_records(&self, metadata: &SourceMetadata) -> Vec<String> {
        let directory = self.node.directory();
        let late = self.written_after_promotion(metadata, &directory, |_| true).await;
        // A forced promotion has stored no end of the source.
        let forced = self.logs(&directory).filter(|(log, mirrored)| {
            matches!(mirrored.stage, MirrorStage::Promoted { source_ends: None })
                && metadata.topics.contains_key(log.name.as_str())
        });
        let forced = forced.map(|(log, _)| {
            format!(
                "the source still has topic '{}', whose promotion was forced; move its producers, and find the \
                 records that were not copied with `pyralog mirror verify`",
                log.name
            )
        });
        let warning = |(name, writes)| match writes {
            LateWrites::Found => format!(
                "topic '{name}' got records after its promotion, which are not copied; move its producers, and send them again"
            ),
            LateWrites::Unknown => format!(
                "topic '{name}' does not answer, so records after its promotion would not be noticed"
            ),
        };
        late.into_iter().map(warning).chain(forced).collect()
    }
}

fn ends_of<'a>(ends: &'a SourceEnds, name: &LogName) -> impl Iterator<Item = Offset> + use<'a> {
    ends.range((name.to_string(), 0)..=(name.to_string(), u32::MAX)).map(|(_, end)| *end)
}

fn sum_of(ends: &SourceEnds, name: &LogName) -> u64 {
    ends_of(ends, name).fold(0, |sum, end| sum.wrapping_add(end.0))
}
