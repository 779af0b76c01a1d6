//! The column files of the partitions that this node leads. `pyralog_columns` has their format.
//!
//! Invariant COLUMNS: a query has the same result with and without column files. A file has only records
//! below the last stable offset of a log that is not compacted. Whatever fails, a scan reads the records.
//!
//! - `coverage`: which files to keep, and which range to build next.
//! - `builder`: the job that builds, uploads and removes files. `partition` is its work for one partition.
//! - `encoding`: turns records into a file.
//! - `folder`: the files on the disk.
//! - `requests`: how the scans of all nodes list and read files.
//! - `tables`: the job that publishes Iceberg tables, and deletes unused files from the bucket.
//!   `publishing` writes the versions of one table, and `progress` says whether it is behind.
//!   `cut_files` builds the further files that a table with transactions needs.
//! - `schemas`: which files a new Avro schema has outdated.

mod builder;
mod coverage;
mod cut_files;
mod encoding;
mod folder;
mod partition;
mod progress;
mod publishing;
mod requests;
mod schemas;
mod tables;

pub(crate) use requests::read_footer;

use crate::Queries;
use crate::counters::AtomicQueryCounters;

use folder::ColumnsFolder;
use progress::TableProgress;
use pyralog_behaviour::{ChildSpec, SupervisorSpec};
use pyralog_bucket::TableFolder;
use pyralog_columns::{ColumnFileName, IcebergDataFile, SchemaRegistry, columns_fingerprint};
use pyralog_env::{Clock, Disk, Entropy};
use pyralog_groups::Transactions;
use pyralog_model::{ApiError, LeaderEpoch, LogNumber, PartitionId};
use pyralog_shen::{LogMetadata, Shen};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;

/// When column files are built.
#[derive(Debug, Clone)]
pub struct ColumnFileSettings {
    /// False if this node neither builds nor reads any.
    pub is_enabled: bool,
    /// How long records wait for a short file, and the time between two versions of an Iceberg table.
    pub delay: Duration,
    /// How long the bucket keeps an unused file, and an Iceberg table a replaced snapshot.
    pub delete_delay: Duration,
    /// Fewer offsets get no file, except in an Iceberg table.
    pub offsets_min: u64,
    /// The offsets of a full file. It has eight row groups.
    pub offsets_max: u64,
}

impl Default for ColumnFileSettings {
    fn default() -> ColumnFileSettings {
        ColumnFileSettings {
            is_enabled: true,
            delay: Duration::from_secs(60),
            delete_delay: Duration::from_secs(3_600),
            offsets_min: 4_096,
            offsets_max: 1 << 20,
        }
    }
}

impl ColumnFileSettings {
    /// How often the jobs look for work.
    fn tick(&self) -> Duration {
        (self.delay / 4).clamp(Duration::from_millis(50), Duration::from_secs(1))
    }
}

/// The parts of a Pyramid that column files use.
pub struct ColumnFileArguments {
    /// The façade for the partitions of this node.
    pub shen: Shen,
    /// The queries, whose counters the builder shares.
    pub queries: Queries,
    /// The coordinators, whose decisions keep the transactions of an Iceberg table whole.
    pub transactions: Transactions,
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The folder of all column files.
    pub folder: PathBuf,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random bits for the ids of snapshots.
    pub entropy: Arc<dyn Entropy>,
    /// The settings.
    pub settings: ColumnFileSettings,
}

/// The column files of a node. It outlives its jobs.
pub struct ColumnFiles {
    shen: Shen,
    transactions: Transactions,

    counters: Arc<AtomicQueryCounters>,
    folder: ColumnsFolder,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    settings: ColumnFileSettings,
    /// The node's own runtime, whose blocking threads read the files.
    runtime: Handle,
    shared: Mutex<SharedFiles>,
}

#[derive(Default)]
struct SharedFiles {
    lists: BTreeMap<PartitionId, FileList>,
    /// Listed files that a scan could not read. The builder replaces them.
    damaged: BTreeMap<PartitionId, Vec<ColumnFileName>>,
    tables: BTreeMap<LogNumber, TableProgress>,
}

/// The files of a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct FileList {
    /// The epoch in which the leader has checked the files. `None` if it has not done that yet.
    epoch: Option<LeaderEpoch>,
    /// They are sorted, and do not overlap.
    pub(crate) files: Vec<ColumnFile>,
    /// The files have all records that the partition had at that check.
    is_complete: bool,
    /// Why the last attempt to build, upload or publish has failed.
    pub(crate) error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColumnFile {
    pub(crate) name: ColumnFileName,
    pub(crate) bytes: u64,
    is_local: bool,
    is_uploaded: bool,
}

impl ColumnFile {
    fn in_table(&self, id: PartitionId) -> IcebergDataFile {
        IcebergDataFile {
            partition: id.partition.0,
            name: self.name,
            bytes: self.bytes,
            is_partial: false,
        }
    }
}

impl ColumnFiles {
    /// The handle. It answers other nodes at once, and has files when its [`child`](ColumnFiles::child) runs.
    pub fn new(arguments: ColumnFileArguments) -> Arc<ColumnFiles> {
        let ColumnFileArguments {
            shen,
            queries,
            transactions,
            disk,
            folder,
            clock,
            entropy,
            settings,
        } = arguments;
        let files = Arc::new(ColumnFiles {
            counters: queries.atomic_counters(),
            folder: ColumnsFolder { disk, path: folder },
            runtime: Handle::current(),
            shared: Mutex::default(),
            shen,
            transactions,
            clock,
            entropy,
            settings,
        });
        files.offer_services();
        files
    }

    /// The supervisor of the jobs.
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        let children = vec![builder::child(self), tables::child(self)];
        ChildSpec::supervisor("columns", move |_| SupervisorSpec::one_for_one(children.clone()))
    }

    /// The fingerprint of the files that fit the log. `None` if the log has no files.
    pub(crate) fn fingerprint(&self, log: &LogMetadata) -> Option<u64> {
        let has_files =
            self.settings.is_enabled && log.settings.allows_column_files() && !log.internal;
        let schema = log.schema.as_ref().filter(|_| has_files)?;
        Some(columns_fingerprint(
            schema,
            &log.settings,
            self.shen.view().log(SchemaRegistry::LOG).map(|log| log.number),
        ))
    }

    /// A scan reads fewer offsets faster from the records.
    pub(crate) fn scanned_offsets_min(&self) -> u64 {
        self.settings.offsets_min / 4
    }

    pub(crate) fn table_folder(&self, log: LogNumber) -> Result<TableFolder, ApiError> {
        Ok(self.shen.view().tier()?.bucket.cluster(self.shen.view().cluster_id()).table(log))
    }

    /// Like `table_folder`, but fails unless the last check of the bucket has succeeded.
    async fn connected_folder(&self, log: LogNumber) -> Result<TableFolder, ApiError> {
        self.shen.view().tier()?.connection().await?;
        self.table_folder(log)
    }

    /// True if this node writes the table of the log.
    fn publishes(&self, log: &LogMetadata) -> bool {
        self.shen.view().leads(PartitionId::new(log.number.0, 0))
    }

    fn disabled_message(&self) -> String {
        format!("node {} has column_files = false", self.shen.view().node_name())
    }

    fn shared(&self) -> MutexGuard<'_, SharedFiles> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// True if the bucket gets the files of the log.
fn is_uploaded(log: &LogMetadata) -> bool {
    log.settings.is_tiered() || log.settings.is_iceberg_table()
}
