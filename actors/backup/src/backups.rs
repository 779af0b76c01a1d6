//! The handle of the backups of a node, and the supervisor of its tasks.

use crate::catalog::CatalogJob;
use crate::connection::ConnectionJob;
use crate::key_renewal::KeyRenewalJob;
use crate::known_manifests::{KnownManifestsJob, UnknownManifests};
use crate::options::{TierOptions, UPLOAD_BUFFERS};
use crate::points::{PointCoordinator, PointHandles, participant_child};
use crate::restore::QueueStates;
use crate::restore::TakeOverJob;
use crate::workers::workers_child;
use pyralog_behaviour::{ChildSpec, PeriodicJob, SupervisorSpec};
use pyralog_bucket::{ClusterFolder, ColdReader, PartitionFolder};
use pyralog_directory::{Directory, DirectoryVersion, HistoryMatch};
use pyralog_env::{Clock, Entropy};
use pyralog_groups::Transactions;
use pyralog_log::ReplicaBatch;
use pyralog_model::{ApiError, ErrorCode, LogNumber, NodeNumber, PartitionId};
use pyralog_partition::{PartitionRegistry, StoreHandle};
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::{Shen, Tier};
use pyralog_tier::{ObjectBuilder, TierManifest};
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::Instant;

/// The partitions that load, commit or sweep at the same time. A node may lead ten thousand.
const CONCURRENT_PARTITIONS: usize = 32;
/// For how long the time of the bucket is calculated from the last answer.
const CLOCK_INTERVAL: Duration = Duration::from_secs(3_600);
/// The shortest time between two questions to the other nodes about their directories.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(1);
/// How long this node's copy of the directory may take to reach that of another writer.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of a Pyramid that backups use.
pub struct BackupArguments {
    /// The façade, with the [`Tier`] of these options.
    pub shen: Shen,
    /// The client of the Obelisks.
    pub pharaoh: Pharaoh,
    /// The coordinators, which know the outcome of each transaction.
    pub transactions: Transactions,
    /// The states of share groups.
    pub queues: QueueStates,
    /// The partitions and the store.
    pub registry: PartitionRegistry,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random bits for ids and names.
    pub entropy: Arc<dyn Entropy>,
    /// The settings.
    pub options: TierOptions,
}

/// The backups of a node that has a bucket. It outlives its tasks.
pub struct Backups {
    pub(crate) shen: Shen,
    pub(crate) tier: Tier,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) transactions: Transactions,
    pub(crate) queues: QueueStates,
    pub(crate) registry: PartitionRegistry,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) options: TierOptions,
    /// The bytes of the objects that are being built.
    pub(crate) upload_memory: Semaphore,
    pub(crate) partition_turns: Semaphore,
    pub(crate) unknown_manifests: watch::Sender<UnknownManifests>,
    /// Held while this node writes a catalog. It has the directory of the last search for manifests.
    pub(crate) catalog_turn: Mutex<Arc<Directory>>,
    /// The lost commits of groups that the catalog is known to have.
    pub(crate) saved_losses: Mutex<pyralog_directory::LostCommits>,
    /// The last deletions that this process has seen, in milliseconds since 1970.
    pub(crate) deletion_times: Mutex<Vec<(LogNumber, i64)>>,
    /// The bucket is that of this cluster, but has failed the first write.
    pub(crate) is_read_only: AtomicBool,
    pub(crate) points: PointHandles,
    /// The last time that the bucket has told, and when.
    bucket_time: Mutex<Option<(i64, Instant)>>,
    confirmations: Mutex<DirectoryConfirmations>,
}

#[derive(Default)]
struct DirectoryConfirmations {
    /// Each node's copy of the directory has at least this index.
    indexes: BTreeMap<NodeNumber, u64>,
    asked_at: Option<Instant>,
}

