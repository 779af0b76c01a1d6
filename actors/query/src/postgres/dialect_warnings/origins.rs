//! Follows a value to the expressions that have computed it, to learn its type in PostgreSQL.

use super::messages::{PART, ROUNDED, SUM};
use crate::corrections::{find_fraction_function, fits_double_scale};
use crate::functions::builtin::intervals::is_span;
use crate::plan_inputs::{
    PlanInputs, SearchStep, ValuePart, case_results, function_call, returned_arguments, type_in,
};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::base_type;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::Operator::{Divide, Minus, Multiply, Plus};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan};

/// Finds a part that is no integer in PostgreSQL.
pub(super) fn of_whole_operand(number: &Expr, inputs: &PlanInputs) -> Option<&'static str> {
    find_fraction_function(number, inputs).map(|name| match name {
        "date_part" => PART,
        "sum" => SUM,
        _ => ROUNDED,
    })
}

/// The constants with a point that a number is computed from.
pub(super) fn fractions_in(number: &Expr, inputs: &PlanInputs) -> Vec<f64> {
    let mut found = Vec::new();
    find::<()>(number, inputs, |part, _| {
        if let Expr::Literal(ScalarValue::Float64(constant), _) = part {
            found.extend(*constant);
        }
        None
    });
    found
}

/// True for a floating-point number that is one in PostgreSQL too. A constant with a point is a decimal there.
pub(super) fn is_double(number: &Expr, inputs: &PlanInputs) -> bool {
    let found = inputs.search(number, |part| match part {
        ValuePart::Stored(plan @ LogicalPlan::TableScan(_), index) => {
            SearchStep::found_if(base_type(plan.schema().field(index).data_type()).is_floating())
        }
        ValuePart::Computed(number, schema)
            if !base_type(&type_in(number, schema)).is_floating() =>
        {
            SearchStep::Skip
        }
        ValuePart::Computed(Expr::Cast(_), _) | ValuePart::Unresolved(_) => SearchStep::Found(()),
        ValuePart::Computed(number, schema) => match operands(number) {
            ("", all) if all.is_empty() => SearchStep::Sources,
            (function, all)
                if function == "avg" || all.iter().any(|it| type_in(it, schema).is_floating()) =>
            {
                SearchStep::Operands(all)
            }
            _ => SearchStep::Found(()),
        },
        ValuePart::Stored(..) => SearchStep::Sources,
    });
    found.is_some()
}

/// True for a floating-point number that may change when it becomes a decimal.
pub(super) fn exceeds_double_scale(number: &Expr, inputs: &PlanInputs) -> bool {
    let long_fraction = inputs.search(number, |part| {
        let ValuePart::Computed(number, schema) = part else { return SearchStep::Sources };
        let is_floating = |it: &Expr| base_type(&type_in(it, schema)).is_floating();
        let (function, all) = operands(number);
        let keeps_scale = match number {
            _ if !is_floating(number) || matches!(function, "ceil" | "floor") => {
                return SearchStep::Skip;
            }
            Expr::Literal(ScalarValue::Float64(constant), _) => {
                constant.is_none_or(fits_double_scale)
            }
            Expr::BinaryExpr(it) if it.op == Multiply => {
                all.iter().any(|it| type_in(it, schema).is_integer())
            }
            Expr::BinaryExpr(it) if let Some(quotient) = constant_quotient(it) => {
                fits_double_scale(quotient)
            }
            Expr::BinaryExpr(it) => matches!(it.op, Plus | Minus),
            _ => {
                matches!(function, "" | "abs" | "round" | "sum" | "trunc")
                    || returned_arguments(number).is_some()
            }
        };
        match keeps_scale {
            false => SearchStep::Found(()),
            true if all.is_empty() => SearchStep::Sources,
            true => SearchStep::Operands(all),
        }
    });
    long_fraction.is_some() || is_double(number, inputs)
}

/// True for a date to which an interval was added.
pub(super) fn is_date_sum(date: &Expr, inputs: &PlanInputs) -> bool {
    // The type of a chain of operators takes long to compute, and its operands are visited anyway.
    let interval = |part: &Expr, schema: &DFSchema| match part {
        Expr::BinaryExpr(chain) if matches!(*chain.left, Expr::BinaryExpr(_)) => None,
        _ => is_span(&type_in(part, schema)).then_some(()),
    };
    inputs.type_of(date) == DataType::Date32 && find(date, inputs, interval).is_some()
}

/// In PostgreSQL, each value has its own scale. True if that is always the scale of our type.
pub(super) fn has_one_scale(number: &Expr, inputs: &PlanInputs) -> bool {
    let other_scale = inputs.search(number, |part| match part {
        ValuePart::Unresolved(_) => SearchStep::Found(()),
        ValuePart::Stored(LogicalPlan::Values(rows), _) if rows.values.len() == 1 => {
            SearchStep::Sources
        }
        ValuePart::Stored(plan, _) => {
            SearchStep::found_if(!matches!(plan, LogicalPlan::TableScan(_)))
        }
        ValuePart::Computed(number, schema) => match number {
            Expr::Column(_) => SearchStep::Sources,
            Expr::Cast(_) | Expr::Literal(..) => SearchStep::Skip,
            Expr::ScalarFunction(call) if call.name() == "round" => SearchStep::Skip,
            Expr::AggregateFunction(call) if call.func.name() != "avg" => {
                SearchStep::Operands(call.params.args.iter().collect())
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Plus | Minus | Multiply, right }) => {
                SearchStep::Operands(vec![left, right])
            }
            _ => SearchStep::found_if(!type_in(number, schema).is_integer()),
        },
    });
    other_scale.is_none()
}

/// Searches a value and all that its type can depend on. A cast ends the search.
pub(super) fn find<T>(
    value: &Expr,
    inputs: &PlanInputs,
    mut test: impl FnMut(&Expr, &DFSchema) -> Option<T>,
) -> Option<T> {
    inputs.search(value, |part| {
        let ValuePart::Computed(part, schema) = part else { return SearchStep::Sources };
        match (test(part, schema), operands(part).1) {
            (Some(found), _) => SearchStep::Found(found),
            (None, operands) if operands.is_empty() => SearchStep::Sources,
            (None, operands) => SearchStep::Operands(operands),
        }
    })
}

/// Also returns the name of a function.
fn operands(value: &Expr) -> (&str, Vec<&Expr>) {
    match value {
        Expr::BinaryExpr(it) => ("", vec![&it.right, &it.left]),
        Expr::Negative(inner) => ("", vec![inner]),
        Expr::Case(case) => ("", case_results(case).collect()),
        _ if let Some((name, arguments)) = function_call(value) => {
            (name, arguments.iter().collect())
        }
        _ => ("", Vec::new()),
    }
}

fn constant_quotient(BinaryExpr { left, op, right }: &BinaryExpr) -> Option<f64> {
    let number = |side: &Expr| match side.as_literal()? {
        ScalarValue::Float64(number) => *number,
        ScalarValue::Int64(number) => number.map(|it| it as f64),
        _ => None,
    };
    // Only a short result is exact in PostgreSQL too.
    Some(number(left)? / number(right)?).filter(|it| *op == Divide && !super::is_inexact(it))
}
