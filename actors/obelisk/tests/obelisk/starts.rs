//! Registration of starts: the Obelisk's own first. Copies of data directories are rejected.

use crate::fixture::{Fixture, node_start};
use pyralog_env::Disk;
use pyralog_model::{CounterMode, ErrorCode, Incarnation, NodeNumber, StartToken};
use pyralog_pharaoh::ObeliskRequest;
use std::path::Path;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_obelisk_founds_its_cluster_and_registers_itself() {
    let mut fixture = Fixture::new(1);
    let running = fixture.start().await;
    let membership = running.membership();
    assert_eq!(
        (membership.cluster, membership.node, membership.incarnation),
        (fixture.cluster, NodeNumber(1), Incarnation(1))
    );
    let directory = running.directory();
    assert_eq!(directory.node(membership.node).unwrap().roles, fixture.start.roles);
    // A restarted actor is not another start of the node.
    running.tree.kill("pyralog/obelisk/directory").await.unwrap();
    running.new_producer_id().await;
    assert_eq!(running.membership().incarnation, Incarnation(1));
    running.stop().await;
    let running = fixture.start().await;
    assert_eq!(running.membership().incarnation, Incarnation(2));
    // Neither is a process that was killed before it had stored its registration.
    fixture.kill_process(running);
    let running = fixture.restart().await.unwrap();
    assert_eq!(running.membership().incarnation, Incarnation(2));
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn starts_are_numbered_and_copies_are_rejected() {
    let mut fixture = Fixture::new(2);
    let running = fixture.start().await;
    // After this the Obelisk changes its directory only for others.
    running.new_ids(1).await;
    let first = running.register_node(node_start("p1", 11, &[], 100)).await;
    assert_eq!(first, (NodeNumber(2), Incarnation(2)));
    let index = running.directory().last_index();
    assert_eq!(
        running.register_node(node_start("p1", 11, &[], 100)).await,
        first,
        "a repeated request"
    );
    assert_eq!(running.directory().last_index(), index, "a repeated request changes nothing");
    assert_eq!(running.register_node(node_start("p1", 11, &[100], 101)).await.1, Incarnation(3));
    let copy = running.call(ObeliskRequest::StartNode(node_start("p1", 11, &[100], 102))).await;
    running.expect_error(copy, ErrorCode::NodeCopied);
    let namesake = running.call(ObeliskRequest::StartNode(node_start("p1", 12, &[], 103))).await;
    running.expect_error(namesake, ErrorCode::NodeNameTaken);
    let own_name = running.call(ObeliskRequest::StartNode(node_start("o1", 13, &[], 104))).await;
    running.expect_error(own_name, ErrorCode::NodeNameTaken);
    running.stop().await;
    let running = fixture.start().await;
    let copy = running.call(ObeliskRequest::StartNode(node_start("p1", 11, &[100], 102))).await;
    running.expect_error(copy, ErrorCode::NodeCopied);
    assert_eq!(running.register_node(node_start("p1", 11, &[101], 105)).await.1, Incarnation(5));
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_obelisk_with_old_tokens_does_not_start() {
    let mut fixture = Fixture::new(3);
    fixture.start().await.stop().await;
    fixture.start.presented = vec![StartToken(77)];
    fixture.start.next = StartToken(78);
    let refused = fixture.restart().await.err().expect("the start fails");
    assert!(
        refused.starts_with("node-copied: node 'o1' was started from another copy"),
        "{refused}"
    );
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_new_arena_continues_after_all_allocated_values() {
    let mut fixture = Fixture::new(4);
    let running = fixture.start().await;
    let counter = running.create_counter("a", CounterMode::Exact).await;
    let (producer_id, value) = (running.new_producer_id().await, running.claim(counter, 5).await);
    running.stop().await;
    fixture.disk.remove_file(Path::new("/data/obelisk/arena")).unwrap();
    let running = fixture.start().await;
    assert!(
        running.new_producer_id().await > producer_id
            && running.claim(counter, 1).await > value + 4
    );
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_obelisk_that_lost_its_group_does_not_start_as_a_new_one() {
    let mut fixture = Fixture::new(6);
    let running = fixture.start().await;
    running.new_producer_id().await;
    running.stop().await;
    // First this file alone, then also the others beside it.
    for lost in ["groups.redb", "arena", "lane"] {
        fixture.disk.remove_file(&Path::new("/data/obelisk").join(lost)).unwrap();
        let refused = fixture.start_without_joining().await.err().expect("the start fails");
        assert!(refused.contains("has lost what the Obelisks agreed on"), "{refused}");
    }
}

/// A power cut early in the first start does not count as lost data.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_interrupted_first_start_can_be_repeated() {
    let mut fixture = Fixture::new(7);
    for seed in 0..40 {
        fixture.disk.arm_crash_at(1 + 7 * seed);
        if let Ok(running) = fixture.start_without_joining().await {
            let off = async {
                while !fixture.disk.is_off() {
                    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                }
            };
            tokio::select! {
                _ = running.pharaoh.join(fixture.start.clone()) => {}
                () = off => {}
            }
            running.tree.root().kill();
        }
        fixture.disk.crash(seed);
    }
    let running = fixture.start().await;
    assert!(running.new_producer_id().await > 0);
    running.stop().await;
}
