//! A constant such as 4321.07 is a `DOUBLE`, which DataFusion converts to the decimal 4321.069999999999488.
//! Beside a `DECIMAL`, the constant keeps its digits instead.

use super::comparisons::fields;
use crate::everyday::{without_exponent, written_digits};
use crate::plan_inputs::{compared_operands, literal_text, type_in, wrap};
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, i256,
};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};

/// The scale of the decimal to which DataFusion converts a `DOUBLE`.
pub(crate) const DOUBLE_SCALE: i8 = 15;
/// These functions return one of their arguments.
pub(crate) const CHOICES: [&str; 5] = ["coalesce", "greatest", "least", "nullif", "nvl"];

pub(super) fn correct(mut expression: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let result = match &expression {
        Expr::ScalarFunction(call) if call.name() == "round" || CHOICES.contains(&call.name()) => {
            expression.get_type(schema).ok()
        }
        Expr::Cast(_) | Expr::TryCast(_) => expression.get_type(schema).ok(),
        _ => {
            let is_changed = correct_comparison(compared_operands(&mut expression), schema);
            return Ok(Transformed::new_transformed(expression, is_changed));
        }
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

/// Converts the constants to decimals. Returns false if nothing has changed.
fn correct_comparison(mut operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    if let Some(width @ 1..) = operands.first().map(|row| fields(row).len()) {
        for index in 0..width {
            let compared = operands.iter_mut().filter_map(|row| match &mut **row {
                Expr::ScalarFunction(call) if call.name() == "struct" => call.args.get_mut(index),
                _ => None,
            });
            correct_comparison(compared.collect(), schema);
        }
        return true;
    }
    if !operands.iter().any(|it| as_double(it).is_some() || literal_text(it).is_some()) {
        return false;
    }
    let Some(decimals) = ComparedDecimals::among(operands.iter().map(|it| &**it), schema) else {
        return false;
    };
    for operand in &mut operands {
        if let Some(exact) = decimals.convert(operand) {
            **operand = lit(exact);
        }
    }
    // No decimal holds this constant. Arrow's direct cast to a double would round twice.
    if let [one, other] = &operands[..]
        && let Some(at) = [other, one].iter().position(|it| as_double(it).is_some())
    {
        wrap(operands[at], |it| cast(cast(it, DataType::Utf8View), DataType::Float64));
    }
    true
}

/// The most digits that the decimals of a comparison have before and after the point.
#[derive(Clone, Copy)]
pub(crate) struct ComparedDecimals {
    whole_digits: i16,
    scale: i16,
}

impl ComparedDecimals {
    pub(crate) fn among<'a>(
        operands: impl Iterator<Item = &'a Expr>,
        schema: &DFSchema,
    ) -> Option<ComparedDecimals> {
        let operands: Vec<&Expr> = operands.collect();
        let is_double = |it: &&Expr| as_double(it).is_none() && type_in(it, schema).is_floating();
        // An integer counts only beside a constant that a double would round.
        let takes_integers = operands.iter().any(|it| written_digits(it).is_some())
            && !operands.iter().any(is_double);
        let decimals = operands.iter().filter_map(|it| match type_in(it, schema) {
            kind if takes_integers && kind.is_integer() => {
                Some(ComparedDecimals { whole_digits: 20, scale: 0 })
            }
            DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
                Some(ComparedDecimals {
                    whole_digits: i16::from(precision) - i16::from(scale),
                    scale: scale.into(),
                })
            }
            _ => None,
        });
        decimals.reduce(|one, other| ComparedDecimals {
            whole_digits: one.whole_digits.max(other.whole_digits),
            scale: one.scale.max(other.scale),
        })
    }

    /// True for a constant with which the corrected comparison has PostgreSQL's result.
    pub(crate) fn is_exact_with(self, constant: &Expr, operands: usize) -> bool {
        let Some(number) = as_double(constant) else { return false };
        if self.convert(constant).is_none() {
            return operands == 2;
        }
        // There, a constant with the type of a double equals all decimals that round to it.
        let is_typed = constant.exists(|part| Ok(matches!(part, Expr::Cast(_)))).unwrap_or(true);
        !is_typed
            || written_digits(constant).is_some()
            || number.abs().log10() + f64::from(self.scale) < f64::from(f64::DIGITS)
    }

    /// DataFusion would round a quoted number to the scale of the decimal.
    fn convert(self, constant: &Expr) -> Option<ScalarValue> {
        let digits = match literal_text(constant).map(str::trim) {
            Some(text) if text.contains(['e', 'E']) => without_exponent(text)?,
            Some(text) => text.contains('.').then(|| text.trim_end_matches('0').to_owned())?,
            None => constant_digits(constant)?,
        };
        let (value, precision, scale) = parse(&digits)?;
        // The common type must hold the digits of both sides.
        let whole_digits = self.whole_digits.max(i16::from(precision) - i16::from(scale));
        let fits = |max: u8| whole_digits + self.scale.max(scale.into()) <= i16::from(max);
        match value.to_i128().filter(|_| fits(DECIMAL128_MAX_PRECISION)) {
            Some(value) => Some(ScalarValue::Decimal128(Some(value), precision, scale)),
            None => fits(DECIMAL256_MAX_PRECISION).then_some(ScalarValue::Decimal256(
                Some(value),
                precision,
                scale,
            )),
        }
    }
}

