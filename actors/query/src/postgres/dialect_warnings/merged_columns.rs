//! Forms that make one column of several, and give it another type than PostgreSQL does.

use super::has_offset;
use super::messages::{DOUBLE, MERGED, MIXED, OFFSET, QUOTED};
use super::origins::{exceeds_double_scale, find, is_double, of_whole_operand};
use crate::corrections::{DOUBLE_SCALE, is_json};
use crate::functions::is_instant;
use crate::plan_inputs::{PlanInputs, case_results, literal_text};
use datafusion::arrow::datatypes::DataType::{
    self, Date32, Decimal128, Decimal256, Float32, Float64, Timestamp,
};
use datafusion::common::utils::base_type;
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join, JoinType, Operator, Union, Values, lit};

type ScopedValue<'a> = (&'a Expr, &'a PlanInputs);

pub(super) fn of_union(union: &Union, inputs: &PlanInputs) -> Option<&'static str> {
    let branches: Vec<_> = union.inputs.iter().map(|it| inputs.only(it)).collect();
    (0..union.schema.fields().len()).find_map(|index| {
        let columns: Vec<Expr> =
            branches.iter().map(|it| it.schema.qualified_field(index).into()).collect();
        of_branches(&columns.iter().zip(&branches).collect::<Vec<_>>())
    })
}

pub(super) fn of_expression(value: &Expr, inputs: &PlanInputs) -> Option<&'static str> {
    let scoped = |value| (value, inputs);
    match value {
        Expr::Case(case) => of_branches(&case_results(case).map(scoped).collect::<Vec<_>>()),
        Expr::ScalarFunction(call)
            if matches!(
                call.name(),
                "coalesce" | "greatest" | "least" | "make_array" | "nullif"
            ) =>
        {
            of_branches(&call.args.iter().map(scoped).collect::<Vec<_>>()).filter(|it| *it != MIXED)
        }
        Expr::ScalarFunction(call) if call.name().starts_with("array_") => {
            of_branches(&call.args.iter().map(scoped).collect::<Vec<_>>())
                .filter(|it| matches!(*it, DOUBLE | QUOTED))
        }
        Expr::WindowFunction(call)
            if matches!(call.fun.name(), "lag" | "lead")
                && let [value, _, default] = &call.params.args[..] =>
        {
            let is_rounded = matches!(
                [value, default].map(|it| inputs.type_of(it)),
                [Decimal128(_, kept), Decimal128(_, own)] if kept < own
            );
            (is_rounded || is_narrower(scoped(value), scoped(default)))
                .then_some(MERGED)
                .or(rounds_text(&inputs.type_of(value), scoped(default)).then_some(QUOTED))
        }
        Expr::InSubquery(InSubquery { expr, subquery, .. })
        | Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
            let rows = inputs.only(&subquery.subquery);
            let item = rows.schema.iter().next()?.into();
            of_branches(&[(expr, inputs), (&item, &rows)])
                .filter(|it| matches!(*it, DOUBLE | QUOTED))
        }
        _ => None,
    }
}

/// The planner has added the casts, with at least the scale that it gives to a double.
pub(super) fn of_values(rows: &Values, inputs: &PlanInputs) -> Option<&'static str> {
    let was_double = |cell: &Expr| match cell {
        Expr::Cast(cast)
            if let Decimal128(_, scale) | Decimal256(_, scale) =
                base_type(cast.field.data_type()) =>
        {
            scale >= DOUBLE_SCALE && exceeds_double_scale(&cast.expr, inputs)
        }
        _ => false,
    };
    let was_text = |cell: &Expr| match cell {
        Expr::Cast(cast) => rounds_text(cast.field.data_type(), (&cast.expr, inputs)),
        _ => false,
    };
    let mut cells = rows.values.iter().flatten();
    cells.find_map(|it| was_double(it).then_some(DOUBLE).or(was_text(it).then_some(QUOTED)))
}

