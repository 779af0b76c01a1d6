//! The table of threads, the simulated clock, and the choice of the thread that runs next.
//!
//! Only the running thread uses the table, so its lock is never contended.

use crate::surroundings::{self, Surroundings};
use crate::system_calls::{self, PollRequest};
use std::cell::Cell;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Each reading of the clock takes this time, so that a loop which only reads the clock ends.
const CLOCK_READING_NANOS: u64 = 200;
/// A yield takes this time, so that a thread which spins lets the timers of others expire.
const YIELD_NANOS: u64 = 2_000;
/// Sockets are polled when no thread is ready, and at least after this many switches.
const SWITCHES_PER_POLL: u64 = 32;

/// Nanoseconds since the start.
static NOW: AtomicU64 = AtomicU64::new(0);
/// The thread that has just given its last turn away, or 0. It still frees memory, so the next thread waits for it.
/// Otherwise addresses would differ between runs, and the fairness of `parking_lot`'s locks depends on them.
static ENDING_THREAD: AtomicI64 = AtomicI64::new(0);
static TABLE: Mutex<ThreadTable> = Mutex::new(ThreadTable {
    threads: Vec::new(),
    random: 0,
    switches: 0,
    last_process: 0,
    polls: Vec::new(),
});

thread_local! {
    /// The turn and the process of this thread, if it is scheduled.
    static CURRENT: Cell<Option<(Turn, u32)>> = const { Cell::new(None) };
    /// It is the first value with a destructor in its thread, so it is dropped last.
    static EXIT: ThreadExit = const { ThreadExit };
}

/// Identifies a thread. The thread may run when the word is 1.
#[derive(Clone, Copy)]
pub(crate) struct Turn(&'static AtomicU32);

impl Turn {
    fn new() -> Turn {
        Turn(Box::leak(Box::new(AtomicU32::new(0))))
    }

    fn is(self, other: Turn) -> bool {
        std::ptr::eq(self.0, other.0)
    }

    fn give(self) {
        self.0.store(1, Ordering::Release);
        system_calls::wake_really(self.0);
    }

    fn take(self) {
        while self.0.swap(0, Ordering::Acquire) == 0 {
            system_calls::wait_really(self.0, 0);
        }
        if let ending @ 1.. = ENDING_THREAD.swap(0, Ordering::Relaxed) {
            system_calls::wait_until_gone(ending);
        }
        surroundings::activate();
    }
}

/// What a thread waits for, besides its deadline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitReason {
    /// The thread is ready.
    Nothing,
    Deadline,
    /// A wake of the futex at this address.
    Futex(usize),
    /// A descriptor becomes readable or writable.
    Descriptor(PollRequest),
    /// The end of the thread with this `pthread_t`.
    Exit(usize),
}

struct ScheduledThread {
    turn: Turn,
    process: u32,
    /// The `pthread_t`.
    handle: usize,
    reason: WaitReason,
    /// `u64::MAX` if there is none.
    deadline: u64,
    has_timed_out: bool,
    is_paused: bool,
}

struct ThreadTable {
    threads: Vec<ScheduledThread>,
    /// The state of splitmix64.
    random: u64,
    switches: u64,
    last_process: u32,
    /// A buffer for polls.
    polls: Vec<PollRequest>,
}

impl ThreadTable {
    fn add(&mut self, turn: Turn, process: u32, handle: usize) {
        self.threads.push(ScheduledThread {
            turn,
            process,
            handle,
            reason: WaitReason::Nothing,
            deadline: u64::MAX,
            has_timed_out: false,
            is_paused: false,
        });
    }

    fn thread(&mut self, turn: Turn) -> &mut ScheduledThread {
        let thread = self.threads.iter_mut().find(|thread| thread.turn.is(turn));
        thread.expect("the running thread is in the table")
    }

    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn wake(&mut self, reason: WaitReason, threads_max: usize) -> usize {
        let waiting = self.threads.iter_mut().filter(|thread| thread.reason == reason);
        waiting.take(threads_max).map(|thread| thread.reason = WaitReason::Nothing).count()
    }

    /// Chooses the next thread. Moves the clock if none is ready.
    fn choose(&mut self) -> Turn {
        self.switches += 1;
        let mut has_polled = self.switches.is_multiple_of(SWITCHES_PER_POLL);
        if has_polled {
            self.poll();
        }
        loop {
            let (ready, deadline) = self.expire_deadlines();
            if ready > 0 {
                let index = (self.next_random() % ready) as usize;
                let is_ready = |thread: &&ScheduledThread| {
                    thread.reason == WaitReason::Nothing && !thread.is_paused
                };
                return self.threads.iter().filter(is_ready).nth(index).expect("it is ready").turn;
            }
            if std::mem::replace(&mut has_polled, true) {
                if deadline == u64::MAX {
                    system_calls::abort_with("all threads wait, and none has a timeout\n");
                }
                NOW.store(deadline, Ordering::Relaxed);
            } else {
                self.poll();
            }
        }
    }

