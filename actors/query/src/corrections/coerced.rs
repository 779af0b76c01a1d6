//! The corrections that must also see the casts that DataFusion adds. They keep all types.

use super::comparisons::scale;
use super::interval_order;
use crate::functions::builtin::intervals::{INTERVAL, INTERVAL_SECONDS, TO_INTERVAL, is_span};
use crate::functions::builtin::numbers::TO_DECIMAL;
use crate::functions::builtin::regexes::MATCH_GROUPS;
use crate::functions::builtin::times::rounded;
use crate::functions::{opaque, sorts_its_values};
use crate::plan_inputs::{CAST_NAMES, PlanInputs, change_expressions, literal_text, wrap};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::array_compact;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    Cast, Expr, ExprSchemable, LogicalPlan, Operator, cast, lit, try_cast,
};
use datafusion::optimizer::AnalyzerRule;

#[derive(Debug)]
pub(crate) struct CoercedCorrections;

impl AnalyzerRule for CoercedCorrections {
    fn name(&self) -> &str {
        "pyralog_corrections"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let corrected = plan.transform_up_with_subqueries(|plan| {
            let corrected = change_expressions(plan, |whole, inputs| {
                whole.transform_up(|part| {
                    Ok(Transformed::yes(interval_order::in_expression(
                        correct(part, inputs)?,
                        inputs,
                    )?))
                })
            });
            corrected?.map_data(interval_order::in_plan)
        });
        Ok(corrected?.data)
    }
}

fn correct(mut expression: Expr, inputs: &PlanInputs) -> Result<Expr> {
    // A hash table tells -0.0 from 0.0. Their sum with 0.0 is the same.
    let without_negative_zero = |number: &mut Expr| match inputs.type_of(number) {
        DataType::Float64 => wrap(number, |it| it + lit(0.0_f64)),
        DataType::Float32 => wrap(number, |it| it + lit(0.0_f32)),
        _ => {}
    };
    match &mut expression {
        Expr::InList(list) if inputs.type_of(&list.expr).is_floating() => {
            list.list.iter_mut().chain([&mut *list.expr]).for_each(without_negative_zero);
        }
        Expr::AggregateFunction(call) if call.params.distinct && call.func.name() == "count" => {
            call.params.args.iter_mut().for_each(without_negative_zero);
        }
        // PostgreSQL removes duplicates by sorting, and queries rely on that order.
        Expr::AggregateFunction(call)
            if sorts_its_values(&call.func)
                && call.params.distinct
                && call.params.order_by.is_empty() =>
        {
            call.params.order_by.push(call.params.args[0].clone().sort(true, false));
        }
        Expr::WindowFunction(call)
            if matches!(call.fun.name(), "lag" | "lead")
                && let [value, _, default] = &call.params.args[..]
                && let Some(ScalarValue::Float64(Some(default))) = default.as_literal()
                && let Some((_, fraction)) = default.to_string().split_once('.')
                && scale(&inputs.type_of(value))
                    .is_some_and(|scale| fraction.len() > scale as usize) =>
        {
            return plan_err!(
                "the default {default} would lose digits; cast the column to DOUBLE PRECISION"
            );
        }
        Expr::WindowFunction(call)
            if call.fun.name() == "bit_xor"
                && !call.params.window_frame.start_bound.is_unbounded()
                && call.params.args[0].nullable(&inputs.schema)? =>
        {
            return plan_err!(
                "bit_xor over a moving frame would take NULL for 0; write coalesce(…, 0)"
            );
        }
        // The optimizer would make 0 of `n # n` also for NULL, and take `-n` for the complement.
        Expr::BinaryExpr(bits)
            if matches!(
                bits.op,
                Operator::BitwiseAnd | Operator::BitwiseOr | Operator::BitwiseXor
            ) && bits.right.any_column_refs() =>
        {
            wrap(&mut bits.right, opaque);
        }
        // The optimizer would replace the match by `IS NOT NULL`, which is never NULL.
        Expr::BinaryExpr(test)
            if matches!(test.op, Operator::RegexMatch | Operator::RegexIMatch)
                && text(&test.right) == Some(".*") =>
        {
            *test.right = cast(lit(".*?"), inputs.type_of(&test.right));
        }
        _ => {}
    }
    match expression {
        Expr::Cast(conversion) => correct_cast(conversion, inputs),
        Expr::TryCast(it) if CAST_NAMES.contains(&it.field.name().as_str()) => {
            Ok(try_cast(*it.expr, it.field.data_type().clone()))
        }
        Expr::ScalarFunction(call) => Ok(correct_call(call, inputs)),
        other => Ok(other),
    }
}

