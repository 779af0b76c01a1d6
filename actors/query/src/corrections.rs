//! Replaces forms for which DataFusion returns other rows than standard SQL, before it optimizes the plan.

mod comparisons;
mod copies;
mod correlation_keys;
mod decimals;
mod membership;
mod set_operations;
mod subqueries;
mod times;

pub(crate) use times::DateArithmetic;

use copies::CopyBudget;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use membership::ConditionPlace;

/// The columns of the plan keep their names and types.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut copies = CopyBudget::default();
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
        let mut correct_named = |expression| {
            let name = names.save(&expression);
            Ok(correct(expression, place, &schema, &mut copies)?
                .update_data(|corrected| name.restore(corrected)))
        };
        plan.map_expressions(|expression| match expression {
            Expr::GroupingSet(_) => expression.map_children(&mut correct_named),
            // Its arguments must stay equal to the items of the grouping set.
            Expr::AggregateFunction(ref call) if call.func.name() == "grouping" => {
                expression.map_children(&mut correct_named)
            }
            _ => correct_named(expression),
        })?
        .transform_data(correlation_keys::project)
    });
    Ok(corrected?.data)
}

fn correct(
    expression: Expr,
    place: ConditionPlace,
    schema: &DFSchema,
    copies: &mut CopyBudget,
) -> Result<Transformed<Expr>> {
    let expanded = expression.transform_up(|part| {
        comparisons::keep_lossy_cast(part, schema)
            .transform_data(|part| comparisons::expand_rows(part, copies))?
            .transform_data(|part| times::split_far_range(part, copies))?
            .transform_data(|part| subqueries::correct(part, schema, copies))
    });
    expanded?
        .transform_data(|whole| whole.transform_up(|part| times::correct(part, schema)))?
        .transform_data(|whole| whole.transform_up(|part| decimals::correct(part, schema)))?
        .transform_data(|whole| membership::correct(whole, place, schema, copies))
}
