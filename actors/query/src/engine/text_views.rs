//! Makes filters, aggregates and top rows over column files faster. The types of their results stay.
//!
//! Arrow's views hold a short text in place, so it is neither copied from the dictionary of the file nor compared
//! byte by byte. But a view keeps a whole page in memory. So only operators that reduce the rows get views.

use crate::functions::ALL_TRUE;
use crate::scan::GroupFilter;
use crate::table::LogTable;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, Projection, TableScan, binary_expr,
    cast, lit,
};
use pyralog_columns::with_text_views;
use std::sync::Arc;

/// The rows of a sort must fit into one batch. DataFusion would cast several batches in parallel, and lose their order.
const TOP_ROWS_MAX: usize = 4_096;

/// `plan` must be optimized.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_down(|plan| {
        if !reduces_rows(&plan) {
            return Ok(Transformed::no(plan));
        }
        Ok(match with_views(&plan)? {
            Some(faster) => {
                Transformed::new(with_types(faster, plan.schema())?, true, TreeNodeRecursion::Jump)
            }
            None => Transformed::no(plan),
        })
    });
    Ok(rewritten?.data)
}

fn reduces_rows(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => {
            !matches!(aggregate.group_expr[..], [Expr::GroupingSet(_), ..])
        }
        LogicalPlan::Sort(sort) => sort.fetch.is_some_and(|rows| rows <= TOP_ROWS_MAX),
        LogicalPlan::Filter(_) => true,
        _ => false,
    }
}

/// `None` unless only filters and projections lie between the operator and a scan of column files.
fn with_views(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let earlier = plan.inputs()[0];
    let input = match earlier {
        LogicalPlan::TableScan(scan) => scan_of_views(scan)?,
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            with_views(earlier)?
        }
        _ => None,
    };
    let Some(input) = input else { return Ok(None) };
    let is_view = |part: &Expr| {
        matches!(part, Expr::Column(_))
            && part.get_type(earlier.schema()).ok() != part.get_type(input.schema()).ok()
    };
    let names = NamePreserver::new(plan);
    let adapt = |expression: Expr| match plan {
        LogicalPlan::Filter(_) => for_views(without_short_circuit(expression), &is_view),
        _ if is_view(&expression.clone().unalias()) => Ok(expression),
        _ => Ok(names.save(&expression).restore(for_views(expression, &is_view)?)),
    };
    let expressions = plan.expressions().into_iter().map(adapt).collect::<Result<_>>()?;
    plan.with_new_exprs(expressions, vec![input]).map(Some)
}

fn scan_of_views(scan: &TableScan) -> Result<Option<LogicalPlan>> {
    let (table, columns) =
        (source_as_provider(&scan.source).ok(), scan.projected_schema.as_arrow());
    let Some(table) =
        table.and_then(|table| table.downcast_ref::<LogTable>()?.with_text_views(columns))
    else {
        return Ok(None);
    };
    let schema =
        DFSchema::try_from_qualified_schema(scan.table_name.clone(), &with_text_views(columns))?;
    let source = provider_as_source(Arc::new(table));
    Ok(Some(LogicalPlan::TableScan(TableScan {
        source,
        projected_schema: Arc::new(schema),
        ..scan.clone()
    })))
}

/// A comparison with a constant uses the view. Everything else gets the type that it was planned for.
fn for_views(expression: Expr, is_view: &dyn Fn(&Expr) -> bool) -> Result<Expr> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let adapted = expression.transform_down(|part| {
        let replacement = if is_view(&part) {
            cast(part, DataType::Utf8)
        } else if let Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq),
            right,
        }) = &part
            && let Some(ScalarValue::Utf8(text)) = right.as_literal()
            && is_view(left)
        {
            binary_expr(Expr::clone(left), *op, lit(ScalarValue::Utf8View(text.clone())))
        } else {
            return Ok(Transformed::no(part));
        };
        Ok(Transformed::new(replacement, true, TreeNodeRecursion::Jump))
    });
    Ok(adapted?.data)
}

/// `AND` copies the rows that its left side accepts. That costs more than to compare all rows with a constant.
fn without_short_circuit(condition: Expr) -> Expr {
    match &condition {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. })
            if GroupFilter::supports(&condition) =>
        {
            ALL_TRUE.call(split_conjunction_owned(condition))
        }
        _ => condition,
    }
}

fn with_types(plan: LogicalPlan, wanted: &DFSchema) -> Result<LogicalPlan> {
    if plan.schema().fields() == wanted.fields() {
        return Ok(plan);
    }
    let columns = wanted.iter().map(|(table, field)| {
        let value = Expr::from((table, field)).cast_to(field.data_type(), plan.schema())?;
        Ok(value.alias_qualified(table.cloned(), field.name()))
    });
    Projection::try_new(columns.collect::<Result<_>>()?, Arc::new(plan))
        .map(LogicalPlan::Projection)
}
