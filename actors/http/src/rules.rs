//! `/v1/rules` and `/v1/quotas`: what users may do, and how fast.

use crate::context::{HttpContext, WithLogs};
use crate::error::HttpError;
use crate::request::JsonBody;
use axum::Json;
use pyralog_api::{ChangeRulesRequest, QuotaList, RuleList, UserQuota};
use pyralog_directory::{AccessChange, QuotaKind};
use pyralog_model::AccessRule;
use std::collections::BTreeSet;
use std::time::Duration;

const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(10);

/// `GET /v1/rules`.
pub async fn list(context: HttpContext) -> Json<RuleList> {
    Json(RuleList { rules: context.access.state().rules().cloned().collect() })
}

/// `POST /v1/rules`. An invalid rule prevents all changes.
pub async fn change(
    WithLogs(context): WithLogs,
    JsonBody(ChangeRulesRequest { add, delete }): JsonBody<ChangeRulesRequest>,
) -> Result<Json<RuleList>, HttpError> {
    delete.iter().chain(&add).try_for_each(AccessRule::validate)?;
    // Another node may just have added a rule. An old copy would hide that this request deletes it.
    context.shen.view().wait_for_current_directory(DIRECTORY_TIMEOUT).await?;
    let before = context.access.state();
    let stored_forms = |rule: &AccessRule| context.access.stored_forms(rule);
    let add: Vec<_> = add.iter().map(stored_forms).collect::<Result<_, _>>()?;
    let add: BTreeSet<_> = add.into_iter().flatten().collect();
    // An earlier release may have stored a rule as it was typed.
    let other_forms = Vec::from_iter(delete.iter().flat_map(stored_forms).flatten());
    let mut delete: BTreeSet<_> = delete.into_iter().chain(other_forms).collect();
    delete.retain(|rule| before.has_rule(rule) && !add.contains(rule));
    let add: Vec<_> = add.into_iter().filter(|rule| !before.has_rule(rule)).collect();
    let rules = delete.iter().chain(&add).cloned().collect();
    let changes = delete
        .into_iter()
        .map(AccessChange::DeleteRule)
        .chain(add.into_iter().map(AccessChange::AddRule));
    context.caller.change_access(&context.shen, &changes.collect::<Vec<_>>()).await?;
    Ok(Json(RuleList { rules }))
}

/// `GET /v1/quotas`.
pub async fn quotas(context: HttpContext) -> Json<QuotaList> {
    Json(quota_list(&context))
}

/// `POST /v1/quotas`.
pub async fn set_quota(
    WithLogs(context): WithLogs,
    JsonBody(quota): JsonBody<UserQuota>,
) -> Result<Json<QuotaList>, HttpError> {
    let rates = [
        (QuotaKind::Produce, quota.producer_byte_rate),
        (QuotaKind::Consume, quota.consumer_byte_rate),
    ];
    let change = |(kind, rate): (QuotaKind, Option<u64>)| {
        rate.map(|rate| {
            AccessChange::SetQuota(quota.user.clone(), kind, (rate > 0).then_some(rate))
        })
    };
    let changes: Vec<_> = rates.into_iter().filter_map(change).collect();
    if changes.is_empty() {
        return Err(HttpError::invalid("give producer_byte_rate, consumer_byte_rate or both"));
    }
    context.caller.change_access(&context.shen, &changes).await?;
    Ok(Json(quota_list(&context)))
}

fn quota_list(context: &HttpContext) -> QuotaList {
    let state = context.access.state();
    let quotas = state.quotas().into_iter().map(|(user, rates)| UserQuota {
        user: user.map(str::to_owned),
        producer_byte_rate: rates.get(&QuotaKind::Produce).copied(),
        consumer_byte_rate: rates.get(&QuotaKind::Consume).copied(),
    });
    QuotaList { quotas: quotas.collect() }
}
