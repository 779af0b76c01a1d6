//! PostgreSQL's functions that its tools call. Most of them are replaced by constants before planning.

use super::catalog::{PUBLIC, Relation, is_catalog_table, relations};
use super::{PostgresSession, PostgresType};
use crate::catalog::{QuerySnapshot, SYSTEM};
use crate::functions::simple_function;
use crate::syntax::{self, constant_text, expression, number, text};
use datafusion::arrow::array::{AsArray, BooleanArray, StringArray};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{ScalarUDF, TypeSignature};
use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use std::sync::Arc;

/// The words that need quotes to be a name.
pub(super) const RESERVED: &str = "all and any array as asc between both case cast check collate column constraint create
    cross current_date current_time current_timestamp current_user default desc distinct do else end except
    exists false fetch for foreign from full grant group having in inner intersect interval into is join lateral
    left like limit natural not null offset on only or order outer primary references right select some table
    then time timestamp to top true union unique user using values when where window with";

pub(super) const SIZE_FUNCTIONS: [&str; 4] =
    ["pg_table_size", "pg_relation_size", "pg_total_relation_size", "pg_database_size"];

/// Registers the functions that depend on rows.
pub(crate) fn register(state: &mut SessionState, snapshot: &Arc<QuerySnapshot>) {
    let _ = state.register_udf(table_privilege(Arc::clone(snapshot)));
    let numbers = vec![TypeSignature::Exact(vec![DataType::Int64; 2])];
    let _ =
        state.register_udf(simple_function("format_type", numbers, DataType::Utf8, |arguments| {
            let pairs = arguments[0]
                .as_primitive::<Int64Type>()
                .iter()
                .zip(arguments[1].as_primitive::<Int64Type>());
            Ok(Arc::new(
                pairs.map(|(oid, modifier)| format_type(oid?, modifier)).collect::<StringArray>(),
            ))
        }));
    let texts = vec![TypeSignature::Exact(vec![DataType::Utf8])];
    let _ =
        state.register_udf(simple_function("quote_ident", texts, DataType::Utf8, |arguments| {
            Ok(Arc::new(
                arguments[0]
                    .as_string::<i32>()
                    .iter()
                    .map(|name| name.map(quoted))
                    .collect::<StringArray>(),
            ))
        }));
}

/// Takes the name or the object id of a table, and a list of privileges.
fn table_privilege(snapshot: Arc<QuerySnapshot>) -> Arc<ScalarUDF> {
    let texts = vec![TypeSignature::Exact(vec![DataType::Utf8; 2])];
    simple_function("has_table_privilege", texts, DataType::Boolean, move |arguments| {
        let all = relations(&snapshot);
        let has = |table: &str, privileges: &str| {
            let oid = table.parse().ok().or_else(|| oid_among(table, &all))?;
            let log = all.iter().find(|it| it.oid == oid && it.namespace != SYSTEM);
            let asks_to_read =
                privileges.split(',').any(|it| it.trim().eq_ignore_ascii_case("select"));
            Some(asks_to_read && log.is_none_or(|log| snapshot.may_read(&log.name)))
        };
        let pairs = arguments[0].as_string::<i32>().iter().zip(arguments[1].as_string::<i32>());
        Ok(Arc::new(
            pairs.map(|(table, privileges)| has(table?, privileges?)).collect::<BooleanArray>(),
        ))
    })
}

fn format_type(oid: i64, modifier: Option<i64>) -> Option<String> {
    let name = PostgresType::from_oid(oid.try_into().ok()?)?.sql_name();
    Some(match modifier {
        Some(modifier @ 4..) if name == "numeric" => {
            format!("numeric({},{})", (modifier - 4) >> 16, (modifier - 4) & 0xffff)
        }
        _ => name,
    })
}

