//! `GET /metrics` in Prometheus' text format. The page is built from the present state of the node,
//! so there is no registry of metrics that must be updated.

mod lag;
mod mirrors;
mod replicas;
mod requests;
mod shares;
mod tier;

pub use lag::total_lag;
pub use requests::{RequestSeries, RouteMetrics, measure};

use crate::actors::SNAPSHOT_TIMEOUT;
use crate::context::HttpContext;
use crate::status;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use pyralog_api::Readiness;
use pyralog_behaviour::TreeNode;
use pyralog_groups::Transactions;
use pyralog_model::PartitionId;
use pyralog_pharaoh::{DirectoryCopyState, ObeliskRequest, ObeliskResponse};
use pyralog_shen::Shen;
use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;

/// A disk that hangs must not delay the other metrics.
const DISK_TIMEOUT: Duration = Duration::from_millis(500);

/// `GET /metrics`.
pub async fn metrics(context: HttpContext) -> Response {
    let mut page = PrometheusPage::default();
    write_node(&context, &mut page);
    write_coordination(&context, &mut page);
    if context.node_info.role.contains("obelisk") {
        write_own_obelisk(&context, &mut page).await;
    }
    write_partitions(&context, &mut page);
    write_disks(&context, &mut page).await;
    replicas::write_replicas(&context, &mut page).await;
    lag::write_group_lags(&context, &mut page).await;
    write_expired_of_triggers(&context, &mut page).await;
    write_transactions(&context, &mut page).await;
    context.mirrors.iter().for_each(|all| mirrors::write(all, &mut page));
    if let Some(shares) = &context.shares {
        shares::write(shares, &mut page).await;
    }
    if let Some(tree) = context.tree.get() {
        write_actors(&tree.snapshot(SNAPSHOT_TIMEOUT).await, &mut page);
    }
    context.route_metrics.write(&mut page);
    (context.additional_metrics)(&mut page);
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page.0).into_response()
}

/// The folder and the free bytes of each disk that answers.
pub async fn free_bytes(shen: &Shen) -> Vec<(PathBuf, u64)> {
    let disks =
        timeout(DISK_TIMEOUT, shen.view().own_disks()).await.into_iter().flatten().flatten();
    disks.filter_map(|disk| Some((disk.path, disk.free_bytes?))).collect()
}

async fn write_disks(context: &HttpContext, page: &mut PrometheusPage) {
    let (Some(shen), name) = (&context.shen, "pyralog_disk_free_bytes") else { return };
    page.family(name, "gauge", "Free bytes on the disk with this folder.");
    for (path, bytes) in free_bytes(shen).await {
        page.value(name, &[("path", &path.to_string_lossy())], bytes);
    }
}

async fn write_expired_of_triggers(context: &HttpContext, page: &mut PrometheusPage) {
    let (Some(durable), name) = (&context.durable, "pyralog_trigger_expired") else { return };
    let (statuses, mut sums) = (durable.own_feed_statuses(), BTreeMap::new());
    let counts = durable.expired_offsets(&statuses).await;
    for (status, count) in statuses.iter().zip(counts) {
        let sum = sums.entry(status.full_name()).or_insert(Some(0_u64));
        *sum = sum.zip(count).map(|(sum, count)| sum + count);
    }
    page.family(name, "gauge", "Offsets that the log has removed before the trigger read them.");
    for (trigger, sum) in sums {
        sum.into_iter().for_each(|sum| page.value(name, &[("trigger", &trigger)], sum));
    }
}

#[rustfmt::skip]
async fn write_transactions(context: &HttpContext, page: &mut PrometheusPage) {
    let Some((groups, shen)) = context.groups.as_ref().zip(context.shen.as_ref()) else { return };
    let ages = Transactions::new(groups, shen).unfinished_ages().await;
    let oldest = ages.iter().max().copied().unwrap_or_default().as_secs_f64();
    page.metrics(&[
        ("pyralog_transactions_open", "gauge", "Transactions of this node's coordinators that are open or lack markers.", &ages.len()),
        ("pyralog_transaction_oldest_seconds", "gauge", "The age of the oldest of them.", &oldest),
    ]);
}

