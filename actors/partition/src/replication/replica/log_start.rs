//! Moves the log start on all copies. The rules are in `replicated_start.rs`.

use super::{Replica, ReplicaEvent};
use crate::partition::PartitionMessage;
use crate::replication::ReplicaNotice;
use crate::replication::replicated_start::ReplicatedStart;
use crate::store::StartRequest;
use pyralog_log::LogError;
use pyralog_model::{Offset, StoreId};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The log start of this copy.
pub(super) struct LogStart {
    pub(super) replicated: ReplicatedStart,
    /// The start on the disk.
    stored: Offset,
    task: StartTask,
    /// The leader that wants to know when a new start is stored.
    asked_by: Option<StoreId>,
    /// Clients that wait until the start is at this offset.
    waiting: Vec<(Offset, oneshot::Sender<Offset>)>,
    /// When this copy began to take the writes.
    leads_since: Instant,
}

/// Storing a new start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartTask {
    None,
    Running,
    /// The next tick tries again.
    Failed,
}

impl LogStart {
    pub(super) fn new(stored: Offset) -> LogStart {
        LogStart {
            replicated: ReplicatedStart::new(stored),
            stored,
            task: StartTask::None,
            asked_by: None,
            waiting: Vec::new(),
            leads_since: Instant::now(),
        }
    }

    /// Another copy leads, or may do so. Clients that wait must ask that one.
    pub(super) fn end_service(&mut self) {
        self.replicated.follow();
        self.waiting.clear();
    }
}

impl Replica {
    /// A leader has decided this start. The log learns it at once, because it may have synthetic markers
    /// before that offset, and storing the start takes time.
    pub(super) fn learn_start(&mut self, start: Offset) {
        self.log_start.replicated.learn(start);
        self.arguments.log.raise_decided_start(start);
    }

    pub(super) fn begin_start_service(&mut self) {
        // A replica that leads after a restart has no source from which it could learn the start.
        self.learn_start(self.log_start.stored);
        let this = self.arguments.store_id;
        let others = self.chain.iter().copied().filter(|store| *store != this);
        self.log_start.replicated.lead(others);
        self.log_start.leads_since = Instant::now();
        self.send_start();
    }

    /// Only the leader removes records. Retention asks again in its next pass, and a client gets an
    /// error if `reply` is dropped.
    pub(super) fn on_start_request(&mut self, request: StartRequest) {
        if self.leads.is_none() || self.is_isolated {
            return;
        }
        let StartRequest { start, reply } = request;
        let start = start.min(self.arguments.log.bounds().1);
        self.learn_start(start);
        self.log_start.waiting.retain(|(_, reply)| !reply.is_closed());
        self.log_start.waiting.extend(reply.map(|reply| (start, reply)));
        self.send_start();
        self.answer_waiting();
    }

    /// Another copy asks this one to store a start, or has stored it.
    pub(super) fn on_start_notice(&mut self, from: StoreId, notice: ReplicaNotice) {
        match notice {
            // A member of the chain has all committed records. Otherwise the message is repeated.
            ReplicaNotice::MoveStart(start) if start <= self.arguments.log.end() => {
                self.learn_start(start);
                self.log_start.asked_by = Some(from);
                if self.log_start.stored >= start {
                    self.report_start();
                }
            }
            ReplicaNotice::StartMoved(start) => self.log_start.replicated.stored(from, start),
            _ => {}
        }
    }

    /// Stores the start that this copy may have now.
    pub(super) fn advance_start(&mut self) {
        let is_current = self.log_start.replicated.decided() <= self.log_start.stored;
        if is_current || self.log_start.task != StartTask::None {
            return;
        }
        let (stored, committed) = self.arguments.log.bounds();
        self.log_start.stored = stored;
        let Some(next) = self.log_start.replicated.next(stored, committed) else { return };
        self.log_start.task = StartTask::Running;
        let log = Arc::clone(&self.arguments.log);
        let (store, actor) = (self.arguments.store.clone(), self.arguments.actor.clone());
        tokio::spawn(async move {
            let event = ReplicaEvent::StartStored(store.remove_before(&log, next).await);
            let _ = actor.cast(PartitionMessage::Replicate(event));
        });
    }

    pub(super) fn on_start_stored(&mut self, stored: Result<Offset, LogError>) {
        match stored {
            Ok(stored) => {
                let removed = stored.0.saturating_sub(self.log_start.stored.0);
                tracing::debug!(partition = %self.arguments.log.id(), start = %stored, removed, "the log start has moved");
                self.log_start.stored = stored;
                self.log_start.task = StartTask::None;
                self.report_start();
                self.answer_waiting();
            }
            Err(error) => {
                tracing::debug!(partition = %self.arguments.log.id(), %error, "the log start cannot move yet");
                self.log_start.task = StartTask::Failed;
            }
        }
    }

    /// Repeats what was lost or has failed.
    pub(super) fn retry_start(&mut self) {
        if self.log_start.task == StartTask::Failed {
            self.log_start.task = StartTask::None;
        }
        self.send_start();
    }

    pub(super) fn is_start_settled(&self) -> bool {
        self.log_start.task != StartTask::Failed
            && self.log_start.replicated.lacking().next().is_none()
    }

    /// True if readers may see the start of this copy. A member that cannot store a start, for example
    /// on a full disk, delays this only for a short time.
    pub(super) fn can_show_start(&self) -> bool {
        let LogStart { replicated, stored, leads_since, .. } = &self.log_start;
        let timeout = self.arguments.circles.timing().election_timeout;
        replicated.is_settled(*stored) || leads_since.elapsed() >= timeout
    }

    /// Stores the start that the source knows. Returns false if that fails. The log is a copy of that of
    /// the source, so the records before the start are committed.
    pub(super) async fn store_start_before_joining(&self) -> bool {
        let (log, decided) = (&self.arguments.log, self.log_start.replicated.decided());
        if decided <= log.bounds().0 {
            return true;
        }
        log.advance_committed(decided);
        self.arguments.store.remove_before(log, decided).await.is_ok()
    }

    fn send_start(&self) {
        let start = self.log_start.replicated.decided();
        for member in self.log_start.replicated.lacking() {
            self.send_notice(member, ReplicaNotice::MoveStart(start));
        }
    }

    fn report_start(&self) {
        if let Some(leader) = self.log_start.asked_by {
            self.send_notice(leader, ReplicaNotice::StartMoved(self.log_start.stored));
        }
    }

    pub(super) fn send_notice(&self, to: StoreId, notice: ReplicaNotice) {
        let partition = self.arguments.log.id();
        self.arguments.links.send(to, partition, notice.into());
    }

    fn answer_waiting(&mut self) {
        let stored = self.log_start.stored;
        for (_, reply) in self.log_start.waiting.extract_if(.., |(start, _)| *start <= stored) {
            // The client may have gone.
            let _ = reply.send(stored);
        }
    }
}
