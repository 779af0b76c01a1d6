//! Replaces calls of functions in the syntax tree.

use super::json_builders;
use super::operators::DEFAULT_VALUE;
use crate::syntax::{
    self, binary, constant_text, expression, normalized, plain_arguments, short_name, take,
};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    TableFactor, TableFunctionArgs, Value,
};

/// The parameters of `make_interval`, which are also units of an interval.
const INTERVAL_UNITS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];
const CALENDAR_UNITS: [&str; 5] = ["day", "week", "month", "quarter", "year"];

/// `None` if the call stays, or was changed in place.
pub(super) fn replacement(call: &mut Function) -> Option<Expr> {
    let name = short_name(&call.name);
    if let Some(other) = other_name(&name) {
        call.name = vec![Ident::new(other)].into();
        return None;
    } else if let Some(json) = json_builders::replacement(&name, call) {
        return Some(json);
    } else if call.over.is_some() {
        return None;
    } else if matches!(&*name, "percentile_cont" | "quantile_cont" | "percentile_disc" | "mode") {
        return ordered_set(&name, call);
    }
    let list = match (&*name, &mut call.args) {
        (_, FunctionArguments::List(list)) => list,
        ("array", FunctionArguments::Subquery(rows)) => {
            let items = r#"(SELECT array_agg("?item?") FROM (SELECT 1) "?rows?" ("?item?"))"#;
            let items = syntax::with_rows(expression(items, []), rows);
            return Some(expression("coalesce($1, ARRAY[])", [items]));
        }
        ("localtimestamp", FunctionArguments::None) => {
            return Some(expression("CAST(now() AS TIMESTAMP)", []));
        }
        _ => return None,
    };
    if name == "make_interval" {
        return make_interval(&list.args);
    }
    let mut arguments = plain_arguments(&mut list.args)?;
    let last = arguments.last().and_then(|it| constant_text(it));
    let has_pattern = last.as_deref().is_some_and(is_postgres_pattern);
    let template = match (&*name, arguments.len()) {
        ("mod", 2) => "($1 % $1)",
        ("div", 2) => "trunc(CAST($1 AS DECIMAL(32, 10)) / $1)",
        ("regexp_substr", 2) => "array_element(regexp_match($1, '(' || $1 || ')'), 1)",
        ("num_nulls" | "num_nonnulls", count @ 1..=100) => {
            let not = if name == "num_nulls" { "" } else { "NOT" };
            &format!("(0{})", format!(" + CAST($1 IS {not} NULL AS INT)").repeat(count))
        }
        ("age", 1) => "age(current_date, $1)",
        ("make_timestamp", 6) => {
            "(CAST(make_date($1, $1, $1) AS TIMESTAMP(6)) + (make_time($1, $1, 0) - make_time(0, 0, 0)) + $1 * INTERVAL '1 second')"
        }
        // A shorter unit could begin in an hour that occurs twice.
        ("date_trunc", 3)
            if constant_text(arguments[0]).is_some_and(|unit| CALENDAR_UNITS.contains(&&*unit)) =>
        {
            let (zone, [unit, time]) = (syntax::text(&last?), [0, 1].map(|at| take(arguments[at])));
            let local = "timezone($1, date_trunc($1, timezone($1, CAST($1 AS TIMESTAMPTZ))))";
            return Some(expression(local, [zone.clone(), unit, zone, time]));
        }
        ("to_char", 2) if has_pattern => "format_with_pattern($1, $1)",
        ("to_date", 2) if has_pattern => "CAST(parse_with_pattern($1, $1) AS DATE)",
        ("to_timestamp", 2) if has_pattern => "parse_with_pattern($1, $1)",
        ("json_typeof" | "jsonb_typeof", 1) => "jsonb_typeof(json_get_json($1))",
        (
            "json_extract_path"
            | "jsonb_extract_path"
            | "json_extract_path_text"
            | "jsonb_extract_path_text",
            2..,
        ) => {
            let path = syntax::array(arguments.drain(1..).map(take).collect());
            let json =
                expression("json_at_path(json_get_json($1), $1)", [take(arguments[0]), path]);
            return Some(if name.ends_with("_text") {
                syntax::call("json_as_text", vec![json])
            } else {
                json
            });
        }
        ("coalesce", 2..)
            if last.is_some_and(|text| {
                text == "{}" || text.starts_with(|c: char| c.is_ascii_digit())
            }) =>
        {
            let default = arguments.pop().map(take)?;
            let others = syntax::call("coalesce", arguments.into_iter().map(take).collect());
            return Some(binary(others, BinaryOperator::Custom(DEFAULT_VALUE.to_owned()), default));
        }
        (name, count) => &format!("unnest({})", rows_as_list(name, count)?),
    };
    Some(expression(template, arguments.into_iter().map(take)))
}

