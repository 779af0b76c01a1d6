//! `EXCEPT ALL` and `INTERSECT ALL`. DataFusion plans them as joins that ignore how often a row occurs.

use crate::plan_inputs::is_set_operation;
use datafusion::common::Column;
use datafusion::error::Result;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, Join, LogicalPlan, LogicalPlanBuilder,
};

pub(super) fn is_multiset_operation(join: &Join) -> bool {
    is_set_operation(join) && !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)))
}

/// Numbers the equal rows of each side, so that each one matches at most one row of the other side.
pub(super) fn with_row_numbers(join: &Join) -> Result<LogicalPlan> {
    let columns = |side: &LogicalPlan| {
        side.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>()
    };
    let numbered = |side: &LogicalPlan, name: &str| {
        let number = row_number().partition_by(columns(side)).build()?.alias(name);
        LogicalPlanBuilder::from(side.clone()).window([number])?.build()
    };
    let (left, right) =
        (numbered(&join.left, "?left occurrence?")?, numbered(&join.right, "?right occurrence?")?);
    let keys: (Vec<Column>, Vec<Column>) = (left.schema().columns(), right.schema().columns());
    LogicalPlanBuilder::from(left)
        .join_detailed(right, join.join_type, keys, None, join.null_equality)?
        .project(columns(&join.left))?
        .build()
}
