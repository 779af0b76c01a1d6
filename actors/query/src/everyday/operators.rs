//! Operators for types that DataFusion does not combine.

use super::long_constants::{DIGITS, cast_digits};
use crate::functions::builtin::documents::JSON_CONTAINS;
use crate::functions::builtin::intervals::{DIVIDE_INTERVAL, INTERVAL, MULTIPLY_INTERVAL, is_span};
use crate::plan_inputs::literal_text;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::{array_element, make_array};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr,
};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, cast};
use datafusion::sql::sqlparser::ast::BinaryOperator;

/// Stands between a call of `coalesce` and a text that is its last argument. Only the planner of an
/// operator learns the types, so that it can convert the text.
pub(super) const DEFAULT_VALUE: &str = "default value";

#[derive(Debug)]
pub(crate) struct EverydayOperators;

impl ExprPlanner for EverydayOperators {
    /// DataFusion would ignore the `DISTINCT` of `(array_agg(DISTINCT n))[2]`.
    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        _: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let is_distinct =
            matches!(&access.expr, Expr::AggregateFunction(call) if call.params.distinct);
        Ok(match access.field_access {
            GetFieldAccess::ListIndex { key } if is_distinct => {
                PlannerResult::Planned(array_element(access.expr, *key))
            }
            _ => PlannerResult::Original(access),
        })
    }

    fn plan_binary_op(
        &self,
        operation: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{
            ArrowAt, AtArrow, Custom, Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Plus,
        };
        let RawBinaryExpr { op, mut left, mut right } = operation;
        let kind = |side: &Expr| side.get_type(schema).unwrap_or(DataType::Null);
        let is_text = |side: &Expr| side.as_literal().is_some_and(|it| it.data_type().is_string());
        let planned = |expression| Ok(PlannerResult::Planned(expression));
        // The right side of a chain is short, so it is checked first.
        match &op {
            Multiply if is_span(&kind(&right)) => {
                return planned(MULTIPLY_INTERVAL.call([right, left]));
            }
            Multiply if is_span(&kind(last_factor(&left))) => {
                return planned(MULTIPLY_INTERVAL.call([left, right]));
            }
            Divide if is_span(&kind(last_factor(&left))) => {
                return planned(DIVIDE_INTERVAL.call([left, right]));
            }
            AtArrow if kind(&left).is_string() => {
                return planned(JSON_CONTAINS.call([left, right]));
            }
            ArrowAt if kind(&right).is_string() => {
                return planned(JSON_CONTAINS.call([right, left]));
            }
            Plus if is_text(&right) && matches!(kind(&left), DataType::Timestamp(..)) => {
                right = cast(right, INTERVAL)
            }
            Plus | Minus
                if matches!(kind(&right), DataType::Duration(_))
                    && kind(&left) == DataType::Date32 =>
            {
                right = cast(right, INTERVAL);
            }
            Eq | NotEq | Lt | LtEq | Gt | GtEq if is_text(&right) => match kind(&left) {
                DataType::Boolean => right = cast(right, DataType::Boolean),
                other if is_span(&other) => right = cast(right, INTERVAL),
                _ => {}
            },
            Custom(name) if name == DIGITS => return planned(cast_digits(left)),
            Custom(name) if name == DEFAULT_VALUE => {
                let wanted = Some(kind(&left)).filter(|it| {
                    it.is_temporal() || it.is_list() && literal_text(&right) == Some("{}")
                });
                if let Expr::ScalarFunction(call) = &mut left {
                    call.args.push(match wanted {
                        Some(list) if list.is_list() => make_array(Vec::new()),
                        Some(wanted) => {
                            cast(right, if is_span(&wanted) { INTERVAL } else { wanted })
                        }
                        None => right,
                    });
                }
                return planned(left);
            }
            _ => {}
        }
        Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }))
    }
}

/// A product with an interval has become a function. So the last factor of any other product shows that it
/// is a number, and the planner need not visit the whole chain.
fn last_factor(product: &Expr) -> &Expr {
    use datafusion::logical_expr::Operator::{Divide, Multiply};
    match product {
        Expr::BinaryExpr(chain) if matches!(chain.op, Multiply | Divide) => &chain.right,
        other => other,
    }
}
