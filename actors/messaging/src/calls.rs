//! The calls of this node that wait for a reply from another node.

use crate::envelope::Envelope;
use crate::lock;
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;

/// How a call to another node has ended.
pub(crate) enum CallOutcome {
    Replied(Result<Envelope, ApiError>),
    /// The actor did not get the message, so the call may be repeated.
    NotDelivered,
}

pub(crate) struct PendingCalls {
    next: AtomicU64,
    waiting: Mutex<HashMap<u64, (NodeNumber, oneshot::Sender<CallOutcome>)>>,
}

/// A call that waits. Dropping it cancels the call if it was not sent yet.
pub(crate) struct PendingCall<'a> {
    calls: &'a PendingCalls,
    pub number: u64,
    pub outcome: oneshot::Receiver<CallOutcome>,
}

impl PendingCalls {
    /// `first` is random, so that a reply to an earlier process matches no call.
    pub(crate) fn new(first: u64) -> PendingCalls {
        PendingCalls { next: AtomicU64::new(first), waiting: Mutex::default() }
    }

    pub(crate) fn begin(&self, node: NodeNumber) -> PendingCall<'_> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, outcome) = oneshot::channel();
        lock(&self.waiting).insert(number, (node, sender));
        PendingCall { calls: self, number, outcome }
    }

    pub(crate) fn is_awaited(&self, call: u64) -> bool {
        lock(&self.waiting).contains_key(&call)
    }

    pub(crate) fn finish(&self, call: u64, outcome: CallOutcome) {
        if let Some((_, caller)) = lock(&self.waiting).remove(&call) {
            // The caller may have stopped waiting.
            let _ = caller.send(outcome);
        }
    }

    /// Fails all calls to a node that cannot reply any more.
    pub(crate) fn fail_all(&self, node: NodeNumber) {
        for (_, (_, caller)) in lock(&self.waiting).extract_if(|_, (to, _)| *to == node) {
            let _ = caller.send(CallOutcome::node_lost(node));
        }
    }
}

impl CallOutcome {
    pub(crate) fn node_lost(node: NodeNumber) -> CallOutcome {
        let message = format!(
            "node {} has stopped answering; the actor may have handled the message",
            node.0
        );
        CallOutcome::Replied(Err(ApiError::new(ErrorCode::Timeout, message)))
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        lock(&self.calls.waiting).remove(&self.number);
    }
}
