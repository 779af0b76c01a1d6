//! Warns of forms that keep the result of earlier releases, although PostgreSQL has another one. Each warning
//! names a form that means the same in both.

mod json_keys;
mod merged_columns;
mod messages;
mod origins;
mod values;

use super::catalog::is_catalog_table;
use super::functions::SIZE_FUNCTIONS;
use super::parameters::without_offset;
use super::rewriting::ESCAPED;
use crate::QueryWarnings;
use crate::corrections::{ComparedDecimals, is_json, is_whole, row_fields};
use crate::functions::builtin::intervals::is_span;
use crate::functions::builtin::times::ZONED_PARAMETER;
use crate::functions::is_instant;
use crate::plan_inputs::{
    IMPLICIT_CAST, PlanInputs, change_named_expressions, compared_operands, function_call,
    literal_text, traversal,
};
use crate::syntax::{constant_text, short_name};
use crate::visiting::has_expression;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::utils::base_type;
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::Operator::{self, Divide, Minus, Modulo, Multiply, Plus};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use messages::*;
use origins::{
    exceeds_double_scale, fractions_in, has_one_scale, is_date_sum, is_double, of_whole_operand,
};
use pyralog_columns::{SystemColumn, UTC};

const PLAIN_NUMERIC: DataType = DataType::Decimal128(38, 10);

/// The plan does not show how a type was written.
pub(crate) fn warn_of_syntax(statement: &Statement, warnings: &QueryWarnings) {
    let Statement::Statement(sql) = statement else { return };
    if json_keys::may_be_generated(sql) {
        warnings.add(JSON_KEY);
    }
    has_expression(sql, |part| {
        match part {
            ast::Expr::Cast { data_type: ast::DataType::Float(_), .. } => warnings.add(FLOAT),
            ast::Expr::Cast {
                data_type: ast::DataType::Char(_) | ast::DataType::Character(_),
                ..
            } => warnings.add(CHAR),
            ast::Expr::Cast { data_type: ast::DataType::Uuid, expr, .. }
                if constant_text(expr)
                    .is_some_and(|it| it.len() != 36 || it != it.to_lowercase()) =>
            {
                warnings.add(UUID)
            }
            ast::Expr::Value(ast::ValueWithSpan {
                value: ast::Value::Number(digits, _), ..
            }) if digits.parse::<u64>().is_err()
                && digits.trim_matches(['0', '.']).len() > f64::DIGITS as usize =>
            {
                warnings.add(FRACTION)
            }
            // Without its sign, such a constant still fits an unsigned integer.
            ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr }
                if let ast::Expr::Value(constant) = &**expr
                    && let ast::Value::Number(digits, _) = &constant.value
                    && digits.parse::<u64>().is_ok_and(|it| it > i64::MIN.unsigned_abs()) =>
            {
                warnings.add(FRACTION)
            }
            ast::Expr::Interval(it)
                if constant_text(&it.value).is_some_and(|it| {
                    it.split_once("year").is_some_and(|(years, _)| years.contains('.'))
                }) =>
            {
                warnings.add(TIME_DIGITS)
            }
            ast::Expr::Function(call) if SIZE_FUNCTIONS.contains(&&*short_name(&call.name)) => {
                warnings.add(SIZE)
            }
            _ => {}
        }
        false
    });
}

/// Also adds the calls that warn of values while the query runs.
pub(crate) fn warn_of_plan(
    plan: LogicalPlan,
    state: &SessionState,
    warnings: &QueryWarnings,
) -> Result<LogicalPlan> {
    if plan.schema().fields().iter().any(|it| matches!(it.data_type(), DataType::Struct(_))) {
        warnings.add(NESTED_TEXT);
    }
    of_row_order(&plan).into_iter().for_each(|it| warnings.add(it));
    traversal::downwards(plan, |plan, inputs| {
        of_plan(&plan, inputs).into_iter().for_each(|it| warnings.add(it));
        let is_sort = matches!(plan, LogicalPlan::Sort(_));
        let checked = change_named_expressions(plan, |whole| {
            if is_sort && is_json(&whole, inputs) {
                warnings.add(JSON_ORDER);
            } else if is_sort && inputs.type_of(&whole).is_list() {
                warnings.add(NULL_ITEM);
            }
            warn_of_parts(&whole, inputs, warnings)?;
            whole.transform_up(|mut part| {
                let operands: Vec<_> =
                    compared_operands(&mut part).into_iter().map(|it| &*it).collect();
                of_comparison(&operands, inputs).into_iter().for_each(|it| warnings.add(it));
                values::add_check(&mut part, inputs, state)?;
                Ok(Transformed::yes(part))
            })
        });
        if inputs.check_searches().is_err() {
            warnings.add(UNCHECKED);
        }
        checked
    })
}

