//! The start of a test, its time, and what it prints when it fails.

use crate::{Disks, Network, process};
use pyralog_scheduler::{elapsed, seed};
use pyralog_tests::{launcher, wait};
use std::collections::VecDeque;
use std::fmt::{Debug, Display};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tracing_subscriber::EnvFilter;

/// For products such as `200 * MILLISECOND`.
pub const MILLISECOND: Duration = Duration::from_millis(1);
/// For products such as `42 * SECOND`.
pub const SECOND: Duration = Duration::from_secs(1);
/// For products such as `5 * MINUTE`.
pub const MINUTE: Duration = Duration::from_mins(1);
/// A wait for a condition fails after this simulated time.
pub const PATIENCE: Duration = Duration::from_secs(90);
const HISTORY_LINES_MAX: usize = 120;

static WORLD: OnceLock<World> = OnceLock::new();

struct World {
    network: Network,
    disks: Disks,
    /// The standard error of the test. Each simulated process has its own.
    output: File,
    /// The last lines of all processes. `None` if each line is printed at once.
    history: Option<Mutex<VecDeque<String>>>,
}

fn world() -> &'static World {
    WORLD.get().expect("the test runs in `simulate`")
}

/// Runs the body of the calling test in a simulated world. A panic on any thread fails the test.
#[track_caller]
pub fn simulate(body: impl FnOnce() + Send + 'static) {
    run_in_world(Box::new(body));
}

/// This function is not generic, so that it is compiled once for all tests.
#[track_caller]
fn run_in_world(body: Box<dyn FnOnce() + Send>) {
    pyralog_scheduler::run_test(move || {
        let filter = std::env::var("PYRALOG_LOG").ok();
        WORLD.get_or_init(|| World {
            network: Network::start(seed()),
            disks: Disks::new(seed()),
            output: io::stderr().as_fd().try_clone_to_owned().expect("a descriptor").into(),
            history: filter.is_none().then(Mutex::default),
        });
        let filter = format!("openraft=off,{}", filter.as_deref().unwrap_or("info"));
        let subscriber = tracing_subscriber::fmt().with_env_filter(EnvFilter::new(filter));
        subscriber.with_ansi(false).without_time().with_writer(|| ProcessLog).init();
        std::panic::set_hook(Box::new(|panic| fail(panic)));
        launcher::simulate_with(process::spawn);
        body();
    });
}

fn fail(cause: impl Display) -> ! {
    let mut output = &world().output;
    if let Some(history) = &world().history {
        let history = history.lock().unwrap_or_else(PoisonError::into_inner);
        history.iter().for_each(|line| _ = writeln!(output, "{line}"));
    }
    let backtrace = std::backtrace::Backtrace::capture();
    if backtrace.status() == std::backtrace::BacktraceStatus::Captured {
        let _ = writeln!(output, "{backtrace}");
    }
    let _ = writeln!(output, "\n{} {cause}", line_start());
    std::process::exit(1)
}

fn line_start() -> String {
    format!("{:8.3} {}:", elapsed().as_secs_f64(), process::current_name())
}

/// Adds a line to the history that a failed test prints.
pub fn note(text: impl Display) {
    let line = format!("{} {:.600}", line_start(), text.to_string().trim());
    match &world().history {
        None => _ = writeln!(&world().output, "{line}"),
        Some(history) => {
            let mut history = history.lock().unwrap();
            if history.len() == HISTORY_LINES_MAX {
                history.pop_front();
            }
            history.push_back(line);
        }
    }
}

/// Writes each event to the standard error of its process, and to the history.
struct ProcessLog;

impl Write for ProcessLog {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        note(String::from_utf8_lossy(event));
        io::stderr().write_all(event).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The network between the nodes.
pub fn network() -> &'static Network {
    &world().network
}

/// The disks of all nodes.
pub fn disks() -> &'static Disks {
    &world().disks
}

/// Lets the simulated time pass. The nodes go on working, so each second costs processor time.
pub fn advance(time: Duration) {
    std::thread::sleep(time);
}

/// The simulated wall clock, in milliseconds since 1970.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis() as i64
}

/// Returns the first observation that `is_done` accepts.
///
/// # Panics
/// None is accepted within [`PATIENCE`].
#[track_caller]
pub fn eventually<T: Debug>(
    what: &str,
    mut observe: impl FnMut() -> T,
    is_done: impl Fn(&T) -> bool,
) -> T {
    let mut last = None;
    let is_accepted = holds(&mut || is_done(last.insert(observe())));
    let last = last.expect("there is an observation");
    assert!(
        is_accepted,
        "{what}: not within {PATIENCE:?}; last seen: {:.3000}",
        format!("{last:?}")
    );
    last
}

/// Waits until the condition holds.
///
/// # Panics
/// It does not hold within [`PATIENCE`].
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    assert!(holds(&mut condition), "{what}: not within {PATIENCE:?}");
}

/// This function is not generic, so that it is compiled once for all waits.
fn holds(condition: &mut dyn FnMut() -> bool) -> bool {
    wait::holds(PATIENCE, condition)
}
