//! The metrics of the share groups whose shards this node leads. So each group appears on one node.

use super::PrometheusPage;
use pyralog_api::SharePartition;
use pyralog_shares::Shares;

/// `None` if the number is unknown.
type Count = fn(&SharePartition) -> Option<u64>;

#[rustfmt::skip]
const SERIES: [(&str, &str, &str, Count); 8] = [
    ("pyralog_share_waiting", "gauge", "Offsets of a share group that wait for a worker. It is missing while a partition is not available.", |it| it.waiting),
    ("pyralog_share_locked", "gauge", "Records that workers have locked.", |it| it.if_available(it.locked)),
    ("pyralog_share_delayed", "gauge", "Records that wait for their time.", |it| Some(it.delayed)),
    ("pyralog_share_dead", "gauge", "Dead records that a retry would offer again.", |it| Some(it.dead)),
    ("pyralog_share_problems", "gauge", "Partitions in which the group does not work fully.", |it| Some(it.problem.is_some().into())),
    ("pyralog_share_dead_letters_total", "counter", "Dead letters that were written.", |it| Some(it.dead_letters)),
    ("pyralog_share_dropped_total", "counter", "Dead records without dead letters that the log has removed.", |it| Some(it.dropped)),
    ("pyralog_share_expired_total", "counter", "Unfinished offsets that the log has removed.", |it| it.if_available(it.expired)),
];

pub(super) async fn write(shares: &Shares, page: &mut PrometheusPage) {
    let groups = shares.describe_own().await;
    for (name, kind, help, count) in SERIES {
        page.family(name, kind, help);
        for group in &groups {
            for of_log in group.partitions.chunk_by(|one, next| one.log == next.log) {
                if let Some(sum) = of_log.iter().map(count).sum::<Option<u64>>() {
                    page.value(name, &[("group", &group.name), ("log", &of_log[0].log)], sum);
                }
            }
        }
    }
    let help = "Memory of this node's locked, delayed and dead records.";
    page.metrics(&[("pyralog_share_memory_bytes", "gauge", help, &shares.memory_bytes())]);
}
