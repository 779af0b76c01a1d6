//! Records that an actor appends to other logs, and their check before the commit.

use crate::ActorIdentity;
use crate::kind::check_size;
use crate::record::{Blob, StoredOutput};
use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_HEADER_BYTES, ErrorCode, LogName, LogSettings, PartitionId, partition_of,
};
use pyralog_shen::{LogMetadata, Shen};
use std::sync::Arc;

/// The maximum total size of the outputs of one decision, as counted by [`ActorOutput::bytes`].
pub const OUTPUTS_BYTES_MAX: usize = 1 << 20;

/// An upper limit for the lengths and numbers of an encoded record.
const RECORD_OVERHEAD_BYTES: usize = 40;
/// An upper limit for the two lengths of an encoded header.
const HEADER_OVERHEAD_BYTES: usize = 10;

/// A record for another log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActorOutput {
    /// The name of the log.
    pub log: String,
    /// `None` for the partition of the key, as Kafka's Java client chooses it. Without a key, all
    /// outputs of an actor go to one partition.
    pub partition: Option<u32>,
    /// The key.
    pub key: Option<Bytes>,
    /// The value. `None` is a tombstone.
    pub value: Option<Bytes>,
    /// Names and values of the headers.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// An output that may have a timestamp of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimedOutput {
    /// The record.
    pub output: ActorOutput,
    /// Milliseconds since 1970. `None` for the time of the commit.
    pub timestamp: Option<i64>,
}

impl From<ActorOutput> for TimedOutput {
    fn from(output: ActorOutput) -> TimedOutput {
        TimedOutput { output, timestamp: None }
    }
}

/// An output with the partition that it goes to.
pub(crate) type RoutedOutput = (PartitionId, StoredOutput);

impl ActorOutput {
    /// A record without headers.
    pub fn new(log: impl Into<String>, key: Option<&[u8]>, value: impl AsRef<[u8]>) -> ActorOutput {
        ActorOutput {
            log: log.into(),
            partition: None,
            key: key.map(Bytes::copy_from_slice),
            value: Some(Bytes::copy_from_slice(value.as_ref())),
            headers: Vec::new(),
        }
    }

    /// An upper limit for its size in a batch.
    pub fn bytes(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref()));
        record_bytes(self.key.as_deref(), self.value.as_deref(), headers)
    }

    /// True if the target log requires a schema that this node does not know. It may just have been registered.
    pub(crate) fn lacks_schema(&self, shen: &Shen) -> bool {
        shen.view().log(&self.log).is_some_and(|log| self.check_schema(shen, &log).is_err())
    }

    fn check_schema(&self, shen: &Shen, log: &LogMetadata) -> Result<(), ApiError> {
        if !log.settings.requires_schemas() {
            return Ok(());
        }
        let headers = self.headers.iter().map(|(key, value)| pyralog_model::RecordHeader {
            key: key.clone(),
            value: value.clone(),
        });
        shen.schemas().check_known(log, self.value.as_deref(), headers)
    }

    /// Checks that the target log would accept this record now, and returns the log.
    pub(crate) fn check(&self, shen: &Shen) -> Result<Arc<LogMetadata>, ApiError> {
        let name = self.log.escape_debug();
        let refuse = |code, cause: String| {
            Err(ApiError::new(code, format!("an output cannot be appended: {cause}")))
        };
        let Some(log) = shen.view().log(&self.log) else {
            return match LogName::for_user(&self.log) {
                Ok(_) => refuse(
                    ErrorCode::LogNotFound,
                    format!("there is no log '{name}'; create it first"),
                ),
                Err(error) => refuse(
                    ErrorCode::LogNameInvalid,
                    format!("there can be no log '{name}': {error}"),
                ),
            };
        };
        let checked = shen.view().directory().check_not_mirrored(&log.name);
        let checked = checked.and_then(|()| shen.view().check_not_registry_log(&log.name));
        if let Err(error) = checked.and_then(|()| self.check_schema(shen, &log)) {
            return refuse(error.code, error.message);
        }
        let bytes_max = batch_bytes_max(&log.settings);
        if log.internal {
            refuse(ErrorCode::LogNameInvalid, format!("'{name}' is one of the cluster's own logs"))
        } else if let Some(partition) = self.partition.filter(|number| *number >= log.partitions) {
            let cause = format!("log '{name}' has no partition {partition}");
            refuse(ErrorCode::PartitionNotFound, cause)
        } else if self.key.is_none() && log.settings.cleanup.policy.compacts() {
            refuse(ErrorCode::KeyMissing, format!("log '{name}' is compacted and needs a key"))
        } else if self.bytes() > bytes_max {
            let cause = format!(
                "it has {} bytes, and max.message.bytes of log '{name}' allows {bytes_max}",
                self.bytes()
            );
            refuse(ErrorCode::RecordTooLarge, cause)
        } else {
            Ok(log)
        }
    }
}

/// Checks the outputs of a decision and chooses their partitions.
pub(crate) fn route(
    shen: &Shen,
    actor: &ActorIdentity,
    outputs: Vec<TimedOutput>,
) -> Result<Vec<RoutedOutput>, ApiError> {
    let bytes = outputs.iter().map(|timed| timed.output.bytes()).sum();
    check_size("the outputs of the command", bytes, OUTPUTS_BYTES_MAX)?;
    let routed = outputs.into_iter().map(|TimedOutput { output, timestamp }| {
        let log = output.check(shen)?;
        let ActorOutput { partition, key, value, headers, .. } = output;
        let partition = partition.unwrap_or_else(|| {
            partition_of(key.as_deref().unwrap_or(actor.as_str().as_bytes()), log.partitions)
        });
        let headers = headers.into_iter().map(|(name, value)| (name, value.map(Blob))).collect();
        let stored =
            StoredOutput { key: key.map(Blob), value: value.map(Blob), headers, timestamp };
        Ok((PartitionId::new(log.number.0, partition), stored))
    });
    routed.collect()
}

/// The maximum total size of the records in one batch of a log.
pub(crate) fn batch_bytes_max(settings: &LogSettings) -> usize {
    (settings.batch_bytes_max() as usize).saturating_sub(BATCH_HEADER_BYTES)
}

impl StoredOutput {
    /// As [`ActorOutput::bytes`].
    pub(crate) fn bytes(&self) -> usize {
        record_bytes(self.key.as_deref(), self.value.as_deref(), self.headers())
    }

    pub(crate) fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        self.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref()))
    }
}

fn record_bytes<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a str, Option<&'a [u8]>)>,
) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = headers.map(|(name, value)| HEADER_OVERHEAD_BYTES + name.len() + length(value));
    RECORD_OVERHEAD_BYTES + length(key) + length(value) + headers.sum::<usize>()
}
