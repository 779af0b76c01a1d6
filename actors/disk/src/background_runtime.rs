//! A tokio runtime for queries and programs. They may compute for minutes, and must neither delay
//! the threads that serve records nor starve beside other processes. `priority` decides how the
//! system schedules its threads, and `monitor` measures them.

mod monitor;
mod priority;

pub use monitor::keep_background_threads_idle;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::{Builder, Handle, Runtime};

/// Tasks that run between two checks of the timers. A task may take a whole time slice. With
/// tokio's default of 61, a query could exceed its time limit by half a second.
const TASKS_PER_TIMER_CHECK: u32 = 8;

/// The threads of a [`BackgroundRuntime`].
#[derive(Debug, Clone)]
pub struct BackgroundThreads {
    /// The name of each thread.
    pub name: &'static str,
    /// The number of worker threads.
    pub count: usize,
    /// The size of each stack. Only the pages that are used take memory.
    pub stack_bytes: usize,
    /// Counts the threads that run.
    pub alive: Arc<AtomicUsize>,
}

/// A runtime of low priority, with timers and without sockets. It can be dropped inside a task.
/// Its own tasks then end when they next yield.
#[derive(Debug)]
pub struct BackgroundRuntime {
    handle: Handle,
    /// Taken out when this is dropped.
    runtime: Option<Runtime>,
}

impl BackgroundRuntime {
    /// Starts the threads.
    pub fn start(threads: BackgroundThreads) -> io::Result<BackgroundRuntime> {
        monitor::start();
        let (started, stopped) = (Arc::clone(&threads.alive), threads.alive);
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.count)
            .thread_name(threads.name)
            .thread_stack_size(threads.stack_bytes)
            .event_interval(TASKS_PER_TIMER_CHECK)
            .on_thread_start(move || {
                started.fetch_add(1, Ordering::Relaxed);
                monitor::add_this_thread();
            })
            .on_thread_unpark(monitor::note_work)
            .on_thread_stop(move || {
                monitor::remove_this_thread();
                stopped.fetch_sub(1, Ordering::Relaxed);
            })
            .enable_time()
            .build()?;
        Ok(BackgroundRuntime { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Spawns tasks on the threads.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for BackgroundRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
