//! Subqueries that DataFusion runs only as aggregates: `EXISTS` and `IN` among the result columns, and the
//! look-up of one row for each outer row.

use super::subqueries::{
    has_correlated_subquery, has_subquery, is_correlated, is_plain_scalar_aggregate, skips_rows,
};
use crate::functions::builtin::numbers::ONLY_ROW;
use crate::plan_inputs::{PlanInputs, columns, project};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, plan_err};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::{count, first_value};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{
    Expr, FetchType, LogicalPlan, LogicalPlanBuilder, ident, lit, out_ref_col, scalar_subquery,
};
use std::sync::Arc;

const ITEM: &str = "?item?";
const ROWS: &str = "?rows?";

pub(super) fn correct(
    expression: Expr,
    is_projection: bool,
    inputs: &PlanInputs,
) -> Result<Transformed<Expr>> {
    Ok(Transformed::yes(match expression {
        Expr::Exists(test) if is_projection => has_rows(&test.subquery.subquery, test.negated)?,
        Expr::InSubquery(test) if is_projection && has_correlated_subquery(&test.expr) => {
            return plan_err!(
                "the result of a correlated subquery cannot stand before IN (SELECT …) here; write a join"
            );
        }
        // `membership` has added the tests for NULL.
        Expr::InSubquery(test) if is_projection && has_one_column(&test.subquery.subquery) => {
            let value = test.expr.transform_up(|part| {
                Ok(match &part {
                    Expr::Column(column) => {
                        Transformed::yes(out_ref_col(inputs.type_of(&part), column.clone()))
                    }
                    _ => Transformed::no(part),
                })
            });
            let found = as_items(&test.subquery.subquery)?.filter(ident(ITEM).eq(value?.data))?;
            has_rows(&found.build()?, test.negated)?
        }
        // DataFusion would confuse the two sides if they had the same name.
        Expr::SetComparison(mut test) if has_one_column(&test.subquery.subquery) => {
            test.subquery.subquery = Arc::new(as_items(&test.subquery.subquery)?.build()?);
            Expr::SetComparison(test)
        }
        Expr::ScalarSubquery(ref query) if let Some(plan) = as_aggregate(&query.subquery)? => {
            scalar_subquery(Arc::new(plan))
        }
        other => return Ok(Transformed::no(other)),
    }))
}

fn has_one_column(plan: &LogicalPlan) -> bool {
    plan.schema().fields().len() == 1
}

fn as_items(plan: &LogicalPlan) -> Result<LogicalPlanBuilder> {
    LogicalPlanBuilder::from(plan.clone())
        .project([Expr::from(plan.schema().qualified_field(0)).alias(ITEM)])
}

fn has_rows(mut plan: &LogicalPlan, is_negated: bool) -> Result<Expr> {
    while matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::Sort(_)) || takes_first_row(plan)
    {
        plan = plan.inputs()[0];
    }
    let rows = LogicalPlanBuilder::from(plan.clone());
    let rows = if is_correlated(plan) { rows } else { rows.limit(0, Some(1))? };
    let rows =
        scalar_subquery(Arc::new(aggregate(rows, vec![count(lit(1)).alias(ROWS)], ident(ROWS))?));
    Ok(if is_negated { rows.eq(lit(0_i64)) } else { rows.gt(lit(0_i64)) })
}

fn takes_first_row(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Limit(limit) if !skips_rows(limit) && matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(1)))))
}

/// `None` unless the subquery chooses a row of a table by the outer row.
fn as_aggregate(subquery: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let is_limited = takes_first_row(subquery);
    let mut plan = if is_limited { subquery.inputs()[0] } else { subquery };
    if !has_one_column(plan) || !is_correlated(plan) || is_plain_scalar_aggregate(plan) {
        return Ok(None);
    }
    let (mut value, mut order) = (Expr::from(plan.schema().qualified_field(0)), Vec::<Sort>::new());
    // The planner removes the columns that only `ORDER BY` needs.
    if let LogicalPlan::Projection(projection) = plan
        && matches!(*projection.input, LogicalPlan::Sort(_))
    {
        (value, plan) = (projection.expr[0].clone().unalias(), &projection.input);
    }
    if let LogicalPlan::Sort(sort) = plan {
        (order, plan) = (sort.expr.clone(), &sort.input);
    }
    let aggregates = vec![first_value(value, order).alias(ITEM), count(lit(1)).alias(ROWS)];
    let result = if is_limited { ident(ITEM) } else { ONLY_ROW.call([ident(ITEM), ident(ROWS)]) };
    aggregate(plan.clone().into(), aggregates, result).map(Some)
}

fn aggregate(rows: LogicalPlanBuilder, aggregates: Vec<Expr>, result: Expr) -> Result<LogicalPlan> {
    rows.aggregate(Vec::<Expr>::new(), aggregates)?.project([result])?.build()
}

/// DataFusion refuses a subquery in `ORDER BY` that uses the outer row. So such a key becomes a column.
pub(super) fn project_sort_keys(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Sort(sort) = &plan else { return Ok(Transformed::no(plan)) };
    let LogicalPlan::Projection(select) = &*sort.input else { return Ok(Transformed::no(plan)) };
    let (mut values, mut keys) = (select.expr.clone(), sort.expr.clone());
    let is_kept = |column: &Column| select.expr.iter().any(|it| it.try_as_col() == Some(column));
    for key in keys
        .iter_mut()
        .filter(|key| has_subquery(&key.expr) && key.expr.column_refs().into_iter().all(is_kept))
    {
        let name = format!("?sort key {}?", values.len());
        values.push(std::mem::replace(&mut key.expr, ident(&name)).alias(name));
    }
    if values.len() == select.expr.len() {
        return Ok(Transformed::no(plan));
    }
    let sorted =
        LogicalPlanBuilder::from(project(LogicalPlan::clone(&select.input), values)?).sort(keys)?;
    project(sorted.build()?, columns(plan.schema())).map(Transformed::yes)
}
