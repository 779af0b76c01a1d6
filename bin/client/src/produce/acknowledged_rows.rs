//! Maps acknowledged records to rows of the input. The numbers differ, since the server counts
//! records and some rows are skipped.

use std::collections::VecDeque;

/// Position of a chunk in the input.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ChunkStart {
    /// Number of records before the chunk.
    pub records: u64,
    /// Number of rows before the first record of the chunk.
    pub rows: u64,
}

/// The chunks that may not be durable yet. Their number is bounded, since one request
/// is sent at a time.
#[derive(Debug, Default)]
pub struct AcknowledgedRows {
    chunks: VecDeque<ChunkStart>,
    durable: u64,
}

impl AcknowledgedRows {
    /// Adds a chunk that is being sent.
    pub fn add_chunk(&mut self, start: ChunkStart) {
        self.chunks.push_back(start);
    }

    /// Records that the first `records` records are durable.
    pub fn acknowledge(&mut self, records: u64) {
        self.durable = self.durable.max(records);
        while self.chunks.get(1).is_some_and(|start| start.records <= self.durable) {
            self.chunks.pop_front();
        }
    }

    /// Number of rows at the start of the input that need not be sent again. It may be slightly
    /// too small if rows were skipped.
    pub fn acknowledged_rows(&self) -> u64 {
        self.row_before(self.durable)
    }

    /// Number of rows before the record with index `records`.
    fn row_before(&self, records: u64) -> u64 {
        let start = self.chunks.iter().rev().find(|start| start.records <= records);
        start.map_or(0, |start| start.rows + (records - start.records))
    }

    /// Replaces the line number in a message of the server by the row number of the input.
    /// `before` is the number of records in earlier requests.
    pub fn with_input_row(&self, message: &str, before: u64, noun: &str) -> String {
        let parts = message.strip_prefix("line ").and_then(|rest| rest.split_once(": "));
        let line = parts.and_then(|(line, reason)| Some((line.parse::<u64>().ok()?, reason)));
        match line {
            Some((line, reason)) => {
                format!("{noun} {}: {reason}", self.row_before(before + line.saturating_sub(1)) + 1)
            }
            None => message.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_and_records_are_counted_separately() {
        let mut progress = AcknowledgedRows::default();
        assert_eq!(progress.acknowledged_rows(), 0);
        // The first 100 rows were skipped, and 10 rows of the second chunk were invalid.
        for (records, rows) in [(0, 100), (50, 150), (90, 200)] {
            progress.add_chunk(ChunkStart { records, rows });
        }
        for (durable, rows) in [(0, 100), (49, 149), (50, 150), (80, 180), (90, 200), (95, 205)] {
            progress.acknowledge(durable);
            assert_eq!(progress.acknowledged_rows(), rows, "{durable}");
        }
        assert_eq!(progress.chunks.len(), 1);
        // The number never decreases.
        progress.acknowledge(3);
        assert_eq!(progress.acknowledged_rows(), 205);
    }

    #[test]
    fn line_numbers_of_the_server_become_row_numbers() {
        let mut progress = AcknowledgedRows::default();
        progress.add_chunk(ChunkStart { records: 0, rows: 7 });
        assert_eq!(
            progress.with_input_row("line 1: too large: 5 bytes", 2, "row"),
            "row 10: too large: 5 bytes"
        );
        assert_eq!(progress.with_input_row("line up: no", 0, "row"), "line up: no");
        assert_eq!(progress.with_input_row("there is no log 'x'", 0, "row"), "there is no log 'x'");
    }
}
