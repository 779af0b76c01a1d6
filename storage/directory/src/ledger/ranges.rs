//! Allocation of counter values in ranges. The ledger stores only the last allocated value of
//! each counter. Each range starts there, so ranges never overlap.
//!
//! ```text
//!      allocated         unused          new
//!   ─────────────────┼───────────┼────────────────┼──▶ values
//!                 after         end               to
//! ```
//!
//! After a clean stop, an Obelisk can return the unused rest of a range, but only if no later
//! range was allocated. Every new range has a larger end, so an end identifies one range. If an
//! Obelisk with an old copy of its disk presents an outdated end, it gets new values.

use super::AllocationLedger;
use super::command::{CounterRange, RangeRequest};
use crate::directory::Directory;
use crate::error::DirectoryError;
use crate::mutation::DirectoryMutation;
use pyralog_model::CounterNumber;
use std::sync::Arc;

/// Maximum number of range requests in a command.
pub const RANGE_REQUESTS_MAX: usize = 1_024;
/// The largest value of a counter.
const VALUE_MAX: u64 = i64::MAX as u64;

impl AllocationLedger {
    pub(super) fn take_ranges(
        &mut self,
        directory: &Directory,
        requests: &[RangeRequest],
    ) -> Result<Vec<CounterRange>, DirectoryError> {
        let known = requests.iter().all(|request| directory.has_counter(request.counter));
        if requests.len() > RANGE_REQUESTS_MAX || !known {
            return Err(DirectoryError::RangeRequests { most: RANGE_REQUESTS_MAX });
        }
        Ok(requests.iter().map(|request| self.take_range(directory, request)).collect())
    }

    /// The value after which the next range of a counter begins.
    pub fn next_range_after(&self, directory: &Directory, counter: CounterNumber) -> u64 {
        self.end(counter).max(directory.counter_floor(counter))
    }

    fn take_range(&mut self, directory: &Directory, request: &RangeRequest) -> CounterRange {
        let end = self.next_range_after(directory, request.counter);
        if end >= VALUE_MAX {
            return CounterRange { counter: request.counter, after: end, to: end };
        }
        let unused = request.unused.filter(|unused| {
            let last = unused.to == end || self.mutation.is(DirectoryMutation::OldRangeResumed);
            last && unused.after <= unused.to
        });
        let after = unused.map_or(end, |unused| unused.after);
        let to = after.saturating_add(request.count).clamp(end + 1, VALUE_MAX);
        self.ends.set(request.counter, to);
        CounterRange { counter: request.counter, after, to }
    }
}

const CHUNK: u64 = 512;

type EndsChunk = Option<Arc<[u64; CHUNK as usize]>>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RangeEnds(Vec<EndsChunk>);

impl RangeEnds {
    /// The last allocated value, or 0.
    pub(crate) fn get(&self, counter: CounterNumber) -> u64 {
        let chunk = usize::try_from(counter.0 / CHUNK).ok().and_then(|chunk| self.0.get(chunk));
        chunk.and_then(Option::as_ref).map_or(0, |chunk| chunk[row_of(counter)])
    }

    /// Sets the end, which must not be 0. The counter must exist: memory use depends on the
    /// largest number.
    pub(crate) fn set(&mut self, counter: CounterNumber, end: u64) {
        let chunk = (counter.0 / CHUNK) as usize;
        if self.0.len() <= chunk {
            self.0.resize(chunk + 1, None);
        }
        let chunk = self.0[chunk].get_or_insert_with(|| Arc::new([0; CHUNK as usize]));
        Arc::make_mut(chunk)[row_of(counter)] = end;
    }

    /// All counters with allocated values, by number.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (CounterNumber, u64)> {
        let chunks = (0..).step_by(CHUNK as usize).zip(&self.0);
        let rows = chunks.flat_map(|(first, chunk)| (first..).zip(chunk.iter().flat_map(|c| **c)));
        rows.filter(|(_, end)| *end > 0).map(|(number, end)| (CounterNumber(number), end))
    }

    /// Number of chunks that both share.
    #[cfg(test)]
    pub(crate) fn shared_with(&self, other: &RangeEnds) -> usize {
        let pairs = self.0.iter().flatten().zip(other.0.iter().flatten());
        pairs.filter(|(ours, theirs)| Arc::ptr_eq(ours, theirs)).count()
    }
}

fn row_of(counter: CounterNumber) -> usize {
    (counter.0 % CHUNK) as usize
}
