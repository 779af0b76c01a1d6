//! Leases of lanes: by the Obelisk's clock, and only to present starts.

use crate::fixture::{Fixture, RunningObelisk, node_start};
use pyralog_model::{ErrorCode, Incarnation, LogicalTime, NodeNumber};
use pyralog_pharaoh::{LaneGrant, ObeliskRequest, ObeliskResponse};

const TERM_MS: u64 = 600_000;

fn lease((node, incarnation): (NodeNumber, Incarnation), floor: LogicalTime) -> ObeliskRequest {
    ObeliskRequest::LeaseLane { node, incarnation, floor }
}

async fn granted(running: &RunningObelisk, request: ObeliskRequest) -> LaneGrant {
    match running.call(request).await {
        Ok(ObeliskResponse::LaneLeased(grant)) => grant,
        other => panic!("{other:?}"),
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_lane_is_leased_extended_and_released() {
    let mut fixture = Fixture::new(1);
    let running = fixture.start().await;
    let node = running.register_node(node_start("p1", 11, &[], 100)).await;
    let none = LogicalTime(0);
    let first = granted(&running, lease(node, none)).await;
    assert_eq!((first.from, first.to), (first.now, first.now.plus_ms(TERM_MS)));
    fixture.advance_ms(1_000);
    let second = granted(&running, lease(node, none)).await;
    assert_eq!((second.lane, second.from), (first.lane, first.from));
    assert_eq!((second.now, second.to), (first.now.plus_ms(1_000), first.to.plus_ms(1_000)));
    // The wall clock goes back a day. The Obelisk's clock does not.
    fixture.clock.jump_wall(-86_400_000);
    fixture.advance_ms(500);
    let third = granted(&running, lease(node, none)).await;
    assert_eq!(third.now, second.now.plus_ms(500));
    running.stop().await;
    let running = fixture.start().await;
    let fourth = granted(&running, lease(node, none)).await;
    assert!(fourth.now >= third.now, "also over a restart");
    assert_eq!(fourth.lane, first.lane, "the lease outlives the Obelisk's process");

    let used_to = first.from.plus(10);
    let (number, incarnation) = node;
    let release = |granted_to| ObeliskRequest::ReleaseLane {
        node: number,
        incarnation,
        lane: first.lane,
        granted_to,
        used_to,
    };
    // This release was under way while the lease was extended.
    running.expect_error(running.call(release(third.to)).await, ErrorCode::Fenced);
    let release = release(fourth.to);
    assert_eq!(running.call(release.clone()).await, Ok(ObeliskResponse::LaneReleased));
    running.expect_error(running.call(release).await, ErrorCode::Fenced);
    let restarted = running.register_node(node_start("p1", 11, &[100], 101)).await;
    running.expect_error(running.call(lease(node, none)).await, ErrorCode::Fenced);
    let floor = fourth.now.plus_ms(3_000);
    let fresh = granted(&running, lease(restarted, floor)).await;
    assert_eq!((fresh.from, fresh.to), (floor, floor.plus_ms(TERM_MS)));
    running.stop().await;
}
