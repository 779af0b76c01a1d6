//! The internal log `__programs`. It is compacted and has one partition.

use super::record::{decode_entry, decode_sources, sources_key};
use super::{CatalogRecord, ProgramEntry};
use crate::effects::records::RecordReader;
use pyralog_batuta::ProgramSource;
use pyralog_model::{
    ApiError, BatchBuilder, CleanupPolicy, CleanupSettings, ErrorCode, LogSettings, NodeNumber,
    Offset, PartitionId, split_produced_batches,
};
use pyralog_shen::{FindKey, Leadership, LogMetadata, Shen};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub const PROGRAMS_LOG: &str = "__programs";
const SEGMENT_BYTES: u64 = 16 << 20;
/// An unusual value. It also tells this log from one that a user created under an earlier release.
const BATCH_BYTES_MAX: u32 = 5 << 20;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct CatalogLog {
    shen: Shen,
    log: Arc<LogMetadata>,
}

/// The last entry of each program that has changed, with the offset of its record. `None` for a
/// program that was deleted.
pub type ChangedEntries = BTreeMap<String, (u64, Option<ProgramEntry>)>;

impl CatalogLog {
    /// The log, if it exists.
    pub fn find(shen: &Shen) -> Option<CatalogLog> {
        CatalogLog::checked(shen, shen.view().log(PROGRAMS_LOG)?).ok()
    }

    pub async fn create(shen: &Shen) -> Result<CatalogLog, ApiError> {
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            max_message_bytes: BATCH_BYTES_MAX,
            scarab_ids: false,
            cleanup: CleanupSettings { policy: CleanupPolicy::Compact, ..Default::default() },
            ..LogSettings::default()
        };
        let name = PROGRAMS_LOG.parse().expect("it is a valid name");
        CatalogLog::checked(shen, shen.admin().create_internal_log(name, 1, settings).await?)
    }

    fn checked(shen: &Shen, log: Arc<LogMetadata>) -> Result<CatalogLog, ApiError> {
        if log.partitions != 1 || log.settings.max_message_bytes != BATCH_BYTES_MAX {
            let message = "a user created the log '__programs' under an earlier release, so this \
                           cluster cannot store programs";
            return Err(ApiError::new(ErrorCode::LogExists, message));
        }
        Ok(CatalogLog { shen: shen.for_cluster().for_all_nodes(), log })
    }

    pub fn partition(&self) -> PartitionId {
        PartitionId::new(self.log.number.0, 0)
    }

    pub fn leader(&self) -> Option<NodeNumber> {
        self.shen.view().partition_copies(self.partition())?.leader
    }

    /// Reads from `from` to the end. Returns the changes and the end.
    pub async fn changes(&self, mut from: u64) -> Result<(ChangedEntries, u64), ApiError> {
        let mut changed = ChangedEntries::new();
        loop {
            let mut reader = RecordReader::open(&self.shen, self.partition(), from).await?;
            while let Some((offset, record)) = reader.next()? {
                let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                if !key.contains('/') {
                    let entry = record.value.as_deref().map(decode_entry).transpose()?;
                    changed.insert(key.into_owned(), (offset, entry));
                }
            }
            from = reader.position();
            if from >= reader.end() {
                return Ok((changed, from));
            }
        }
    }

    pub async fn sources(&self, name: &str, version: u64) -> Result<Vec<ProgramSource>, ApiError> {
        let find = FindKey {
            key: sources_key(name, version).into(),
            partition: Some(0),
            before: None,
            records_max: 1,
            timeout: LOOKUP_TIMEOUT,
        };
        let found = self.shen.records().find_key(&self.log, &find).await?;
        let value = found.into_iter().next().and_then(|found| found.record.value);
        decode_sources(&value.ok_or_else(|| {
            let message = format!("program '{name}' has no version {version}");
            ApiError::new(ErrorCode::ProgramNotFound, message)
        })?)
    }

    /// Appends the records as one batch, which is stored entirely or not at all. Returns the offset
    /// of the last one.
    pub async fn append(
        &self,
        leadership: &Leadership,
        records: &[CatalogRecord],
        time_ms: i64,
    ) -> Result<u64, ApiError> {
        let mut batch = BatchBuilder::new();
        for CatalogRecord { key, value } in records {
            batch.push(time_ms, Some(key.as_bytes()), value.as_deref(), &[]);
        }
        let batches = split_produced_batches(batch.finish().expect("a change has a record"));
        let batches = batches.expect("the builder makes valid batches");
        let pending = self.shen.records().append_under(leadership, batches).await?;
        let Offset(first) = pending.await.map_err(outcome_unknown)?.base_offset;
        Ok(first + records.len() as u64 - 1)
    }
}

/// A caller must not repeat a rollback that may be stored.
fn outcome_unknown(error: ApiError) -> ApiError {
    let message =
        format!("the change may or may not be stored: {error}; see `pyralog batuta list`");
    let code = if error.code == ErrorCode::DiskFull { error.code } else { ErrorCode::Timeout };
    ApiError::new(code, message)
}