fn of_plan(plan: &LogicalPlan, inputs: &PlanInputs) -> Option<&'static str> {
    match plan {
        LogicalPlan::Union(union) => merged_columns::of_union(union, inputs),
        LogicalPlan::Values(rows) => merged_columns::of_values(rows, inputs),
        LogicalPlan::Join(join) => merged_columns::of_join(join, inputs),
        LogicalPlan::Unnest(unnest) => {
            let mut items = unnest
                .list_type_columns
                .iter()
                .map(|(_, it)| unnest.schema.qualified_field_from_column(&it.output_column));
            items.any(|it| it.is_ok_and(|(_, it)| it.data_type().is_list())).then_some(INNER_LISTS)
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Limit(_) => {
            of_row_order(plan.inputs()[0])
        }
        // The planner has added the casts.
        LogicalPlan::RecursiveQuery(query) => {
            let inputs = PlanInputs::of(&query.recursive_term);
            let loses_digits = |step: Expr| match &step.unalias() {
                Expr::Cast(cast) if let DataType::Decimal128(_, scale) = cast.field.data_type() => {
                    match inputs.type_of(&cast.expr) {
                        DataType::Decimal128(_, own) => own > *scale,
                        other => other.is_floating(),
                    }
                }
                _ => false,
            };
            query.recursive_term.expressions().into_iter().any(loses_digits).then_some(RECURSION)
        }
        _ => None,
    }
}

/// Finds a sort whose order PostgreSQL would keep through `unnest`.
fn of_row_order(mut rows: &LogicalPlan) -> Option<&'static str> {
    let mut warning = None;
    loop {
        match rows {
            LogicalPlan::Sort(_) => return warning,
            LogicalPlan::Unnest(_) => warning = Some(UNNEST_ORDER),
            LogicalPlan::Projection(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Limit(_) => {}
            _ => return None,
        }
        rows = rows.inputs()[0];
    }
}

pub(crate) fn reads_catalog(plan: &LogicalPlan) -> Result<bool> {
    let end = plan.apply_with_subqueries(|node| {
        Ok(match node {
            LogicalPlan::TableScan(scan)
                if is_catalog_table(
                    scan.table_name.to_string().trim_start_matches("pg_catalog."),
                ) =>
            {
                TreeNodeRecursion::Stop
            }
            _ => TreeNodeRecursion::Continue,
        })
    });
    Ok(end? == TreeNodeRecursion::Stop)
}

