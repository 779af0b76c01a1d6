//! `GET /v1/logs/{name}/page`: a few records of several partitions, merged by their timestamps.

use super::offset_at_time;
use super::page_source::PageSource;
use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::logs::{check_partition, find_whole_log};
use crate::request::{PathName, QueryParameters};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::future::try_join_all;
use pyralog_access::QuotaKind;
use pyralog_api::{ConsumedRecord, RecordPage};
use pyralog_model::PartitionId;
use pyralog_shen::LogMetadata;
use serde::Deserialize;
use std::ops::Range;

const PAGE_RECORDS: usize = 50;
const PARTITIONS_MAX: u32 = 64;
/// Each read holds a batch in memory.
const READS_AT_ONCE: usize = 8;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    /// A number or a range, such as `0-7`.
    partitions: Option<String>,
    /// The bounds are one offset for all partitions, or one for each, separated by dots.
    from: Option<String>,
    before: Option<String>,
    from_time: Option<i64>,
    /// The page has the last records between the bounds, the newest first.
    #[serde(default)]
    newest: bool,
    /// Gives the values that name a schema as JSON.
    #[serde(default)]
    decode: bool,
}

pub async fn page(
    WithLogs(context): WithLogs,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<PageQuery>,
) -> Result<Response, HttpError> {
    let log = find_whole_log(&context.shen, &name, query.partitions.is_some()).await?;
    let ids = partitions(&log, query.partitions.as_deref())?;
    let from = offsets("from", query.from.as_deref(), ids.len())?;
    let before = offsets("before", query.before.as_deref(), ids.len())?;
    let (mut sources, mut stored, mut offsets_pending) = (Vec::new(), Vec::new(), 0);
    for (at, watermarks) in context.shen.records().offsets(&ids).await.into_iter().enumerate() {
        let watermarks = watermarks?;
        let (first, last) = (watermarks.log_start.0, watermarks.stable.max(watermarks.log_start).0);
        let mut start = from[at].unwrap_or(first);
        if let Some(time) = query.from_time {
            start = start.max(offset_at_time(&context.shen, ids[at], time).await?.unwrap_or(last));
        }
        let end = before[at].unwrap_or(last).clamp(first, last);
        sources.push(PageSource::new(
            ids[at],
            start.clamp(first, end)..end,
            query.newest,
            query.decode,
        ));
        stored.push(first..last);
        offsets_pending += watermarks.high.0.saturating_sub(last);
    }
    let records = merge(&context, &mut sources).await?;
    let covered: Vec<_> = sources.iter().map(PageSource::covered).collect();
    let cursor = |bound: fn(&Range<u64>) -> u64| {
        let offsets = Vec::from_iter(covered.iter().map(|range| bound(range).to_string()));
        // Without the dot, the offset would also apply to partitions that are added later.
        offsets.join(".") + if ids.len() == 1 { "." } else { "" }
    };
    let body = super::json_line(&RecordPage {
        records,
        start: cursor(|range| range.start),
        end: cursor(|range| range.end),
        offsets_before: covered.iter().zip(&stored).map(|(page, all)| page.start - all.start).sum(),
        offsets_after: covered.iter().zip(&stored).map(|(page, all)| all.end - page.end).sum(),
        offsets_pending,
    });
    context.throttle(QuotaKind::Consume, body.len()).await?;
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

/// The records of each partition stay in their order, even if their timestamps do not rise.
async fn merge(
    context: &LogContext,
    sources: &mut [PageSource],
) -> Result<Vec<ConsumedRecord>, HttpError> {
    let share = PAGE_RECORDS.min(PAGE_RECORDS.div_ceil(sources.len()) + 2);
    for some in sources.chunks_mut(READS_AT_ONCE) {
        try_join_all(some.iter_mut().map(|source| source.fill(context, share))).await?;
    }
    let mut records = Vec::new();
    while records.len() < PAGE_RECORDS {
        let Some(next) = sources
            .iter_mut()
            .filter(|source| source.rank().is_some())
            .min_by_key(|source| source.rank())
        else {
            break;
        };
        records.extend(next.take());
        next.fill(context, PAGE_RECORDS - records.len()).await?;
    }
    Ok(records)
}

fn partitions(log: &LogMetadata, text: Option<&str>) -> Result<Vec<PartitionId>, HttpError> {
    let range = text.map_or(Some((0, log.partitions - 1)), |text| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        first.parse().ok().zip(last.parse().ok())
    });
    let Some((first, last)) =
        range.filter(|(first, last)| first <= last && last - first < PARTITIONS_MAX)
    else {
        return Err(HttpError::invalid(format!(
            "partitions must be a number, or a range of at most {PARTITIONS_MAX} such as 0-7"
        )));
    };
    check_partition(last, log.partitions)?;
    Ok((first..=last).map(|partition| PartitionId::new(log.number.0, partition)).collect())
}

fn offsets(
    name: &str,
    text: Option<&str>,
    partitions: usize,
) -> Result<Vec<Option<u64>>, HttpError> {
    let Some(text) = text else { return Ok(vec![None; partitions]) };
    let offsets = text.split_terminator('.').map(|offset| offset.parse().map(Some));
    match offsets.collect::<Result<Vec<_>, _>>() {
        Ok(one) if one.len() == 1 && !text.ends_with('.') => Ok(one.repeat(partitions)),
        // The log may have got more partitions since the last page.
        Ok(mut each) if (1..=partitions).contains(&each.len()) => {
            each.resize(partitions, None);
            Ok(each)
        }
        _ => Err(HttpError::invalid(format!(
            "{name} must be one offset, or one for each of the {partitions} partitions, separated by dots"
        ))),
    }
}
