//! An Obelisk on another node, called over the control link.

use crate::codec::{decode_result, encode_request};
use crate::endpoint_pool::ObeliskEndpoint;
use crate::operations::MEMBERSHIP_TIMEOUT;
use crate::protocol::{ObeliskFuture, ObeliskRequest, ObeliskService};
use pyralog_cluster::{CallServiceId, LinkCallError, PeerHandle, PeerState};
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;
use std::time::Duration;

/// How long an answer may take, in addition to the time that the request itself waits.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls an Obelisk through a peer of the control link.
pub struct RemoteObelisk {
    peer: PeerHandle,
}

impl RemoteObelisk {
    /// An endpoint that calls this peer.
    pub fn endpoint(peer: PeerHandle) -> ObeliskEndpoint {
        ObeliskEndpoint {
            name: peer.endpoint().to_owned(),
            service: Arc::new(RemoteObelisk { peer }),
        }
    }
}

impl ObeliskService for RemoteObelisk {
    fn call(&self, request: ObeliskRequest) -> ObeliskFuture {
        let peer = self.peer.clone();
        Box::pin(async move {
            let wait = wait_of(&request);
            let call =
                peer.call(CallServiceId::Obelisk, encode_request(&request), ANSWER_TIMEOUT + wait);
            let answer = match wait.is_zero() {
                true => call.await,
                // The wait may be long, and no other Obelisk is asked meanwhile. So a broken link
                // ends the call.
                false => tokio::select! {
                    // Without a link, `call` returns the more precise error.
                    biased;
                    answer = call => answer,
                    () = link_down(&peer) => Err(LinkCallError::Unknown),
                },
            };
            match answer {
                Ok(bytes) => decode_result(&bytes),
                Err(error) => Err(api_error(error, &peer)),
            }
        })
    }
}

/// Returns when the link to the peer is down.
async fn link_down(peer: &PeerHandle) {
    let mut state = peer.watch();
    if state.wait_for(|state| !matches!(state, PeerState::Up { .. })).await.is_err() {
        std::future::pending().await
    }
}

/// How long the Obelisk waits for an event before it answers.
fn wait_of(request: &ObeliskRequest) -> Duration {
    match request {
        ObeliskRequest::FetchChanges { wait_ms, .. } => Duration::from_millis(u64::from(*wait_ms)),
        // The new Obelisk has to catch up first.
        ObeliskRequest::AddObelisk { .. } => MEMBERSHIP_TIMEOUT,
        ObeliskRequest::WithDirectoryVersion { request, .. } => wait_of(request),
        _ => Duration::ZERO,
    }
}

fn api_error(error: LinkCallError, peer: &PeerHandle) -> ApiError {
    let endpoint = peer.endpoint();
    match error {
        LinkCallError::Down => link_error(peer),
        LinkCallError::Overloaded => {
            ApiError::new(ErrorCode::Overloaded, format!("{endpoint}: {error}"))
        }
        LinkCallError::Unknown => ApiError::new(ErrorCode::Timeout, format!("{endpoint}: {error}")),
        LinkCallError::NoSuchService => ApiError::new(
            ErrorCode::ObeliskAway,
            format!("{endpoint} is not an Obelisk, or not ready yet: check pharaoh_endpoints"),
        ),
        LinkCallError::TooLarge { .. } => {
            ApiError::new(ErrorCode::RequestInvalid, format!("{endpoint}: {error}"))
        }
    }
}

/// Why there is no link.
fn link_error(peer: &PeerHandle) -> ApiError {
    let endpoint = peer.endpoint();
    match peer.state() {
        PeerState::Refused { reason, .. } => ApiError::new(
            ErrorCode::PeerRefused,
            format!("{endpoint} and this node refuse each other: {reason}"),
        ),
        PeerState::Connecting { last_error: Some(error), .. } => {
            ApiError::new(ErrorCode::ObeliskAway, format!("{endpoint}: {error}"))
        }
        PeerState::Silent { .. } => {
            ApiError::new(ErrorCode::ObeliskAway, format!("{endpoint} does not answer"))
        }
        PeerState::Connecting { .. } | PeerState::Up { .. } => {
            ApiError::new(ErrorCode::ObeliskAway, format!("{endpoint} is not connected yet"))
        }
    }
}
