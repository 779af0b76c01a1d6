//! `IN` with NULL. DataFusion returns false instead of NULL for a subquery, and drops a NULL when it combines two lists.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{InList, InSubquery};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlanBuilder, Operator, exists, lit, when,
};
use std::sync::Arc;

/// A corrected subquery occurs three times, so nested ones grow quickly.
const COPIED_OPERATORS_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConditionPlace {
    /// A filter, or a part of it below `AND`. DataFusion plans a null-aware anti join for `NOT IN` there.
    Conjunct,
    /// A part of a filter below `AND` and `OR`. NULL and false have the same effect there.
    Disjunct,
    Value,
}

/// Corrects the expressions of one plan.
#[derive(Default)]
pub(super) struct NullsInLists {
    copied_operators: usize,
}

impl NullsInLists {
    pub(super) fn correct(
        &mut self,
        expression: Expr,
        place: ConditionPlace,
        schema: &DFSchema,
    ) -> Result<Transformed<Expr>> {
        use ConditionPlace::{Conjunct, Disjunct, Value};
        let inner = match &expression {
            Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => place,
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) if place != Value => Disjunct,
            // The optimizer turns this into `NOT IN`.
            Expr::Not(inner) if place == Conjunct && matches!(**inner, Expr::InSubquery(_)) => {
                Conjunct
            }
            _ => Value,
        };
        expression.map_children(|child| self.correct(child, inner, schema))?.transform_data(
            |expression| match expression {
                Expr::InList(list)
                    if (list.negated || place == Value) && list.list.iter().any(is_null) =>
                {
                    Ok(Transformed::yes(without_null(list)))
                }
                Expr::InSubquery(test) if place == Value || (test.negated && place == Disjunct) => {
                    self.with_null_check(test, schema)
                }
                other => Ok(Transformed::no(other)),
            },
        )
    }

    fn with_null_check(
        &mut self,
        test: InSubquery,
        schema: &DFSchema,
    ) -> Result<Transformed<Expr>> {
        let (value, rows, is_negated) =
            (Expr::clone(&test.expr), Arc::clone(&test.subquery.subquery), test.negated);
        let item = match &rows.schema().columns()[..] {
            [item]
                if rows.schema().field(0).is_nullable()
                    || value.nullable(schema).unwrap_or(true) =>
            {
                Expr::Column(item.clone())
            }
            _ => return Ok(Transformed::no(Expr::InSubquery(test))),
        };
        let mut count = || {
            self.copied_operators += 1;
            match self.copied_operators <= COPIED_OPERATORS_MAX {
                true => Ok(TreeNodeRecursion::Continue),
                false => plan_err!("the query has too many NOT IN (SELECT …); use NOT EXISTS"),
            }
        };
        value.apply(|_| count())?;
        rows.apply_with_subqueries(|_| count())?;
        let has_row = |condition: Expr| -> Result<Expr> {
            Ok(exists(Arc::new(
                LogicalPlanBuilder::from(Arc::clone(&rows))
                    .filter(condition)?
                    .limit(0, Some(1))?
                    .build()?,
            )))
        };
        let is_unknown = has_row(item.is_null())?.or(value.is_null().and(has_row(lit(true))?));
        let is_found = Expr::InSubquery(InSubquery { negated: false, ..test });
        when(is_found, lit(!is_negated))
            .when(is_unknown, unknown())
            .otherwise(lit(is_negated))
            .map(Transformed::yes)
    }
}

fn without_null(mut list: InList) -> Expr {
    list.list.retain(|item| !is_null(item));
    match (list.list.is_empty(), list.negated) {
        (true, _) => unknown(),
        (false, true) => Expr::InList(list).and(unknown()),
        (false, false) => Expr::InList(list).or(unknown()),
    }
}

fn is_null(item: &Expr) -> bool {
    match item {
        Expr::Cast(cast) => is_null(&cast.expr),
        _ => item.as_literal().is_some_and(ScalarValue::is_null),
    }
}

fn unknown() -> Expr {
    lit(ScalarValue::Boolean(None))
}
