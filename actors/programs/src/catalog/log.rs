//! The internal log `__programs`. It is compacted and has one partition.

use super::record::{decode_entry, decode_sources, sources_key};
use super::{CatalogRecord, ProgramEntry};
use pyralog_batuta::ProgramSource;
use pyralog_model::{
    ApiError, BatchBuilder, CleanupPolicy, CleanupSettings, ErrorCode, LogSettings, Offset,
};
use pyralog_shen::{
    FencedAppendError, InternalLog, InternalPartition, LedPartition, LogMetadata, Shen,
    VisibleRecord,
};
use std::collections::BTreeMap;

pub const PROGRAMS_LOG: &str = "__programs";
const SEGMENT_BYTES: u64 = 16 << 20;
/// The value is unusual, so that it tells this log from one that a user created under an earlier
/// release.
const BATCH_BYTES_MAX: u32 = 5 << 20;

#[derive(Clone)]
pub struct CatalogLog {
    pub partition: InternalPartition,
}

/// The last entry of each program that has changed, with the offset of its record. `None` for a
/// program that was deleted.
pub type ChangedEntries = BTreeMap<String, (u64, Option<ProgramEntry>)>;

impl CatalogLog {
    /// The log, if it exists.
    pub fn find(shen: &Shen) -> Option<CatalogLog> {
        Some(CatalogLog { partition: internal_log(shen).partition(0)? })
    }

    pub async fn create(shen: &Shen) -> Result<(), ApiError> {
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            max_message_bytes: BATCH_BYTES_MAX,
            scarab_ids: false,
            cleanup: CleanupSettings { policy: CleanupPolicy::Compact, ..Default::default() },
            ..LogSettings::default()
        };
        internal_log(shen).create(1, settings).await
    }

    /// Reads from `from` to the end. Returns the changes and the end.
    pub async fn changes(&self, from: u64) -> Result<(ChangedEntries, u64), ApiError> {
        let mut changed = ChangedEntries::new();
        let collect = |VisibleRecord { offset, record, .. }| {
            let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
            // The other keys are those of sources.
            if !key.contains('/') {
                let entry = record.value.as_deref().map(decode_entry).transpose()?;
                changed.insert(key.into_owned(), (offset.0, entry));
            }
            Ok(())
        };
        let offsets = self.partition.replay(Offset(from), collect).await?;
        Ok((changed, offsets.end.0))
    }

    pub async fn sources(&self, name: &str, version: u64) -> Result<Vec<ProgramSource>, ApiError> {
        let found = self.partition.find(&sources_key(name, version), 1).await?;
        let value = found.into_iter().next().and_then(|found| found.record.value);
        decode_sources(&value.ok_or_else(|| {
            let message = format!("program '{name}' has no version {version}");
            ApiError::new(ErrorCode::ProgramNotFound, message)
        })?)
    }

    /// Appends the records as one batch, which is stored entirely or not at all. Returns the offset
    /// of the last record.
    pub async fn append(
        led: &LedPartition,
        records: &[CatalogRecord],
        time_ms: i64,
    ) -> Result<u64, ApiError> {
        let mut batch = BatchBuilder::new();
        for CatalogRecord { key, value } in records {
            batch.push(time_ms, Some(key.as_bytes()), value.as_deref(), &[]);
        }
        match led.append(vec![batch.finish().expect("a change has a record")]).await {
            Ok(offsets) => Ok(offsets.end.0 - 1),
            Err(FencedAppendError::Refused(error)) => Err(error),
            // Callers do not repeat after a timeout. A repeated rollback would go back two versions.
            Err(FencedAppendError::Unknown(error)) => Err(ApiError::new(
                ErrorCode::Timeout,
                format!("the change may or may not be stored: {error}; see `pyralog batuta list`"),
            )),
        }
    }
}

fn internal_log(shen: &Shen) -> InternalLog {
    InternalLog::new(&shen.for_all_nodes(), PROGRAMS_LOG, check_log)
}

fn check_log(log: &LogMetadata) -> Result<(), ApiError> {
    if log.partitions == 1 && log.settings.max_message_bytes == BATCH_BYTES_MAX {
        return Ok(());
    }
    let message = "a user created the log '__programs' under an earlier release, so this cluster \
                   cannot store programs";
    Err(ApiError::new(ErrorCode::LogExists, message))
}
