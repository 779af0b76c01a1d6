//! `/v1/leases`: leases for applications. A lease has one holder at a time, a timeout and a fencing
//! token.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::permission::{Listing, VisibleList};
use crate::request::{JsonBody, OptionalJsonBody, PathName, QueryParameters};
use axum::Json;
use pyralog_access::Caller;
use pyralog_api::{
    AcquireLeaseRequest, Decimal, LeaseList, LeaseResponse, ReleaseLeaseRequest, RenewLeaseRequest,
};
use pyralog_model::{
    ErrorCode, FencingToken, LeaseHolderId, LeaseName, LeaseNameError, ResourceType,
};
use pyralog_pharaoh::{LEASES_LISTED_MAX, LeaseView};
use serde::Deserialize;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListQuery {
    /// Only leases with later names.
    after: Option<String>,
}

impl Listing for LeaseList {
    fn keep_visible(&mut self, caller: &Caller) {
        self.leases.retain(|it| caller.may_see(ResourceType::Lease, &it.name));
    }
}

/// `GET /v1/leases`: a page of the leases that are held, by name.
pub async fn list(
    context: HttpContext,
    QueryParameters(ListQuery { after }): QueryParameters<ListQuery>,
) -> Result<VisibleList<LeaseList>, HttpError> {
    let mut after = after.as_deref().map(parse_name).transpose()?;
    let mut leases = Vec::new();
    // `next` must not name a lease that the caller may not see, so this reads on until the page is full.
    while leases.len() < LEASES_LISTED_MAX {
        let page = context.pharaoh.list_leases(after).await?;
        after = page.get(LEASES_LISTED_MAX - 1).map(|last| last.name.clone());
        let may_see =
            |it: &LeaseView| context.caller.may_see(ResourceType::Lease, it.name.as_str());
        leases.extend(page.into_iter().filter(may_see).map(held_lease));
        if after.is_none() {
            break;
        }
    }
    leases.truncate(LEASES_LISTED_MAX);
    let next = leases.get(LEASES_LISTED_MAX - 1).map(|last| last.name.clone());
    Ok(VisibleList::new(&context.caller, LeaseList { leases, next }))
}

/// `POST /v1/leases/{name}/acquire`.
pub async fn acquire(
    context: HttpContext,
    PathName(name): PathName,
    OptionalJsonBody(request): OptionalJsonBody<AcquireLeaseRequest>,
) -> Result<Json<LeaseResponse>, HttpError> {
    let AcquireLeaseRequest { ttl_ms, holder } = request;
    let name = parse_name(&name)?;
    let holder = match holder {
        Some(holder) => parse_holder(&holder)?,
        None => context.pharaoh.new_lease_holder(),
    };
    let lease = context.pharaoh.acquire_lease(name, holder, ttl_ms).await?;
    Ok(Json(LeaseResponse { holder: Some(format!("{:032x}", holder.0)), ..held_lease(lease) }))
}

/// `POST /v1/leases/{name}/renew`.
pub async fn renew(
    context: HttpContext,
    PathName(name): PathName,
    JsonBody(RenewLeaseRequest { fence, ttl_ms }): JsonBody<RenewLeaseRequest>,
) -> Result<Json<LeaseResponse>, HttpError> {
    let name = parse_name(&name)?;
    let lease = context.pharaoh.renew_lease(name, FencingToken(fence.0), ttl_ms).await?;
    Ok(Json(held_lease(lease)))
}

/// `POST /v1/leases/{name}/release`.
pub async fn release(
    context: HttpContext,
    PathName(name): PathName,
    JsonBody(ReleaseLeaseRequest { fence }): JsonBody<ReleaseLeaseRequest>,
) -> Result<Json<LeaseResponse>, HttpError> {
    let name = parse_name(&name)?;
    context.pharaoh.release_lease(name.clone(), FencingToken(fence.0)).await?;
    Ok(Json(free_lease(&name)))
}

/// `GET /v1/leases/{name}`.
pub async fn describe(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<LeaseResponse>, HttpError> {
    let name = parse_name(&name)?;
    let lease = context.pharaoh.get_lease(name.clone()).await?;
    Ok(Json(lease.map_or_else(|| free_lease(&name), held_lease)))
}

fn parse_name(name: &str) -> Result<LeaseName, HttpError> {
    name.parse().map_err(|error: LeaseNameError| {
        HttpError::new(ErrorCode::LeaseNameInvalid, error.to_string())
    })
}

fn parse_holder(text: &str) -> Result<LeaseHolderId, HttpError> {
    let is_valid = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let holder = u128::from_str_radix(text, 16).ok().filter(|_| is_valid);
    let error = || HttpError::invalid("a holder must be 32 random hexadecimal digits");
    holder.map(LeaseHolderId).ok_or_else(error)
}

fn held_lease(LeaseView { name, fence, remaining_ms }: LeaseView) -> LeaseResponse {
    let (name, fence) = (name.to_string(), Some(Decimal(fence.0)));
    LeaseResponse { name, held: true, fence, remaining_ms, holder: None }
}

fn free_lease(name: &LeaseName) -> LeaseResponse {
    let name = name.to_string();
    LeaseResponse { name, held: false, fence: None, remaining_ms: 0, holder: None }
}