#[rustfmt::skip]
fn write_node(context: &HttpContext, page: &mut PrometheusPage) {
    let info = &context.node_info;
    page.family("pyralog_build_info", "gauge", "Always 1. The labels have version and role.");
    page.value("pyralog_build_info", &[("version", &info.version), ("role", &info.role)], 1);
    let is_ready = context.current_readiness() == Readiness::Ready;
    let uptime = context.clock.monotonic().since(info.started).as_secs_f64();
    page.metrics(&[
        ("pyralog_ready", "gauge", "1 while the node serves.", &u8::from(is_ready)),
        ("pyralog_boot", "counter", "Starts with this data directory.", &info.boot.0),
        ("pyralog_uptime_seconds", "counter", "Seconds since the start.", &uptime),
        ("pyralog_http_requests_total", "counter", "HTTP requests since the HTTP server was started.", &context.requests.load(Ordering::Relaxed)),
    ]);
    if let Some(trust) = context.access.trust() {
        page.metrics(&[("pyralog_tls_certificate_expiry_seconds", "gauge", "When the certificate for clients ends, in seconds since 1970.", &(trust.expires_ms() / 1_000))]);
    }
    if let Some(bytes) = status::resident_bytes() {
        page.metrics(&[("process_resident_memory_bytes", "gauge", "Resident memory in bytes.", &bytes)]);
    }
}

/// Writes the state of the Obelisks as this node sees them, its calls to them, and the lane leased
/// from them.
#[rustfmt::skip]
fn write_coordination(context: &HttpContext, page: &mut PrometheusPage) {
    let (state, hub) = (context.pharaoh.state(), context.pharaoh.hub());
    let (calls, lane) = (state.calls, &state.lane);
    page.family("pyralog_obelisk_up", "gauge", "1 while the Obelisk responds to this node.");
    for endpoint in &state.endpoints {
        page.value("pyralog_obelisk_up", &[("endpoint", &endpoint.name)], u8::from(endpoint.up));
    }
    page.family("pyralog_obelisk_calls_total", "counter", "Calls to the Obelisks, by outcome.");
    for (outcome, count) in [
        ("done", calls.succeeded),
        ("refused", calls.rejected),
        ("away", calls.unavailable),
        ("in-doubt", calls.unknown),
    ] {
        page.value("pyralog_obelisk_calls_total", &[("outcome", outcome)], count);
    }
    let is_diverged = matches!(hub.state(), DirectoryCopyState::Diverged(_));
    page.metrics(&[
        ("pyralog_obelisk_hedges_total", "counter", "Calls that were also sent to another Obelisk, because the first one had not responded yet.", &calls.hedged),
        ("pyralog_obelisk_overtaken_total", "counter", "Calls in which a later Obelisk responded first.", &calls.hedge_wins),
        ("pyralog_renewals_total", "counter", "Renewals of the token that proves that no copy of this node runs.", &state.renewals),
        ("pyralog_directory_index", "counter", "Index of the last change in this node's copy of the directory.", &hub.directory().last_index()),
        ("pyralog_directory_diverged", "gauge", "1 if the history of the Obelisks' directory differs from that of this node's copy.", &u8::from(is_diverged)),
        ("pyralog_ids_issued_total", "counter", "Scarab ids issued from this node's lane.", &lane.issued),
        ("pyralog_ids_refused_total", "counter", "Requests for Scarab ids that failed because the lane was not leased or had no durable bound.", &lane.refused),
        ("pyralog_lane_lease_remaining_ms", "gauge", "Milliseconds for which this node can issue Scarab ids without an Obelisk.", &lane.remaining_ms),
        ("pyralog_lane_raises_total", "counter", "Times that the durable bound of this node's lane was raised.", &lane.raises),
    ]);
}