fn warn_of_parts(whole: &Expr, inputs: &PlanInputs, warnings: &QueryWarnings) -> Result<()> {
    let mut pending = vec![(whole, None)];
    while let Some((part, parent)) = pending.pop() {
        let warning = match part {
            Expr::Cast(it)
                if it.field.name() == IMPLICIT_CAST && it.field.data_type().is_string() =>
            {
                None
            }
            Expr::Cast(cast) => of_cast(&cast.expr, cast.field.data_type(), inputs),
            Expr::BinaryExpr(operation) => of_operator(operation, inputs),
            Expr::ScalarFunction(call) => of_call(call.name(), &call.args, inputs),
            _ if sums_fractions(part, inputs) => Some(FRACTION),
            _ if sums_reals(part, inputs) => Some(REAL_SUM),
            Expr::InList(it)
                if it.list.len() > 1 && inputs.type_of(&it.expr) == DataType::Float32 =>
            {
                let mut constants = it.list.iter().flat_map(|item| fractions_in(item, inputs));
                constants.any(|it| f64::from(it as f32) != it).then_some(REAL_LIST)
            }
            Expr::AggregateFunction(call) => {
                let distinct = call.params.args.iter().filter(|_| call.params.distinct);
                let mut compared = distinct.chain(call.params.order_by.iter().map(|it| &it.expr));
                (call.func.name() == "regr_r2")
                    .then_some(FIT)
                    .or(compared.any(|it| is_json(it, inputs)).then_some(JSON_ORDER))
            }
            Expr::Literal(..) => literal_text(part).and_then(of_time_constant),
            // The place that uses an average shows whether it is rounded.
            Expr::Column(column) => match (column.name.get(..4), inputs.type_of(part)) {
                (Some("avg("), kind) if kind.is_decimal() => Some(QUOTIENT),
                (Some("avg(" | "sum("), DataType::Duration(_)) => Some(SPAN_SUM),
                _ => None,
            },
            _ => None,
        };
        let is_harmless =
            |warning: &&str| parent.is_some_and(|parent| hides(parent, part, warning, inputs));
        warning.filter(|it| !is_harmless(it)).into_iter().for_each(|it| warnings.add(it));
        merged_columns::of_expression(part, inputs).into_iter().for_each(|it| warnings.add(it));
        part.apply_children(|child| {
            pending.push((child, Some(part)));
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(())
}

/// True if the expression around a part has the same result in both systems.
fn hides(parent: &Expr, part: &Expr, warning: &str, inputs: &PlanInputs) -> bool {
    // PostgreSQL counts an offset westwards, and takes an abbreviation for a fixed offset.
    let converts_instant = || match (part, inputs.type_of(part)) {
        (Expr::Cast(it), DataType::Timestamp(_, Some(zone))) => {
            zone.contains('/')
                && matches!(inputs.type_of(&it.expr), DataType::Timestamp(_, Some(_)))
        }
        _ => false,
    };
    match (parent, warning) {
        (Expr::Alias(alias), LIST) => alias.name.starts_with("__unnest_placeholder"),
        (Expr::Cast(cast), ZONE) => {
            *cast.field.data_type() == DataType::Date32 && converts_instant()
        }
        (Expr::ScalarFunction(call), _) => match (call.name(), &call.args[..], warning) {
            (
                "round",
                [_] | [_, Expr::Literal(ScalarValue::Int64(Some(..4)), _)],
                QUOTIENT | NUMERIC,
            )
            | ("floor" | "trunc", [_], SECOND)
            | ("trunc", [_], QUOTIENT) => true,
            ("format_with_pattern", _, ZONE) => converts_instant(),
            ("date_part", [unit, _], ZONE) => !is_unit(unit, "epoch") && converts_instant(),
            ("date_part", [unit, _], SPAN_SUM) => is_unit(unit, "epoch"),
            (name, _, OFFSET) => name == ZONED_PARAMETER.name,
            _ => false,
        },
        _ => false,
    }
}

fn of_cast(value: &Expr, to: &DataType, inputs: &PlanInputs) -> Option<&'static str> {
    let from = inputs.type_of(value);
    match to {
        DataType::Utf8View if is_json(value, inputs) => Some(JSON_TEXT),
        DataType::Utf8View if from.is_binary() => Some(BYTES_TEXT),
        _ if to.is_string() && from.is_nested() => Some(NESTED_TEXT),
        _ if to.is_string() => of_text(value, inputs),
        _ if to.is_integer() => {
            let has_fraction = from.is_floating() || matches!(from, DataType::Decimal128(_, 1..));
            let is_rounded = matches!(value, Expr::ScalarFunction(call) if call.args.len() == 1 && matches!(call.name(), "round" | "trunc" | "floor" | "ceil"));
            (has_fraction && !is_rounded && !is_whole(value, inputs)).then_some(CUT)
        }
        DataType::Decimal128(..) if from == DataType::Float32 => Some(REAL),
        &PLAIN_NUMERIC => {
            let digits =
                |number: String| number.split_once('.').map_or(0, |(_, digits)| digits.len());
            let is_long =
                value.as_literal().map_or(from.is_floating(), |it| digits(it.to_string()) > 10);
            (is_long || matches!(from, DataType::Decimal128(_, 11..))).then_some(NUMERIC)
        }
        DataType::Timestamp(_, Some(zone)) => (!matches!(&**zone, UTC | "UTC")).then_some(ZONE),
        DataType::Timestamp(_, None) | DataType::Date32 => has_offset(value).then_some(OFFSET),
        _ => None,
    }
}

fn of_text(value: &Expr, inputs: &PlanInputs) -> Option<&'static str> {
    let from = &inputs.type_of(value);
    let is_time = is_span(from) || matches!(from, DataType::Timestamp(..) | DataType::Time64(_));
    is_time
        .then_some(TIME_TEXT)
        .or(from.is_floating().then_some(NUMBER_TEXT))
        .or(is_date_sum(value, inputs).then_some(DATE_SUM))
        .or((*from == PLAIN_NUMERIC).then_some(NUMERIC))
        .or((from.is_decimal() && !has_one_scale(value, inputs)).then_some(SCALE))
}

fn of_operator(
    BinaryExpr { left, op, right }: &BinaryExpr,
    inputs: &PlanInputs,
) -> Option<&'static str> {
    let sides = [&**left, &**right];
    match op {
        // The walk visits a nested `||` separately.
        Operator::StringConcat => {
            let mut parts =
                sides.into_iter().filter(|it| !matches!(it, Expr::BinaryExpr(it) if it.op == *op));
            parts.find_map(|side| {
                // The other side may be a text here, and `jsonb` in PostgreSQL.
                let is_object = literal_text(side)
                    .map(str::trim)
                    .is_some_and(|it| it.starts_with('{') && it.ends_with('}') && it.contains('"'));
                of_text(side, inputs).or((is_object || is_json(side, inputs)).then_some(JSON_ORDER))
            })
        }
        Operator::RegexMatch
        | Operator::RegexIMatch
        | Operator::RegexNotMatch
        | Operator::RegexNotIMatch => of_regex(right),
        Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
            inputs.type_of(right).is_list().then_some(NULL_ITEM)
        }
        Operator::BitwiseShiftLeft => {
            (left.as_literal().is_some() || inputs.type_of(left) != DataType::Int64).then_some(BITS)
        }
        Minus if sides.iter().rev().all(|it| inputs.type_of(it) == DataType::Date32) => {
            sides.iter().any(|it| is_date_sum(it, inputs)).then_some(DATE_SUM)
        }
        Plus | Minus | Multiply | Divide | Modulo => {
            let types = sides.map(|side| inputs.type_of(side));
            let fractions = sides.map(|side| fractions_in(side, inputs));
            let is_exact = |index: usize| types[index].is_decimal() || is_fraction(sides[index]);
            // An unsigned number beside a signed one becomes a decimal.
            let is_decimal = types.iter().any(DataType::is_decimal)
                || types.contains(&DataType::UInt64)
                    && types.iter().any(DataType::is_signed_integer);
            if types.iter().all(|it| matches!(it, DataType::Duration(_))) {
                Some(SPAN_SUM)
            } else if types.contains(&DataType::Float32) {
                (!types.iter().all(DataType::is_floating)).then_some(REAL)
            } else if (0..2)
                .any(|at| !fractions[at].is_empty() && !types[at].is_decimal() && is_exact(1 - at))
                || fractions.iter().flatten().any(is_inexact)
                    && (types.iter().any(DataType::is_integer)
                        || types == [DataType::Float64, DataType::Float64]
                            && !sides.iter().any(|it| is_double(it, inputs)))
            {
                Some(FRACTION)
            } else if *op != Divide || types.iter().any(DataType::is_floating) {
                None
            } else if sides.into_iter().all(|side| is_whole(side, inputs)) {
                let warning = sides.into_iter().find_map(|side| of_whole_operand(side, inputs));
                warning.map(|it| if is_decimal { ROW_QUOTIENT } else { it })
            } else {
                is_decimal.then_some(QUOTIENT)
            }
        }
        _ => None,
    }
}

