//! `/v1/waiting/{kind}/{key}`: the messages, requests and timers that wait for a durable actor.

use super::durable_actors;
use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::{JsonBody, PathName};
use axum::Json;
use pyralog_api::{DroppedItems, WaitingAction, WaitingList};
use pyralog_durable::{ActorIdentity, DurableActors};
use pyralog_model::ErrorCode;

/// `GET`.
pub async fn list(
    context: HttpContext,
    PathName(name): PathName,
) -> Result<Json<WaitingList>, HttpError> {
    let (actors, actor) = find(&context, &name)?;
    Ok(Json(actors.waiting(&actor).await?))
}

/// `POST`.
pub async fn act(
    context: HttpContext,
    PathName(name): PathName,
    JsonBody(action): JsonBody<WaitingAction>,
) -> Result<Json<DroppedItems>, HttpError> {
    let (actors, actor) = find(&context, &name)?;
    // An action that fails may have dropped some items. The audit log has no keys.
    if matches!(action, WaitingAction::Drop { .. }) {
        context.caller.record("drop-waiting", &format!("actor {}/*", actor.kind()));
    }
    Ok(Json(actors.act_on_waiting(&actor, action).await?))
}

fn find<'a>(
    context: &'a HttpContext,
    name: &str,
) -> Result<(&'a DurableActors, ActorIdentity), HttpError> {
    let actors = durable_actors(context)?;
    let actor = actors.parse_address(name).ok_or_else(|| {
        let message = format!("{name:?} is no durable actor of this cluster; its name is KIND/KEY");
        HttpError::new(ErrorCode::ActorNotFound, message)
    })?;
    Ok((actors, actor?))
}
