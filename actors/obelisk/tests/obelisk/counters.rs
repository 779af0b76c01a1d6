//! Counters, producer ids and epoch labels: no value is issued twice, whatever happens to the
//! Obelisk. After a clean stop no value is skipped.

use crate::fixture::{Fixture, RunningObelisk, TIMEOUT};
use pyralog_disk::DiskHealth;
use pyralog_model::{CounterMode, CounterNumber, ErrorCode};
use pyralog_pharaoh::{CLAIM_MAX, ObeliskRequest, ObeliskResponse, ObeliskService};
use std::collections::BTreeSet;
use std::path::Path;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn counters_skip_nothing_after_a_clean_stop() {
    let mut fixture = Fixture::new(1);
    let running = fixture.start().await;
    let exact = running.create_counter("orders", CounterMode::Exact).await;
    let leased = running.create_counter("lines", CounterMode::Leased).await;
    assert_eq!((exact.0, leased.0), (16, 17));
    assert_eq!(
        running.create_counter("orders", CounterMode::Exact).await,
        exact,
        "the counter exists"
    );
    let other = ObeliskRequest::CreateCounter {
        name: "orders".parse().unwrap(),
        mode: CounterMode::Leased,
    };
    running.expect_error(running.call(other).await, ErrorCode::CounterExists);
    assert_eq!(running.counter_value(exact).await.value, 0);
    assert_eq!(running.claim(exact, 1).await, 1);
    assert_eq!(running.claim(exact, 250).await, 2, "more than a block");
    assert_eq!(running.claim(leased, 1_000_000).await, 1);
    // The next range is being allocated. A stop at that moment would skip it.
    let allocated = async {
        while running.counter_value(leased).await.durable_bound == 1_000_000 {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, allocated).await.expect("the next range is allocated ahead");
    let view = running.counter_value(exact).await;
    assert!(view.value == 251 && view.durable_bound >= 251, "{view:?}");
    assert_eq!(running.new_epoch_labels(5).await, 1);
    running.stop().await;
    let running = fixture.start().await;
    assert_eq!(running.counter_value(exact).await.value, 251);
    assert_eq!(running.claim(exact, 1).await, 252);
    assert_eq!(running.claim(leased, 1).await, 1_000_001);
    assert_eq!(running.new_epoch_labels(1).await, 6);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn nothing_is_issued_twice_over_stops_kills_and_power_cuts() {
    let mut fixture = Fixture::new(2);
    let mut values = [Vec::new(), Vec::new(), Vec::new(), Vec::new()];
    let mut running = fixture.start().await;
    let exact = running.create_counter("exact", CounterMode::Exact).await;
    let leased = running.create_counter("leased", CounterMode::Leased).await;
    for round in 0..60_u64 {
        for step in 0..12_u64 {
            values[0].push((running.claim(exact, 1).await, 1));
            let count = 1 + (round * 7 + step * 13) % 90;
            values[1].push((running.claim(leased, count as u32).await, count));
            values[2].push((running.new_producer_id().await, 1));
            values[3].push((running.new_epoch_labels(3).await, 3));
            let victim = match (round % 6, step) {
                (0, 6) => "pyralog/obelisk/arena",
                (1, 6) => "pyralog/obelisk/directory",
                (2, 6) => "pyralog/obelisk/services/counters",
                (3, 6) => "pyralog/obelisk/services/sessions",
                _ => continue,
            };
            running.tree.kill(victim).await.unwrap();
        }
        let before = values[0].last().unwrap().0;
        match round % 3 {
            0 => running.stop().await,
            1 => fixture.cut_power(running, round),
            _ => fixture.kill_process(running),
        }
        // Long enough for the supervisors to forget the restarts.
        fixture.advance_ms(60_000);
        running = fixture.start().await;
        let view = running.counter_value(exact).await;
        match round % 3 {
            0 => assert_eq!(view.value, before, "round {round}: exact after a clean stop"),
            _ => assert!(view.value >= before && view.value <= before + 200, "round {round}"),
        }
    }
    running.stop().await;
    for (kind, values) in values.iter().enumerate() {
        assert!(values.windows(2).all(|pair| pair[0].0 + pair[0].1 <= pair[1].0), "{kind}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn concurrent_claims_share_syncs() {
    let mut fixture = Fixture::new(3);
    fixture.arena.fsync_on_increment = true;
    let running = fixture.start().await;
    let counter = running.create_counter("a", CounterMode::Exact).await;
    assert_eq!(running.claim(counter, 1).await, 1);
    let raises_before = running.detail("pyralog/obelisk/arena", "raises").await;
    let claims = (0..500).map(|_| {
        let handle = running.handle.clone();
        tokio::spawn(async move {
            match handle.call(ObeliskRequest::ClaimValues { counter, count: 2 }).await {
                Ok(ObeliskResponse::ValuesClaimed(first)) => first,
                other => panic!("{other:?}"),
            }
        })
    });
    let mut seen = BTreeSet::new();
    for claim in claims.collect::<Vec<_>>() {
        let first = claim.await.unwrap();
        assert!(seen.insert(first) && seen.insert(first + 1), "{first} was issued twice");
    }
    assert_eq!(seen, (2..=1_001).collect(), "each increment is synced: no gaps");
    let raises = running.detail("pyralog/obelisk/arena", "raises").await - raises_before;
    assert!(raises < 400, "{raises} syncs for 500 claims");
    fixture.cut_power(running, 5);
    let running = fixture.start().await;
    assert_eq!(running.claim(counter, 1).await, 1_002);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn invalid_claims_are_rejected() {
    let mut fixture = Fixture::new(4);
    let running = fixture.start().await;
    let counter = running.create_counter("a", CounterMode::Exact).await;
    for (counter, count, code) in [
        (counter, 0, ErrorCode::RequestInvalid),
        (counter, CLAIM_MAX + 1, ErrorCode::RequestInvalid),
        (CounterNumber(17), 1, ErrorCode::CounterNotFound),
        (CounterNumber::PRODUCER_IDS, 1, ErrorCode::CounterNotFound),
        (CounterNumber(u64::MAX), 1, ErrorCode::CounterNotFound),
    ] {
        let refused = running.call(ObeliskRequest::ClaimValues { counter, count }).await;
        running.expect_error(refused, code);
    }
    assert_eq!(running.counter_value(CounterNumber::PRODUCER_IDS).await.value, 0);
    let unknown = running.call(ObeliskRequest::GetCounter(CounterNumber(99))).await;
    running.expect_error(unknown, ErrorCode::CounterNotFound);
    let own = ObeliskRequest::CreateCounter {
        name: "sessions".parse().unwrap(),
        mode: CounterMode::Exact,
    };
    running.expect_error(running.call(own).await, ErrorCode::CounterNameInvalid);
    assert_eq!(running.claim(counter, CLAIM_MAX).await, 1);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failed_sync_stops_all_counters_for_good() {
    let mut fixture = Fixture::new(6);
    let running = fixture.start().await;
    let counter = running.create_counter("a", CounterMode::Exact).await;
    assert_eq!(running.claim(counter, 1).await, 1);
    fixture.disk.fail_next_sync("arena");
    let refused = running.call(ObeliskRequest::ClaimValues { counter, count: 1_000 }).await;
    running.expect_error(refused, ErrorCode::StorageFailed);
    assert!(matches!(running.health.get(), DiskHealth::Failed { .. }));
    let refused = running.call(ObeliskRequest::ClaimValues { counter, count: 1 }).await;
    running.expect_error(refused, ErrorCode::StorageFailed);
    let refused = running.call(ObeliskRequest::NewProducerId).await;
    running.expect_error(refused, ErrorCode::StorageFailed);
    assert_eq!(running.tree_node("pyralog/obelisk/arena").await.state, "failstop");
    running.stop().await;
    fixture.advance_ms(60_000);
    let running = fixture.start().await;
    let next = running.claim(counter, 1).await;
    assert!((2..=1_201).contains(&next), "{next}");
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_damaged_counter_does_not_affect_others() {
    let mut fixture = Fixture::new(7);
    fixture.arena.fsync_on_increment = true;
    let running = fixture.start().await;
    let damaged = running.create_counter("damaged", CounterMode::Exact).await;
    let sound = running.create_counter("sound", CounterMode::Exact).await;
    for counter in [damaged, sound] {
        assert_eq!(running.claim(counter, 1).await, 1);
    }
    // Damage both copies of its bound. The header has the position of the durable area.
    let arena = Path::new("/data/obelisk/arena");
    let header = fixture.disk.read_file(arena).unwrap();
    let at = u64::from_le_bytes(header[48..56].try_into().unwrap()) + damaged.0 * 32;
    [0, 1, 4096, 4097].iter().for_each(|byte| fixture.disk.flip_bit(arena, at + byte, 3).unwrap());
    let claims = (0..200).map(|n| {
        let handle = running.handle.clone();
        let counter = if n % 2 == 0 { damaged } else { sound };
        tokio::spawn(async move {
            (n, handle.call(ObeliskRequest::ClaimValues { counter, count: 1 }).await)
        })
    });
    for claim in claims.collect::<Vec<_>>() {
        match claim.await.unwrap() {
            (n, outcome) if n % 2 == 0 => {
                running.expect_error(outcome, ErrorCode::StorageCorrupt);
            }
            (_, outcome) => {
                assert!(matches!(outcome, Ok(ObeliskResponse::ValuesClaimed(_))), "{outcome:?}")
            }
        }
    }
    assert_eq!(running.claim(sound, 1).await, 102);
    running.new_producer_id().await;
    assert_eq!(running.health.get(), DiskHealth::Good);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_failure_elsewhere_in_the_data_directory_stops_all_issuing() {
    let mut fixture = Fixture::new(8);
    let running = fixture.start().await;
    let counter = running.create_counter("a", CounterMode::Exact).await;
    assert_eq!(running.claim(counter, 1).await, 1);
    running.new_producer_id().await;
    running.new_ids(10).await;
    running.health.fail("the WAL");
    let victims = ["none", "services/scarab", "services/sessions", "arena", "directory"];
    for victim in victims {
        // Restarted actors must not issue either. `none` is no actor.
        let _ = running.tree.kill(&format!("pyralog/obelisk/{victim}")).await;
        let create =
            ObeliskRequest::CreateCounter { name: "b".parse().unwrap(), mode: CounterMode::Exact };
        for request in [
            ObeliskRequest::ClaimValues { counter, count: 1 },
            ObeliskRequest::NewProducerId,
            ObeliskRequest::NewEpochLabels(1),
            ObeliskRequest::NewIds(1),
            create,
        ] {
            assert_stops(&running, victim, request).await;
        }
    }
    drop(running);
}

/// Waits until the request fails, and checks that it keeps failing.
async fn assert_stops(running: &RunningObelisk, victim: &str, request: ObeliskRequest) {
    let refused = tokio::time::timeout(TIMEOUT, async {
        loop {
            match running.call(request.clone()).await {
                Ok(_) => tokio::time::sleep(std::time::Duration::from_millis(1)).await,
                Err(error) => return error,
            }
        }
    });
    let refused = refused.await;
    let refused = refused.unwrap_or_else(|_| panic!("{victim}: {request:?} still succeeds"));
    // A command may have reached the disk before the failure.
    let codes = [
        ErrorCode::StorageFailed,
        ErrorCode::Unavailable,
        ErrorCode::Timeout,
        // This Obelisk cannot commit any more; another one may.
        ErrorCode::Elsewhere,
    ];
    assert!(codes.contains(&refused.code), "{victim}: {request:?}: {refused}");
    let again = running.call(request.clone()).await;
    assert!(again.is_err(), "{victim}: {request:?}: {again:?}");
}
