//! Writes the waiting events to the internal log `__audit`. What cannot go there goes to the log of the process.

use crate::Access;
use crate::audit::AuditEntry;
use pyralog_behaviour::Vitals;
use pyralog_model::{
    AUDIT_LOG, ApiError, BatchBuilder, ErrorCode, LogSettings, PartitionId, Schema,
    split_produced_batches,
};
use pyralog_shen::Shen;
use serde::Serialize;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const SCHEMA: &str = "time TIMESTAMP, node TEXT, principal TEXT, address TEXT, protocol TEXT, operation TEXT, \
                      resource TEXT, outcome TEXT, count BIGINT";
const RETENTION_MS: u64 = 90 * 24 * 60 * 60 * 1_000;
/// Repeats within this time become one record.
const MERGE_INTERVAL: Duration = Duration::from_secs(1);
const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The records of one batch. They fit `max.message.bytes` also if JSON escapes all their text.
const BATCH_RECORDS: usize = 100;

#[derive(Serialize)]
struct AuditRecord<'a> {
    node: &'a str,
    #[serde(flatten)]
    entry: &'a AuditEntry,
}

impl Access {
    /// Never returns.
    pub(crate) async fn write_audit_log(&self, shen: Option<&Shen>, vitals: &Vitals) {
        let shen = shen.map(|shen| shen.for_all_nodes().for_cluster());
        loop {
            self.0.audit.added.notified().await;
            // A cluster gets no log before its first user or rule, so that another one can be restored into it.
            let mut target = shen.as_ref().filter(|_| self.state().is_used());
            for entries in self.0.audit.take().chunks(BATCH_RECORDS) {
                if let Some(shen) = target {
                    let appended = timeout(APPEND_TIMEOUT, append(shen, entries)).await;
                    let Err(error) =
                        appended.unwrap_or_else(|_| Err(ApiError::unavailable("the audit log")))
                    else {
                        vitals.handled();
                        continue;
                    };
                    tracing::warn!(%error, "cannot append to {AUDIT_LOG}; the events follow here");
                    vitals.set_last_error(&error.message);
                    target = None;
                }
                entries.iter().for_each(|entry| tracing::info!("audit: {}", json(entry)));
            }
            sleep(MERGE_INTERVAL).await;
        }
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
