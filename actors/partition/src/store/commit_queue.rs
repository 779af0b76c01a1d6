//! The queue of a committer. A commit group is taken from it, and each request of the group gets
//! its response.

use super::high_watermark::{AppendObserver, HighWatermark};
use super::metrics::StoreGauges;
use pyralog_log::{CommitterRequest, CommitterResponse};
use pyralog_model::Offset;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// A commit group takes no further request once it has this many bytes or requests.
const COMMIT_GROUP_BYTES: usize = 4 << 20;
pub(crate) const COMMIT_GROUP_REQUESTS: usize = 8_192;
/// The frame around each stored batch.
const FRAME_BYTES: usize = 80;

/// A request with the places that its response goes to.
pub(crate) struct QueuedRequest {
    pub(crate) request: CommitterRequest,
    pub(crate) high_watermark: Option<Arc<HighWatermark>>,
    /// `None` for the append of a follower, which observes its high watermark instead.
    pub(crate) reply: Option<oneshot::Sender<CommitterResponse>>,
    /// Bounds the queue: a place in it, or the memory of received records.
    pub(crate) _permit: Option<OwnedSemaphorePermit>,
}

/// The requests that wait for a committer, in order.
#[derive(Default)]
pub(crate) struct CommitQueue {
    requests: VecDeque<QueuedRequest>,
    bytes: usize,
}

/// The requests that are committed with one sync.
#[derive(Default)]
pub(crate) struct QueuedCommitGroup {
    pub(crate) requests: Vec<CommitterRequest>,
    /// In the order of the requests.
    pub(crate) replies: Vec<PendingReply>,
    pub(crate) bytes: usize,
}

pub(crate) struct PendingReply {
    high_watermark: Option<Arc<HighWatermark>>,
    generation: u64,
    reply: Option<oneshot::Sender<CommitterResponse>>,
}

/// The observers of the partitions in a commit group.
pub(crate) struct GroupObservers(Vec<Arc<dyn AppendObserver>>);

impl GroupObservers {
    pub(crate) fn of(replies: &[PendingReply]) -> GroupObservers {
        let observer = |reply: &PendingReply| reply.high_watermark.as_ref()?.observer();
        // The order of the requests is kept, so that a seeded run can be repeated.
        let mut seen = BTreeSet::new();
        let is_new = |observer: &Arc<dyn AppendObserver>| seen.insert(Arc::as_ptr(observer).addr());
        GroupObservers(replies.iter().filter_map(observer).filter(is_new).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn notify(&self) {
        self.0.iter().for_each(|observer| observer.changed());
        if let Some(observer) = self.0.last() {
            observer.flush();
        }
    }
}

impl CommitQueue {
    pub(crate) fn push(&mut self, queued: QueuedRequest) {
        self.bytes += request_bytes(&queued.request);
        self.requests.push_back(queued);
    }

    /// The bytes that all requests in the queue would write.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Takes as many requests as one group may have.
    pub(crate) fn take_group(&mut self) -> QueuedCommitGroup {
        let mut group = QueuedCommitGroup::default();
        while group.bytes < COMMIT_GROUP_BYTES
            && group.requests.len() < COMMIT_GROUP_REQUESTS
            && let Some(queued) = self.requests.pop_front()
        {
            group.push(queued);
        }
        self.bytes -= group.bytes;
        group
    }
}

impl QueuedCommitGroup {
    fn push(&mut self, queued: QueuedRequest) {
        let QueuedRequest { request, high_watermark, reply, _permit } = queued;
        self.bytes += request_bytes(&request);
        self.replies.push(PendingReply { high_watermark, generation: generation(&request), reply });
        self.requests.push(request);
    }
}

impl PendingReply {
    /// Updates the high watermark and sends the response.
    pub(crate) fn answer(self, response: CommitterResponse, gauges: &StoreGauges) {
        if let CommitterResponse::Refused(error) = &response {
            gauges.refused();
            self.high_watermark.iter().for_each(|mark| mark.refuse(self.generation, error));
        } else if let (Some(mark), Some(end)) = (&self.high_watermark, appended_end(&response)) {
            mark.advance(end);
        }
        if let Some(reply) = self.reply {
            let _ = reply.send(response);
        }
    }
}

/// The end of the partition after an append.
fn appended_end(response: &CommitterResponse) -> Option<Offset> {
    match response {
        CommitterResponse::Appended(appended) => Some(appended.into_inner().end),
        CommitterResponse::Accepted(accepted) => Some(accepted.end),
        _ => None,
    }
}

fn generation(request: &CommitterRequest) -> u64 {
    match request {
        CommitterRequest::Append(append) => append.generation,
        CommitterRequest::Truncate { generation, .. } => *generation,
        CommitterRequest::Open(_) | CommitterRequest::Close(_) | CommitterRequest::Barrier => 0,
    }
}

pub(super) fn request_bytes(request: &CommitterRequest) -> usize {
    match request {
        CommitterRequest::Append(append) => {
            append.batches.iter().map(|(_, batch)| batch.len() + FRAME_BYTES).sum()
        }
        _ => 0,
    }
}
