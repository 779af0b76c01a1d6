//! `FROM t, unnest(t.list)` and `FROM t, LATERAL (SELECT t.a + 1)`, which DataFusion cannot run. The right side
//! reads no table, so its operators can be applied to the rows of the left side. The same holds for the
//! operators above an aggregate without `GROUP BY`.

use super::copies::CopyBudget;
use super::subqueries::{computed_scalar_aggregate, has_subquery, is_correlated};
use crate::plan_inputs::{columns, project};
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident, lit, when};

pub(super) fn inline(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Join(join) = &plan else { return Ok(Transformed::no(plan)) };
    if join.join_type != JoinType::Inner || !join.on.is_empty() || !reads_no_table(&join.right) {
        return Ok(Transformed::no(plan));
    }
    let mut rows = apply_to(&join.right, &join.left)?;
    if let Some(condition) = &join.filter {
        rows = rows.filter(condition.clone())?;
    }
    rows.build().map(Transformed::yes)
}

pub(super) fn inline_scalar_aggregate(
    plan: LogicalPlan,
    copies: &mut CopyBudget,
) -> Result<Transformed<LogicalPlan>> {
    const HAS_ROW: &str = "?has row?";
    let LogicalPlan::Join(join) = &plan else { return Ok(Transformed::no(plan)) };
    let (left, right) = (join.left.schema(), join.right.schema());
    let table = if let LogicalPlan::SubqueryAlias(alias) = &*join.right {
        &alias.input
    } else {
        &join.right
    };
    let row = match (&**table, join.join_type) {
        (LogicalPlan::Subquery(lateral), JoinType::Inner | JoinType::Left)
            if join.on.is_empty() =>
        {
            computed_scalar_aggregate(&lateral.subquery, left, copies)?
        }
        _ => None,
    };
    let Some(row) = row else { return Ok(Transformed::no(plan)) };
    let after_left = |values: Vec<Expr>| {
        let named = values.into_iter().zip(right.iter());
        columns(left).chain(
            named.map(|(it, (table, field))| it.alias_qualified(table.cloned(), field.name())),
        )
    };
    let rows = project(
        LogicalPlan::clone(&join.left),
        after_left(row.columns).chain([row.exists.alias(HAS_ROW)]),
    )?;
    let matches = ident(HAS_ROW).and(join.filter.clone().unwrap_or_else(|| lit(true)));
    Ok(Transformed::yes(if join.join_type == JoinType::Inner {
        project(LogicalPlanBuilder::from(rows).filter(matches)?.build()?, columns(&join.schema))?
    } else {
        let values = columns(right).map(|it| when(copies.copy(&matches)?, it).end());
        project(rows, after_left(values.collect::<Result<_>>()?))?
    }))
}

fn reads_no_table(mut plan: &LogicalPlan) -> bool {
    let mut is_lateral = false;
    loop {
        plan = match plan {
            LogicalPlan::EmptyRelation(empty) => return is_lateral && empty.produce_one_row,
            LogicalPlan::Subquery(lateral) => {
                is_lateral |= is_correlated(&lateral.subquery);
                &lateral.subquery
            }
            LogicalPlan::Projection(projection) if !projection.expr.iter().any(has_subquery) => {
                &projection.input
            }
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Unnest(unnest) => &unnest.input,
            _ => return false,
        };
    }
}

/// The result has the columns of `left`, and then those of `operator`.
fn apply_to(operator: &LogicalPlan, left: &LogicalPlan) -> Result<LogicalPlanBuilder> {
    let (input, values) = match operator {
        LogicalPlan::Subquery(lateral) => return apply_to(&lateral.subquery, left),
        LogicalPlan::Unnest(unnest) => {
            let (columns, options) = (unnest.exec_columns.clone(), unnest.options.clone());
            return apply_to(&unnest.input, left)?.unnest_columns_with_options(columns, options);
        }
        LogicalPlan::Projection(projection) => (&projection.input, projection.expr.clone()),
        LogicalPlan::SubqueryAlias(alias) => {
            (&alias.input, alias.input.schema().iter().map(Expr::from).collect())
        }
        _ => return Ok(left.clone().into()),
    };
    let mut columns: Vec<_> = left.schema().iter().map(Expr::from).collect();
    for (value, (table, field)) in values.into_iter().zip(operator.schema().iter()) {
        let value = value.unalias().transform_up(|part| {
            Ok(match part {
                Expr::OuterReferenceColumn(_, column) if left.schema().has_column(&column) => {
                    Transformed::yes(Expr::Column(column))
                }
                other => Transformed::no(other),
            })
        });
        columns.push(value?.data.alias_qualified(table.cloned(), field.name()));
    }
    apply_to(input, left)?.project(columns)
}
