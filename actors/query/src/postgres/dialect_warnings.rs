//! Warns of forms that keep the result of earlier releases, although PostgreSQL has another one. Each warning
//! names a form that means the same in both.

use super::catalog::is_catalog_table;
use super::parameters::without_offset;
use crate::QueryWarnings;
use crate::corrections::is_whole;
use crate::functions::builtin::intervals::is_span;
use crate::functions::builtin::numbers::WARN_OF_ZERO;
use crate::functions::builtin::times::ZONED_PARAMETER;
use crate::functions::is_instant;
use crate::plan_inputs::{PlanInputs, change_expressions, compared_operands, literal_text, wrap};
use crate::syntax::constant_text;
use crate::visiting::has_expression;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::Operator::{self, Divide, Minus, Modulo, Multiply, Plus};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast;
use pyralog_columns::UTC;

const PLAIN_NUMERIC: DataType = DataType::Decimal128(38, 10);

const FLOAT: &str = "float has 32 bits here, and 64 in PostgreSQL; write double precision or real";
const CHAR: &str =
    "char adds no spaces here, and without a length it does not cut; write varchar(n) or rpad(…)";
const CUT: &str = "a cast to an integer cuts the fraction here, and rounds in PostgreSQL; write trunc(x)::bigint or round(x)::bigint";
const FRACTION: &str = "a constant such as 1.1 is an inexact double precision here, and exact in PostgreSQL; write 1.1::numeric(2, 1)";
const QUOTIENT: &str = "a quotient or average of decimals has only four more digits after the point here; cast to double precision first, or round the result";
const SUM: &str = "a sum of bigints is a whole number here, so its quotient has no fraction; write sum(x)::double precision or div(sum(x), n)";
const PART: &str = "extract gives a whole number here, so its quotient has no fraction; write extract(…)::double precision or extract(…)::int";
const SECOND: &str = "extract cuts the fraction of seconds and milliseconds here; write floor(extract(…)) or extract(microseconds FROM …) / 1e6";
const ROUND: &str = "round takes a double precision half away from zero here, and to the even number in PostgreSQL; write round(x::numeric)";
const REAL: &str = "a real beside another type of number has 32 bits here, and 64 in PostgreSQL; cast it to double precision";
const TIME_TEXT: &str = "a time or interval as text has another form than in PostgreSQL; write to_char(t, 'YYYY-MM-DD HH24:MI:SS') or extract(epoch FROM …)";
const NUMBER_TEXT: &str = "a floating-point number as text has another form than in PostgreSQL, such as 1.0; write to_char(x, 'FM990.00')";
const BOOLEAN_TEXT: &str =
    "concat and format write true and false here, and t and f in PostgreSQL; write x::text";
const ZONE: &str =
    "AT TIME ZONE gives a time with an offset here; timezone(zone, time) has PostgreSQL's result";
const OFFSET: &str = "a text with an offset is converted to UTC here, and PostgreSQL ignores its offset; leave the offset out, or cast the text to timestamptz";
const INSTANT: &str = "a parameter keeps its offset beside _timestamp, which is an instant that is shown in UTC; select and compare _timestamp::timestamptz";
const STRFTIME: &str = "this pattern is read as one of strftime; a constant such as 'YYYY-MM' has PostgreSQL's meaning";
const REGEX: &str = r"regular expressions are Rust's: [:alpha:] is only ASCII, \b is a border of a word, and $1 is a group; write \w, \W and \1";
const JSON_ORDER: &str = "-> gives a text here, which is not ordered like JSON; write (doc ->> 'name')::numeric or doc ->> 'name'";
const LIST: &str = "generate_series and json_object_keys give one array here, and rows in PostgreSQL; call them in FROM";
const FIRST_ITEM: &str =
    "array_remove and array_replace change only the first match here; use unnest and array_agg";
const INDEX: &str = "a negative index counts from the end here, and gives NULL in PostgreSQL; write a[cardinality(a)]";
const LENGTH: &str =
    "array_length of an empty array is 0 here, and NULL in PostgreSQL; write cardinality(a)";
