//! A constant such as 4321.07 is a `DOUBLE`, which DataFusion converts to the decimal 4321.069999999999488.
//! Beside a `DECIMAL`, the constant keeps its digits instead.

use crate::plan_inputs::{compared_operands, type_in, wrap};
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};
use std::collections::BTreeSet;

/// The scale of the decimal to which DataFusion converts a `DOUBLE`.
pub(crate) const DOUBLE_SCALE: i8 = 15;
/// These functions return one of their arguments.
const CHOICES: [&str; 5] = ["coalesce", "greatest", "least", "nullif", "nvl"];

pub(super) fn correct(expression: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let result = match &expression {
        Expr::ScalarFunction(call) if call.name() == "round" || CHOICES.contains(&call.name()) => {
            expression.get_type(schema).ok()
        }
        Expr::Cast(_) | Expr::TryCast(_) => expression.get_type(schema).ok(),
        _ => return Ok(correct_comparison(expression, schema)),
    };
    match (expression, result.filter(DataType::is_decimal)) {
        (other, None) => Ok(Transformed::no(other)),
        (Expr::ScalarFunction(call), Some(result)) if call.name() == "round" => {
            Ok(Transformed::yes(keep_type_of_round(call, result)))
        }
        (choice @ Expr::ScalarFunction(_), Some(result)) => {
            replace_constants(choice, |exact| cast(exact, result.clone()))
        }
        (conversion, _) => replace_constants(conversion, |exact| exact),
    }
}

/// Converts the constants to decimals if that keeps the result, and otherwise the decimals to doubles.
fn correct_comparison(mut expression: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let (constants, mut decimals): (Vec<_>, Vec<_>) =
        compared_operands(&mut expression).into_iter().partition(|it| as_double(it).is_some());
    decimals.retain(|it| !constants.is_empty() && type_in(it, schema).is_decimal());
    if decimals.is_empty() {
        return Transformed::no(expression);
    }
    let types: BTreeSet<_> = decimals.iter().map(|it| type_in(it, schema)).collect();
    let exact: Option<Vec<_>> =
        constants.iter().map(|it| to_compared_decimal(it, &types)).collect();
    match exact {
        Some(exact) => constants.into_iter().zip(exact).for_each(|(place, it)| *place = lit(it)),
        // Arrow's direct cast rounds twice.
        None => decimals.into_iter().for_each(|place| {
            wrap(place, |it| cast(cast(it, DataType::Utf8View), DataType::Float64))
        }),
    }
    Transformed::yes(expression)
}

fn to_compared_decimal(constant: &Expr, others: &BTreeSet<DataType>) -> Option<ScalarValue> {
    let number = as_double(constant)?;
    let is_typed = constant.exists(|part| Ok(matches!(part, Expr::Cast(_)))).ok()?;
    let mut scale_max = i8::MAX;
    for other in others {
        let (precision, scale, precision_max) = match *other {
            DataType::Decimal128(precision, scale) => (precision, scale, DECIMAL128_MAX_PRECISION),
            DataType::Decimal256(precision, scale) => (precision, scale, DECIMAL256_MAX_PRECISION),
            _ => return None,
        };
        // A constant with the type of a double equals all decimals that round to it.
        let digits = number.abs().log10() + f64::from(scale);
        if is_typed && digits >= f64::from(f64::DIGITS) {
            return None;
        }
        // The common type must still hold the digits before the decimal point.
        scale_max =
            scale_max.min(scale.saturating_add_unsigned(precision_max.saturating_sub(precision)));
    }
    to_decimal(number, scale_max.max(DOUBLE_SCALE))
}

/// True if the number stays the same when DataFusion converts it to a decimal.
pub(crate) fn fits_double_scale(number: f64) -> bool {
    to_decimal(number, DOUBLE_SCALE).is_some()
}

/// The type of `round` depends on whether its second argument is a literal. DataFusion casts that argument
/// and later evaluates it, so the type would change after the operators above have adapted to it.
fn keep_type_of_round(mut call: ScalarFunction, planned: DataType) -> Expr {
    match call.args.get_mut(1) {
        Some(Expr::Literal(digits, _)) => {
            if let Ok(narrow) = digits.cast_to(&DataType::Int32) {
                *digits = narrow;
            }
            Expr::ScalarFunction(call)
        }
        Some(_) => cast(Expr::ScalarFunction(call), planned),
        None => Expr::ScalarFunction(call),
    }
}

fn replace_constants(parent: Expr, convert: impl Fn(Expr) -> Expr) -> Result<Transformed<Expr>> {
    parent.map_children(|child| {
        Ok(match as_double(&child).and_then(|number| to_decimal(number, i8::MAX)) {
            Some(exact) => Transformed::yes(convert(lit(exact))),
            None => Transformed::no(child),
        })
    })
}

pub(crate) fn as_double(constant: &Expr) -> Option<f64> {
    match constant {
        Expr::Literal(ScalarValue::Float64(number), _) => *number,
        Expr::Negative(inner) => as_double(inner).map(|number| -number),
        // A parameter has this form.
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Float64 => {
            cast.expr.as_literal()?.try_as_str()??.parse().ok()
        }
        _ => None,
    }
}

/// A fraction gets its shortest round-trip representation. `None` if that does not fit.
fn to_decimal(number: f64, scale_max: i8) -> Option<ScalarValue> {
    let text = if number.fract() == 0.0 { format!("{number:.0}") } else { number.to_string() };
    let digits = u8::try_from(text.bytes().filter(u8::is_ascii_digit).count()).ok();
    let precision = digits.filter(|digits| *digits <= DECIMAL128_MAX_PRECISION)?;
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i8);
    let value = text.replace('.', "").parse().ok()?;
    (scale <= scale_max).then_some(ScalarValue::Decimal128(Some(value), precision, scale))
}
