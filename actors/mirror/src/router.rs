//! Gives each partition that this node leads to the fetcher of its leader at the source.

use crate::divergences::stored_stop;
use crate::fetcher::{Fetcher, Route, Routes};
use crate::mirror::Mirror;
use crate::partition::{RemovalRules, diverged};
use crate::source::{SourceMetadata, lock};
use crate::topic_settings::tombstone_ms;
use pyralog_behaviour::{ChildSpec, DynamicChildren, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_bugs::ClusterBug;
use pyralog_directory::{Directory, LogEntry, MirrorStage, MirroredLog};
use pyralog_model::{ApiError, Durability, ErrorCode, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

pub(crate) const METADATA_INTERVAL: Duration = Duration::from_secs(10);
/// The source is asked at most this often while a partition has no leader there.
const METADATA_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// When a node starts or fails, many partitions change together.
const SETTLE_TIME: Duration = Duration::from_millis(50);

pub(crate) struct RouterJob {
    mirror: Arc<Mirror>,
    fetchers: DynamicChildren,
    /// The partitions of each fetcher, by the address of its broker.
    routes: BTreeMap<String, watch::Sender<Arc<Routes>>>,
    leaders: watch::Receiver<u64>,
    directories: watch::Receiver<Arc<Directory>>,
    needs_metadata: bool,
}

impl RouterJob {
    pub(crate) fn new(mirror: Arc<Mirror>, fetchers: DynamicChildren) -> RouterJob {
        let shen = &mirror.node.shen;
        let (leaders, directories) =
            (shen.records().watch_leaders(), shen.view().watch_directory());
        RouterJob {
            mirror,
            fetchers,
            routes: BTreeMap::new(),
            leaders,
            directories,
            needs_metadata: true,
        }
    }

    /// `None` if the partition has stopped.
    fn route(
        &self,
        metadata: &SourceMetadata,
        (log, mirrored): (&LogEntry, &MirroredLog),
        id: PartitionId,
    ) -> Result<Option<(String, Route)>, ApiError> {
        if log.settings.durability != Durability::Fsync {
            let message = "a client has created this log without pyralog.durability=fsync; run \
                           `pyralog mirror resume --from-scratch --log LOG`";
            return Err(ApiError::new(ErrorCode::SettingInvalid, message));
        }
        if let Some(cause) = stored_stop(mirrored, id) {
            self.mirror.stop(id, cause);
            return Ok(None);
        }
        let topic = metadata.topic(log.name.as_str()).map_err(|error| {
            let remedy = "If it is deleted, keep this log with `pyralog mirror promote --accept-data-loss --log LOG`, or delete the log";
            ApiError::new(error.code, format!("{error}. {remedy}"))
        })?;
        if !topic.may_have_id(mirrored.topic_id) {
            self.mirror.stop(id, diverged("its topic was deleted and created again"));
            return Ok(None);
        }
        let (address, source) = metadata.leader_of(log.name.as_str(), id.partition.0)?;
        let rules = RemovalRules {
            source_tombstone_ms: tombstone_ms(&mirrored.settings),
            is_log_compacted: log.settings.cleanup.policy.compacts(),
            begins_at_zero: !mirrored.trimmed.contains(&id.partition.0),
        };
        Ok(Some((address.to_owned(), Route { source, rules })))
    }

    async fn assign(&mut self, mut wanted: BTreeMap<String, Routes>) -> JobResult {
        let ended = self.routes.extract_if(.., |address, _| !wanted.contains_key(address));
        let ended = ended.map(|(address, _)| fetcher_id(&address)).collect();
        for (address, sender) in &self.routes {
            let routes = Arc::new(wanted.remove(address).unwrap_or_default());
            sender.send_if_modified(|known| {
                **known != *routes && {
                    *known = routes;
                    true
                }
            });
        }
        let mut new = Vec::new();
        for (address, routes) in wanted {
            let (sender, routes) = watch::channel(Arc::new(routes));
            let context = (Arc::clone(&self.mirror), address.clone(), routes);
            new.push(ChildSpec::job(
                fetcher_id(&address),
                "mirror-fetcher",
                &context,
                |(mirror, address, routes)| ready(Fetcher::new(mirror, address, routes)),
            ));
            self.routes.insert(address, sender);
        }
        self.fetchers.replace(ended, new).await
    }
}

impl PeriodicJob for RouterJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let mirror = Arc::clone(&self.mirror);
        let (directory, view) = (mirror.node.directory(), mirror.node.shen.view());
        let led: Vec<_> = mirror
            .logs(&directory)
            .flat_map(|log| {
                log.0.partition_ids().filter(|id| view.leads(*id)).map(move |id| (log, id))
            })
            .collect();
        let ids: BTreeSet<PartitionId> = led.iter().map(|(_, id)| *id).collect();
        lock(&mirror.partitions).retain(|id, _| ids.contains(id));
        let is_copied = |log: &MirroredLog| {
            log.stage == MirrorStage::Mirroring || ClusterBug::MirrorIgnoresPromotion.is_planted()
        };
        let copied: Vec<_> = led.into_iter().filter(|((_, log), _)| is_copied(log)).collect();
        let age_max = if self.needs_metadata { METADATA_INTERVAL_MIN } else { METADATA_INTERVAL };
        self.needs_metadata = false;
        let mut wanted = BTreeMap::<String, Routes>::new();
        if !copied.is_empty() {
            // Without metadata, the fetchers keep their partitions.
            let metadata = mirror.metadata(age_max).await.inspect_err(|error| {
                self.needs_metadata = true;
                let is_routed =
                    |id| self.routes.values().any(|routes| routes.borrow().contains_key(id));
                copied
                    .iter()
                    .filter(|(_, id)| !is_routed(id))
                    .for_each(|(_, id)| mirror.set_obstacle(*id, error.clone()));
            })?;
            for (log, id) in copied {
                match self.route(&metadata, log, id) {
                    Ok(Some((address, route))) => {
                        _ = wanted.entry(address).or_default().insert(id, route)
                    }
                    Ok(None) => {}
                    Err(error) => {
                        mirror.set_obstacle(id, error);
                        self.needs_metadata = true;
                    }
                }
            }
        }
        self.assign(wanted).await
    }

    fn pause(&self) -> JobPause {
        JobPause::AtMost(if self.needs_metadata {
            METADATA_INTERVAL_MIN * 4
        } else {
            METADATA_INTERVAL
        })
    }

    async fn woken(&mut self) {
        tokio::select! {
            _ = self.leaders.changed() => {}
            _ = self.directories.changed() => {}
            () = self.mirror.leaders_changed.notified() => self.needs_metadata = true,
        }
        sleep(SETTLE_TIME).await;
    }
}

/// A source chooses its addresses, and a slash would end the name of an actor.
fn fetcher_id(address: &str) -> String {
    address.escape_default().to_string().replace('/', "\\x2f")
}
