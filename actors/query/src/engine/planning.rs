//! Turns the text of one read-only statement into a plan.

use super::bounded_rules::QueryClient;
use super::session::QuerySession;
use super::{
    EngineContext, QueryRequest, QueryText, join_order, latest_time, table_arguments, text_views,
    windows, with_time_slices,
};
use crate::catalog::QuerySnapshot;
use crate::corrections::common_types::{self, TypePurpose};
use crate::distribution::TaskPlacement;
use crate::errors::ErrorTranslator;
use crate::functions::StrictTimestamp;
use crate::join_keys::JoinKeys;
use crate::parsing::{SqlDialect, parse};
use crate::table::scanned_partitions;
use crate::{
    QueryWarnings, column_names, corrections, everyday, expansion, functions, parameters, postgres,
    read_only, scopes, unknown_table, unsupported_clauses,
};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{DiskManager, SessionState, TaskContext};
use datafusion::logical_expr::{Cast, Expr, LogicalPlan};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::sql::parser::Statement;
use futures::future::try_join_all;
use pyralog_model::{ApiError, LogNumber};
use pyralog_shen::LogMetadata;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the caller wants to know of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryGoal {
    Rows,
    Columns,
    /// The result has a column for each placeholder. Its type is `Null` if it cannot be inferred.
    Parameters,
}

pub(super) struct PlannedQuery {
    /// The columns of the result, with the names that users see.
    pub(super) columns: SchemaRef,
    /// `None` unless the caller wants rows.
    pub(super) execution: Option<QueryExecution>,
}

pub(super) struct QueryExecution {
    pub(super) plan: Arc<dyn ExecutionPlan>,
    pub(super) context: Arc<TaskContext>,
    pub(super) snapshot: Arc<QuerySnapshot>,
}

pub(super) async fn plan(
    inner: &Arc<EngineContext>,
    request: &QueryRequest,
    client: &QueryClient,
    warnings: &QueryWarnings,
    spill_files: Option<Arc<DiskManager>>,
) -> Result<PlannedQuery, ApiError> {
    loop {
        if let Some(planned) =
            try_plan(inner, request, client, warnings, spill_files.clone()).await?
        {
            return Ok(planned);
        }
    }
}

/// `None` if the plan lacks added partitions, which this node knows now.
async fn try_plan(
    inner: &Arc<EngineContext>,
    QueryRequest { text, options, shared_snapshot }: &QueryRequest,
    client: &QueryClient,
    warnings: &QueryWarnings,
    spill_files: Option<Arc<DiskManager>>,
) -> Result<Option<PlannedQuery>, ApiError> {
    let failures = ErrorTranslator::planning(&inner.settings);
    let failed = |error| failures.to_api_error(&error);
    let (sql, dialect, goal, connection) = match text {
        QueryText::Plain { sql, .. } => (sql, SqlDialect::Generic, QueryGoal::Rows, None),
        QueryText::Postgres(query, goal) => {
            (&query.sql, SqlDialect::Postgres, *goal, Some(&query.session))
        }
    };
    let mut statement = parse(sql, dialect, &failures)?;
    read_only::check_statement(&statement)?;
    unsupported_clauses::check(&statement)?;

    let purpose =
        if goal == QueryGoal::Parameters { TypePurpose::Parameters } else { TypePurpose::Rows };
    let mut session = inner
        .new_session(&options.caller, client, warnings, connection, spill_files, purpose)
        .map_err(failed)?;
    if connection.is_some() {
        postgres::warn_of_syntax(&statement, warnings);
    }
    scopes::add_standard_names(&mut statement, &session.snapshot);
    let names = prepare(&mut statement, text, &session)?;
    everyday::rewrite_statement(&mut statement)?;
    expansion::check(&statement)?;
    let state = &mut session.state;
    let strict = StrictTimestamp::of(state);
    state.mark_start_execution();
    table_arguments::compute(&mut statement, state, connection.and(Some(warnings)))
        .map_err(failed)?;
    scopes::resolve(&mut statement, state)?;
    let logical = state.statement_to_plan(statement).await;
    if let QueryText::Postgres(query, QueryGoal::Parameters) = text {
        // DataFusion cannot plan every statement without the types. A real error returns when they are known.
        let columns = parameter_types(logical.ok(), query.parameters.len());
        return Ok(Some(PlannedQuery { columns, execution: None }));
    }
    let logical = logical.map_err(|error| {
        unknown_table::with_suggestion(failed(error), state.catalog_list().as_ref())
    })?;
    read_only::check_plan(&logical)?;
    expansion::check_plan(&logical).map_err(failed)?;
    let logical = common_types::apply_to_unions(logical, purpose).map_err(failed)?.data;
    // Users cannot change the queries of their tools.
    let warns = connection.is_some() && !postgres::reads_catalog(&logical).map_err(failed)?;
    let logical = match warns {
        true => postgres::warn_of_plan(logical, state, warnings).map_err(failed)?,
        false => logical,
    };
    let logical = corrections::apply(logical).map_err(failed)?;
    if goal == QueryGoal::Columns {
        let analyzed = state
            .analyzer()
            .execute_and_check(logical, state.config_options(), |_, _| {})
            .map_err(failed)?;
        let columns = column_names::with_names(Arc::clone(analyzed.schema().inner()), names);
        return Ok(Some(PlannedQuery { columns, execution: None }));
    }

    await_ids(inner, &logical).await;
    let pharaoh = &inner.sources.pharaoh;
    strict.fetch_if_used(&logical, async { pharaoh.strict_timestamps(1).await }).await?;
    let optimized = state
        .optimize(&logical)
        .and_then(|plan| windows::stop_with(client, plan))
        .map_err(failed)?;
    expansion::check_optimized(&optimized).map_err(failed)?;
    let scanned = scanned_partitions(&optimized).map_err(failed)?;
    // A second plan would get the same snapshot of the transaction.
    if shared_snapshot.as_ref().is_some_and(|it| !it.initialized())
        && lacks_partitions(inner, &scanned.open_ended).await?
    {
        return Ok(None);
    }
    session.snapshot.fix(scanned.ids, shared_snapshot.as_ref(), inner.settings.time_max).await;
    let plan = physical_plan(state, optimized).await.map_err(failed)?;
    // This follows the snapshot, because a transaction in it can have records in an added partition.
    if lacks_partitions(inner, &scanned.open_ended).await? {
        return Ok(None);
    }
    session.function_memory.finish_planning();
    if session.snapshot.reads_values() {
        _ = inner.sources.shen.schemas().catch_up().await;
    }
    let columns = column_names::with_names(plan.schema(), names);
    let execution = QueryExecution { plan, context: state.task_ctx(), snapshot: session.snapshot };
    Ok(Some(PlannedQuery { columns, execution: Some(execution) }))
}