fn of_call(function: &str, arguments: &[Expr], inputs: &PlanInputs) -> Option<&'static str> {
    match (function, arguments) {
        ("round", [number]) => {
            (inputs.type_of(number).is_floating() && !is_fraction(number)).then_some(ROUND)
        }
        ("date_part", [unit, _]) => {
            (is_unit(unit, "second") || is_unit(unit, "millisecond")).then_some(SECOND)
        }
        ("concat" | "concat_ws" | "format", _) => {
            arguments.iter().find_map(|it| match inputs.type_of(it) {
                DataType::Boolean => Some(BOOLEAN_TEXT),
                DataType::List(_) => Some(NESTED_TEXT),
                _ => of_text(it, inputs),
            })
        }
        ("json_object_of", [Expr::ScalarFunction(list)]) => {
            has_system_columns(&list.args).then_some(LOG_ROW)
        }
        ("to_char", _) => Some(STRFTIME),
        ("regexp_replace", [_, _, replacement, ..])
            if literal_text(replacement)
                .is_some_and(|it| it.contains('$') && !it.contains("${") || it.contains(r"\&")) =>
        {
            Some(REGEX)
        }
        // `LIKE … ESCAPE` has become this call.
        ("regexp_replace", [_, _, replacement, _])
            if literal_text(replacement) == Some(ESCAPED) =>
        {
            None
        }
        ("similar_to_escape", [pattern, _]) => of_regex(pattern),
        (_, [_, pattern, ..]) if function.starts_with("regexp_") => {
            let pieces: Vec<_> = literal_text(pattern)?.split('|').collect();
            of_regex(pattern).or(has_short_alternative(&pieces).then_some(ALTERNATIVE))
        }
        ("array_to_string", [list, ..]) => match base_type(&inputs.type_of(list)) {
            DataType::Boolean => Some(BOOLEAN_TEXT),
            item => item
                .is_floating()
                .then_some(NUMBER_TEXT)
                .or((item.is_temporal() && item != DataType::Date32).then_some(TIME_TEXT)),
        },
        ("array_append", [_, item]) | ("array_prepend", [item, _]) => {
            literal_text(item)?.starts_with('{').then_some(NESTED_TEXT)
        }
        ("array_has_all", [_, items]) => {
            let is_unknown = |it: &Expr| {
                Ok(it.try_as_col().is_some() || it.as_literal().is_some_and(ScalarValue::is_null))
            };
            items.exists(is_unknown).ok()?.then_some(NULL_ITEM)
        }
        ("json_get_json" | "json_as_text", [_, path @ ..]) => path
            .iter()
            .filter_map(literal_text)
            .any(|it| it.parse::<i64>().is_ok())
            .then_some(JSON_INDEX),
        ("to_hex", [number]) => (inputs.type_of(number) == DataType::Int32
            || matches!(number, Expr::Literal(ScalarValue::Int64(Some(..0)), _)))
        .then_some(BITS),
        (
            "sqrt" | "cbrt" | "exp" | "ln" | "log" | "log10" | "sin" | "cos" | "tan" | "asin"
            | "acos" | "atan" | "atan2" | "degrees" | "radians",
            [number, ..],
        ) => (inputs.type_of(number) == DataType::Float32).then_some(REAL),
        ("generate_series" | "json_object_keys", _) => Some(LIST),
        ("array_remove" | "array_replace", _) => Some(FIRST_ITEM),
        ("array_element", [_, Expr::Literal(ScalarValue::Int64(Some(..0)), _)]) => Some(INDEX),
        ("array_length", _) => Some(LENGTH),
        ("encode", [_, format]) => (literal_text(format) == Some("base64")).then_some(BASE64),
        _ => None,
    }
}

