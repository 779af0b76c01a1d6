//! Untrusted bytes, limits, and the state that actors report.

use crate::directory::create_log;
use crate::fixture::{Fixture, node_start};
use pyralog_cluster::LinkService;
use pyralog_directory::{BackupCommand, DirectoryCommand, FeatureLevel};
use pyralog_env::WallMillis;
use pyralog_env::sim::SimClock;
use pyralog_model::{
    COLUMNS_MAX, ClusterId, ColumnKind, CounterMode, CounterNumber, ErrorCode, LogNumber,
    ProducerId, Schema, SchemaColumn, StoreId,
};
use pyralog_obelisk::{ClientService, ObeliskHandle, ObeliskLimits};
use pyralog_pharaoh::{
    ObeliskRequest, ObeliskResponse, ObeliskService, decode_result, encode_request,
};
use std::sync::Arc;

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn every_message_gets_an_answer() {
    let mut fixture = Fixture::new(1);
    let running = fixture.start().await;
    let service = ClientService::new(running.handle.clone());
    let echo = service.call(encode_request(&ObeliskRequest::Echo(vec![1, 2, 3]))).await;
    assert_eq!(decode_result(&echo), Ok(ObeliskResponse::Echo(vec![1, 2, 3])));
    let producer_id = service.call(encode_request(&ObeliskRequest::NewProducerId)).await;
    assert_eq!(decode_result(&producer_id), Ok(ObeliskResponse::ProducerId(ProducerId(1))));
    let good = encode_request(&ObeliskRequest::LeaseLane {
        node: pyralog_model::NodeNumber(1),
        incarnation: pyralog_model::Incarnation(1),
        floor: pyralog_model::LogicalTime(u64::MAX),
    });
    for at in 0..good.len() {
        for value in [0, 1, 0x7f, 0xff] {
            let mut bytes = good.clone();
            bytes[at] = value;
            let _ = decode_result(&service.call(bytes).await);
        }
        let cut = service.call(good[..at].to_vec()).await;
        running.expect_error(decode_result(&cut), ErrorCode::RequestInvalid);
    }
    let long = service.call(vec![0; 1 << 20]).await;
    running.expect_error(decode_result(&long), ErrorCode::RequestInvalid);
    assert_eq!(running.new_producer_id().await, 2);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn without_actors_requests_fail_and_limits_are_enforced() {
    let clock = Arc::new(SimClock::new(WallMillis(0)));
    let handle = ObeliskHandle::new(StoreId(1), clock, ObeliskLimits::default());
    // The directory has not been read, so it is unknown whether the counter exists.
    let (counter, mode) = (CounterNumber::FIRST_USER_COUNTER, CounterMode::Exact);
    let of_counters = [
        ObeliskRequest::ClaimValues { counter, count: 1 },
        ObeliskRequest::GetCounter(counter),
        ObeliskRequest::CreateCounter { name: "a".parse().unwrap(), mode },
    ];
    let others = [ObeliskRequest::NewProducerId, ObeliskRequest::Status, ObeliskRequest::NewIds(1)];
    for request in others.into_iter().chain(of_counters) {
        let refused = handle.call(request.clone()).await.unwrap_err();
        let expect = match request {
            ObeliskRequest::CreateCounter { .. } => ErrorCode::Elsewhere,
            _ => ErrorCode::Unavailable,
        };
        assert_eq!(refused.code, expect, "{request:?}");
    }
    let mut fixture = Fixture::new(2);
    fixture.limits.requests_max = 0;
    let running = fixture.start_without_joining().await.unwrap();
    running.expect_error(running.call(ObeliskRequest::NewProducerId).await, ErrorCode::Overloaded);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn every_actor_reports_its_state() {
    let mut fixture = Fixture::new(3);
    let running = fixture.start().await;
    let counter = running.create_counter("a", CounterMode::Exact).await;
    running.claim(counter, 7).await;
    running.new_producer_id().await;
    running.new_epoch_labels(2).await;
    running.new_ids(5).await;
    let Ok(ObeliskResponse::Status(status)) = running.call(ObeliskRequest::Status).await else {
        panic!()
    };
    let seen = (status.counters, status.producer_ids, status.epoch_labels, status.lanes_leased);
    assert_eq!(seen, (1, 1, 2, 1));
    assert_eq!(
        (status.node, status.index),
        (running.membership().node, running.directory().last_index())
    );
    for (path, name, value) in [
        ("arena", "counters_active", 5),
        ("arena", "incarnation", 1),
        ("directory", "counters", 1),
        ("directory", "nodes", 1),
        ("services/sessions", "value", 1),
        ("services/epochs", "value", 2),
        ("services/counters", "values_issued", 7),
        ("council", "members", 1),
        ("services/scarab", "ids_issued", 5),
    ] {
        let path = format!("pyralog/obelisk/{path}");
        assert_eq!(running.detail(&path, name).await, value, "{path} {name}");
    }
    running.stop().await;
}

/// Gives the first log a schema whose names have this length in bytes.
fn alter_schema(columns: usize, name_bytes: usize) -> ObeliskRequest {
    let column =
        |number| SchemaColumn { name: format!("{number:q<name_bytes$}"), kind: ColumnKind::Text };
    let schema = Schema { version: 1, columns: (0..columns).map(column).collect() };
    ObeliskRequest::Propose(DirectoryCommand::AlterSchema { number: LogNumber(1), schema })
}

fn fixture_with_both_roles(seed: u64) -> Fixture {
    let mut fixture = Fixture::new(seed);
    fixture.start.roles.pyramid = true;
    fixture.start.advertised.insert(FeatureLevel::KEY.to_owned(), FeatureLevel::LATEST.to_string());
    fixture
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_command_that_an_obelisk_could_not_decode_does_not_enter_the_raft_log() {
    let running = fixture_with_both_roles(4).start_with_lane().await;
    let start_with_address = |bytes| {
        let mut start = node_start("p", 9, &[], 1);
        start.advertised.insert("http".to_owned(), "h".repeat(bytes));
        ObeliskRequest::StartNode(start)
    };
    for (request, code) in [
        (alter_schema(600, 120), ErrorCode::NotSupported),
        (alter_schema(0, 1), ErrorCode::SchemaInvalid),
        (start_with_address(70_000), ErrorCode::NotSupported),
        (start_with_address(400_000), ErrorCode::RequestInvalid),
    ] {
        running.expect_error(running.call(request).await, code);
    }
    let log_bytes = running.detail("pyralog/obelisk/replica", "log_bytes").await;
    assert!(log_bytes < 10_000, "{log_bytes} bytes");
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_largest_schema_is_committed_and_survives_a_restart() {
    let mut fixture = fixture_with_both_roles(5);
    let running = fixture.start().await;
    let service = ClientService::new(running.handle.clone());
    let raise = DirectoryCommand::RaiseLevel { level: FeatureLevel::LONG_COMMANDS };
    for request in [
        ObeliskRequest::Propose(raise),
        ObeliskRequest::Propose(create_log("survey")),
        alter_schema(COLUMNS_MAX, 255),
    ] {
        decode_result(&service.call(encode_request(&request)).await).unwrap();
    }
    running.stop().await;
    let running = fixture.start().await;
    let schema = running.directory().log_by_number(LogNumber(1)).unwrap().schema.clone();
    assert_eq!(schema.unwrap().columns.len(), COLUMNS_MAX);
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_full_directory_refuses_additions_until_a_log_is_deleted() {
    let mut fixture = fixture_with_both_roles(6);
    fixture.limits.directory_bytes_max = 20_000;
    let create = |name| ObeliskRequest::Propose(create_log(name));
    let mut running = fixture.start().await;
    running.call(create("a")).await.unwrap();
    running.call(alter_schema(200, 100)).await.unwrap();
    for _ in ["before a restart", "after it"] {
        let message =
            running.expect_error(running.call(create("b")).await, ErrorCode::RequestInvalid);
        assert!(message.contains("the cluster directory is full"), "{message}");
        running.stop().await;
        running = fixture.start().await;
    }
    running.expect_error(running.call(create("b")).await, ErrorCode::RequestInvalid);
    let delete = DirectoryCommand::DeleteLog { number: LogNumber(1) };
    running.call(ObeliskRequest::Propose(delete)).await.unwrap();
    running.call(create("b")).await.unwrap();
    running.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn the_restore_of_a_cluster_may_fill_the_directory() {
    let mut fixture = fixture_with_both_roles(7);
    fixture.limits.directory_bytes_max = 1;
    let running = fixture.start().await;
    let named = vec![("invoices".parse().unwrap(), CounterMode::Exact, 7)];
    for command in [
        DirectoryCommand::RaiseLevel { level: FeatureLevel::LATEST },
        DirectoryCommand::Backup(BackupCommand::BeginClusterRestore {
            source: ClusterId(9),
            last_log: LogNumber(5),
        }),
        DirectoryCommand::Backup(BackupCommand::RestoreCounters { named, internal: Vec::new() }),
    ] {
        running.call(ObeliskRequest::Propose(command)).await.unwrap();
    }
    assert_eq!(running.directory().counter_count(), 1);
    running.stop().await;
}
