//! The rules for physical plans. Two of DataFusion's rules change the meaning of some queries, so
//! they are wrapped.
//!
//! `EnsureRequirements` moves the sort around a subquery with `OFFSET` into the subquery, so that
//! other rows are skipped. It also removes the sort of a subquery if the query around it does not
//! use the columns. [`LimitFence`] applies the rule to the parts of a plan between limits. So the
//! rule never sees both sides of a limit, and each part keeps its order.
//!
//! `ProjectionPushdown` ignores that a `FilterExec` can also select columns. When it moves a
//! projection below such a filter, the column indexes are wrong. [`SplitFilterProjections`] gives
//! the rule a plan in which filters return all columns, with a separate projection above them.

use super::bounded_rules::{SkippedIf, has_large_limit, multiplies_filters};
use super::derived_properties::HideProperties;
use datafusion::common::Statistics;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::statistics::StatisticsContext;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use std::fmt;
use std::sync::Arc;

pub(super) type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Moves and removes sorts.
const SORT_RULE: &str = "EnsureRequirements";
/// Moves projections towards the scan.
const PROJECTION_RULE: &str = "ProjectionPushdown";

/// All rules in DataFusion's order.
pub(super) fn physical_rules() -> Vec<PhysicalRule> {
    let guarded = |rule: PhysicalRule| -> PhysicalRule {
        match rule.name() {
            SORT_RULE => Arc::new(LimitFence(rule)),
            PROJECTION_RULE => Arc::new(SplitFilterProjections(rule)),
            name if name.starts_with("FilterPushdown") => {
                Arc::new(SkippedIf { rule, condition: multiplies_filters })
            }
            "LimitAggregation" | "LimitedDistinctAggregation" => {
                Arc::new(SkippedIf { rule, condition: has_large_limit })
            }
            _ => rule,
        }
    };
    let first: PhysicalRule = Arc::new(HideProperties);
    [first].into_iter().chain(PhysicalOptimizer::new().rules.into_iter().map(guarded)).collect()
}

/// Applies a rule to each part of a plan between limits.
#[derive(Debug)]
pub(super) struct LimitFence(pub(super) PhysicalRule);

impl PhysicalOptimizerRule for LimitFence {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let parts = plan.transform_up(|node| {
            if !node.is::<GlobalLimitExec>() && !node.is::<LocalLimitExec>() {
                return Ok(Transformed::no(node));
            }
            let part = OutputRequirements::new_add_mode().optimize(node, config)?;
            let part = self.0.optimize(part, config)?;
            let part = OutputRequirements::new_remove_mode().optimize(part, config)?;
            Ok(Transformed::yes(Arc::new(FencedExec(part)) as Arc<dyn ExecutionPlan>))
        })?;
        let joined = self.0.optimize(parts.data, config)?.transform_down(|node| {
            let part = node.downcast_ref::<FencedExec>().map(|fenced| Arc::clone(&fenced.0));
            Ok(part.map_or_else(|| Transformed::no(node), Transformed::yes))
        })?;
        Ok(joined.data)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Hides a limit and the plan below it. The rule sees a leaf, as if it were a table.
#[derive(Debug)]
struct FencedExec(Arc<dyn ExecutionPlan>);

impl ExecutionPlan for FencedExec {
    fn name(&self) -> &'static str {
        "FencedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.0.execute(partition, context)
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        arguments: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        StatisticsContext::new().compute(self.0.as_ref(), arguments)
    }
}

impl DisplayAs for FencedExec {
    fn fmt_as(&self, form: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_as(form, f)
    }
}

/// Applies a rule to a plan whose filters do not select columns.
#[derive(Debug)]
pub(super) struct SplitFilterProjections(pub(super) PhysicalRule);

impl PhysicalOptimizerRule for SplitFilterProjections {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let plain = plan.transform_up(|node| match node.downcast_ref::<FilterExec>() {
            Some(filter) => {
                Ok(split(filter)?.map_or_else(|| Transformed::no(node), Transformed::yes))
            }
            None => Ok(Transformed::no(node)),
        })?;
        self.0.optimize(plain.data, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Splits a filter into a filter and a projection. `None` if it does not select columns.
fn split(filter: &FilterExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(columns) = filter.projection() else { return Ok(None) };
    let plain = FilterExecBuilder::from(filter).apply_projection(None)?.build()?;
    let schema = plain.schema();
    let column = |&index: &usize| {
        let name = schema.field(index).name();
        ProjectionExpr { expr: Arc::new(Column::new(name, index)), alias: name.clone() }
    };
    let columns: Vec<_> = columns.iter().map(column).collect();
    Ok(Some(Arc::new(ProjectionExec::try_new(columns, Arc::new(plain))?)))
}
