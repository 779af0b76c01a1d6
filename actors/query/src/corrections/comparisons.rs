//! Comparisons of casts and of rows.

use super::copies::CopyBudget;
use crate::functions::opaque;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, binary_expr};

/// Each field of a row makes the expression deeper.
const ROW_FIELDS_MAX: usize = 32;

/// DataFusion removes a cast from a comparison with a constant, even if the cast changes the value.
pub(super) fn keep_lossy_cast(expression: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_lossy = match &expression {
        Expr::TryCast(cast) => {
            cast.field.data_type().is_numeric()
                && cast.expr.get_type(schema).is_ok_and(|from| scale(&from).is_some())
        }
        Expr::Cast(cast) => scale(cast.field.data_type())
            .is_some_and(|to| cast.expr.get_type(schema).is_ok_and(|from| scale(&from) > Some(to))),
        _ => false,
    };
    match is_lossy {
        true => Transformed::yes(opaque(expression)),
        false => Transformed::no(expression),
    }
}

/// The digits after the decimal point of an exact number.
fn scale(number: &DataType) -> Option<i8> {
    match number {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => Some(*scale),
        _ => number.is_integer().then_some(0),
    }
}

/// Compares `(a, b) < (c, d)` field by field. DataFusion takes NULL for the smallest value.
pub(super) fn expand_rows(expression: Expr, copies: &mut CopyBudget) -> Result<Transformed<Expr>> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    if let Expr::BinaryExpr(BinaryExpr {
        left,
        op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq),
        right,
    }) = &expression
        && let ([left @ .., left_last], [right @ .., right_last]) = (fields(left), fields(right))
        && left.len() == right.len()
        && left.len() < ROW_FIELDS_MAX
    {
        let mut rest = binary_expr(left_last.clone(), *op, right_last.clone());
        for (left, right) in left.iter().cloned().zip(right.iter().cloned()).rev() {
            rest = match op {
                Eq => left.eq(right).and(rest),
                NotEq => left.not_eq(right).or(rest),
                _ => {
                    let strict = if matches!(op, Lt | LtEq) { Lt } else { Gt };
                    binary_expr(copies.copy(&left)?, strict, copies.copy(&right)?)
                        .or(left.eq(right).and(rest))
                }
            };
        }
        return Ok(Transformed::yes(rest));
    }
    Ok(Transformed::no(expression))
}

fn fields(row: &Expr) -> &[Expr] {
    match row {
        Expr::ScalarFunction(call) if call.name() == "struct" => &call.args,
        _ => &[],
    }
}
