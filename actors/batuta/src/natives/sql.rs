//! Translates a query vector such as `[:select :* :from :flights :limit 5]` into SQL.
//!
//! Names are always quoted and values always become parameters, so no value can change the
//! statement.

use super::{Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::Value;

/// Maximum nesting of an expression.
pub(crate) const NESTING_MAX: usize = 32;
/// Maximum size of a query vector.
const QUERY_BYTES_MAX: usize = 1 << 20;

pub(super) static NATIVES: &[Native] = &[pure(
    "sql",
    (1, 1),
    "(sql query)\nThe map with :sql and :parameters for a string, a query vector or such a map.",
    |arguments, meter| statement(&arguments[0], meter),
)];

/// The clauses in the order of SQL.
const CLAUSES: [(&str, &str); 9] = [
    ("select", "SELECT"),
    ("from", "FROM"),
    ("join", "JOIN"),
    ("where", "WHERE"),
    ("group-by", "GROUP BY"),
    ("having", "HAVING"),
    ("order-by", "ORDER BY"),
    ("limit", "LIMIT"),
    ("offset", "OFFSET"),
];
/// Operators between two arguments.
const BINARY: [(&str, &str); 8] = [
    ("=", "="),
    ("not=", "<>"),
    ("<", "<"),
    ("<=", "<="),
    (">", ">"),
    (">=", ">="),
    ("mod", "%"),
    ("like", "LIKE"),
];
/// Operators between any number of arguments.
const CHAINS: [(&str, &str); 6] =
    [("and", "AND"), ("or", "OR"), ("+", "+"), ("-", "-"), ("*", "*"), ("/", "/")];
const FUNCTIONS: [&str; 9] =
    ["count", "sum", "avg", "min", "max", "abs", "lower", "upper", "coalesce"];
const OTHERS: [&str; 8] = ["not", "nil?", "some?", "in", "between", "as", "asc", "desc"];

pub(crate) fn is_operator(name: &str) -> bool {
    BINARY.iter().chain(&CHAINS).any(|(known, _)| *known == name)
        || FUNCTIONS.contains(&name)
        || OTHERS.contains(&name)
}

/// The map with `:sql` and `:parameters`.
pub(super) fn statement(query: &Value, meter: &mut Meter) -> Outcome {
    let (sql, parameters) = match query {
        Value::Vector(_) => {
            meter.charge(query.size_bytes() / 8)?;
            let (sql, parameters) = translate(query)?;
            (sql.into(), parameters)
        }
        _ if query.as_str().is_some() => (query.clone(), Vec::new()),
        _ if query.field("sql").and_then(Value::as_str).is_some() => return Ok(query.clone()),
        _ => {
            return Err(
                meter.needs("SQL text, a query vector or the result of a `defquery`", query)
            );
        }
    };
    Ok(Value::record([("sql", sql), ("parameters", Value::vector(parameters))]))
}

/// The statement and the values of `$1`, `$2` and so on.
pub(crate) fn translate(query: &Value) -> Result<(String, Vec<Value>), String> {
    if query.size_bytes() > QUERY_BYTES_MAX {
        return Err("the query is larger than 1 MiB".to_owned());
    }
    let forms: Vec<&Value> = query.items().into_iter().flatten().collect();
    let mut clauses = Vec::new();
    for pair in forms.chunks(2) {
        let known = CLAUSES.iter().position(|(name, _)| pair[0].as_keyword() == Some(name));
        let position =
            known.ok_or_else(|| format!("{} is not a clause of a query", pair[0].shown()))?;
        clauses.push((position, *pair.get(1).ok_or_else(|| format!("{} has no value", pair[0]))?));
    }
    clauses.sort_by_key(|(position, _)| *position);
    if let Some(pair) =
        clauses.windows(2).find(|pair| pair[0].0 == pair[1].0 && CLAUSES[pair[0].0].0 != "join")
    {
        return Err(format!("the query has :{} twice", CLAUSES[pair[0].0].0));
    }
    if clauses.first().is_none_or(|(position, _)| *position != 0) {
        return Err("the query has no :select".to_owned());
    }
    let mut writer = SqlWriter { parameters: Vec::new() };
    let texts = clauses.into_iter().map(|(position, value)| {
        let (name, word) = CLAUSES[position];
        Ok(format!("{word} {}", writer.clause(name, value)?))
    });
    let sql = texts.collect::<Result<Vec<_>, String>>()?.join(" ");
    Ok((sql, writer.parameters))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// `:flights/origin` is the column `origin` of the log `flights`.
fn column(name: &str) -> String {
    let own = |name: &str| if name == "*" { name.to_owned() } else { quoted(name) };
    name.split_once('/')
        .map_or_else(|| own(name), |(log, name)| format!("{}.{}", quoted(log), own(name)))
}

/// `:sys/nodes` is the table `nodes` of the schema `sys`. A log's name may contain a dot.
fn table(value: &Value) -> Result<String, String> {
    let name =
        value.as_name().ok_or_else(|| format!("{} is not the name of a log", value.shown()))?;
    Ok(name.splitn(2, '/').map(quoted).collect::<Vec<_>>().join("."))
}

/// The value of a parameter, without the `[:value …]` that may be around it.
fn unwrapped(expression: &Value) -> &Value {
    match expression {
        Value::Vector(items)
            if items.len() == 2 && items.get(0).and_then(Value::as_keyword) == Some("value") =>
        {
            items.get(1).unwrap_or(expression)
        }
        _ => expression,
    }
}

struct SqlWriter {
    parameters: Vec<Value>,
}

impl SqlWriter {
    fn clause(&mut self, name: &str, value: &Value) -> Result<String, String> {
        let items: Vec<&Value> = value.items().into_iter().flatten().collect();
        match (name, &items[..]) {
            ("from", _) => table(value),
            ("join", [log, test]) => {
                Ok(format!("{} ON {}", table(log)?, self.expression(test, 0)?))
            }
            ("where" | "having", _) => self.expression(value, 0),
            ("limit" | "offset", _) if let Some(count @ 0..) = value.as_int() => {
                Ok(count.to_string())
            }
            ("select" | "group-by" | "order-by", [_, ..]) => {
                Ok(self.expressions(&items, 0)?.join(", "))
            }
            ("select" | "group-by" | "order-by", _) if let Some(name) = value.as_keyword() => {
                Ok(column(name))
            }
            _ => Err(format!(":{name} cannot be {}", value.shown())),
        }
    }

    fn expressions(&mut self, expressions: &[&Value], depth: usize) -> Result<Vec<String>, String> {
        expressions.iter().map(|expression| self.expression(expression, depth)).collect()
    }

    fn parameter(&mut self, value: &Value) -> String {
        self.parameters.push(value.as_keyword().map_or_else(|| value.clone(), Value::string));
        format!("${}", self.parameters.len())
    }

    fn expression(&mut self, expression: &Value, depth: usize) -> Result<String, String> {
        if depth > NESTING_MAX {
            return Err(format!(
                "an expression of the query is nested deeper than {NESTING_MAX} levels"
            ));
        }
        let Value::Vector(items) = expression else {
            return Ok(expression.as_keyword().map_or_else(|| self.parameter(expression), column));
        };
        let operator = items.get(0).and_then(Value::as_keyword).unwrap_or_default();
        let arguments: Vec<&Value> = items.iter().skip(1).collect();
        let word_in = |table: &[(&str, &'static str)]| {
            table.iter().find(|(name, _)| *name == operator).map(|(_, word)| *word)
        };
        let is_nil = |expression: &Value| matches!(unwrapped(expression), Value::Nil);
        let depth = depth + 1;
        Ok(match (operator, &arguments[..]) {
            ("value", [value]) => self.parameter(value),
            ("=", [a, nil] | [nil, a]) if is_nil(nil) => {
                format!("({} IS NULL)", self.expression(a, depth)?)
            }
            ("not=", [a, nil] | [nil, a]) if is_nil(nil) => {
                format!("({} IS NOT NULL)", self.expression(a, depth)?)
            }
            ("nil?", [a]) => format!("({} IS NULL)", self.expression(a, depth)?),
            ("some?", [a]) => format!("({} IS NOT NULL)", self.expression(a, depth)?),
            ("not", [a]) => format!("(NOT {})", self.expression(a, depth)?),
            ("-", [a]) => format!("(- {})", self.expression(a, depth)?),
            ("and" | "or", [a]) => self.expression(a, depth)?,
            ("asc" | "desc", [a]) => {
                format!("{} {}", self.expression(a, depth)?, operator.to_uppercase())
            }
            ("as", [a, name]) if let Some(name) = name.as_keyword() => {
                format!("{} AS {}", self.expression(a, depth)?, quoted(name))
            }
            ("between", [_, _, _]) => {
                let parts = self.expressions(&arguments, depth)?;
                format!("({} BETWEEN {} AND {})", parts[0], parts[1], parts[2])
            }
            ("in", [a, values]) => {
                let values: Vec<&Value> = match unwrapped(values) {
                    Value::Set(table) => table.keys().collect(),
                    Value::Vector(items) | Value::List(items) => items.iter().collect(),
                    single => vec![single],
                };
                if values.is_empty() {
                    return Ok("FALSE".to_owned());
                }
                let tested = self.expression(a, depth)?;
                format!(
                    "({tested} IN ({}))",
                    values
                        .into_iter()
                        .map(|value| self.parameter(value))
                        .collect::<Vec<_>>()
                        .join(", ")
                )
            }
            (_, [_, _]) if let Some(word) = word_in(&BINARY) => {
                format!("({})", self.expressions(&arguments, depth)?.join(&format!(" {word} ")))
            }
            (_, [_, _, ..]) if let Some(word) = word_in(&CHAINS) => {
                format!("({})", self.expressions(&arguments, depth)?.join(&format!(" {word} ")))
            }
            _ if let Some(name) = function_name(operator) => {
                format!("{name}({})", self.expressions(&arguments, depth)?.join(", "))
            }
            _ if is_operator(operator) => {
                return Err(format!(
                    "`{operator}` cannot have these {} arguments in a query",
                    arguments.len()
                ));
            }
            _ => return Err(format!("{} is not an expression of a query", expression.shown())),
        })
    }
}

/// A common function, or any function after `sql/`.
fn function_name(operator: &str) -> Option<&str> {
    let is_plain = |name: &&str| {
        name.starts_with(|first: char| first.is_ascii_lowercase())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte))
    };
    FUNCTIONS
        .contains(&operator)
        .then_some(operator)
        .or_else(|| operator.strip_prefix("sql/").filter(is_plain))
}
