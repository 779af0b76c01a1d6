//! Obelisks for tests: the real replicated state, in memory, with faults on demand. Clones are the
//! same Obelisk; `peer` makes another one with the same replicated state.

mod leader_requests;
mod requests;

use crate::directory_copy::{DirectoryCopyArguments, directory_child};
use crate::directory_hub::DirectoryHub;
use crate::endpoint_pool::ObeliskEndpoint;
use crate::pharaoh::{Pharaoh, PharaohOptions};
use crate::protocol::{ObeliskFuture, ObeliskRequest, ObeliskService};
use pyralog_behaviour::ChildSpec;
use pyralog_directory::{
    ClusterCommand, ClusterOutcome, ClusterState, Directory, DirectoryCommand, DirectoryOutcome,
    FeatureLevel, Roles,
};
use pyralog_disk::HealthLatch;
use pyralog_env::{Clock, Disk, RealEntropy};
use pyralog_model::{
    ApiError, ClusterId, ErrorCode, LogicalTime, NodeName, NodeNumber, StartToken, StoreId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::watch;

/// The default term of lane leases.
const LEASE_TERM_MS: u32 = 600_000;

/// How a simulated Obelisk treats requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SimBehaviour {
    /// It answers, as the leader.
    #[default]
    Healthy,
    /// It refuses requests, like a broken link.
    Unavailable,
    /// It never answers.
    Silent,
    /// It executes requests, and the responses are lost.
    LosesResponses,
    /// It answers as a follower.
    Follower,
}

/// A simulated Obelisk.
#[derive(Clone)]
pub struct SimObelisk {
    replicated: Arc<Replicated>,
    own: Arc<Mutex<OwnState>>,
}

/// Shared by all peers.
struct Replicated {
    state: Mutex<ReplicatedData>,
    index: watch::Sender<u64>,
    clock: Arc<dyn Clock>,
}

struct ReplicatedData {
    cluster: ClusterState,
    /// The commands after index `compacted`.
    commands: Vec<DirectoryCommand>,
    compacted: u64,
    snapshot: Vec<u8>,
    voters: BTreeSet<NodeNumber>,
    lease_term_ms: u32,
    last_time: LogicalTime,
    /// How often `roll_back` was called.
    rollbacks: u32,
}

/// The state of one Obelisk.
#[derive(Default)]
struct OwnState {
    /// The number in its address, `simulated:NUMBER`.
    number: u32,
    node: NodeNumber,
    behaviour: SimBehaviour,
    request_count: u64,
    /// It has not received the entries after this index.
    replicated_to: Option<u64>,
}

impl SimObelisk {
    /// The Obelisk of a new cluster.
    pub fn new(cluster: ClusterId, clock: Arc<dyn Clock>) -> SimObelisk {
        let state = ReplicatedData {
            cluster: ClusterState::default(),
            commands: Vec::new(),
            compacted: 0,
            snapshot: Vec::new(),
            voters: BTreeSet::new(),
            lease_term_ms: LEASE_TERM_MS,
            last_time: LogicalTime(0),
            rollbacks: 0,
        };
        let replicated =
            Replicated { state: Mutex::new(state), index: watch::Sender::new(0), clock };
        let own = OwnState { number: 1, ..OwnState::default() };
        let obelisk =
            SimObelisk { replicated: Arc::new(replicated), own: Arc::new(Mutex::new(own)) };
        obelisk.apply(DirectoryCommand::FoundCluster { cluster }).expect("the directory is empty");
        obelisk
    }

    /// Another Obelisk with the same replicated state, at `simulated:NUMBER`. Each one answers as a
    /// leader unless its behaviour is `Follower`.
    pub fn peer(&self, number: u32) -> SimObelisk {
        let own = OwnState { number, ..OwnState::default() };
        SimObelisk { replicated: Arc::clone(&self.replicated), own: Arc::new(Mutex::new(own)) }
    }

    /// An endpoint that calls this Obelisk.
    pub fn endpoint(&self) -> ObeliskEndpoint {
        let name = format!("simulated:{}", self.own().number);
        ObeliskEndpoint { name, service: Arc::new(self.clone()) }
    }

    /// A client of a registered Pyramid, without a lane, and the actor of its directory copy.
    ///
    /// # Panics
    /// If the directory refuses the node.
    pub fn member_client(&self, disk: Arc<dyn Disk>, store: StoreId) -> (Pharaoh, ChildSpec) {
        let name = NodeName(format!("node-{:x}", store.0));
        let advertised = BTreeMap::from([
            ("kafka".to_owned(), format!("{}:9092", name.0)),
            (FeatureLevel::KEY.to_owned(), FeatureLevel::LATEST.to_string()),
        ]);
        let roles = Roles { obelisk: false, pyramid: true };
        let token = self.directory().node_of_store(store).map(|node| node.token);
        let presented: Vec<StartToken> = token.flatten().into_iter().collect();
        let next = StartToken(presented.first().map_or(1, |token| token.0 + 1));
        let start = DirectoryCommand::StartNode { name, store, roles, presented, next, advertised };
        self.apply(start).expect("the token is valid");
        let pharaoh = Pharaoh::new(PharaohOptions {
            endpoints: vec![self.endpoint()],
            hub: DirectoryHub::default(),
            clock: Arc::clone(&self.replicated.clock),
            entropy: Arc::new(RealEntropy),
        });
        let path = PathBuf::from("/data/pyramid/directory.redb");
        let copy = DirectoryCopyArguments::new(disk, path, pharaoh.clone(), HealthLatch::default());
        (pharaoh, directory_child(copy))
    }

