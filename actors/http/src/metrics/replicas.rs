//! The state of the copies of partitions for `GET /metrics`.

use super::PrometheusPage;
use crate::context::HttpContext;
use pyralog_model::NodeNumber;
use pyralog_shen::PartitionReplicas;

/// Writes how many partitions lack a leader or a copy.
pub async fn write_replicas(context: &HttpContext, page: &mut PrometheusPage) {
    let Some(shen) = &context.shen else { return };
    page.metrics(&[(
        "pyralog_leader_changes_total",
        "counter",
        "Times that this node became the leader of a partition with several copies.",
        &shen.view().leader_changes(),
    )]);
    // This fails only while the node stops.
    if let Ok(partitions) = shen.view().replicas(None).await {
        write_counts(&ReplicaCounts::of(shen.view().node(), &partitions), page);
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct ReplicaCounts {
    led: u64,
    under_replicated: u64,
    one_in_sync: u64,
    below_minimum: u64,
    without_leader: u64,
    lag_max: u64,
}

impl ReplicaCounts {
    fn of(here: NodeNumber, partitions: &[PartitionReplicas]) -> ReplicaCounts {
        let mut counts = ReplicaCounts::default();
        for partition in partitions {
            match partition.leader() {
                None => counts.without_leader += 1,
                Some(leader) if leader.node == here => {
                    counts.led += 1;
                    counts.under_replicated += u64::from(partition.is_under_replicated());
                    let (in_sync, all) = (partition.in_sync(), partition.replicas.len());
                    counts.one_in_sync += u64::from(in_sync == 1 && all > 1);
                    counts.below_minimum += u64::from(in_sync < partition.min_in_sync);
                }
                Some(_) => {}
            }
            let own = partition.replicas.iter().find(|replica| replica.node == here);
            let lag = own.and_then(|replica| replica.lag).unwrap_or(0);
            counts.lag_max = counts.lag_max.max(lag);
        }
        counts
    }
}

#[rustfmt::skip]
fn write_counts(counts: &ReplicaCounts, page: &mut PrometheusPage) {
    page.metrics(&[
        ("pyralog_partitions_led", "gauge", "Partitions that this node leads.", &counts.led),
        ("pyralog_partitions_under_replicated", "gauge", "Partitions that this node leads and of which another copy is missing or incomplete.", &counts.under_replicated),
        ("pyralog_partitions_one_copy_in_sync", "gauge", "Partitions with several copies that this node leads and of which no other copy is in sync.", &counts.one_in_sync),
        ("pyralog_partitions_below_min_in_sync", "gauge", "Partitions that this node leads and that refuse writes with acks=all, because too few copies are in sync.", &counts.below_minimum),
        ("pyralog_partitions_without_leader", "gauge", "Partitions of the cluster that have no leader, as this node sees them.", &counts.without_leader),
        ("pyralog_replica_lag_records", "gauge", "The most records that a copy on this node lacks compared with its leader.", &counts.lag_max),
    ]);
}
