//! Events that matter for elections. They are recorded where messages are sent and received,
//! and the election driver reads them.

use crate::election::VoteRejection;
use crate::raft_types::Vote;
use crate::slow_heartbeats::SlowHeartbeats;
use pyralog_env::{Clock, MonotonicTime};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Requests of peers that a replica handles at once. Peers give up after a while and send again,
/// and a full disk may stay full for long. Without a limit the requests would pile up.
const REQUESTS_MAX: u32 = 16;

/// Clones share the signals.
#[derive(Clone)]
pub(crate) struct ElectionSignals(Arc<Signals>);

struct Signals {
    clock: Arc<dyn Clock>,
    /// The last message from a leader, or from a candidate that got this replica's vote.
    last_heard: AtomicU64,
    /// Requests of peers that are being handled.
    requests: AtomicU32,
    /// Those of the requests that ask for a vote.
    vote_requests: AtomicU32,
    rejection: Mutex<Option<VoteRejection>>,
    /// When each of the other replicas last answered.
    responses: Mutex<BTreeMap<u64, MonotonicTime>>,
    /// The last leader that resigned, and when.
    resignation: Mutex<Option<(Vote, MonotonicTime)>>,
    /// The leader resigned, or the connection to it was reset.
    is_leader_gone: AtomicBool,
    /// This replica leads and gets no answers from a majority.
    quorum_lost: watch::Sender<bool>,
    inactive: watch::Sender<Option<InactiveReason>>,
    slow_heartbeats: Mutex<SlowHeartbeats>,
    /// Wakes the election driver.
    changed: Notify,
}

/// Why a replica neither sends heartbeats nor starts elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InactiveReason {
    /// It leads and is giving up its leadership.
    Resigned,
    /// It was removed from the group.
    Removed,
}

/// A request of a peer while this replica handles it.
pub(crate) struct RequestGuard {
    signals: ElectionSignals,
    since: MonotonicTime,
    is_vote: bool,
}

impl RequestGuard {
    /// The sender leads.
    pub(crate) fn record_leader(self) {
        self.signals.0.last_heard.fetch_max(self.since.0, Ordering::AcqRel);
    }

    /// The sender got this replica's vote and may become the leader. It must write twice before
    /// its first heartbeat. This assumes that each write takes as long as this vote took here.
    pub(crate) fn record_granted_vote(self) {
        let now = self.signals.now();
        let first_heartbeat = now + now.since(self.since) * 2;
        self.signals.0.last_heard.fetch_max(first_heartbeat.0, Ordering::AcqRel);
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        if self.is_vote {
            self.signals.0.vote_requests.fetch_sub(1, Ordering::AcqRel);
        }
        self.signals.0.requests.fetch_sub(1, Ordering::AcqRel);
    }
}

impl ElectionSignals {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> ElectionSignals {
        let last_heard = AtomicU64::new(clock.monotonic().0);
        ElectionSignals(Arc::new(Signals {
            clock,
            last_heard,
            requests: AtomicU32::new(0),
            vote_requests: AtomicU32::new(0),
            rejection: Mutex::default(),
            responses: Mutex::default(),
            resignation: Mutex::default(),
            is_leader_gone: AtomicBool::new(false),
            quorum_lost: watch::Sender::new(false),
            inactive: watch::Sender::new(None),
            slow_heartbeats: Mutex::default(),
            changed: Notify::new(),
        }))
    }

    pub(crate) fn now(&self) -> MonotonicTime {
        self.0.clock.monotonic()
    }

    /// Must be called before a request of a peer is handled. None if there are too many.
    pub(crate) fn begin_request(&self) -> Option<RequestGuard> {
        let others = self.0.requests.fetch_add(1, Ordering::AcqRel);
        let guard = RequestGuard { signals: self.clone(), since: self.now(), is_vote: false };
        (others < REQUESTS_MAX).then_some(guard)
    }

    /// Like `begin_request`, for a request that asks for a vote.
    pub(crate) fn begin_vote(&self) -> Option<RequestGuard> {
        let mut guard = self.begin_request()?;
        self.0.vote_requests.fetch_add(1, Ordering::AcqRel);
        guard.is_vote = true;
        Some(guard)
    }

    /// Whether this replica may be giving its vote to a candidate at this moment.
    pub(crate) fn is_voting(&self) -> bool {
        self.0.vote_requests.load(Ordering::Acquire) > 0
    }

