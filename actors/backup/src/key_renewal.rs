//! Follows `tier_key_file` and `tier_ca_file`. A session token lasts only some hours.

use crate::backups::Backups;
use pyralog_behaviour::{JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_bucket::{BucketSettings, BucketSettingsError};
use pyralog_model::{ApiError, ErrorCode};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

const READ_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Where the settings of the bucket come from.
pub trait BucketSource: Debug + Send + Sync {
    /// The settings with the current content of their files. This blocks.
    fn read(&self) -> Result<Option<BucketSettings>, BucketSettingsError>;
}

/// The last key stays in use while the file is missing or invalid.
pub(crate) struct KeyRenewalJob {
    backups: Arc<Backups>,
    used: Option<BucketSettings>,
}

impl KeyRenewalJob {
    pub(crate) fn new(backups: Arc<Backups>) -> KeyRenewalJob {
        KeyRenewalJob { backups, used: None }
    }
}

impl PeriodicJob for KeyRenewalJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let (tier, earlier) = (&self.backups.tier, self.used.clone());
        let source = self.backups.options.key_source.clone().ok_or("no file has the key")?;
        let bucket = tier.bucket.clone();
        let renewed = spawn_blocking(move || match source.read()? {
            Some(settings) if earlier.as_ref() != Some(&settings) => {
                settings.reopen(&bucket).map(|()| Some(settings))
            }
            _ => Ok(earlier),
        });
        let result = renewed.await?.map(|settings| self.used = settings).map_err(|error| {
            let message = format!("the last key stays in use: {error}; {}", error.help);
            ApiError::new(ErrorCode::TierUnavailable, message)
        });
        tier.set_task_result("key file", &result);
        Ok(result?)
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(READ_INTERVAL_MAX.min(self.backups.options.backoff_max()))
    }
}
