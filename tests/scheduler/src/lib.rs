//! Runs the threads of a test program one at a time, in simulated time.
//!
//! A node has real threads and several tokio runtimes, so tokio's paused clock cannot drive it. This
//! crate works below them. A program that links it gets other versions of the functions of the C
//! library that wait, read the time, start threads, return random bytes and use TCP.
//!
//! In the body of [`run_test`], exactly one thread runs. When it waits, a seed chooses the next one. When all
//! threads wait, the clock moves to the earliest timeout. So a run takes only the time that it
//! computes, and the load of the machine does not change its course. Threads that were started
//! before, such as those of the test harness, are not affected.
//!
//! Threads belong to a [`SimProcess`], which can be paused and killed like a real process. Its TCP
//! connections stay in the memory of the program: every address is free, and none of a real machine can be reached.
//! Its files are real, but have the simulated time, and are never synced.
//!
//! A test of actors gets the scheduler through the attribute [`macro@test`]. Threads change only where they wait, so the
//! soak also runs those tests on real threads and in real time, with `PYRALOG_REAL_THREADS=1`.
//!
//! This works on Linux, on x86-64 and AArch64.

#![allow(clippy::disallowed_methods, reason = "this crate is below the product's threads and time")]

#[allow(unsafe_code, reason = "it sets the limits of a child process")]
mod child;
#[allow(unsafe_code, reason = "it replaces functions of the C library")]
mod descriptors;
#[allow(unsafe_code, reason = "it replaces functions of the C library")]
mod sockets;
#[allow(unsafe_code, reason = "it replaces the environment of the C library")]
mod surroundings;
#[allow(unsafe_code, reason = "it replaces and calls functions of the C library")]
mod system_calls;
mod threads;

pub use child::{
    ChildOutcome, TestChild, become_child, child_seed, run_test, seed, uses_real_threads,
};
pub use pyralog_macros::test;
pub use surroundings::Surroundings;

use std::pin::Pin;
use std::time::Duration;

/// A thread and all threads that descend from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimProcess(u32);

/// The simulated time since the start of the test.
pub fn elapsed() -> Duration {
    Duration::from_nanos(threads::now())
}

/// Moves the wall clock of all processes forwards or backwards, as an operator or NTP can.
pub fn step_wall_clock(millis: i64) {
    system_calls::step_wall_clock(millis * 1_000_000);
}

/// Lets other threads run whenever `body` is pending. The attribute [`macro@test`] wraps its test in this.
///
/// Under `block_on`, a loop around tokio's `yield_now` makes no system call, so no other thread would ever run.
pub async fn yield_when_pending(mut body: Pin<Box<dyn Future<Output = ()>>>) {
    let poll = std::future::poll_fn(|context| {
        let poll = body.as_mut().poll(context);
        if poll.is_pending() && threads::is_scheduled() {
            threads::yield_now();
        }
        poll
    });
    poll.await
}

impl SimProcess {
    /// Runs `main` on the first thread of a new process.
    ///
    /// # Panics
    /// The calling thread is not scheduled, or the system cannot start a thread.
    pub fn spawn(main: impl FnOnce() + Send + 'static) -> SimProcess {
        // The first thread of a real process has this much.
        let thread = std::thread::Builder::new().stack_size(8 << 20);
        SimProcess(threads::in_new_process(|| drop(thread.spawn(main).expect("a thread starts"))))
    }

    /// Like `spawn`, for a process with its own environment and standard streams.
    pub fn spawn_in(own: Surroundings, main: impl FnOnce() + Send + 'static) -> SimProcess {
        let parent = surroundings::replace(Some(Box::leak(Box::new(own))));
        let process = SimProcess::spawn(main);
        surroundings::replace(parent);
        process
    }

    /// The process of the calling thread. `None` if the thread is not scheduled.
    pub fn current() -> Option<SimProcess> {
        threads::current_process().map(SimProcess)
    }

    /// Stops the threads, like SIGSTOP. Time goes on.
    pub fn pause(self) {
        threads::set_paused(self.0, true);
    }

    /// Lets the threads go on, like SIGCONT.
    pub fn resume(self) {
        threads::set_paused(self.0, false);
    }

    /// Ends the threads where they wait, like SIGKILL, and releases the files and sockets that they have opened.
    /// No destructor runs, so the memory stays in use until the program ends. The calling thread always goes on.
    pub fn kill(self) {
        threads::kill(self.0);
        descriptors::release_all_of(self.0);
    }
}
