//! Subqueries that aggregate the rows which the outer row chooses.

use super::copies::CopyBudget;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::SetQuantifier;
use datafusion::logical_expr::{
    Distinct, Expr, FetchType, Limit, LogicalPlan, LogicalPlanBuilder, Operator, SkipType,
    Subquery, binary_expr, lit, scalar_subquery, when,
};
use std::sync::Arc;

pub(super) fn subquery_of(expression: &Expr) -> Option<&Subquery> {
    match expression {
        Expr::Exists(test) => Some(&test.subquery),
        Expr::InSubquery(test) => Some(&test.subquery),
        Expr::SetComparison(test) => Some(&test.subquery),
        Expr::ScalarSubquery(subquery) => Some(subquery),
        _ => None,
    }
}

pub(super) fn has_subquery(expression: &Expr) -> bool {
    expression.exists(|part| Ok(subquery_of(part).is_some())).unwrap_or(true)
}

pub(super) fn has_correlated_subquery(value: &Expr) -> bool {
    value
        .exists(|it| Ok(subquery_of(it).is_some_and(|it| is_correlated(&it.subquery))))
        .unwrap_or(true)
}

/// An aggregate without `GROUP BY` has a row even if its input has none. DataFusion knows that only in scalar
/// subqueries, so `IN` and `EXISTS` use those.
pub(super) fn correct(
    expression: Expr,
    outer: &DFSchema,
    copies: &mut CopyBudget,
) -> Result<Transformed<Expr>> {
    let (subquery, value, is_negated) = match &expression {
        Expr::ScalarSubquery(query) if query.subquery.schema().fields().len() == 1 => {
            return Ok(match computed_scalar_aggregate(&query.subquery, outer, copies)? {
                Some(mut row) => Transformed::yes(when(row.exists, row.columns.remove(0)).end()?),
                None => Transformed::no(expression),
            });
        }
        Expr::Exists(test) => (&test.subquery.subquery, None, test.negated),
        Expr::InSubquery(test) => {
            (&test.subquery.subquery, Some((&test.expr, Operator::Eq)), test.negated)
        }
        // `a < ALL (…)` is `NOT a >= ANY (…)`.
        Expr::SetComparison(test) if let Some(opposite) = test.op.negate() => {
            let is_all = test.quantifier == SetQuantifier::All;
            (
                &test.subquery.subquery,
                Some((&test.expr, if is_all { opposite } else { test.op })),
                is_all,
            )
        }
        _ => return Ok(Transformed::no(expression)),
    };
    if !is_correlated(subquery) {
        return Ok(Transformed::no(expression));
    }
    let Some(row) = (RowBuilder { outer, copies }).build(subquery)? else {
        return Ok(Transformed::no(expression));
    };
    let test = match (value, &row.columns[..]) {
        (None, _) => row.exists,
        (Some((value, operator)), [item]) => {
            row.exists.and(binary_expr(Expr::clone(value), operator, item.clone()))
        }
        _ => return Ok(Transformed::no(expression)),
    };
    Ok(Transformed::yes(if is_negated { !test } else { test }))
}

/// A lateral subquery within the plan has its own outer row.
pub(super) fn is_correlated(plan: &LogicalPlan) -> bool {
    !matches!(plan, LogicalPlan::Subquery(_))
        && (plan.contains_outer_reference() || plan.inputs().into_iter().any(is_correlated))
}

pub(super) fn skips_rows(limit: &Limit) -> bool {
    !matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)))
}

/// The only row of a subquery, as expressions of the outer query.
pub(super) struct AggregateRow {
    pub(super) columns: Vec<Expr>,
    pub(super) exists: Expr,
}

/// `None` unless the plan has more above its aggregate than DataFusion can handle: one projection without the outer row.
pub(super) fn computed_scalar_aggregate(
    plan: &LogicalPlan,
    outer: &DFSchema,
    copies: &mut CopyBudget,
) -> Result<Option<AggregateRow>> {
    if is_plain_scalar_aggregate(plan) {
        Ok(None)
    } else {
        RowBuilder { outer, copies }.build(plan)
    }
}

pub(super) fn is_plain_scalar_aggregate(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Projection(projection) = plan else { return false };
    matches!(&*projection.input, LogicalPlan::Aggregate(it) if it.group_expr.is_empty())
        && !plan.contains_outer_reference()
}

struct RowBuilder<'a> {
    outer: &'a DFSchema,
    copies: &'a mut CopyBudget,
}

impl RowBuilder<'_> {
    /// `None` unless the rows of the plan come from one correlated aggregate without `GROUP BY`.
    fn build(&mut self, plan: &LogicalPlan) -> Result<Option<AggregateRow>> {
        let [input] = plan.inputs()[..] else { return Ok(None) };
        if matches!(plan, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty())
            && is_correlated(input)
        {
            let select = |column| {
                let value =
                    LogicalPlanBuilder::from(plan.clone()).project([Expr::Column(column)])?;
                Ok(scalar_subquery(Arc::new(value.build()?)))
            };
            let columns = plan.schema().columns().into_iter().map(select).collect::<Result<_>>()?;
            return Ok(Some(AggregateRow { columns, exists: lit(true) }));
        }
        let Some(mut row) = self.build(input)? else { return Ok(None) };
        let mut inline = |expression| self.inline(expression, input.schema(), &row.columns);
        match plan {
            LogicalPlan::Projection(projection) => {
                row.columns = projection.expr.iter().map(inline).collect::<Result<_>>()?;
            }
            LogicalPlan::Filter(filter) => {
                row.exists = row.exists.and(inline(&filter.predicate)?.is_true())
            }
            LogicalPlan::Limit(limit)
                if !skips_rows(limit)
                    && matches!(limit.get_fetch_type()?, FetchType::Literal(None | Some(1..))) => {}
            LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Distinct(Distinct::All(_)) => {}
            _ => return Ok(None),
        }
        Ok(Some(row))
    }

    /// Replaces the columns of `input` by their `values`.
    fn inline(&mut self, expression: &Expr, input: &DFSchema, values: &[Expr]) -> Result<Expr> {
        let inlined = expression.clone().transform_up(|part| {
            Ok(Transformed::yes(match part {
                Expr::Column(column) => {
                    self.copies.copy(&values[input.index_of_column(&column)?])?
                }
                Expr::OuterReferenceColumn(_, column) if self.outer.has_column(&column) => {
                    Expr::Column(column)
                }
                other => other.unalias(),
            }))
        });
        Ok(inlined?.data)
    }
}