/// The same for a function in `FROM`.
pub(super) fn table_replacement(factor: &mut TableFactor) -> Option<TableFactor> {
    let (TableFactor::Table { name, alias, args: Some(TableFunctionArgs { args, .. }), .. }
    | TableFactor::Function { name, alias, args, with_ordinality: false, .. }) = factor
    else {
        return None;
    };
    let (name, mut arguments) = (short_name(name), plain_arguments(args)?);
    let list = match (&*name, &mut arguments[..]) {
        ("generate_series", bounds_and_step @ [_, _, _]) => {
            let types = ["CAST($1 AS TIMESTAMP)", "CAST($1 AS TIMESTAMP)", "CAST($1 AS INTERVAL)"];
            for (argument, template) in bounds_and_step.iter_mut().zip(types) {
                if constant_text(argument).is_some_and(|text| text.parse::<i64>().is_err()) {
                    **argument = expression(template, [take(argument)]);
                }
            }
            return None;
        }
        ("unnest", [_]) => "$1",
        // Outside of `FROM`, this function returns a list.
        ("json_object_keys", [_]) => "json_object_keys($1)",
        (name, arguments) => rows_as_list(name, arguments.len())?,
    };
    Some(TableFactor::UNNEST {
        alias: alias.take(),
        array_exprs: vec![expression(list, arguments.into_iter().map(take))],
        with_offset: false,
        with_offset_alias: None,
        with_ordinality: false,
    })
}

fn other_name(function: &str) -> Option<&'static str> {
    Some(match function {
        "array_to_json" | "row_to_json" | "to_jsonb" => "to_json",
        "ceiling" => "ceil",
        "every" => "bool_and",
        "json_array_length" | "jsonb_array_length" => "json_length",
        "sign" => "signum",
        "statement_timestamp" => "now",
        "variance" => "var_samp",
        _ => return None,
    })
}

/// For a function that returns rows, the template of a list with these rows.
fn rows_as_list(function: &str, arguments: usize) -> Option<&'static str> {
    Some(match (function, arguments) {
        ("json_array_elements" | "jsonb_array_elements", 1) => "json_get_array($1)",
        ("jsonb_object_keys", 1) => "json_object_keys($1)",
        ("regexp_split_to_table", 2) => "regexp_split_to_array($1, $1)",
        ("string_to_table", 2) => "string_to_array($1, $1)",
        _ => return None,
    })
}

/// False for a pattern of strftime, and for DataFusion's two formats of durations.
fn is_postgres_pattern(pattern: &str) -> bool {
    !pattern.trim_end_matches('%').contains('%') && !matches!(pattern, "pretty" | "ISO8601")
}

/// Computes the aggregate from a list of all values.
fn ordered_set(name: &str, call: &mut Function) -> Option<Expr> {
    let FunctionArguments::List(list) = &mut call.args else { return None };
    let mut arguments = plain_arguments(&mut list.args)?;
    let is_descending = call.within_group.iter().any(|order| order.options.asc == Some(false));
    arguments.splice(..0, call.within_group.iter_mut().map(|order| &mut order.expr));
    let (function, value, fraction) = match (name, &mut arguments[..]) {
        ("mode", [value]) => ("list_mode", take(value), None),
        ("percentile_disc", [value, fraction]) => {
            ("list_percentile_disc", take(value), Some(take(fraction)))
        }
        // DataFusion cuts the weights of two neighbours to six digits. That is exact for quartiles.
        ("percentile_cont" | "quantile_cont", [value, fraction])
            if !matches!(&*fraction.to_string(), "0.25" | "0.5" | "0.75") =>
        {
            ("list_percentile_cont", take(value), Some(take(fraction)))
        }
        _ => return None,
    };
    list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(value))];
    (call.name, call.within_group) = (vec![Ident::new("array_agg")].into(), Vec::new());
    let arguments = [Expr::Function(call.clone()), Expr::value(Value::Boolean(is_descending))];
    Some(syntax::call(function, arguments.into_iter().chain(fraction).collect()))
}

fn make_interval(arguments: &[FunctionArg]) -> Option<Expr> {
    let mut sum = expression("INTERVAL '0 days'", []);
    for (position, argument) in arguments.iter().enumerate() {
        let next_unit = INTERVAL_UNITS.get(position)?;
        let (unit, FunctionArgExpr::Expr(count)) = (match argument {
            FunctionArg::Named { name, arg, .. }
            | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg, .. } => {
                (INTERVAL_UNITS.iter().find(|unit| **unit == normalized(name))?, arg)
            }
            FunctionArg::Unnamed(arg) => (next_unit, arg),
            FunctionArg::ExprNamed { .. } => return None,
        }) else {
            return None;
        };
        sum = expression(&format!("($1 + $1 * INTERVAL '1 {unit}')"), [sum, count.clone()]);
    }
    Some(sum)
}