impl Backups {
    /// The handle. Nothing runs before its [`child`](Backups::child) has started.
    ///
    /// # Panics
    /// The façade has no tier.
    pub fn new(arguments: BackupArguments) -> Arc<Backups> {
        let BackupArguments {
            shen,
            pharaoh,
            transactions,
            queues,
            registry,
            clock,
            entropy,
            options,
        } = arguments;
        let backups = Arc::new(Backups {
            points: PointHandles::default(),
            tier: shen.view().tier().expect("the façade has a tier").clone(),
            upload_memory: Semaphore::new((UPLOAD_BUFFERS * options.object_bytes) as usize),
            partition_turns: Semaphore::new(CONCURRENT_PARTITIONS),
            unknown_manifests: watch::Sender::default(),
            catalog_turn: Mutex::default(),
            saved_losses: Mutex::default(),
            deletion_times: Mutex::default(),
            is_read_only: AtomicBool::new(false),
            bucket_time: Mutex::default(),
            confirmations: Mutex::default(),
            shen,
            pharaoh,
            transactions,
            queues,
            registry,
            clock,
            entropy,
            options,
        });
        backups.offer_point_services();
        backups.tier.set_log_points(Arc::<Backups>::downgrade(&backups));
        backups
    }

    /// The supervisor of the tasks.
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        let mut children = vec![
            self.job("connection", ConnectionJob::new),
            workers_child(self, "uploads", Backups::run_uploads),
            self.job("known-manifests", KnownManifestsJob),
            self.job("catalog", CatalogJob::new),
            self.task("deletion-times", Backups::run_deletion_times),
            participant_child(self),
            self.job("point-coordinator", PointCoordinator::new),
            self.task("cold-keys", Backups::run_cold_keys),
            workers_child(self, "restores", Backups::run_restores),
            self.job("restore-take-overs", TakeOverJob::new),
        ];
        if self.options.key_source.is_some() {
            children.push(self.job("key-renewal", KeyRenewalJob::new));
        }
        ChildSpec::supervisor("backup", move |_| SupervisorSpec::one_for_one(children.clone()))
    }

    fn job<J: PeriodicJob>(
        self: &Arc<Self>,
        name: &'static str,
        create: fn(Arc<Backups>) -> J,
    ) -> ChildSpec {
        ChildSpec::job(name, name, &(Arc::clone(self), create), |(backups, create)| async move {
            backups.shen.view().wait_until_joined().await;
            create(backups)
        })
    }

    fn task<F>(self: &Arc<Self>, name: &'static str, run: fn(Arc<Backups>) -> F) -> ChildSpec
    where
        F: Future<Output = Result<(), ActorProcessingErr>> + Send + 'static,
    {
        let backups = Arc::clone(self);
        ChildSpec::task(name, name, move |_| {
            let backups = Arc::clone(&backups);
            Ok(async move {
                backups.shen.view().wait_until_joined().await;
                run(backups).await
            })
        })
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        self.shen.view().directory()
    }

    /// The Pyramid that saves catalogs and takes restore points: the one with the lowest number that is up.
    pub(crate) fn maintainer(&self) -> NodeNumber {
        *self.shen.view().pyramids_up().first().expect("this node is up")
    }

    /// Adds batches to an object, on a thread of low priority.
    pub(crate) async fn push_all(
        &self,
        mut builder: ObjectBuilder,
        batches: Vec<ReplicaBatch>,
    ) -> ObjectBuilder {
        let compress = async move {
            batches.iter().for_each(|batch| builder.push(batch));
            builder
        };
        self.tier.bucket.in_background(compress).await
    }

    pub(crate) fn store(&self) -> Result<StoreHandle, ApiError> {
        self.registry.store().ok_or_else(|| ApiError::unavailable("the store"))
    }

    /// The folder of this cluster.
    pub(crate) fn folder(&self) -> ClusterFolder {
        self.tier.bucket.cluster(self.shen.view().cluster_id())
    }

    /// Checks that the last requests have gone to the cluster's bucket.
    pub(crate) async fn check_bucket(&self) -> Result<(), ApiError> {
        self.folder().check_id(self.tier.connection().await?).await
    }

    /// The newest manifest of a partition of this cluster.
    pub(crate) async fn load_manifest(&self, id: PartitionId) -> Result<TierManifest, ApiError> {
        let number_min = self.directory().known_manifest(id).map_or(0, |known| known.number);
        self.load_manifest_in(&self.folder().partition(id), number_min).await
    }

    /// The newest manifest in a folder. It must have at least the number `number_min`.
    pub(crate) async fn load_manifest_in(
        &self,
        folder: &PartitionFolder,
        number_min: u64,
    ) -> Result<TierManifest, ApiError> {
        self.tier.connection().await?;
        let manifest = folder.manifest(number_min).await;
        // A wrong bucket is the better explanation of a missing manifest.
        self.check_bucket().await.and(manifest)
    }

    pub(crate) fn reader(&self, folder: &PartitionFolder, manifest: TierManifest) -> ColdReader {
        ColdReader {
            cache: self.tier.cache.clone(),
            folder: folder.clone(),
            end: manifest.end,
            manifest: manifest.into(),
        }
    }

    /// What was replaced before this time of the bucket's clock may be deleted.
    pub(crate) async fn deletion_horizon_ms(&self) -> Result<i64, ApiError> {
        let mut known = self.bucket_time.lock().await;
        let (time_ms, at) = match known.filter(|(_, at)| at.elapsed() < CLOCK_INTERVAL) {
            Some(recent) => recent,
            None => *known
                .insert((self.folder().time_ms(self.shen.view().node()).await?, Instant::now())),
        };
        Ok(time_ms + at.elapsed().as_millis() as i64 - self.options.delete_delay.as_millis() as i64)
    }

    /// Checks that this node knows all that the writer of a manifest or a catalog knew. Returns false if the
    /// two directories have different histories.
    pub(crate) async fn follows_directory(
        &self,
        written: &DirectoryVersion,
    ) -> Result<bool, ApiError> {
        let _ = self.pharaoh.hub().wait_for_index(written.index, DIRECTORY_TIMEOUT).await;
        match self.directory().compare_history(written) {
            HistoryMatch::Same | HistoryMatch::Unknown => Ok(true),
            HistoryMatch::Diverged => Ok(false),
            HistoryMatch::Behind => {
                let current = self.shen.view().wait_for_current_directory(DIRECTORY_TIMEOUT).await;
                current.map_err(|error| {
                    let message = format!(
                        "this node's copy of the directory is older than the backup: {error}"
                    );
                    ApiError::new(ErrorCode::Unavailable, message)
                })?;
                Ok(self.directory().compare_history(written) == HistoryMatch::Same)
            }
        }
    }

    /// One of these nodes that is not known to have the directory up to this index.
    pub(crate) async fn node_without_index(
        &self,
        nodes: &[NodeNumber],
        index: u64,
    ) -> Option<NodeNumber> {
        let mut known = self.confirmations.lock().await;
        let lacking = |known: &DirectoryConfirmations| {
            nodes.iter().copied().find(|node| known.indexes.get(node) < Some(&index))
        };
        let was_asked = known.indexes.get(&self.shen.view().node()) >= Some(&index)
            && known.asked_at.is_some_and(|at| at.elapsed() < CONFIRMATION_INTERVAL);
        if lacking(&known).is_some() && !was_asked {
            let current = self.directory().last_index();
            let confirmed = self.shen.admin().pyramids_with_index(current).await;
            known.indexes.extend(confirmed.into_iter().map(|node| (node, current)));
            known.asked_at = Some(Instant::now());
        }
        lacking(&known)
    }
}

/// The error of a commit that another writer has overtaken.
pub(crate) fn overtaken() -> ApiError {
    ApiError::new(
        ErrorCode::Unavailable,
        "another node has changed the backup at the same time; trying again",
    )
}

/// Adds the next step to an error that reports damage.
pub(crate) fn with_remedy(error: ApiError, remedy: &str) -> ApiError {
    match error.code {
        ErrorCode::StorageCorrupt => ApiError::new(error.code, format!("{error}; {remedy}")),
        _ => error,
    }
}
