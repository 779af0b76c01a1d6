//! A simulated disk and clock, and the Obelisk that runs on them.

use crate::network::TestNetwork;
use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorSpec, TreeNode};
use pyralog_consensus::{ElectionTiming, RaftMember};
use pyralog_counter::ArenaOptions;
use pyralog_counter::slots::BufferedSource;
use pyralog_directory::{Directory, Roles};
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_env::sim::{SimClock, SimDisk, SimEntropy};
use pyralog_env::{Clock, Disk, RealClock, WallMillis};
use pyralog_model::{
    ApiError, ClusterId, CounterMode, CounterNumber, ErrorCode, Incarnation, NodeName, NodeNumber,
    SCARAB_EPOCH_MS, ScarabId, StartToken, StoreId,
};
use pyralog_obelisk::{
    ObeliskArguments, ObeliskHandle, ObeliskLimits, ObeliskPeerService, obelisk_child,
};
use pyralog_pharaoh::{
    CounterView, NodeMembership, NodeStart, ObeliskEndpoint, ObeliskRequest, ObeliskResponse,
    ObeliskResult, ObeliskService, Pharaoh, PharaohOptions,
};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Longer than any operation takes.
pub const TIMEOUT: Duration = Duration::from_secs(30);
pub const CLUSTER: ClusterId = ClusterId(0xc1);
/// Short, because tests wait for elections, but long enough for a busy machine.
const TIMING: ElectionTiming = ElectionTiming {
    election_timeout: Duration::from_millis(500),
    heartbeat_interval: Duration::from_millis(100),
};

pub struct Fixture {
    pub disk: SimDisk,
    pub clock: Arc<SimClock>,
    pub limits: ObeliskLimits,
    pub arena: ArenaOptions,
    pub cluster: ClusterId,
    pub start: NodeStart,
    /// The network, and the addresses in the configuration.
    pub network: TestNetwork,
    pub endpoints: Vec<String>,
    starts: u128,
}

pub struct RunningObelisk {
    pub handle: ObeliskHandle,
    pub pharaoh: Pharaoh,
    pub health: HealthLatch,
    pub tree: SupervisionTree,
}

/// The registration of another node.
pub fn node_start(name: &str, store: u128, presented: &[u128], next: u128) -> NodeStart {
    NodeStart {
        name: NodeName(name.to_owned()),
        store: StoreId(store),
        roles: Roles { obelisk: false, pyramid: true },
        presented: presented.iter().copied().map(StartToken).collect(),
        next: StartToken(next),
        advertised: [("kafka".to_owned(), format!("{name}:9092"))].into(),
    }
}

impl Fixture {
    pub fn new(seed: u64) -> Fixture {
        Fixture::one_of_several(seed, 1, TestNetwork::default(), Vec::new())
    }

    /// Obelisk `number` of several.
    pub fn one_of_several(
        seed: u64,
        number: u128,
        network: TestNetwork,
        endpoints: Vec<String>,
    ) -> Fixture {
        let roles = Roles { obelisk: true, pyramid: false };
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        Fixture {
            disk,
            clock: Arc::new(SimClock::new(WallMillis(SCARAB_EPOCH_MS as i64 + 1_000_000))),
            limits: ObeliskLimits::default(),
            arena: ArenaOptions { file_bytes: 1 << 22, block: 100, ..ArenaOptions::default() },
            cluster: CLUSTER,
            start: NodeStart {
                roles,
                advertised: [("link".to_owned(), format!("o{number}:7070"))].into(),
                ..node_start(&format!("o{number}"), number << 64, &[], 0)
            },
            network,
            endpoints,
            starts: 0,
        }
    }

    /// Starts the Obelisk with a new token, after the last one.
    pub async fn start(&mut self) -> RunningObelisk {
        let last = self.start.next;
        self.starts += 1;
        self.start.presented = vec![last];
        self.start.next = StartToken(self.starts);
        self.restart().await.expect("the start succeeds")
    }

