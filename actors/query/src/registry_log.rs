//! Follows the log in which a schema registry stores its schemas.
//!
//! A producer registers a schema before it uses it. So a reader that fixes its offsets first, and then
//! catches up, knows the schemas of all its records.

use pyralog_columns::SchemaRegistry;
use pyralog_model::{ApiError, LogNumber, Offset, PartitionId};
use pyralog_shen::Shen;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Queries that meet no unknown schema must not wait long for a log that is unavailable.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 1 << 20;

/// Clones share the schemas and the position.
#[derive(Clone, Default)]
pub(crate) struct RegistryLog {
    schemas: SchemaRegistry,
    position: Arc<Mutex<RegistryPosition>>,
}

#[derive(Default)]
struct RegistryPosition {
    log: Option<LogNumber>,
    next: Offset,
}

impl RegistryLog {
    pub(crate) fn schemas(&self) -> SchemaRegistry {
        self.schemas.clone()
    }

    /// Reads the new schemas. A failure becomes the error of the values whose schemas are missing.
    pub(crate) async fn catch_up(&self, shen: &Shen) {
        match timeout(CATCH_UP_TIMEOUT, self.read(shen)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.schemas.set_last_read(Err(error)),
            Err(_) => self.schemas.set_last_read(Err(ApiError::unavailable("the log"))),
        }
    }

    async fn read(&self, shen: &Shen) -> Result<(), ApiError> {
        let mut position = self.position.lock().await;
        let log = shen.view().log(SchemaRegistry::LOG).map(|log| log.number);
        if log.is_none() || position.log != log {
            *position = RegistryPosition { log, next: Offset::ZERO };
            self.schemas.clear();
        }
        // Registries write only to the first partition.
        let Some(id) = log.map(|log| PartitionId::new(log.0, 0)) else { return Ok(()) };
        let end = shen.records().offsets(&[id]).await.remove(0)?.stable;
        // A recovery can shorten the log.
        if position.next > end {
            position.next = Offset::ZERO;
        }
        while position.next < end {
            let mut reader =
                shen.records().reader_of_remaining(id, position.next, READ_BYTES).await?.until(end);
            while let Some(visible) = reader.next_record()? {
                self.schemas.apply(&visible.record.value.unwrap_or_default())?;
            }
            position.next = reader.position();
        }
        self.schemas.set_last_read(Ok(()));
        Ok(())
    }
}
