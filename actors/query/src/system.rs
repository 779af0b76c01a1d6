//! The schema `sys`: system tables about the node and its cluster.
//!
//! | table | a row is |
//! |---|---|
//! | `sys.nodes` | a node of the cluster |
//! | `sys.disks` | a disk of a Pyramid |
//! | `sys.logs` | a log |
//! | `sys.log_settings` | a setting of a log |
//! | `sys.partitions` | a partition of a log |
//! | `sys.replicas` | a copy of a partition |
//! | `sys.column_files` | a partition that can have column files |
//! | `sys.mirrors` | a partition that is copied from another cluster |
//! | `sys.schemas` | a version in the schema registry |
//! | `sys.groups` | a consumer group |
//! | `sys.group_members` | a member of a consumer group |
//! | `sys.group_offsets` | an offset that a group has committed |
//! | `sys.share_partitions` | the queue of a share group in a partition |
//! | `sys.transactions` | a transactional id |
//! | `sys.actors` | a supervisor or a worker of this node |
//! | `sys.programs` | a Batuta program |
//! | `sys.processes` | a process of a program |
//! | `sys.triggers` | a trigger or a subscription in one partition of its log |
//! | `sys.durable_actors` | a durable actor |
//! | `sys.counters` | a counter |
//! | `sys.config` | a key of this node's configuration |
//! | `sys.tables` | a table of this schema |
//! | `sys.columns` | a column of these tables, with its meaning |
//!
//! The rows are fetched while the query runs, and only as many as it needs. Nothing is cached.
//! Each submodule defines the columns of a table and fetches its rows; `table` connects these
//! definitions to DataFusion.

mod table;

mod actors;
mod column_files;
mod config;
mod counters;
mod disks;
mod durable_actors;
mod group_offsets;
mod groups;
mod help;
mod logs;
mod mirrors;
mod nodes;
mod partitions;
mod programs;
mod replicas;
mod schemas;
mod share_partitions;
mod transactions;

#[cfg(test)]
mod tests;

pub use config::ConfigRow;
pub use mirrors::MirrorRows;
pub use share_partitions::{ShareRows, ShareTable};

use crate::{ColumnFiles, ProgramFunctions};
use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::error::Result;
use pyralog_behaviour::SupervisionTree;
use pyralog_durable::DurableActors;
use pyralog_groups::{ClusterGroups, Groups};
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::Shen;
use std::fmt;
use std::sync::{Arc, OnceLock};
use table::{SystemTable, SystemTableDefinition};

/// The sources of the system tables. Clones are cheap.
#[derive(Clone)]
pub struct SystemSources {
    /// Logs and partitions, of all nodes.
    pub shen: Shen,
    /// The directory and the values of counters.
    pub pharaoh: Pharaoh,
    /// The consumer groups that this node coordinates.
    pub groups: Groups,
    /// The supervision tree. It is set later, because the query engine is a part of the tree.
    pub tree: Arc<OnceLock<SupervisionTree>>,
    /// The programs of the cluster.
    pub programs: Option<Arc<dyn ProgramFunctions>>,
    /// The durable actors and the subscriptions of all nodes.
    pub durable: Option<DurableActors>,
    /// The column files.
    pub column_files: Option<Arc<ColumnFiles>>,
    /// The mirrored partitions of all nodes.
    pub mirrors: Option<MirrorRows>,
    /// The share groups of all nodes.
    pub shares: Option<ShareRows>,
    /// The node's configuration.
    pub config: Arc<[ConfigRow]>,
}

impl SystemSources {
    /// The consumer groups of all nodes.
    fn cluster_groups(&self) -> ClusterGroups {
        ClusterGroups::new(&self.groups, &self.shen)
    }
}

/// The schema `sys` with all system tables.
pub struct SystemSchema {
    tables: Vec<Arc<SystemTable>>,
}

/// All tables, in the order in which they are listed.
static TABLES: [&SystemTableDefinition; 23] = [
    &nodes::NODES,
    &disks::DISKS,
    &logs::LOGS,
    &logs::LOG_SETTINGS,
    &partitions::PARTITIONS,
    &replicas::REPLICAS,
    &column_files::COLUMN_FILES,
    &mirrors::MIRRORS,
    &schemas::SCHEMAS,
    &groups::GROUPS,
    &groups::GROUP_MEMBERS,
    &group_offsets::GROUP_OFFSETS,
    &share_partitions::SHARE_PARTITIONS,
    &transactions::TRANSACTIONS,
    &actors::ACTORS,
    &programs::PROGRAMS,
    &programs::PROCESSES,
    &programs::TRIGGERS,
    &durable_actors::DURABLE_ACTORS,
    &counters::COUNTERS,
    &config::CONFIG,
    &help::TABLES,
    &help::COLUMNS,
];

/// The name and the columns of each table.
pub(crate) fn table_schemas() -> impl Iterator<Item = (&'static str, SchemaRef)> {
    TABLES.iter().map(|it| (it.name, table::schema(it.columns)))
}

impl SystemSchema {
    /// Creates the tables, which read from `sources`.
    pub fn new(sources: SystemSources) -> SystemSchema {
        let table = |table: &&'static SystemTableDefinition| {
            Arc::new(SystemTable::new(table, sources.clone()))
        };
        SystemSchema { tables: TABLES.iter().map(table).collect() }
    }

    fn find(&self, name: &str) -> Option<&Arc<SystemTable>> {
        self.tables.iter().find(|table| table.name() == name)
    }
}

#[async_trait]
impl SchemaProvider for SystemSchema {
    fn table_names(&self) -> Vec<String> {
        self.tables.iter().map(|table| table.name().to_owned()).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        Ok(self.find(name).map(|table| Arc::clone(table) as Arc<dyn TableProvider>))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.find(name).is_some()
    }
}

impl fmt::Debug for SystemSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.table_names()).finish()
    }
}
