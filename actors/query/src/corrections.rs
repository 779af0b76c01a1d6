//! Replaces forms for which DataFusion returns other rows than standard SQL, before it optimizes the plan.
//!
//! `tests/query/stock.rs` runs statements with and without corrections, and fails if both give the right rows.

mod coerced;
pub(crate) mod common_types;
mod comparisons;
mod copies;
mod correlation;
mod decimals;
mod division;
mod interval_order;
mod json_values;
mod laterals;
mod membership;
mod precedence;
mod set_operations;
mod subqueries;
mod subquery_order;
mod times;
pub(crate) mod unnested_keys;
mod value_subqueries;

pub(crate) use coerced::CoercedCorrections;
pub(crate) use comparisons::fields as row_fields;
pub(crate) use correlation::PrepareCorrelations;
pub(crate) use decimals::{CHOICES, ComparedDecimals, DOUBLE_SCALE, fits_double_scale};
pub(crate) use division::{find_fraction_function, is_whole};
pub(crate) use json_values::is_json;
pub(crate) use precedence::correct_precedence;
pub(crate) use times::DateArithmetic;

use crate::plan_inputs::{PlanInputs, change_named_expressions, traversal};
use crate::scopes::check_natural;
use copies::CopyBudget;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use membership::ConditionPlace;

/// The columns of the plan keep their names and types.
pub(crate) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut copies = CopyBudget::default();
    let plan = plan.transform_up_with_subqueries(|plan| {
        laterals::inline(plan)?
            .transform_data(|plan| laterals::inline_scalar_aggregate(plan, &mut copies))?
            .transform_data(value_subqueries::project_sort_keys)
    });
    let plan = subquery_order::apply(unnested_keys::hide(plan?.data)?.data)?;
    traversal::upwards(plan, |plan, inputs| {
        let place = match &plan {
            LogicalPlan::Join(join) if set_operations::is_multiset_operation(join) => {
                return set_operations::with_row_numbers(join).map(Transformed::yes);
            }
            LogicalPlan::Join(join) => check_natural(join).map(|()| ConditionPlace::Value)?,
            LogicalPlan::Filter(_) => ConditionPlace::Conjunct,
            _ => ConditionPlace::Value,
        };
        let is_projection = matches!(plan, LogicalPlan::Projection(_));
        change_named_expressions(plan, |expression| {
            correct(expression, place, inputs, &mut copies)?.transform_data(|whole| {
                whole.transform_up(|part| value_subqueries::correct(part, is_projection, inputs))
            })
        })
    })
}

fn correct(
    expression: Expr,
    place: ConditionPlace,
    inputs: &PlanInputs,
    copies: &mut CopyBudget,
) -> Result<Transformed<Expr>> {
    let schema = &inputs.schema;
    let expanded = expression.transform_up(|part| {
        comparisons::keep_lossy_cast(part, schema)
            .transform_data(|part| json_values::correct(part, inputs))?
            .transform_data(|part| comparisons::expand_row_tests(part, copies))?
            .transform_data(|part| comparisons::expand_rows(part, copies))?
            .transform_data(|part| times::split_far_range(part, copies))?
            .transform_data(|part| times::correct_instants(part, inputs))?
            .transform_data(|part| subqueries::correct(part, schema, copies))
    });
    expanded?
        .transform_data(|whole| {
            whole.transform_up(|part| Ok(comparisons::convert_operands(part, inputs)))
        })?
        .transform_data(|whole| whole.transform_up(|part| times::correct(part, schema)))?
        .transform_data(|whole| whole.transform_up(|part| decimals::correct(part, schema)))?
        .transform_data(|whole| division::correct(whole, inputs))?
        .transform_data(|whole| membership::correct(whole, place, schema, copies))
}
