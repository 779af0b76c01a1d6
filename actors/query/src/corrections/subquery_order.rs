//! The `ORDER BY` of a subquery in `FROM`, which DataFusion drops. Tools put `LIMIT` around a sorted query, and
//! people collect or number its rows. Each such operator gets the order explicitly.

use crate::plan_inputs::{columns, project};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, LogicalPlan, LogicalPlanBuilder, Window, ident,
};
use std::sync::Arc;

const ORDERED_FUNCTIONS: [&str; 9] = [
    "array_agg",
    "first_value",
    "lag",
    "last_value",
    "lead",
    "nth_value",
    "ntile",
    "row_number",
    "string_agg",
];

pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut keys = SortKeys::default();
    let plan = keys.sort_result(plan)?.data;
    let plan = plan.transform_down_with_subqueries(|plan| keys.pass_order_to(plan))?.data;
    Ok(plan.transform_down_with_subqueries(remove_unused_sorts)?.data)
}

/// Numbers the added columns, so that their names differ.
#[derive(Default)]
struct SortKeys {
    count: usize,
}

impl SortKeys {
    fn pass_order_to(&mut self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let needs_order = match &plan {
            LogicalPlan::Limit(_) | LogicalPlan::Explain(_) | LogicalPlan::Analyze(_) => {
                return plan.map_children(|input| self.sort_result(input));
            }
            LogicalPlan::Aggregate(Aggregate { aggr_expr: calls, .. })
            | LogicalPlan::Window(Window { window_expr: calls, .. }) => {
                calls.iter().any(|call| missing_order(&mut call.clone()).is_some())
            }
            LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.sort_expr.is_none(),
            _ => false,
        };
        let keyed = if needs_order { self.expose(plan.inputs()[0])? } else { None };
        let Some((input, order)) = keyed else { return Ok(Transformed::no(plan)) };
        let ordered = |mut call: Expr| {
            let name = call.schema_name().to_string();
            missing_order(&mut call).into_iter().for_each(|own| own.clone_from(&order));
            call.alias_if_changed(name)
        };
        Ok(Transformed::yes(match plan {
            LogicalPlan::Aggregate(Aggregate { group_expr, aggr_expr, schema, .. }) => {
                let calls = aggr_expr.into_iter().map(ordered).collect::<Result<_>>()?;
                LogicalPlan::Aggregate(Aggregate::try_new_with_schema(
                    Arc::new(input),
                    group_expr,
                    calls,
                    schema,
                )?)
            }
            // All calls of one operator must have the same order.
            LogicalPlan::Window(Window { window_expr, schema, .. }) => {
                let rows = LogicalPlanBuilder::from(input);
                let rows = window_expr
                    .into_iter()
                    .try_fold(rows, |rows, call| rows.window([ordered(call)?]))?;
                project(rows.build()?, columns(&schema))?
            }
            LogicalPlan::Distinct(Distinct::On(distinct)) => {
                let groups = distinct.on_expr.iter().map(|key| key.clone().sort(true, false));
                let (sort_expr, input) = (Some(groups.chain(order).collect()), Arc::new(input));
                LogicalPlan::Distinct(Distinct::On(DistinctOn { sort_expr, input, ..distinct }))
            }
            other => other,
        }))
    }

    fn sort_result(&mut self, plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let keyed = if ends_with_sort(&plan) { None } else { self.expose(&plan)? };
        let Some((rows, order)) = keyed else { return Ok(Transformed::no(plan)) };
        let sorted = LogicalPlanBuilder::from(rows).sort(order)?.build()?;
        project(sorted, columns(plan.schema())).map(Transformed::yes)
    }

    /// Returns the named keys, and the order by these names.
    fn as_columns(&mut self, keys: &[Sort]) -> (Vec<Expr>, Vec<Sort>) {
        let named = keys.iter().map(|key| {
            self.count += 1;
            let name = format!("?order {}?", self.count);
            (key.expr.clone().unalias().alias(&name), key.with_expr(ident(name)))
        });
        named.unzip()
    }

