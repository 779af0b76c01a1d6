//! `/v1/counters`: create counters, take values, raise, describe and list them.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::permission::{CheckedBody, Listing, NeedsRights, VisibleList};
use crate::request::{JsonBody, OptionalJsonBody, PathName, QueryParameters};
use axum::Json;
use axum::http::StatusCode;
use pyralog_access::Caller;
use pyralog_api::{
    COUNTERS_LISTED_MAX, CounterDescription, CounterList, CounterSummary, CreateCounterRequest,
    Decimal, NextValuesRequest, NextValuesResponse, RaiseCounterRequest, RaiseCounterResponse,
};
use pyralog_directory::{CounterEntry, Directory};
use pyralog_model::{
    ApiError, CounterMode, CounterName, CounterNameError, CounterNumber, ErrorCode, NodeNumber,
    Operation, RETIRED_SCHEMA_IDS, ResourceType,
};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often, and at which interval, a raise looks whether the Obelisks have caught up.
const OBELISK_CHECKS: u32 = 10;
const OBELISK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListQuery {
    /// Only counters with greater numbers.
    after: Option<u64>,
}

impl Listing for CounterList {
    fn keep_visible(&mut self, caller: &Caller) {
        self.counters.retain(|it| caller.may_see(ResourceType::Counter, &it.name));
    }
}

/// `GET /v1/counters`: a page of the list, in the order of creation.
pub async fn list(
    context: HttpContext,
    QueryParameters(ListQuery { after }): QueryParameters<ListQuery>,
) -> VisibleList<CounterList> {
    let directory = context.pharaoh.hub().directory();
    let first = after.unwrap_or(0).saturating_add(1).max(CounterNumber::FIRST_USER_COUNTER.0);
    // The numbers of counters have no gaps.
    let numbers = (first..).map(CounterNumber);
    let found = numbers.map_while(|number| directory.counter_by_number(number));
    let mut found = found
        .filter(|entry| context.caller.may_see(ResourceType::Counter, entry.name.as_str()))
        .peekable();
    let counters: Vec<_> =
        found.by_ref().take(COUNTERS_LISTED_MAX as usize).map(|entry| summary(&entry)).collect();
    let last = counters.last().map(|counter| counter.number);
    let next = last.filter(|_| found.peek().is_some());
    VisibleList::new(&context.caller, CounterList { next, counters })
}

impl NeedsRights for CreateCounterRequest {
    fn check(&self, caller: &Caller, _: &str) -> Result<(), ApiError> {
        caller.check(Operation::Create, ResourceType::Counter, &self.name)
    }
}

/// `POST /v1/counters`: 201, or 200 if the counter existed.
pub async fn create(
    context: HttpContext,
    CheckedBody(CreateCounterRequest { name, mode }): CheckedBody<CreateCounterRequest>,
) -> Result<(StatusCode, Json<CounterSummary>), HttpError> {
    let name = Directory::user_counter_name(&name)?;
    let existed = context.pharaoh.hub().directory().counter(&name).is_some();
    let number = context.pharaoh.create_counter(name.clone(), mode).await?;
    let status = if existed { StatusCode::OK } else { StatusCode::CREATED };
    Ok((status, Json(summary(&CounterEntry { number, name, mode }))))
}

/// `POST /v1/counters/{name}`: takes the next values.
pub async fn next_values(
    context: HttpContext,
    PathName(name): PathName,
    OptionalJsonBody(request): OptionalJsonBody<NextValuesRequest>,
) -> Result<Json<NextValuesResponse>, HttpError> {
    let NextValuesRequest { count, mode } = request;
    let name = Directory::user_counter_name(&name)?;
    if let Some(mode) = mode {
        let found = context.pharaoh.hub().directory().counter(&name);
        if found.is_none_or(|found| found.mode != mode) {
            context.caller.check(Operation::Create, ResourceType::Counter, name.as_str())?;
            // This finds or creates the counter, or fails if it has another mode.
            context.pharaoh.create_counter(name.clone(), mode).await?;
        }
    }
    let issued = context.pharaoh.next_values(&name, count).await?;
    Ok(Json(NextValuesResponse {
        name: name.to_string(),
        mode: issued.mode,
        count: issued.count,
        first: Decimal(issued.first),
        last: Decimal(issued.first + u64::from(issued.count) - 1),
    }))
}

