//! Compiles and runs one program of `speed/`, and prints its result and its processor time in
//! milliseconds. `speed/compare.py` puts the times beside those of Lua and Python.

use pyralog_batuta::{
    FUEL_SLICE, Machine, MachineLimits, Program, ProgramSource, RunResult, Value,
};
use std::error::Error;
use std::io::Write;

fn processor_ms() -> Result<f64, Box<dyn Error>> {
    // Linux updates the figure when the thread passes through the scheduler.
    std::thread::yield_now();
    let figures = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    Ok(figures.split(' ').next().unwrap_or_default().parse::<f64>()? / 1e6)
}

fn main() -> Result<(), Box<dyn Error>> {
    let name = std::env::args().nth(1).ok_or("the argument is a .ba file")?;
    let sources = [ProgramSource { text: std::fs::read_to_string(&name)?, name }];
    let limits = MachineLimits { fuel: 1_000_000_000, ..MachineLimits::default() };
    // The prelude is loaded once in a process, as the other languages start before their clocks.
    Program::empty();

    let start_ms = processor_ms()?;
    let program =
        Program::compile(&sources, limits).map_err(|diagnostics| diagnostics[0].to_string())?;
    let (mut machine, mut result) = (Machine::new(limits), Value::Nil);
    for step in program.top_level() {
        machine.start(step.function.clone(), Vec::new());
        result = loop {
            match machine.run(&program, FUEL_SLICE) {
                RunResult::OutOfFuel => {}
                RunResult::Done(value) => break value,
                RunResult::Fault(fault) => return Err(fault.into()),
                RunResult::Effect(effect) => {
                    machine.fail(format!("`{}` is not measured", effect.name()))
                }
            }
        };
    }
    Ok(writeln!(std::io::stdout(), "{result} {}", processor_ms()? - start_ms)?)
}
