//! An Obelisk whose files are restored from a backup, and a Pyramid that has followed it further.

use crate::fixture::{Fixture, RunningObelisk, TIMEOUT, node_start};
use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorSpec};
use pyralog_directory::{Directory, DirectoryCommand, HistoryMatch};
use pyralog_disk::HealthLatch;
use pyralog_env::sim::{SimDisk, SimEntropy};
use pyralog_env::{Clock, Disk};
use pyralog_model::{
    CounterMode, CounterNumber, ErrorCode, Lane, LogSettings, LogicalTime, StartToken,
};
use pyralog_pharaoh::{
    CALL_TIMEOUT, DirectoryCopyArguments, DirectoryCopyState, DirectoryHub, NodeMembership,
    ObeliskEndpoint, ObeliskRequest, ObeliskResponse, Pharaoh, PharaohArguments, PharaohOptions,
    directory_child, pharaoh_child,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FOLDER: &str = "/data/obelisk";

/// A Pyramid's client and its copy of the directory.
struct Follower {
    pharaoh: Pharaoh,
    tree: SupervisionTree,
}

impl Follower {
    async fn start(fixture: &Fixture, disk: &SimDisk, running: &RunningObelisk) -> Follower {
        let clock: Arc<dyn Clock> = fixture.clock.clone();
        let pharaoh = Pharaoh::new(PharaohOptions {
            endpoints: vec![ObeliskEndpoint {
                name: "o1".to_owned(),
                service: Arc::new(running.handle.clone()),
            }],
            hub: DirectoryHub::default(),
            clock: Arc::clone(&clock),
            entropy: Arc::new(SimEntropy::new(1)),
        });
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let folder = PathBuf::from("/data/pyramid");
        let client = pharaoh_child(PharaohArguments {
            pharaoh: pharaoh.clone(),
            disk: Arc::clone(&disk),
            lane_file: Some(folder.join("lane")),
            store: node_start("p1", 11, &[], 0).store,
            health: HealthLatch::default(),
        });
        let health = HealthLatch::default();
        let copy = DirectoryCopyArguments::new(
            disk,
            folder.join("directory.redb"),
            pharaoh.clone(),
            health,
        );
        let spec = SupervisorSpec::one_for_one(vec![client, directory_child(copy)]);
        let (root, _) = Supervisor::start("pyramid", spec, clock, None).await.unwrap();
        Follower { pharaoh, tree: SupervisionTree::new(root) }
    }

    async fn join(&self, presented: &[u128], next: u128) -> NodeMembership {
        self.pharaoh.join(node_start("p1", 11, presented, next)).await.unwrap()
    }

    async fn wait_for_index(&self, index: u64) -> Arc<Directory> {
        self.pharaoh.hub().wait_for_index(index, TIMEOUT).await.unwrap()
    }

    async fn wait_until_diverged(&self) {
        let mut states = self.pharaoh.hub().watch_state();
        let diverged = states.wait_for(|state| matches!(state, DirectoryCopyState::Diverged(_)));
        tokio::time::timeout(TIMEOUT, diverged).await.expect("the copy has diverged").unwrap();
    }
}

fn log(name: String) -> DirectoryCommand {
    DirectoryCommand::CreateLog {
        name: name.parse().unwrap(),
        partitions: 1,
        replication_factor: 1,
        settings: LogSettings::default(),
        internal: false,
    }
}

async fn create_logs(running: &RunningObelisk, name: &str, to: u64) {
    for number in (0..).take_while(|_| running.directory().last_index() < to) {
        let made = running.call(ObeliskRequest::Propose(log(format!("{name}{number}")))).await;
        assert!(matches!(made, Ok(ObeliskResponse::Committed { .. })), "{made:?}");
    }
}

/// The Obelisk's files.
pub fn backup(disk: &SimDisk) -> Vec<(PathBuf, Vec<u8>)> {
    let names = ["arena", "groups.redb", "lane"].map(|name| Path::new(FOLDER).join(name));
    names.map(|path| (path.clone(), disk.read_file(&path).unwrap())).into()
}

pub fn restore(disk: &SimDisk, files: &[(PathBuf, Vec<u8>)]) {
    for (path, bytes) in files {
        disk.remove_file(path).unwrap();
        let file = disk.create(path).unwrap();
        file.write_all_at(bytes, 0).unwrap();
        file.sync_all().unwrap();
    }
    disk.sync_dir(Path::new(FOLDER)).unwrap();
}

fn requests(member: NodeMembership) -> Vec<ObeliskRequest> {
    let NodeMembership { node, incarnation, .. } = member;
    let (lane, floor) = (Lane::new(1).unwrap(), LogicalTime(0));
    let counter = CounterNumber::FIRST_USER_COUNTER;
    vec![
        ObeliskRequest::Propose(log("from-the-follower".to_owned())),
        ObeliskRequest::FetchChanges { after: member.index, wait_ms: 0 },
        ObeliskRequest::FetchSnapshot { index: 600, from: 0 },
        ObeliskRequest::LeaseLane { node, incarnation, floor },
        ObeliskRequest::ReleaseLane { node, incarnation, lane, granted_to: floor, used_to: floor },
        ObeliskRequest::NewProducerId,
        ObeliskRequest::NewEpochLabels(1),
        ObeliskRequest::NewIds(1),
        ObeliskRequest::CausalId { after: None },
        ObeliskRequest::CreateCounter { name: "new".parse().unwrap(), mode: CounterMode::Exact },
        ObeliskRequest::ClaimValues { counter, count: 1 },
        ObeliskRequest::GetCounter(counter),
    ]
}

async fn assert_refused(follower: &Follower, running: &RunningObelisk, member: NodeMembership) {
    let before = running.directory();
    for request in requests(member) {
        let refused = follower.pharaoh.call(request.clone(), CALL_TIMEOUT).await;
        let message = running.expect_error(refused, ErrorCode::DirectoryDiverged);
        assert!(message.contains("restored from a backup?"), "{message}");
    }
    assert_eq!(running.directory().logs().count(), before.logs().count());
    let echo = follower.pharaoh.call(ObeliskRequest::Echo(vec![7]), CALL_TIMEOUT).await;
    assert_eq!(echo, Ok(ObeliskResponse::Echo(vec![7])));
    assert!(follower.pharaoh.call(ObeliskRequest::Status, CALL_TIMEOUT).await.is_ok());
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_pyramid_refuses_an_obelisk_with_an_old_directory() {
    let mut fixture = Fixture::new(1);
    fixture.limits.commands_max = 10;
    // The Pyramid's disk.
    let disk = SimDisk::new(2);
    disk.create_dir_all(Path::new("/data")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    let running = fixture.start().await;
    let follower = Follower::start(&fixture, &disk, &running).await;
    follower.join(&[], 1).await;
    running.create_counter("hits", CounterMode::Exact).await;
    create_logs(&running, "log", 60).await;
    let producer_id = follower.pharaoh.new_producer_id().await.unwrap();
    follower.wait_for_index(60).await;
    follower.tree.shutdown(TIMEOUT).await.unwrap();
    running.stop().await;
    let files = backup(&fixture.disk);

    let running = fixture.start().await;
    let follower = Follower::start(&fixture, &disk, &running).await;
    let member = follower.join(&[1], 2).await;
    create_logs(&running, "acknowledged", 100).await;
    let followed = follower.wait_for_index(100).await;
    let later_id = follower.pharaoh.new_producer_id().await.unwrap();
    assert!(later_id > producer_id);
    running.stop().await;

    restore(&fixture.disk, &files);
    // The Obelisk's start tokens are restored, too.
    fixture.start.presented = vec![StartToken(1)];
    fixture.start.next = StartToken(1_000);
    let running = fixture.restart().await.unwrap();
    let index = running.directory().last_index();
    assert!(index < 100, "{index}");
    follower.tree.shutdown(TIMEOUT).await.unwrap();
    let follower = Follower::start(&fixture, &disk, &running).await;
    assert_refused(&follower, &running, member).await;
    follower.wait_until_diverged().await;

    // The directory grows past the follower's copy, to a snapshot and further.
    create_logs(&running, "other", 100).await;
    assert_refused(&follower, &running, member).await;
    create_logs(&running, "more", 700).await;
    assert_refused(&follower, &running, member).await;
    running.stop().await;
    fixture.start.presented = vec![StartToken(1_000)];
    fixture.start.next = StartToken(1_001);
    let running = fixture.restart().await.unwrap();
    assert!(matches!(
        running.call(ObeliskRequest::FetchChanges { after: 100, wait_ms: 0 }).await,
        Ok(ObeliskResponse::SnapshotAvailable { .. })
    ));
    follower.tree.shutdown(TIMEOUT).await.unwrap();
    let follower = Follower::start(&fixture, &disk, &running).await;
    // The Pyramid serves its copy, and its start is registered by its tokens.
    let served = follower.wait_for_index(100).await;
    assert_eq!(served.compare_history(&followed.version()), HistoryMatch::Same);
    follower.join(&[1, 2], 3).await;
    assert_refused(&follower, &running, member).await;
    follower.wait_until_diverged().await;
    assert_eq!(*follower.pharaoh.hub().directory(), *served, "the copy is unchanged");
    assert_eq!(follower.pharaoh.state().lane.lane, None, "no lane was leased");
    follower.tree.shutdown(TIMEOUT).await.unwrap();
    running.stop().await;
}
