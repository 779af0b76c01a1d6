//! `/v1/ids`, `/v1/lanes`, `/v1/timestamps` and `/v1/transactions`. Scarab ids and the unique and causal
//! timestamps come from the node's own lane, or from an Obelisk if the node has none. Strict
//! timestamps and transaction ids come from the Obelisks.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::OptionalJsonBody;
use axum::Json;
use pyralog_api::{
    CausalTimestampRequest, Decimal, EmptyRequest, IDS_LISTED_MAX, IDS_MAX, IdsRequest,
    IdsResponse, LaneList, LeasedLane, StrictTimestampsRequest, StrictTimestampsResponse,
    TimestampResponse, TransactionIdResponse,
};
use pyralog_model::{LogicalTime, ScarabId};

/// `POST /v1/ids`.
pub async fn ids(
    context: HttpContext,
    OptionalJsonBody(IdsRequest { count }): OptionalJsonBody<IdsRequest>,
) -> Result<Json<IdsResponse>, HttpError> {
    check_count(count)?;
    let first = context.pharaoh.new_ids(count).await?;
    Ok(Json(ids_response(first, count)))
}

/// `GET /v1/lanes`.
pub async fn lanes(context: HttpContext) -> Json<LaneList> {
    Json(LaneList { lanes: leased_lanes(&context) })
}

/// The lanes whose leases have not ended, by this node's clock and its copy of the directory.
pub fn leased_lanes(context: &HttpContext) -> Vec<LeasedLane> {
    let directory = context.pharaoh.hub().directory();
    let now = LogicalTime::from_unix_ms(u64::try_from(context.clock.wall().0).unwrap_or(0));
    let leased = directory.lanes().filter(|entry| entry.to > now).filter_map(|entry| {
        let node = directory.node(entry.holder?.0).map(|node| node.name.0.clone());
        Some(LeasedLane { lane: entry.lane.number(), node, until_ms: entry.to.unix_ms() })
    });
    leased.collect()
}

/// `POST /v1/timestamps/unique`.
pub async fn unique_timestamp(
    context: HttpContext,
    OptionalJsonBody(EmptyRequest {}): OptionalJsonBody<EmptyRequest>,
) -> Result<Json<TimestampResponse>, HttpError> {
    Ok(Json(timestamp(context.pharaoh.new_ids(1).await?)))
}

/// `POST /v1/timestamps/causal`.
pub async fn causal_timestamp(
    context: HttpContext,
    OptionalJsonBody(request): OptionalJsonBody<CausalTimestampRequest>,
) -> Result<Json<TimestampResponse>, HttpError> {
    let after = request.after.map(|Decimal(id)| ScarabId(id));
    Ok(Json(timestamp(context.pharaoh.causal_id(after).await?)))
}

/// `POST /v1/timestamps/strict`.
pub async fn strict_timestamps(
    context: HttpContext,
    OptionalJsonBody(request): OptionalJsonBody<StrictTimestampsRequest>,
) -> Result<Json<StrictTimestampsResponse>, HttpError> {
    let StrictTimestampsRequest { count } = request;
    check_count(count)?;
    let first = context.pharaoh.strict_timestamps(count).await?;
    let last = first.plus(u64::from(count) - 1);
    Ok(Json(StrictTimestampsResponse {
        count,
        first: Decimal(first.0),
        last: Decimal(last.0),
        unix_ms: first.unix_ms(),
    }))
}

/// `POST /v1/transactions`.
pub async fn transaction_id(
    context: HttpContext,
    OptionalJsonBody(EmptyRequest {}): OptionalJsonBody<EmptyRequest>,
) -> Result<Json<TransactionIdResponse>, HttpError> {
    Ok(Json(TransactionIdResponse { id: Decimal(context.pharaoh.new_transaction_id().await?) }))
}

fn check_count(count: u32) -> Result<(), HttpError> {
    if (1..=IDS_MAX).contains(&count) {
        return Ok(());
    }
    Err(HttpError::invalid(format!("count is {count}; it must be from 1 to {IDS_MAX}")))
}

fn ids_response(first: ScarabId, count: u32) -> IdsResponse {
    let id = |index: u32| Decimal(first.nth(u64::from(index)).0);
    let ids = (count <= IDS_LISTED_MAX).then(|| (0..count).map(id).collect());
    IdsResponse { count, first: id(0), last: id(count - 1), ids }
}

fn timestamp(id: ScarabId) -> TimestampResponse {
    TimestampResponse { id: Decimal(id.0), unix_ms: id.time().unix_ms() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{Lane, LogicalTime};

    #[test]
    fn ids_are_listed_across_an_overflow_of_the_sequence() {
        let first = ScarabId::compose(LogicalTime(8_191), Lane::new(5).unwrap());
        let response = ids_response(first, 3);
        let ids = response.ids.unwrap();
        assert_eq!((ids[0], ids[2]), (response.first, response.last));
        assert!(ids.is_sorted_by(|a, b| a < b));
        assert!(ids[1].0 - ids[0].0 > 1, "the lane is between time and sequence");
        assert_eq!(ids_response(first, IDS_LISTED_MAX + 1).ids, None);
    }
}
