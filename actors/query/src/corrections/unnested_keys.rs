//! DataFusion takes the keys of groups for unique even after `unnest`. It then drops `DISTINCT` and sort keys, and
//! changes groups and window frames. So the input of such an `unnest` hides its keys.

use crate::functions::opaque;
use crate::plan_inputs::project;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

pub(crate) fn hide(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let hidden = plan.map_subqueries(hide)?.transform_data(|plan| plan.map_children(hide))?;
    let hidden = hidden.transform_data(|plan| match &plan {
        LogicalPlan::Unnest(unnest) if may_have_keys(&unnest.input) => plan.map_children(|input| {
            let values = input.schema().iter().map(|(table, field)| {
                opaque(Expr::from((table, field))).alias_qualified(table.cloned(), field.name())
            });
            project(input.clone(), values).map(Transformed::yes)
        }),
        _ => Ok(Transformed::no(plan)),
    })?;
    if hidden.transformed { hidden.map_data(LogicalPlan::recompute_schema) } else { Ok(hidden) }
}

fn may_have_keys(plan: &LogicalPlan) -> bool {
    let is_hidden = |value: &Expr| matches!(value, Expr::Alias(it) if matches!(&*it.expr, Expr::ScalarFunction(call) if call.name() == "opaque"));
    match plan {
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Window(_) => true,
        LogicalPlan::Projection(projection) if projection.expr.iter().all(is_hidden) => false,
        _ => plan.inputs().into_iter().any(may_have_keys),
    }
}
