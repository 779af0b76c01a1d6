//! The limits that need the types and constants of a plan.

use crate::functions::check_width;
use crate::plan_inputs::PlanInputs;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};

/// DataFusion's checks visit a subquery twice for each level above it. This allows about 14 levels.
const VISITS_MAX: u64 = 250_000;
/// Each group allocates all of its centroids at once.
const CENTROIDS_MAX: f64 = 10_000.0;
const TYPE_BUILDERS: [&str; 6] =
    ["arrays_zip", "arrow_cast", "arrow_try_cast", "map", "named_struct", "struct"];

/// Runs before the analyzer.
pub(crate) fn check_plan(plan: &LogicalPlan) -> Result<()> {
    if visits(plan)? > VISITS_MAX {
        return plan_err!(
            "the query is too large to plan: it nests too many subqueries; write some as joins"
        );
    }
    check_parts(plan, |part, node| match part {
        Expr::ScalarFunction(call) if TYPE_BUILDERS.contains(&call.name()) => {
            check_width(&part.get_type(&PlanInputs::of(node).schema)?)
        }
        _ => Ok(()),
    })
}

/// Runs when the constants are computed.
pub(crate) fn check_optimized(plan: &LogicalPlan) -> Result<()> {
    check_parts(plan, |part, _| {
        let (function, arguments) = match part {
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
            _ => return Ok(()),
        };
        let (("approx_percentile_cont", [_, _, count])
        | ("approx_percentile_cont_with_weight", [_, _, _, count])) = (function, &arguments[..])
        else {
            return Ok(());
        };
        match count.clone().unalias().as_literal().map(|it| it.cast_to(&DataType::Float64)) {
            Some(Ok(ScalarValue::Float64(Some(..=CENTROIDS_MAX)))) => Ok(()),
            _ => plan_err!(
                "{function} takes at most {CENTROIDS_MAX} centroids; percentile_cont is exact"
            ),
        }
    })
}

fn visits(plan: &LogicalPlan) -> Result<u64> {
    let mut all = 0_u64;
    plan.apply(|node| {
        all = all.saturating_add(1);
        node.apply_subqueries(|query| {
            all = all.saturating_add(visits(query)?.saturating_mul(2));
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(all)
}

fn check_parts(plan: &LogicalPlan, check: fn(&Expr, &LogicalPlan) -> Result<()>) -> Result<()> {
    let checked = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|whole| {
            whole.apply(|part| check(part, node).map(|()| TreeNodeRecursion::Continue))
        })
    });
    checked.map(drop)
}
