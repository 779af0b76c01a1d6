//! Changes of the cluster: logs, their settings and their replicas, and nodes.
//!
//! Each change is checked against this node's copy of the directory, and then proposed to the Obelisks.
//! The listeners only translate their requests into these calls.
//!
//! The operations return boxed futures. Each crate that calls an `async fn` would compile it again.

mod exclusion;
mod id_blocks;
mod log_changes;
mod logs;
mod placement;
mod planner;
mod properties;
mod recovery;
mod replicas;
mod settings;

pub use log_changes::LogChanges;
pub use planner::PlannerStatus;
pub(crate) use planner::SharedPlannerState;
pub use properties::NodeDrain;
pub use recovery::RecoverablePartition;
pub use replicas::NodeReplacement;

use crate::shen::check_changeable;
use crate::view::{ClusterView, LogMetadata};
use pyralog_model::{ApiError, LogName, LogNumber, Schema};
use std::sync::Arc;

/// A log to be created.
#[derive(Debug, Clone)]
pub struct CreateLog {
    /// The name, already checked.
    pub name: LogName,
    /// The number of partitions. `None` for the node's default.
    pub partitions: Option<u32>,
    /// Replicas of each partition. `None` for as many as possible.
    pub replication_factor: Option<u16>,
    /// Settings by Kafka's names.
    pub settings: Vec<(String, String)>,
    /// The columns of its values in SQL, if they have columns.
    pub schema: Option<Schema>,
    /// Only check whether the log can be created.
    pub validate_only: bool,
}

/// The handle that changes logs and nodes. Clones share everything.
#[derive(Debug, Clone)]
pub struct Administration {
    pub(crate) view: Arc<ClusterView>,
    pub(crate) schemas: crate::SchemaLog,
    pub(crate) records: crate::Records,
    /// Held while settings are read and changed.
    pub(crate) altering: Arc<tokio::sync::Mutex<()>>,
    /// True for the cluster's own use, which may change internal logs.
    pub(crate) for_cluster: bool,
}

impl Administration {
    /// The log, if the caller may change it.
    fn changeable(&self, number: LogNumber) -> Result<Arc<LogMetadata>, ApiError> {
        let log = self.view.log_by_number(number)?;
        check_changeable(&self.view, &log.name, self.for_cluster).map(|()| log)
    }
}