/// `to_json(t)` has become one call for each field, whose first argument is the name.
fn has_system_columns(fields: &[Expr]) -> bool {
    let names = fields.iter().filter_map(|field| match field {
        Expr::ScalarFunction(call) => literal_text(call.args.first()?),
        _ => None,
    });
    SystemColumn::ALL.iter().all(|column| names.clone().any(|name| name == column.name()))
}

fn of_regex(pattern: &Expr) -> Option<&'static str> {
    let pattern = literal_text(pattern)?;
    ["[:alpha:]", "[:alnum:]", "[:upper:]", "[:lower:]", r"\b", r"\<", r"\>"]
        .iter()
        .any(|it| pattern.contains(it))
        .then_some(REGEX)
}

/// True if an alternative may match the beginning of a later one. `pieces` lie between the `|` of a pattern.
fn has_short_alternative(pieces: &[&str]) -> bool {
    let is_plain = |text: &str| !text.contains(['\\', '[', '.', '*', '+', '?', '{', '(', ')']);
    (1..pieces.len()).any(|at| {
        let earlier = pieces[at - 1].rsplit('(').next().unwrap_or_default();
        let mut later = pieces[at..].iter().filter_map(|it| it.split(')').next());
        later.any(|it| it.starts_with(earlier) || !is_plain(earlier) || !is_plain(it))
    })
}

