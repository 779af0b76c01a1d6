//! Wraps optimizer rules, which run without yielding. Those for logical plans stop when the client has left or
//! its time is over. No rule lets a filter grow without bound, or moves it to where it has another result.

use super::optimizer::PhysicalRule;
use crate::result_stream::Deadline;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::exec_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use std::sync::Arc;
use tokio::sync::mpsc::WeakSender;

/// Replaces the columns of a filter by their expressions. Each subquery can multiply its size.
const FILTER_RULE: &str = "push_down_filter";
/// A filter stays above a projection that would add more operators to it.
const INLINED_OPERATORS_MAX: usize = 2_000;
const LIMITED_GROUPS_MAX: usize = 10_000;

/// The result channel and the deadline of a query.
#[derive(Debug, Clone)]
pub(super) struct QueryClient {
    /// The channel closes when the client leaves, and at the deadline.
    pub(super) rows: WeakSender<RecordBatch>,
    pub(super) deadline: Deadline,
}

impl QueryClient {
    /// For work that does not yield.
    pub(super) fn check(&self) -> Result<()> {
        match self.rows.upgrade().is_none_or(|rows| rows.is_closed()) {
            true => exec_err!("the query was cancelled"),
            false => Ok(()),
        }
    }
}

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;

/// All rules in DataFusion's order.
pub(super) fn logical_rules(client: &QueryClient) -> Vec<LogicalRule> {
    let bounded = |rule| Arc::new(BoundedRule { rule, client: client.clone() }) as LogicalRule;
    Optimizer::new().rules.into_iter().map(bounded).collect()
}

#[derive(Debug)]
struct BoundedRule {
    rule: LogicalRule,
    client: QueryClient,
}

impl OptimizerRule for BoundedRule {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        self.client.check()?;
        if self.name() == FILTER_RULE
            && (must_stay(&plan) || inlined_operators(&plan)? > INLINED_OPERATORS_MAX)
        {
            return Ok(Transformed::no(plan));
        }
        self.rule.rewrite(plan, config)
    }
}

/// DataFusion would move a condition without columns below any operator. But a total has a row even for no
/// input, and `random()` must choose among the rows of the result.
fn must_stay(mut plan: &LogicalPlan) -> bool {
    let mut is_volatile = false;
    while let LogicalPlan::Filter(filter) = plan {
        is_volatile |= filter.predicate.is_volatile();
        plan = &filter.input;
    }
    match plan {
        LogicalPlan::Aggregate(it) => {
            is_volatile || matches!(it.group_expr[..], [] | [Expr::GroupingSet(_)])
        }
        LogicalPlan::Distinct(_) | LogicalPlan::Window(_) | LogicalPlan::Unnest(_) => is_volatile,
        _ => false,
    }
}

/// The operators that the filters at the top of a plan would gain below the next projection.
fn inlined_operators(mut plan: &LogicalPlan) -> Result<usize> {
    let (mut conditions, mut operators) = (Vec::new(), 0);
    while let LogicalPlan::Filter(filter) = plan {
        conditions.push(&filter.predicate);
        plan = &filter.input;
    }
    let LogicalPlan::Projection(projection) = plan else { return Ok(0) };
    for (column, uses) in conditions.into_iter().flat_map(Expr::column_refs_counts) {
        let Some(index) = projection.schema.maybe_index_of_column(column) else { continue };
        projection.expr[index].apply(|part| {
            operators += if matches!(part, Expr::Column(_) | Expr::Alias(_)) { 0 } else { uses };
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(operators)
}

/// Skips a rule for the plans in which it would take too much memory.
#[derive(Debug)]
pub(super) struct SkippedIf {
    pub(super) rule: PhysicalRule,
    pub(super) condition: fn(&Arc<dyn ExecutionPlan>) -> bool,
}

impl PhysicalOptimizerRule for SkippedIf {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if (self.condition)(&plan) { Ok(plan) } else { self.rule.optimize(plan, config) }
    }

    fn name(&self) -> &str {
        self.rule.name()
    }

    fn schema_check(&self) -> bool {
        self.rule.schema_check()
    }
}

pub(super) fn multiplies_filters(plan: &Arc<dyn ExecutionPlan>) -> bool {
    growth(plan) > INLINED_OPERATORS_MAX
}

/// An aggregate with a limit allocates all its groups at once, outside of the memory pool.
pub(super) fn has_large_limit(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let skipped = plan.downcast_ref::<GlobalLimitExec>().map_or(0, GlobalLimitExec::skip);
    plan.fetch().unwrap_or(0).max(skipped) > LIMITED_GROUPS_MAX
        || plan.children().into_iter().any(has_large_limit)
}

/// The most columns of a scan that one column of this plan can stand for.
fn growth(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let own = plan.downcast_ref::<ProjectionExec>().into_iter().flat_map(|it| it.expr());
    let own = own.map(|it| column_uses(&it.expr)).fold(1, usize::max);
    own.saturating_mul(plan.children().into_iter().map(growth).fold(1, usize::max))
}

fn column_uses(expression: &Arc<dyn PhysicalExpr>) -> usize {
    let mut uses = 0;
    let _ = expression.apply(|part| {
        uses += usize::from(part.is::<Column>());
        Ok(TreeNodeRecursion::Continue)
    });
    uses
}
