//! Calls of a program's functions and procedures from outside.

use super::service::{ProgramRequest, ask};
use super::{Programs, SharedPrograms};
use crate::durable::call_procedure;
use crate::execution::{Execution, Halt};
use crate::running::{ProgramCode, RunningProgram};
use crate::services::run_on;
use pyralog_batuta::Value;
use pyralog_durable::shortened;
use pyralog_messaging::MESSAGE_BYTES_MAX;
use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The delay before a call looks for the node of the top level again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Extra time for a forwarded call, so that the other node can report its own timeout.
const FORWARDING_TIME: Duration = Duration::from_millis(500);

/// A call of a function or a procedure.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FunctionCall {
    /// Its name in the program.
    pub function: String,
    /// A JSON array.
    pub arguments: String,
    /// For a procedure: a later call with the same key gets the first result.
    pub idempotency_key: Option<String>,
    /// The time limit.
    pub timeout: Duration,
}

impl Programs {
    /// Calls a procedure on the node of its shard, or any other function on the node of the top
    /// level. Returns the result as JSON.
    ///
    /// # Errors
    /// `program-not-found`; `program-fault`; `timeout`, after which the outcome is unknown.
    pub async fn call(&self, name: &str, call: FunctionCall) -> Result<String, ApiError> {
        let program = self.0.running(name).await?;
        let code = program.ready_code().await?;
        let procedures = &code.program.declarations().procedures;
        if procedures.iter().any(|procedure| procedure.name == call.function) {
            return call_procedure(&program, call).await;
        }
        if call.idempotency_key.is_some() && code.program.public_global(&call.function).is_some() {
            let message = format!(
                "`{}` is not a procedure, so a repeated call would run again; define it with \
                 `defproc`, or leave out the idempotency key",
                call.function
            );
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        let (services, deadline) = (&program.services, Instant::now() + call.timeout);
        loop {
            let call = FunctionCall { timeout: deadline - Instant::now(), ..call.clone() };
            let shard = services.durable.first_shard_of(&program.identity());
            let result = match shard.and_then(|shard| services.durable.leader(shard)) {
                Some(node) if node != services.shen.view().node() => {
                    let time_max = call.timeout + FORWARDING_TIME;
                    let request = ProgramRequest::Call { name: name.to_owned(), call };
                    ask(services, node, &request, time_max).await
                }
                _ => self.0.call_here(name, call).await,
            };
            match result {
                Err(ApiError { code: ErrorCode::Elsewhere | ErrorCode::ActorNotFound, .. }) => {}
                result => return result,
            }
            sleep(RETRY_INTERVAL).await;
            if Instant::now() >= deadline {
                return Err(ApiError::unavailable(&format!("program '{name}'")));
            }
        }
    }
}

impl SharedPrograms {
    /// Calls a function, if the top level runs on this node. Its actors and views are there.
    pub(super) async fn call_here(
        &self,
        name: &str,
        call: FunctionCall,
    ) -> Result<String, ApiError> {
        let program = self.running(name).await?;
        let code = program.ready_code().await?;
        if program.state.borrow().report.is_none() {
            return Err(ApiError::new(ErrorCode::Elsewhere, "the program runs on another node"));
        }
        let (runtime, time_max) = (program.runtime.clone(), call.timeout);
        let result = timeout(time_max, run_on(&runtime, call_function(program, code, call))).await;
        result.unwrap_or_else(|_| {
            let message = "the function was ended at its time limit; its effects so far stay";
            Err(ApiError::new(ErrorCode::Timeout, message))
        })
    }
}

async fn call_function(
    program: Arc<RunningProgram>,
    code: Arc<ProgramCode>,
    call: FunctionCall,
) -> Result<String, ApiError> {
    let function = code.program.public_global(&call.function).ok_or_else(|| {
        let (name, function) = (&program.name, shortened(&call.function, 80));
        let message = format!("program '{name}' has no function {function:?}");
        ApiError::new(ErrorCode::ProgramNotFound, message)
    })?;
    let arguments = parse_arguments(&call.arguments)?;
    let is_query = code.program.declarations().queries.iter().any(|it| it.name == call.function);
    let script = program.start_script(&call.function, &code)?;
    let mut execution = Execution::of_process(&script, code);
    let mut result = execution.call(function, arguments).await;
    if let (true, Ok(query)) = (is_query, &result) {
        result = execution.execute(query).await;
    }
    let reason = script.process.exit_reason().and_then(Value::as_keyword);
    let is_interrupted = program.is_stopping() || reason == Some("shutdown");
    match result {
        Ok(value) => to_json(&value),
        Err(Halt::Exit(_)) if is_interrupted && execution.host.has_had_effects => {
            let message = "the function was ended, because its program has stopped or moved; its effects so far stay";
            Err(ApiError::new(ErrorCode::Timeout, message))
        }
        Err(Halt::Exit(_)) if is_interrupted => Err(ApiError::unavailable("the program")),
        Err(halt) => {
            let error = halt.report(&program, &call.function);
            script.end(halt.reason());
            Err(error)
        }
    }
}

pub(crate) fn parse_arguments(json: &str) -> Result<Vec<Value>, ApiError> {
    let invalid = |cause: String| {
        ApiError::new(ErrorCode::RequestInvalid, format!("the arguments are invalid: {cause}"))
    };
    let arguments = Value::from_json(json).map_err(|error| invalid(error.0))?;
    let items = arguments.items().ok_or_else(|| invalid("they must be a JSON array".to_owned()))?;
    Ok(items.cloned().collect())
}

fn to_json(result: &Value) -> Result<String, ApiError> {
    let fault = |message: String| ApiError::new(ErrorCode::ProgramFault, message);
    let json =
        result.to_json().map_err(|error| fault(format!("the result is no JSON: {error}")))?;
    match json.len() {
        0..=MESSAGE_BYTES_MAX => Ok(json),
        bytes => {
            Err(fault(format!("the result has {bytes} bytes; the limit is {MESSAGE_BYTES_MAX}")))
        }
    }
}
