//! A committer with its queue. Any thread may commit what is queued, one at a time.
//!
//! ```text
//!                          ┌─ small and quick ─▶ the thread that queued it commits
//!  requests ─▶ queue ──────┤
//!                          └─ everything else ─▶ the committer's own thread commits
//! ```
//!
//! To wake another thread takes about as long as a small write to a good disk. So a thread that
//! serves connections takes *commit turns*: once all its ready connections have queued their
//! requests, it commits them itself. The next requests arrive during the sync and form the next
//! group. Large groups go to the committer's own thread, so that connections are served meanwhile.
//! So does everything while the disk is slow, and everything in a cluster with several Pyramids:
//! if the disk hangs, the connections must still tell their clients about the other leaders.
//!
//! A thread that receives from other replicas takes turns in a cluster, too. It has no clients, and the
//! messages that arrive during its sync then need no wake-up of their own.
//!
//! A thread reads nothing during its sync. Reading would split the group in two and add wake-ups. On
//! two cores that was no faster.

use super::commit_queue::{COMMIT_GROUP_REQUESTS, CommitQueue, QueuedCommitGroup, QueuedRequest};
use pyralog_disk::HealthLatch;
use pyralog_env::{Clock, MonotonicTime};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Requests that may wait for a committer.
const COMMIT_QUEUE_MAX: usize = 8_192;
// One commit group can take the whole queue.
const _: () = assert!(COMMIT_QUEUE_MAX <= COMMIT_GROUP_REQUESTS);

/// The most bytes that a thread commits in its own turn.
const TURN_BYTES_MAX: usize = 256 << 10;
/// The same for a thread of replicas. Larger groups are a sign of load, under which it should go on reading.
const REPLICA_TURN_BYTES_MAX: usize = 32 << 10;
/// A commit that takes this long is slow. A turn waits this long for another thread that commits.
const TURN_COMMIT_MAX: Duration = Duration::from_millis(1);
/// After this many slow commits in a row, turns do not commit, because the connections of the thread
/// wait meanwhile. Single commits are also slow on a good disk, while it syncs a segment.
const SLOW_COMMITS_MAX: u32 = 3;
/// The most times that a thread looks for further requests before its turn.
const READ_PASSES_MAX: usize = 4;
const NO_TURN: u64 = u64::MAX;

/// Commits groups of requests.
pub(crate) trait GroupCommitter: Send {
    /// Commits a group and answers its requests.
    fn commit(&mut self, group: QueuedCommitGroup);
    /// Whether `bytes` can be committed without waiting for the segment writer.
    fn has_room(&mut self, bytes: usize) -> bool;
    /// Whether there are tasks for the segment writer.
    fn has_writer_tasks(&self) -> bool;
    /// Sends the tasks to the segment writer. Waits while its queue is full.
    fn send_writer_tasks(&mut self);
    /// Ends the committer. A clean stop writes everything into segments first, so that the next
    /// start replays nothing.
    fn stop(&mut self, clean: bool);
}

/// A committer with its queue.
pub(crate) struct SharedCommitter {
    state: Mutex<CommitterState>,
    /// A permit for each free place in the queue.
    slots: Arc<Semaphore>,
    /// Wakes the committer's thread.
    thread_called: Condvar,
    /// Wakes threads that wait for the committer.
    committer_returned: Condvar,
    /// When the running turn of a thread of replicas began, in nanoseconds, or `NO_TURN`.
    replica_turn_began: AtomicU64,
    /// Appends of followers wait for `commit_received`.
    has_received: AtomicBool,
    syncs: bool,
    clock: Arc<dyn Clock>,
    health: HealthLatch,
}

struct CommitterState {
    queue: CommitQueue,
    /// `None` while a thread commits, and after the end.
    committer: Option<Box<dyn GroupCommitter>>,
    /// Threads that wait for the committer.
    waiting: usize,
    /// The number of slow commits since the last quick one.
    slow_commits: u32,
    /// The committer's thread has work.
    is_thread_called: bool,
    is_thread_waiting: bool,
    /// The threads of clients do not commit.
    is_delegated: bool,
    /// The thread ends: `Some(true)` for a clean stop. The queue takes no further request.
    stop: Option<bool>,
}

impl CommitterState {
    fn is_disk_quick(&self) -> bool {
        self.slow_commits < SLOW_COMMITS_MAX
    }

    fn fits_turn(&self, role: TurnRole) -> bool {
        let bytes_max = match role {
            TurnRole::Clients => TURN_BYTES_MAX,
            TurnRole::Replicas => REPLICA_TURN_BYTES_MAX,
        };
        self.queue.bytes() <= bytes_max && self.is_disk_quick()
    }
}

