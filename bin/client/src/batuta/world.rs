//! The clock, the entropy and the terminal for a program that runs without a node.

use super::report;
use crate::produce::{InputFile, UploadProgress};
use pyralog_batuta::{LocalWorld, ProgramFault, ProgramSource};
use pyralog_env::{Clock, Entropy, MonotonicTime, RealClock, RealEntropy};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::io::{BufRead, Cursor, Read};
use std::path::Path;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

const LINE_BYTES_MAX: u64 = 16 << 20;
/// A busy program looks for Ctrl-C this often.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

/// A float that is at least 0 and less than 1.
pub fn unit_float(bits: u64) -> f64 {
    (bits >> 11) as f64 / (1u64 << 53) as f64
}

pub struct TerminalWorld {
    /// The files, for drawing faults.
    pub sources: Vec<ProgramSource>,
    clock: RealClock,
    /// The wall time when the clock started. Timers do not follow later changes of the wall clock.
    start_ms: i64,
    input: ProgramInput,
    lines_read: u64,
    /// The byte that ends a line of the input.
    line_end: u8,
    /// Ctrl-C, if it must not end the process.
    interrupts: Option<(Runtime, Signal)>,
    last_check: MonotonicTime,
    is_interrupted: bool,
    /// Standard output has failed.
    failure: Option<Failure>,
}

enum ProgramInput {
    /// The prompt reads standard input itself.
    None,
    /// Decoding reads the first bytes, which must wait until the program asks for them.
    Unread(InputFile),
    Lines(Box<dyn BufRead>),
}

impl TerminalWorld {
    fn new(sources: Vec<ProgramSource>, input: ProgramInput) -> TerminalWorld {
        let clock = RealClock::new();
        TerminalWorld {
            sources,
            start_ms: clock.wall().0,
            last_check: clock.monotonic(),
            clock,
            input,
            lines_read: 0,
            line_end: b'\n',
            interrupts: None,
            is_interrupted: false,
            failure: None,
        }
    }

    pub fn with_input(sources: Vec<ProgramSource>, input: &Path) -> Result<TerminalWorld, Failure> {
        Ok(TerminalWorld::new(sources, ProgramInput::Unread(InputFile::open(input)?)))
    }

    /// A world in which Ctrl-C interrupts the program, if `catches_interrupts`.
    pub fn for_prompt(catches_interrupts: bool) -> Result<TerminalWorld, Failure> {
        let mut world = TerminalWorld::new(Vec::new(), ProgramInput::None);
        if catches_interrupts {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(Failure::failed)?;
            let interrupt = runtime
                .block_on(async { signal(SignalKind::interrupt()) })
                .map_err(Failure::failed)?;
            world.interrupts = Some((runtime, interrupt));
        }
        Ok(world)
    }

    /// Turns the outcome of a run into that of a command, and prepares the next run.
    pub fn conclude<T>(&mut self, outcome: Result<T, ProgramFault>) -> Result<T, Failure> {
        self.is_interrupted = false;
        match self.failure.take() {
            Some(failure) => Err(failure),
            None => outcome.map_err(|fault| report::faulted(&fault, &self.sources)),
        }
    }

    fn pause(&mut self, time: Duration) {
        match &mut self.interrupts {
            Some((runtime, interrupt)) => {
                self.is_interrupted |= runtime
                    .block_on(async { tokio::time::timeout(time, interrupt.recv()).await.is_ok() });
            }
            None => std::thread::sleep(time),
        }
    }
}

impl LocalWorld for TerminalWorld {
    fn now_ms(&mut self) -> i64 {
        self.start_ms + (self.clock.monotonic().0 / 1_000_000) as i64
    }

    fn wait_until(&mut self, deadline_ms: i64) {
        let left_ms = deadline_ms.saturating_sub(self.now_ms()).clamp(0, 3_600_000);
        self.pause(Duration::from_millis(left_ms as u64));
    }

    fn random(&mut self) -> f64 {
        unit_float(RealEntropy.next_u64())
    }

    fn print(&mut self, line: &str) -> Result<(), String> {
        output::print_line(line).map_err(|failure| {
            self.failure = Some(failure);
            "the output is closed".to_owned()
        })
    }

    fn read_line(&mut self) -> Result<Option<String>, String> {
        let mut lines = match std::mem::replace(&mut self.input, ProgramInput::None) {
            ProgramInput::None => {
                return Err(
                    "the prompt has no input for `read-line`; use `pyralog batuta run`".to_owned()
                );
            }
            ProgramInput::Unread(file) => {
                Box::new(file.decode(&UploadProgress::hidden()).map_err(|failure| {
                    self.failure = Some(failure);
                    "the input cannot be read".to_owned()
                })?)
            }
            ProgramInput::Lines(lines) => lines,
        };
        let mut line = Vec::new();
        let read = lines.by_ref().take(LINE_BYTES_MAX + 1).read_until(self.line_end, &mut line);
        let is_first = self.lines_read == 0 && self.line_end == b'\n';
        if is_first && !line.ends_with(b"\n") && line.contains(&b'\r') {
            // The lines end with a carriage return alone.
            self.line_end = b'\r';
            self.input = ProgramInput::Lines(Box::new(Cursor::new(line).chain(lines)));
            return self.read_line();
        }
        self.input = ProgramInput::Lines(lines);
        self.lines_read += 1;
        let problem = |problem: &str| format!("line {} of the input {problem}", self.lines_read);
        match read.map_err(|error| problem(&format!("cannot be read: {error}")))? as u64 {
            0 => return Ok(None),
            bytes if bytes > LINE_BYTES_MAX => return Err(problem("is longer than 16 MiB")),
            _ => {}
        }
        if line.pop_if(|last| *last == self.line_end).is_some() {
            line.pop_if(|last| *last == b'\r');
        }
        String::from_utf8(line)
            .map(Some)
            .map_err(|_| problem("is not UTF-8; convert the file, for example with iconv"))
    }

    fn report(&mut self, actor: &str, fault: &ProgramFault) {
        if self.failure.is_none() {
            output::print_note(&format!(
                "actor {actor} had a {}",
                report::draw_fault(fault, &self.sources)
            ));
        }
    }

    fn is_interrupted(&mut self) -> bool {
        if self.interrupts.is_some()
            && self.clock.monotonic() - self.last_check >= INTERRUPT_INTERVAL
        {
            self.pause(Duration::from_millis(1));
            self.last_check = self.clock.monotonic();
        }
        self.is_interrupted || self.failure.is_some()
    }
}
