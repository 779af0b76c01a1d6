//! Follows `tier_key_file` and `tier_ca_file`. A session token lasts only some hours.

use crate::backups::Backups;
use pyralog_behaviour::Vitals;
use pyralog_bucket::{BucketSettings, BucketSettingsError};
use pyralog_model::{ApiError, ErrorCode};
use ractor::ActorProcessingErr;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

const READ_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Where the settings of the bucket come from.
pub trait BucketSource: Debug + Send + Sync {
    /// The settings with the current content of their files. This blocks.
    fn read(&self) -> Result<Option<BucketSettings>, BucketSettingsError>;
}

impl Backups {
    /// The last key stays in use while the file is missing or invalid.
    pub(crate) async fn run_key_renewal(
        self: Arc<Self>,
        vitals: Vitals,
    ) -> Result<(), ActorProcessingErr> {
        let source =
            self.options.key_source.as_ref().expect("the task runs only with a file to read");
        let mut used = None;
        loop {
            sleep(READ_INTERVAL_MAX.min(self.options.backoff_max())).await;
            let (source, bucket, earlier) =
                (Arc::clone(source), self.tier.bucket.clone(), used.clone());
            let renewed = spawn_blocking(move || match source.read()? {
                Some(settings) if earlier.as_ref() != Some(&settings) => {
                    settings.reopen(&bucket).map(|()| Some(settings))
                }
                _ => Ok(earlier),
            });
            let result = renewed.await?.map(|settings| used = settings).map_err(|error| {
                vitals.set_last_error(&error.message);
                ApiError::new(
                    ErrorCode::TierUnavailable,
                    format!("the last key stays in use: {error}; {}", error.help),
                )
            });
            self.tier.set_task_result("key file", &result);
        }
    }
}
