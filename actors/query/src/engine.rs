//! The query engine: its threads, the memory of queries, the limit of running queries, and the
//! session that every query starts from.

mod admission;
mod memory;
mod optimizer;
mod planning;
mod running;
mod threads;
mod time_slices;

pub(crate) use planning::QueryGoal;

use crate::catalog::{CATALOG, LOGS, QueryCatalog, QuerySnapshot, SingleCatalogList};
use crate::counters::AtomicQueryCounters;
use crate::functions::{self, FunctionMemory, SubstringPlanner, ZonedTypePlanner};
use crate::postgres::{self, PostgresQuery, PostgresSession};
use crate::registry_log::RegistryLog;
use crate::result_stream::ResultStream;
use crate::{ColumnFiles, ProgramFunctions, QuerySettings, QueryWarnings, RunOptions, SqlScalar};
use admission::QueryAdmission;
use datafusion::catalog::SchemaProvider;
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryPool};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::prelude::SessionConfig;
use memory::QueryMemory;
use pyralog_access::Caller;
use pyralog_groups::Transactions;
use pyralog_model::{ApiError, Operation, ResourceType};
use pyralog_partition::ScarabIdSource;
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::Shen;
use std::io;
use std::sync::Arc;
use threads::QueryThreads;

#[derive(Clone)]
pub(crate) struct QuerySources {
    pub(crate) shen: Shen,
    pub(crate) transactions: Transactions,
    pub(crate) pharaoh: Pharaoh,
    pub(crate) system: Arc<dyn SchemaProvider>,
    pub(crate) ids: Option<Arc<dyn ScarabIdSource>>,
    pub(crate) programs: Option<Arc<dyn ProgramFunctions>>,
    pub(crate) column_files: Option<Arc<ColumnFiles>>,
    pub(crate) registry: RegistryLog,
}

/// The text of a statement, and the values of its placeholders.
pub(crate) enum QueryText {
    Plain { sql: String, parameters: Option<Vec<SqlScalar<'static>>> },
    Postgres(PostgresQuery, QueryGoal),
}

/// The state of one query while it is planned.
struct QuerySession {
    state: SessionState,
    snapshot: Arc<QuerySnapshot>,
    function_memory: Arc<FunctionMemory>,
}

/// One run of the engine. Its threads end when it is dropped.
pub(crate) struct Engine {
    threads: QueryThreads,
    inner: Arc<EngineContext>,
}

/// The state that all running queries share. It does not own the threads, so a query cannot keep
/// them alive.
struct EngineContext {
    sources: QuerySources,
    settings: QuerySettings,
    admission: QueryAdmission,
    memory: Arc<dyn MemoryPool>,
    /// Functions, rules and settings of every query. It has no catalog.
    session_template: SessionState,
    counters: Arc<AtomicQueryCounters>,
}

impl Engine {
    pub(crate) fn start(
        sources: QuerySources,
        settings: QuerySettings,
        counters: Arc<AtomicQueryCounters>,
    ) -> io::Result<Engine> {
        let inner = EngineContext {
            admission: QueryAdmission::new(settings.running_max, settings.waiting_max),
            memory: Arc::new(GreedyMemoryPool::new(settings.memory_bytes_max)),
            session_template: session_template(&settings, &sources),
            sources,
            settings: settings.clone(),
            counters,
        };
        Ok(Engine { threads: QueryThreads::start(settings.threads())?, inner: Arc::new(inner) })
    }

    /// Runs one statement. Returns when the columns of the result are known.
    pub(crate) async fn run(
        &self,
        statement: QueryText,
        options: RunOptions,
    ) -> Result<ResultStream, ApiError> {
        running::run(Arc::clone(&self.inner), &self.threads, statement, options).await
    }
}

impl EngineContext {
    /// A session for one query. It has the present logs and its own memory limit, which also
    /// covers the output of functions.
    fn new_session(
        &self,
        caller: &Caller,
        warnings: &QueryWarnings,
        connection: Option<&Arc<PostgresSession>>,
    ) -> Result<QuerySession> {
        let settings = &self.settings;
        let memory =
            QueryMemory::new(Arc::clone(&self.memory), settings, Arc::clone(&self.counters));
        let no_files = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let environment = RuntimeEnvBuilder::new()
            .with_memory_pool(Arc::new(memory))
            .with_disk_manager_builder(no_files)
            .build_arc()?;
        let snapshot = Arc::new(QuerySnapshot::new(&self.sources, caller.clone()));
        let (system, counters) = (Arc::clone(&self.sources.system), Arc::clone(&self.counters));
        let catalog = Arc::new(QueryCatalog::new(
            Arc::clone(&snapshot),
            system,
            counters,
            connection.cloned(),
        ));
        let mut session = SessionStateBuilder::new_from_existing(self.session_template.clone())
            .with_runtime_env(Arc::clone(&environment))
            .with_catalog_list(Arc::new(SingleCatalogList(catalog)))
            .build();
        // The system tables find the caller there.
        session.config_mut().set_extension(Arc::new(caller.clone()));
        functions::collect_warnings(&mut session, &snapshot.registry, warnings);
        if connection.is_some() {
            let names = &mut session.config_mut().options_mut().catalog;
            (names.information_schema, names.default_schema) = (false, postgres::PUBLIC.to_owned());
            postgres::register(&mut session);
        }
        let function_memory = functions::guard(&mut session, &environment.memory_pool);
        if let Some(programs) = &self.sources.programs {
            let mut allowed = programs.functions();
            allowed.retain(|function| {
                caller.may(Operation::Write, ResourceType::Program, function.program())
            });
            functions::register_programs(&mut session, allowed, &function_memory);
        }
        Ok(QuerySession { state: session, snapshot, function_memory })
    }
}

fn session_template(settings: &QuerySettings, sources: &QuerySources) -> SessionState {
    let config = SessionConfig::new()
        .with_target_partitions(settings.threads())
        .with_information_schema(true)
        .with_create_default_catalog_and_schema(false)
        .with_default_catalog_and_schema(CATALOG, LOGS);
    let mut state = SessionStateBuilder::new()
        .with_config(config)
        .with_expr_planners(vec![Arc::new(SubstringPlanner)])
        .with_type_planner(Arc::new(ZonedTypePlanner))
        .with_default_features()
        .with_physical_optimizer_rules(optimizer::physical_rules())
        .build();
    functions::register(&mut state, sources.ids.clone());
    state
}
