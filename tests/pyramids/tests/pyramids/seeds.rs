//! The tests. The scheduler takes over its process, so each run is a child process of this program.

use crate::report::{COUNT_PREFIX, FAILURE_PREFIX};
use crate::series::{SERIES, Series};
use pyralog_effort::{choose, number, seed_offset};
use pyralog_scheduler::{ChildOutcome, TestChild, become_child, child_seed};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A series has a million seeds. The runs of the soak must not reach the next series.
const SEED_OFFSET_MAX: u64 = 990_000;
const SPARE_RUNS: u64 = 100;
/// The search for a planted bug ends after this many runs.
const RUNS_PER_BUG_MAX: u64 = 100;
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

fn run_child(seed: u64, bug: Option<&str>) -> RunOutcome {
    let mut child = TestChild::new(MAIN_TEST, seed);
    child.command.env_remove("PYRALOG_BUG").envs(bug.map(|bug| ("PYRALOG_BUG", bug)));
    let ChildOutcome { has_passed, status, output } = child.run();
    let cause = output.lines().find_map(|line| line.strip_prefix(FAILURE_PREFIX));
    let cause = cause.map_or_else(|| format!("the run ended with {status}"), str::to_owned);
    RunOutcome { seed, failure: (!has_passed).then_some(cause), output }
}

/// Runs the seeds on all processors, in their order, until `handle` breaks.
fn run_seeds(
    seeds: Range<u64>,
    bug: Option<&str>,
    handle: impl FnMut(RunOutcome) -> ControlFlow<()> + Send,
) {
    let (next, is_over, handle) =
        (AtomicU64::new(seeds.start), AtomicBool::new(false), Mutex::new(handle));
    let work = || {
        while !is_over.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let outcome = run_child(seed, bug);
            is_over.fetch_or(handle.lock().unwrap()(outcome).is_break(), Ordering::Relaxed);
        }
    };
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..processors).for_each(|_| _ = scope.spawn(work)));
}

#[test]
fn whole_pyramids_keep_their_promises() {
    if let Some(seed) = child_seed() {
        become_child(move || crate::run::run(seed));
    }
    chosen_series().into_iter().for_each(|series| run_series(series, chosen_bug().as_deref()));
}

fn run_series(series: &Series, bug: Option<&str>) {
    let runs = choose(1, series.runs, series.runs_full);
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
#[ignore = "needs fixed addresses"]
fn a_seed_repeats_its_run() {
    let counts = |series| {
        let RunOutcome { seed, output, failure } = run_child(seeds(series, 0, 1).start, None);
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
            let second = scope.spawn(|| counts(series));
            (counts(series), second.join().unwrap())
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
            let failure = failure.filter(|_| run_child(seed, None).failure.is_none());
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
