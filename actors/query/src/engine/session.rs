//! The session of one query: its logs, functions and limits.

use super::bounded_rules::{QueryClient, logical_rules};
use super::memory::QueryMemory;
use super::planned_tables::CheckedTables;
use super::type_names::TypeNames;
use super::{EngineContext, QuerySources, optimizer, spilling};
use crate::catalog::{CATALOG, LOGS, QueryCatalog, QuerySnapshot, SingleCatalogList};
use crate::corrections::common_types::{CaseTypes, TypePurpose};
use crate::corrections::{CoercedCorrections, DateArithmetic, PrepareCorrelations};
use crate::distribution::{FormStages, TaskPlacement};
use crate::everyday::EverydayOperators;
use crate::functions::{self, FunctionMemory, SubstringPlanner};
use crate::postgres::{self, PostgresSession};
use crate::result_stream::Deadline;
use crate::{QuerySettings, QueryWarnings};
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::disk_manager::DiskManagerMode;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{DiskManager, SessionState, SessionStateBuilder, TaskContext};
use datafusion::prelude::SessionConfig;
use pyralog_access::Caller;
use pyralog_columns::SchemaRegistry;
use pyralog_model::{Operation, ResourceType};
use std::sync::Arc;

/// The state of one query while it is planned.
pub(super) struct QuerySession {
    pub(super) state: SessionState,
    pub(super) snapshot: Arc<QuerySnapshot>,
    pub(super) function_memory: Arc<FunctionMemory>,
}

impl EngineContext {
    /// The memory limit of one query. It also covers the output of functions.
    pub(crate) fn new_memory(&self) -> Arc<dyn MemoryPool> {
        Arc::new(self.query_memory())
    }

    /// The same for the tasks of another node's query.
    pub(crate) fn new_remote_memory(&self) -> Arc<dyn MemoryPool> {
        Arc::new(QueryMemory::new(Arc::clone(&self.remote_memory), &self.settings, Arc::default()))
    }

    /// A session with the current logs. With `spill_files`, it makes the second plan of `spilling`.
    pub(super) fn new_session(
        self: &Arc<Self>,
        caller: &Caller,
        client: &QueryClient,
        warnings: &QueryWarnings,
        connection: Option<&Arc<PostgresSession>>,
        spill_files: Option<Arc<DiskManager>>,
        purpose: TypePurpose,
    ) -> Result<QuerySession> {
        let mut snapshot = QuerySnapshot::new(&self.sources, caller.clone());
        snapshot.registry = self.schemas_for(caller);
        let snapshot = Arc::new(snapshot);
        let (system, counters) = (Arc::clone(&self.sources.system), Arc::clone(&self.counters));
        let catalog = Arc::new(QueryCatalog::new(
            Arc::clone(&snapshot),
            system,
            counters,
            connection.cloned(),
        ));
        let builder = match spill_files {
            Some(files) => self.spilling_session(files)?,
            None => self.with_stages(self.session_in(environment(self.new_memory())?), caller),
        };
        let mut session = builder
            .with_optimizer_rules(logical_rules(client))
            .with_relation_planners(vec![Arc::new(CheckedTables::new(purpose))])
            .with_catalog_list(Arc::new(SingleCatalogList(catalog)))
            .build();
        session.register_expr_planner(Arc::new(CaseTypes(purpose)))?;
        // The system tables find the caller there.
        session.config_mut().set_extension(Arc::new(caller.clone()));
        session.config_mut().set_extension(Arc::new(client.deadline));
        functions::collect_warnings(&mut session, &self.schemas_for(caller), warnings);
        if connection.is_some() {
            let names = &mut session.config_mut().options_mut().catalog;
            (names.information_schema, names.default_schema) = (false, postgres::PUBLIC.to_owned());
            postgres::register(&mut session, &snapshot);
        }
        session.add_analyzer_rule(Arc::new(CoercedCorrections));
        let function_memory = functions::guard(&mut session);
        session.add_analyzer_rule(Arc::new(PrepareCorrelations));
        if let Some(programs) = &self.sources.programs {
            let mut allowed = programs.functions();
            allowed.retain(|function| {
                caller.may(Operation::Write, ResourceType::Program, function.program())
            });
            functions::register_programs(&mut session, allowed, &function_memory);
        }
        Ok(QuerySession { state: session, snapshot, function_memory })
    }

