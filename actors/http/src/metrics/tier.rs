//! The metrics of the bucket.

use super::PrometheusPage;
use pyralog_shen::Shen;
use std::sync::atomic::Ordering::Relaxed;

/// Writes nothing on a node without a bucket.
#[rustfmt::skip]
pub(super) fn write(shen: &Shen, page: &mut PrometheusPage) {
    let Ok(tier) = shen.view().tier() else { return };
    let (report, counters) = (shen.view().own_backup_report(), tier.bucket.counters());
    let lag_ms = report.partitions.values().filter_map(|it| it.lag_ms).max().unwrap_or(0);
    let errors = report.errors.len() + report.partitions.values().filter(|it| it.error.is_some()).count();
    page.metrics(&[
        ("pyralog_tier_lag_seconds", "gauge", "For how long the oldest record that is not uploaded has waited on this node.", &(lag_ms as f64 / 1e3)),
        ("pyralog_tier_restore_point_age_seconds", "gauge", "The last restore point has all records up to this long ago. Only the Pyramid that takes the points reports more than 0.", &tier.point_age().unwrap_or_default().as_secs_f64()),
        ("pyralog_tier_errors", "gauge", "Partitions of this node whose last upload has failed, plus 1 for an error of the whole node.", &errors),
        ("pyralog_tier_requests_total", "counter", "Requests to the bucket.", &counters.requests.load(Relaxed)),
        ("pyralog_tier_failed_requests_total", "counter", "Requests to the bucket that have failed.", &counters.failed_requests.load(Relaxed)),
        ("pyralog_tier_uploaded_bytes_total", "counter", "Bytes written to the bucket.", &counters.uploaded_bytes.load(Relaxed)),
        ("pyralog_tier_downloaded_bytes_total", "counter", "Bytes read from the bucket.", &counters.downloaded_bytes.load(Relaxed)),
        ("pyralog_tier_cache_bytes", "gauge", "Bytes of blocks and indexes of the bucket in memory.", &tier.cache.bytes()),
    ]);
}
