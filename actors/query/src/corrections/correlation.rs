//! Gives each subquery that uses the outer row a form of which DataFusion makes a correct join.
//!
//! DataFusion moves the conditions on the outer row to the top of a subquery, also past operators whose results
//! depend on them. So `lifting` moves them first, or refuses the query. An aggregate without `GROUP BY` keeps them
//! right below it, because only DataFusion's join supplies its row for an empty input.

mod lifting;

use super::subqueries::{is_correlated, is_plain_scalar_aggregate, skips_rows};
use crate::functions::Opaque;
use crate::plan_inputs::{change_expressions, columns};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, ScalarUDF};
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{AnalyzerRule, OptimizerContext, OptimizerRule};
use lifting::{ConditionLifting, RowUse};
use std::sync::Arc;

/// It runs last, so that both sides of each comparison have their final form.
#[derive(Debug)]
pub(crate) struct PrepareCorrelations;

impl AnalyzerRule for PrepareCorrelations {
    fn name(&self) -> &str {
        "pyralog_correlations"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let lifting = &mut ConditionLifting::default();
        let prepared = plan.transform_up_with_subqueries(|mut plan| {
            if let LogicalPlan::Join(join) = &mut plan {
                join.right = Arc::new(in_lateral(LogicalPlan::clone(&join.right), lifting)?.data);
            }
            let plan = plan
                .map_expressions(|whole| whole.transform_up(|part| in_expression(part, lifting)));
            Ok(Transformed::yes(plan?.data))
        });
        Ok(prepared?.data)
    }
}

fn in_lateral(
    plan: LogicalPlan,
    lifting: &mut ConditionLifting,
) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Subquery(_) => {
            let lateral =
                plan.map_children(|rows| prepare(simplified(rows)?, RowUse::Values, lifting))?;
            let rows = lateral.data.inputs()[0].clone();
            // DataFusion cannot run a lateral subquery that has lost its conditions.
            Ok(if is_correlated(&rows) { lateral } else { Transformed::yes(rows) })
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Projection(_) => {
            plan.map_children(|input| in_lateral(input, lifting))
        }
        _ => Ok(Transformed::no(plan)),
    }
}

fn in_expression(mut part: Expr, lifting: &mut ConditionLifting) -> Result<Transformed<Expr>> {
    let (query, usage) = match &mut part {
        Expr::Exists(test) => (&mut test.subquery, RowUse::Existence),
        Expr::InSubquery(test) => (&mut test.subquery, RowUse::Membership),
        Expr::SetComparison(test) => (&mut test.subquery, RowUse::Membership),
        Expr::ScalarSubquery(query) => (query, RowUse::Values),
        _ => return Ok(Transformed::no(part)),
    };
    query.subquery =
        Arc::new(prepare(simplified(LogicalPlan::clone(&query.subquery))?, usage, lifting)?.data);
    Ok(Transformed::yes(part))
}

/// A condition such as `NULL IS NOT NULL OR key = outer.key` becomes an equality.
fn simplified(plan: LogicalPlan) -> Result<LogicalPlan> {
    let context = OptimizerContext::new().without_query_execution_start_time();
    let simple = plan.transform_up(|node| match node {
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Limit(_)
            if is_correlated(&node) =>
        {
            SimplifyExpressions::new().rewrite(node, &context)
        }
        _ => Ok(Transformed::no(node)),
    });
    Ok(simple?.data)
}

fn prepare(
    plan: LogicalPlan,
    usage: RowUse,
    lifting: &mut ConditionLifting,
) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        _ if !is_correlated(&plan) => Ok(Transformed::no(plan)),
        _ if usage == RowUse::Values && is_plain_scalar_aggregate(&plan) => {
            without_constants(plan)?
                .map_children(|aggregate| prepare_scalar_aggregate(aggregate, lifting))
        }
        LogicalPlan::Projection(_) => plan.map_children(|input| prepare(input, usage, lifting)),
        LogicalPlan::Distinct(Distinct::All(input)) if usage != RowUse::Values => {
            prepare(LogicalPlan::clone(input), usage, lifting)
        }
        LogicalPlan::Limit(limit) if usage == RowUse::Existence && !skips_rows(limit) => {
            plan.map_children(|input| prepare(input, usage, lifting))
        }
        LogicalPlan::Filter(filter) if usage != RowUse::Values && !is_correlated(&filter.input) => {
            Ok(Transformed::no(plan))
        }
        _ => lifting.lift(&plan, usage)?.into_plan().map(Transformed::yes),
    }
}

/// For an empty input, DataFusion gives NULL for each result that uses no aggregate after simplification.
fn without_constants(projection: LogicalPlan) -> Result<LogicalPlan> {
    let changed = change_expressions(projection, |value, inputs| {
        if value.clone().unalias_nested().data.try_as_col().is_some() {
            return Ok(Transformed::no(value));
        }
        let arguments = [value.unalias()].into_iter().chain(columns(&inputs.schema).take(1));
        Ok(Transformed::yes(ScalarUDF::from(Opaque::new()).call(arguments.collect())))
    });
    Ok(changed?.data)
}

fn prepare_scalar_aggregate(
    plan: LogicalPlan,
    lifting: &mut ConditionLifting,
) -> Result<Transformed<LogicalPlan>> {
    plan.map_children(|input| {
        let lifted = lifting.lift(&input, RowUse::Values)?;
        lifted.check_groups(&[], "an aggregate, or be a value instead of a condition")?;
        lifted.into_plan().map(Transformed::yes)
    })
}
