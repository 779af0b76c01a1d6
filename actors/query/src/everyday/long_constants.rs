//! A constant with more digits than a `DOUBLE` keeps. Where it may meet a `DECIMAL`, its literal carries the
//! written digits, which `corrections::decimals` then uses.

use crate::corrections::CHOICES;
use crate::syntax::{self, plain_arguments, short_name};
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::Expr as PlannedExpr;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, FunctionArguments, UnaryOperator, Value,
};
use std::collections::BTreeMap;

/// The operator between a constant and its digits, and their key in the metadata of the literal.
pub(super) const DIGITS: &str = "digits";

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
            *operand = syntax::binary(syntax::number(&digits), operator, syntax::text(&digits));
        }
    }
}

/// Plans the operator [`DIGITS`].
pub(super) fn with_digits(constant: PlannedExpr, digits: &str) -> PlannedExpr {
    let PlannedExpr::Literal(number, _) = constant else { return constant };
    let metadata = BTreeMap::from([(DIGITS.to_owned(), digits.to_owned())]);
    PlannedExpr::Literal(number, Some(FieldMetadata::new(metadata)))
}

pub(crate) fn written_digits(constant: &PlannedExpr) -> Option<&str> {
    let PlannedExpr::Literal(_, Some(metadata)) = constant else { return None };
    metadata.inner().get(DIGITS).map(String::as_str)
}

/// `None` for an integer of 64 bits, and for a number whose `DOUBLE` is written with the same digits.
fn long_digits(constant: &Expr) -> Option<String> {
    match constant {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => {
            long_digits(inner)
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => long_digits(expr).map(|digits| {
            digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned)
        }),
        Expr::Value(spanned) if let Value::Number(digits, _) = &spanned.value => {
            let is_short = digits.len() <= f64::DIGITS as usize;
            let is_integer = || digits.parse::<i64>().is_ok() || digits.parse::<u64>().is_ok();
            if is_short || is_integer() || digits.contains(['e', 'E']) {
                return None;
            }
            let kept = digits.parse::<f64>().ok()?.to_string();
            let padding = ['-', '0', '.'];
            (kept.trim_matches(padding) != digits.trim_matches(padding)).then(|| digits.clone())
        }
        _ => None,
    }
}
