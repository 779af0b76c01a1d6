//! `GET /v1/logs/{name}/keys/{key}`: the newest record with a key, or all records with it.

use super::consume::consumed_record;
use super::{NDJSON, json_line};
use crate::context::WithLogs;
use crate::error::HttpError;
use crate::logs;
use crate::request::QueryParameters;
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use percent_encoding::percent_decode_str;
use pyralog_access::QuotaKind;
use pyralog_api::{ConsumedRecord, Decimal};
use pyralog_model::{ErrorCode, Offset};
use pyralog_shen::{FindKey, FoundRecord, LogMetadata};
use serde::Deserialize;
use std::time::Duration;

const JSON: &str = "application/json";
/// The most versions of one response.
const VERSIONS_MAX: usize = 10_000;
/// A log without a key index is scanned, which can take long.
const FIND_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FindQuery {
    /// Returns all versions, the newest first.
    #[serde(default)]
    all: bool,
    /// `None` searches all partitions.
    partition: Option<u32>,
    /// Returns only versions before this offset.
    before: Option<u64>,
    /// The most versions.
    limit: Option<usize>,
    /// Accepts a response that ends early because of its size.
    #[serde(default)]
    partial: bool,
}

pub async fn find(
    WithLogs(context): WithLogs,
    QueryParameters(query): QueryParameters<FindQuery>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let (name, key) = split_path(uri.path());
    let log = logs::find_log(&context.shen, &name)?;
    let request = find_request(&log, &query, key)?;
    let found = context.shen.records().find_key(&log, &request).await;
    let found = found.map_err(|error| logs::or_deleted(&context, &log, error.into()))?;
    if query.all && !query.partial && query.limit != Some(found.len()) && request.is_full(&found) {
        let count = found.len();
        return Err(HttpError::invalid(format!(
            "only the newest {count} versions of this key fit into a response; ask for those with \
             the limit {count}, or for all with `WHERE _key = …` in SQL"
        )));
    }
    let bytes = found.iter().map(|found| found.record.value.as_ref().map_or(0, Bytes::len)).sum();
    context.throttle(QuotaKind::Consume, bytes).await?;
    if query.all {
        let mut lines = BytesMut::new();
        for record in &found {
            lines.extend_from_slice(&json_line(&found_record(record)));
        }
        return Ok(([(CONTENT_TYPE, NDJSON)], lines.freeze()).into_response());
    }
    let missing = |message: String| Err(HttpError::new(ErrorCode::KeyNotFound, message));
    match found.first() {
        None => missing(format!("no record of log '{name}' has this key")),
        Some(found) if found.record.value.is_none() => missing(format!(
            "the key was deleted by the record at offset {} of partition {}",
            found.offset, found.partition.partition.0
        )),
        Some(found) => {
            Ok(([(CONTENT_TYPE, JSON)], json_line(&found_record(found))).into_response())
        }
    }
}

fn find_request(log: &LogMetadata, query: &FindQuery, key: Bytes) -> Result<FindKey, HttpError> {
    if let Some(partition) = query.partition {
        logs::check_partition(partition, log.partitions)?;
    }
    let records_max = match (query.all, query.limit) {
        (false, None) => 1,
        (false, Some(_)) => return Err(HttpError::invalid("limit= needs all=true")),
        (true, limit) => limit.unwrap_or(VERSIONS_MAX),
    };
    if !(1..=VERSIONS_MAX).contains(&records_max) {
        let message = format!("limit={records_max}: expected 1 to {VERSIONS_MAX}");
        return Err(HttpError::invalid(message));
    }
    let FindQuery { partition, before, .. } = *query;
    Ok(FindKey { key, partition, before: before.map(Offset), records_max, timeout: FIND_TIMEOUT })
}

/// Splits `/v1/logs/NAME/keys/KEY` into name and key. A key can have any bytes, so it need not be
/// UTF-8, and it can contain slashes.
fn split_path(path: &str) -> (String, Bytes) {
    let mut parts = path.splitn(6, '/').skip(3);
    let name = percent_decode_str(parts.next().unwrap_or_default()).decode_utf8_lossy();
    let key = parts.nth(1).unwrap_or_default();
    (name.into_owned(), Bytes::from(percent_decode_str(key).collect::<Vec<u8>>()))
}

fn found_record(found: &FoundRecord) -> ConsumedRecord {
    let id = found.scarab_id.map(|id| Decimal(id.0));
    consumed_record(found.partition.partition.0, found.offset, id, &found.record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_can_contain_any_key() {
        for (path, key) in [
            ("/v1/logs/flights/keys/UA1545", &b"UA1545"[..]),
            ("/v1/logs/flights/keys/", b""),
            ("/v1/logs/flights/keys/a/b", b"a/b"),
            ("/v1/logs/flights/keys/a%2Fb%20%25", b"a/b %"),
            ("/v1/logs/flights/keys/%FF%00", &[0xff, 0]),
        ] {
            assert_eq!(split_path(path), ("flights".into(), Bytes::from_static(key)), "{path}");
        }
    }
}