/// True if the number stays the same when DataFusion converts it to a decimal.
pub(crate) fn fits_double_scale(number: f64) -> bool {
    to_decimal(&digits_of(number), DOUBLE_SCALE).is_some()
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
        Ok(match constant_digits(&child).and_then(|digits| to_decimal(&digits, i8::MAX)) {
            Some(exact) => Transformed::yes(convert(lit(exact))),
            None => Transformed::no(child),
        })
    })
}

fn as_double(constant: &Expr) -> Option<f64> {
    match constant {
        Expr::Literal(ScalarValue::Float64(number), _) => *number,
        Expr::Negative(inner) => as_double(inner).map(|number| -number),
        // A parameter has this form.
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Float64 => {
            match cast.expr.as_literal() {
                Some(ScalarValue::Int64(whole)) => whole.map(|it| it as f64),
                _ => as_double(&cast.expr).or_else(|| literal_text(&cast.expr)?.parse().ok()),
            }
        }
        _ => None,
    }
}

fn constant_digits(constant: &Expr) -> Option<String> {
    written_digits(constant).map(str::to_owned).or_else(|| as_double(constant).map(digits_of))
}

/// `None` if the digits do not fit.
fn to_decimal(digits: &str, scale_max: i8) -> Option<ScalarValue> {
    let (value, precision, scale) = parse(digits)?;
    let fits = precision <= DECIMAL128_MAX_PRECISION && scale <= scale_max;
    fits.then_some(ScalarValue::Decimal128(value.to_i128(), precision, scale))
}

/// The shortest digits that identify the number. A long integer, such as 2⁶⁴, keeps all of its own.
fn digits_of(number: f64) -> String {
    let shortest = number.to_string();
    let is_long = shortest.trim_matches(['-', '0']).len() > f64::DIGITS as usize;
    if is_long && number.fract() == 0.0 { format!("{number:.0}") } else { shortest }
}

/// Returns the value without its point, the precision and the scale.
fn parse(digits: &str) -> Option<(i256, u8, i8)> {
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mut unsigned =
        whole.strip_prefix(['+', '-']).unwrap_or(whole).bytes().chain(fraction.bytes());
    let precision = u8::try_from(unsigned.clone().count()).ok()?;
    if !(1..=DECIMAL256_MAX_PRECISION).contains(&precision)
        || !unsigned.all(|it| it.is_ascii_digit())
    {
        return None;
    }
    Some((i256::from_string(&format!("{whole}{fraction}"))?, precision, fraction.len() as i8))
}
