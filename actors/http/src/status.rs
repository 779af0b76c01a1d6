//! `GET /v1/status`: the node at a glance.

use crate::context::HttpContext;
use crate::{health, ids};
use axum::Json;
use pyralog_api::{Decimal, LaneLease, ObeliskEndpointStatus, StatusResponse};
use pyralog_env::MonotonicTime;
use pyralog_model::{BootNumber, PartitionId, StoreId};
use pyralog_pharaoh::{DirectoryCopyState, EndpointStatus};
use pyralog_shen::Shen;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Properties of a node that do not change while it runs.
#[derive(Debug, Clone)]
pub struct NodeInfo {
    /// The version of the program.
    pub version: String,
    /// The name of the node.
    pub name: String,
    /// The roles of the node, such as `obelisk,pyramid`.
    pub role: String,
    /// The store.
    pub store: StoreId,
    /// The number of this start of the data directory.
    pub boot: BootNumber,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The address for Kafka clients; `None` on a node without logs.
    pub kafka_address: Option<SocketAddr>,
    /// The address for PostgreSQL clients; `None` if they cannot connect.
    pub sql_address: Option<SocketAddr>,
    /// The address for other nodes; `None` if they cannot connect.
    pub link_address: Option<SocketAddr>,
    /// The address of the HTTP server.
    pub http_address: SocketAddr,
    /// The host names that HTTP clients may use for this node, besides its addresses.
    pub http_hosts: Vec<String>,
    /// The time of the start.
    pub started: MonotonicTime,
}

/// `GET /v1/status`.
pub async fn status(context: HttpContext) -> Json<StatusResponse> {
    let info = &context.node_info;
    let directory = context.pharaoh.hub().directory();
    let pharaoh = context.pharaoh.state();
    let membership = pharaoh.membership;
    // While no Obelisk responds, the copy of the directory still has the number of this node.
    let known = directory.node_of_store(info.store);
    let number = membership.map(|member| member.node).or(known.map(|node| node.number));
    let logs: Vec<_> = directory.logs().filter(|log| !log.name.is_internal()).collect();
    let partitions = logs.iter().map(|log| u64::from(log.partitions)).sum();
    let has_logs = context.shen.is_some();
    let uptime = context.clock.monotonic().since(info.started);
    let lease = |lane| LaneLease { lane, remaining_ms: pharaoh.lane.remaining_ms };
    let obelisk = |endpoint: EndpointStatus| ObeliskEndpointStatus {
        endpoint: endpoint.name,
        up: endpoint.up,
        error: endpoint.last_error,
    };
    let readiness = context.current_readiness();
    Json(StatusResponse {
        version: info.version.clone(),
        role: info.role.clone(),
        readiness,
        waits_for: health::waits_for(readiness, &context),
        obelisk_failure: health::obelisk_failure(readiness, &context),
        node: info.name.clone(),
        number: number.map(|number| number.0),
        cluster: directory.cluster().map(|cluster| cluster.to_string()),
        incarnation: membership.map(|member| member.incarnation.0),
        directory_index: Some(directory.last_index()),
        feature_level: Some(directory.level().0),
        directory_copy: has_logs.then(|| directory_copy(context.pharaoh.hub().state())),
        coordination_error: pharaoh.last_error.map(|error| error.to_string()),
        obelisks: pharaoh.endpoints.into_iter().map(obelisk).collect(),
        lease: pharaoh.lane.lane.map(lease),
        ids_issued: Some(Decimal(pharaoh.lane.issued)),
        store: info.store.to_string(),
        boot: info.boot.0,
        data_dir: info.data_dir.display().to_string(),
        kafka_address: info.kafka_address.map(|address| address.to_string()),
        sql_address: info.sql_address.map(|address| address.to_string()),
        link_address: info.link_address.map(|address| address.to_string()),
        http_address: info.http_address.to_string(),
        uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
        logs: has_logs.then_some(logs.len() as u64),
        partitions: has_logs.then_some(partitions),
        records_appended: context.shen.as_ref().map(|shen| Decimal(records_appended(shen))),
        pyramids: directory.pyramids().count() as u64,
        lanes_leased: ids::leased_lanes(&context).len() as u64,
        resident_bytes: resident_bytes(),
    })
}

/// The sum of the high watermarks of all partitions that serve.
fn records_appended(shen: &Shen) -> u64 {
    let logs = shen.view().logs().into_iter().filter(|log| !log.internal);
    let partitions = logs.flat_map(|log| {
        (0..log.partitions).map(move |partition| PartitionId::new(log.number.0, partition))
    });
    partitions
        .filter_map(|partition| shen.records().watermarks(partition).ok())
        .map(|watermarks| watermarks.high.0)
        .sum()
}

fn directory_copy(state: DirectoryCopyState) -> String {
    match state {
        DirectoryCopyState::Stored => "kept".to_owned(),
        DirectoryCopyState::Following => "following".to_owned(),
        DirectoryCopyState::Waiting(reason) => format!("waiting: {reason}"),
        DirectoryCopyState::Diverged(reason) => format!("diverged: {reason}"),
    }
}

/// The resident memory of this process; `None` on a system without procfs.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kibibytes * 1024)
}
