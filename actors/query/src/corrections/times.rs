//! Dates with intervals, times in text constants, and the patterns of `to_char`.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;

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
        Expr::ScalarFunction(call)
            if call.name() == "to_char" && call.args.get(1).is_some_and(is_postgres_pattern) =>
        {
            return plan_err!("to_char takes a pattern of strftime here, such as '%Y-%m-%d %H:%M'");
        }
        Expr::Cast(cast) => Some(cast.field.data_type().clone()),
        Expr::Between(between) => between.expr.get_type(schema).ok(),
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            match (text(left), text(right)) {
                (Some(_), None) => right.get_type(schema).ok(),
                (None, Some(_)) => left.get_type(schema).ok(),
                _ => None,
            }
        }
        _ => None,
    };
    let Some(wanted @ DataType::Timestamp(..)) = wanted else {
        return Ok(Transformed::no(expression));
    };
    expression.map_children(|side| {
        Ok(match text(&side).and_then(|time| readable_time(time, &wanted)) {
            Some(time) => Transformed::yes(time),
            None => Transformed::no(side),
        })
    })
}

/// `None` if DataFusion can read the text as it is.
fn readable_time(time: &str, wanted: &DataType) -> Option<Expr> {
    let is_far = !NANOSECOND_YEARS.contains(&time.get(..4)?.parse().ok()?);
    let completed = time
        .split_at_checked("2024-01-31 12:30".len())
        .filter(|(minute, rest)| minute.as_bytes()[13] == b':' && !rest.starts_with(':'))
        .map(|(minute, zone)| lit(format!("{minute}:00{zone}")));
    if is_far {
        Some(cast(completed.unwrap_or_else(|| lit(time)), wanted.clone()))
    } else {
        completed
    }
}

/// `to_char` would return such a pattern unchanged.
fn is_postgres_pattern(pattern: &Expr) -> bool {
    match pattern {
        Expr::Cast(cast) => is_postgres_pattern(&cast.expr),
        // The two names are DataFusion's formats for durations.
        _ => text(pattern).is_some_and(|pattern| {
            !pattern.contains('%')
                && pattern.contains(char::is_alphanumeric)
                && !matches!(pattern, "pretty" | "ISO8601")
        }),
    }
}

fn text(expression: &Expr) -> Option<&str> {
    expression.as_literal()?.try_as_str()?
}
