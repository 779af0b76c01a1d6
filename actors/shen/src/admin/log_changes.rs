//! Several changes of one log in one request. Each is a separate change of the directory. All are
//! validated before the first is made, so that an invalid request changes nothing.

use super::Administration;
use super::settings::suits_internal_log;
use futures::future::BoxFuture;
use pyralog_directory::LogEntry;
use pyralog_model::{ApiError, ErrorCode, LogNumber, MIN_IN_SYNC_REPLICAS, Schema};

/// The changes of a log.
#[derive(Debug, Clone)]
pub struct LogChanges {
    /// Settings by Kafka's names. `None` restores the default.
    pub settings: Vec<(String, Option<String>)>,
    /// All columns that the log shall have.
    pub schema: Option<Schema>,
    /// The new number of partitions.
    pub partitions: Option<u32>,
    /// The new number of replicas.
    pub replication_factor: Option<u16>,
    /// Cancels the moves of its partitions first.
    pub cancel_moves: bool,
}

impl LogChanges {
    /// The number of separate changes.
    fn count(&self) -> usize {
        let LogChanges { settings, schema, partitions, replication_factor, cancel_moves } = self;
        [
            !settings.is_empty(),
            schema.is_some(),
            partitions.is_some(),
            replication_factor.is_some(),
            *cancel_moves,
        ]
        .into_iter()
        .map(usize::from)
        .sum()
    }

    fn suit_internal_log(&self) -> bool {
        self.settings.iter().all(suits_internal_log)
            && self.schema.is_none()
            && self.partitions.is_none()
    }
}

impl Administration {
    /// Makes the changes, or only checks whether it could. Returns the log as they leave it.
    ///
    /// # Errors
    /// Those of the single changes; `log-name-invalid` if an internal log does not allow them.
    pub fn alter_log<'a>(
        &'a self,
        log: &'a LogEntry,
        changes: LogChanges,
        validate_only: bool,
    ) -> BoxFuture<'a, Result<LogEntry, ApiError>> {
        Box::pin(async move {
            if log.name.is_internal() && !changes.suit_internal_log() {
                let message = format!(
                    "'{}' belongs to the system; only its copies, {MIN_IN_SYNC_REPLICAS} and segment.bytes can be altered",
                    log.name
                );
                return Err(ApiError::new(ErrorCode::LogNameInvalid, message));
            }
            let altered = self.validate_changes(log, &changes).await?;
            if !validate_only {
                let has_several = changes.count() > 1;
                self.apply_changes(log.number, changes).await.map_err(|mut error| {
                    if has_several {
                        error.message += "; some of the changes may be made and others not, which `pyralog log describe` shows";
                    }
                    error
                })?;
            }
            Ok(altered)
        })
    }

    async fn validate_changes(
        &self,
        log: &LogEntry,
        changes: &LogChanges,
    ) -> Result<LogEntry, ApiError> {
        let mut altered = log.clone();
        if changes.cancel_moves {
            self.cancel_moves(log.number, true).await?;
        }
        if !changes.settings.is_empty() {
            let settings = changes.settings.clone();
            altered.settings = self.alter_settings(log.number, settings, true).await?;
        }
        if let Some(new) = &changes.schema {
            let extended = log.schema.as_ref().map(|schema| schema.changed_to(new)).transpose();
            let extended = extended
                .map_err(|error| ApiError::new(ErrorCode::SchemaInvalid, error.to_string()))?;
            altered.schema = Some(extended.unwrap_or_else(|| new.clone()));
        }
        if let Some(total) = changes.partitions {
            self.add_partitions(log.number, total, true).await?;
            if !changes.settings.is_empty() {
                self.check_moved_keys(log.number, &altered.settings).await?;
            }
            altered.partitions = total;
        }
        if let Some(copies) = changes.replication_factor {
            self.set_replication_factor(log.number, copies, true).await?;
            altered.replication_factor = copies;
        }
        Ok(altered)
    }

    async fn apply_changes(&self, log: LogNumber, changes: LogChanges) -> Result<(), ApiError> {
        if changes.cancel_moves {
            self.cancel_moves(log, false).await?;
        }
        if !changes.settings.is_empty() {
            self.alter_settings(log, changes.settings, false).await?;
        }
        if let Some(schema) = changes.schema {
            self.alter_schema(log, schema).await?;
        }
        if let Some(total) = changes.partitions {
            self.add_partitions(log, total, false).await?;
        }
        if let Some(copies) = changes.replication_factor {
            self.set_replication_factor(log, copies, false).await?;
        }
        Ok(())
    }
}
