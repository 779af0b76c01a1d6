//! `pyralog status`: shows the cluster and one node.

mod copies;
mod tiers;

use crate::client::{ApiClient, block_on};
use crate::flags::ApiFlags;
use copies::CopiesStatus;
use pyralog_api::{
    ActivityResponse, BackupSummary, LaneLease, NodeDescription, ObeliskEndpointStatus,
    PlannerDescription, StatusResponse,
};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde::Serialize;
use std::time::Duration;
use tiers::{ClusterStatus, TierStatus};

/// The status of a node, and the tiers and nodes of the cluster as this node sees them.
#[derive(Serialize)]
struct StatusReport {
    /// `None` if the server is an Obelisk or of an earlier version.
    copies: Option<CopiesStatus>,
    warnings: Vec<String>,
    /// `None` if the cluster needs no planner, or the server cannot tell.
    planner: Option<PlannerDescription>,
    /// `None` if the cluster uses no bucket.
    backup: Option<BackupSummary>,
    tiers: [TierStatus; 2],
    nodes: Vec<NodeDescription>,
    #[serde(flatten)]
    node: StatusResponse,
}

pub fn run(api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let scheme = if client.has_tls() { "https" } else { "http" };
    let ClusterStatus { tiers, node, nodes, partitions, mut warnings, planner, backup } =
        block_on(tiers::fetch(&client))?;
    if partitions.is_some() {
        warnings.extend(full_disks(&client));
    }
    let copies = partitions.as_deref().map(CopiesStatus::of);
    let report = StatusReport { copies, warnings, planner, backup, tiers, nodes, node };
    api.print(&report, || {
        let rows = rows(report.node.clone(), scheme).into_iter();
        let lines: Vec<_> =
            rows.filter_map(|(name, value)| Some(format!("{name:8} {}", value?))).collect();
        let nodes = match report.nodes.len() {
            // The lines below describe the only node.
            0 | 1 => String::new(),
            _ => {
                let partitions = partitions.as_deref().unwrap_or_default();
                format!("{}\n\n", tiers::node_table(&report.nodes, partitions))
            }
        };
        let warnings = report
            .warnings
            .iter()
            .map(|text| format!("\nwarning: {}", output::escape_control(text)));
        let notes = report.planner.iter().flat_map(|planner| &planner.notes);
        let notes = notes.map(|note| format!("\nplanner: {}", output::escape_control(note)));
        let backup = report
            .backup
            .iter()
            .flat_map(crate::backup::summary_lines)
            .map(|line| format!("\nbackup: {line}"));
        let remarks: String = warnings.chain(notes).chain(backup).collect();
        let copies = report.copies.as_ref();
        let copies = copies.map(|copies| format!("{}{remarks}\n\n", copies.describe()));
        let (copies, tiers) = (copies.unwrap_or_default(), tiers::table(&report.tiers));
        format!("{copies}{tiers}\n\n{nodes}{}", lines.join("\n"))
    })?;
    let StatusResponse { node, obelisk_failure, .. } = &report.node;
    obelisk_failure.as_ref().map_or(Ok(()), |failure| {
        let message = format!("the Obelisk of node '{node}' does not work: {failure}");
        Err(Failure::failed(message)
            .help("the node restarts it; `pyralog actors` and the node's log show why it ends"))
    })
}

/// A server of an earlier release does not report them.
fn full_disks(client: &ApiClient) -> impl Iterator<Item = String> {
    let activity = block_on(client.get::<ActivityResponse>("/v1/cluster/activity"));
    let nodes = activity.into_iter().flat_map(|it| it.nodes);
    let full = nodes.filter(|it| it.activity.as_ref().is_some_and(|it| it.disk_full));
    full.map(|it| {
        format!("the disk of {} is full; docs/disk-full.md says how to free it", it.node.name)
    })
}

/// Label and value of each line. Lines without a value are not printed.
fn rows(status: StatusResponse, scheme: &str) -> Vec<(&'static str, Option<String>)> {
    let number = status.number.map_or("not registered yet".into(), |n| format!("number {n}"));
    let state = match &status.waits_for {
        None => status.readiness.to_string(),
        Some(reason) => format!("{}: {reason}", status.readiness),
    };
    let mut rows = vec![
        ("node", Some(format!("{} ({number})", status.node))),
        ("role", Some(status.role)),
        ("state", Some(state)),
        ("version", Some(status.version)),
        ("cluster", status.cluster),
        ("level", status.feature_level.map(|level| format!("feature level {level}"))),
        ("start", status.incarnation.map(|count| format!("number {count}"))),
        ("index", status.directory_index.map(|index| directory(index, status.directory_copy))),
        ("error", status.coordination_error),
    ];
    let is_alone = !status.obelisks.is_empty() && status.obelisks.iter().all(|obelisk| !obelisk.up);
    let without_lease = (is_alone && status.logs.is_some())
        .then(|| "none; records get no ids until an Obelisk answers".to_owned());
    let obelisks = status.obelisks.into_iter().map(|line| ("obelisk", Some(obelisk(line))));
    rows.extend(obelisks);
    rows.extend([
        ("lease", status.lease.map(lease).or(without_lease)),
        ("ids", status.ids_issued.map(|count| format!("{count} issued"))),
        ("store", Some(format!("{} (boot {})", status.store, status.boot))),
        ("data", Some(status.data_dir)),
        ("kafka", status.kafka_address),
        ("sql", status.sql_address),
        ("link", status.link_address),
        ("http", Some(format!("{scheme}://{}", status.http_address))),
        ("up", whole_seconds(status.uptime_ms)),
        (
            "logs",
            status.logs.zip(status.partitions).map(|(l, p)| format!("{l} with {p} partitions")),
        ),
        ("memory", status.resident_bytes.map(output::format_size)),
    ]);
    rows
}

fn directory(index: u64, copy: Option<String>) -> String {
    let copy = copy.map_or_else(String::new, |state| format!(", {state}"));
    format!("{index} of the directory{copy}")
}

fn obelisk(ObeliskEndpointStatus { endpoint, up, error }: ObeliskEndpointStatus) -> String {
    match (up, error) {
        (true, _) => format!("{endpoint} is up"),
        (false, Some(error)) => format!("{endpoint} is unavailable: {error}"),
        (false, None) => format!("{endpoint} was not contacted yet"),
    }
}

fn lease(LaneLease { lane, remaining_ms }: LaneLease) -> String {
    format!("lane {lane} for {}", whole_seconds(remaining_ms).unwrap_or_default())
}

/// Formats a duration without its fraction of a second.
pub(crate) fn whole_seconds(millis: u64) -> Option<String> {
    let time = jiff::SignedDuration::try_from(Duration::from_secs(millis / 1000)).ok()?;
    Some(format!("{time:#}"))
}