fn correct_cast(mut conversion: Cast, inputs: &PlanInputs) -> Result<Expr> {
    use DataType::{Decimal128, Duration, Float64, Interval, Timestamp};
    let to = conversion.field.data_type().clone();
    // The execution would take a field with a name for the complete description of the result.
    if CAST_NAMES.contains(&conversion.field.name().as_str()) {
        conversion = Cast::new(conversion.expr, to.clone());
    }
    if !matches!(to, Decimal128(..) | Interval(_) | Timestamp(..)) {
        return Ok(Expr::Cast(conversion));
    }
    let value = &mut *conversion.expr;
    match (inputs.type_of(value), &to) {
        (Float64, Decimal128(..)) => {
            return Ok(TO_DECIMAL.call([*conversion.expr, lit(ScalarValue::new_zero(&to)?)]));
        }
        (Duration(_), &INTERVAL) => return Ok(TO_INTERVAL.call([*conversion.expr])),
        (from, &INTERVAL) if from.is_string() => {
            return Ok(TO_INTERVAL.call([cast(*conversion.expr, DataType::Utf8)]));
        }
        (Timestamp(from, _), Timestamp(to, _)) if *to < from => {
            wrap(value, |time| rounded(time, from, *to))
        }
        (from, Timestamp(to, zone)) if from.is_string() && *to < TimeUnit::Microsecond => {
            let finer = Timestamp(TimeUnit::Microsecond, zone.clone());
            wrap(value, |text| rounded(cast(text, finer), TimeUnit::Microsecond, *to));
        }
        _ => {}
    }
    Ok(Expr::Cast(conversion))
}

fn correct_call(mut call: ScalarFunction, inputs: &PlanInputs) -> Expr {
    match (call.func.name(), &mut call.args[..]) {
        // DataFusion would return the whole length of a difference in each unit, and cut its fraction.
        ("date_part", [part, span]) if is_span(&inputs.type_of(span)) => {
            let is_difference = matches!(inputs.type_of(span), DataType::Duration(_));
            wrap(
                span,
                |it| if is_difference { TO_INTERVAL.call([it]) } else { cast(it, INTERVAL) },
            );
            if text(part).is_some_and(|part| part.trim_matches('\'').eq_ignore_ascii_case("epoch"))
            {
                return INTERVAL_SECONDS.call(call.args.pop());
            }
        }
        // DataFusion omits a group without a match, so that the later ones move.
        ("regexp_match", _) => {
            let planned = inputs.type_of(&Expr::ScalarFunction(call.clone()));
            let texts =
                call.args.into_iter().chain([lit("")]).take(3).map(|it| cast(it, DataType::Utf8));
            return cast(MATCH_GROUPS.call(texts), planned);
        }
        // Today's seconds since 1970 leave a `DOUBLE` only six exact digits after the point.
        ("to_timestamp", [seconds]) if inputs.type_of(seconds).is_floating() => {
            return rounded(
                Expr::ScalarFunction(call),
                TimeUnit::Nanosecond,
                TimeUnit::Microsecond,
            );
        }
        // The optimizer makes `IN` of a written list. That gives NULL for a NULL item, and the function does not.
        ("array_has", [list, _]) if matches!(&*list, Expr::ScalarFunction(it) if it.name() == "make_array") => {
            wrap(list, array_compact)
        }
        _ => {}
    }
    Expr::ScalarFunction(call)
}

fn text(constant: &Expr) -> Option<&str> {
    match constant {
        Expr::Cast(conversion) => text(&conversion.expr),
        _ => literal_text(constant),
    }
}