    /// Starts the Obelisk and waits for its lane. After that the Obelisk changes its directory only
    /// for others.
    pub async fn start_with_lane(&mut self) -> RunningObelisk {
        let running = self.start().await;
        running.new_ids(1).await;
        running
    }

    /// Starts the Obelisk again with the same tokens.
    pub async fn restart(&self) -> Result<RunningObelisk, String> {
        let running = self.start_without_joining().await?;
        let joined = tokio::time::timeout(TIMEOUT, running.pharaoh.join(self.start.clone()));
        let late = |_| panic!("no answer in time: {:?}", running.pharaoh.state());
        match joined.await.unwrap_or_else(late) {
            Ok(_) => Ok(running),
            Err(refused) => {
                running.tree.root().kill();
                Err(format!("{}: {}", refused.code, refused.message))
            }
        }
    }

    /// Starts the Obelisk and does not wait until it is a member.
    pub async fn start_without_joining(&self) -> Result<RunningObelisk, String> {
        let clock: Arc<dyn Clock> = self.clock.clone();
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let handle = ObeliskHandle::new(self.start.store, Arc::clone(&clock), self.limits.clone());
        let me = RaftMember {
            store: self.start.store,
            name: self.start.name.0.clone(),
            endpoint: format!("{}:7070", self.start.name),
        };
        let mut tokens = self.start.presented.clone();
        tokens.push(self.start.next);
        let peer_service = ObeliskPeerService::new(&handle, me.clone(), tokens.clone());
        self.network.connect(&me, Arc::new(peer_service), Arc::new(handle.clone()));
        let own = ObeliskEndpoint { name: me.name.clone(), service: Arc::new(handle.clone()) };
        let mut endpoints = vec![own];
        if !self.endpoints.is_empty() {
            endpoints.extend(self.network.endpoints_of_others(&me));
        }
        let pharaoh = Pharaoh::new(PharaohOptions {
            endpoints,
            hub: handle.hub(),
            clock: Arc::clone(&clock),
            entropy: Arc::new(SimEntropy::new(7)),
        });
        let health = HealthLatch::default();
        let folder = Path::new("/data/obelisk");
        let logs = disk
            .create_dir_all(folder)
            .and_then(|()| disk.sync_dir(Path::new("/data")))
            .map_err(|error| error.to_string())
            .and_then(|()| {
                let path = folder.join("groups.redb");
                let logs = RaftLogs::start(Arc::clone(&disk), &path, health.clone());
                logs.map_err(|error| error.to_string())
            })?;
        let child = obelisk_child(ObeliskArguments {
            handle: handle.clone(),
            pharaoh: pharaoh.clone(),
            disk,
            // Elections need a running clock.
            clock: Arc::new(RealClock::new()),
            data_dir: "/data".into(),
            logs,
            transport: Arc::new(self.network.transport_of(&me)),
            me,
            endpoints: self.endpoints.clone(),
            tokens,
            cluster: self.cluster,
            timing: TIMING,
            arena: self.arena.clone(),
            slots: Arc::new(BufferedSource),
            health: health.clone(),
        });
        let spec = SupervisorSpec::one_for_one(vec![child]);
        let started = Supervisor::start("pyralog", spec, clock, None).await;
        let (root, _) = started.map_err(|error| format!("{error:?}"))?;
        Ok(RunningObelisk { handle, pharaoh, health, tree: SupervisionTree::new(root) })
    }

    /// Cuts the power while the Obelisk runs.
    pub fn cut_power(&self, running: RunningObelisk, seed: u64) {
        self.disk.crash(seed);
        running.tree.root().kill();
        self.advance_ms(5_000);
    }

    /// Kills the process while the Obelisk runs.
    pub fn kill_process(&self, running: RunningObelisk) {
        self.disk.kill_process();
        running.tree.root().kill();
        self.advance_ms(5_000);
    }

    pub fn advance_ms(&self, millis: u64) {
        self.clock.advance(Duration::from_millis(millis));
    }
}

