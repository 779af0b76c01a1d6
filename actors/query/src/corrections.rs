//! Replaces forms for which DataFusion returns other rows than standard SQL, before it optimizes the plan.

mod membership;
mod set_operations;
mod times;

pub(crate) use times::DateArithmetic;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use membership::{ConditionPlace, NullsInLists};

/// The columns of the plan keep their names and types.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut nulls = NullsInLists::default();
    let corrected = plan.transform_up_with_subqueries(|plan| {
        if let LogicalPlan::Join(join) = &plan
            && set_operations::is_multiset_operation(join)
        {
            return set_operations::with_row_numbers(join).map(Transformed::yes);
        }
        let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
        let place = if matches!(plan, LogicalPlan::Filter(_)) {
            ConditionPlace::Conjunct
        } else {
            ConditionPlace::Value
        };
        plan.map_expressions(|expression| {
            let name = names.save(&expression);
            let corrected = expression.transform_up(|part| times::correct(part, &schema))?;
            let corrected =
                corrected.transform_data(|whole| nulls.correct(whole, place, &schema))?;
            Ok(corrected.update_data(|expression| name.restore(expression)))
        })
    });
    Ok(corrected?.data)
}
