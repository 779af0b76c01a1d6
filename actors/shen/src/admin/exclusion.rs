//! Keeps a change that depends on the directory from undoing another one.
//!
//! From feature level 8 on, the directory refuses a change that was made from an earlier state. A cluster that can still
//! return to the last release has no such check, so its Pyramids take a lease for each change.

use super::Administration;
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, CHANGES_LEASE, ErrorCode, LeaseHolderId, LeaseName};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A node that dies, or whose request is cancelled, delays the other nodes for this time. Its proposal may be in flight.
const TERM: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);

impl Administration {
    /// Runs `change` while this node makes no other one, and no other node makes one that the directory cannot notice.
    pub(super) async fn exclusively<T>(
        &self,
        change: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let _one_at_a_time = self.altering.lock().await;
        let directory = self.view.directory();
        if directory.level() >= FeatureLevel::CHECKED_CHANGES
            || directory.pyramids().nth(1).is_none()
        {
            return change.await;
        }
        let (pharaoh, deadline) = (&self.view.pharaoh, Instant::now() + 2 * TERM);
        let name: LeaseName = CHANGES_LEASE.parse().expect("the name is valid");
        let holder = LeaseHolderId(self.view.identity.store.0);
        let lease = loop {
            match pharaoh.acquire_lease(name.clone(), holder, TERM.as_millis() as u32).await {
                Err(error) if error.code == ErrorCode::LeaseHeld && Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                Err(error) if error.code == ErrorCode::LeaseHeld => {
                    let message =
                        format!("other changes hold the lease {CHANGES_LEASE}; try again");
                    return Err(ApiError::new(ErrorCode::Unavailable, message));
                }
                lease => break lease?,
            }
        };
        let result = async {
            self.view.wait_for_current_directory(DIRECTORY_TIMEOUT).await?;
            change.await
        }
        .await;
        // After a failure, the lease expires.
        let _ = pharaoh.release_lease(name, lease.fence).await;
        result
    }
}
