//! `/livez`, `/startupz` and `/readyz`: the health checks of an orchestrator.

use crate::context::HttpContext;
use axum::extract::State;
use axum::http::StatusCode;
use pyralog_api::Readiness;

/// `GET /livez`: 200 as long as the process responds.
pub async fn live() -> &'static str {
    "alive\n"
}

/// `GET /startupz`: 200 after the recovery, also if the node has failed since.
pub async fn started(State(context): State<HttpContext>) -> (StatusCode, String) {
    let readiness = context.current_readiness();
    check_response(readiness != Readiness::Starting, readiness, &context)
}

/// `GET /readyz`: 200 while the node serves.
pub async fn ready(State(context): State<HttpContext>) -> (StatusCode, String) {
    if let Some(hang) = context.shen.as_ref().and_then(|shen| shen.view().disk_hang()) {
        let reason = format!("not ready: the disk has not answered for {} s\n", hang.as_secs());
        return (StatusCode::SERVICE_UNAVAILABLE, reason);
    }
    let readiness = context.current_readiness();
    check_response(readiness == Readiness::Ready, readiness, &context)
}

fn check_response(
    is_ok: bool,
    readiness: Readiness,
    context: &HttpContext,
) -> (StatusCode, String) {
    let status = if is_ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    // The reason names other nodes, and probes have no login.
    match waits_for(readiness, context).filter(|_| !context.access.is_secure()) {
        None => (status, format!("{readiness}\n")),
        Some(reason) => (status, format!("{readiness}: {reason}\n")),
    }
}

/// Returns what a node waits for before it is ready. `None` if it is only the recovery of its own data.
pub fn waits_for(readiness: Readiness, context: &HttpContext) -> Option<String> {
    if let Some(failure) = obelisk_failure(readiness, context) {
        return Some(format!("the Obelisk of this node does not work: {failure}"));
    }
    if readiness == Readiness::Copying {
        return Some(
            "the copies of this node are not in sync yet; see `pyralog status`".to_owned(),
        );
    }
    let state = context.pharaoh.state();
    if readiness != Readiness::Starting || state.membership.is_some() {
        return None;
    }
    let names: Vec<_> = state.endpoints.iter().map(|endpoint| endpoint.name.as_str()).collect();
    let names = names.join(", ");
    Some(match state.last_error {
        None => format!("no Obelisk reached yet at {names}"),
        Some(error) => format!("not registered yet with an Obelisk at {names}: {}", error.message),
    })
}

/// Returns why the Obelisk of this node does not work. A shutdown is no failure.
pub fn obelisk_failure(readiness: Readiness, context: &HttpContext) -> Option<String> {
    (context.obelisk_failure)()
        .filter(|_| matches!(readiness, Readiness::Starting | Readiness::Failed))
}
