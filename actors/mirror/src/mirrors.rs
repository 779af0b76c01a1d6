//! The handle of all mirrors on a Pyramid, and their subtree.
//!
//! ```text
//!   mirrors ─┬─ running ── NAME ─┬─ copying ─┬─ fetchers ── a fetcher for each leader of the source
//!            ├─ starter          │           └─ router
//!            └─ promotions       └─ divergences, log-starts, groups, topics
//! ```

use crate::divergences::DivergencesJob;
use crate::group_offsets::GroupOffsetsJob;
use crate::log_starts::LogStartsJob;
use crate::mirror::Mirror;
use crate::promotion::PromotionJob;
use crate::router::RouterJob;
use crate::source::{SourceClient, lock};
use crate::topics::TopicsJob;
use pyralog_behaviour::{ChildContext, ChildSpec, DynamicChildren, SupervisorSpec};
use pyralog_directory::{Directory, MirrorCommand, MirrorState, MirroredLogChange};
use pyralog_env::{Clock, Entropy};
use pyralog_groups::Groups;
use pyralog_model::{ApiError, LogName};
use pyralog_shen::Shen;
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const RUNNING: &str = "running";
const FETCHERS: &str = "fetchers";

/// What the mirrors of a node need.
pub struct MirrorArguments {
    /// The logs.
    pub shen: Shen,
    /// The groups that this node coordinates.
    pub groups: Groups,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// For the nonces of logins.
    pub entropy: Arc<dyn Entropy>,
    /// The folder with the files of the sources.
    pub sources_dir: Option<PathBuf>,
    /// The most bytes of fetched records that are not committed yet.
    pub memory_bytes: u64,
}

/// Runs, describes and changes the mirrors. It outlives their actors.
pub struct Mirrors {
    pub(crate) node: Arc<MirrorNode>,
    /// By name.
    known: Mutex<BTreeMap<String, Arc<Mirror>>>,
}

/// What all mirrors of a node share.
pub(crate) struct MirrorNode {
    /// For the partitions of this node.
    pub(crate) shen: Shen,
    pub(crate) groups: Groups,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    sources_dir: Option<PathBuf>,
    /// A permit for each byte.
    memory: Arc<Semaphore>,
    memory_bytes: u32,
}

impl Mirrors {
    /// Also answers the requests of other Pyramids from now on.
    pub fn new(arguments: MirrorArguments) -> Arc<Mirrors> {
        let MirrorArguments { shen, groups, clock, entropy, sources_dir, memory_bytes } = arguments;
        let memory_bytes = u32::try_from(memory_bytes).unwrap_or(u32::MAX);
        let memory = Arc::new(Semaphore::new(memory_bytes as usize));
        let node = MirrorNode { shen, groups, clock, entropy, sources_dir, memory, memory_bytes };
        let mirrors = Arc::new(Mirrors { node: Arc::new(node), known: Mutex::default() });
        mirrors.offer_orders();
        mirrors
    }

