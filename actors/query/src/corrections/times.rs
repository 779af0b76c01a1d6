//! Dates with intervals, times in text constants, and instants without a zone.

use super::copies::CopyBudget;
use crate::functions::builtin::times::{LOCAL_TIME, TIME_ZONE, ZONED_PARAMETER};
use crate::functions::is_instant;
use crate::plan_inputs::{PlanInputs, compared_operands, literal_text, wrap};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use pyralog_columns::UTC;

const NANOSECONDS_PER_DAY: i64 = 86_400_000_000_000;
/// DataFusion compares a time and a text in nanoseconds, which cover only these years.
const NANOSECOND_YEARS: std::ops::Range<u32> = 1678..2262;

/// Makes a date a timestamp if an interval may add a part of a day. DataFusion would drop that part.
#[derive(Debug)]
pub(crate) struct DateArithmetic;

impl ExprPlanner for DateArithmetic {
    fn plan_binary_op(
        &self,
        mut sum: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_date = |side: &Expr| matches!(side.get_type(schema), Ok(DataType::Date32));
        let has_hours = |side: &Expr| {
            matches!(side.get_type(schema), Ok(DataType::Interval(_))) && !is_whole_days(side)
        };
        let to_time = |date| cast(date, DataType::Timestamp(TimeUnit::Microsecond, None));
        // The right side of a chain is short, so it is checked first.
        match sum.op {
            BinaryOperator::Plus | BinaryOperator::Minus
                if has_hours(&sum.right) && is_date(&sum.left) =>
            {
                sum.left = to_time(sum.left)
            }
            BinaryOperator::Plus if is_date(&sum.right) && has_hours(&sum.left) => {
                sum.right = to_time(sum.right)
            }
            _ => {}
        }
        Ok(PlannerResult::Original(sum))
    }
}

fn is_whole_days(interval: &Expr) -> bool {
    let value = match interval {
        Expr::Negative(inner) => return is_whole_days(inner),
        Expr::BinaryExpr(sum) => return is_whole_days(&sum.left) && is_whole_days(&sum.right),
        Expr::Cast(cast) => {
            cast.expr.as_literal().and_then(|text| text.cast_to(cast.field.data_type()).ok())
        }
        _ => interval.as_literal().cloned(),
    };
    matches!(value, Some(ScalarValue::IntervalMonthDayNano(Some(parts))) if parts.nanoseconds % NANOSECONDS_PER_DAY == 0)
}

pub(super) fn correct(expression: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let wanted = match &expression {
        Expr::Cast(cast) => Some(cast.field.data_type().clone()),
        Expr::Between(between) => between.expr.get_type(schema).ok(),
        Expr::InList(list) => list.expr.get_type(schema).ok(),
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            match [left, right].map(|side| literal_text(side).or(far_time(side))) {
                [Some(_), None] => right.get_type(schema).ok(),
                [None, Some(_)] => left.get_type(schema).ok(),
                _ => None,
            }
        }
        _ => None,
    };
    let Some(wanted @ DataType::Timestamp(..)) = wanted else {
        return Ok(Transformed::no(expression));
    };
    expression.map_children(|side| {
        Ok(match far_time(&side) {
            Some(time) => Transformed::yes(cast(
                with_seconds(time).unwrap_or_else(|| lit(time)),
                wanted.clone(),
            )),
            None => literal_text(&side)
                .and_then(with_seconds)
                .map_or_else(|| Transformed::no(side), Transformed::yes),
        })
    })
}

/// `BETWEEN` gives both bounds the same unit. Two comparisons can each have their own.
pub(super) fn split_far_range(
    expression: Expr,
    copies: &mut CopyBudget,
) -> Result<Transformed<Expr>> {
    match expression {
        Expr::Between(range) if far_time(&range.low).or(far_time(&range.high)).is_some() => {
            let is_within =
                copies.copy(&range.expr)?.gt_eq(*range.low).and(range.expr.lt_eq(*range.high));
            Ok(Transformed::yes(if range.negated { !is_within } else { is_within }))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// The text of a constant date or time that lies outside of `NANOSECOND_YEARS`.
fn far_time(constant: &Expr) -> Option<&str> {
    if let Expr::Cast(cast) = constant {
        return far_time(&cast.expr).filter(|time| match cast.field.data_type() {
            DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
                matches!(zone.as_deref(), None | Some(UTC))
            }
            DataType::Date32 => time.len() == "9999-12-31".len(),
            _ => false,
        });
    }
    let time = literal_text(constant)?;
    let year = time.get(..5)?.strip_suffix('-')?.parse().ok()?;
    (!NANOSECOND_YEARS.contains(&year)).then_some(time)
}

/// DataFusion cannot read a time that ends with its minute. `None` for all other texts.
fn with_seconds(time: &str) -> Option<Expr> {
    time.split_at_checked("2024-01-31 12:30".len())
        .filter(|(minute, rest)| minute.as_bytes()[13] == b':' && !rest.starts_with(':'))
        .map(|(minute, zone)| lit(format!("{minute}:00{zone}")))
}

/// `_timestamp` and `now()` are instants, although their type has no zone.
pub(super) fn correct_instants(
    mut expression: Expr,
    inputs: &PlanInputs,
) -> Result<Transformed<Expr>> {
    if let Expr::ScalarFunction(call) = &expression
        && let [_, time] = &call.args[..]
        && call.name() == TIME_ZONE.name
        && matches!(inputs.type_of(time), DataType::Timestamp(_, None))
        && is_instant(time, inputs)
    {
        return plan_err!(
            "timezone would take this instant for a local time; write timezone(zone, time::timestamptz)"
        );
    }
    let operands = compared_operands(&mut expression);
    let has_zone =
        |operand: &Expr| matches!(inputs.type_of(operand), DataType::Timestamp(_, Some(_)));
    if !operands.iter().any(|it| in_utc(it).is_some())
        || !operands.iter().any(|it| has_zone(it) || is_instant(it, inputs))
    {
        return Ok(Transformed::no(expression));
    }
    operands.into_iter().for_each(|it| wrap(it, |operand| in_utc(&operand).unwrap_or(operand)));
    Ok(Transformed::yes(expression))
}

/// The value in UTC of a parameter with an offset. An item of an array parameter has a cast around it.
fn in_utc(operand: &Expr) -> Option<Expr> {
    match operand {
        Expr::Cast(cast) if *cast.field.data_type() == LOCAL_TIME => in_utc(&cast.expr),
        Expr::ScalarFunction(call) if call.name() == ZONED_PARAMETER.name => {
            call.args.last().cloned()
        }
        _ => None,
    }
}
