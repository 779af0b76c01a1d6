//! The deadlines of transfers. The client of the store does not tell how far a transfer is. So each one gets the
//! time that it needs on a slow line, which it shares evenly with the other transfers of the node.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::timeout;

/// The time for a request without data.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The speed that a line is taken to have, until a large transfer times out.
const BYTES_PER_SECOND: u64 = 256 << 10;
/// How often that speed can be halved.
const HALVINGS_MAX: u64 = 4;
/// No transfer that hangs blocks the uploads for longer.
const SECONDS_MAX: u64 = 900;
/// Smaller transfers get no further time, and take none from others.
const SMALL_BYTES: u64 = 16 << 10;

#[derive(Debug, Default)]
pub(crate) struct LineShare {
    transfers: AtomicU64,
    halvings: AtomicU64,
}

struct RunningTransfer<'a> {
    line: &'a LineShare,
    /// Those of the line when the transfer began.
    halvings: u64,
    bytes: u64,
    /// What the slow line would still have to send.
    bytes_left: u64,
    seconds: u64,
    seconds_max: u64,
}

impl LineShare {
    /// Waits for a transfer of this size. The error is the time after which it was given up.
    pub(crate) async fn limit<T>(
        &self,
        bytes: u64,
        transfer: impl Future<Output = T>,
    ) -> Result<T, Duration> {
        let mut transfer = pin!(transfer);
        if bytes < SMALL_BYTES {
            return timeout(REQUEST_TIMEOUT, transfer).await.map_err(|_| REQUEST_TIMEOUT);
        }
        let mut running = self.begin(bytes);
        loop {
            if let Ok(output) = timeout(Duration::from_secs(1), &mut transfer).await {
                running.finish();
                return Ok(output);
            }
            running.count_second()?;
        }
    }

    /// How many times slower than usual the line is taken to be.
    pub(crate) fn slowdown(&self) -> u64 {
        1 << self.halvings.load(Relaxed)
    }

    fn begin(&self, bytes: u64) -> RunningTransfer<'_> {
        self.transfers.fetch_add(1, Relaxed);
        let (halvings, seconds_max) = (self.halvings.load(Relaxed), REQUEST_TIMEOUT.as_secs());
        RunningTransfer { line: self, halvings, bytes, bytes_left: bytes, seconds: 0, seconds_max }
    }
}

impl RunningTransfer<'_> {
    fn count_second(&mut self) -> Result<(), Duration> {
        let share = (BYTES_PER_SECOND >> self.halvings).div_ceil(self.line.transfers.load(Relaxed));
        self.seconds += 1;
        self.seconds_max += u64::from(self.bytes_left >= share);
        self.bytes_left = self.bytes_left.saturating_sub(share);
        if self.seconds < self.seconds_max.min(SECONDS_MAX) {
            return Ok(());
        }
        self.line.halvings.fetch_max(HALVINGS_MAX.min(self.halvings + 1), Relaxed);
        Err(Duration::from_secs(self.seconds))
    }

    fn finish(&self) {
        if self.seconds < self.bytes / BYTES_PER_SECOND {
            self.line.halvings.store(0, Relaxed);
        }
    }
}

impl Drop for RunningTransfer<'_> {
    fn drop(&mut self) {
        self.line.transfers.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn succeeds(line: &LineShare, seconds: u64) -> bool {
        let mut running = line.begin(1 << 20);
        (0..seconds).try_for_each(|_| running.count_second()).map(|()| running.finish()).is_ok()
    }

    #[test]
    fn many_uploads_share_a_line_of_ten_megabits() {
        let line = LineShare::default();
        let others: Vec<_> = (0..31).map(|_| line.begin(1 << 20)).collect();
        assert!(succeeds(&line, 27));
        drop(others);
        assert!(!succeeds(&line, 14), "a single upload that hangs is given up sooner");
    }

    #[test]
    fn a_slower_line_gets_more_time_until_it_is_fast_again() {
        let line = LineShare::default();
        let results = [20, 20, 20, 20, 1, 20].map(|seconds| succeeds(&line, seconds));
        assert_eq!(results, [false, false, true, true, true, false]);
    }
}
