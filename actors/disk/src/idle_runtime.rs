//! A tokio runtime whose threads run only when a processor is idle.
//!
//! Queries and programs may compute for minutes and must not delay threads that serve records. A
//! high nice value is not enough. A record passes four threads until it is acknowledged, and each
//! of them may wait for the end of another thread's time slice: with queries on all processors, the
//! 99th percentile of the latency grew sevenfold. A thread with the idle scheduling policy is
//! preempted at once.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use thread_priority::{NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy};
use tokio::runtime::{Builder, Handle, Runtime};

/// Tasks that run between two checks of the timers. A task may take a whole time slice. With
/// tokio's default of 61, a query could exceed its time limit by half a second.
const TASKS_PER_TIMER_CHECK: u32 = 8;

/// The threads of an [`IdleRuntime`].
#[derive(Debug, Clone)]
pub struct IdleThreads {
    /// The name of each thread.
    pub name: &'static str,
    /// The number of worker threads.
    pub count: usize,
    /// The size of each stack. Only the pages that are used take memory.
    pub stack_bytes: usize,
    /// Counts the threads that run.
    pub alive: Arc<AtomicUsize>,
}

/// A runtime of idle priority, with timers and without sockets. It can be dropped inside a task.
/// Its own tasks then end when they next yield.
#[derive(Debug)]
pub struct IdleRuntime {
    handle: Handle,
    /// Taken out when this is dropped.
    runtime: Option<Runtime>,
}

impl IdleRuntime {
    /// Starts the threads.
    pub fn start(threads: IdleThreads) -> io::Result<IdleRuntime> {
        let (started, stopped) = (Arc::clone(&threads.alive), threads.alive);
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.count)
            .thread_name(threads.name)
            .thread_stack_size(threads.stack_bytes)
            .event_interval(TASKS_PER_TIMER_CHECK)
            .on_thread_start(move || {
                started.fetch_add(1, Ordering::Relaxed);
                use_idle_priority();
            })
            .on_thread_stop(move || {
                stopped.fetch_sub(1, Ordering::Relaxed);
            })
            .enable_time()
            .build()?;
        Ok(IdleRuntime { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Spawns tasks on the threads.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for IdleRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// If the system does not allow the idle policy, the thread keeps its normal priority.
fn use_idle_priority() {
    let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    let this = thread_priority::thread_native_id();
    let _ = thread_priority::set_thread_priority_and_policy(this, ThreadPriority::Min, idle);
}
