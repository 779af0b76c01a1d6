//! What the expressions of a plan node refer to: the types of their columns, and how these were computed.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, merge_schema};
use datafusion::logical_expr::{Case, Distinct, Expr, ExprSchemable, LogicalPlan, Projection};
use std::sync::Arc;

pub(crate) struct PlanInputs {
    pub(crate) plans: Vec<LogicalPlan>,
    pub(crate) schema: DFSchema,
}

impl PlanInputs {
    pub(crate) fn of(plan: &LogicalPlan) -> PlanInputs {
        PlanInputs::new(&plan.inputs())
    }

    pub(crate) fn new(plans: &[&LogicalPlan]) -> PlanInputs {
        PlanInputs { plans: plans.iter().copied().cloned().collect(), schema: merge_schema(plans) }
    }

    /// `Null` for an invalid expression, which the analyzer refuses.
    pub(crate) fn type_of(&self, expression: &Expr) -> DataType {
        expression.get_type(&self.schema).unwrap_or(DataType::Null)
    }

    /// A column or a scalar subquery has an origin in each branch of a `UNION`.
    pub(crate) fn origins<'a>(&'a self, value: &'a Expr) -> Vec<ColumnOrigin<'a>> {
        match value {
            Expr::ScalarSubquery(query) if !query.subquery.schema().fields().is_empty() => {
                origins_at(&query.subquery, 0)
            }
            _ => origins_in(self.plans.iter().collect(), value).unwrap_or_default(),
        }
    }
}

pub(crate) enum ColumnOrigin<'a> {
    Computed(&'a Expr, &'a LogicalPlan),
    /// An operator without an expression for the column, such as a scan, and the index of the column.
    Stored(&'a LogicalPlan, usize),
}

impl<'a> ColumnOrigin<'a> {
    /// The origins of the list that an `unnest` takes apart, of the first rows of a recursive query, or of
    /// the cells of `VALUES`. `None` for other operators.
    pub(crate) fn sources(&self) -> Option<Vec<ColumnOrigin<'a>>> {
        let ColumnOrigin::Stored(plan, index) = *self else { return None };
        Some(match plan {
            LogicalPlan::Unnest(it) => origins_at(&it.input, it.dependency_indices[index]),
            LogicalPlan::RecursiveQuery(query) => origins_at(&query.static_term, index),
            LogicalPlan::Values(rows) => {
                rows.values.iter().map(|row| ColumnOrigin::Computed(&row[index], plan)).collect()
            }
            _ => return None,
        })
    }
}

fn origins_in<'a>(plans: Vec<&'a LogicalPlan>, column: &Expr) -> Option<Vec<ColumnOrigin<'a>>> {
    let column = column.try_as_col()?;
    plans
        .into_iter()
        .find_map(|it| Some(origins_at(it, it.schema().maybe_index_of_column(column)?)))
}

fn origins_at<'a>(plan: &'a LogicalPlan, index: usize) -> Vec<ColumnOrigin<'a>> {
    let among_last = |last: &'a [Expr]| {
        last.get((index + last.len()).checked_sub(plan.schema().fields().len())?)
    };
    let mut computed = match plan {
        LogicalPlan::Projection(projection) => projection.expr.get(index),
        LogicalPlan::Aggregate(aggregate) => among_last(&aggregate.aggr_expr)
            .or_else(|| grouping_set_to_exprlist(&aggregate.group_expr).ok()?.get(index).copied()),
        LogicalPlan::Window(window) => among_last(&window.window_expr),
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.select_expr.get(index),
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            return plan.inputs().into_iter().flat_map(|input| origins_at(input, index)).collect();
        }
        _ => None,
    };
    while let Some(Expr::Alias(alias)) = computed {
        computed = Some(&alias.expr);
    }
    let earlier = match computed {
        None if matches!(plan, LogicalPlan::RecursiveQuery(_)) => None,
        None => origins_in(plan.inputs(), &plan.schema().qualified_field(index).into()),
        Some(earlier @ Expr::Column(_)) => origins_in(plan.inputs(), earlier),
        Some(computed) => return vec![ColumnOrigin::Computed(computed, plan)],
    };
    earlier.unwrap_or_else(|| vec![ColumnOrigin::Stored(plan, index)])
}

/// Changes each whole expression of a node. The columns keep their names.
pub(crate) fn change_expressions(
    plan: LogicalPlan,
    mut change: impl FnMut(Expr, &PlanInputs) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let (inputs, names) = (PlanInputs::of(&plan), NamePreserver::new(&plan));
    let mut change_named = |expression| {
        let name = names.save(&expression);
        Ok(change(expression, &inputs)?.update_data(|changed| name.restore(changed)))
    };
    plan.map_expressions(|expression| match expression {
        Expr::GroupingSet(_) => expression.map_children(&mut change_named),
        // Its arguments must stay equal to the items of the grouping set.
        Expr::AggregateFunction(ref call) if call.func.name() == "grouping" => {
            expression.map_children(&mut change_named)
        }
        _ => change_named(expression),
    })
}

/// The operands of a comparison, `BETWEEN`, `IN` or simple `CASE`. Empty for other expressions.
pub(crate) fn compared_operands(expression: &mut Expr) -> Vec<&mut Expr> {
    use datafusion::logical_expr::Operator::{
        Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq,
    };
    match expression {
        Expr::BinaryExpr(pair)
            if matches!(
                pair.op,
                Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom
            ) =>
        {
            vec![&mut pair.left, &mut pair.right]
        }
        Expr::Between(range) => vec![&mut range.expr, &mut range.low, &mut range.high],
        Expr::InList(list) => [&mut *list.expr].into_iter().chain(&mut list.list).collect(),
        Expr::Case(case) if case.expr.is_some() => {
            let values = case.when_then_expr.iter_mut().map(|(value, _)| value);
            case.expr.iter_mut().chain(values).map(|it| &mut **it).collect()
        }
        _ => Vec::new(),
    }
}

pub(crate) fn case_results(case: &Case) -> impl Iterator<Item = &Expr> {
    case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref())
}

/// The value of a string literal.
pub(crate) fn literal_text(expression: &Expr) -> Option<&str> {
    expression.as_literal()?.try_as_str()?
}

/// Replaces an expression by one that contains it.
pub(crate) fn wrap(place: &mut Expr, around: impl FnOnce(Expr) -> Expr) {
    *place = around(std::mem::take(place));
}

pub(crate) fn columns(schema: &DFSchema) -> impl Iterator<Item = Expr> {
    schema.iter().map(Expr::from)
}

pub(crate) fn project(
    input: LogicalPlan,
    values: impl IntoIterator<Item = Expr>,
) -> Result<LogicalPlan> {
    Projection::try_new(values.into_iter().collect(), Arc::new(input)).map(LogicalPlan::Projection)
}