    /// The supervisor of all mirrors.
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        let mirrors = Arc::clone(self);
        let starter = ChildSpec::task("starter", "mirror-starter", move |context| {
            Ok(Arc::clone(&mirrors).run_starter(DynamicChildren::beside(&context, RUNNING)?))
        });
        let children = vec![
            ChildSpec::supervisor(RUNNING, |_| SupervisorSpec::dynamic()),
            starter,
            ChildSpec::job("promotions", "mirror-promotions", self, |it| {
                ready(PromotionJob::new(it))
            }),
        ];
        ChildSpec::supervisor("mirrors", move |_| SupervisorSpec::one_for_all(children.clone()))
    }

    /// The mirror with this name.
    pub(crate) fn mirror(&self, name: &str) -> Result<Arc<Mirror>, ApiError> {
        let (directory, mut known) = (self.node.directory(), lock(&self.known));
        let table = directory.mirrors();
        // A name can be used again.
        known.retain(|name, it| {
            table.mirrors.get(name).is_some_and(|entry| entry.created_ms == it.entry.created_ms)
        });
        let entry = table.mirror(name)?;
        let mirror = known
            .entry(name.to_owned())
            .or_insert_with(|| Arc::new(Mirror::new(&self.node, name, entry)));
        Ok(Arc::clone(mirror))
    }

    pub(crate) fn all(&self) -> Vec<Arc<Mirror>> {
        self.node
            .directory()
            .mirrors()
            .mirrors
            .keys()
            .filter_map(|name| self.mirror(name).ok())
            .collect()
    }

    async fn run_starter(
        self: Arc<Self>,
        children: DynamicChildren,
    ) -> Result<(), ActorProcessingErr> {
        self.node.shen.view().wait_until_joined().await;
        let (mut directories, mut running) =
            (self.node.shen.view().watch_directory(), BTreeSet::new());
        let key = |mirror: &Arc<Mirror>| (mirror.name.clone(), mirror.entry.created_ms);
        loop {
            let mut wanted = self.all();
            wanted.retain(|mirror| mirror.state() == MirrorState::Running);
            let keys: BTreeSet<_> = wanted.iter().map(key).collect();
            let ended = running.difference(&keys).map(|(name, _)| name.clone()).collect();
            let new = wanted
                .iter()
                .filter(|mirror| !running.contains(&key(mirror)))
                .map(mirror_child)
                .collect();
            children.replace(ended, new).await?;
            running = keys;
            directories.changed().await?;
        }
    }
}

fn mirror_child(mirror: &Arc<Mirror>) -> ChildSpec {
    let routed = Arc::clone(mirror);
    let router = ChildSpec::task("router", "mirror-router", move |context: ChildContext| {
        let job = RouterJob::new(Arc::clone(&routed), DynamicChildren::beside(&context, FETCHERS)?);
        Ok(pyralog_behaviour::run_job(job, context.vitals()))
    });
    let copying = vec![ChildSpec::supervisor(FETCHERS, |_| SupervisorSpec::dynamic()), router];
    let children = vec![
        ChildSpec::supervisor("copying", move |_| SupervisorSpec::one_for_all(copying.clone())),
        ChildSpec::job("divergences", "mirror-divergences", mirror, |it| ready(DivergencesJob(it))),
        ChildSpec::job("log-starts", "mirror-log-starts", mirror, |it| ready(LogStartsJob(it))),
        ChildSpec::job("groups", "mirror-groups", mirror, |it| ready(GroupOffsetsJob::new(it))),
        ChildSpec::job("topics", "mirror-topics", mirror, |it| ready(TopicsJob::new(it))),
    ];
    ChildSpec::supervisor(mirror.name.clone(), move |_| {
        SupervisorSpec::one_for_one(children.clone())
    })
}

impl MirrorNode {
    pub(crate) fn directory(&self) -> Arc<Directory> {
        self.shen.view().directory()
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.wall().0
    }

    /// True for the Pyramid with the lowest number that is up. It needs no lease, because the directory checks
    /// each change.
    pub(crate) fn is_maintainer(&self) -> bool {
        self.shen.view().pyramids_up().first() == Some(&self.shen.view().node())
    }

    pub(crate) fn source(&self, name: &str, cluster: Option<String>) -> SourceClient {
        SourceClient::new(name, self.sources_dir.clone(), cluster, Arc::clone(&self.entropy))
    }

    /// A response above the limit waits until it is alone.
    pub(crate) async fn reserve(&self, bytes: usize) -> OwnedSemaphorePermit {
        let permits = bytes.min(self.memory_bytes as usize) as u32;
        Arc::clone(&self.memory)
            .acquire_many_owned(permits)
            .await
            .expect("the semaphore is never closed")
    }

    pub(crate) async fn change_logs(
        &self,
        mirror: &str,
        changes: Vec<(LogName, MirroredLogChange)>,
    ) -> Result<(), ApiError> {
        for command in MirrorCommand::for_logs(mirror, changes) {
            self.shen.admin().change_mirror(command).await?;
        }
        Ok(())
    }
}
