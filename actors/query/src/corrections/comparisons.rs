//! Comparisons of casts and of rows.

use super::copies::CopyBudget;
use crate::functions::builtin::intervals::{INTERVAL, is_span};
use crate::functions::opaque;
use crate::plan_inputs::{PlanInputs, compared_operands, wrap};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, binary_expr, cast, lit};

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
pub(super) fn scale(number: &DataType) -> Option<i8> {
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

/// The same for `IS NULL`, `BETWEEN` and `IN`.
pub(super) fn expand_row_tests(
    expression: Expr,
    copies: &mut CopyBudget,
) -> Result<Transformed<Expr>> {
    let is_row = |value: &Expr| (1..=ROW_FIELDS_MAX).contains(&fields(value).len());
    let all = |row: &Expr, test: fn(Expr) -> Expr| {
        conjunction(fields(row).iter().cloned().map(test)).unwrap_or_default()
    };
    let (test, is_negated) = match expression {
        Expr::IsNull(row) if is_row(&row) => (all(&row, Expr::is_null), false),
        Expr::IsNotNull(row) if is_row(&row) => (all(&row, Expr::is_not_null), false),
        Expr::Between(range) if is_row(&range.expr) => {
            let from = expand_rows(copies.copy(&range.expr)?.gt_eq(*range.low), copies)?.data;
            (from.and(expand_rows(range.expr.lt_eq(*range.high), copies)?.data), range.negated)
        }
        Expr::InList(list) if is_row(&list.expr) && list.list.iter().all(is_row) => {
            let is_plain = fields(&list.expr).iter().all(|field| matches!(field, Expr::Column(_)));
            let mut tests = Vec::new();
            for item in list.list {
                // Copies of columns are no larger than the items.
                let row =
                    if is_plain { Expr::clone(&list.expr) } else { copies.copy(&list.expr)? };
                tests.push(expand_rows(row.eq(item), copies)?.data);
            }
            (any_of(tests), list.negated)
        }
        other => return Ok(Transformed::no(other)),
    };
    Ok(Transformed::yes(if is_negated { !test } else { test }))
}

/// A balanced tree, because a list may be long.
fn any_of(mut tests: Vec<Expr>) -> Expr {
    if tests.len() < 2 {
        return tests.pop().unwrap_or_else(|| lit(false));
    }
    let later = tests.split_off(tests.len() / 2);
    any_of(tests).or(any_of(later))
}

/// Casts an integer beside a `REAL` to `DOUBLE`, because DataFusion would round it to 24 bits.
/// Casts a string beside a duration to an interval, because DataFusion cannot compare the two.
pub(super) fn convert_operands(mut expression: Expr, inputs: &PlanInputs) -> Transformed<Expr> {
    let operands = compared_operands(&mut expression);
    let types: Vec<_> = operands.iter().map(|it| inputs.type_of(it)).collect();
    let (has_real, has_span) = (types.contains(&DataType::Float32), types.iter().any(is_span));
    for (operand, kind) in operands.into_iter().zip(types) {
        if has_real && kind.is_integer() {
            wrap(operand, |number| cast(number, DataType::Float64));
        } else if has_span && kind.is_string() {
            wrap(operand, |text| cast(text, INTERVAL));
        }
    }
    Transformed::new_transformed(expression, has_real || has_span)
}

/// Empty for a value that is no row.
pub(crate) fn fields(row: &Expr) -> &[Expr] {
    match row {
        Expr::ScalarFunction(call) if call.name() == "struct" => &call.args,
        _ => &[],
    }
}
