//! The directory copy follows an Obelisk, is available without one, and never goes back.

use super::node::{Fixture, Node, eventually};
use crate::simulated::SimBehaviour;
use crate::{DirectoryCopyState, ObeliskRequest, Pharaoh, PharaohOptions};
use pyralog_directory::DirectoryCommand;
use pyralog_env::sim::SimEntropy;
use pyralog_model::{ClusterId, CounterMode, ErrorCode, LogName, LogSettings};
use std::sync::Arc;
use std::time::Duration;

fn log(number: u32) -> DirectoryCommand {
    DirectoryCommand::CreateLog {
        name: LogName::for_user(&format!("log-{number}")).unwrap(),
        partitions: 1,
        replication_factor: 1,
        settings: LogSettings::default(),
        internal: false,
    }
}

fn index(node: &Node) -> u64 {
    node.pharaoh.hub().directory().last_index()
}

async fn wait_until_caught_up(fixture: &Fixture, node: &Node) {
    eventually("the copy is the Obelisk's", || {
        index(node) == fixture.obelisk.directory().last_index()
    })
    .await;
    assert_eq!(*node.pharaoh.hub().directory(), fixture.obelisk.directory());
}

/// A fixture whose directory has a node and some logs.
async fn fixture_with_logs(seed: u64, logs: u32) -> (Fixture, Node) {
    let fixture = Fixture::new(seed);
    let node = fixture.node().await;
    node.join(&[], 1).await.unwrap();
    node.wait_for_lease().await;
    for number in 0..logs {
        fixture.obelisk.apply(log(number)).unwrap();
    }
    wait_until_caught_up(&fixture, &node).await;
    (fixture, node)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_copy_survives_a_crash_without_an_obelisk() {
    let (fixture, node) = fixture_with_logs(1, 700).await;
    assert_eq!(node.pharaoh.hub().state(), DirectoryCopyState::Following);
    let last = index(&node);
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    node.kill().await;
    fixture.disk.crash(3);
    let node = fixture.node().await;
    assert!(index(&node) >= last, "published commands are durable");
    eventually("the copy reports the outage", || {
        matches!(node.pharaoh.hub().state(), DirectoryCopyState::Waiting(_))
    })
    .await;
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    fixture.obelisk.apply(log(9_999)).unwrap();
    wait_until_caught_up(&fixture, &node).await;
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_copy_that_is_far_behind_installs_a_snapshot() {
    let (fixture, node) = fixture_with_logs(2, 3).await;
    node.stop().await;
    for number in 100..200 {
        fixture.obelisk.apply(log(number)).unwrap();
    }
    fixture.obelisk.compact();
    let node = fixture.node().await;
    wait_until_caught_up(&fixture, &node).await;
    fixture.obelisk.apply(log(1_000)).unwrap();
    wait_until_caught_up(&fixture, &node).await;
    node.kill_actor("directory").await;
    fixture.obelisk.apply(log(1_001)).unwrap();
    wait_until_caught_up(&fixture, &node).await;
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_snapshot_of_another_cluster_is_refused() {
    let (fixture, node) = fixture_with_logs(4, 3).await;
    let before = index(&node);
    node.stop().await;
    let clock = std::sync::Arc::clone(&fixture.clock);
    let other = crate::simulated::SimObelisk::new(ClusterId(4), clock);
    for number in 0..50 {
        let name = format!("counter-{number}").parse().unwrap();
        let create = DirectoryCommand::CreateCounter { name, mode: CounterMode::Exact };
        other.apply(create).unwrap();
    }
    other.compact();
    let fixture = Fixture { obelisk: other, ..fixture };
    let node = fixture.node().await;
    eventually("the copy has diverged", || {
        matches!(node.pharaoh.hub().state(), DirectoryCopyState::Diverged(_))
    })
    .await;
    assert_eq!(index(&node), before);
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_copy_continues_after_a_full_disk() {
    let (fixture, node) = fixture_with_logs(5, 1).await;
    fixture.disk.set_capacity(fixture.disk.used_bytes());
    for number in 100..400 {
        fixture.obelisk.apply(log(number)).unwrap();
    }
    let waits = |node: &Node| match node.pharaoh.hub().state() {
        DirectoryCopyState::Waiting(why) => why.contains("no room"),
        _ => false,
    };
    eventually("the disk is full, or had enough room", || {
        waits(&node) || index(&node) == fixture.obelisk.directory().last_index()
    })
    .await;
    fixture.disk.set_capacity(u64::MAX);
    wait_until_caught_up(&fixture, &node).await;
    assert_eq!(node.health.get(), pyralog_disk::DiskHealth::Good);
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_of_the_copy_fails_the_data_directory() {
    let (fixture, node) = fixture_with_logs(6, 1).await;
    fixture.disk.fail_next_sync("directory.redb");
    fixture.obelisk.apply(log(7)).unwrap();
    eventually("the failure is reported", || node.health.get() != pyralog_disk::DiskHealth::Good)
        .await;
    node.kill().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn requests_wait_until_the_directory_copy_is_read() {
    let fixture = Fixture::new(2);
    let pharaoh = Pharaoh::new(PharaohOptions {
        endpoints: vec![fixture.obelisk.endpoint()],
        hub: Default::default(),
        clock: Arc::clone(&fixture.clock),
        entropy: Arc::new(SimEntropy::new(7)),
    });
    pharaoh.lane().enable();
    let short = Duration::from_millis(20);
    let early = pharaoh.call(ObeliskRequest::NewProducerId, short).await.unwrap_err();
    assert_eq!(early.code, ErrorCode::Unavailable);
    pharaoh.call(ObeliskRequest::Status, short).await.unwrap();
    pharaoh.hub().publish(Arc::default());
    pharaoh.call(ObeliskRequest::NewProducerId, short).await.unwrap();
}
