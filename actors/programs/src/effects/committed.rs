//! The effects of durable code that happen exactly once: messages to durable actors, timers, and requests to
//! outside services. They are a part of its commit.

use super::{EffectFailure, EffectResult, ok};
use crate::address::{self, ParsedAddress};
use crate::execution::{CodePlace, EffectHost};
use crate::services::run_on;
use pyralog_batuta::{ActorTarget, ServiceRequest, Value};
use pyralog_durable::{ActorEffect, ActorIdentity, HttpRequest, HttpResult};
use pyralog_messaging::{BodyFormat, Envelope};
use pyralog_model::{ApiError, ErrorCode};
use std::collections::BTreeMap;
use std::time::Duration;

/// The durable actor that a target stands for.
pub(super) fn durable_actor(target: &ActorTarget) -> Option<ActorIdentity> {
    let ActorTarget::Address(text) = target else { return None };
    if let ParsedAddress::Durable(actor) = address::parse(text) { Some(actor) } else { None }
}

/// The message of `http/request` with the result as its last item.
pub fn with_result(message: Value, result: &HttpResult) -> Value {
    let result = match result {
        Ok(response) => {
            let mut headers = BTreeMap::<&str, Vec<&str>>::new();
            for (name, value) in &response.headers {
                headers.entry(name).or_default().push(value);
            }
            let headers = headers
                .into_iter()
                .map(|(name, values)| (Value::string(name), Value::string(&values.join(", "))));
            Value::ok(Value::record([
                ("status", Value::Int(response.status.into())),
                ("headers", Value::map(headers)),
                ("body", Value::text_or_bytes(&response.body)),
            ]))
        }
        Err(failure) => Value::error(Value::string(&failure.0)),
    };
    match &message {
        Value::Vector(_) => {
            Value::vector(message.items().into_iter().flatten().cloned().chain([result]))
        }
        _ => Value::vector([message, result]),
    }
}

impl EffectHost {
    /// False while a node of the cluster runs a release without durable messages. Programs then work as in
    /// that release.
    pub(super) async fn has_durable_messages(&self) -> Result<bool, ApiError> {
        match self.require_messages().await {
            Err(error) if error.code == ErrorCode::NotSupported => Ok(false),
            raised => raised.map(|()| true),
        }
    }

    pub(super) fn send_at_commit(
        &mut self,
        to: ActorIdentity,
        message: &Value,
        delay_ms: Option<u64>,
    ) -> EffectResult {
        let (command, delay) = (self.encode(message)?, delay_ms.map(Duration::from_millis));
        self.add_effect(match delay {
            Some(delay) if self.own_actor() == Some(&to) => {
                ActorEffect::StartTimer { name: None, delay, command }
            }
            _ => ActorEffect::Send { to, command, delay },
        })
    }

    pub(super) async fn start_timer(
        &mut self,
        name: String,
        delay_ms: u64,
        message: &Value,
    ) -> EffectResult {
        self.check_has_timers().await?;
        let (delay, command) = (Duration::from_millis(delay_ms), self.encode(message)?);
        self.add_effect(ActorEffect::StartTimer { name: Some(name), delay, command })
    }

    pub(super) async fn cancel_timer(&mut self, name: String) -> EffectResult {
        self.check_has_timers().await?;
        self.add_effect(ActorEffect::CancelTimer(name))
    }

    pub(super) async fn request(
        &mut self,
        given: ServiceRequest,
        to: Option<ActorTarget>,
        message: &Value,
    ) -> EffectResult {
        let to = to.map_or_else(|| self.own_actor().cloned(), |to| durable_actor(&to));
        let to = to.filter(|_| self.process().is_none()).ok_or_else(|| {
            let message = "`http/request` works in a durable actor; a trigger or a procedure must name the \
                           durable actor that gets the result";
            ApiError::new(ErrorCode::NotSupported, message)
        })?;
        self.require_messages().await?;
        let mut request = HttpRequest::new(given.method, given.url);
        (request.headers, request.body) = (given.headers, given.body);
        for (name, secret) in given.secret_headers {
            request = request.secret_header(name, secret);
        }
        request.retry_for = given.retry_for_ms.map_or(request.retry_for, Duration::from_millis);
        self.add_effect(ActorEffect::Request { request, to, command: self.encode(message)? })
    }

    /// The durable actor that runs.
    pub(super) fn own_actor(&self) -> Option<&ActorIdentity> {
        if let CodePlace::Durable(commit) = &self.place { commit.actor.as_ref() } else { None }
    }

    async fn check_has_timers(&self) -> Result<(), EffectFailure> {
        if self.own_actor().is_none() {
            let message = "only a durable actor has timers with names; use `send-after`";
            return Err(ApiError::new(ErrorCode::NotSupported, message).into());
        }
        Ok(self.require_messages().await?)
    }

    async fn require_messages(&self) -> Result<(), ApiError> {
        let services = &self.program.services;
        if services.durable.has_messages() {
            return Ok(());
        }
        let actors = services.durable.clone();
        run_on(&services.main, async move { actors.require_messages().await }).await
    }

    fn encode(&self, message: &Value) -> Result<Envelope, ApiError> {
        address::encode(message, BodyFormat::Postcard, &self.code.program)
    }

    fn add_effect(&mut self, effect: ActorEffect) -> EffectResult {
        self.program.services.durable.check_effect(&effect)?;
        if let CodePlace::Durable(commit) = &mut self.place {
            commit.add_effect(effect)?;
        }
        Ok(ok())
    }
}
