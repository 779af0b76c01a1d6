//! A constant with more digits than a `DOUBLE` keeps. Where it may meet an exact number, it becomes a cast of its
//! digits to `DOUBLE`, from which `corrections::decimals` takes them.

use crate::corrections::CHOICES;
use crate::plan_inputs::literal_text;
use crate::syntax::{self, plain_arguments, short_name};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::logical_expr::{Cast, Expr as PlannedExpr};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, FunctionArguments, UnaryOperator, Value,
};
use std::sync::Arc;

/// The operator after the digits of a constant, and the name of their cast.
pub(super) const DIGITS: &str = "digits";
/// No decimal has more digits.
const EXPONENT_MAX: isize = 76;

/// Changes the long constants among the operands.
pub(super) fn mark_operands(parent: &mut Expr) {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let operands: Vec<&mut Expr> = match parent {
        Expr::Cast {
            expr,
            data_type: DataType::Decimal(_) | DataType::Numeric(_) | DataType::Dec(_),
            ..
        } => return long_digits(expr).into_iter().for_each(|it| **expr = syntax::text(&it)),
        Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => vec![left, right],
        Expr::Between { expr, low, high, .. } => vec![expr, low, high],
        Expr::InList { expr, list, .. } => list.iter_mut().chain([&mut **expr]).collect(),
        Expr::Case { operand: Some(operand), conditions, .. } => {
            conditions.iter_mut().map(|it| &mut it.condition).chain([&mut **operand]).collect()
        }
        Expr::Tuple(fields) => fields.iter_mut().collect(),
        Expr::Function(call) if CHOICES.contains(&&*short_name(&call.name)) => {
            let FunctionArguments::List(list) = &mut call.args else { return };
            plain_arguments(&mut list.args).unwrap_or_default()
        }
        _ => return,
    };
    for operand in operands {
        if let Some(digits) = long_digits(operand) {
            let operator = BinaryOperator::Custom(DIGITS.to_owned());
            *operand = syntax::binary(syntax::text(&digits), operator, syntax::null());
        }
    }
}

/// Plans the operator [`DIGITS`].
pub(super) fn cast_digits(digits: PlannedExpr) -> PlannedExpr {
    let field = Arc::new(Field::new(DIGITS, ArrowType::Float64, false));
    PlannedExpr::Cast(Cast::new_from_field(Box::new(digits), field))
}

pub(crate) fn written_digits(constant: &PlannedExpr) -> Option<&str> {
    match constant {
        PlannedExpr::Cast(cast) if cast.field.name() == DIGITS => literal_text(&cast.expr),
        _ => None,
    }
}

/// Writes 1.5e3 as 1500. `None` if the exponent is invalid or too large.
pub(crate) fn without_exponent(number: &str) -> Option<String> {
    let Some((mantissa, exponent)) = number.split_once(['e', 'E']) else {
        return Some(number.to_owned());
    };
    let exponent: isize =
        exponent.parse().ok().filter(|it| (-EXPONENT_MAX..=EXPONENT_MAX).contains(it))?;
    let (sign, unsigned) = mantissa.split_at(usize::from(mantissa.starts_with(['+', '-'])));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let zeros = "0".repeat(exponent.unsigned_abs());
    let digits = format!("{zeros}{whole}{fraction}{zeros}");
    let point = (zeros.len() + whole.len()).checked_add_signed(exponent)?;
    let (whole, fraction) = digits.split_at_checked(point)?;
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    let point = if fraction.is_empty() { "" } else { "." };
    mantissa.parse::<f64>().ok().map(|_| format!("{sign}{whole:0>1}{point}{fraction}"))
}

/// `None` for an integer of 64 bits, and for a number whose digits its `DOUBLE` keeps.
fn long_digits(constant: &Expr) -> Option<String> {
    let written = signed_number(constant)?;
    if written.parse::<i64>().is_ok() || written.parse::<u64>().is_ok() {
        return None;
    }
    let (digits, double) = (without_exponent(&written)?, written.parse::<f64>().ok()?);
    let significant = |digits: &str| digits.trim_matches(['-', '0', '.']).to_owned();
    // Beyond 2⁵³, the shortest digits of a `DOUBLE` are not its value.
    let is_kept = double.abs() < 9e15 && significant(&double.to_string()) == significant(&digits);
    (!is_kept && significant(&digits).len() > f64::DIGITS as usize).then_some(digits)
}

fn signed_number(constant: &Expr) -> Option<String> {
    match constant {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => {
            signed_number(inner)
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => signed_number(expr).map(|digits| {
            digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned)
        }),
        Expr::Value(spanned) if let Value::Number(digits, _) = &spanned.value => {
            Some(digits.clone())
        }
        _ => None,
    }
}
