//! `pyralog batuta test`. Each test runs after its own run of the top level, in simulated time.

use super::world::unit_float;
use super::{report, sources};
use crate::flags::OutputFormat;
use pyralog_batuta::{
    FunctionDeclaration, LocalScheduler, LocalWorld, MachineLimits, Program, ProgramFault,
};
use pyralog_env::{Clock, RealClock};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use serde::Serialize;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Actors that keep each other busy have no limit of fuel together.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A test starts at 2026-01-01T00:00:00Z.
const START_MS: i64 = 1_767_225_600_000;
const PRINTED_BYTES_MAX: usize = 64 << 10;

#[derive(Serialize)]
struct BatutaTestResult {
    file: PathBuf,
    test: String,
    fault: Option<ProgramFault>,
    /// The first lines that the program printed, and the faults of its actors.
    output: String,
}

pub fn run(paths: &[PathBuf], limits: MachineLimits, format: OutputFormat) -> Result<(), Failure> {
    let mut results = Vec::new();
    for path in paths {
        let root = if path.is_dir() { path } else { path.parent().unwrap_or(Path::new("")) };
        for file in files_in(path)? {
            let sources = sources::load_below(root, &file)?;
            if path.is_dir() && !sources[0].text.contains("deftest") {
                continue;
            }
            let program = Program::compile(&sources, limits)
                .map_err(|diagnostics| report::not_compiled(&diagnostics, &sources))?;
            // The tests of a required file run when that file has its turn.
            for test in program.declarations().tests.iter().filter(|test| !test.name.contains('/'))
            {
                let result = run_test(&file, &program, test, limits);
                if format == OutputFormat::Table {
                    let name = format!("{}: {}", file.display(), test.name);
                    output::print_line(match &result.fault {
                        None => format!("ok      {name}"),
                        Some(fault) => format!(
                            "FAILED  {name}\n{}{}\n",
                            result.output,
                            report::draw_fault(fault, &sources)
                        ),
                    })?;
                }
                results.push(result);
            }
        }
    }
    if results.is_empty() {
        return Err(Failure::new(FailureStatus::NotFound, "no tests were found")
            .help("write (deftest name (assert …)) in a .ba file"));
    }
    let failed = results.iter().filter(|result| result.fault.is_some()).count();
    let passed = results.len() - failed;
    let document = serde_json::json!({ "passed": passed, "failed": failed, "tests": results });
    format.print(&document, || format!("{passed} passed, {failed} failed"))?;
    match failed {
        0 => Ok(()),
        _ => {
            Err(Failure::failed(format!("{} failed", output::format_count(failed as u64, "test"))))
        }
    }
}

/// The path itself, or the `.ba` files below it. Hidden entries and links to folders are left out.
fn files_in(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = std::fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut files = Vec::new();
    for entry in entries.map_err(|error| sources::unreadable(path, &error))? {
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        } else if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(files_in(&path)?);
        } else if path.extension().is_some_and(|ending| ending == "ba") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn run_test(
    file: &Path,
    program: &Program,
    test: &FunctionDeclaration,
    limits: MachineLimits,
) -> BatutaTestResult {
    let world = BatutaTestWorld {
        clock: RealClock::new(),
        now_ms: START_MS,
        draws: 0,
        printed: String::new(),
    };
    let mut scheduler = LocalScheduler::new(program.without_bindings(), limits, world).with_logs();
    let mut fault = scheduler
        .run_top_level()
        .and_then(|_| scheduler.call(test.function.clone(), Vec::new()))
        .err();
    let world = scheduler.world();
    if let Some(fault) = fault.as_mut().filter(|_| world.is_interrupted()) {
        fault.message = format!("the test has not ended after {} seconds", TEST_TIMEOUT.as_secs());
    }
    BatutaTestResult {
        file: file.to_owned(),
        test: test.name.clone(),
        fault,
        output: std::mem::take(&mut world.printed),
    }
}

/// Time passes only when all processes wait, and random numbers are the same in every run.
struct BatutaTestWorld {
    clock: RealClock,
    now_ms: i64,
    draws: u64,
    printed: String,
}

impl LocalWorld for BatutaTestWorld {
    fn now_ms(&mut self) -> i64 {
        self.now_ms
    }

    fn wait_until(&mut self, deadline_ms: i64) {
        self.now_ms = self.now_ms.max(deadline_ms);
    }

    fn random(&mut self) -> f64 {
        self.draws += 1;
        let mut hasher = DefaultHasher::new();
        self.draws.hash(&mut hasher);
        unit_float(hasher.finish())
    }

    fn print(&mut self, line: &str) -> Result<(), String> {
        if let Some(room) = PRINTED_BYTES_MAX.checked_sub(self.printed.len()) {
            self.printed.push_str(&line[..line.floor_char_boundary(room)]);
            self.printed.push('\n');
        }
        Ok(())
    }

    fn read_line(&mut self) -> Result<Option<String>, String> {
        Ok(None)
    }

    fn report(&mut self, actor: &str, fault: &ProgramFault) {
        _ = self.print(&format!("actor {actor} had a fault: {fault}"));
    }

    fn is_interrupted(&mut self) -> bool {
        Duration::from_nanos(self.clock.monotonic().0) > TEST_TIMEOUT
    }
}
