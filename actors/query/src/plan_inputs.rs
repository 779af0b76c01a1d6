//! What the expressions of a plan node refer to: the types of their columns, and how these were computed.

mod origin_search;
pub(crate) mod traversal;

pub(crate) use origin_search::{SearchStep, ValuePart};

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Case, Cast, Expr, ExprSchemable, Join, JoinType, LogicalPlan, Projection,
};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The name of the field of a cast that the user has not written. See [`implicit_cast`].
pub(crate) const IMPLICIT_CAST: &str = "implicit";
/// The name of the field of a cast to `json` or `json[]`. Its type is that of a text.
pub(crate) const JSON_CAST: &str = "json";
/// The same for a cast to `bigint` or `bigint[]` that the user has written.
pub(crate) const BIGINT_CAST: &str = "bigint";
pub(crate) const CAST_NAMES: [&str; 3] = [IMPLICIT_CAST, JSON_CAST, BIGINT_CAST];

pub(crate) struct PlanInputs {
    pub(crate) plans: Vec<LogicalPlan>,
    pub(crate) schema: DFSchemaRef,
    /// The plans whose columns an outer reference may name, and the recursive queries around the node.
    /// The nearest comes first.
    outer: Vec<LogicalPlan>,
    /// All nodes of a traversal share this count.
    search_steps: Rc<Cell<usize>>,
}

impl PlanInputs {
    /// It knows no outer query. The functions of [`traversal`] do.
    pub(crate) fn of(plan: &LogicalPlan) -> PlanInputs {
        PlanInputs {
            plans: plan.inputs().into_iter().cloned().collect(),
            schema: Arc::new(merge_schema(&plan.inputs())),
            outer: Vec::new(),
            search_steps: Rc::default(),
        }
    }

    /// Only one input. The sides of `EXCEPT` may have equal names.
    pub(crate) fn only(&self, input: &LogicalPlan) -> PlanInputs {
        PlanInputs {
            plans: vec![input.clone()],
            schema: Arc::clone(input.schema()),
            outer: self.outer.clone(),
            search_steps: Rc::clone(&self.search_steps),
        }
    }

    pub(crate) fn type_of(&self, expression: &Expr) -> DataType {
        type_in(expression, &self.schema)
    }
}

/// `Null` for an invalid expression, which the analyzer refuses.
pub(crate) fn type_in(expression: &Expr, schema: &DFSchema) -> DataType {
    expression.get_type(schema).unwrap_or(DataType::Null)
}

/// Changes each whole expression of a node. The columns keep their names.
pub(crate) fn change_expressions(
    plan: LogicalPlan,
    mut change: impl FnMut(Expr, &PlanInputs) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let inputs = PlanInputs::of(&plan);
    change_named_expressions(plan, |whole| change(whole, &inputs))
}

/// Like [`change_expressions`], for a caller that has the inputs.
pub(crate) fn change_named_expressions(
    plan: LogicalPlan,
    mut change: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    let mut change_named = |expression| {
        let name = names.save(&expression);
        Ok(change(expression)?.update_data(|changed| name.restore(changed)))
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

/// A cast that searches can tell from those of the user.
pub(crate) fn implicit_cast(value: Expr, to: DataType) -> Expr {
    let field = Arc::new(Field::new(IMPLICIT_CAST, to, true));
    Expr::Cast(Cast::new_from_field(Box::new(value), field))
}

/// The results as the user has written them.
pub(crate) fn case_results(case: &Case) -> impl Iterator<Item = &Expr> {
    let results = case.when_then_expr.iter().map(|(_, result)| match &**result {
        Expr::Cast(cast) if cast.field.name() == IMPLICIT_CAST => &*cast.expr,
        other => other,
    });
    results.chain(case.else_expr.as_deref())
}

/// True for `INTERSECT` and `EXCEPT`. Before a plan is optimized, only their joins take NULL for equal to NULL.
pub(crate) fn is_set_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
}

/// The name and the arguments of a scalar, aggregate or window function.
pub(crate) fn function_call(value: &Expr) -> Option<(&str, &[Expr])> {
    match value {
        Expr::ScalarFunction(call) => Some((call.name(), &call.args)),
        Expr::AggregateFunction(call) => Some((call.func.name(), &call.params.args)),
        Expr::WindowFunction(call) => Some((call.fun.name(), &call.params.args)),
        _ => None,
    }
}

/// The arguments that a function returns, or whose items it returns. `None` if it computes new values.
pub(crate) fn returned_arguments(value: &Expr) -> Option<&[Expr]> {
    let (function, arguments) = function_call(value)?;
    match function {
        "array_element"
        | "array_repeat"
        | "array_slice"
        | "array_sort"
        | "list_percentile_disc"
        | "nth_value"
        | "only_row" => arguments.get(..1),
        "any_value" | "array_agg" | "array_any_value" | "array_append" | "array_compact"
        | "array_concat" | "array_distinct" | "array_except" | "array_intersect" | "array_max"
        | "array_min" | "array_pop_back" | "array_pop_front" | "array_prepend" | "array_remove"
        | "array_remove_all" | "array_remove_n" | "array_replace" | "array_replace_all"
        | "array_replace_n" | "array_resize" | "array_reverse" | "array_union" | "coalesce"
        | "first_value" | "flatten" | "greatest" | "lag" | "last_value" | "lead" | "least"
        | "list_mode" | "make_array" | "max" | "min" | "nullif" | "nvl" | "opaque" => {
            Some(arguments)
        }
        _ => None,
    }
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
