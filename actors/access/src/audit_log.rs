//! Writes the waiting events to the internal log `__audit`. What cannot go there goes to the log of the process.

use crate::Access;
use crate::audit::AuditEntry;
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_model::{
    AUDIT_LOG, ApiError, BatchBuilder, ErrorCode, LogSettings, PartitionId, Schema,
    split_produced_batches,
};
use pyralog_shen::Shen;
use serde::Serialize;
use std::future::ready;
use std::time::Duration;
use tokio::time::timeout;

const SCHEMA: &str = "time TIMESTAMP, node TEXT, principal TEXT, address TEXT, protocol TEXT, operation TEXT, \
                      resource TEXT, outcome TEXT, count BIGINT";
const RETENTION_MS: u64 = 90 * 24 * 60 * 60 * 1_000;
/// Repeats within this time become one record.
const MERGE_INTERVAL: Duration = Duration::from_secs(1);
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// The records of one batch. They fit `max.message.bytes` also if JSON escapes all their text.
const BATCH_RECORDS: usize = 100;

#[derive(Serialize)]
struct AuditRecord<'a> {
    node: &'a str,
    #[serde(flatten)]
    entry: &'a AuditEntry,
}

#[derive(Clone)]
struct AuditJob {
    access: Access,
    shen: Option<Shen>,
}

pub(crate) fn audit_child(access: &Access, shen: Option<Shen>) -> ChildSpec {
    ChildSpec::job("audit", "audit", &AuditJob { access: access.clone(), shen }, ready)
}

impl PeriodicJob for AuditJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        self.access.0.audit.added.notified().await;
        let _writing = self.access.0.audit.writing.lock().await;
        Ok(self.access.write_events(self.shen.as_ref(), APPEND_TIMEOUT).await?)
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(MERGE_INTERVAL)
    }
}

impl Access {
    /// Writes the waiting events before the node stops. Without `shen`, they go to the log of the process.
    pub async fn flush_audit_log(&self, shen: Option<&Shen>) {
        let _writing = timeout(STOP_TIMEOUT, self.0.audit.writing.lock()).await;
        // After an error, the log of the process has the events.
        let _ = self.write_events(shen, STOP_TIMEOUT).await;
    }

    async fn write_events(&self, shen: Option<&Shen>, limit: Duration) -> Result<(), ApiError> {
        // A cluster gets no log before its first user or rule, so that another one can be restored into it.
        let shen = shen.filter(|_| self.state().is_used());
        let (shen, mut result) = (shen.map(|it| it.for_all_nodes().for_cluster()), Ok(()));
        for entries in self.0.audit.take().chunks(BATCH_RECORDS) {
            if let Some(shen) = shen.as_ref().filter(|_| result.is_ok()) {
                let appended = timeout(limit, append(shen, entries)).await;
                result = appended.unwrap_or_else(|_| Err(ApiError::unavailable("the audit log")));
                let Err(error) = &result else { continue };
                tracing::warn!(%error, "cannot append to {AUDIT_LOG}; the events follow here");
            }
            entries.iter().for_each(|entry| tracing::info!("audit: {}", json(entry)));
        }
        result
    }
}

async fn append(shen: &Shen, entries: &[AuditEntry]) -> Result<(), ApiError> {
    let schema: Schema = SCHEMA.parse().expect("the schema is valid");
    let mut settings =
        LogSettings { scarab_ids: false, key_index: false, ..LogSettings::default() };
    settings.cleanup.retention_ms = Some(RETENTION_MS);
    let name = AUDIT_LOG.parse().expect("the name is valid");
    let log =
        shen.admin().create_typed_internal_log(name, 1, settings, Some(schema.clone())).await?;
    if log.schema.as_ref().is_none_or(|stored| !stored.columns.starts_with(&schema.columns)) {
        let message = format!("a user has created the log {AUDIT_LOG} with an earlier release");
        return Err(ApiError::new(ErrorCode::NotSupported, message));
    }
    let mut batch = BatchBuilder::new();
    for entry in entries {
        let record = json(&AuditRecord { node: shen.view().node_name(), entry });
        batch.push(entry.time, None, Some(record.as_bytes()), &[]);
    }
    let batches = split_produced_batches(batch.finish().expect("it has a record"))
        .expect("the builder made it");
    shen.records().append(PartitionId::new(log.number.0, 0), batches).await?.await.map(drop)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("texts and numbers can be encoded")
}
