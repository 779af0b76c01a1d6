//! The names that a query can use: `log.<name>` or `<name>` for a log, and `sys.<name>` for a
//! system table. A query sees one snapshot of the logs.

use crate::ColumnFiles;
use crate::counters::AtomicQueryCounters;
use crate::engine::QuerySources;
use crate::errors::{external, internal_error};
use crate::latest::LatestSchema;
use crate::partition_snapshot::PartitionSnapshot;
use crate::postgres::{CatalogSchema, PUBLIC, PostgresSession};
use crate::table::LogTable;
use async_trait::async_trait;
use datafusion::catalog::{CatalogProvider, CatalogProviderList, SchemaProvider, TableProvider};
use datafusion::error::Result;
use pyralog_access::Caller;
use pyralog_columns::{QueryWarnings, SchemaRegistry};
use pyralog_groups::Transactions;
use pyralog_model::{ApiError, Operation, PartitionId, ResourceType};
use pyralog_shen::{HiddenBatches, LogMetadata, PartitionView, Shen};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::OnceCell;

/// The name of the catalog. Queries can leave it out.
pub(crate) const CATALOG: &str = "pyralog";
/// The schema of the logs, which is the default schema.
pub(crate) const LOGS: &str = "log";
/// The schema with the newest record of each key. `SHOW TABLES` does not list it.
pub(crate) const LATEST: &str = "latest";
/// The schema of the system tables.
pub(crate) const SYSTEM: &str = "sys";
const TABLE_FUNCTIONS: [&str; 2] = ["generate_series", "range"];

#[derive(Debug)]
pub(crate) struct QueryCatalog {
    logs: Arc<LogSchema>,
    system: Arc<dyn SchemaProvider>,
    connection: Option<Arc<PostgresSession>>,
}

impl QueryCatalog {
    pub(crate) fn new(
        snapshot: Arc<QuerySnapshot>,
        system: Arc<dyn SchemaProvider>,
        counters: Arc<AtomicQueryCounters>,
        connection: Option<Arc<PostgresSession>>,
    ) -> QueryCatalog {
        QueryCatalog { logs: Arc::new(LogSchema { snapshot, counters }), system, connection }
    }
}

impl CatalogProvider for QueryCatalog {
    fn schema_names(&self) -> Vec<String> {
        vec![LOGS.to_owned(), SYSTEM.to_owned()]
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        match name {
            LOGS | PUBLIC => Some(self.logs.clone()),
            LATEST => Some(Arc::new(LatestSchema {
                logs: self.logs.clone(),
                snapshot: Arc::clone(&self.logs.snapshot),
            })),
            SYSTEM => Some(Arc::clone(&self.system)),
            _ => Some(Arc::new(CatalogSchema::named(
                name,
                &self.logs.snapshot,
                self.connection.as_ref()?,
            )?)),
        }
    }
}

#[derive(Debug)]
pub(crate) struct SingleCatalogList(pub(crate) Arc<QueryCatalog>);

impl CatalogProviderList for SingleCatalogList {
    fn register_catalog(
        &self,
        _name: String,
        _catalog: Arc<dyn CatalogProvider>,
    ) -> Option<Arc<dyn CatalogProvider>> {
        None
    }

    fn catalog_names(&self) -> Vec<String> {
        vec![CATALOG.to_owned()]
    }

    fn catalog(&self, name: &str) -> Option<Arc<dyn CatalogProvider>> {
        (name == CATALOG).then(|| Arc::clone(&self.0) as Arc<dyn CatalogProvider>)
    }
}

#[derive(Debug)]
struct LogSchema {
    snapshot: Arc<QuerySnapshot>,
    counters: Arc<AtomicQueryCounters>,
}

#[async_trait]
impl SchemaProvider for LogSchema {
    fn table_names(&self) -> Vec<String> {
        self.snapshot.names()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let Some(log) = self.snapshot.log(name) else {
            // A denial comes before "not found", whether the log exists or not. DataFusion also asks for the names of
            // table functions.
            return match self.snapshot.caller.may_see(ResourceType::Log, name)
                || TABLE_FUNCTIONS.contains(&name)
            {
                true => Ok(None),
                false => self.snapshot.check_read(name).map(|()| None).map_err(external),
            };
        };
        let (snapshot, counters) = (Arc::clone(&self.snapshot), Arc::clone(&self.counters));
        Ok(Some(Arc::new(LogTable::new(Arc::clone(log), snapshot, counters))))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.snapshot.log(name).is_some()
    }
}

/// The state of all partitions for several queries. The first query takes it.
pub(crate) type SharedSnapshot = Arc<OnceCell<Arc<PartitionSnapshot>>>;

