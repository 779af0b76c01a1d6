//! The query engine: its threads, the memory of queries, and the limit of running queries.

mod admission;
mod bounded_rules;
mod derived_properties;
mod idle_queries;
mod join_order;
mod latest_time;
mod memory;
mod optimizer;
mod planned_tables;
mod planning;
mod running;
mod session;
mod spilling;
mod table_arguments;
mod text_views;
mod threads;
mod time_slices;
mod type_names;
mod windows;

pub(crate) use planning::QueryGoal;
pub(crate) use time_slices::with_time_slices;

use crate::catalog::SharedSnapshot;
use crate::counters::AtomicQueryCounters;
use crate::distribution::{RemoteQueries, TaskTransport, serve_shuffle, serve_task};
use crate::postgres::PostgresQuery;

use crate::result_stream::{QueryTask, ResultStream};
use crate::{ColumnFiles, ProgramFunctions, QuerySettings, RunOptions, SqlScalar};
use admission::QueryAdmission;
use datafusion::catalog::SchemaProvider;
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryPool};
use datafusion::execution::session_state::SessionState;
use futures::FutureExt;
use idle_queries::IdleQueries;
use memory::QueryMemory;
use pyralog_access::Access;
use pyralog_cluster::{Links, PeerStream, StreamServiceId};
use pyralog_groups::Transactions;
use pyralog_model::ApiError;
use pyralog_partition::ScarabIdSource;
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::Shen;
use spilling::SpillFolder;
use std::sync::Arc;
use std::{fmt, io};
use threads::QueryThreads;

#[derive(Clone)]
pub(crate) struct QuerySources {
    pub(crate) shen: Shen,
    pub(crate) access: Access,
    pub(crate) transactions: Transactions,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) system: Arc<dyn SchemaProvider>,
    pub(crate) ids: Option<Arc<dyn ScarabIdSource>>,
    pub(crate) programs: Option<Arc<dyn ProgramFunctions>>,
    pub(crate) column_files: Option<Arc<ColumnFiles>>,
}

/// The text of a statement, and the values of its placeholders.
pub(crate) enum QueryText {
    Plain { sql: String, parameters: Option<Vec<SqlScalar<'static>>> },
    Postgres(PostgresQuery, QueryGoal),
}

pub(crate) struct QueryRequest {
    pub(crate) text: QueryText,
    pub(crate) options: RunOptions,
    pub(crate) shared_snapshot: Option<SharedSnapshot>,
}

/// One run of the engine. Its threads end when it is dropped.
pub(crate) struct Engine {
    threads: QueryThreads,
    inner: Arc<EngineContext>,
}

/// The state that all running queries share. It does not own the threads, so a query cannot keep
/// them alive.
pub(crate) struct EngineContext {
    pub(crate) sources: QuerySources,
    pub(crate) settings: QuerySettings,
    pub(crate) counters: Arc<AtomicQueryCounters>,
    pub(crate) transport: Option<TaskTransport>,
    pub(crate) remote_queries: RemoteQueries,
    admission: QueryAdmission,
    idle: IdleQueries,
    memory: Arc<dyn MemoryPool>,
    /// The tasks of other nodes cannot be evicted. So together they get only the memory of one query.
    remote_memory: Arc<dyn MemoryPool>,
    spill_folder: Option<SpillFolder>,
    /// Functions, rules and settings of every query. It has no catalog.
    session_template: SessionState,
}

impl Engine {
    pub(crate) fn start(
        sources: QuerySources,
        links: Option<Links>,
        settings: QuerySettings,
        counters: Arc<AtomicQueryCounters>,
    ) -> io::Result<Engine> {
        let memory: Arc<dyn MemoryPool> =
            Arc::new(GreedyMemoryPool::new(settings.memory_bytes_max));
        let inner = EngineContext {
            admission: QueryAdmission::new(&settings),
            idle: IdleQueries::default(),
            remote_memory: Arc::new(QueryMemory::new(
                Arc::clone(&memory),
                &settings,
                Arc::clone(&counters),
            )),
            memory,
            spill_folder: SpillFolder::open(&settings),
            session_template: session::template(&settings, &sources),
            transport: links.map(TaskTransport::new),
            remote_queries: RemoteQueries::default(),
            sources,
            settings: settings.clone(),
            counters,
        };
        Ok(Engine { threads: QueryThreads::start(settings.threads())?, inner: Arc::new(inner) })
    }

    /// Runs one statement. Returns when the columns of the result are known.
    pub(crate) async fn run(&self, request: QueryRequest) -> Result<ResultStream, ApiError> {
        running::run(Arc::clone(&self.inner), &self.threads, request).await
    }

    pub(crate) fn column_files(&self) -> Option<Arc<ColumnFiles>> {
        self.inner.sources.column_files.clone()
    }

    /// Starts to serve the connection of another node's task or shuffle.
    pub(crate) async fn accept_task(
        self: Arc<Self>,
        service: StreamServiceId,
        stream: PeerStream,
    ) -> Result<QueryTask, ApiError> {
        let served = match service {
            StreamServiceId::QueryShuffles => {
                serve_shuffle(Arc::clone(&self.inner), stream).boxed()
            }
            _ => serve_task(Arc::downgrade(&self.inner), stream).boxed(),
        };
        self.threads.run(served.map(Ok)).await
    }
}

impl fmt::Debug for EngineContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EngineContext").field("settings", &self.settings).finish_non_exhaustive()
    }
}