impl SharedCommitter {
    /// `syncs` is true if commits wait for the disk.
    pub(crate) fn new(
        committer: Box<dyn GroupCommitter>,
        syncs: bool,
        clock: Arc<dyn Clock>,
        health: HealthLatch,
    ) -> SharedCommitter {
        let state = CommitterState {
            queue: CommitQueue::default(),
            committer: Some(committer),
            waiting: 0,
            slow_commits: 0,
            is_thread_called: false,
            is_thread_waiting: false,
            is_delegated: false,
            stop: None,
        };
        SharedCommitter {
            state: Mutex::new(state),
            slots: Arc::new(Semaphore::new(COMMIT_QUEUE_MAX)),
            thread_called: Condvar::new(),
            committer_returned: Condvar::new(),
            replica_turn_began: AtomicU64::new(NO_TURN),
            has_received: AtomicBool::new(false),
            syncs,
            clock,
            health,
        }
    }

    /// Waits for a place in the queue. `None` after the end.
    pub(crate) async fn reserve(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.slots).acquire_owned().await.ok()
    }

    /// Queues a request. It is committed in the commit turn of this thread, or by the committer's
    /// thread if this thread takes no turns. After the end the request is dropped without a response.
    pub(crate) fn submit(self: &Arc<SharedCommitter>, request: QueuedRequest) {
        let mut state = self.state();
        if state.stop.is_some() {
            return;
        }
        state.queue.push(request);
        if !CommitTurns::request(self, TurnRole::Clients) {
            self.call_thread(state);
        }
    }

    /// While this is set, a turn for clients only collects its group and calls the committer's thread.
    pub(crate) fn set_delegated(&self, is_delegated: bool) {
        self.state().is_delegated = is_delegated;
    }

    /// Queues the append of a follower, and wakes no thread. Returns false after the end.
    pub(crate) fn queue_received(&self, request: QueuedRequest) -> bool {
        let mut state = self.state();
        if state.stop.is_none() {
            state.queue.push(request);
            self.has_received.store(true, Ordering::Release);
        }
        state.stop.is_none()
    }

    /// Has the appends of `queue_received` committed: in the turn of this thread, or by the committer's thread.
    pub(crate) fn commit_received(self: &Arc<SharedCommitter>) {
        if !self.has_received.swap(false, Ordering::AcqRel) {
            return;
        }
        let state = self.state();
        let may_take_turn = state.committer.is_some() && state.fits_turn(TurnRole::Replicas);
        if !(may_take_turn && CommitTurns::request(self, TurnRole::Replicas)) {
            self.call_thread(state);
        }
    }

    /// For how long a thread of replicas has not read its streams, because it commits.
    pub(crate) fn replica_turn_age(&self) -> Duration {
        match self.replica_turn_began.load(Ordering::Relaxed) {
            NO_TURN => Duration::ZERO,
            began => self.clock.monotonic().since(MonotonicTime(began)),
        }
    }

    /// Ends the committer's thread after the requests that are queued.
    pub(crate) fn stop(&self, clean: bool) {
        let mut state = self.state();
        state.stop = Some(clean);
        self.slots.close();
        self.call_thread(state);
    }

    /// The body of the committer's thread.
    pub(crate) fn run_thread(&self) {
        loop {
            let mut state = self.state();
            while !state.is_thread_called {
                state.is_thread_waiting = true;
                state = wait(&self.thread_called, state);
            }
            state.is_thread_called = false;
            while state.committer.is_none() {
                state.waiting += 1;
                state = wait(&self.committer_returned, state);
                state.waiting -= 1;
            }
            let mut committer = state.committer.take().expect("it was returned");
            let group = state.queue.take_group();
            // The rest of a queue that is larger than one group.
            state.is_thread_called |= !state.queue.is_empty();
            let stop = state.stop.filter(|_| state.queue.is_empty());
            drop(state);
            let is_quick = self.commit(&mut *committer, group);
            committer.send_writer_tasks();
            if let Some(clean) = stop {
                return committer.stop(clean);
            }
            self.return_committer(committer, is_quick);
        }
    }

    /// Commits what is queued on this thread if that is quick, else calls the committer's thread.
    fn take_turn(&self, role: TurnRole) {
        let mut state = self.state();
        if role == TurnRole::Clients && state.is_delegated {
            return self.call_thread(state);
        }
        if role == TurnRole::Clients && state.committer.is_none() && state.is_disk_quick() {
            // The present commit is probably as quick as the last ones.
            state.waiting += 1;
            let returned = self.committer_returned.wait_timeout(state, TURN_COMMIT_MAX);
            state = returned.unwrap_or_else(PoisonError::into_inner).0;
            state.waiting -= 1;
        }
        let (bytes, is_small) = (state.queue.bytes(), state.fits_turn(role));
        let committer = state.committer.take_if(|committer| is_small && committer.has_room(bytes));
        let Some(mut committer) = committer else { return self.call_thread(state) };
        if role == TurnRole::Replicas {
            self.replica_turn_began.store(self.clock.monotonic().0, Ordering::Relaxed);
        }
        let group = state.queue.take_group();
        drop(state);
        let is_quick = self.commit(&mut *committer, group);
        let has_writer_tasks = committer.has_writer_tasks();
        self.return_committer(committer, is_quick);
        if has_writer_tasks {
            self.call_thread(self.state());
        }
    }

    /// Returns whether the commit was quick, if it wrote anything.
    fn commit(&self, committer: &mut dyn GroupCommitter, group: QueuedCommitGroup) -> Option<bool> {
        if group.requests.is_empty() {
            return None;
        }
        let bytes = group.bytes;
        let before = self.clock.monotonic();
        // Callers would wait for ever for a committer that has panicked.
        if catch_unwind(AssertUnwindSafe(|| committer.commit(group))).is_err() {
            self.health.fail("a committer panicked; please report it with the log");
        }
        (bytes > 0).then(|| self.clock.monotonic() - before < TURN_COMMIT_MAX)
    }

    fn return_committer(&self, committer: Box<dyn GroupCommitter>, is_quick: Option<bool>) {
        let mut state = self.state();
        self.replica_turn_began.store(NO_TURN, Ordering::Relaxed);
        state.committer = Some(committer);
        match is_quick {
            Some(true) => state.slow_commits = 0,
            Some(false) => state.slow_commits = state.slow_commits.saturating_add(1),
            None => {}
        }
        if state.waiting > 0 {
            // The first of them may not take it.
            self.committer_returned.notify_all();
        }
        if state.is_thread_called {
            self.call_thread(state);
        }
    }

    fn call_thread(&self, mut state: MutexGuard<'_, CommitterState>) {
        state.is_thread_called = true;
        // During a turn, the thread would wake only to wait for the committer.
        if state.committer.is_some() && std::mem::take(&mut state.is_thread_waiting) {
            // The thread would wake only to wait for the lock.
            drop(state);
            self.thread_called.notify_one();
        }
    }

    fn state(&self) -> MutexGuard<'_, CommitterState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn wait<'a, T>(condvar: &Condvar, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
    condvar.wait(guard).unwrap_or_else(PoisonError::into_inner)
}

