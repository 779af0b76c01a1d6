//! Changes of the directory, and nodes that follow them.

use crate::fixture::{Fixture, RunningObelisk, TIMEOUT, node_start};
use pyralog_directory::{Directory, DirectoryCommand, Roles};
use pyralog_model::{
    ClusterId, CounterMode, ErrorCode, Incarnation, LogNumber, LogSettings, LogicalTime,
    NodeNumber, StoreId,
};
use pyralog_pharaoh::{CreatedObject, ObeliskRequest, ObeliskResponse, ObeliskService};

pub fn create_log(name: &str) -> DirectoryCommand {
    let settings = LogSettings::default();
    let name = name.parse().unwrap();
    DirectoryCommand::CreateLog {
        name,
        partitions: 2,
        replication_factor: 1,
        settings,
        internal: false,
    }
}

fn changes(after: u64, wait_ms: u32) -> ObeliskRequest {
    ObeliskRequest::FetchChanges { after, wait_ms }
}

async fn propose(running: &RunningObelisk, command: DirectoryCommand) -> (u64, CreatedObject) {
    match running.call(ObeliskRequest::Propose(command)).await {
        Ok(ObeliskResponse::Committed { index, created }) => (index, created),
        other => panic!("{other:?}"),
    }
}

/// Follows until the copy equals the Obelisk's directory. The directory also changes when the
/// Obelisk leases its lane.
async fn follow(running: &RunningObelisk, mut copy: Directory) -> Directory {
    loop {
        match running.call(changes(copy.last_index(), 0)).await.unwrap() {
            ObeliskResponse::Commands(commands) if commands.is_empty() => {
                let original = running.directory();
                if original.last_index() == copy.last_index() {
                    assert_eq!(copy, *original);
                    return copy;
                }
            }
            ObeliskResponse::Commands(commands) => {
                for command in commands {
                    copy.apply(copy.last_index() + 1, &command).unwrap();
                }
            }
            ObeliskResponse::SnapshotAvailable { index, bytes } => {
                let mut snapshot = Vec::new();
                loop {
                    let from = snapshot.len() as u64;
                    match running.call(ObeliskRequest::FetchSnapshot { index, from }).await.unwrap()
                    {
                        ObeliskResponse::SnapshotChunk(piece) if piece.is_empty() => break,
                        ObeliskResponse::SnapshotChunk(piece) => snapshot.extend(piece),
                        other => panic!("{other:?}"),
                    }
                }
                assert_eq!(snapshot.len() as u64, bytes);
                copy = Directory::restore(&snapshot).unwrap();
                assert_eq!(copy.last_index(), index);
            }
            other => panic!("{other:?}"),
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn only_changes_of_logs_and_counters_can_be_proposed() {
    let mut fixture = Fixture::new(1);
    let running = fixture.start_with_lane().await;
    let no_pyramid = running.call(ObeliskRequest::Propose(create_log("a"))).await;
    running.expect_error(no_pyramid, ErrorCode::ReplicationInvalid);
    let (pyramid, _) = running.register_node(node_start("p1", 11, &[], 100)).await;
    let (index, made) = propose(&running, create_log("a")).await;
    assert_eq!(made, CreatedObject::Log(LogNumber(1)));
    assert_eq!(index, running.directory().last_index());
    assert_eq!(running.directory().partitions_of(pyramid).count(), 2);
    let again = running.call(ObeliskRequest::Propose(create_log("a"))).await;
    running.expect_error(again, ErrorCode::LogExists);
    let name = "c".parse().unwrap();
    let counter = DirectoryCommand::CreateCounter { name, mode: CounterMode::Exact };
    let (_, CreatedObject::Counter(counter)) = propose(&running, counter).await else { panic!() };
    assert_eq!(running.claim(counter, 1).await, 1);
    let settings = LogSettings { segment_bytes: 65_536, ..LogSettings::default() };
    let alter = DirectoryCommand::AlterLog { number: LogNumber(1), settings };
    assert_eq!(propose(&running, alter).await.1, CreatedObject::Nothing);
    assert_eq!(
        propose(&running, DirectoryCommand::DeleteLog { number: LogNumber(1) }).await.1,
        CreatedObject::Nothing
    );
    let (node, incarnation) = (NodeNumber(2), Incarnation(2));
    let (floor, now) = (LogicalTime(0), LogicalTime::MAX);
    for command in [
        DirectoryCommand::FoundCluster { cluster: ClusterId(9) },
        DirectoryCommand::RegisterNode {
            name: pyralog_model::NodeName("x".into()),
            store: StoreId(9),
            advertised: Default::default(),
        },
        DirectoryCommand::LeaseLane { node, incarnation, floor, now, term_ms: 1 },
        DirectoryCommand::StartNode {
            name: pyralog_model::NodeName("x".into()),
            store: StoreId(9),
            roles: Roles::BOTH,
            presented: Vec::new(),
            next: pyralog_model::StartToken(1),
            advertised: Default::default(),
        },
    ] {
        let refused = running.call(ObeliskRequest::Propose(command)).await;
        running.expect_error(refused, ErrorCode::RequestInvalid);
    }
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn followers_wait_for_the_next_change() {
    let mut fixture = Fixture::new(2);
    let running = fixture.start_with_lane().await;
    running.register_node(node_start("p1", 11, &[], 100)).await;
    let index = running.directory().last_index();
    let nothing = running.call(changes(index, 5)).await;
    assert_eq!(nothing, Ok(ObeliskResponse::Commands(Vec::new())), "the wait has timed out");
    let handle = running.handle.clone();
    let waiting = tokio::spawn(async move { handle.call(changes(index, 30_000)).await });
    propose(&running, create_log("a")).await;
    // The actor may be restarting at this moment.
    let received = match waiting.await.unwrap() {
        Err(error) if error.code == ErrorCode::Unavailable => {
            running.call_until_served(changes(index, 0)).await
        }
        received => received,
    };
    let Ok(ObeliskResponse::Commands(commands)) = received else { panic!("{received:?}") };
    assert!(commands.contains(&create_log("a")), "{commands:?}");
    let ahead = running.call(changes(index + 2, 30_000)).await;
    running.expect_error(ahead, ErrorCode::DirectoryDiverged);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_follower_survives_a_restart_of_the_change_feed() {
    let mut fixture = Fixture::new(3);
    let running = fixture.start().await;
    running.register_node(node_start("p1", 11, &[], 100)).await;
    let copy = follow(&running, Directory::default()).await;
    let (handle, index) = (running.handle.clone(), copy.last_index());
    let waiting = tokio::spawn(async move { handle.call(changes(index, 30_000)).await });
    running.tree.kill("pyralog/obelisk/directory").await.unwrap();
    // The outcome of a proposal is unknown if the actor was killed during it.
    let propose = || running.call_until_served(ObeliskRequest::Propose(create_log("a")));
    let proposed = match propose().await {
        Err(error) if error.code == ErrorCode::Timeout => propose().await,
        answered => answered,
    };
    let code = proposed.map_err(|error| error.code);
    assert!(
        matches!(code, Ok(ObeliskResponse::Committed { .. }) | Err(ErrorCode::LogExists)),
        "{code:?}"
    );
    // The actor may be restarting at this moment.
    let received = match waiting.await.unwrap() {
        Err(error) if error.code == ErrorCode::Unavailable => {
            running.call_until_served(changes(index, 0)).await
        }
        received => received,
    };
    let Ok(ObeliskResponse::Commands(commands)) = received else { panic!("{received:?}") };
    // The first change may be the lease of the Obelisk's own lane.
    assert!(!commands.is_empty());
    let copy = follow(&running, copy).await;
    assert!(copy.log(&"a".parse().unwrap()).is_some());
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_number_of_waiting_followers_is_bounded() {
    let mut fixture = Fixture::new(4);
    fixture.limits.followers_max = 2;
    let running = fixture.start_with_lane().await;
    let index = running.directory().last_index();
    let mut waiting: Vec<_> =
        (0..2).map(|_| Box::pin(running.handle.call(changes(index, 30_000)))).collect();
    for follower in &mut waiting {
        // The first poll starts the wait.
        let polled = tokio::time::timeout(std::time::Duration::ZERO, follower.as_mut());
        assert!(polled.await.is_err());
    }
    let third = running.call(changes(index, 30_000)).await;
    running.expect_error(third, ErrorCode::Overloaded);
    let at_once = running.call(changes(0, 30_000)).await;
    assert!(
        matches!(at_once, Ok(ObeliskResponse::Commands(commands)) if commands.len() as u64 == index)
    );
    // Other requests are not delayed, and a follower that leaves makes room.
    assert_eq!(running.new_producer_id().await, 1);
    drop(waiting.pop());
    assert_eq!(running.call(changes(index, 1)).await, Ok(ObeliskResponse::Commands(Vec::new())));
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_follower_that_is_far_behind_gets_a_snapshot() {
    let mut fixture = Fixture::new(5);
    fixture.limits.commands_max = 10;
    let running = fixture.start().await;
    running.register_node(node_start("p1", 11, &[], 100)).await;
    for log in 0..30 {
        propose(&running, create_log(&format!("log{log}"))).await;
    }
    let Ok(ObeliskResponse::SnapshotAvailable { index, .. }) = running.call(changes(0, 0)).await
    else {
        panic!()
    };
    let copy = follow(&running, Directory::default()).await;
    assert!(running.detail("pyralog/obelisk/directory", "commands_in_memory").await <= 10);
    // The snapshot is reused while the next commands are in memory.
    propose(&running, create_log("one-more")).await;
    let same = running.call(changes(0, 0)).await;
    assert!(
        matches!(same, Ok(ObeliskResponse::SnapshotAvailable { index: offered, .. }) if offered == index)
    );
    for log in 0..10 {
        propose(&running, create_log(&format!("later{log}"))).await;
    }
    let Ok(ObeliskResponse::SnapshotAvailable { index: next, .. }) =
        running.call(changes(0, 0)).await
    else {
        panic!()
    };
    assert!(next > index);
    let gone = running.call(ObeliskRequest::FetchSnapshot { index, from: 0 }).await;
    running.expect_error(gone, ErrorCode::Unavailable);
    let past = running.call(ObeliskRequest::FetchSnapshot { index: next, from: u64::MAX }).await;
    assert_eq!(past, Ok(ObeliskResponse::SnapshotChunk(Vec::new())));
    running.stop().await;
    // After a restart the history begins at the Raft snapshot.
    let running = fixture.start().await;
    follow(&running, copy).await;
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_directory_survives_power_cuts_and_a_full_disk() {
    let mut fixture = Fixture::new(6);
    let mut running = fixture.start().await;
    running.register_node(node_start("p1", 11, &[], 100)).await;
    let mut logs = 0;
    for round in 0..8 {
        for _ in 0..5 {
            propose(&running, create_log(&format!("log{logs}"))).await;
            logs += 1;
        }
        let before = running.directory();
        fixture.cut_power(running, round);
        running = fixture.start().await;
        assert_eq!(running.directory().logs().count(), logs);
        assert!(running.directory().last_index() > before.last_index());
    }
    fixture.disk.set_capacity(fixture.disk.used_bytes());
    let mut full = 0;
    for log in 0..5_000 {
        match running.call(ObeliskRequest::Propose(create_log(&format!("full{log}")))).await {
            Err(error) if matches!(error.code, ErrorCode::DiskFull | ErrorCode::Timeout) => {
                full += 1;
                break;
            }
            Err(error) => panic!("{error:?}"),
            Ok(_) => {}
        }
    }
    assert_eq!(full, 1, "the disk was full");
    fixture.disk.set_capacity(u64::MAX);
    let recovered = tokio::time::timeout(TIMEOUT, async {
        while running.call(ObeliskRequest::Propose(create_log("after"))).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    });
    recovered.await.expect("the Obelisk recovers by itself");
    running.stop().await;
}