    /// Returns the number of ready threads, and the earliest deadline of the others.
    fn expire_deadlines(&mut self) -> (u64, u64) {
        let (now, mut ready, mut earliest) = (now(), 0, u64::MAX);
        for thread in self.threads.iter_mut().filter(|thread| !thread.is_paused) {
            if thread.reason != WaitReason::Nothing && thread.deadline <= now {
                (thread.reason, thread.has_timed_out) = (WaitReason::Nothing, true);
            }
            match thread.reason {
                WaitReason::Nothing => ready += 1,
                _ => earliest = earliest.min(thread.deadline),
            }
        }
        (ready, earliest)
    }

    /// Wakes the threads whose descriptors are ready.
    fn poll(&mut self) {
        let mut polls = std::mem::take(&mut self.polls);
        polls.extend(self.threads.iter().filter_map(|thread| match thread.reason {
            WaitReason::Descriptor(request) => Some(request),
            _ => None,
        }));
        system_calls::poll_now(&mut polls);
        for request in polls.drain(..).filter_map(PollRequest::take_ready) {
            self.wake(WaitReason::Descriptor(request), usize::MAX);
        }
        self.polls = polls;
    }
}

fn table() -> MutexGuard<'static, ThreadTable> {
    TABLE.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn start(seed: u64) {
    let (turn, mut table) = (Turn::new(), table());
    assert!(table.threads.is_empty(), "the scheduler runs already");
    table.random = seed;
    table.add(turn, 0, 0);
    CURRENT.set(Some((turn, 0)));
}

pub(crate) fn current_process() -> Option<u32> {
    CURRENT.get().map(|(_, process)| process)
}

pub(crate) fn is_scheduled() -> bool {
    CURRENT.get().is_some()
}

pub(crate) fn now() -> u64 {
    NOW.load(Ordering::Relaxed)
}

pub(crate) fn read_clock() -> u64 {
    NOW.fetch_add(CLOCK_READING_NANOS, Ordering::Relaxed)
}

pub(crate) fn fill_randomly(buffer: &mut [u8]) {
    let mut table = table();
    for chunk in buffer.chunks_mut(8) {
        chunk.copy_from_slice(&table.next_random().to_le_bytes()[..chunk.len()]);
    }
}

/// Lets other threads run until `reason` or `deadline` ends the wait. True if it was the deadline.
pub(crate) fn wait(reason: WaitReason, deadline: u64) -> bool {
    let (turn, _) = CURRENT.get().expect("the thread is scheduled");
    let next = {
        let mut table = table();
        let thread = table.thread(turn);
        (thread.reason, thread.deadline, thread.has_timed_out) = (reason, deadline, false);
        table.choose()
    };
    if !next.is(turn) {
        next.give();
        turn.take();
    }
    table().thread(turn).has_timed_out
}

pub(crate) fn yield_now() {
    NOW.fetch_add(YIELD_NANOS, Ordering::Relaxed);
    wait(WaitReason::Nothing, u64::MAX);
}

/// Returns the number of threads that were woken.
pub(crate) fn wake(reason: WaitReason, threads_max: usize) -> usize {
    table().wake(reason, threads_max)
}

/// A thread that is being created.
#[derive(Clone, Copy)]
pub(crate) struct NewThread {
    turn: Turn,
    process: u32,
    surroundings: Option<&'static Surroundings>,
}

impl NewThread {
    pub(crate) fn of_current_process() -> NewThread {
        let process = current_process().expect("it is scheduled");
        NewThread { turn: Turn::new(), process, surroundings: surroundings::current() }
    }

    /// Its creator calls this when the system has started the thread.
    pub(crate) fn add(self, handle: usize) {
        table().add(self.turn, self.process, handle);
    }

    /// The new thread calls this first.
    pub(crate) fn enter(self) {
        surroundings::replace(self.surroundings);
        self.turn.take();
        CURRENT.set(Some((self.turn, self.process)));
        EXIT.with(|_| ());
    }
}

struct ThreadExit;

impl Drop for ThreadExit {
    fn drop(&mut self) {
        let Some((turn, _)) = CURRENT.take() else { return };
        let next = {
            let mut table = table();
            let handle = table.thread(turn).handle;
            table.threads.retain(|thread| !thread.turn.is(turn));
            table.wake(WaitReason::Exit(handle), usize::MAX);
            table.choose()
        };
        ENDING_THREAD.store(system_calls::thread_id(), Ordering::Relaxed);
        next.give();
    }
}

pub(crate) fn wait_for_exit(handle: usize) {
    let runs = table().threads.iter().any(|thread| thread.handle == handle);
    if runs {
        wait(WaitReason::Exit(handle), u64::MAX);
    }
}

/// The threads that `spawn` starts belong to a new process. Returns its number.
pub(crate) fn in_new_process(spawn: impl FnOnce()) -> u32 {
    let (turn, own) = CURRENT.get().expect("the thread is scheduled");
    let process = {
        let mut table = table();
        table.last_process += 1;
        table.last_process
    };
    CURRENT.set(Some((turn, process)));
    spawn();
    CURRENT.set(Some((turn, own)));
    process
}

pub(crate) fn set_paused(process: u32, is_paused: bool) {
    for thread in table().threads.iter_mut().filter(|thread| thread.process == process) {
        thread.is_paused = is_paused;
    }
}

/// Removes the threads of a process, except the calling one.
pub(crate) fn kill(process: u32) {
    let (own, _) = CURRENT.get().expect("the thread is scheduled");
    table().threads.retain(|thread| thread.process != process || thread.turn.is(own));
}
