//! The handle on a peer that this node dials. It outlives every connection to the peer.

use crate::link::Link;
use crate::{LinkRefusal, PeerIdentity};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// The longest request and the longest reply of a call, in bytes.
pub const CALL_BYTES_MAX: usize = 1 << 20;

/// The state of the link to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerState {
    /// There is no link.
    Connecting {
        /// The number of attempts since the link was up, from 1; 0 before the first.
        attempt: u32,
        /// Why the last attempt failed.
        last_error: Option<String>,
    },
    /// Calls pass.
    Up {
        /// The other node.
        identity: PeerIdentity,
    },
    /// There is a connection, but nothing was heard from the peer for a while.
    Silent {
        /// The other node.
        identity: PeerIdentity,
    },
    /// One of the two nodes refuses the link. The attempts go on.
    Refused {
        /// The reason, for programs.
        code: LinkRefusal,
        /// The reason, for people.
        reason: String,
    },
}

/// Why a call has no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LinkCallError {
    /// There is no link, or the peer is silent. Nothing was sent.
    #[error("there is no link to the peer")]
    Down,
    /// Too many calls are in flight, here or at the peer. The peer did nothing.
    #[error("too many calls to the peer are in flight")]
    Overloaded,
    /// There was no reply in time, or the link ended. The peer may have done it.
    #[error("the peer did not answer, so the outcome is not known")]
    Unknown,
    /// The peer does not have this service. It did nothing.
    #[error("the peer does not offer this service")]
    NoSuchService,
    /// The request is too long. Nothing was sent.
    #[error("a request of {bytes} bytes does not fit a frame of the link ({bytes_max})")]
    TooLarge {
        /// The length of the request.
        bytes: usize,
        /// The longest request.
        bytes_max: usize,
    },
}

/// The handle. Clones are the same peer.
#[derive(Clone)]
pub struct PeerHandle(Arc<Inner>);

struct Inner {
    endpoint: String,
    state: watch::Sender<PeerState>,
    link: Mutex<Option<Arc<Link>>>,
    is_dialled: AtomicBool,
}

impl PeerHandle {
    pub(crate) fn new(endpoint: &str) -> PeerHandle {
        let state = PeerState::Connecting { attempt: 0, last_error: None };
        PeerHandle(Arc::new(Inner {
            endpoint: endpoint.to_owned(),
            state: watch::Sender::new(state),
            link: Mutex::new(None),
            is_dialled: AtomicBool::new(false),
        }))
    }

    /// False after [`Links::hang_up`](crate::Links::hang_up), until the endpoint is dialled again.
    pub(crate) fn is_dialled(&self) -> bool {
        self.0.is_dialled.load(Ordering::Acquire)
    }

    /// Returns true if that is a change.
    pub(crate) fn set_dialled(&self, is_dialled: bool) -> bool {
        self.0.is_dialled.swap(is_dialled, Ordering::AcqRel) != is_dialled
    }

    /// Waits until calls cannot pass: the link has ended, or the peer is silent. A caller that waits
    /// long for a reply learns in this way that none will come.
    pub async fn wait_until_down(&self) {
        // This handle has the sender.
        let _ = self.watch().wait_for(|state| !matches!(state, PeerState::Up { .. })).await;
    }

    /// Waits until calls can pass.
    pub async fn wait_until_up(&self) {
        let _ = self.watch().wait_for(|state| matches!(state, PeerState::Up { .. })).await;
    }

    /// The address that is dialled, as `host:port`.
    pub fn endpoint(&self) -> &str {
        &self.0.endpoint
    }

    /// The state now.
    pub fn state(&self) -> PeerState {
        self.0.state.borrow().clone()
    }

    /// The state and its changes.
    pub fn watch(&self) -> watch::Receiver<PeerState> {
        self.0.state.subscribe()
    }

    /// Calls a service of the peer and waits for the reply. Dropping the future does not undo
    /// the call.
    pub async fn call(
        &self,
        service: impl Into<u16>,
        body: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, LinkCallError> {
        let link = self.link().ok_or(LinkCallError::Down)?;
        link.call(service.into(), body, timeout).await
    }

    pub(crate) fn link(&self) -> Option<Arc<Link>> {
        self.0.link.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_link(&self, link: Option<Arc<Link>>) {
        *self.0.link.lock().unwrap_or_else(PoisonError::into_inner) = link;
    }

    pub(crate) fn set_state(&self, state: PeerState) {
        self.0.state.send_if_modified(|current| {
            let changes = *current != state;
            *current = state;
            changes
        });
    }
}

impl std::fmt::Debug for PeerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerHandle").field("endpoint", &self.0.endpoint).finish_non_exhaustive()
    }
}
