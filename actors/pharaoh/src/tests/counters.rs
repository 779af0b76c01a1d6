//! Counters: exact ones are dense and in order, leased ones never repeat a value.

use super::node::{Fixture, Node, eventually, eventually_async};
use crate::allocator::AllocatorRegistryMessage;
use crate::simulated::SimBehaviour;
use pyralog_model::{ApiError, CounterMode, CounterName, ErrorCode};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

async fn joined(fixture: &Fixture, presented: &[u128], next: u128) -> Node {
    let node = fixture.node().await;
    node.join(presented, next).await.unwrap();
    node
}

fn name(text: &str) -> CounterName {
    text.parse().unwrap()
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn exact_values_are_dense_and_in_order() {
    let fixture = Fixture::new(1);
    let node = joined(&fixture, &[], 1).await;
    let pharaoh = &node.pharaoh;
    let orders = name("orders");
    let code = |error: ApiError| error.code;
    let missing = pharaoh.next_values(&orders, 1).await.map_err(code);
    assert_eq!(missing.map(|issued| issued.first), Err(ErrorCode::CounterNotFound));
    let number = pharaoh.create_counter(orders.clone(), CounterMode::Exact).await.unwrap();
    let again = pharaoh.create_counter(orders.clone(), CounterMode::Exact).await.unwrap();
    assert_eq!(number, again);
    let other = pharaoh.create_counter(orders.clone(), CounterMode::Leased).await;
    assert_eq!(other.map_err(code), Err(ErrorCode::CounterExists));
    for first in 1..=20 {
        assert_eq!(pharaoh.next_values(&orders, 1).await.unwrap().first, first);
    }
    assert_eq!(pharaoh.next_values(&orders, 100).await.unwrap().first, 21);
    assert_eq!(pharaoh.counter_value(&orders).await.unwrap().value, 120);
    let none = pharaoh.next_values(&orders, 0).await.map_err(code).map(|issued| issued.first);
    assert_eq!(none, Err(ErrorCode::RequestInvalid));
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn leased_values_are_unique_over_crashes_and_lost_responses() {
    let fixture = Fixture::new(2);
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let hits = name("hits");
    for round in 0..4_u128 {
        let node = joined(&fixture, &[round], round + 1).await;
        let counter = node.pharaoh.create_counter(hits.clone(), CounterMode::Leased).await.unwrap();
        let mut callers = tokio::task::JoinSet::new();
        for caller in 0..8_u32 {
            let (pharaoh, hits, seen) = (node.pharaoh.clone(), hits.clone(), Arc::clone(&seen));
            callers.spawn(async move {
                let mut taken = 0;
                for turn in 0..200_u32 {
                    let count = (caller + turn) % 40 + 1;
                    if let Ok(issued) = pharaoh.next_values(&hits, count).await {
                        let mut seen = seen.lock().unwrap();
                        for value in issued.first..issued.first + u64::from(count) {
                            assert!(seen.insert(value), "{value} was issued twice");
                        }
                        taken += 1;
                    }
                }
                taken
            });
        }
        node.kill_actor(&format!("pharaoh/allocators/{}", counter.0)).await;
        fixture.obelisk.set_behaviour(SimBehaviour::LosesResponses);
        let asked = fixture.obelisk.request_count();
        eventually("a response is lost, or none was needed", || {
            fixture.obelisk.request_count() > asked
                || callers.is_empty()
                || callers.try_join_next().is_some()
        })
        .await;
        fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
        let taken: u32 = callers.join_all().await.into_iter().sum();
        assert!(taken > 0);
        node.kill().await;
    }
    assert!(seen.lock().unwrap().len() > 10_000);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn leased_values_need_an_obelisk_only_for_a_new_range() {
    let fixture = Fixture::new(3);
    let node = joined(&fixture, &[], 1).await;
    let hits = name("hits");
    node.pharaoh.create_counter(hits.clone(), CounterMode::Leased).await.unwrap();
    node.pharaoh.next_values(&hits, 1).await.unwrap();
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    let mut taken = 1;
    let refused = loop {
        match node.pharaoh.next_values(&hits, 1).await {
            Ok(_) => taken += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refused.code, ErrorCode::ObeliskAway);
    assert!(taken >= 1_000, "{taken}");
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    node.pharaoh.next_values(&hits, 1).await.unwrap();
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn counters_work_after_the_registry_is_killed() {
    let fixture = Fixture::new(4);
    let node = joined(&fixture, &[], 1).await;
    for round in 0..3 {
        let counter = name(&format!("counter-{round}"));
        node.pharaoh.create_counter(counter.clone(), CounterMode::Leased).await.unwrap();
        node.kill_actor("pharaoh/registry").await;
        let mut issued = Err(ApiError::unavailable("it"));
        eventually_async("the counter works", async || {
            issued = node.pharaoh.next_values(&counter, 1).await;
            issued.is_ok()
        })
        .await;
        assert_eq!(issued.unwrap().mode, CounterMode::Leased);
    }
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_idle_allocator_stops_and_starts_again() {
    let fixture = Fixture::new(6);
    let node = joined(&fixture, &[], 1).await;
    let hits = name("hits");
    let counter = node.pharaoh.create_counter(hits.clone(), CounterMode::Leased).await.unwrap();
    let mut last = 0;
    for _ in 0..3 {
        let first = node.pharaoh.next_values(&hits, 5).await.unwrap().first;
        assert!(first > last, "{first} after {last}");
        last = first + 4;
        let allocator = node.pharaoh.shared().allocators().get(&counter).cloned().unwrap();
        let registry = node.pharaoh.shared().registry().unwrap();
        registry.cast(AllocatorRegistryMessage::Stop(counter)).unwrap();
        eventually("the allocator has stopped", || {
            allocator.get_status() == ractor::ActorStatus::Stopped
        })
        .await;
    }
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn blocks_producer_ids_and_epoch_labels_are_unique() {
    let fixture = Fixture::new(5);
    let node = joined(&fixture, &[], 1).await;
    let hits = name("hits");
    node.pharaoh.create_counter(hits.clone(), CounterMode::Leased).await.unwrap();
    let mut first = node.pharaoh.lease_block(&hits, 100).await.unwrap();
    let mut second = node.pharaoh.lease_block(&hits, 100).await.unwrap();
    let mut seen = BTreeSet::new();
    while let Some(value) = first.next().or_else(|| second.next()) {
        assert!(seen.insert(value));
    }
    assert_eq!(seen.len(), 200);
    let ids = [
        node.pharaoh.new_producer_id().await.unwrap(),
        node.pharaoh.new_producer_id().await.unwrap(),
    ];
    assert!(ids[0] < ids[1]);
    let labels = node.pharaoh.new_epoch_labels(10).await.unwrap();
    assert_eq!(node.pharaoh.new_epoch_labels(1).await.unwrap(), labels + 10);
    node.stop().await;
}
