//! What a run prints: its history, its counts, and after a failure the last lines that its nodes
//! have logged. A process has one run, and the threads of all nodes write here.

use pyralog_scheduler::{SimProcess, elapsed};
use std::collections::{BTreeMap, VecDeque};
use std::fmt::{Debug, Display, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// The line with the cause of a failure begins with this.
pub const FAILURE_PREFIX: &str = "FAILED ";
/// A line with a count and its name begins with this.
pub const COUNT_PREFIX: &str = "count ";
const LOG_LINES_MAX: usize = 60;

static REPORT: Mutex<RunReport> = Mutex::new(RunReport {
    log: VecDeque::new(),
    counts: BTreeMap::new(),
    names: BTreeMap::new(),
    prints_log: false,
});

struct RunReport {
    log: VecDeque<String>,
    counts: BTreeMap<&'static str, u64>,
    names: BTreeMap<SimProcess, String>,
    /// Every line is printed at once.
    prints_log: bool,
}

fn report() -> MutexGuard<'static, RunReport> {
    REPORT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Collects the log of the nodes from now on. A panic on any thread fails the run.
pub fn start() {
    let level = std::env::var("PYRALOG_LOG").ok().map(|level| level.parse().expect("a log level"));
    report().prints_log = level.is_some();
    let collector = LogCollector(level.unwrap_or(LevelFilter::INFO));
    tracing::subscriber::set_global_default(collector).expect("a process has one run");
    std::panic::set_hook(Box::new(|panic| {
        println!("{}", std::backtrace::Backtrace::capture());
        fail(format_args!("a thread {}", panic.to_string().replace('\n', " ")))
    }));
}

/// The lines of this process are logged with this name.
pub fn name_process(process: SimProcess, name: &str) {
    report().names.insert(process, name.to_owned());
}

fn with_time(text: impl Display) -> String {
    format!("{:8.3} {text}", elapsed().as_secs_f64())
}

/// Prints a line of the history at once, so that a run which a signal ends has one too.
pub fn note(text: impl Display) {
    let mark = if report().prints_log { " <<<" } else { "" };
    println!("{}{mark}", with_time(text));
}

pub fn add(name: &'static str, amount: u64) {
    *report().counts.entry(name).or_default() += amount;
}

pub fn count(name: &'static str) {
    add(name, 1);
}

/// Ends the process, because the cluster has broken a promise.
pub fn fail(cause: impl Display) -> ! {
    let (cause, report) = (with_time(cause), report());
    println!("the last lines of the nodes:");
    report.log.iter().for_each(|line| println!("{line}"));
    println!("{FAILURE_PREFIX}at {}", cause.trim_start());
    std::process::exit(1)
}

/// Prints the counts of a run without a failure.
pub fn print_counts() {
    add("simulated milliseconds", elapsed().as_millis() as u64);
    for (name, count) in &report().counts {
        println!("{COUNT_PREFIX}{count} {name}");
    }
}

/// Fails the run unless the condition holds.
macro_rules! require {
    ($condition:expr, $($cause:tt)+) => {
        if !$condition {
            $crate::report::fail(format_args!($($cause)+))
        }
    };
}
pub(crate) use require;

/// Takes the events of the product up to a level. It ignores spans.
struct LogCollector(LevelFilter);

impl Subscriber for LogCollector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
            && *metadata.level() <= self.0
            && metadata.target().starts_with("pyralog")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        if text.contains("truncat") {
            count("truncations");
        }
        let mut report = report();
        let name = SimProcess::current().and_then(|process| report.names.get(&process));
        let (name, level) = (name.map_or("", String::as_str), event.metadata().level());
        let line = with_time(format_args!("{name} {level}{text}"));
        if report.prints_log {
            return println!("{line}");
        }
        if report.log.len() == LOG_LINES_MAX {
            report.log.pop_front();
        }
        report.log.push_back(line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
