//! The handle of the registry on a Pyramid, and its subtree.

use crate::jobs::{BackupJob, FollowerJob};
use crate::orders::{INTERRUPTED, QueuedOrder};
use crate::restores::UNCONFIRMED_RESTORE;
use crate::session::RegistrySession;
use crate::writer::WriterJob;
use pyralog_access::Caller;
use pyralog_behaviour::{ChildSpec, SupervisorSpec};
use pyralog_bugs::ClusterBug;
use pyralog_env::Clock;
use pyralog_model::{RegistryOwner, SCHEMAS_LOG};
use pyralog_schemas::{REGISTRY_BYTES_MAX, RegistryCode, RegistryError, RegistryState};
use pyralog_shen::Shen;
use std::future::ready;
use std::sync::Arc;
use tokio::sync::{Mutex, Notify, Semaphore, mpsc};

/// Further changes wait for room. Each can have 1 MiB.
const QUEUED_ORDERS_MAX: usize = 64;
/// The most requests that parse schemas at once, beside the writer.
const PARSERS_MAX: usize = 2;
const WARNING_PERCENT: usize = 80;

/// Serves the requests of one node. It outlives its actors.
pub struct Registry {
    pub(crate) shen: Shen,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) orders: mpsc::Sender<QueuedOrder>,
    /// The writer holds the lock while it runs.
    pub(crate) queue: Arc<Mutex<mpsc::Receiver<QueuedOrder>>>,
    pub(crate) appended: Notify,
    parsers: Arc<Semaphore>,
}

impl Registry {
    /// Also takes the changes of other Pyramids from now on.
    pub fn new(shen: Shen, clock: Arc<dyn Clock>) -> Arc<Registry> {
        let (orders, queue) = mpsc::channel(QUEUED_ORDERS_MAX);
        let (queue, parsers) = (Arc::new(Mutex::new(queue)), Arc::new(Semaphore::new(PARSERS_MAX)));
        let registry =
            Arc::new(Registry { shen, clock, orders, queue, appended: Notify::new(), parsers });
        registry.offer_orders();
        registry
    }

    /// The supervisor of its actors.
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        let children = vec![
            ChildSpec::job("writer", "registry-writer", self, WriterJob::new),
            ChildSpec::job("follower", "registry-follower", self, FollowerJob::new),
            ChildSpec::job("backup", "registry-backup", self, |it| ready(BackupJob::new(it))),
        ];
        ChildSpec::supervisor("registry", move |_| SupervisorSpec::one_for_one(children.clone()))
    }

    /// The API for one caller.
    pub fn for_caller(self: &Arc<Self>, caller: Caller) -> RegistrySession {
        RegistrySession { registry: Arc::clone(self), caller }
    }

    /// What the status of the cluster must mention.
    pub async fn warning(&self) -> Option<String> {
        let state = self.known();
        let percent = state.bytes() * 100 / REGISTRY_BYTES_MAX;
        let refusal = |cause: &str| Some(format!("the schema registry takes no changes: {cause}"));
        match self.owner()? {
            RegistryOwner::Nobody => refusal(INTERRUPTED),
            RegistryOwner::Pyralog if self.awaits_confirmation(&state) => {
                // This node may not have read the confirmation yet.
                let state = self.current().await.ok()?;
                refusal(UNCONFIRMED_RESTORE).filter(|_| self.awaits_confirmation(&state))
            }
            _ => (percent >= WARNING_PERCENT).then(|| {
                format!(
                    "the schemas take {percent} % of their {} MiB, and deletions free nothing",
                    REGISTRY_BYTES_MAX >> 20
                )
            }),
        }
    }

    /// `None` if there is no log.
    pub(crate) fn owner(&self) -> Option<RegistryOwner> {
        self.shen.view().log(SCHEMAS_LOG).map(|log| log.settings.registry_owner())
    }

    /// The state with all changes that were acknowledged before the call.
    pub(crate) async fn current(&self) -> Result<Arc<RegistryState>, RegistryError> {
        match self.shen.schemas().current().await {
            Err(_) if ClusterBug::RegistryAnswersWhileStale.is_planted() => Ok(self.known()),
            current => current.map_err(|error| {
                RegistryCode::Unavailable.error(format!("the registry is not available: {error}"))
            }),
        }
    }

    pub(crate) fn known(&self) -> Arc<RegistryState> {
        self.shen.schemas().known().state()
    }

    /// Runs work that parses schemas, away from the threads of the listeners.
    pub(crate) async fn parse<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let permit =
            Arc::clone(&self.parsers).acquire_owned().await.expect("the semaphore is never closed");
        off_thread(move || (work(), permit).0).await
    }
}

pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
) -> Result<T, RegistryError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| match error.is_panic() {
        true => RegistryCode::SchemaInvalid
            .error("the parser has failed on this schema; please report it"),
        false => RegistryCode::Unavailable.error("the node is stopping"),
    })?
}
