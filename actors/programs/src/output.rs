//! The recent lines of one program on this node. They are in memory only, and outlive its versions.

use crate::{ProgramLogLine, lock};
use pyralog_durable::shortened;
use pyralog_env::Clock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

const LINES_MAX: usize = 1_000;
/// Limits the total size, so that all lines fit into one message between nodes.
const BYTES_MAX: usize = 512 << 10;
const LINE_BYTES_MAX: usize = 4_096;
const ORIGIN_BYTES_MAX: usize = 200;

pub struct ProgramOutput {
    node: String,
    clock: Arc<dyn Clock>,
    recent: Mutex<RecentLines>,
}

#[derive(Default)]
struct RecentLines {
    /// The lines with their sequence numbers.
    lines: VecDeque<(u64, ProgramLogLine)>,
    bytes: usize,
    faults: u64,
    last_fault: Option<String>,
}

impl ProgramOutput {
    pub fn new(node: &str, clock: Arc<dyn Clock>) -> ProgramOutput {
        ProgramOutput { node: node.to_owned(), clock, recent: Mutex::default() }
    }

    pub fn print(&self, origin: &str, text: &str) {
        self.push("print", origin, text);
    }

    /// Notes something that the node has done with the program.
    pub fn event(&self, origin: &str, text: &str) {
        self.push("event", origin, text);
    }

    pub fn fault(&self, origin: &str, text: &str) {
        self.push("fault", origin, text);
        let mut recent = lock(&self.recent);
        recent.faults += 1;
        recent.last_fault = Some(shortened(&format!("{origin}: {text}"), LINE_BYTES_MAX));
    }

    /// The number of faults, and the last one.
    pub fn faults(&self) -> (u64, Option<String>) {
        let recent = lock(&self.recent);
        (recent.faults, recent.last_fault.clone())
    }

    /// The lines after a sequence number, and the number of the last one.
    pub fn lines_after(&self, sequence: u64) -> (Vec<ProgramLogLine>, u64) {
        let recent = lock(&self.recent);
        let later = recent.lines.iter().filter(|(number, _)| *number > sequence);
        let last = recent.lines.back().map_or(0, |(number, _)| *number);
        (later.map(|(_, line)| line.clone()).collect(), last.max(sequence))
    }

    fn push(&self, kind: &str, origin: &str, text: &str) {
        let line = ProgramLogLine {
            time_ms: self.clock.wall().0,
            node: self.node.clone(),
            origin: shortened(origin, ORIGIN_BYTES_MAX),
            kind: kind.to_owned(),
            text: shortened(text, LINE_BYTES_MAX),
        };
        let mut recent = lock(&self.recent);
        // Sequence numbers start from the clock, so a cursor stays valid after a restart.
        let first = line.time_ms.unsigned_abs() << 16;
        let sequence = recent.lines.back().map_or(first, |(last, _)| last + 1);
        recent.bytes += line.text.len();
        recent.lines.push_back((sequence, line));
        while recent.lines.len() > LINES_MAX || recent.bytes > BYTES_MAX {
            let oldest = recent.lines.pop_front();
            recent.bytes -= oldest.map_or(0, |(_, line)| line.text.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::RealClock;

    #[test]
    fn only_recent_lines_are_kept_and_a_cursor_returns_each_once() {
        let output = ProgramOutput::new("node", Arc::new(RealClock::default()));
        (0..LINES_MAX + 5).for_each(|number| output.print("p", &number.to_string()));
        let (lines, cursor) = output.lines_after(0);
        assert_eq!((lines.len(), lines[0].text.as_str()), (LINES_MAX, "5"));
        assert_eq!(output.lines_after(cursor), (Vec::new(), cursor));
        (0..LINES_MAX).for_each(|_| output.print("p", &"é".repeat(LINE_BYTES_MAX)));
        let (lines, _) = output.lines_after(cursor);
        assert_eq!(lines.len(), BYTES_MAX / (LINE_BYTES_MAX + "…".len()));
    }
}