fn of_time_constant(text: &str) -> Option<&'static str> {
    let rest = text
        .get("2024-01-31 12".len()..)
        .filter(|it| text.as_bytes()[4] == b'-' && it.starts_with(':'))?;
    let zone = rest.trim_start_matches(|it: char| !it.is_alphabetic()).to_uppercase();
    let digits =
        rest.split_once('.').map_or(0, |(_, it)| it.bytes().take_while(u8::is_ascii_digit).count());
    (digits > 6)
        .then_some(TIME_DIGITS)
        .or(matches!(&*zone, "CET" | "EET" | "MET" | "WET").then_some(ZONE_NAME))
}

fn of_comparison(operands: &[&Expr], inputs: &PlanInputs) -> Option<&'static str> {
    if let width @ 1.. = row_fields(operands.first()?).len() {
        return (0..width).find_map(|index| {
            let fields = operands.iter().filter_map(|row| row_fields(row).get(index));
            of_comparison(&fields.collect::<Vec<_>>(), inputs)
        });
    }
    let any = |test: &dyn Fn(&Expr) -> bool| operands.iter().any(|it| test(it));
    let has_instant = || any(&|it| is_instant(it, inputs));
    let types: Vec<_> = operands.iter().map(|it| inputs.type_of(it)).collect();
    let decimals = ComparedDecimals::among(operands.iter().copied(), &inputs.schema);
    let is_corrected =
        |it: &Expr| decimals.is_some_and(|all| all.is_exact_with(it, operands.len()));
    if any(&|it| is_json(it, inputs)) {
        Some(JSON_ORDER)
    } else if merged_columns::mixes_lists(&types)
        || decimals.is_some() && any(&|it| !is_corrected(it) && exceeds_double_scale(it, inputs))
    {
        Some(DOUBLE)
    } else if any(
        &|it| matches!(it, Expr::ScalarFunction(call) if call.name() == ZONED_PARAMETER.name && call.args.iter().any(has_offset)),
    ) {
        has_instant().then_some(INSTANT)
    } else {
        let is_local = |it: &Expr| {
            matches!(inputs.type_of(it), DataType::Timestamp(_, None) | DataType::Date32)
        };
        (any(&|it| literal_text(it).is_some() && has_offset(it))
            && any(&is_local)
            && !has_instant())
        .then_some(OFFSET)
    }
}

/// 100.0 and 0.25 are exact.
fn is_inexact(constant: &f64) -> bool {
    (constant * 1_024.0).fract() != 0.0
}

/// True if doubles are added that are exact decimals in PostgreSQL.
fn sums_fractions(value: &Expr, inputs: &PlanInputs) -> bool {
    let Some(("avg" | "sum", [number])) = function_call(value) else { return false };
    inputs.type_of(number).is_floating()
        && !is_double(number, inputs)
        && fractions_in(number, inputs).iter().any(is_inexact)
}

fn sums_reals(value: &Expr, inputs: &PlanInputs) -> bool {
    matches!(function_call(value), Some(("sum", [it])) if inputs.type_of(it) == DataType::Float32)
}

fn is_fraction(constant: &Expr) -> bool {
    matches!(constant, Expr::Literal(ScalarValue::Float64(_), _))
}

fn is_unit(constant: &Expr, unit: &str) -> bool {
    literal_text(constant)
        .is_some_and(|it| it.trim_matches('\'').to_ascii_lowercase().starts_with(unit))
}

/// True for the text of a time that is not in UTC, and for a cast of it.
fn has_offset(constant: &Expr) -> bool {
    if let Expr::Cast(cast) = constant {
        return matches!(cast.field.data_type(), DataType::Timestamp(_, None))
            && has_offset(&cast.expr);
    }
    let offset = literal_text(constant)
        .map(str::trim)
        .and_then(|time| time.strip_prefix(without_offset(time)));
    offset.is_some_and(|offset| offset.contains(|c| matches!(c, '1'..='9')))
}
