//! Connections that are killed, refused, idle or slow, and a restart of the listener.

use super::client::frame;
use super::harness::{Harness, eventually};
use super::requests::{batch, fetch};
use crate::KafkaSettings;
use kafka_protocol::messages::*;
use pyralog_behaviour::TreeNode;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_connection_closes_only_its_own_socket() {
    let harness = Harness::start().await;
    let mut other = harness.with_log("flights", 1).await;
    let before = harness.connections().await;
    let mut client = harness.connect().await;
    client.call(0, &ApiVersionsRequest::default()).await;
    let is_mine = |node: &TreeNode| before.iter().all(|old| old.path != node.path);
    // The connection may respond before its supervisor has registered it.
    eventually("it runs", async || {
        harness.connections().await.iter().any(|node| is_mine(node) && node.state == "running")
    })
    .await;
    let now = harness.connections().await;
    let mine = now.iter().find(|node| is_mine(node)).unwrap();
    assert_eq!(mine.kind, "connection");
    assert_eq!(mine.details["peer"], client.stream.local_addr().unwrap().to_string());
    // Kill it during a fetch that would wait for an hour.
    client.send(11, &fetch("flights", 0, 0).with_max_wait_ms(3_600_000)).await;
    harness.tree.kill(&mine.path).await.unwrap();
    assert!(client.is_closed().await);
    eventually("it is not started again", async || {
        harness.connections().await.iter().all(|node| node.path != mine.path)
    })
    .await;
    assert_eq!(other.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_listener_refuses_no_client_and_keeps_its_connections() {
    let harness = Harness::start().await;
    let mut old = harness.connect().await;
    old.call(0, &ApiVersionsRequest::default()).await;
    for kills in 1..=5 {
        harness.tree.kill("root/kafka").await.unwrap();
        let mut new = harness.connect().await;
        assert_eq!(new.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
        eventually("the listener runs", async || {
            let root = harness.tree.snapshot(Duration::from_secs(5)).await;
            root.children.iter().any(|child| {
                child.id == "kafka" && child.state == "running" && child.restarts == kills
            })
        })
        .await;
    }
    assert_eq!(old.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_above_the_limit_is_closed() {
    let settings = KafkaSettings { connections_per_address_max: 2, ..KafkaSettings::default() };
    let harness = Harness::with(settings).await;
    let mut first = harness.connect().await;
    let mut second = harness.connect().await;
    for client in [&mut first, &mut second] {
        client.call(0, &ApiVersionsRequest::default()).await;
    }
    assert!(harness.connect().await.is_closed().await);
    drop(first);
    eventually("the limit allows another connection", async || {
        let mut third = harness.connect().await;
        // The write fails if the server has already closed the connection.
        let _ = third.stream.write_all(&frame(1, 0, &ApiVersionsRequest::default())).await;
        third.receive_frame().await.is_some()
    })
    .await;
    assert_eq!(second.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_and_slow_connections_are_closed_but_not_waiting_ones() {
    let settings = KafkaSettings {
        idle_timeout: Duration::from_millis(50),
        transfer_timeout: Duration::from_millis(50),
        ..KafkaSettings::default()
    };
    let harness = Harness::with(settings).await;
    let mut waiting = harness.with_log("flights", 1).await;
    waiting.send(11, &fetch("flights", 0, 0).with_max_wait_ms(300)).await;
    assert!(harness.connect().await.is_closed().await, "idle");
    let mut slow = harness.connect().await;
    slow.stream.write_all(&[0, 0, 0, 100, 0, 18]).await.unwrap();
    assert!(slow.is_closed().await, "half a request");
    assert_eq!(waiting.receive::<FetchRequest>(11).await.error_code, 0);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_never_reads_is_closed_and_its_memory_released() {
    let settings = KafkaSettings {
        transfer_timeout: Duration::from_millis(200),
        // The budget allows one response. The second client waits for the first.
        global_bytes_max: 4 << 20,
        ..KafkaSettings::default()
    };
    let harness = Harness::with(settings).await;
    let mut client = harness.with_log("flights", 1).await;
    for _ in 0..8 {
        client.append("flights", batch(&[&"x".repeat(900_000)])).await;
    }
    let mut request = fetch("flights", 0, 0);
    request.topics[0].partitions[0].partition_max_bytes = 4 << 20;
    let mut stalled = harness.connect().await;
    for _ in 0..20 {
        stalled.send(11, &request).await;
    }
    let response = client.call(11, &request).await;
    assert!(response.responses[0].partitions[0].records.as_ref().unwrap().len() > 900_000);
    eventually("the stalled connection is closed", async || harness.connections().await.len() == 1)
        .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_budgets_slow_clients_down_but_refuse_none() {
    let settings = KafkaSettings {
        connection_bytes_max: 200_000,
        global_bytes_max: 300_000,
        ..KafkaSettings::default()
    };
    let harness = Harness::with(settings).await;
    let client = harness.with_log("flights", 1).await;
    drop(client);
    let mut producers = Vec::new();
    for _ in 0..4 {
        let mut client = harness.connect().await;
        producers.push(tokio::spawn(async move {
            // Each request is larger than a connection's budget, or half of it.
            for size in [90_000, 250_000, 90_000, 250_000] {
                let appended = client.append("flights", batch(&[&"x".repeat(size)])).await;
                assert_eq!(appended.error_code, 0);
            }
        }));
    }
    for producer in producers {
        producer.await.unwrap();
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepted_requests_are_answered_during_a_shutdown() {
    let harness = Harness::start().await;
    let mut client = harness.with_log("flights", 1).await;
    client.send(11, &fetch("flights", 0, 0).with_max_wait_ms(500)).await;
    // The connection counts a request when it has accepted it.
    eventually("the fetch is accepted", async || {
        harness.connections().await.iter().any(|node| node.handled >= 2)
    })
    .await;
    let stopping = harness.tree.shutdown(Duration::from_secs(10));
    let (stopped, response) = tokio::join!(stopping, client.receive::<FetchRequest>(11));
    stopped.unwrap();
    assert_eq!(response.error_code, 0);
}
