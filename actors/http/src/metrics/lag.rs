//! The lag of consumer groups for `GET /metrics`.

use super::PrometheusPage;
use crate::actors::SNAPSHOT_TIMEOUT;
use crate::context::HttpContext;
use futures::{StreamExt, stream};
use pyralog_groups::{ClusterGroups, GroupState, Groups, PartitionOffset};
use pyralog_model::PartitionId;
use pyralog_shen::Shen;
use tokio::time::{Instant, timeout, timeout_at};

/// The most series in a response. More of them would take megabytes in every scrape.
const SERIES_MAX: usize = 10_000;
/// Groups whose offsets are fetched at the same time.
const CONCURRENT_FETCHES_MAX: usize = 16;

/// One series.
struct PartitionLag {
    group: String,
    log: String,
    partition: u32,
    lag: Option<u64>,
    expired: Option<u64>,
}

/// Writes the lag of all groups that this node coordinates, for each partition with a committed
/// offset.
pub async fn write_group_lags(context: &HttpContext, page: &mut PrometheusPage) {
    let (Some(groups), Some(shen)) = (&context.groups, &context.shen) else { return };
    let mut lags = Vec::new();
    let is_complete = collect_lags(groups, shen, &mut lags).await;
    write_lags(&lags, is_complete, page);
    let help = "Idle groups that were deleted, because their coordinator was nearly full.";
    page.metrics(&[(
        "pyralog_consumer_groups_evicted_total",
        "counter",
        help,
        &groups.evictions(),
    )]);
}

/// The sum of these lags. `None` if some are missing.
pub async fn total_lag(context: &HttpContext) -> Option<u64> {
    let mut lags = Vec::new();
    let is_complete =
        collect_lags(context.groups.as_ref()?, context.shen.as_ref()?, &mut lags).await;
    is_complete.then(|| lags.iter().filter_map(|series| series.lag).sum())
}

/// An offset that a group has committed.
struct CommittedOffset {
    group: String,
    id: PartitionId,
    offset: PartitionOffset,
}

/// Returns false if series are missing, because there are too many, or a coordinator or another
/// node did not respond in time.
async fn collect_lags(groups: &Groups, shen: &Shen, lags: &mut Vec<PartitionLag>) -> bool {
    let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
    let mut committed = Vec::new();
    let fetched = timeout_at(deadline, collect_offsets(groups, shen, &mut committed)).await;
    let mut is_complete = fetched.unwrap_or(false) && committed.len() <= SERIES_MAX;
    committed.truncate(SERIES_MAX);
    let ids: Vec<PartitionId> = committed.iter().map(|committed| committed.id).collect();
    // Partitions of other nodes get some time of their own.
    let Ok(watermarks) = timeout(SNAPSHOT_TIMEOUT, shen.records().offsets(&ids)).await else {
        return false;
    };
    let all_groups = ClusterGroups::new(groups, shen);
    let watermarks = Vec::from_iter(watermarks.into_iter().map(Result::ok));
    let (names, offsets): (Vec<_>, Vec<_>) =
        committed.into_iter().map(|it| (it.group, it.offset)).unzip();
    let counts = all_groups.lags(&offsets, &watermarks).await;
    let figures = watermarks.into_iter().zip(counts);
    for ((group, offset), (watermarks, lag)) in names.into_iter().zip(offsets).zip(figures) {
        is_complete &= lag.is_some() || offset.committed.is_none();
        let expired = watermarks.and_then(|watermarks| all_groups.expired(&offset, watermarks));
        let (log, partition) = (offset.partition.topic, offset.partition.partition);
        lags.push(PartitionLag { group, log, partition, lag, expired });
    }
    is_complete
}

/// Returns false if groups are missing.
async fn collect_offsets(
    groups: &Groups,
    shen: &Shen,
    committed: &mut Vec<CommittedOffset>,
) -> bool {
    let Ok(mut list) = groups.list_local(&GroupState::ALIVE).await else { return false };
    // Abandoned groups must not take the series of active groups.
    list.sort_by_key(|group| group.members == 0);
    let fetch = |group: String| async move {
        let offsets = groups.fetch_with_counts(group.clone()).await;
        offsets.map(|offsets| (group, offsets))
    };
    let names = list.into_iter().map(|group| group.group);
    let fetches = stream::iter(names).map(fetch).buffered(CONCURRENT_FETCHES_MAX);
    let mut fetches = std::pin::pin!(fetches);
    let mut is_complete = true;
    while let Some(next) = fetches.next().await {
        match next {
            Ok((group, offsets)) => {
                let new = offsets.into_iter().filter_map(|offset| existing(shen, &group, offset));
                committed.extend(new);
            }
            Err(_) => is_complete = false,
        }
        if committed.len() > SERIES_MAX {
            return false;
        }
    }
    is_complete
}

/// `None` if the partition does not exist, or has neither a committed offset nor a stored loss.
fn existing(shen: &Shen, group: &str, offset: PartitionOffset) -> Option<CommittedOffset> {
    let of =
        (offset.committed.is_some() || offset.expired.count > 0).then_some(&offset.partition)?;
    let log = shen.view().log(&of.topic).filter(|log| of.partition < log.partitions)?;
    let id = PartitionId::new(log.number.0, of.partition);
    Some(CommittedOffset { group: group.to_owned(), id, offset })
}

fn write_lags(lags: &[PartitionLag], is_complete: bool, page: &mut PrometheusPage) {
    let mut write = |name, kind, help, value: fn(&PartitionLag) -> Option<u64>| {
        page.family(name, kind, help);
        for series in lags {
            let (group, log, partition) =
                (&series.group, &series.log, series.partition.to_string());
            if let Some(value) = value(series) {
                page.value(
                    name,
                    &[("group", group), ("log", log), ("partition", &partition)],
                    value,
                );
            }
        }
    };
    let help = "Records of the partition that the group has not read yet.";
    write("pyralog_consumer_group_lag", "gauge", help, |series| series.lag);
    let help = "An upper bound of the records that the log has removed before the group read them.";
    write("pyralog_consumer_group_expired_total", "counter", help, |series| series.expired);
    page.metrics(&[(
        "pyralog_consumer_group_lag_complete",
        "gauge",
        "0 if pyralog_consumer_group_lag lacks series: too many, or a node did not respond.",
        &u8::from(is_complete),
    )]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_log_and_partition_is_a_series() {
        let lag = |group: &str, lag| PartitionLag {
            group: group.to_owned(),
            log: "flights".to_owned(),
            partition: 3,
            lag: Some(lag),
            expired: None,
        };
        let mut page = PrometheusPage::default();
        write_lags(&[lag("readers", 17), lag("a\"} 1\nfake{x=\"", 0)], false, &mut page);
        let series: Vec<&str> = page.0.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(
            series,
            [
                r#"pyralog_consumer_group_lag{group="readers",log="flights",partition="3"} 17"#,
                r#"pyralog_consumer_group_lag{group="a\"} 1\nfake{x=\"",log="flights",partition="3"} 0"#,
                "pyralog_consumer_group_lag_complete 0",
            ]
        );
    }
}
