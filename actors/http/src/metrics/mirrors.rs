//! The metrics of the mirrored partitions that this node leads.

use super::PrometheusPage;
use pyralog_api::MirroredPartition;
use pyralog_mirror::Mirrors;

/// A mirror has no lag while that of one partition is unknown.
pub(super) fn write(mirrors: &Mirrors, page: &mut PrometheusPage) {
    let all = mirrors.own_progress();
    let name = "pyralog_mirror_partitions";
    page.family(name, "gauge", "Mirrored partitions that this node leads, by state.");
    for mirror in &all {
        for state in MirroredPartition::STATES {
            let count = mirror.partitions.iter().filter(|it| it.state == state).count();
            page.value(name, &[("mirror", &mirror.name), ("state", state)], count);
        }
    }
    let known = || all.iter().filter(|mirror| mirror.partitions.iter().all(|it| it.lag.is_some()));
    let name = "pyralog_mirror_lag_offsets";
    page.family(
        name,
        "gauge",
        "Offsets that these partitions have yet to copy. It is missing while a lag is unknown.",
    );
    for mirror in known() {
        let lag = mirror.partitions.iter().filter_map(|it| it.lag).fold(0, u64::saturating_add);
        page.value(name, &[("mirror", &mirror.name)], lag);
    }
    let name = "pyralog_mirror_lag_seconds";
    page.family(
        name,
        "gauge",
        "The greatest age of the newest record among those of them that have a lag.",
    );
    for mirror in known() {
        let lag_ms = mirror.partitions.iter().filter_map(|it| it.lag_ms).max().unwrap_or(0);
        page.value(name, &[("mirror", &mirror.name)], lag_ms as f64 / 1e3);
    }
    let name = "pyralog_mirror_fetched_bytes_total";
    page.family(name, "counter", "Bytes of batches that this node has fetched from the source.");
    all.iter()
        .for_each(|mirror| page.value(name, &[("mirror", &mirror.name)], mirror.fetched_bytes));
}
