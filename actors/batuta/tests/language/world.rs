//! A world with simulated time for the local scheduler, and a function that runs a program in it.

use pyralog_batuta::{
    LocalScheduler, LocalWorld, MachineLimits, Program, ProgramFault, ProgramSource, Value,
};
use std::collections::VecDeque;

/// 2026-01-01T00:00:00Z.
pub const START_MS: i64 = 1_767_225_600_000;

#[derive(Default)]
pub struct SimulatedWorld {
    elapsed_ms: i64,
    draws: u32,
    turns: u64,
    /// The scheduler is interrupted after so many turns.
    pub turns_max: Option<u64>,
    pub input: VecDeque<String>,
    /// The lines of the program, and a line for each fault of an actor.
    pub printed: Vec<String>,
}

impl LocalWorld for SimulatedWorld {
    fn now_ms(&mut self) -> i64 {
        START_MS.saturating_add(self.elapsed_ms)
    }

    fn wait_until(&mut self, deadline_ms: i64) {
        self.elapsed_ms = self.elapsed_ms.max(deadline_ms - START_MS);
    }

    fn random(&mut self) -> f64 {
        self.draws += 1;
        (f64::from(self.draws) * 0.618_033_988_749).fract()
    }

    fn print(&mut self, line: &str) -> Result<(), String> {
        self.printed.extend(line.split('\n').map(str::to_owned));
        Ok(())
    }

    fn read_line(&mut self) -> Result<Option<String>, String> {
        Ok(self.input.pop_front())
    }

    fn report(&mut self, actor: &str, fault: &ProgramFault) {
        self.printed.push(format!("fault in {actor}: {}", fault.message));
    }

    fn is_interrupted(&mut self) -> bool {
        self.turns += 1;
        self.turns > self.turns_max.unwrap_or(1_000_000)
    }
}

pub fn source(name: &str, text: &str) -> ProgramSource {
    ProgramSource { name: name.to_owned(), text: text.to_owned() }
}

#[track_caller]
pub fn compile(text: &str) -> Program {
    Program::compile(&[source("main.ba", text)], MachineLimits::default()).unwrap()
}

/// The last value or the text of the errors, and the printed lines.
pub fn run(
    sources: &[ProgramSource],
    limits: MachineLimits,
    world: SimulatedWorld,
) -> (Result<Value, String>, Vec<String>) {
    let program = match Program::compile(sources, limits) {
        Ok(program) => program,
        Err(diagnostics) => {
            let texts: Vec<String> = diagnostics.iter().map(ToString::to_string).collect();
            return (Err(texts.join("\n")), Vec::new());
        }
    };
    let mut scheduler = LocalScheduler::new(program, limits, world);
    let result = scheduler.run_top_level().and_then(|value| {
        for test in scheduler.program().declarations().tests.clone() {
            scheduler.call(test.function, Vec::new())?;
        }
        scheduler.settle(true).map(|()| value.unwrap_or_default())
    });
    (result.map_err(|fault| fault.to_string()), std::mem::take(&mut scheduler.world().printed))
}

#[track_caller]
pub fn evaluate(text: &str) -> Value {
    let sources = [source("main.ba", text)];
    run(&sources, MachineLimits::default(), SimulatedWorld::default()).0.unwrap()
}
