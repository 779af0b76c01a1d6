//! The steps of a promotion after the directory has marked its logs. Each can be repeated.

use super::{ends_of, sum_of};
use crate::committed::{UNKNOWN_EPOCH, covering};
use crate::local_tail::ends_with_client_records;
use crate::mirror::Mirror;
use crate::mirrors::Mirrors;
use crate::orders::{MirrorOrder, MirrorReport, SealedPartition};
use crate::source::OffsetKind;
use futures::future::join_all;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_directory::{
    Directory, FeatureLevel, LogEntry, MirrorStage, MirroredLog, MirroredLogChange,
};
use pyralog_model::{ApiError, ErrorCode, LogName, Offset, PartitionId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

pub(crate) const PROMOTION_JOB: &str = "promotion";
/// A forced promotion leaves this many offsets empty after the last known end of the source. So a reader whose stored
/// offset is past the copied records skips no new one.
const FORCED_GAP: u64 = pyralog_shen::GAP_OFFSETS_MIN;
/// A source cannot make the gap larger than this.
const KNOWN_LAG_MAX: u64 = 1 << 40;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct PromotionJob {
    mirrors: Arc<Mirrors>,
    directories: watch::Receiver<Arc<Directory>>,
}

impl PromotionJob {
    pub(crate) fn new(mirrors: Arc<Mirrors>) -> PromotionJob {
        PromotionJob { directories: mirrors.node.shen.view().watch_directory(), mirrors }
    }
}

impl PeriodicJob for PromotionJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        for mirror in self.mirrors.all() {
            let result =
                if mirror.node.is_maintainer() { mirror.finish_promotions().await } else { Ok(()) };
            mirror.set_problems(
                PROMOTION_JOB,
                Vec::from_iter(result.err().map(|error| format!("a promotion waits: {error}"))),
            );
        }
        Ok(())
    }

    fn pause(&self) -> JobPause {
        if has_promotions(&self.mirrors.node.directory()) {
            JobPause::Exactly(RETRY_PAUSE)
        } else {
            JobPause::UntilWoken
        }
    }

    async fn woken(&mut self) {
        let _ = self.directories.wait_for(|directory| has_promotions(directory)).await;
    }
}

fn has_promotions(directory: &Directory) -> bool {
    directory.mirrors().logs.values().any(is_promoting)
}

fn is_promoting(log: &MirroredLog) -> bool {
    matches!(log.stage, MirrorStage::Promoting { .. })
}

impl Mirror {
    async fn finish_promotions(&self) -> Result<(), ApiError> {
        let directory = self.node.directory();
        let logs: Vec<_> = self.logs(&directory).filter(|(_, log)| is_promoting(log)).collect();
        if logs.is_empty() {
            return Ok(());
        }
        let report = self.ask_all(MirrorOrder::Seal).await;
        let sealed: BTreeMap<_, _> = report.sealed.iter().map(|it| (it.id, it)).collect();
        let local_ends = |(log, mirrored): &(&LogEntry, &MirroredLog)| {
            let end_of =
                |id| sealed.get(&id).filter(|it| it.stage == mirrored.stage).map(|it| it.end);
            log.partition_ids().map(end_of).collect::<Option<Vec<Offset>>>()
        };
        let (confirmed, waiting): (Vec<_>, Vec<_>) =
            logs.into_iter().partition(|log| local_ends(log).is_some());
        let (forced, planned): (Vec<_>, Vec<_>) = confirmed.into_iter().partition(|(_, log)| {
            matches!(log.stage, MirrorStage::Promoting { is_forced: true, .. })
        });
        let change = |(log, it): &(&LogEntry, &MirroredLog), to| {
            (log.name.clone(), MirroredLogChange::Stage { from: it.stage, to })
        };
        let opened =
            forced.iter().map(|log| change(log, MirrorStage::Promoted { source_ends: None }));
        self.change_stages(opened.collect()).await?;
        if !planned.is_empty() {
            let ends = self
                .source_ends(&*self.metadata(Duration::ZERO).await?, &planned, OffsetKind::End)
                .await?;
            let decided = planned.iter().map(|log| {
                match local_ends(log) == Some(ends_of(&ends, &log.0.name).collect()) {
                    true => change(
                        log,
                        MirrorStage::Promoted { source_ends: Some(sum_of(&ends, &log.0.name)) },
                    ),
                    false => change(log, MirrorStage::Mirroring),
                }
            });
            self.change_stages(decided.collect()).await?;
        }
        waiting.first().map_or(Ok(()), |(log, _)| {
            let message = format!(
                "not all leaders of log '{}' have confirmed their ends; see `pyralog status`",
                log.name
            );
            report.check().and(Err(ApiError::new(ErrorCode::Unavailable, message)))
        })
    }

    /// Ends promotions. A log that opens first gets the time that separates its copied records from those of clients.
    async fn change_stages(
        &self,
        stages: Vec<(LogName, MirroredLogChange)>,
    ) -> Result<(), ApiError> {
        let opened = stages.iter().filter(|(_, change)| {
            matches!(change, MirroredLogChange::Stage { to: MirrorStage::Promoted { .. }, .. })
        });
        let (opened, mut changes) =
            (Vec::from_iter(opened.map(|(name, _)| name.clone())), Vec::new());
        let shen = &self.node.shen;
        if !opened.is_empty() && shen.admin().prefer_level(FeatureLevel::LOG_MARKS).await? {
            let time = MirroredLogChange::PromotedAt(
                shen.view().pharaoh().lane().time_after_ids_ms().await,
            );
            changes.extend(opened.into_iter().map(|name| (name, time.clone())));
        }
        changes.extend(stages);
        self.node.change_logs(&self.name, changes).await
    }

    /// Confirms the partitions that this node leads.
    pub(crate) async fn seal(&self) -> MirrorReport {
        let _one_at_a_time = self.sealing.lock().await;
        let (directory, mut seals) = (self.node.directory(), Vec::new());
        for (log, mirrored) in self.logs(&directory).filter(|(_, log)| is_promoting(log)) {
            let led = log.partition_ids().filter(|id| self.node.shen.view().leads(*id));
            seals.extend(led.map(|id| self.seal_partition(id, mirrored.stage)));
        }
        let mut report = MirrorReport::default();
        for sealed in join_all(seals).await {
            match sealed {
                Ok(sealed) => report.sealed.extend(sealed),
                Err(error) => report.errors = vec![error],
            }
        }
        report
    }

    /// `None` while an append is not decided.
    async fn seal_partition(
        &self,
        id: PartitionId,
        stage: MirrorStage,
    ) -> Result<Option<SealedPartition>, ApiError> {
        let records = self.node.shen.records();
        let leadership = records.leadership(id)?;
        let Some(mut end) = records.settled_end(&leadership)? else { return Ok(None) };
        let (has_gap, source_end) =
            self.change(id, |led| (led.has_promotion_gap, led.progress.source_end));
        if matches!(stage, MirrorStage::Promoting { is_forced: true, .. })
            && !has_gap
            && !ends_with_client_records(records, id, end).await
        {
            // A new leader appends a second gap, which does no harm.
            let gap =
                end..source_end.unwrap_or(end).clamp(end, end.plus(KNOWN_LAG_MAX)).plus(FORCED_GAP);
            end = gap.end;
            records.append_mirrored(&leadership, stage, covering(gap, UNKNOWN_EPOCH)?).await?;
            self.change(id, |led| led.has_promotion_gap = true);
        }
        records.confirm_leadership(id).await?;
        Ok(Some(SealedPartition { id, stage, end }))
    }
}