const ROUNDED: &str = "round of an integer is an integer here, so its quotient has no fraction; write x::double precision or div(x, n)";
const NUMERIC: &str = "numeric without a scale has ten digits after the point here; write numeric(38, 2) with the digits that you need";
const MIXED: &str =
    "a number beside a quoted one in CASE or UNION becomes a text here; leave the quotes out";
const UUID: &str = "a uuid is a text here, so its letter case and dashes count; write it in lower case, with dashes";
const BASE64: &str = "base64 has no padding here; write rtrim(encode(x, 'base64'), '=')";

/// The plan does not show how a type was written.
pub(crate) fn warn_of_syntax(statement: &Statement, warnings: &QueryWarnings) {
    let Statement::Statement(sql) = statement else { return };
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
            _ => {}
        }
        false
    });
}

/// Also adds the calls that warn of a zero while the query runs.
pub(crate) fn warn_of_plan(
    plan: LogicalPlan,
    state: &SessionState,
    warnings: &QueryWarnings,
) -> Result<LogicalPlan> {
    // Users cannot change the queries of their tools.
    if reads_catalog(&plan)? {
        return Ok(plan);
    }
    let warn_of_zero = state.udf(WARN_OF_ZERO)?;
    let checked = plan.transform_down_with_subqueries(|plan| {
        if let LogicalPlan::Union(union) = &plan {
            for column in 0..union.schema.fields().len() {
                let types =
                    union.inputs.iter().map(|it| it.schema().field(column).data_type().clone());
                of_branches(types.collect()).into_iter().for_each(|it| warnings.add(it));
            }
        }
        let is_sort = matches!(plan, LogicalPlan::Sort(_));
        change_expressions(plan, |whole, inputs| {
            if is_sort && is_json(&whole, inputs) {
                warnings.add(JSON_ORDER);
            }
            warn_of_parts(&whole, inputs, warnings)?;
            whole.transform_up(|mut part| {
                of_comparison(&mut part, inputs).into_iter().for_each(|it| warnings.add(it));
                must_not_be_zero(&mut part, inputs)
                    .into_iter()
                    .for_each(|it| wrap(it, |number| warn_of_zero.call(vec![number])));
                Ok(Transformed::yes(part))
            })
        })
    });
    Ok(checked?.data)
}

fn reads_catalog(plan: &LogicalPlan) -> Result<bool> {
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
            Expr::Cast(cast) => of_cast(&cast.expr, cast.field.data_type(), inputs),
            Expr::BinaryExpr(operation) => of_operator(operation, inputs),
            Expr::ScalarFunction(call) => of_call(call.name(), &call.args, inputs),
            Expr::Case(case) => {
                let results =
                    case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
                of_branches(results.map(|it| inputs.type_of(it)).collect())
            }
            // The place that uses an average shows whether it is rounded.
            Expr::Column(column) if column.name.starts_with("avg(") => {
                inputs.type_of(part).is_decimal().then_some(QUOTIENT)
            }
            _ => None,
        };
        let is_harmless =
            |warning: &&str| parent.is_some_and(|parent| hides(parent, part, warning, inputs));
        warning.filter(|it| !is_harmless(it)).into_iter().for_each(|it| warnings.add(it));
        part.apply_children(|child| {
            pending.push((child, Some(part)));
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(())
}

/// True if the expression around a part has the same result in both systems.
fn hides(parent: &Expr, part: &Expr, warning: &str, inputs: &PlanInputs) -> bool {
    let converts_instant = || matches!(part, Expr::Cast(it) if matches!(inputs.type_of(&it.expr), DataType::Timestamp(_, Some(_))));
    match (parent, warning) {
        (Expr::Alias(alias), LIST) => alias.name.starts_with("__unnest_placeholder"),
        (Expr::Cast(cast), ZONE) => {
            *cast.field.data_type() == DataType::Date32 && converts_instant()
        }
        (Expr::ScalarFunction(call), _) => match (call.name(), &call.args[..], warning) {
            ("round", [_] | [_, Expr::Literal(ScalarValue::Int64(Some(..4)), _)], QUOTIENT)
            | ("floor" | "trunc", [_], SECOND)
            | ("trunc", [_], QUOTIENT) => true,
            ("format_with_pattern", _, ZONE) => converts_instant(),
            ("date_part", [unit, _], ZONE) => !is_unit(unit, "epoch") && converts_instant(),
            (name, _, OFFSET) => name == ZONED_PARAMETER.name,
            _ => false,
        },
        _ => false,
    }
}

fn of_branches(types: Vec<DataType>) -> Option<&'static str> {
    (types.iter().any(DataType::is_numeric) && types.iter().any(DataType::is_string))
        .then_some(MIXED)
}

