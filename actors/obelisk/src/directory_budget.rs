//! Keeps the directory so small that its snapshot can be read again.
//!
//! Measuring the directory means encoding all of it. So the budget adds an estimate for each command
//! to the last measurement, and measures again only when that sum reaches the limit.

use crate::replicated_state::ReplicatedState;
use pyralog_directory::DirectoryCommand;
use pyralog_model::{ApiError, ErrorCode};
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

/// The bytes of the additions that are admitted and not yet applied. The directory can exceed its
/// limit by this much. The largest addition has an estimate of 2.4 MB.
const PENDING_BYTES_MAX: usize = 16 << 20;

pub(crate) struct DirectoryBudget {
    bytes_max: usize,
    measurement: Mutex<Measurement>,
    pending_bytes: Semaphore,
}

#[derive(Default)]
struct Measurement {
    /// The length of the snapshot.
    bytes: usize,
    /// `ReplicatedState::growth_bytes` just before the snapshot.
    growth_bytes: usize,
}

impl DirectoryBudget {
    pub(crate) fn new(bytes_max: usize) -> DirectoryBudget {
        let pending_bytes = Semaphore::new(PENDING_BYTES_MAX);
        DirectoryBudget { bytes_max, measurement: Mutex::default(), pending_bytes }
    }

    /// Admits an addition. The caller holds the permit until the command is applied.
    ///
    /// # Errors
    /// `request-invalid` if the directory is full.
    pub(crate) async fn admit(
        &self,
        command: &DirectoryCommand,
        state: &ReplicatedState,
    ) -> Result<SemaphorePermit<'_>, ApiError> {
        let permits = command.growth_bytes().min(PENDING_BYTES_MAX) as u32;
        let permit = self.pending_bytes.acquire_many(permits).await.expect("it is never closed");
        let mut last = self.measurement.lock().await;
        let growth_bytes = state.growth_bytes();
        let unmeasured = growth_bytes - last.growth_bytes;
        if unmeasured > 0 && last.bytes + unmeasured >= self.bytes_max {
            let directory = state.read().directory.clone();
            let measured = tokio::task::spawn_blocking(move || directory.snapshot().len()).await;
            let bytes = measured.map_err(|_| ApiError::unavailable("the directory"))?;
            *last = Measurement { bytes, growth_bytes };
        }
        if last.bytes >= self.bytes_max {
            let message = format!(
                "the cluster directory is full: its logs, schemas, counters and rules take {} bytes, \
                 and the limit is {}; delete logs or rules",
                last.bytes, self.bytes_max
            );
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        Ok(permit)
    }
}
