//! Finds the operands that must be checked while the query runs.

use crate::functions::value_checks::{
    HALF, JSON_SCALAR, LOWER_CASE, NEAR_HALF, NEAR_WHOLE, NEWLINE, UPPER_CASE, ValueCheck, ZERO,
};
use crate::plan_inputs::{PlanInputs, literal_text, wrap};
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::Operator::{
    Divide, Modulo, RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch,
};
use datafusion::logical_expr::{BinaryExpr, Expr, cast, lit};

pub(super) fn add_check(
    expression: &mut Expr,
    inputs: &PlanInputs,
    state: &SessionState,
) -> Result<()> {
    if let Expr::ScalarFunction(call) = expression
        && matches!(call.name(), "json_get_json" | "json_as_text")
    {
        return check_json_index(&mut call.args, inputs, state);
    }
    let Some((operand, check, digits)) = checked_operand(expression, inputs) else { return Ok(()) };
    let (function, kind) = (state.udf(check.name)?, inputs.type_of(operand));
    wrap(operand, |value| function.call([value].into_iter().chain(digits).collect()));
    if kind.is_string() && check.name != ZERO.name {
        wrap(operand, |text| cast(text, kind));
    }
    Ok(())
}

/// Splits a path before the indexes at its end that may mean the only item.
fn check_json_index(
    arguments: &mut Vec<Expr>,
    inputs: &PlanInputs,
    state: &SessionState,
) -> Result<()> {
    let may_be_only_item = |step: &&Expr| {
        inputs.type_of(step).is_integer()
            && step.as_literal().is_none_or(|it| matches!(&*it.to_string(), "0" | "-1"))
    };
    let indexes = arguments.iter().skip(1).rev().take_while(may_be_only_item).count();
    if indexes > 0 {
        let path = arguments.drain(..arguments.len() - indexes).collect();
        let array = state.udf("json_get_json")?.call(path);
        arguments.insert(0, state.udf(JSON_SCALAR.name)?.call(vec![array]));
    }
    Ok(())
}

/// Also returns the digits to which the operand is rounded.
fn checked_operand<'a>(
    expression: &'a mut Expr,
    inputs: &PlanInputs,
) -> Option<(&'a mut Expr, ValueCheck, Option<Expr>)> {
    let may_be_zero = |number: &Expr| number.as_literal().is_none_or(|it| it.to_string() == "0");
    let is_double = |number: &Expr| inputs.type_of(number) == DataType::Float64;
    let is_text = |value: &Expr| inputs.type_of(value).is_string();
    let call = match expression {
        Expr::BinaryExpr(BinaryExpr { left, op: Divide | Modulo, right }) => {
            return (may_be_zero(right) && (is_double(right) || is_double(left)))
                .then_some((right, ZERO, None));
        }
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch,
            right,
        }) => {
            return (is_text(left) && may_have_dot(right)).then_some((left, NEWLINE, None));
        }
        Expr::ScalarFunction(call) => call,
        _ => return None,
    };
    let (position, check, digits) = match (call.name(), &call.args[..]) {
        ("ln" | "log" | "log10", [.., number])
            if may_be_zero(number) && inputs.type_of(number) != DataType::Float32 =>
        {
            (call.args.len() - 1, ZERO, None)
        }
        (name @ ("round" | "trunc"), [number, digits @ (Expr::Literal(..) | Expr::Column(_))])
            if is_double(number) =>
        {
            (0, if name == "round" { NEAR_HALF } else { NEAR_WHOLE }, Some(digits.clone()))
        }
        ("trunc" | "floor" | "ceil", [number]) if is_double(number) => {
            (0, NEAR_WHOLE, Some(lit(0)))
        }
        ("format_with_pattern", [number, pattern]) if is_double(number) => {
            let fraction = literal_text(pattern)?.split_once(['.', 'D']).unwrap_or_default().1;
            (0, HALF, Some(lit(fraction.matches(['0', '9']).count() as f64)))
        }
        ("upper", [text]) if is_text(text) => (0, UPPER_CASE, None),
        ("lower" | "initcap", [text]) if is_text(text) => (0, LOWER_CASE, None),
        (name, [text, pattern, ..])
            if name.starts_with("regexp_") && is_text(text) && may_have_dot(pattern) =>
        {
            (0, NEWLINE, None)
        }
        _ => return None,
    };
    Some((&mut call.args[position], check, digits))
}

fn may_have_dot(pattern: &Expr) -> bool {
    match pattern {
        Expr::ScalarFunction(call) => call.name() != "similar_to_escape",
        _ => literal_text(pattern)
            .is_none_or(|it| !it.starts_with("(?s") && it.replace(r"\.", "").contains('.')),
    }
}