impl RunningObelisk {
    pub async fn call(&self, request: ObeliskRequest) -> ObeliskResult {
        let asked = tokio::time::timeout(TIMEOUT, self.handle.call(request));
        asked.await.expect("an answer in time")
    }

    /// Repeats the request until the actor that executes it runs.
    pub async fn call_until_served(&self, request: ObeliskRequest) -> ObeliskResult {
        let asked = tokio::time::timeout(TIMEOUT, async {
            loop {
                match self.handle.call(request.clone()).await {
                    Err(ApiError {
                        code: ErrorCode::Unavailable | ErrorCode::ObeliskAway, ..
                    }) => {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                    outcome => return outcome,
                }
            }
        });
        asked.await.expect("the actor runs again in time")
    }

    #[track_caller]
    pub fn expect_error(&self, outcome: ObeliskResult, code: ErrorCode) -> String {
        match outcome {
            Err(error) if error.code == code => error.message,
            other => panic!("{code} was expected: {other:?}"),
        }
    }

    pub async fn stop(self) {
        self.tree.shutdown(TIMEOUT).await.expect("a clean stop");
    }

    pub async fn tree_node(&self, path: &str) -> TreeNode {
        let tree = self.tree.snapshot(TIMEOUT).await;
        tree.find(path).unwrap_or_else(|| panic!("no {path} in {tree:#?}")).clone()
    }

    /// A detail of the actor's state.
    pub async fn detail(&self, path: &str, name: &str) -> u64 {
        let node = self.tree_node(path).await;
        let value = node.details.get(name).unwrap_or_else(|| panic!("no {name}: {node:#?}"));
        value.parse().unwrap()
    }

    pub fn membership(&self) -> NodeMembership {
        self.pharaoh.membership().expect("the Obelisk is a member")
    }

    pub fn directory(&self) -> Arc<Directory> {
        self.handle.directory()
    }

    pub async fn register_node(&self, start: NodeStart) -> (NodeNumber, Incarnation) {
        match self.call(ObeliskRequest::StartNode(start)).await {
            Ok(ObeliskResponse::NodeStarted { cluster: CLUSTER, node, incarnation, .. }) => {
                (node, incarnation)
            }
            other => panic!("{other:?}"),
        }
    }

    pub async fn create_counter(&self, name: &str, mode: CounterMode) -> CounterNumber {
        let name = name.parse().unwrap();
        match self.call_until_served(ObeliskRequest::CreateCounter { name, mode }).await {
            Ok(ObeliskResponse::CounterCreated { number, index }) => {
                assert!(self.directory().last_index() >= index);
                number
            }
            other => panic!("{other:?}"),
        }
    }

    pub async fn claim(&self, counter: CounterNumber, count: u32) -> u64 {
        match self.call_until_served(ObeliskRequest::ClaimValues { counter, count }).await {
            Ok(ObeliskResponse::ValuesClaimed(first)) => first,
            other => panic!("{other:?}"),
        }
    }

    pub async fn counter_value(&self, counter: CounterNumber) -> CounterView {
        match self.call_until_served(ObeliskRequest::GetCounter(counter)).await {
            Ok(ObeliskResponse::Counter(view)) => view,
            other => panic!("{other:?}"),
        }
    }

    pub async fn new_producer_id(&self) -> u64 {
        match self.call_until_served(ObeliskRequest::NewProducerId).await {
            Ok(ObeliskResponse::ProducerId(producer_id)) => producer_id.0,
            other => panic!("{other:?}"),
        }
    }

    pub async fn new_epoch_labels(&self, count: u32) -> u64 {
        match self.call_until_served(ObeliskRequest::NewEpochLabels(count)).await {
            Ok(ObeliskResponse::EpochLabels(first)) => first,
            other => panic!("{other:?}"),
        }
    }

    pub async fn new_ids(&self, count: u32) -> ScarabId {
        match self.call_until_served(ObeliskRequest::NewIds(count)).await {
            Ok(ObeliskResponse::Ids(first)) => first,
            other => panic!("{other:?}"),
        }
    }
}
