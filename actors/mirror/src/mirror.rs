//! What the actors of one mirror share on a node. Nothing of it is durable.

use crate::mirrors::MirrorNode;
use crate::partition::CopyProgress;
use crate::schema_ids::AdmittedIds;
use crate::source::{SourceClient, SourceMetadata, lock};
use pyralog_directory::{Directory, LogEntry, MirrorEntry, MirrorState, MirroredLog};
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) struct Mirror {
    pub(crate) name: String,
    /// Its `state` and `accepts_other_schemas` are outdated. The other fields never change.
    pub(crate) entry: MirrorEntry,
    pub(crate) node: Arc<MirrorNode>,
    pub(crate) source: SourceClient,
    /// The partitions that this node leads.
    pub(crate) partitions: Mutex<BTreeMap<PartitionId, LedState>>,
    /// By the name of the job that has them.
    problems: Mutex<BTreeMap<&'static str, Vec<String>>>,
    /// The last metadata, and when it was requested.
    metadata: Mutex<Option<(Arc<SourceMetadata>, Instant)>>,
    /// Makes the router ask the source for its leaders.
    pub(crate) leaders_changed: Notify,
    /// A new partition has begun after offset 0.
    pub(crate) starts_changed: Notify,
    pub(crate) partition_stopped: Notify,
    pub(crate) fetched_bytes: AtomicU64,
    /// The rate allows the next fetch at this time.
    next_fetch_at: Mutex<Instant>,
    /// Held while the ends are confirmed for a promotion.
    pub(crate) sealing: tokio::sync::Mutex<()>,
    /// Held while offsets of groups are copied, so that older ones replace no newer ones.
    pub(crate) copying_groups: tokio::sync::Mutex<()>,
    pub(crate) admitted_ids: tokio::sync::Mutex<AdmittedIds>,
}

/// A mirrored partition that this node leads.
#[derive(Debug, Clone, Default)]
pub(crate) struct LedState {
    pub(crate) progress: CopyProgress,
    /// Until then, the last answer of the source counts as current. `None` while the source is being checked.
    pub(crate) current_until: Option<Instant>,
    /// Why the last attempt has failed.
    pub(crate) obstacle: Option<ApiError>,
    /// Why there is no further attempt until an operator resumes the mirror.
    pub(crate) stop: Option<ApiError>,
    /// An operator has accepted a loss, and the machine does not know that yet. The partition need not have stopped,
    /// because it finds its gap again only some time after a `resume` or a restart.
    pub(crate) has_consent: bool,
    /// A forced promotion has appended its gap.
    pub(crate) has_promotion_gap: bool,
}

impl LedState {
    pub(crate) fn has_diverged(&self) -> bool {
        self.stop.as_ref().is_some_and(|cause| cause.code == ErrorCode::MirrorDiverged)
    }
}

impl Mirror {
    pub(crate) fn new(node: &Arc<MirrorNode>, name: &str, entry: &MirrorEntry) -> Mirror {
        Mirror {
            name: name.to_owned(),
            entry: entry.clone(),
            node: Arc::clone(node),
            source: node.source(name, Some(entry.source_cluster.clone())),
            partitions: Mutex::default(),
            problems: Mutex::default(),
            metadata: Mutex::default(),
            leaders_changed: Notify::new(),
            starts_changed: Notify::new(),
            partition_stopped: Notify::new(),
            fetched_bytes: AtomicU64::new(0),
            next_fetch_at: Mutex::new(Instant::now()),
            sealing: Default::default(),
            copying_groups: Default::default(),
            admitted_ids: Default::default(),
        }
    }

    pub(crate) fn state(&self) -> MirrorState {
        self.node
            .directory()
            .mirrors()
            .mirrors
            .get(&self.name)
            .map_or(MirrorState::Deleted, |entry| entry.state)
    }

    pub(crate) fn accepts_other_schemas(&self) -> bool {
        self.node
            .directory()
            .mirrors()
            .mirror(&self.name)
            .is_ok_and(|entry| entry.accepts_other_schemas)
    }

    /// Its logs that exist. After a deletion, a log of the same name belongs to a user.
    pub(crate) fn logs<'a>(
        &'a self,
        directory: &'a Directory,
    ) -> impl Iterator<Item = (&'a LogEntry, &'a MirroredLog)> {
        let claims = directory.mirrors().logs_of(&self.name);
        let kept = claims
            .filter(|(_, mirrored)| mirrored.stage != pyralog_directory::MirrorStage::Deleted);
        kept.filter_map(|(name, mirrored)| Some((directory.log(name)?, mirrored)))
    }

    /// Metadata that is no older than this.
    pub(crate) async fn metadata(
        &self,
        age_max: Duration,
    ) -> Result<Arc<SourceMetadata>, ApiError> {
        let (asked_at, known) = (Instant::now(), lock(&self.metadata).clone());
        if let Some((metadata, _)) = known.filter(|(_, at)| asked_at.duration_since(*at) < age_max)
        {
            return Ok(metadata);
        }
        let metadata = Arc::new(self.source.metadata().await?);
        *lock(&self.metadata) = Some((Arc::clone(&metadata), asked_at));
        Ok(metadata)
    }

    pub(crate) fn change<T>(&self, id: PartitionId, change: impl FnOnce(&mut LedState) -> T) -> T {
        change(lock(&self.partitions).entry(id).or_default())
    }

    pub(crate) fn set_obstacle(&self, id: PartitionId, obstacle: ApiError) {
        self.change(id, |led| (led.current_until, led.obstacle) = (None, Some(obstacle)));
    }

    /// A partition that has stopped keeps its first cause. After a gap that is accepted meanwhile, it tries again.
    pub(crate) fn stop(&self, id: PartitionId, cause: ApiError) {
        let is_new = self.change(id, |led| {
            (led.current_until, led.obstacle) = (None, None);
            if led.has_consent && cause.code == ErrorCode::MirrorGap {
                return false;
            }
            led.has_consent = false;
            (led.progress.accepts_missed_tombstones, led.progress.accepts_gap) = (false, false);
            let is_new = led.stop.is_none();
            led.stop.get_or_insert_with(|| cause.clone());
            is_new
        });
        if is_new {
            let partition = self.node.directory().partition_name(id);
            tracing::error!(mirror = self.name, partition, code = %cause.code, %cause, "a mirrored partition has stopped");
            self.partition_stopped.notify_one();
        }
    }

    /// Replaces the problems of a job, and logs the new ones.
    pub(crate) fn set_problems(&self, job: &'static str, problems: Vec<String>) {
        let earlier = lock(&self.problems).insert(job, problems.clone()).unwrap_or_default();
        for problem in problems.iter().filter(|problem| !earlier.contains(problem)) {
            tracing::warn!(mirror = self.name, problem, "a mirror has a problem");
        }
    }

    /// The problems of the jobs that `is_running` accepts.
    pub(crate) fn problems(&self, is_running: impl Fn(&str) -> bool) -> Vec<String> {
        lock(&self.problems)
            .iter()
            .filter(|(job, _)| is_running(job))
            .flat_map(|(_, all)| all.clone())
            .collect()
    }

    /// Counts fetched bytes. Returns when the rate allows the next fetch.
    pub(crate) fn pay(&self, bytes: usize) -> Instant {
        self.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let (now, mut next_at) = (Instant::now(), lock(&self.next_fetch_at));
        let Some(rate) = self.entry.rate.filter(|_| bytes > 0) else { return now };
        *next_at = now.max(*next_at) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        *next_at
    }
}
