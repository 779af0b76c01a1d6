//! Lets `max(_timestamp)` of a log, or of each of its partitions, skip the old records.

use crate::table::LogTable;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, TableScan};
use pyralog_columns::SystemColumn;
use std::sync::Arc;

/// `plan` must be optimized.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_down_with_subqueries(|plan| match &plan {
        LogicalPlan::Aggregate(aggregate)
            if wants_only_latest_time(aggregate)
                && let Some(input) = scan_of_latest(&aggregate.input) =>
        {
            let mut aggregate = aggregate.clone();
            aggregate.input = Arc::new(input);
            Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)))
        }
        _ => Ok(Transformed::no(plan)),
    });
    Ok(rewritten?.data)
}

fn wants_only_latest_time(aggregate: &Aggregate) -> bool {
    let is_column = |expression: &Expr, column: SystemColumn| matches!(expression, Expr::Column(it) if it.name == column.name());
    let is_latest_time = |expression: &Expr| match expression.clone().unalias() {
        Expr::AggregateFunction(call) => {
            call.func.name() == "max"
                && call.params.filter.is_none()
                && call.params.args.iter().all(|it| is_column(it, SystemColumn::Timestamp))
        }
        _ => false,
    };
    !aggregate.aggr_expr.is_empty()
        && aggregate.aggr_expr.iter().all(is_latest_time)
        && aggregate.group_expr.iter().all(|it| is_column(it, SystemColumn::Partition))
}

/// `None` unless the input is a whole scan of a log. It then has only the filters that it applies exactly.
fn scan_of_latest(input: &LogicalPlan) -> Option<LogicalPlan> {
    match input {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
            let table = source_as_provider(&scan.source).ok()?;
            let source =
                provider_as_source(Arc::new(table.downcast_ref::<LogTable>()?.of_latest()));
            Some(LogicalPlan::TableScan(TableScan { source, ..scan.clone() }))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let mut alias = alias.clone();
            alias.input = Arc::new(scan_of_latest(&alias.input)?);
            Some(LogicalPlan::SubqueryAlias(alias))
        }
        _ => None,
    }
}