fn quoted(name: &str) -> String {
    let is_plain = name.starts_with(|c| matches!(c, 'a'..='z' | '_'))
        && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
        && !RESERVED.split_whitespace().any(|word| word == name);
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// What replaces a call. `None` leaves the call to DataFusion.
pub(super) fn replacement(
    function: &str,
    arguments: &mut [&mut Expr],
    session: &PostgresSession,
    snapshot: &QuerySnapshot,
) -> Result<Option<Expr>, String> {
    let first = arguments.first().and_then(|argument| constant_text(argument));
    let setting = |name: &str| session.settings.get(&name.to_ascii_lowercase());
    let optional_id = |oid: Option<i64>| expression("CAST($1 AS BIGINT)", oid.map(number));
    Ok(Some(match (function, first.as_deref()) {
        ("version", _) => {
            text(&format!("PostgreSQL {}", setting("server_version").map_or("", |it| it)))
        }
        ("current_database" | "current_catalog", _) => text(&session.database),
        ("current_user" | "session_user" | "user", _) => text(&session.user),
        ("pg_backend_pid", _) => number(session.process_id),
        ("current_setting", Some(name)) if let Some(value) = setting(name) => text(value),
        ("current_setting", Some(name)) if arguments.len() == 1 => {
            return Err(format!("there is no setting {name:?}"));
        }
        ("has_table_privilege" | "has_any_column_privilege", user) => {
            let count = arguments.len();
            if count != 2 && (count != 3 || user != Some(&session.user)) {
                return Err(format!(
                    "{function} takes a table and a privilege, and knows only current_user"
                ));
            }
            let arguments = arguments[count - 2..].iter_mut().map(|it| syntax::take(it));
            expression("has_table_privilege(CAST($1 AS TEXT), $1)", arguments)
        }
        ("to_regclass", Some(name)) => optional_id(relation_oid(name, snapshot)),
        ("to_regtype", Some(name)) => optional_id(type_oid(name)),
        ("parse_ident", Some(name)) => {
            let parts = name_parts(name).ok_or_else(|| format!("{name:?} is not a valid name"))?;
            syntax::array(parts.iter().map(|part| text(part)).collect())
        }
        // A parameter has no value while its statement is described.
        ("current_setting" | "to_regclass" | "to_regtype", _)
            if arguments.first().is_some_and(|it| is_constant(it)) =>
        {
            if function == "current_setting" {
                expression("CAST(NULL AS TEXT)", [])
            } else {
                optional_id(None)
            }
        }
        _ => match template(function) {
            Some(template) => expression(template, arguments.iter_mut().map(|it| syntax::take(it))),
            None => return Ok(None),
        },
    }))
}

fn is_constant(argument: &Expr) -> bool {
    match argument {
        Expr::Cast { expr, .. } => is_constant(expr),
        _ => matches!(argument, Expr::Value(_)),
    }
}

fn template(function: &str) -> Option<&'static str> {
    Some(match function {
        "current_schema" => "'public'",
        "current_schemas" => {
            "CASE WHEN $1 THEN ARRAY['pg_catalog', 'public'] ELSE ARRAY['public'] END"
        }
        "pg_table_is_visible" => "($1 % 2 = 0)",
        "pg_type_is_visible" | "has_schema_privilege" | "has_database_privilege" => "true",
        "pg_is_in_recovery" => "false",
        "pg_my_temp_schema" | "pg_stat_get_numscans" => "0",
        "pg_get_userbyid" => "'pyralog'",
        "pg_encoding_to_char" => "'UTF8'",
        "array_upper" => "nullif(CAST(array_length($1, $1) AS BIGINT), 0)",
        _ if SIZE_FUNCTIONS.contains(&function) => "CAST(NULL AS BIGINT)",
        "pg_advisory_unlock_all"
        | "obj_description"
        | "col_description"
        | "shobj_description"
        | "pg_get_expr"
        | "pg_get_viewdef"
        | "pg_get_constraintdef"
        | "pg_get_indexdef"
        | "pg_get_partkeydef"
        | "pg_get_serial_sequence" => "CAST(NULL AS TEXT)",
        _ => return None,
    })
}

/// The catalog does not list its own tables, so they all have the id 0.
pub(super) fn relation_oid(name: &str, snapshot: &QuerySnapshot) -> Option<i64> {
    oid_among(name, &relations(snapshot))
}

fn oid_among(name: &str, relations: &[Relation]) -> Option<i64> {
    let parts = name_parts(name)?;
    let (namespace, name) = match &parts[..] {
        [.., name] if is_catalog_table(name) => return Some(0),
        [name] => (PUBLIC, name),
        [namespace, name] => (namespace.as_str(), name),
        _ => return None,
    };
    relations.iter().find(|it| it.namespace == namespace && it.name == *name).map(|it| it.oid)
}

pub(super) fn type_oid(name: &str) -> Option<i64> {
    PostgresType::all()
        .find(|kind| kind.sql_name() == name || kind.catalog_name() == name)
        .map(|kind| kind.oid().into())
}

fn name_parts(name: &str) -> Option<Vec<String>> {
    let parts = Parser::new(&PostgreSqlDialect {})
        .try_with_sql(name)
        .ok()?
        .parse_multipart_identifier()
        .ok()?;
    Some(parts.iter().map(syntax::normalized).collect())
}
