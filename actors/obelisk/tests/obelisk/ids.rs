//! Ids of the Obelisk's own lane are unique and increase.

use crate::fixture::{Fixture, RunningObelisk};
use pyralog_env::{Clock, WallMillis};
use pyralog_model::{CounterNumber, ErrorCode, Lane, LogicalTime, ScarabId};
use pyralog_pharaoh::{ObeliskRequest, ObeliskResponse};
use std::time::Duration;

async fn after(running: &RunningObelisk, after: Option<ScarabId>) -> ScarabId {
    match running.call_until_served(ObeliskRequest::CausalId { after }).await {
        Ok(ObeliskResponse::Ids(id)) => id,
        other => panic!("{other:?}"),
    }
}

/// Claims ids while the clock runs. The lane may be ahead of the clock if its bound was raised just
/// before the service was killed.
async fn ids_in_time(fixture: &Fixture, running: &RunningObelisk, count: u32) -> ScarabId {
    let passing = async {
        loop {
            tokio::time::sleep(Duration::from_millis(20)).await;
            fixture.advance_ms(100);
        }
    };
    tokio::select! {
        first = running.new_ids(count) => first,
        () = passing => unreachable!("the loop is endless"),
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn ids_increase_over_stops_kills_power_cuts_and_clock_jumps() {
    let mut fixture = Fixture::new(1);
    let mut running = fixture.start().await;
    let mut last = ScarabId(0);
    for round in 0..30_u64 {
        for step in 0..10_u64 {
            let count = 1 + (step * 37 + round) as u32 % 5_000;
            let first = ids_in_time(&fixture, &running, count).await;
            assert!(first > last, "round {round} step {step}: {last} and then {first}");
            last = first.nth(u64::from(count) - 1);
            fixture.advance_ms(1 + step * 300);
            if step == 5 && round % 3 == 0 {
                let victim = ["services/scarab", "council", "replica", "arena"];
                let victim = victim[(round / 3 % 4) as usize];
                running.tree.kill(&format!("pyralog/obelisk/{victim}")).await.unwrap();
                // A restarted service continues at the bound, up to three seconds ahead.
                fixture.advance_ms(3_000);
            }
        }
        match round % 3 {
            0 => running.stop().await,
            1 => fixture.cut_power(running, round),
            _ => fixture.kill_process(running),
        }
        fixture.clock.jump_wall(
            [86_400_000, -86_400_000, -86_400_000, 86_400_000, -7][(round % 5) as usize],
        );
        fixture.advance_ms(60_000);
        running = fixture.start().await;
        // So does a new process after the wall clock went back, as soon as it serves.
        running.detail("pyralog/obelisk/services/scarab", "ids_issued").await;
        fixture.advance_ms(3_000);
    }
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn causal_timestamps_are_later_than_the_given_id() {
    let mut fixture = Fixture::new(2);
    let running = fixture.start().await;
    let first = after(&running, None).await;
    let second = after(&running, Some(first)).await;
    assert!(second > first && second.time() > first.time());
    let soon = ScarabId::compose(second.time().plus_ms(500), second.lane());
    let third = after(&running, Some(soon)).await;
    assert!(third.time() > soon.time());
    // Within one millisecond, ids of a higher lane are greater.
    let greatest = ScarabId::compose(third.time(), Lane::new(1023).unwrap());
    assert!(after(&running, Some(greatest)).await > greatest);
    for far in [second.time().plus_ms(2_000), LogicalTime::MAX] {
        let seen = Some(ScarabId::compose(far, second.lane()));
        let refused = running.call(ObeliskRequest::CausalId { after: seen }).await;
        running.expect_error(refused, ErrorCode::ClockAhead);
    }
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn issued_ids_are_counted_and_the_lane_is_released() {
    let mut fixture = Fixture::new(3);
    let running = fixture.start().await;
    for count in [1, 10, 100_000] {
        running.new_ids(count).await;
    }
    for count in [0, u32::MAX] {
        let refused = running.call(ObeliskRequest::NewIds(count)).await;
        running.expect_error(refused, ErrorCode::RequestInvalid);
    }
    assert_eq!(running.detail("pyralog/obelisk/services/scarab", "ids_issued").await, 100_011);
    assert_eq!(running.directory().lanes().filter(|lane| lane.holder.is_some()).count(), 1);
    running.stop().await;
    let running = fixture.start().await;
    assert_eq!(running.counter_value(CounterNumber::SCARAB_IDS).await.value, 100_011);
    // The last lease was released, and this start has a new one.
    fixture.advance_ms(3_000);
    running.new_ids(1).await;
    assert_eq!(running.directory().lanes().filter(|lane| lane.holder.is_some()).count(), 1);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_lease_is_extended_while_ids_are_requested() {
    let mut fixture = Fixture::new(4);
    let running = fixture.start().await;
    let mut last = ScarabId(0);
    for _ in 0..40 {
        let id = running.new_ids(1).await;
        assert!(id > last);
        last = id;
        fixture.advance_ms(100_000);
    }
    // Long after the lease has expired.
    fixture.advance_ms(10_000_000);
    assert!(running.new_ids(1).await > last);
    running.stop().await;
}

/// 2027-01-01 and 2037-01-01.
const YEAR_2027_MS: i64 = 1_798_761_600_000;
const YEAR_2037_MS: i64 = 2_114_380_800_000;

/// How many milliseconds a strict timestamp and an id are behind the wall clock.
async fn behind_the_wall(fixture: &Fixture, running: &RunningObelisk) -> [i64; 2] {
    // After a restart ids continue at the last bound, up to three seconds ahead.
    fixture.advance_ms(3_000);
    let strict = match running.call_until_served(ObeliskRequest::AllocateTimestamps(1)).await {
        Ok(ObeliskResponse::StrictTimestamps(first)) => first,
        other => panic!("{other:?}"),
    };
    let id = running.new_ids(1).await.time();
    [strict, id].map(|clock| fixture.clock.wall().0 - clock.unix_ms() as i64)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn ids_of_a_new_cluster_follow_the_wall_clock() {
    let mut fixture = Fixture::new(11);
    fixture.clock.set_wall(WallMillis(YEAR_2027_MS));
    let running = fixture.start().await;
    for behind_ms in behind_the_wall(&fixture, &running).await {
        assert!(behind_ms.abs() < 5_000, "{behind_ms}");
    }
    running.stop().await;
    // Now a wall clock that jumps ten years ahead is not followed, even if the clock is read before
    // the first lease.
    fixture.clock.set_wall(WallMillis(YEAR_2037_MS));
    let running = fixture.start().await;
    running.call_until_served(ObeliskRequest::Status).await.unwrap();
    for behind_ms in behind_the_wall(&fixture, &running).await {
        assert!(behind_ms > (YEAR_2037_MS - YEAR_2027_MS) / 2, "{behind_ms}");
    }
    running.stop().await;
}

/// Early versions did not follow the wall clock of a new cluster. Their directories have leases
/// from 2025-01-01.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_cluster_with_leases_of_2025_follows_the_wall_clock_after_a_restart() {
    let mut fixture = Fixture::new(12);
    let running = fixture.start_with_lane().await;
    running.stop().await;
    fixture.clock.set_wall(WallMillis(YEAR_2027_MS));
    let running = fixture.start().await;
    for behind_ms in behind_the_wall(&fixture, &running).await {
        assert!(behind_ms.abs() < 5_000, "{behind_ms}");
    }
    running.stop().await;
}