thread_local! {
    static TURNS: RefCell<Option<CommitTurns>> = const { RefCell::new(None) };
}

/// Whose appends a thread receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TurnRole {
    Clients,
    Replicas,
}

/// The commit turns of a thread.
struct CommitTurns {
    role: TurnRole,
    requested: Arc<Notify>,
    /// Committers with requests of this thread.
    committers: Vec<Arc<SharedCommitter>>,
    /// The requests that this thread has queued since its last turn.
    requests: usize,
}

impl CommitTurns {
    /// Requests a turn with this committer. Returns false if this thread takes no turns in this role.
    fn request(committer: &Arc<SharedCommitter>, role: TurnRole) -> bool {
        TURNS.with_borrow_mut(|turns| {
            let Some(turns) = turns.as_mut().filter(|turns| turns.role == role) else {
                return false;
            };
            turns.requests += 1;
            if !turns.committers.iter().any(|known| Arc::ptr_eq(known, committer)) {
                turns.committers.push(Arc::clone(committer));
                turns.requested.notify_one();
            }
            true
        })
    }
}

/// Takes the commit turns of this thread, for ever. Must run on a runtime with a single thread,
/// which then commits small appends itself instead of waking the committer's thread.
pub async fn take_commit_turns() {
    take_turns_as(TurnRole::Clients).await;
}

pub(super) async fn take_turns_as(role: TurnRole) {
    let requested = Arc::new(Notify::new());
    let turns = CommitTurns {
        role,
        requested: Arc::clone(&requested),
        committers: Vec::new(),
        requests: 0,
    };
    TURNS.set(Some(turns));
    let _end = EndOfTurns;
    loop {
        requested.notified().await;
        wait_for_arriving_requests().await;
        let mut committers = TURNS.with_borrow_mut(|turns| {
            let Some(turns) = turns else { return Vec::new() };
            turns.requests = 0;
            std::mem::take(&mut turns.committers)
        });
        // Appends that need no sync do not wait for those that do.
        committers.sort_by_key(|committer| committer.syncs);
        // The syncs of several journals must overlap, so this thread runs only one of them.
        let own = committers.iter().position(|it| it.syncs).map_or(committers.len(), |at| at + 1);
        committers[own..].iter().for_each(|committer| committer.call_thread(committer.state()));
        committers[..own].iter().for_each(|committer| committer.take_turn(role));
    }
}

/// Lets the connections of this thread queue the requests that have arrived. Further ones arrive
/// meanwhile, so this is repeated while the group grows. A single request waits for one pass only.
async fn wait_for_arriving_requests() {
    let mut before = 1;
    for _ in 0..READ_PASSES_MAX {
        tokio::task::yield_now().await;
        let queued = TURNS.with_borrow(|turns| turns.as_ref().map_or(0, |turns| turns.requests));
        if queued <= before {
            return;
        }
        before = queued;
    }
}

/// Gives the requests that are left to the threads of their committers.
struct EndOfTurns;

impl Drop for EndOfTurns {
    fn drop(&mut self) {
        for committer in TURNS.take().map(|turns| turns.committers).unwrap_or_default() {
            committer.call_thread(committer.state());
        }
    }
}
