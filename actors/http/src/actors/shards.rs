//! `/v1/shards`: the number of shards of durable actors, and their split.

use super::durable_actors;
use crate::context::HttpContext;
use crate::error::HttpError;
use crate::request::JsonBody;
use axum::Json;
use pyralog_api::{ActorShards, SplitShardsRequest};

/// `GET`.
pub async fn describe(context: HttpContext) -> Result<Json<ActorShards>, HttpError> {
    Ok(Json(durable_actors(&context)?.shards().await?))
}

/// `POST`.
pub async fn split(
    context: HttpContext,
    JsonBody(SplitShardsRequest { shards }): JsonBody<SplitShardsRequest>,
) -> Result<Json<ActorShards>, HttpError> {
    let actors = durable_actors(&context)?;
    // A request that fails may have begun the split.
    context.caller.record("split-shards", &format!("shards {shards}"));
    actors.split_shards(shards).await?;
    Ok(Json(actors.shards().await?))
}
