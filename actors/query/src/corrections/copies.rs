//! Limits how much the corrections copy. Nested copies grow exponentially.

use datafusion::common::plan_err;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

const COPIED_OPERATORS_MAX: usize = 1_000;

/// The operators that were copied for one query.
#[derive(Default)]
pub(super) struct CopyBudget(usize);

impl CopyBudget {
    pub(super) fn copy(&mut self, expression: &Expr) -> Result<Expr> {
        expression.apply(|part| {
            if let Some(subquery) = super::subqueries::subquery_of(part) {
                self.count_plan(&subquery.subquery)?;
            }
            self.count()
        })?;
        Ok(expression.clone())
    }

    pub(super) fn count_plan(&mut self, plan: &LogicalPlan) -> Result<()> {
        plan.apply_with_subqueries(|_| self.count()).map(drop)
    }

    fn count(&mut self) -> Result<TreeNodeRecursion> {
        self.0 += 1;
        match self.0 <= COPIED_OPERATORS_MAX {
            true => Ok(TreeNodeRecursion::Continue),
            false => plan_err!(
                "the query nests too many subqueries or comparisons; write NOT IN (SELECT …) as NOT EXISTS"
            ),
        }
    }
}
