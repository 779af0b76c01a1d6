//! The HTTP requests of a shard that are in memory, so that the action of an operator can reach them.

use crate::ActorIdentity;
use crate::message::StoredRequest;
use crate::protocol::OperatorAction;
use crate::waiting::request_id;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, oneshot};

/// A dropped request sends its id here after its commit.
pub(super) type DropReceipt = mpsc::UnboundedSender<String>;

/// The actions for one request.
pub(super) struct RequestActions {
    pub(super) retry: Arc<Notify>,
    pub(super) drop: oneshot::Receiver<DropReceipt>,
}

#[derive(Default)]
pub(super) struct RunningRequests {
    next_number: u64,
    by_number: BTreeMap<u64, RunningRequest>,
}

struct RunningRequest {
    to: String,
    id: String,
    retry: Arc<Notify>,
    drop: oneshot::Sender<DropReceipt>,
}

impl RunningRequests {
    /// Also returns the number for `remove`.
    pub(super) fn add(&mut self, to: &str, stored: &StoredRequest) -> (u64, RequestActions) {
        let (retry, (sender, receiver)) = (Arc::new(Notify::new()), oneshot::channel());
        let (to, id) = (to.to_owned(), request_id(stored));
        self.next_number += 1;
        let running = RunningRequest { to, id, retry: Arc::clone(&retry), drop: sender };
        self.by_number.insert(self.next_number, running);
        (self.next_number, RequestActions { retry, drop: receiver })
    }

    pub(super) fn remove(&mut self, number: u64) {
        self.by_number.remove(&number);
    }

    /// Passes an action on. The channel gives the ids of the dropped requests, and then ends.
    pub(super) fn pass_on(
        &mut self,
        actor: &ActorIdentity,
        action: &OperatorAction,
    ) -> mpsc::UnboundedReceiver<String> {
        let (receipt, dropped) = mpsc::unbounded_channel();
        match action {
            OperatorAction::Retry => {
                let own = self.by_number.values().filter(|it| it.to == actor.as_str());
                own.for_each(|it| it.retry.notify_one());
            }
            OperatorAction::Drop(ids) => {
                let is_meant =
                    |it: &RunningRequest| it.to == actor.as_str() && ids.contains(&it.id);
                for (_, request) in self.by_number.extract_if(.., |_, it| is_meant(it)) {
                    // An error means that the request has just ended.
                    let _ = request.drop.send(receipt.clone());
                }
            }
        }
        dropped
    }
}
