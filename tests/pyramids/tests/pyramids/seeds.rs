//! The tests. The scheduler takes over its process, so each run is a child process of this program.

use crate::mirror::sources_folder;
use crate::report::{COUNT_PREFIX, FAILURE_PREFIX};
use crate::series::{SERIES, Series};
use pyralog_effort::{choose, number, seed_offset};
use std::collections::BTreeMap;
use std::fs::File;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// A series has a million seeds. The runs of the soak must not reach the next series.
const SEED_OFFSET_MAX: u64 = 990_000;
const SPARE_RUNS: u64 = 100;
/// The search for a planted bug ends after this many runs.
const RUNS_PER_BUG_MAX: u64 = 100;
/// A run that computes for this long is in an endless loop. Waiting for a processor does not count.
const PROCESSOR_SECONDS_MAX: u32 = 400;
/// Tells a child process its processor.
const CHILD_VARIABLE: &str = "PYRALOG_RUN_ON";
const MAIN_TEST: &str = "seeds::whole_pyramids_keep_their_promises";

/// The series of `PYRALOG_SEED`, or else all.
fn chosen_series() -> Vec<&'static Series> {
    number("PYRALOG_SEED").map_or(SERIES.iter().collect(), |seed| vec![Series::of(seed)])
}

fn seeds(series: &Series, offset: u64, runs: u64) -> Range<u64> {
    let first = number("PYRALOG_SEED").unwrap_or(series.first_seed + offset);
    first..first + number("PYRALOG_RUNS").unwrap_or(runs)
}

fn chosen_bug() -> Option<String> {
    std::env::var("PYRALOG_BUG").ok()
}

struct RunOutcome {
    seed: u64,
    output: String,
    /// The cause, if the run has failed.
    failure: Option<String>,
}

fn run_child(seed: u64, bug: Option<&str>, processor: usize) -> RunOutcome {
    let mut command = Command::new("sh");
    // `parking_lot` hashes addresses, so a seed repeats only without address randomisation. A container may forbid that.
    let launcher = "$(setarch -R echo setarch -R)";
    command.args([
        "-c",
        &format!("ulimit -t {PROCESSOR_SECONDS_MAX}; exec {launcher} \"$0\" \"$@\" 2>&1"),
    ]);
    command.arg(std::env::current_exe().expect("this program has a path"));
    // With several threads, the harness would wake after a minute to report a slow test.
    command.args([MAIN_TEST, "--exact", "--nocapture", "--quiet", "--test-threads=1"]);
    command.env_remove("PYRALOG_BUG");
    command.env(CHILD_VARIABLE, processor.to_string()).env("PYRALOG_SEED", seed.to_string());
    command.envs(bug.map(|bug| ("PYRALOG_BUG", bug)));
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let child = child.expect("a child process starts");
    let sources = sources_folder(child.id());
    let ended = child.wait_with_output().expect("its output is readable");
    // A run can end at any point, so it cannot do this itself. Only a run with a mirror has the folder.
    let _ = std::fs::remove_dir_all(sources);
    let output = String::from_utf8_lossy(&ended.stdout).into_owned();
    let cause = output.lines().find_map(|line| line.strip_prefix(FAILURE_PREFIX));
    let has_passed = ended.status.success() && output.contains(COUNT_PREFIX);
    let cause = cause.map_or_else(|| format!("the run ended with {}", ended.status), str::to_owned);
    RunOutcome { seed, failure: (!has_passed).then_some(cause), output }
}

/// Runs the seeds on all processors, in their order, until `handle` breaks.
fn run_seeds(
    seeds: Range<u64>,
    bug: Option<&str>,
    handle: impl FnMut(RunOutcome) -> ControlFlow<()> + Send,
) {
    // Tests that run at the same time begin with different processors.
    static NEXT_PROCESSOR: AtomicUsize = AtomicUsize::new(0);
    let (next, is_over, handle) =
        (AtomicU64::new(seeds.start), AtomicBool::new(false), Mutex::new(handle));
    let work = || {
        let processor =
            std::process::id() as usize + NEXT_PROCESSOR.fetch_add(1, Ordering::Relaxed);
        while !is_over.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let outcome = run_child(seed, bug, processor % 1_024);
            is_over.fetch_or(handle.lock().unwrap()(outcome).is_break(), Ordering::Relaxed);
        }
    };
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..processors).for_each(|_| _ = scope.spawn(work)));
}

#[test]
fn whole_pyramids_keep_their_promises() {
    if let Some(processor) = number(CHILD_VARIABLE) {
        wait_for_idle_harness();
        crate::run::run(number("PYRALOG_SEED").expect("a child has a seed"), processor as usize);
    }
    chosen_series().into_iter().for_each(|series| run_series(series, chosen_bug().as_deref()));
}

