//! The open partitions in which a read or the scrub has met damaged records.
//!
//! A finding can make the node delete its replica and copy it again. So an error counts only if it
//! concerns a segment that the log still has, and if the disk is its cause.

use pyralog_log::{LogError, PartitionLog};
use pyralog_model::PartitionId;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

/// The process lacks memory (12) or file descriptors (23, 24). Errors keep only the text of their
/// cause.
const SHORTAGES: [&str; 3] = ["(os error 12)", "(os error 23)", "(os error 24)"];

/// The first cause of damage of each partition. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct DamageFindings(Arc<watch::Sender<BTreeMap<PartitionId, String>>>);

impl DamageFindings {
    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<PartitionId, String>> {
        self.0.subscribe()
    }

    /// Runs a read of `log`, and adds a finding if it meets damage twice. A read can fail once
    /// because the segment is truncated meanwhile.
    pub(crate) fn check_read<T>(
        &self,
        log: &PartitionLog,
        read: impl Fn() -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        read().inspect_err(|error| {
            if error.damaged_file().is_some()
                && let Err(error) = read()
            {
                self.add_error(log, &error);
            }
        })
    }

    /// Adds a finding if the error means that records of `log` are damaged.
    pub(crate) fn add_error(&self, log: &PartitionLog, error: &LogError) {
        if let Some(path) = error.damaged_file() {
            self.add(log, path, &error.to_string());
        }
    }

    /// Adds a finding if `path` is a segment of `log`.
    pub(crate) fn add(&self, log: &PartitionLog, path: &Path, cause: &str) {
        if !log.has_segment(path) || SHORTAGES.iter().any(|shortage| cause.contains(shortage)) {
            return;
        }
        let partition = log.id();
        let is_added = self.0.send_if_modified(|findings| {
            // The check is made under the lock, so that no finding follows the deletion.
            let is_new = !log.is_deleted() && !findings.contains_key(&partition);
            if is_new {
                findings.insert(partition, cause.to_owned());
            }
            is_new
        });
        if is_added {
            tracing::error!(%partition, cause, "records of a partition are damaged on this node");
        }
    }

    /// Removes the finding of a partition that is deleted.
    pub(crate) fn remove(&self, partition: PartitionId) {
        self.0.send_if_modified(|findings| findings.remove(&partition).is_some());
    }
}