/// Writes the counts of the Obelisk in this process, unless it is restarting.
#[rustfmt::skip]
async fn write_own_obelisk(context: &HttpContext, page: &mut PrometheusPage) {
    let response = context.pharaoh.call(ObeliskRequest::Status, SNAPSHOT_TIMEOUT).await;
    let Ok(ObeliskResponse::Status(status)) = response else { return };
    page.metrics(&[
        ("pyralog_sessions_total", "counter", "Producer ids issued by the Obelisks.", &status.producer_ids),
        ("pyralog_epoch_labels_total", "counter", "Labels of leader epochs issued by the Obelisks.", &status.epoch_labels),
        ("pyralog_counters", "gauge", "Counters created by users.", &status.counters),
        ("pyralog_lanes_leased", "gauge", "Lanes of Scarab ids that are leased at present.", &status.lanes_leased),
    ]);
}

fn write_partitions(context: &HttpContext, page: &mut PrometheusPage) {
    let Some(shen) = &context.shen else { return };
    tier::write(shen, page);
    let mut partitions = Vec::new();
    for log in shen.view().logs() {
        for partition in 0..log.partitions {
            if let Ok(view) = shen.records().partition(PartitionId::new(log.number.0, partition)) {
                partitions.push((log.name.to_string(), partition.to_string(), view));
            }
        }
    }
    let name = "pyralog_partition_start_offset";
    page.family(name, "gauge", "Offset of the oldest record.");
    for (log, partition, view) in &partitions {
        if let Some(start) = view.exact_start() {
            page.value(name, &[("log", log), ("partition", partition)], start);
        }
    }
    let name = "pyralog_partition_high_watermark";
    page.family(name, "gauge", "Offset after the newest committed record.");
    for (log, partition, view) in &partitions {
        page.value(name, &[("log", log), ("partition", partition)], view.watermarks.high);
    }
}

#[rustfmt::skip]
fn write_actors(root: &TreeNode, page: &mut PrometheusPage) {
    let nodes = root.all();
    let mut series = |name, kind, help, value: fn(&TreeNode) -> u64| {
        page.family(name, kind, help);
        nodes.iter().for_each(|node| page.value(name, &[("path", &node.path)], value(node)));
    };
    series("pyralog_actor_restarts_total", "counter", "Restarts of the actor.", |node| node.restarts);
    series("pyralog_actor_handled_total", "counter", "Messages that the actor has handled since its last start.", |node| node.handled);
    series("pyralog_actor_mailbox_depth", "gauge", "Messages waiting for the actor. 0 if the actor does not count them.", |node| node.mailbox_depth);
}

/// Writes metrics to a page.
pub type AdditionalMetrics = Arc<dyn Fn(&mut PrometheusPage) + Send + Sync>;

/// A page in Prometheus' text format.
#[derive(Default)]
pub struct PrometheusPage(String);

impl PrometheusPage {
    /// Writes metrics without labels: name, type, meaning and value.
    pub fn metrics(&mut self, metrics: &[(&str, &str, &str, &dyn Display)]) {
        for (name, kind, help, value) in metrics {
            self.family(name, kind, help);
            self.value(name, &[], value);
        }
    }

    /// The value of a metric without labels, or zero if the page lacks it.
    pub(crate) fn read<T: FromStr + Default>(&self, name: &str) -> T {
        let value = self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.and_then(|value| value.parse().ok()).unwrap_or_default()
    }

    /// Writes the head of a metric.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Writes a value of the metric whose head was written last.
    pub fn value(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        let labels: Vec<_> =
            labels.iter().map(|(label, text)| format!("{label}=\"{}\"", escape(text))).collect();
        let labels =
            if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        let _ = writeln!(self.0, "{name}{labels} {value}");
    }
}

fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped() {
        let mut page = PrometheusPage::default();
        page.value("m", &[("path", "a\"b\\c\nd")], 1.5);
        assert_eq!(page.0, "m{path=\"a\\\"b\\\\c\\nd\"} 1.5\n");
    }
}