pub(crate) struct QuerySnapshot {
    shen: Shen,
    caller: Caller,
    logs: BTreeMap<String, Arc<LogMetadata>>,
    transactions: Transactions,
    /// The partitions that the query reads, and their state.
    partitions: OnceLock<(BTreeSet<PartitionId>, Arc<PartitionSnapshot>)>,
    /// The state is that of a transaction.
    is_shared: AtomicBool,
    reads_values: AtomicBool,
    pub(crate) registry: SchemaRegistry,
    pub(crate) column_files: Option<Arc<ColumnFiles>>,
}

impl QuerySnapshot {
    /// Takes the logs that the directory lists now, and that the caller may see.
    pub(crate) fn new(sources: &QuerySources, caller: Caller) -> QuerySnapshot {
        let (shen, transactions) = (sources.shen.clone(), sources.transactions.clone());
        let logs = shen.view().logs().into_iter().map(|log| (log.name.to_string(), log));
        let logs = logs.filter(|(name, _)| caller.may_see(ResourceType::Log, name)).collect();
        let (registry, column_files) =
            (sources.shen.schemas().known(), sources.column_files.clone());
        QuerySnapshot {
            shen,
            caller,
            logs,
            transactions,
            partitions: OnceLock::new(),
            is_shared: false.into(),
            reads_values: false.into(),
            registry,
            column_files,
        }
    }

    /// True if a scan reads the values of records, which may be Avro or Protobuf.
    pub(crate) fn reads_values(&self) -> bool {
        self.reads_values.load(Ordering::Relaxed)
    }

    pub(crate) fn note_read_of_values(&self) {
        self.reads_values.store(true, Ordering::Relaxed);
    }

    pub(crate) fn logs(&self) -> impl Iterator<Item = &Arc<LogMetadata>> {
        self.logs.values()
    }

    pub(crate) fn may_read(&self, log: &str) -> bool {
        self.caller.may(Operation::Read, ResourceType::Log, log)
    }

    pub(crate) fn check_read(&self, log: &str) -> Result<(), ApiError> {
        self.caller.check(Operation::Read, ResourceType::Log, log)
    }

    pub(crate) fn shen(&self) -> &Shen {
        &self.shen
    }

    pub(crate) fn log(&self, name: &str) -> Option<&Arc<LogMetadata>> {
        self.logs.get(name)
    }

    /// The names of all logs: first those of users, then internal ones, each in order.
    pub(crate) fn names(&self) -> Vec<String> {
        let of = |internal: bool| self.logs.values().filter(move |log| log.internal == internal);
        of(false).chain(of(true)).map(|log| log.name.to_string()).collect()
    }

    /// The state of partitions, in the order of `ids`, and the batches to leave out. Both stay the same for the whole query.
    pub(crate) fn partitions(
        &self,
        ids: &[PartitionId],
    ) -> Result<(Vec<PartitionView>, HiddenBatches), ApiError> {
        self.partitions.get().ok_or_else(|| internal_error("a scan has no snapshot"))?.1.get(ids)
    }

    /// Fixes the state of the partitions that the query reads, for at most `lifetime`.
    pub(crate) async fn fix(
        &self,
        ids: BTreeSet<PartitionId>,
        shared: Option<&SharedSnapshot>,
        lifetime: Duration,
    ) {
        let take = |ids| async move {
            Arc::new(PartitionSnapshot::take(&self.shen, &self.transactions, &ids, lifetime).await)
        };
        let snapshot = match shared {
            Some(shared) => Arc::clone(shared.get_or_init(|| take(self.readable())).await),
            None => take(ids.clone()).await,
        };
        self.is_shared.store(shared.is_some(), Ordering::Relaxed);
        self.partitions.get_or_init(|| (ids, snapshot));
    }

    /// True if the snapshot is that of a transaction, so it can be much older than the query.
    pub(crate) fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::Relaxed)
    }

    /// Confirms that compaction has removed nothing that the rows so far depend on.
    pub(crate) async fn check(&self, warnings: &QueryWarnings) -> Result<(), ApiError> {
        let Some((ids, snapshot)) = self.partitions.get() else { return Ok(()) };
        snapshot.check(ids, warnings).await
    }

    fn readable(&self) -> BTreeSet<PartitionId> {
        self.logs()
            .filter(|log| self.may_read(log.name.as_str()))
            .flat_map(|log| log.partition_ids())
            .collect()
    }
}

impl std::fmt::Debug for QuerySnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QuerySnapshot").field("logs", &self.logs.len()).finish_non_exhaustive()
    }
}
