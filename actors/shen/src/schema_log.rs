//! Follows the log `_schemas`, in which a schema registry stores its schemas.
//!
//! A producer registers a schema before it uses it. So a reader that fixes its offsets first, and then
//! catches up, knows the schemas of all its records.

mod required;
mod retired_ids;

pub use retired_ids::last_retired_schema_id_in;

use crate::records::Records;
use crate::view::ClusterView;
use pyralog_model::{
    ApiError, ErrorCode, LeaderEpoch, LogName, LogNumber, Offset, PartitionId, RegistryOwner,
    SCHEMAS_LOG,
};
use pyralog_ouroboros::is_epoch_gap;
use pyralog_schemas::{RegistryState, SchemaRegistry};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Queries that meet no unknown schema must not wait long for a log that is unavailable.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 1 << 20;

/// The schemas as this node has read them. Clones are cheap.
#[derive(Debug, Clone)]
pub struct SchemaLog {
    records: Records,
}

/// What all handles of a node share.
#[derive(Debug, Default)]
pub(crate) struct FollowedSchemas {
    schemas: SchemaRegistry,
    position: Mutex<ReadPosition>,
}

#[derive(Debug, Default)]
struct ReadPosition {
    log: Option<LogNumber>,
    next: Offset,
    /// The highest end that a caller has asked for. No state before it is published.
    end: Offset,
    /// The highest epoch of the partition that a read has seen.
    epoch: LeaderEpoch,
    /// A read from the start. Running queries keep the old schemas until it is complete.
    rebuilt: Option<RegistryState>,
}

/// Names the first schema or skipped id of `other` that `registry` does not have in the same way.
///
/// # Errors
/// `unavailable` while the node stops.
pub async fn schema_conflict(
    registry: Arc<RegistryState>,
    other: Arc<RegistryState>,
) -> Result<Option<String>, ApiError> {
    let compare = move || {
        let id = registry.first_conflict_with(&other)?;
        Some(if other.has_id(id) { format!("schema {id}") } else { format!("the skipped id {id}") })
    };
    tokio::task::spawn_blocking(compare).await.map_err(|_| ApiError::unavailable("the node"))
}

impl SchemaLog {
    pub(crate) fn new(records: &Records) -> SchemaLog {
        SchemaLog { records: records.for_registry() }
    }

    /// Reads at any node.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// The schemas that are known now.
    pub fn known(&self) -> SchemaRegistry {
        self.records.view.schemas.schemas.clone()
    }

    /// Reads all that was committed before the call. A failure also becomes the error of the values whose schemas are missing.
    ///
    /// # Errors
    /// The log cannot be read in time.
    pub async fn catch_up(&self) -> Result<(), ApiError> {
        let late = || {
            ApiError::new(
                ErrorCode::Unavailable,
                "the log _schemas cannot be read in time; see `pyralog status`",
            )
        };
        let read =
            timeout(CATCH_UP_TIMEOUT, Box::pin(self.read())).await.unwrap_or_else(|_| Err(late()));
        read.inspect_err(|error| self.known().set_last_read(Some(Err(error.clone()))))
    }

    /// Like `catch_up`. It also makes sure that no other node has just created the log.
    ///
    /// # Errors
    /// As `catch_up`; this node knows no such log, and no Obelisk answers.
    pub async fn current(&self) -> Result<Arc<RegistryState>, ApiError> {
        let view = &self.records.view;
        if view.log(SCHEMAS_LOG).is_none() {
            view.pharaoh.wait_for_current_directory(CATCH_UP_TIMEOUT).await?;
        }
        if view.directory().restoring_from().is_some() {
            return Err(ApiError::new(
                ErrorCode::Unavailable,
                "the cluster is being restored; see `pyralog status`",
            ));
        }
        self.catch_up().await.map(|()| self.known().state())
    }

    /// Checks that each id of another cluster's registry has the same schema here. An id that is free here could get another one.
    ///
    /// # Errors
    /// `schemas-differ`; as `current`.
    pub async fn check_has_all_of(&self, other: Arc<RegistryState>) -> Result<(), ApiError> {
        let conflict = schema_conflict(self.current().await?, other).await?;
        conflict.map_or(Ok(()), |what| {
            let message = format!(
                "{what} of the other cluster is missing or different here, so its values could be read with a wrong schema. \
                 A restore or a mirror accepts that with --accept-other-schemas"
            );
            Err(ApiError::new(ErrorCode::SchemasDiffer, message))
        })
    }

    async fn read(&self) -> Result<(), ApiError> {
        let (view, log) =
            (&self.records.view, || self.records.view.log(SCHEMAS_LOG).map(|log| log.number));
        // Registries write only to the first partition.
        let id = log().map(|log| PartitionId::new(log.0, 0));
        let watermarks = self.records.offsets(id.as_slice()).await.pop().transpose()?;
        let (schemas, position) = (&view.schemas.schemas, &mut *view.schemas.position.lock().await);
        if log() != id.map(|id| id.log) {
            return Err(ApiError::unavailable("the log _schemas"));
        }
        let Some((id, watermarks)) = id.zip(watermarks) else {
            if std::mem::take(position).log.is_some() {
                schemas.replace(RegistryState::default());
            }
            schemas.set_last_read(None);
            return Ok(());
        };
        // After a recovery, the offsets that were read can have other records.
        let has_lost_records = is_epoch_gap(position.epoch, watermarks.epoch)
            || watermarks.epoch > position.epoch && watermarks.stable < position.next;
        if position.log != Some(id.log) || has_lost_records {
            *position = ReadPosition {
                log: Some(id.log),
                rebuilt: Some(RegistryState::default()),
                ..ReadPosition::default()
            };
        }
        position.epoch = position.epoch.max(watermarks.epoch);
        position.end = position.end.max(watermarks.stable);
        while position.next < position.end {
            let mut reader = self
                .records
                .reader_of_remaining(id, position.next, READ_BYTES)
                .await?
                .until(position.end);
            while let Some(visible) = reader.next_record()? {
                let (key, value) = (visible.record.key.unwrap_or_default(), visible.record.value);
                match &mut position.rebuilt {
                    Some(state) => state.apply(&key, value.as_deref())?,
                    None => schemas.apply(&key, value.as_deref())?,
                }
                position.next = visible.offset.plus(1);
            }
            position.next = reader.position();
            tokio::task::yield_now().await;
        }
        position.rebuilt.take().into_iter().for_each(|state| schemas.replace(state));
        schemas.set_last_read(Some(Ok(())));
        Ok(())
    }
}

impl ClusterView {
    /// Refuses the log `_schemas` while Pyralog's registry owns it.
    ///
    /// # Errors
    /// `log-of-registry`.
    pub fn check_not_registry_log(&self, name: &LogName) -> Result<(), ApiError> {
        let is_open = || {
            self.log(SCHEMAS_LOG)
                .is_none_or(|log| log.settings.registry_owner() == RegistryOwner::Clients)
        };
        if name.as_str() != SCHEMAS_LOG || is_open() {
            return Ok(());
        }
        let message = "only Pyralog's schema registry may change the log '_schemas'; `pyralog schema release` gives it to another registry";
        Err(ApiError::new(ErrorCode::LogOfRegistry, message))
    }
}
