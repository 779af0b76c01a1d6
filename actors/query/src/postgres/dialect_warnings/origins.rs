//! Follows a value to the expressions that have computed it, to learn its type in PostgreSQL.

use super::messages::{PART, ROUNDED, SUM};
use crate::functions::builtin::intervals::is_span;
use crate::plan_inputs::{ColumnOrigin, PlanInputs, case_results};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator::{Minus, Multiply, Plus};
use datafusion::logical_expr::{BinaryExpr, Expr};
use std::collections::VecDeque;

const SEARCH_STEPS_MAX: usize = 200;

/// Finds a part that is no integer in PostgreSQL.
pub(super) fn of_whole_operand(number: &Expr, inputs: &PlanInputs) -> Option<&'static str> {
    let mut found = None;
    visit(number, inputs, &mut { SEARCH_STEPS_MAX }, &mut |part, inputs| {
        found = found.or(match operands(part) {
            ("date_part", _) => Some(PART),
            ("round" | "factorial", _) => Some(ROUNDED),
            ("sum", values) if values.iter().any(|it| inputs.type_of(it) == DataType::Int64) => {
                Some(SUM)
            }
            _ => None,
        });
    });
    found
}

/// The constants with a point that a number is computed from.
pub(super) fn fractions_in(number: &Expr, inputs: &PlanInputs) -> Vec<f64> {
    let mut found = Vec::new();
    visit(number, inputs, &mut { SEARCH_STEPS_MAX }, &mut |part, _| {
        if let Expr::Literal(ScalarValue::Float64(constant), _) = part {
            found.extend(*constant);
        }
    });
    found
}

/// True for a date to which an interval was added.
pub(super) fn is_date_sum(date: &Expr, inputs: &PlanInputs) -> bool {
    let mut has_interval = false;
    if inputs.type_of(date) == DataType::Date32 {
        visit(date, inputs, &mut { SEARCH_STEPS_MAX }, &mut |part, inputs| {
            has_interval |= is_span(&inputs.type_of(part))
        });
    }
    has_interval
}

/// In PostgreSQL, each value has its own scale. True if that is always the scale of our type.
pub(super) fn has_one_scale(number: &Expr, inputs: &PlanInputs, steps_left: &mut usize) -> bool {
    *steps_left = steps_left.saturating_sub(1);
    let operands = match number {
        _ if *steps_left == 0 => return false,
        Expr::Column(_) => {
            return match inputs.origins(number)[..] {
                [ColumnOrigin::Computed(origin, plan)] => {
                    has_one_scale(origin, &PlanInputs::of(plan), steps_left)
                }
                ref origins => origins.len() == 1,
            };
        }
        Expr::Cast(_) | Expr::Literal(..) => return true,
        Expr::ScalarFunction(call) if call.name() == "round" => return true,
        Expr::AggregateFunction(call) if call.func.name() != "avg" => {
            call.params.args.iter().collect()
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Plus | Minus | Multiply, right }) => {
            vec![&**left, right]
        }
        _ => return inputs.type_of(number).is_integer(),
    };
    operands.into_iter().all(|it| has_one_scale(it, inputs, steps_left))
}

/// Visits a value and all that its type can depend on. A cast ends the search.
fn visit(
    value: &Expr,
    inputs: &PlanInputs,
    steps_left: &mut usize,
    see: &mut dyn FnMut(&Expr, &PlanInputs),
) {
    let Some(fewer) = steps_left.checked_sub(1) else { return };
    *steps_left = fewer;
    see(value, inputs);
    operands(value).1.into_iter().for_each(|part| visit(part, inputs, steps_left, see));
    let mut origins = VecDeque::from(inputs.origins(value));
    while let Some(origin) = origins.pop_front() {
        match origin {
            ColumnOrigin::Computed(origin, plan) => {
                visit(origin, &PlanInputs::of(plan), steps_left, see)
            }
            other => origins.extend(other.sources().unwrap_or_default()),
        }
    }
}

/// Also returns the name of a function.
fn operands(value: &Expr) -> (&str, Vec<&Expr>) {
    match value {
        Expr::BinaryExpr(it) => ("", vec![&it.right, &it.left]),
        Expr::Negative(inner) => ("", vec![inner]),
        Expr::Case(case) => ("", case_results(case).collect()),
        Expr::ScalarFunction(call) => (call.name(), call.args.iter().collect()),
        Expr::AggregateFunction(call) => (call.func.name(), call.params.args.iter().collect()),
        Expr::WindowFunction(call) => (call.fun.name(), call.params.args.iter().collect()),
        _ => ("", Vec::new()),
    }
}
