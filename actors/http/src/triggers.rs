//! `/v1/triggers`: lists triggers and subscriptions, and gives them orders.

use crate::context::{LogContext, WithLogs};
use crate::error::HttpError;
use crate::permission::{CheckedBody, Listing, NeedsRights, VisibleList};
use axum::Json;
use pyralog_access::Caller;
use pyralog_api::{TriggerList, TriggerPosition, TriggerRequest, TriggerStatus};
use pyralog_durable::{DurableActors, FeedControl, StartPosition};
use pyralog_model::{ApiError, ErrorCode, Operation, ResourceType};

type ListResult = Result<Json<TriggerList>, HttpError>;

impl Listing for TriggerList {
    fn keep_visible(&mut self, caller: &Caller) {
        keep_visible(caller, &mut self.triggers);
    }
}

pub async fn list(WithLogs(context): WithLogs) -> Result<VisibleList<TriggerList>, HttpError> {
    let triggers = actors(&context)?.feed_statuses().await;
    Ok(VisibleList::new(&context.caller, TriggerList { triggers }))
}

impl NeedsRights for TriggerRequest {
    fn check(&self, caller: &Caller, _: &str) -> Result<(), ApiError> {
        match self.name.split_once('/') {
            Some((program, _)) => caller.check(Operation::Alter, ResourceType::Program, program),
            // A subscription belongs to the Rust code that embeds the nodes.
            None => caller.check_cluster(Operation::Alter),
        }
    }
}

/// Removes the triggers and the texts of faults that the caller may not see.
pub(crate) fn keep_visible(caller: &Caller, triggers: &mut Vec<TriggerStatus>) {
    triggers.retain(|trigger| caller.may_see_trigger(&trigger.program, &trigger.log));
    hide_faults(caller, triggers);
}

fn hide_faults(caller: &Caller, triggers: &mut [TriggerStatus]) {
    for trigger in triggers {
        caller.hide_fault(&trigger.program, &trigger.log, &mut trigger.error);
    }
}

pub async fn pause(context: WithLogs, request: CheckedBody<TriggerRequest>) -> ListResult {
    order(context, request, FeedControl::Pause).await
}

pub async fn resume(context: WithLogs, request: CheckedBody<TriggerRequest>) -> ListResult {
    order(context, request, FeedControl::Resume).await
}

pub async fn replay(context: WithLogs, request: CheckedBody<TriggerRequest>) -> ListResult {
    order(context, request, FeedControl::Replay).await
}

async fn order(
    WithLogs(context): WithLogs,
    CheckedBody(request): CheckedBody<TriggerRequest>,
    order: FeedControl,
) -> ListResult {
    if request.to.is_some() || request.clear_state {
        return Err(HttpError::invalid("only a reset has the fields 'to' and 'clear_state'"));
    }
    control(&context, &request, order).await
}

pub async fn reset(
    WithLogs(context): WithLogs,
    CheckedBody(request): CheckedBody<TriggerRequest>,
) -> ListResult {
    let to = match request.to {
        None if !request.clear_state => {
            return Err(HttpError::invalid("a reset needs 'to', 'clear_state' or both"));
        }
        Some(TriggerPosition::Offset(_)) if request.partition.is_none() => {
            return Err(HttpError::invalid("a reset to an offset needs a partition"));
        }
        None => None,
        Some(TriggerPosition::Start) => Some(StartPosition::Start),
        Some(TriggerPosition::End) => Some(StartPosition::End),
        Some(TriggerPosition::TimeMs(time_ms)) => Some(StartPosition::Time(time_ms)),
        Some(TriggerPosition::Offset(offset)) => Some(StartPosition::Offset(offset)),
    };
    control(&context, &request, FeedControl::Reset { to, clears_state: request.clear_state }).await
}

async fn control(context: &LogContext, request: &TriggerRequest, order: FeedControl) -> ListResult {
    if let Some((program, name)) = request.name.split_once('/') {
        check_is_visible(context, program, name).await?;
    }
    let mut triggers =
        actors(context)?.control_feed(&request.name, request.partition, order).await?;
    hide_faults(&context.caller, &mut triggers);
    Ok(Json(TriggerList { triggers }))
}

/// The answer to an order shows facts of the trigger's log.
async fn check_is_visible(context: &LogContext, program: &str, name: &str) -> Result<(), ApiError> {
    let is_visible = |trigger: &TriggerStatus| {
        (&*trigger.program, &*trigger.name) == (program, name)
            && context.caller.may_see_trigger(program, &trigger.log)
    };
    if context.caller.limited_user().is_none()
        || actors(context)?.feed_statuses().await.iter().any(is_visible)
    {
        return Ok(());
    }
    let message = format!(
        "no trigger '{program}/{name}' is running on a log that you or its program may describe"
    );
    Err(ApiError::new(ErrorCode::ActorNotFound, message))
}

fn actors(context: &LogContext) -> Result<&DurableActors, ApiError> {
    context.durable.as_ref().ok_or_else(|| ApiError::unavailable("the actors"))
}