    /// From now on the leader's clock shows `time` or more.
    pub fn advance_clock_to(&self, time: LogicalTime) {
        let mut state = self.state();
        state.last_time = state.last_time.max(time);
    }

    /// Changes how it treats requests.
    pub fn set_behaviour(&self, behaviour: SimBehaviour) {
        self.own().behaviour = behaviour;
    }

    /// Sets its node number. It is 0 at first.
    pub fn set_node(&self, node: NodeNumber) {
        self.own().node = node;
    }

    /// This Obelisk receives no entries after `index`. `None` lets it catch up.
    pub fn set_replicated_to(&self, index: Option<u64>) {
        self.own().replicated_to = index;
    }

    /// Changes the term of new lane leases.
    pub fn set_lease_term_ms(&self, term_ms: u32) {
        self.state().lease_term_ms = term_ms;
    }

    /// Replaces all commands by a snapshot.
    pub fn compact(&self) {
        let mut state = self.state();
        state.compacted = state.cluster.directory.last_index();
        state.snapshot = state.cluster.directory.snapshot();
        state.commands.clear();
    }

    /// Returns to an earlier state, as if its files were restored from a backup. That needs a
    /// restart, so requests that wait for a change fail.
    pub fn roll_back(&self, index: u64) {
        let mut state = self.state();
        state.rollbacks += 1;
        state.cluster.directory = state.directory_at(index);
        state.commands.truncate(usize::try_from(index).expect("a test has few commands"));
        drop(state);
        self.replicated.index.send_replace(index);
    }

    /// The directory as this Obelisk has it.
    pub fn directory(&self) -> Directory {
        let replicated_to = self.own().replicated_to;
        let state = self.state();
        match replicated_to {
            Some(index) => state.directory_at(index),
            None => state.cluster.directory.clone(),
        }
    }

    /// How many requests it has received.
    pub fn request_count(&self) -> u64 {
        self.own().request_count
    }

    /// Executes a command as if another client had sent it.
    ///
    /// # Errors
    /// The directory's error.
    pub fn apply(&self, command: DirectoryCommand) -> Result<(u64, DirectoryOutcome), ApiError> {
        match self.commit(ClusterCommand::Directory(command))? {
            ClusterOutcome::Directory { index, outcome } => Ok((index, outcome)),
            ClusterOutcome::Ledger(other) => {
                unreachable!("a command of the directory led to {other:?}")
            }
        }
    }

    fn commit(&self, command: ClusterCommand) -> Result<ClusterOutcome, ApiError> {
        let mut state = self.state();
        let before = state.cluster.directory.last_index();
        let outcome = state.cluster.apply(&command)?;
        let index = state.cluster.directory.last_index();
        if let (ClusterCommand::Directory(command), true) = (command, index > before) {
            state.commands.push(command);
        }
        drop(state);
        self.replicated.index.send_replace(index);
        Ok(outcome)
    }

    fn state(&self) -> MutexGuard<'_, ReplicatedData> {
        self.replicated.state.lock().expect("no one panics holding the state")
    }

    fn own(&self) -> MutexGuard<'_, OwnState> {
        self.own.lock().expect("no one panics holding the state")
    }
}

impl ReplicatedData {
    fn directory_at(&self, index: u64) -> Directory {
        assert!(self.compacted == 0, "the old commands were compacted");
        let mut directory = Directory::default();
        for (index, command) in (1..=index).zip(&self.commands) {
            directory.apply(index, command).expect("the command was applied before");
        }
        directory
    }
}

impl ObeliskService for SimObelisk {
    fn call(&self, request: ObeliskRequest) -> ObeliskFuture {
        let this = self.clone();
        Box::pin(async move {
            let behaviour = {
                let mut own = this.own();
                own.request_count += 1;
                own.behaviour
            };
            match behaviour {
                SimBehaviour::Healthy => this.execute(request, true).await,
                SimBehaviour::Follower => this.execute(request, false).await,
                SimBehaviour::Unavailable => Err(ApiError::unavailable("the simulated Obelisk")),
                SimBehaviour::Silent => std::future::pending().await,
                SimBehaviour::LosesResponses => {
                    let _ = this.execute(request, true).await;
                    Err(ApiError::new(ErrorCode::Timeout, "the response was lost"))
                }
            }
        })
    }
}

impl std::fmt::Debug for SimObelisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimObelisk").finish_non_exhaustive()
    }
}
