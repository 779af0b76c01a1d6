//! The progress of mirrors, from the reports of all Pyramids.

use crate::divergences::stored_stop;
use crate::mirror::{LedState, Mirror};
use crate::mirrors::Mirrors;
use crate::orders::{MirrorOrder, MirrorReport, PartitionReport};
use crate::partition::OpenTransaction;
use crate::promotion::PROMOTION_JOB;
use crate::source::{SourceMetadata, lock};
use futures::future::join_all;
use pyralog_api::{MirrorStatus, MirroredLogStatus, MirroredPartition};
use pyralog_directory::{LogEntry, MirrorStage, MirrorState};
use pyralog_model::{ApiError, ErrorCode, Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// After this time, a partition waits for an open transaction. It is the default timeout of Kafka's producers.
const TRANSACTION_MS_MAX: i64 = 60_000;
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

/// What one node does for a mirror.
#[derive(Debug)]
pub struct MirrorShare {
    /// The name of the mirror.
    pub name: String,
    /// The partitions that the node leads.
    pub partitions: Vec<MirroredPartition>,
    /// The bytes that it has fetched since its start.
    pub fetched_bytes: u64,
}

impl Mirrors {
    /// All mirrors, without their groups. The sources are not asked.
    pub async fn list(&self) -> Vec<MirrorStatus> {
        let mirrors = self.all();
        join_all(Vec::from_iter(mirrors.iter().map(|mirror| mirror.status(None)))).await
    }

    /// One mirror, with its groups.
    ///
    /// # Errors
    /// `mirror-not-found`.
    pub async fn status(&self, name: &str) -> Result<MirrorStatus, ApiError> {
        let mirror = self.mirror(name)?;
        if mirror.state() != MirrorState::Running {
            return Ok(mirror.status(None).await);
        }
        // The partitions report it if the source does not answer.
        let source = timeout(METADATA_TIMEOUT, mirror.metadata(Duration::ZERO)).await;
        let mut status = mirror.status(source.ok().and_then(Result::ok).as_deref()).await;
        mirror.add_groups(&mut status).await;
        Ok(status)
    }

    /// This node's share of each mirror.
    pub fn own_progress(&self) -> Vec<MirrorShare> {
        let progress = |mirror: &Mirror| {
            let partitions = mirror.own_report().partitions.into_iter().map(|it| it.status);
            MirrorShare {
                name: mirror.name.clone(),
                partitions: partitions.collect(),
                fetched_bytes: mirror.fetched_bytes.load(Ordering::Relaxed),
            }
        };
        self.all().iter().map(|mirror| progress(mirror)).collect()
    }

    /// What the status of the cluster must mention.
    pub async fn warnings(&self) -> Vec<String> {
        let warning = |status: MirrorStatus| {
            let count = |state| status.partitions.iter().filter(|it| it.state == state).count();
            let what = match (count("stopped"), count("waiting"), status.problems.first()) {
                (stopped @ 1.., ..) => format!("{stopped} of its partitions have stopped"),
                (_, waiting @ 1.., _) => format!("{waiting} of its partitions wait"),
                (.., Some(problem)) => problem.clone(),
                _ if status.state != "running" && !status.partitions.is_empty() => {
                    format!("it is {}", status.state)
                }
                _ => return None,
            };
            Some(format!("mirror {0}: {what}; see `pyralog mirror status {0}`", status.name))
        };
        self.list().await.into_iter().filter_map(warning).collect()
    }
}

impl Mirror {
    /// With the metadata of the source, the result includes the partitions that only the source has.
    pub(crate) async fn status(&self, source: Option<&SourceMetadata>) -> MirrorStatus {
        let MirrorReport { partitions: reports, problems, errors, .. } =
            self.ask_all(MirrorOrder::Report).await;
        let mut reports: BTreeMap<PartitionId, _> =
            reports.into_iter().map(|it| (it.id, it.status)).collect();
        let (directory, mut logs, mut partitions) = (self.node.directory(), Vec::new(), Vec::new());
        for (name, mirrored) in directory.mirrors().logs_of(&self.name) {
            let log = directory.log(name).filter(|_| mirrored.stage != MirrorStage::Deleted);
            let first = partitions.len();
            if let Some(log) = log.filter(|_| mirrored.stage.is_read_only()) {
                partitions.extend(
                    log.partition_ids().map(|id| {
                        reports.remove(&id).unwrap_or_else(|| self.without_leader(log, id))
                    }),
                );
                let topic = source.and_then(|source| source.topic(name.as_str()).ok());
                let added = log.partitions..topic.map_or(0, |topic| topic.partitions());
                partitions.extend(added.map(|number| MirroredPartition {
                    state: "checking".to_owned(),
                    ..self.named(log, PartitionId::new(log.number.0, number))
                }));
            }
            let state = match mirrored.stage {
                MirrorStage::Promoted { .. } => "promoted",
                MirrorStage::Deleted => "deleted",
                _ => "creating",
            };
            logs.push(summary(
                name.to_string(),
                state,
                log.map_or(0, |log| log.partitions),
                &partitions[first..],
            ));
        }
        let problems: BTreeSet<String> =
            problems.into_iter().chain(errors.into_iter().map(|it| it.message)).collect();
        let state = match self.state() {
            MirrorState::Running => "running",
            MirrorState::Paused => "paused",
            MirrorState::Deleted => "deleted",
        };
        MirrorStatus {
            name: self.name.clone(),
            state: state.to_owned(),
            source_cluster: self.entry.source_cluster.clone(),
            logs,
            partitions,
            groups: Vec::new(),
            problems: problems.into_iter().collect(),
        }
    }

    pub(crate) fn own_report(&self) -> MirrorReport {
        let (directory, is_running) = (self.node.directory(), self.state() == MirrorState::Running);
        let (states, mut partitions) = (lock(&self.partitions).clone(), Vec::new());
        for (log, mirrored) in self.logs(&directory).filter(|(_, log)| log.stage.is_read_only()) {
            for id in log.partition_ids() {
                let Ok(watermarks) = self.node.shen.records().watermarks(id) else { continue };
                let mut led = states.get(&id).cloned().unwrap_or_default();
                led.stop = led.stop.or_else(|| stored_stop(mirrored, id));
                let idle_state = match mirrored.stage {
                    MirrorStage::Promoting { .. } => Some("promoting"),
                    _ => (!is_running).then_some("paused"),
                };
                let status =
                    self.describe_partition(self.named(log, id), watermarks.high, &led, idle_state);
                partitions.push(PartitionReport {
                    id,
                    complete_ms: led.progress.whole_until_ms(),
                    status,
                });
            }
        }
        let problems = self.problems(|job| is_running || job == PROMOTION_JOB);
        MirrorReport { partitions, problems, ..MirrorReport::default() }
    }

    /// `idle_state` is the state of a partition that has no fetcher.
    fn describe_partition(
        &self,
        named: MirroredPartition,
        end: Offset,
        led: &LedState,
        idle_state: Option<&str>,
    ) -> MirroredPartition {
        let is_silent = led.current_until.is_some_and(|until| until < Instant::now());
        let silence = || {
            ApiError::new(
                ErrorCode::Timeout,
                "the source or the other replicas have not answered for some seconds",
            )
        };
        let obstacle = led
            .obstacle
            .clone()
            .or_else(|| is_silent.then(silence))
            .filter(|_| idle_state.is_none());
        let error = led.stop.clone().or(obstacle);
        let is_known = led.current_until.is_some() && error.is_none() && idle_state.is_none();
        let lag = led
            .progress
            .source_end
            .filter(|_| is_known)
            .map(|source| source.0.saturating_sub(end.0));
        let age_ms = led
            .progress
            .newest_ms
            .map(|newest| self.node.now_ms().saturating_sub(newest).max(0) as u64);
        let is_next = |open: &OpenTransaction| lag > Some(0) && open.first_offset <= end;
        let transaction = led.progress.open_transaction.filter(is_next);
        let is_old = |open: OpenTransaction| self.node.now_ms() - open.seen_ms > TRANSACTION_MS_MAX;
        let state = match (idle_state, lag) {
            (Some("promoting"), _) => "promoting",
            _ if led.stop.is_some() => "stopped",
            (Some(state), _) => state,
            _ if error.is_some() || transaction.is_some_and(is_old) => "waiting",
            (_, None) => "checking",
            (_, Some(0)) => "current",
            (_, Some(_)) => "copying",
        };
        let error = error.or_else(|| {
            let message = format!(
                "the source has an open transaction that begins at offset {}; later records are copied when it ends",
                transaction?.first_offset
            );
            Some(ApiError::new(ErrorCode::SourceActive, message))
        });
        // The machines know no names.
        let with_names = |error: &ApiError| {
            let message = error.message.replace("--log LOG", &format!("--log {}", named.log));
            ["resume", "promote"].iter().fold(message, |text, verb| {
                text.replace(
                    &format!("pyralog mirror {verb}"),
                    &format!("pyralog mirror {verb} {}", self.name),
                )
            })
        };
        MirroredPartition {
            node: Some(self.node.shen.view().node_name().to_owned()),
            state: state.to_owned(),
            end_offset: Some(end.0),
            source_start: led.progress.source_start.map(|it| it.0),
            source_end: led.progress.source_end.filter(|_| !led.has_diverged()).map(|it| it.0),
            lag,
            lag_ms: lag.and_then(|lag| if lag == 0 { Some(0) } else { age_ms }),
            error_code: error.as_ref().map(|it| it.code.to_string()),
            error: error.as_ref().map(with_names),
            ..named
        }
    }

    fn without_leader(&self, log: &LogEntry, id: PartitionId) -> MirroredPartition {
        MirroredPartition {
            state: "waiting".to_owned(),
            error_code: Some(ErrorCode::Unavailable.to_string()),
            error: Some("no leader of the partition has answered; see `pyralog status`".to_owned()),
            ..self.named(log, id)
        }
    }

    fn named(&self, log: &LogEntry, id: PartitionId) -> MirroredPartition {
        MirroredPartition {
            mirror: self.name.clone(),
            log: log.name.to_string(),
            partition: id.partition.0,
            ..Default::default()
        }
    }
}

/// `state` is that of a log without reports.
fn summary(
    name: String,
    state: &str,
    count: u32,
    partitions: &[MirroredPartition],
) -> MirroredLogStatus {
    let worst = MirroredPartition::STATES
        .into_iter()
        .find(|state| partitions.iter().any(|it| it.state == *state));
    let sum = |part: fn(&MirroredPartition) -> Option<u64>| {
        partitions
            .iter()
            .map(|it| part(it).map(u128::from))
            .sum::<Option<u128>>()
            .filter(|_| !partitions.is_empty())
    };
    let (lag, all) =
        (sum(|it| it.lag), sum(|it| Some(it.source_end?.saturating_sub(it.source_start?))));
    MirroredLogStatus {
        name,
        state: worst.unwrap_or(state).to_owned(),
        partitions: count,
        lag: lag.map(|lag| u64::try_from(lag).unwrap_or(u64::MAX)),
        lag_ms: partitions.iter().filter_map(|it| it.lag_ms).max().filter(|_| lag.is_some()),
        percent: lag
            .zip(all)
            .map(|(lag, all)| 100 - (100 * lag.min(all)).div_ceil(all.max(1)) as u8),
    }
}