    /// Adds the keys of the nearest sort as columns. `None` if an operator on the way changes the order.
    fn expose(&mut self, plan: &LogicalPlan) -> Result<Option<(LogicalPlan, Vec<Sort>)>> {
        let input = match plan {
            LogicalPlan::Sort(sort) => {
                let (values, order) = self.as_columns(&sort.expr);
                return Ok(Some((
                    project(plan.clone(), columns(plan.schema()).chain(values))?,
                    order,
                )));
            }
            LogicalPlan::Distinct(Distinct::On(DistinctOn {
                on_expr,
                select_expr,
                sort_expr: Some(keys),
                input,
                ..
            })) => {
                let (values, order) = self.as_columns(&keys[..on_expr.len().min(keys.len())]);
                let values = [select_expr.clone(), values].concat();
                let distinct = DistinctOn::try_new(
                    on_expr.clone(),
                    values,
                    Some(keys.clone()),
                    Arc::clone(input),
                )?;
                return Ok(Some((LogicalPlan::Distinct(Distinct::On(distinct)), order)));
            }
            LogicalPlan::Window(window) if window.window_expr.iter().all(keeps_order) => {
                &window.input
            }
            LogicalPlan::Projection(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Limit(_) => plan.inputs()[0],
            _ => return Ok(None),
        };
        let Some((input, mut order)) = self.expose(input)? else { return Ok(None) };
        let mut expressions = plan.expressions();
        for key in &mut order {
            match (plan, &mut key.expr) {
                (LogicalPlan::Projection(_), column) => expressions.push(column.clone()),
                (LogicalPlan::SubqueryAlias(table), Expr::Column(column)) => {
                    column.relation = Some(table.alias.clone())
                }
                _ => {}
            }
        }
        Ok(Some((plan.with_new_exprs(expressions, vec![input])?, order)))
    }
}

/// The empty `ORDER BY` of a call whose result depends on the order of its rows.
fn missing_order(call: &mut Expr) -> Option<&mut Vec<Sort>> {
    let (depends_on_order, order) = match call {
        Expr::Alias(alias) => return missing_order(&mut alias.expr),
        Expr::AggregateFunction(call) if !call.params.distinct => {
            (ORDERED_FUNCTIONS.contains(&call.func.name()), &mut call.params.order_by)
        }
        // Without an order, all rows have the same rank.
        Expr::WindowFunction(call)
            if !call.fun.name().ends_with("rank") && call.fun.name() != "cume_dist" =>
        {
            let frame = &call.params.window_frame;
            let is_moving = !frame.start_bound.is_unbounded() || !frame.end_bound.is_unbounded();
            (is_moving || ORDERED_FUNCTIONS.contains(&call.fun.name()), &mut call.params.order_by)
        }
        _ => return None,
    };
    (depends_on_order && order.is_empty()).then_some(order)
}

fn keeps_order(window: &Expr) -> bool {
    matches!(window, Expr::WindowFunction(call) if call.params.partition_by.is_empty() && call.params.order_by.is_empty())
}

/// True if DataFusion keeps the order of the result. A limit sorts its own input.
fn ends_with_sort(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(it) => {
            matches!(*it.input, LogicalPlan::Sort(_))
                && it.expr.iter().all(|it| it.try_as_col().is_some())
        }
        _ => matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Limit(_)),
    }
}

fn remove_unused_sorts(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Explain(_)
        | LogicalPlan::Analyze(_) => Ok(Transformed::no(plan)),
        _ => plan.map_children(without_sort),
    }
}

fn without_sort(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Sort(sort) => {
            Ok(Transformed::yes(without_sort(Arc::unwrap_or_clone(sort.input))?.data))
        }
        LogicalPlan::Projection(_) => plan.map_children(without_sort),
        _ => Ok(Transformed::no(plan)),
    }
}