/// The main thread allocates memory after it has started this one, and the scheduler does not control it. So the
/// addresses of a run would depend on when the kernel lets it do that.
fn wait_for_idle_harness() {
    let (stat, mut text) = (File::open("/proc/self/stat").expect("Linux has it"), [0; 64]);
    let is_asleep = (0..6_000).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        stat.read_at(&mut text, 0).expect("it is readable");
        text.windows(3).any(|it| it == b") S")
    });
    assert!(is_asleep, "the main thread has not begun to wait for the test");
}

fn run_series(series: &Series, bug: Option<&str>) {
    let runs = choose(series.runs.div_ceil(8), series.runs, series.runs_full);
    let seeds = seeds(series, seed_offset() % SEED_OFFSET_MAX, runs);
    let runs = seeds.end - seeds.start;
    let (mut counts, mut failures) = (BTreeMap::<String, u64>::new(), Vec::new());
    let lacking = |counts: &BTreeMap<String, u64>| {
        let names = series.counts.concat().into_iter().filter(|_| runs >= series.runs);
        names.filter(|name| counts.get(*name).is_none_or(|count| *count == 0)).collect::<Vec<_>>()
    };
    let mut finished = 0;
    // By chance the first seeds may lack a rare fault. Then more of them run.
    let spare = if runs >= series.runs { SPARE_RUNS } else { 0 };
    run_seeds(seeds.start..seeds.end + spare, bug, |RunOutcome { seed, output, failure }| {
        finished += 1;
        if runs == 1 || failure.is_some() && failures.is_empty() {
            println!("seed {seed}:\n{output}");
        }
        for line in output.lines().filter_map(|line| line.strip_prefix(COUNT_PREFIX)) {
            let (count, name) = line.split_once(' ').expect("a count has a name");
            *counts.entry(name.to_owned()).or_default() += count.parse::<u64>().expect("a number");
        }
        if let Some(cause) = failure {
            println!("seed {seed} fails {cause}");
            failures.push(seed);
        }
        match finished >= runs && (!failures.is_empty() || lacking(&counts).is_empty()) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    println!(
        "{} of {finished} seeds from {} on pass",
        finished - failures.len() as u64,
        seeds.start
    );
    counts.iter().for_each(|(name, count)| println!("{count:>12}  {name}"));
    assert!(
        failures.is_empty(),
        "{failures:?} fail; repeat one with PYRALOG_SEED=<seed> PYRALOG_RUNS=1"
    );
    assert!(lacking(&counts).is_empty(), "the runs have no {:?}", lacking(&counts));
}

#[test]
fn a_seed_repeats_its_run() {
    let counts = |series, processor| {
        let RunOutcome { seed, output, failure } =
            run_child(seeds(series, 0, 1).start, None, processor);
        assert_eq!(failure, None, "seed {seed}:\n{output}");
        output
            .lines()
            .filter(|line| line.starts_with(COUNT_PREFIX))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    // A run of the later series takes five times as long.
    for series in chosen_series().into_iter().take(choose(2, SERIES.len(), SERIES.len())) {
        let (first, second) = std::thread::scope(|scope| {
            let second = scope.spawn(|| counts(series, 1));
            (counts(series, 0), second.join().unwrap())
        });
        assert!(!first.is_empty(), "the run has no counts");
        assert_eq!(first, second);
    }
}

/// A seed counts only if it passes without the bug.
#[test]
#[ignore = "soak of 240 minutes: planted bugs"]
fn the_runs_find_the_planted_bugs() {
    chosen_series().into_iter().for_each(find_planted_bugs);
}

fn find_planted_bugs(series: &Series) {
    let (seeds, mut missed) = (seeds(series, 0, RUNS_PER_BUG_MAX), Vec::new());
    let names = series.bugs.iter().map(|bug| format!("{bug:?}"));
    for bug in names.filter(|name| chosen_bug().is_none_or(|chosen| chosen == *name)) {
        let mut found = BTreeMap::new();
        run_seeds(seeds.clone(), Some(&bug), |RunOutcome { seed, failure, .. }| {
            let failure =
                failure.filter(|_| run_child(seed, None, seed as usize % 1_024).failure.is_none());
            found.extend(failure.map(|cause| (seed, cause)));
            if found.is_empty() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        match found.first_key_value() {
            Some((seed, cause)) => {
                println!("{bug}: found by run {}, {cause}", seed - seeds.start + 1)
            }
            None => {
                println!("{bug}: not found");
                missed.push(bug);
            }
        }
    }
    assert!(missed.is_empty(), "the seeds {seeds:?} do not find {missed:?}");
}