/// `POST /v1/counters/{name}/raise`.
pub async fn raise(
    context: HttpContext,
    PathName(name): PathName,
    JsonBody(RaiseCounterRequest { to }): JsonBody<RaiseCounterRequest>,
) -> Result<Json<RaiseCounterResponse>, HttpError> {
    let name = Directory::user_counter_name(&name)?;
    if name.as_str() == RETIRED_SCHEMA_IDS {
        let message = format!(
            "the counter '{name}' belongs to the schema registry, and needs no raise after a restore"
        );
        return Err(ApiError::new(ErrorCode::RequestInvalid, message).into());
    }
    let index = context.pharaoh.raise_counter(&name, to.0).await?;
    let directory = context.pharaoh.hub().directory();
    let counter = directory.counter(&name).expect("a counter is never deleted");
    let mut unconfirmed = Vec::new();
    // Any node may have a block of a leased counter.
    if counter.mode == CounterMode::Leased {
        let confirmed = nodes_with_index(&context, index).await;
        let others = directory.nodes().filter(|node| !confirmed.contains(&node.number));
        unconfirmed.extend(others.map(|node| node.name.0.clone()));
    }
    let floor = Decimal(directory.counter_floor(counter.number));
    Ok(Json(RaiseCounterResponse { name: name.to_string(), floor, unconfirmed }))
}

/// The nodes that are known to have the command with this index. Only a Pyramid can ask other Pyramids.
async fn nodes_with_index(context: &HttpContext, index: u64) -> BTreeSet<NodeNumber> {
    let mut nodes = match &context.shen {
        Some(shen) => shen.admin().pyramids_with_index(index).await,
        None => BTreeSet::new(),
    };
    for _ in 0..OBELISK_CHECKS {
        let obelisks = context.pharaoh.list_obelisks().await.unwrap_or_default();
        let up = || obelisks.iter().filter(|obelisk| obelisk.up);
        nodes.extend(up().filter(|obelisk| obelisk.lag == 0).filter_map(|obelisk| obelisk.node));
        // An Obelisk applies an entry at the heartbeat after the one that has brought it.
        tokio::time::sleep(OBELISK_CHECK_INTERVAL).await;
        if up().all(|obelisk| obelisk.node.is_none_or(|node| nodes.contains(&node))) {
            break;
        }
    }
    nodes
}

/// `GET /v1/counters/{name}`.
pub async fn describe(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<CounterDescription>, HttpError> {
    let name = parse_name(&name)?;
    // Get the value first: afterwards the local copy of the directory has the counter.
    let value = context.pharaoh.counter_value(&name).await?;
    let entry = context.pharaoh.hub().directory().counter(&name);
    let entry = entry.ok_or_else(|| {
        HttpError::new(ErrorCode::CounterNotFound, format!("there is no counter '{name}'"))
    })?;
    Ok(Json(CounterDescription {
        summary: summary(&entry),
        value: Decimal(value.value),
        durable_bound: Decimal(value.durable_bound),
    }))
}

fn parse_name(name: &str) -> Result<CounterName, HttpError> {
    name.parse().map_err(|error: CounterNameError| {
        HttpError::new(ErrorCode::CounterNameInvalid, error.to_string())
    })
}

fn summary(entry: &CounterEntry) -> CounterSummary {
    CounterSummary {
        name: entry.name.to_string(),
        number: Decimal(entry.number.0),
        mode: entry.mode,
    }
}