fn of_cast(value: &Expr, to: &DataType, inputs: &PlanInputs) -> Option<&'static str> {
    let from = inputs.type_of(value);
    match to {
        _ if to.is_string() => of_text(&from),
        _ if to.is_integer() => {
            let has_fraction = from.is_floating() || matches!(from, DataType::Decimal128(_, 1..));
            let is_rounded = matches!(value, Expr::ScalarFunction(call) if call.args.len() == 1 && matches!(call.name(), "round" | "trunc" | "floor" | "ceil"));
            (has_fraction && !is_rounded && !is_whole(value, inputs)).then_some(CUT)
        }
        &PLAIN_NUMERIC => {
            let digits =
                |number: String| number.split_once('.').map_or(0, |(_, digits)| digits.len());
            let is_long = value.as_literal().is_some_and(|it| digits(it.to_string()) > 10);
            (is_long || matches!(from, DataType::Decimal128(_, 11..))).then_some(NUMERIC)
        }
        DataType::Timestamp(_, Some(zone)) => (!matches!(&**zone, UTC | "UTC")).then_some(ZONE),
        DataType::Timestamp(_, None) | DataType::Date32 => has_offset(value).then_some(OFFSET),
        _ => None,
    }
}

fn of_text(from: &DataType) -> Option<&'static str> {
    let is_time = is_span(from) || matches!(from, DataType::Timestamp(..) | DataType::Time64(_));
    is_time
        .then_some(TIME_TEXT)
        .or(from.is_floating().then_some(NUMBER_TEXT))
        .or((*from == PLAIN_NUMERIC).then_some(NUMERIC))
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
            parts.find_map(|side| of_text(&inputs.type_of(side)))
        }
        Operator::RegexMatch
        | Operator::RegexIMatch
        | Operator::RegexNotMatch
        | Operator::RegexNotIMatch => of_regex(right),
        Plus | Minus | Multiply | Divide | Modulo => {
            let types = sides.map(|side| inputs.type_of(side));
            let is_exact = |index: usize| types[index].is_decimal() || is_fraction(sides[index]);
            if types.contains(&DataType::Float32) {
                (!types.iter().all(DataType::is_floating)).then_some(REAL)
            } else if sides.into_iter().any(is_fraction) && is_exact(0) && is_exact(1)
                || sides.into_iter().any(is_inexact_fraction)
                    && types.iter().any(DataType::is_integer)
            {
                Some(FRACTION)
            } else if *op != Divide || types.iter().any(DataType::is_floating) {
                None
            } else if sides.into_iter().all(|side| is_whole(side, inputs)) {
                sides.into_iter().find_map(|side| of_whole_operand(side, inputs, &mut 100))
            } else {
                types.iter().any(DataType::is_decimal).then_some(QUOTIENT)
            }
        }
        _ => None,
    }
}