fn of_branches(branches: &[ScopedValue<'_>]) -> Option<&'static str> {
    let types: Vec<_> = branches.iter().map(|(value, inputs)| inputs.type_of(value)).collect();
    let has = |test: fn(&DataType) -> bool| types.iter().any(test);
    let any =
        |test: fn(&Expr, &PlanInputs) -> bool| branches.iter().any(|(it, inputs)| test(it, inputs));
    let decimal = types.iter().find(|it| base_type(it).is_decimal());
    if decimal.is_some_and(|decimal| branches.iter().any(|it| rounds_text(decimal, *it))) {
        Some(QUOTED)
    } else if mixes_lists(&types) {
        Some(DOUBLE)
    } else if !has(DataType::is_string) {
        (decimal.is_some() && any(exceeds_double_scale)).then_some(DOUBLE)
    } else if has(|it| matches!(it, Date32 | Timestamp(_, None))) {
        let has_text_with_offset =
            any(|it, inputs| find(it, inputs, |part, _| has_offset(part).then_some(())).is_some());
        (has_text_with_offset && !any(is_instant)).then_some(OFFSET)
    } else {
        has(DataType::is_numeric).then_some(MIXED)
    }
}

/// True for a quoted number that may have more digits than the decimal.
fn rounds_text(decimal: &DataType, (value, inputs): ScopedValue<'_>) -> bool {
    let (Decimal128(_, scale) | Decimal256(_, scale)) = base_type(decimal) else { return false };
    let is_long = |text: &&str| {
        text.split_once('.')
            .is_some_and(|(_, it)| it.trim_end_matches('0').len() > scale.max(0) as usize)
    };
    base_type(&inputs.type_of(value)).is_string()
        && find(value, inputs, |part, _| literal_text(part).filter(is_long).map(drop)).is_some()
}

/// A double in a list does not keep its shortest digits when it becomes a decimal.
pub(super) fn mixes_lists(types: &[DataType]) -> bool {
    let mut items = types.iter().filter(|it| it.is_list()).map(base_type);
    items.clone().any(|it| it.is_decimal()) && items.any(|it| it.is_floating())
}

/// For `USING`, `INTERSECT` and `EXCEPT`.
pub(super) fn of_join(join: &Join, inputs: &PlanInputs) -> Option<&'static str> {
    let sides = [inputs.only(&join.left), inputs.only(&join.right)];
    let keys = join.on.iter().map(|(left, right)| ((left, &sides[0]), (right, &sides[1])));
    // The condition that has replaced `USING` begins with `true`.
    let conditions = join.filter.iter().map(split_conjunction).filter(|all| *all[0] == lit(true));
    let compared = conditions.flatten().filter_map(|condition| match condition {
        Expr::BinaryExpr(it) if it.op == Operator::Eq => {
            Some(((&*it.left, inputs), (&*it.right, inputs)))
        }
        _ => None,
    });
    let loses_type = |(left, right)| match join.join_type {
        JoinType::Full => false,
        JoinType::Right => is_narrower(right, left),
        _ => is_narrower(left, right),
    };
    keys.chain(compared).find_map(|(left, right)| {
        let of_doubles = || of_branches(&[left, right]).filter(|it| matches!(*it, DOUBLE | QUOTED));
        loses_type((left, right)).then_some(MERGED).or_else(of_doubles)
    })
}

fn is_narrower(
    (kept, kept_inputs): ScopedValue<'_>,
    (other, other_inputs): ScopedValue<'_>,
) -> bool {
    match (kept_inputs.type_of(kept), other_inputs.type_of(other)) {
        (Date32, Timestamp(..)) => true,
        (Float32, Float64) => is_double(other, other_inputs),
        (Decimal128(..) | Decimal256(..), Float32 | Float64) => {
            exceeds_double_scale(other, other_inputs)
        }
        (Timestamp(_, None), Timestamp(_, zone)) => {
            (zone.is_some() || is_instant(other, other_inputs)) && !is_instant(kept, kept_inputs)
        }
        (narrow, wide) if narrow.is_string() && !wide.is_null() => {
            !wide.is_string() || is_json(other, other_inputs) && !is_json(kept, kept_inputs)
        }
        (narrow, wide) if narrow.is_integer() && wide.is_integer() => {
            of_whole_operand(other, other_inputs).is_some()
                && of_whole_operand(kept, kept_inputs).is_none()
        }
        (narrow, wide) => narrow.is_integer() && wide.is_numeric(),
    }
}
