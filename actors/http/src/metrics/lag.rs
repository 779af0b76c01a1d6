//! The lag of consumer groups for `GET /metrics`.

use super::PrometheusPage;
use crate::actors::SNAPSHOT_TIMEOUT;
use crate::context::HttpContext;
use futures::{StreamExt, stream};
use pyralog_groups::{FetchOffsets, GroupState, Groups, PartitionOffset};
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
    lag: u64,
}

/// Writes the lag of all groups that this node coordinates, for each partition with a committed
/// offset.
pub async fn write_group_lags(context: &HttpContext, page: &mut PrometheusPage) {
    let (Some(groups), Some(shen)) = (&context.groups, &context.shen) else { return };
    let mut lags = Vec::new();
    let is_complete = collect_lags(groups, shen, &mut lags).await;
    write_lags(&lags, is_complete, page);
}

/// The sum of these lags. `None` if some are missing.
pub async fn total_lag(context: &HttpContext) -> Option<u64> {
    let mut lags = Vec::new();
    let is_complete =
        collect_lags(context.groups.as_ref()?, context.shen.as_ref()?, &mut lags).await;
    is_complete.then(|| lags.iter().map(|series| series.lag).sum())
}

/// An offset that a group has committed.
struct CommittedOffset {
    group: String,
    log: String,
    partition: PartitionId,
    offset: i64,
}

/// Returns false if series are missing, because there are too many, or a coordinator or another
/// node did not respond in time.
async fn collect_lags(groups: &Groups, shen: &Shen, lags: &mut Vec<PartitionLag>) -> bool {
    let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
    let mut committed = Vec::new();
    let fetched = timeout_at(deadline, collect_offsets(groups, shen, &mut committed)).await;
    let mut is_complete = fetched.unwrap_or(false) && committed.len() <= SERIES_MAX;
    committed.truncate(SERIES_MAX);
    let ids: Vec<PartitionId> = committed.iter().map(|committed| committed.partition).collect();
    // Partitions of other nodes get some time of their own.
    let Ok(watermarks) = timeout(SNAPSHOT_TIMEOUT, shen.records().offsets(&ids)).await else {
        return false;
    };
    for (committed, watermarks) in committed.into_iter().zip(watermarks) {
        let CommittedOffset { group, log, partition, offset } = committed;
        match watermarks {
            Ok(watermarks) => {
                let (partition, lag) = (partition.partition.0, watermarks.lag(offset));
                lags.push(PartitionLag { group, log, partition, lag });
            }
            Err(_) => is_complete = false,
        }
    }
    is_complete
}

/// Returns false if groups are missing.
async fn collect_offsets(
    groups: &Groups,
    shen: &Shen,
    committed: &mut Vec<CommittedOffset>,
) -> bool {
    let Ok(list) = groups.list_local(&GroupState::ALIVE).await else { return false };
    let fetch = |group: String| async move {
        let offsets = groups.fetch(FetchOffsets { group: group.clone(), partitions: None }).await;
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

/// `None` if there is no committed offset, or the partition does not exist.
fn existing(shen: &Shen, group: &str, offset: PartitionOffset) -> Option<CommittedOffset> {
    let PartitionOffset { partition: of, committed } = offset;
    let log = shen.view().log(&of.topic).filter(|log| of.partition < log.partitions)?;
    let partition = PartitionId::new(log.number.0, of.partition);
    let offset = committed?.offset;
    Some(CommittedOffset { group: group.to_owned(), log: of.topic, partition, offset })
}

fn write_lags(lags: &[PartitionLag], is_complete: bool, page: &mut PrometheusPage) {
    let name = "pyralog_consumer_group_lag";
    page.family(name, "gauge", "Records of the partition that the group has not read yet.");
    for PartitionLag { group, log, partition, lag } in lags {
        let partition = partition.to_string();
        page.value(name, &[("group", group), ("log", log), ("partition", &partition)], lag);
    }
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
            lag,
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