    /// A voter refused its vote to this replica.
    pub(crate) fn record_rejection(&self, candidate_is_behind: bool) {
        *lock(&self.0.rejection) = Some(VoteRejection { at: self.now(), candidate_is_behind });
        self.0.changed.notify_one();
    }

    pub(crate) fn rejection(&self) -> Option<VoteRejection> {
        *lock(&self.0.rejection)
    }

    /// Another replica answered a request.
    pub(crate) fn record_response(&self, replica: u64) {
        let now = self.now();
        lock(&self.0.responses).insert(replica, now);
    }

    /// When another replica last answered a request.
    pub(crate) fn last_response(&self, replica: u64) -> MonotonicTime {
        lock(&self.0.responses).get(&replica).copied().unwrap_or_default()
    }

    pub(crate) fn slow_heartbeats(&self) -> MutexGuard<'_, SlowHeartbeats> {
        lock(&self.0.slow_heartbeats)
    }

    /// Another replica has accepted slow heartbeats, or has not.
    pub(crate) fn record_slow_answer(&self, replica: u64, accepts: bool) {
        if self.slow_heartbeats().record_answer(self.now(), replica, accepts) {
            self.0.changed.notify_one();
        }
    }

    /// The leader with this vote resigned.
    pub(crate) fn record_resignation(&self, vote: Vote) {
        *lock(&self.0.resignation) = Some((vote, self.now()));
        self.0.changed.notify_one();
    }

    /// When the leader with this vote resigned, if it did.
    pub(crate) fn resigned_at(&self, vote: &Vote) -> Option<MonotonicTime> {
        lock(&self.0.resignation).filter(|(resigned, _)| resigned == vote).map(|(_, at)| at)
    }

    pub(crate) fn set_inactive(&self, reason: Option<InactiveReason>) {
        let changed = self.0.inactive.send_if_modified(|current| {
            let changed = *current != reason;
            *current = reason;
            changed
        });
        if changed {
            self.0.changed.notify_one();
        }
    }

    pub(crate) fn inactive_reason(&self) -> Option<InactiveReason> {
        *self.0.inactive.borrow()
    }

    pub(crate) fn watch_inactive(&self) -> watch::Receiver<Option<InactiveReason>> {
        self.0.inactive.subscribe()
    }

    pub(crate) fn set_quorum_lost(&self, is_lost: bool) {
        let sender = &self.0.quorum_lost;
        sender.send_if_modified(|current| std::mem::replace(current, is_lost) != is_lost);
    }

    pub(crate) fn has_lost_quorum(&self) -> bool {
        *self.0.quorum_lost.borrow()
    }

    pub(crate) fn watch_quorum_lost(&self) -> watch::Receiver<bool> {
        self.0.quorum_lost.subscribe()
    }

    /// When a leader or a candidate was last heard. A request that is being handled counts as
    /// heard now.
    pub(crate) fn last_heard(&self) -> MonotonicTime {
        match self.0.requests.load(Ordering::Acquire) {
            0 => MonotonicTime(self.0.last_heard.load(Ordering::Acquire)),
            _ => self.now(),
        }
    }

    /// Whether a leader or a candidate was heard after `time`. A request that is being handled
    /// does not count.
    pub(crate) fn has_heard_since(&self, time: MonotonicTime) -> bool {
        self.0.last_heard.load(Ordering::Acquire) > time.0
    }

    /// Whether a request of a leader or a candidate that arrived within `time` was answered.
    pub(crate) fn has_answered_within(&self, time: Duration) -> bool {
        self.now().since(MonotonicTime(self.0.last_heard.load(Ordering::Acquire))) < time
    }

    pub(crate) fn set_leader_gone(&self, is_gone: bool) {
        self.0.is_leader_gone.store(is_gone, Ordering::Release);
    }

    /// Whether there is a leader, or may be one soon: one was heard within `lease`, and it is not
    /// gone.
    pub(crate) fn has_leader(&self, lease: Duration) -> bool {
        let is_gone = self.0.is_leader_gone.load(Ordering::Acquire);
        self.is_voting() || (!is_gone && self.last_heard() + lease > self.now())
    }

    /// Waits for a signal that the election driver must handle at once.
    pub(crate) async fn changed(&self) {
        self.0.changed.notified().await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
