//! Ids of the node's own lane over outages, expired leases, crashes and restarts.

use super::node::{Fixture, Node, eventually, node_start};
use crate::simulated::SimBehaviour;
use crate::{LaneHandle, ObeliskRequest};
use pyralog_model::{ErrorCode, Lane, ScarabId, StoreId};
use std::collections::BTreeSet;
use std::time::Duration;

async fn joined(fixture: &Fixture, presented: &[u128], next: u128) -> Node {
    let node = fixture.node().await;
    node.join(presented, next).await.unwrap();
    node.wait_for_lease().await;
    node
}

/// Claims ids in different numbers and checks that they increase.
async fn issue(lane: &LaneHandle, claims: u32, last: &mut u64) {
    for count in 0..claims {
        let count = count % 7 + 1;
        lane.wait_ready().await;
        let mut first = None;
        eventually("a claim succeeds", || {
            lane.is_ready();
            first = lane.claim(count);
            first.is_some()
        })
        .await;
        let first = first.unwrap();
        for index in 0..u64::from(count) {
            let id = first.nth(index).0;
            assert!(id > *last, "{id} after {last}");
            *last = id;
        }
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn ids_increase_over_crashes_clean_stops_and_other_lanes() {
    let fixture = Fixture::new(2);
    let mut last = 0;
    let mut lanes = BTreeSet::new();
    for round in 0..12_u128 {
        let node = joined(&fixture, &[round], round + 1).await;
        let lane = node.pharaoh.lane();
        issue(&lane, 200, &mut last).await;
        lanes.insert(node.pharaoh.state().lane.lane.unwrap());
        match round % 3 {
            0 => node.stop().await,
            1 => node.kill().await,
            _ => {
                node.kill().await;
                fixture.disk.crash(round as u64);
            }
        }
        assert_eq!(lane.claim(1), None, "the lane is closed");
    }
    assert!(lanes.len() > 1, "after a crash the node gets another lane: {lanes:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_first_claim_succeeds_on_a_slow_disk() {
    let fixture = Fixture::new(21);
    let node = joined(&fixture, &[], 1).await;
    fixture.disk.set_sync_time(Duration::from_millis(200));
    let lane = node.pharaoh.lane();
    lane.wait_ready().await;
    assert!(lane.claim(1).is_some());
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_node_that_no_obelisk_has_accepted_waits_for_no_lease() {
    let node = Fixture::new(22).node().await;
    let lane = node.pharaoh.lane();
    assert!(lane.is_ready() && lane.claim(1).is_none());
    node.join(&[], 1).await.unwrap();
    node.wait_for_lease().await;
    lane.wait_ready().await;
    assert!(lane.claim(1).is_some());
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn two_nodes_never_issue_the_same_id() {
    let fixture = Fixture::new(3);
    let node = joined(&fixture, &[], 1).await;
    let other = Fixture { disk: Fixture::new(4).disk, ..fixture.clone() };
    let other_node = other.node().await;
    other_node.pharaoh.join(node_start(StoreId(10), "two", &[], 7)).await.unwrap();
    other_node.wait_for_lease().await;
    let mut seen = BTreeSet::new();
    for pharaoh in [&node.pharaoh, &other_node.pharaoh] {
        for _ in 0..500 {
            assert!(seen.insert(pharaoh.new_ids(1).await.unwrap()));
        }
    }
    node.stop().await;
    other_node.stop().await;
    let held = fixture.obelisk.directory().lanes().filter(|lane| lane.holder.is_some()).count();
    assert_eq!(held, 0, "both lanes were released");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn ids_stop_when_the_lease_expires_in_an_outage_and_continue_after_it() {
    let fixture = Fixture::new(5);
    fixture.obelisk.set_lease_term_ms(400);
    let node = joined(&fixture, &[], 1).await;
    let lane = node.pharaoh.lane();
    let mut last = 0;
    issue(&lane, 50, &mut last).await;
    eventually("the copy is there", || node.pharaoh.hub().directory().last_index() > 0).await;
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    eventually("the lease has ended", || {
        lane.claim(1).is_none_or(|id| {
            last = last.max(id.0);
            false
        })
    })
    .await;
    lane.wait_ready().await;
    assert_eq!(lane.claim(1), None);
    let timeout = Duration::from_millis(50);
    let error = node.pharaoh.call(ObeliskRequest::NewIds(1), timeout).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ObeliskAway);
    assert!(node.pharaoh.hub().directory().last_index() > 0, "the copy is still served");
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    node.wait_for_lease().await;
    issue(&lane, 50, &mut last).await;
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_lease_is_extended_in_time_also_after_the_actor_was_killed() {
    let fixture = Fixture::new(6);
    // Longer than the lead of the durable bound, at which a restarted actor begins.
    fixture.obelisk.set_lease_term_ms(5_000);
    let node = joined(&fixture, &[], 1).await;
    let lane = node.pharaoh.lane();
    let mut last = 0;
    for _ in 0..2 {
        issue(&lane, 20, &mut last).await;
        node.kill_actor("pharaoh/lane").await;
    }
    issue(&lane, 20, &mut last).await;
    let leases = fixture.obelisk.directory().last_index();
    let mut refused = 0;
    eventually("an extension", || {
        match lane.claim(1) {
            Some(id) => {
                assert!(id.0 > last);
                last = id.0;
            }
            None => refused += 1,
        }
        lane.is_ready();
        fixture.obelisk.directory().last_index() > leases
    })
    .await;
    // The extension reaches the node a moment later.
    eventually("the lane has a lease", || node.pharaoh.state().lane.lane.is_some()).await;
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_later_start_of_the_node_stops_the_ids_of_this_one() {
    let fixture = Fixture::new(7);
    fixture.obelisk.set_lease_term_ms(400);
    let node = joined(&fixture, &[], 1).await;
    let lane = node.pharaoh.lane();
    let elsewhere = Fixture { disk: Fixture::new(8).disk, ..fixture.clone() };
    let second = elsewhere.node().await;
    second.join(&[1], 2).await.unwrap();
    eventually("the earlier start is fenced", || {
        let error = node.pharaoh.state().last_error;
        error.is_some_and(|error| error.code == ErrorCode::Fenced)
    })
    .await;
    assert_eq!(lane.claim(1), None);
    node.stop().await;
    second.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_of_the_bound_stops_ids_and_fails_the_data_directory() {
    let fixture = Fixture::new(9);
    let node = joined(&fixture, &[], 1).await;
    let lane = node.pharaoh.lane();
    fixture.disk.fail_next_sync("lane");
    lane.wait_ready().await;
    eventually("the lane is closed", || {
        lane.claim(1).is_none() && node.health.get() != pyralog_disk::DiskHealth::Good
    })
    .await;
    // The Obelisk is no substitute: its ids may be smaller than the ones issued here.
    assert!(node.pharaoh.new_ids(1).await.is_err());
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failure_elsewhere_in_the_data_directory_stops_ids() {
    let fixture = Fixture::new(14);
    let node = joined(&fixture, &[], 1).await;
    let lane = node.pharaoh.lane();
    issue(&lane, 20, &mut 0).await;
    node.health.fail("the WAL");
    eventually("the lane is closed", || lane.claim(1).is_none()).await;
    let leases = fixture.obelisk.directory().last_index();
    // A restarted actor does not open the lane again.
    node.kill_if_there("pharaoh/lane").await;
    assert!(node.pharaoh.new_ids(1).await.is_err());
    assert_eq!(lane.claim(1), None);
    assert_eq!(fixture.obelisk.directory().last_index(), leases);
    node.root.kill();
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn claims_wait_for_the_time_and_a_far_future_is_rejected() {
    let fixture = Fixture::new(13);
    let node = joined(&fixture, &[], 1).await;
    let mut last = ScarabId(0);
    for _ in 0..3 {
        // Two thirds of a second of the lane each.
        let first = node.pharaoh.new_ids(5_500_000).await.unwrap();
        assert!(first > last);
        last = first.nth(5_499_999);
    }
    let future = ScarabId::compose(last.time().plus_ms(60_000), last.lane());
    let error = node.pharaoh.causal_id(Some(future)).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ClockAhead);
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_later_time_of_another_node_is_confirmed_by_the_obelisks() {
    let fixture = Fixture::new(15);
    let node = joined(&fixture, &[], 1).await;
    let first = node.pharaoh.new_ids(1).await.unwrap();
    // Another node has leased its lane from a leader whose clock is a minute ahead.
    let seen = ScarabId::compose(first.time().plus_ms(60_000), Lane::new(900).unwrap());
    let refused = node.pharaoh.causal_id(Some(seen)).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::ClockAhead, "no leader has such a clock");
    fixture.obelisk.advance_clock_to(seen.time());
    let later = node.pharaoh.causal_id(Some(seen)).await.unwrap();
    assert!(later > seen, "{later:?} after {seen:?}");
    assert!(node.pharaoh.new_ids(1).await.unwrap() > later);
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn after_a_quick_restart_a_large_claim_waits_only_for_a_sync() {
    let fixture = Fixture::new(18);
    let node = joined(&fixture, &[], 1).await;
    node.pharaoh.new_ids(1).await.unwrap();
    node.kill().await;
    let node = joined(&fixture, &[1], 2).await;
    let began = fixture.clock.monotonic();
    let first = node.pharaoh.new_ids(1).await.unwrap();
    let now = u64::try_from(fixture.clock.wall().0).unwrap();
    assert!(first.time().unix_ms() > now + 1_000, "ids begin ahead of the time");
    // Nine tenths of a second of the lane.
    node.pharaoh.new_ids(7_300_000).await.unwrap();
    let waited = fixture.clock.monotonic().since(began);
    assert!(waited < Duration::from_millis(500), "{waited:?}");
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn causal_ids_are_later_than_the_given_id() {
    let fixture = Fixture::new(10);
    let node = joined(&fixture, &[], 1).await;
    let first = node.pharaoh.new_ids(10).await.unwrap();
    let seen = first.nth(5_000);
    let later = node.pharaoh.causal_id(Some(seen)).await.unwrap();
    assert!(later > seen);
    assert!(node.pharaoh.causal_id(None).await.unwrap() > later);
    // Within one millisecond, ids of a higher lane are greater.
    let number = later.lane().number();
    for lane in [number.saturating_sub(1), number, number + 1, 1_023] {
        let now = node.pharaoh.new_ids(1).await.unwrap().time().plus_ms(20);
        let seen = ScarabId::compose(now, Lane::new(lane).unwrap());
        let later = node.pharaoh.causal_id(Some(seen)).await.unwrap();
        assert!(later > seen, "{later:?} after {seen:?}");
    }
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_idle_lane_writes_nothing() {
    let fixture = Fixture::new(11);
    let node = joined(&fixture, &[], 1).await;
    let lane = node.pharaoh.lane();
    let mut last = 0;
    issue(&lane, 10, &mut last).await;
    let raises = lane.state().raises;
    assert!(raises >= 1);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(lane.state().raises, raises);
    node.stop().await;
}
