//! `/v1/actors/{name}`: lists named actors, and sends them messages as JSON.

use crate::context::HttpContext;
use crate::error::HttpError;
use crate::permission::{Listing, VisibleList};
use crate::request::{PathName, QueryParameters, read_body};
use axum::Json;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use pyralog_access::Caller;
use pyralog_api::{NamedActorList, NamedActorSummary};
use pyralog_durable::CommandOptions;
use pyralog_messaging::{
    ActorAddress, BodyFormat, Envelope, FlockMember, Messaging, check_public_name,
};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT_MS_DEFAULT: u64 = 5_000;
const TIMEOUT_MS_MAX: u64 = 600_000;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MessageQuery {
    /// How long the request may take.
    timeout_ms: Option<u64>,
    /// False sends the message without waiting for a reply.
    reply: Option<bool>,
    /// The name of the node, if several serve the actor's name.
    node: Option<String>,
}

impl Listing for NamedActorList {
    fn keep_visible(&mut self, caller: &Caller) {
        self.actors.retain(|actor| caller.may_see_actor(&actor.name));
    }
}

/// `GET /v1/actors/{pattern}`.
pub async fn list(
    context: HttpContext,
    PathName(pattern): PathName,
) -> Result<VisibleList<NamedActorList>, HttpError> {
    let directory = context.pharaoh.hub().directory();
    let summary = |FlockMember { name, node, kind, signature, .. }| {
        let node = directory.node(node).map(|node| node.name.0.clone()).unwrap_or_default();
        NamedActorSummary { name, node, kind, signature }
    };
    let members = messaging(&context)?.flock(pattern).members().into_iter();
    Ok(VisibleList::new(&context.caller, NamedActorList { actors: members.map(summary).collect() }))
}

/// `POST /v1/actors/{name}` and `POST /v1/actors/{kind}/{key}`. The body is the message, and the
/// response is the reply. A named actor has precedence.
pub async fn send(
    context: HttpContext,
    PathName(name): PathName,
    QueryParameters(query): QueryParameters<MessageQuery>,
    request: Request,
) -> Result<Response, HttpError> {
    let time_max = time_max(query.timeout_ms)?;
    let idempotency_key = idempotency_key(request.headers())?;
    let envelope = json_message(&read_body(request, &context).await?)?;
    let messaging = messaging(&context)?;
    let node = query.node.map(|name| node_number(&context, &name)).transpose()?;
    let address = ActorAddress { name, node };
    let is_named = node.is_some() || messaging.find(&address).is_some();
    let durable = context.durable.as_ref().filter(|_| !is_named);
    let keyed = durable.and_then(|actors| Some((actors, actors.parse_address(&address.name)?)));
    let delivery = async {
        if let Some((actors, actor)) = keyed {
            let options = CommandOptions { idempotency_key, ..CommandOptions::within(time_max) };
            if query.reply != Some(false) {
                return reply_response(actors.call(&actor?, envelope, options).await?);
            }
            actors.send(&actor?, envelope, options).await?;
            return Ok(queued_response());
        }
        check_public_name(&address.name)?;
        if idempotency_key.is_some() && is_named {
            let message = "only durable actors know an Idempotency-Key, and this is a named actor";
            return Err(HttpError::invalid(message));
        }
        if query.reply != Some(false) {
            return reply_response(messaging.call(&address, envelope, time_max).await?);
        }
        timeout(time_max, messaging.send(&address, envelope)).await.map_err(|_| {
            let message = format!(
                "'{}' did not take the message within {time_max:?}: its mailbox is full, or it \
                 does not run",
                address.name
            );
            ApiError::new(ErrorCode::Overloaded, message)
        })??;
        Ok(queued_response())
    };
    tokio::select! {
        response = delivery => response,
        error = context.revoked() => Err(error),
        _ = context.stopped() => {
            let message = "the node is stopping; the actor may have handled the message";
            Err(HttpError::new(ErrorCode::Timeout, message))
        }
    }
}

fn messaging(context: &HttpContext) -> Result<&Messaging, HttpError> {
    let message = "this node is an Obelisk and has no named actors; send the request to a Pyramid";
    context.messaging.as_ref().ok_or_else(|| HttpError::new(ErrorCode::NotSupported, message))
}

/// The header `Idempotency-Key`. Its specification writes the key in double quotes.
pub fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, HttpError> {
    let mut values = headers.get_all("idempotency-key").iter();
    let Some(value) = values.next() else { return Ok(None) };
    match (str::from_utf8(value.as_bytes()), values.next()) {
        (Ok(key), None) => {
            let unquoted = key.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
            Ok(Some(unquoted.unwrap_or(key).to_owned()))
        }
        _ => Err(HttpError::invalid("send one header Idempotency-Key, in UTF-8")),
    }
}

pub fn time_max(timeout_ms: Option<u64>) -> Result<Duration, HttpError> {
    match timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT) {
        milliseconds @ 1..=TIMEOUT_MS_MAX => Ok(Duration::from_millis(milliseconds)),
        _ => Err(HttpError::invalid(format!("timeout_ms must be from 1 to {TIMEOUT_MS_MAX}"))),
    }
}

fn node_number(context: &HttpContext, name: &str) -> Result<NodeNumber, HttpError> {
    let directory = context.pharaoh.hub().directory();
    let node = directory.pyramids().find(|node| node.name.0 == name).map(|node| node.number);
    node.ok_or_else(|| {
        HttpError::invalid(format!("there is no Pyramid {name:?}; `pyralog node list` shows them"))
    })
}

/// An empty body is `null`, which is the JSON of `()`.
fn json_message(body: &[u8]) -> Result<Envelope, HttpError> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let body = if body.trim_ascii().is_empty() { b"null" } else { body };
    serde_json::from_slice::<IgnoredAny>(body).map_err(|error| {
        let message = format!(
            "the message is not JSON: {error}; text needs double quotes, as in '\"hello\"'"
        );
        HttpError::new(ErrorCode::MessageInvalid, message)
    })?;
    Ok(Envelope { format: BodyFormat::Json, body: body.to_vec() })
}

fn reply_response(reply: Envelope) -> Result<Response, HttpError> {
    match reply.format {
        BodyFormat::Json => Ok(([(CONTENT_TYPE, "application/json")], reply.body).into_response()),
        BodyFormat::Postcard | BodyFormat::Cbor => {
            Err(HttpError::new(ErrorCode::MessageInvalid, "the actor's reply is not JSON"))
        }
    }
}

fn queued_response() -> Response {
    (StatusCode::ACCEPTED, Json(json!({ "queued": true }))).into_response()
}