/// Finds a part that is no integer in PostgreSQL.
fn of_whole_operand(
    number: &Expr,
    inputs: &PlanInputs,
    steps_left: &mut usize,
) -> Option<&'static str> {
    *steps_left = steps_left.checked_sub(1)?;
    let (function, parts): (_, Vec<&Expr>) = match number {
        Expr::BinaryExpr(it) => ("", vec![&it.right, &it.left]),
        Expr::Case(case) => (
            "",
            case.when_then_expr.iter().map(|it| &*it.1).chain(case.else_expr.as_deref()).collect(),
        ),
        Expr::ScalarFunction(call) => (call.name(), call.args.iter().collect()),
        Expr::AggregateFunction(call) => (call.func.name(), call.params.args.iter().collect()),
        Expr::WindowFunction(call) => (call.fun.name(), call.params.args.iter().collect()),
        _ => {
            return inputs
                .origin(number)
                .and_then(|(origin, inputs)| of_whole_operand(origin, &inputs, steps_left));
        }
    };
    match function {
        "date_part" => Some(PART),
        "round" => Some(ROUNDED),
        "sum" if parts.iter().any(|it| inputs.type_of(it) == DataType::Int64) => Some(SUM),
        _ => parts.into_iter().find_map(|part| of_whole_operand(part, inputs, steps_left)),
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
                other => of_text(&other),
            })
        }
        ("to_char", _) => Some(STRFTIME),
        ("regexp_replace", [_, _, replacement, ..])
            if literal_text(replacement)
                .is_some_and(|it| it.contains('$') && !it.contains("${")) =>
        {
            Some(REGEX)
        }
        ("similar_to_escape", [pattern, _]) => of_regex(pattern),
        (_, [_, pattern, ..]) if function.starts_with("regexp_") => of_regex(pattern),
        ("generate_series" | "json_object_keys", _) => Some(LIST),
        ("array_remove" | "array_replace", _) => Some(FIRST_ITEM),
        ("array_element", [_, Expr::Literal(ScalarValue::Int64(Some(..0)), _)]) => Some(INDEX),
        ("array_length", _) => Some(LENGTH),
        ("encode", [_, format]) => (literal_text(format) == Some("base64")).then_some(BASE64),
        _ => None,
    }
}

fn of_regex(pattern: &Expr) -> Option<&'static str> {
    let pattern = literal_text(pattern)?;
    ["[:alpha:]", "[:alnum:]", "[:upper:]", "[:lower:]", r"\b"]
        .iter()
        .any(|it| pattern.contains(it))
        .then_some(REGEX)
}

fn of_comparison(expression: &mut Expr, inputs: &PlanInputs) -> Option<&'static str> {
    let operands = compared_operands(expression);
    let any = |test: &dyn Fn(&Expr) -> bool| operands.iter().any(|it| test(it));
    let has_instant = || any(&|it| is_instant(it, &inputs.plans));
    if any(&|it| is_json(it, inputs)) {
        Some(JSON_ORDER)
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

/// The divisor of a division of doubles, or the argument of a logarithm, unless it is a harmless constant.
fn must_not_be_zero<'a>(expression: &'a mut Expr, inputs: &PlanInputs) -> Option<&'a mut Expr> {
    let may_be_zero = |number: &Expr| number.as_literal().is_none_or(|it| it.to_string() == "0");
    let is_double = |number: &Expr| inputs.type_of(number) == DataType::Float64;
    match expression {
        Expr::BinaryExpr(BinaryExpr { left, op: Divide | Modulo, right }) => {
            (may_be_zero(right) && (is_double(right) || is_double(left))).then_some(right)
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "ln" | "log" | "log10") => call
            .args
            .last_mut()
            .filter(|it| may_be_zero(it) && inputs.type_of(it) != DataType::Float32),
        _ => None,
    }
}

fn is_json(value: &Expr, inputs: &PlanInputs) -> bool {
    let origin = inputs.origin(value).map_or(value, |(origin, _)| origin);
    matches!(origin, Expr::ScalarFunction(call) if matches!(call.name(), "json_get_json" | "json_at_path"))
}

fn is_fraction(constant: &Expr) -> bool {
    matches!(constant, Expr::Literal(ScalarValue::Float64(_), _))
}

/// False for such constants as 100.0 and 0.25.
fn is_inexact_fraction(constant: &Expr) -> bool {
    matches!(constant, Expr::Literal(ScalarValue::Float64(Some(number)), _) if (number * 1_024.0).fract() != 0.0)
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
