//! The thread that measures all background threads of the process, and sets their scheduling class.
//! It sleeps while they have no work.
//!
//! Linux lets a thread leave the idle class only if it may lower its nice value. Without that
//! permission there is no monitor, and the threads stay in the fair class.

use super::priority::{PriorityState, SchedulingClass, ThreadUsage};
use crate::OwnedThread;
use pyralog_env::{Clock, RealClock};
use rustix::process::{getpid, getpriority_process, setpriority_process};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;
use thread_priority::{
    NormalThreadSchedulePolicy, ThreadId, ThreadPriority, ThreadSchedulePolicy,
    set_thread_priority_and_policy, thread_native_id,
};

/// The length of one measurement. The kernel updates processor times every few milliseconds.
const INTERVAL: Duration = Duration::from_millis(20);
/// Beside a busy process, a thread with this much more nice gets 39 % of the processor.
const NICE_INCREMENT: i32 = 2;

/// The scheduler treats the process as a whole, so all runtimes share this state.
static THREADS: Mutex<Vec<MonitoredThread>> = Mutex::new(Vec::new());
/// A thread has begun to work since the monitor last looked.
static HAS_WORK: AtomicBool = AtomicBool::new(false);
static IS_ALWAYS_IDLE: AtomicBool = AtomicBool::new(false);
static MONITOR: OnceLock<Thread> = OnceLock::new();
static PROCESS_NICE: LazyLock<i32> =
    LazyLock::new(|| getpriority_process(Some(getpid())).unwrap_or(0));
/// The monitor runs until the process ends.
static MONITOR_THREAD: LazyLock<Option<OwnedThread>> =
    LazyLock::new(|| OwnedThread::start("pyralog-priority", run).ok());

struct MonitoredThread {
    /// Valid while the thread is in `THREADS`.
    id: ThreadId,
    /// `None` for a new thread, which has the class of the one that started it.
    class: Option<SchedulingClass>,
    stat: File,
    schedstat: File,
    /// Its processor time at the last measurement.
    running: Duration,
}

/// Puts the background threads that start from now on into the idle class for good.
pub fn keep_background_threads_idle() {
    IS_ALWAYS_IDLE.store(true, Ordering::Relaxed);
}

/// Must be called by a thread of usual priority, before the first background thread starts.
pub(super) fn start() {
    if !IS_ALWAYS_IDLE.load(Ordering::Relaxed) {
        LazyLock::force(&MONITOR_THREAD);
    }
}

pub(super) fn add_this_thread() {
    if IS_ALWAYS_IDLE.load(Ordering::Relaxed) {
        let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
        let _ = set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, idle);
        return;
    }
    // On Linux this sets the priority of the calling thread only.
    let _ = setpriority_process(None, *PROCESS_NICE + NICE_INCREMENT);
    let open = |name: &str| File::open(format!("/proc/thread-self/{name}"));
    if let (Ok(stat), Ok(schedstat)) = (open("stat"), open("schedstat")) {
        let (id, running) = (thread_native_id(), Duration::ZERO);
        threads().push(MonitoredThread { id, class: None, stat, schedstat, running });
    }
    note_work();
}

pub(super) fn remove_this_thread() {
    let id = thread_native_id();
    threads().retain(|thread| thread.id != id);
}

/// Wakes the monitor if it sleeps.
pub(super) fn note_work() {
    if !HAS_WORK.swap(true, Ordering::AcqRel)
        && let Some(monitor) = MONITOR.get()
    {
        monitor.unpark();
    }
}

fn threads() -> MutexGuard<'static, Vec<MonitoredThread>> {
    THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn run() {
    let fair_nice = *PROCESS_NICE + NICE_INCREMENT;
    let may_lower_nice = setpriority_process(None, fair_nice + 1)
        .and_then(|()| setpriority_process(None, fair_nice));
    if may_lower_nice.is_err() {
        tracing::info!(
            "long queries and programs may delay producers by a few milliseconds, because this \
             process may not raise its priority; set LimitNICE=+0 in its service"
        );
        return;
    }
    let _ = setpriority_process(None, *PROCESS_NICE);
    MONITOR.get_or_init(thread::current);
    loop {
        while !HAS_WORK.load(Ordering::Acquire) {
            thread::park();
        }
        adjust_while_busy();
    }
}

/// Returns when the threads are in the fair class and have no work.
fn adjust_while_busy() {
    let (clock, mut state) = (RealClock::new(), PriorityState::default());
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let mut measured_at = clock.monotonic();
    loop {
        HAS_WORK.store(false, Ordering::Release);
        thread::sleep(INTERVAL);
        let (mut threads, now) = (threads(), clock.monotonic());
        let elapsed = now.since(std::mem::replace(&mut measured_at, now));
        let running = threads.iter_mut().map(MonitoredThread::new_processor_time).sum();
        let wanted = threads.iter().filter(|thread| thread.is_runnable()).count().min(processors);
        let class = state.step(ThreadUsage { elapsed, running, wanted });
        threads.iter_mut().for_each(|thread| thread.set_class(class));
        if class == SchedulingClass::Fair && wanted == 0 && !HAS_WORK.load(Ordering::Acquire) {
            return;
        }
    }
}

impl MonitoredThread {
    /// The processor time since the last call.
    fn new_processor_time(&mut self) -> Duration {
        let nanos = read(&self.schedstat, |text| text.split(' ').next()?.parse().ok());
        let running = nanos.map_or(self.running, Duration::from_nanos);
        running.saturating_sub(std::mem::replace(&mut self.running, running))
    }

    /// True if it runs or waits for a processor. The state follows the name in parentheses.
    fn is_runnable(&self) -> bool {
        read(&self.stat, |text| Some(text.rsplit_once(") ")?.1.starts_with('R'))) == Some(true)
    }

    fn set_class(&mut self, class: SchedulingClass) {
        if self.class.replace(class) == Some(class) {
            return;
        }
        let policy = ThreadSchedulePolicy::Normal(match class {
            SchedulingClass::Fair => NormalThreadSchedulePolicy::Other,
            SchedulingClass::Idle => NormalThreadSchedulePolicy::Idle,
        });
        // The library sets the policy of the given thread, and then the nice value of the calling one.
        // That second step may fail, and is taken back.
        let _ = set_thread_priority_and_policy(self.id, ThreadPriority::Max, policy);
        let _ = setpriority_process(None, *PROCESS_NICE);
    }
}

/// Parses the start of a file in `/proc`.
fn read<T>(file: &File, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
    let mut buffer = [0; 64];
    let bytes = file.read_at(&mut buffer, 0).ok()?;
    parse(str::from_utf8(&buffer[..bytes]).ok()?)
}
