//! Runs the threads of a test program one at a time, in simulated time.
//!
//! A node has real threads and several tokio runtimes, so tokio's paused clock cannot drive it. This
//! crate works below them. A program that links it gets other versions of the functions of the C
//! library that wait, read the time, start threads and return random bytes.
//!
//! After [`start`], exactly one thread runs. When it waits, a seed chooses the next one. When all
//! threads wait, the clock moves to the earliest timeout. So a run takes only the time that it
//! computes, and the load of the machine does not change its course. Threads that were started
//! before, such as those of the test harness, are not affected.
//!
//! Threads belong to a [`SimProcess`], which can be paused and killed like a real process.
//!
//! This works on Linux, on x86-64 and AArch64.

#[allow(unsafe_code, reason = "it replaces and calls functions of the C library")]
mod system_calls;
mod threads;

use std::time::Duration;

/// A thread and all threads that descend from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimProcess(u32);

/// Schedules the calling thread and its descendants from now on. Call it once in a program.
///
/// The threads run on the one processor that has the index `processor` among those allowed. Programs
/// that run at the same time should use different indexes.
pub fn start(seed: u64, processor: usize) {
    system_calls::use_one_processor(processor);
    system_calls::forbid_priority_changes();
    threads::start(seed);
}

/// The simulated time since [`start`].
pub fn elapsed() -> Duration {
    Duration::from_nanos(threads::now())
}

impl SimProcess {
    /// Runs `main` on the first thread of a new process.
    ///
    /// # Panics
    /// The calling thread is not scheduled, or the system cannot start a thread.
    #[allow(clippy::disallowed_methods, reason = "this crate is below the threads of the product")]
    pub fn spawn(main: impl FnOnce() + Send + 'static) -> SimProcess {
        SimProcess(threads::in_new_process(|| drop(std::thread::spawn(main))))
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

    /// Ends the threads where they wait, like SIGKILL. No destructor runs, so the memory and the file
    /// descriptors stay in use until the program ends.
    ///
    /// # Panics
    /// The calling thread belongs to this process.
    pub fn kill(self) {
        assert_ne!(SimProcess::current(), Some(self), "a process cannot kill itself");
        threads::kill(self.0);
    }
}