    /// The context for a task of another node's query.
    pub(crate) fn new_task_context(
        &self,
        caller: &Caller,
        memory: Arc<dyn MemoryPool>,
        warnings: &QueryWarnings,
    ) -> Result<(Arc<TaskContext>, Arc<FunctionMemory>)> {
        let mut session = self.session_in(environment(memory)?).build();
        functions::collect_warnings(&mut session, &self.schemas_for(caller), warnings);
        session.config_mut().set_extension(Arc::new(Deadline::after(self.settings.time_max, None)));
        let function_memory = functions::guard(&mut session);
        function_memory.finish_planning();
        Ok((session.task_ctx(), function_memory))
    }

    /// The schemas with which scans and functions decode values.
    pub(crate) fn schemas_for(&self, caller: &Caller) -> SchemaRegistry {
        let caller = caller.clone();
        self.sources
            .shen
            .schemas()
            .known()
            .limited_to(move |subject| caller.may_read_schemas(subject))
    }

    fn query_memory(&self) -> QueryMemory {
        QueryMemory::new(Arc::clone(&self.memory), &self.settings, Arc::clone(&self.counters))
    }

    fn session_in(&self, environment: RuntimeEnv) -> SessionStateBuilder {
        SessionStateBuilder::new_from_existing(self.session_template.clone())
            .with_runtime_env(Arc::new(environment))
    }

    fn spilling_session(&self, disk_manager: Arc<DiskManager>) -> Result<SessionStateBuilder> {
        let memory = Arc::new(self.query_memory().with_shares());
        let mut builder = self.session_in(RuntimeEnv { disk_manager, ..environment(memory)? });
        let options = builder.config().get_or_insert_default().options_mut();
        spilling::configure(options, self.settings.memory_bytes_per_query_max)?;
        Ok(builder)
    }

    fn with_stages(
        self: &Arc<Self>,
        mut builder: SessionStateBuilder,
        caller: &Caller,
    ) -> SessionStateBuilder {
        let Some(records_min) = self.settings.distribution_records_min else { return builder };
        let placement = Arc::new(TaskPlacement::new(records_min));
        builder.config().get_or_insert_default().set_extension(Arc::clone(&placement));
        builder.with_physical_optimizer_rule(Arc::new(FormStages {
            engine: Arc::clone(self),
            caller: caller.clone(),
            placement,
        }))
    }
}

fn environment(memory: Arc<dyn MemoryPool>) -> Result<RuntimeEnv> {
    let no_files = DiskManager::builder().with_mode(DiskManagerMode::Disabled);
    RuntimeEnvBuilder::new().with_memory_pool(memory).with_disk_manager_builder(no_files).build()
}

pub(super) fn template(settings: &QuerySettings, sources: &QuerySources) -> SessionState {
    let mut config = SessionConfig::new()
        .with_target_partitions(settings.threads())
        .with_information_schema(true)
        .with_create_default_catalog_and_schema(false)
        .with_default_catalog_and_schema(CATALOG, LOGS);
    // No scan uses these filters, and a join would wait for the tasks that run on other nodes.
    config.options_mut().optimizer.enable_join_dynamic_filter_pushdown = false;
    config.options_mut().optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    // `corrections` removes the sorts that nothing depends on.
    config.options_mut().sql_parser.enable_subquery_sort_elimination = false;
    let mut state = SessionStateBuilder::new()
        .with_config(config)
        .with_expr_planners(vec![
            Arc::new(SubstringPlanner),
            Arc::new(EverydayOperators),
            Arc::new(DateArithmetic),
        ])
        .with_type_planner(Arc::new(TypeNames))
        .with_default_features()
        .with_physical_optimizer_rules(optimizer::physical_rules())
        .build();
    functions::register(&mut state, sources.ids.clone());
    state
}
