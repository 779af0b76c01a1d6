//! The settings of the bucket.

use super::SectionValues;
use super::check::require;
use crate::config::{ConfigError, ErrorLocation};
use pyralog_backup::{BucketSource, TierOptions};
use pyralog_bucket::{BucketCredentials, BucketSettings, BucketSettingsError};
use pyralog_text::text_file::read_text;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_hours(24);
const DELETE_DELAYS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(87_600);
/// The cache must have room for a few blocks.
const MEMORY_BYTES_MIN: u64 = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierSettings {
    url: Option<String>,
    endpoint: Option<String>,
    region: Option<String>,
    key_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    credentials: Option<String>,
    interval: Duration,
    delete_delay: Duration,
    memory_bytes: u64,
}

impl TierSettings {
    pub(super) fn of(keys: &SectionValues<'_>) -> TierSettings {
        TierSettings {
            url: keys.text("tier_url"),
            endpoint: keys.text("tier_endpoint"),
            region: keys.text("tier_region"),
            key_file: keys.path("tier_key_file"),
            ca_file: keys.path("tier_ca_file"),
            credentials: keys.text("tier_credentials"),
            interval: keys.duration("tier_interval"),
            delete_delay: keys.duration("tier_delete_delay"),
            memory_bytes: keys.number("tier_memory"),
        }
    }

    /// Reads the key file, and sends nothing.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let TierSettings { interval, delete_delay, memory_bytes, .. } = self;
        require(
            INTERVALS.contains(interval),
            format!("tier_interval is {interval:?}"),
            "choose from 100ms to 24h",
        )?;
        require(
            DELETE_DELAYS.contains(delete_delay),
            format!("tier_delete_delay is {delete_delay:?}"),
            "choose from 1s to 87600h",
        )?;
        require(
            *memory_bytes >= MEMORY_BYTES_MIN,
            format!("tier_memory is {memory_bytes} bytes"),
            "choose at least 16MiB",
        )?;
        require(
            self.url.is_some()
                || self.endpoint.is_none() && self.key_file.is_none() && self.credentials.is_none(),
            "the node has an endpoint or credentials for a bucket, but no tier_url".into(),
            "set tier_url, or remove the other tier_* settings",
        )?;
        Ok(self.read()?.map_or(Ok(()), |bucket| bucket.check())?)
    }

    /// The client of the bucket with its options. `None` without `tier_url`.
    pub fn open(&self) -> Result<Option<TierOptions>, ConfigError> {
        let Some(bucket) = self.read()? else { return Ok(None) };
        Ok(Some(TierOptions {
            key_source: (self.key_file.is_some() || self.ca_file.is_some())
                .then(|| Arc::new(self.clone()) as _),
            ..TierOptions::new(bucket.open()?, self.interval, self.delete_delay, self.memory_bytes)
        }))
    }
}

impl BucketSource for TierSettings {
    fn read(&self) -> Result<Option<BucketSettings>, BucketSettingsError> {
        let Some(url) = self.url.clone() else { return Ok(None) };
        let refuse =
            |message: &str, help| BucketSettingsError { message: message.to_owned(), help };
        let read = |key: &str, path: &PathBuf| {
            read_text(path).map_err(|error| {
                let message = format!("cannot read {key} {}: {error}", path.display());
                refuse(&message, "check the path and its permissions")
            })
        };
        let credentials = match (&self.key_file, self.credentials.as_deref()) {
            (None, None) => None,
            (None, Some("platform")) => Some(BucketCredentials::Platform),
            (None, Some(_)) => {
                return Err(refuse(
                    "tier_credentials is not \"platform\"",
                    "keys belong in tier_key_file",
                ));
            }
            (Some(_), Some(_)) => {
                return Err(refuse(
                    "tier_key_file and tier_credentials are both set",
                    "remove one of them",
                ));
            }
            (Some(path), None) => Some(BucketCredentials::Key(read("tier_key_file", path)?)),
        };
        Ok(Some(BucketSettings {
            url,
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            authorities: self.ca_file.as_ref().map(|it| read("tier_ca_file", it)).transpose()?,
            credentials,
        }))
    }
}

impl From<BucketSettingsError> for ConfigError {
    fn from(error: BucketSettingsError) -> ConfigError {
        ConfigError::new(error.message, ErrorLocation::Whole).help(error.help)
    }
}