/// True if one of these logs has got more partitions.
async fn lacks_partitions(
    inner: &EngineContext,
    logs: &BTreeMap<LogNumber, Arc<LogMetadata>>,
) -> Result<bool, ApiError> {
    let records = inner.sources.shen.records();
    let whole = try_join_all(logs.values().map(|log| records.with_all_partitions(log))).await?;
    Ok(logs.values().zip(whole).any(|(log, whole)| whole.partitions > log.partitions))
}

async fn physical_plan(
    state: &mut SessionState,
    mut optimized: LogicalPlan,
) -> Result<Arc<dyn ExecutionPlan>> {
    let planner = Arc::clone(state.query_planner());
    optimized = latest_time::apply(join_order::improve(optimized)?)?;
    state.config_mut().set_extension(Arc::new(JoinKeys::of(&optimized)?));
    // A plan that spills has no memory to spare.
    if !state.runtime_env().disk_manager.tmp_files_enabled() {
        optimized = text_views::apply(optimized)?;
    }
    let mut plan = planner.create_physical_plan(&optimized, state).await?;
    let placement = state.config().get_extension::<TaskPlacement>().unwrap_or_default();
    // For a single thread, DataFusion divides no join by its keys. A shuffle needs that. The physical plan of
    // EXPLAIN has only text, so the logical one must show the join.
    if placement.has_divided()
        && state.config().target_partitions() == 1
        && optimized
            .exists(|part| Ok(matches!(part, LogicalPlan::Join(join) if !join.on.is_empty())))?
    {
        state.config_mut().options_mut().execution.target_partitions = 2;
        plan = planner.create_physical_plan(&optimized, state).await?;
    }
    // If no task runs elsewhere, plan again with one group for each thread. That needs less memory.
    if placement.is_unused() {
        state.config_mut().set_extension(Arc::new(TaskPlacement::new(u64::MAX)));
        plan = planner.create_physical_plan(&optimized, state).await?;
    }
    with_time_slices(plan)
}

/// Binds the parameters, and adds the aliases that DataFusion needs. Returns the names of the columns.
fn prepare(
    statement: &mut Statement,
    text: &QueryText,
    session: &QuerySession,
) -> Result<Vec<Option<String>>, ApiError> {
    match text {
        QueryText::Plain { parameters, .. } => {
            column_names::deduplicate_names(statement);
            let names = column_names::expression_texts(statement);
            column_names::add_needed_aliases(statement);
            parameters.iter().try_for_each(|values| parameters::bind(statement, values))?;
            Ok(names)
        }
        QueryText::Postgres(query, _) => {
            postgres::bind(statement, &query.parameters)?;
            let names =
                postgres::adapt(statement, &session.state, &query.session, &session.snapshot)?;
            column_names::deduplicate_names(statement);
            column_names::add_needed_aliases(statement);
            Ok(names)
        }
    }
}

fn parameter_types(logical: Option<LogicalPlan>, count: usize) -> SchemaRef {
    let mut types = BTreeMap::new();
    let mut note = |part: &Expr, kind: &DataType| {
        if let Expr::Placeholder(placeholder) = part
            && !kind.is_null()
        {
            types.entry(placeholder.id.clone()).or_insert_with(|| kind.clone());
        }
    };
    let mut visit = |plan: &LogicalPlan, part: &Expr| {
        match part {
            _ if matches!(plan, LogicalPlan::Limit(_)) => note(part, &DataType::Int64),
            // A pattern is a text, also beside bytes.
            Expr::Like(like) => note(&like.pattern, &DataType::Utf8),
            Expr::Cast(Cast { expr, field }) => note(expr, field.data_type()),
            Expr::Placeholder(placeholder) => {
                placeholder.field.iter().for_each(|field| note(part, field.data_type()))
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    };
    if let Some(logical) = logical {
        let _ = logical.apply_with_subqueries(|plan| {
            plan.apply_expressions(|it| it.apply(|part| visit(plan, part)))
        });
    }
    let field = |number| {
        let name = format!("${number}");
        let array = types
            .remove(&postgres::item_placeholder(&name))
            .map(|item| DataType::new_list(item, true));
        Field::new("", array.or(types.remove(&name)).unwrap_or(DataType::Null), true)
    };
    Arc::new(Schema::new((1..=count).map(field).collect::<Vec<_>>()))
}

/// If the plan calls `scarab_id()`, waits for a lease that is being renewed. Otherwise the query
/// could fail for that reason.
async fn await_ids(inner: &EngineContext, logical: &LogicalPlan) {
    let ids = inner.sources.ids.as_ref();
    if let Some(ids) = ids.filter(|_| functions::makes_ids(logical))
        && let Some(prepared) = ids.prepare()
    {
        prepared.await;
    }
}
