//! Binds the parameters of a PostgreSQL client. Each becomes a constant with a cast in the syntax tree.

use super::{PostgresScalar, PostgresType};
use crate::parameters::{LITERALS_BYTES_MAX, hex_literal};
use crate::syntax::{self, expression, inner_statement, placeholder};
use crate::visiting::rewrite_expressions;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::Expr;
use pyralog_model::{ApiError, ErrorCode};
use std::ops::ControlFlow;

/// What each value counts against the limit of all parameters, in addition to its bytes.
const VALUE_BYTES: usize = 128;
const DECIMAL_DIGITS_MAX: usize = 38;

/// A parameter with its type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostgresParameter {
    /// The type that the client has declared, or that was inferred.
    pub kind: PostgresType,
    /// The value.
    pub value: PostgresValue,
}

/// The value of a parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PostgresValue {
    /// `NULL`.
    Null,
    /// The text of a value of any type.
    Text(String),
    /// A `bytea`.
    Bytes(Vec<u8>),
    /// The items of an array.
    Array(Vec<PostgresValue>),
}

impl PostgresValue {
    /// What it counts against limits of memory.
    pub fn bytes(&self) -> usize {
        VALUE_BYTES
            + match self {
                PostgresValue::Null => 0,
                PostgresValue::Text(text) => text.len(),
                PostgresValue::Bytes(bytes) => bytes.len(),
                PostgresValue::Array(items) => items.iter().map(PostgresValue::bytes).sum(),
            }
    }
}

/// Replaces the placeholders that have a parameter.
pub(crate) fn bind(
    statement: &mut Statement,
    parameters: &[Option<PostgresParameter>],
) -> Result<(), ApiError> {
    let (Some(sql), mut bytes) = (inner_statement(statement), 0) else { return Ok(()) };
    let error = rewrite_expressions(sql, |place| {
        let Some(name) = placeholder(place) else { return ControlFlow::Continue(()) };
        let index =
            name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok()?.checked_sub(1));
        let Some(parameter) = index.and_then(|index| parameters.get(index)) else {
            return ControlFlow::Break(format!("there is no parameter {name}"));
        };
        if let Some(PostgresParameter { kind, value }) = parameter {
            bytes += value.bytes();
            if bytes > LITERALS_BYTES_MAX {
                return ControlFlow::Break("the parameters have more than 8 MiB".to_owned());
            }
            *place = constant(*kind, value);
        }
        ControlFlow::Continue(())
    });
    error.map_or(Ok(()), |message| Err(ApiError::new(ErrorCode::QueryInvalid, message)))
}

fn constant(kind: PostgresType, value: &PostgresValue) -> Expr {
    let name = match kind.scalar {
        PostgresScalar::Varchar | PostgresScalar::Uuid => "text".to_owned(),
        PostgresScalar::Oid => "bigint".to_owned(),
        // Nanoseconds would end in the year 2262.
        PostgresScalar::Timestamp => "timestamp(6)".to_owned(),
        PostgresScalar::TimestampTz => "timestamptz(6)".to_owned(),
        PostgresScalar::Numeric => decimal_type(value),
        scalar => PostgresType::from(scalar).sql_name(),
    };
    let is_local = matches!(
        kind.scalar,
        PostgresScalar::Date | PostgresScalar::Time | PostgresScalar::Timestamp
    );
    match value {
        PostgresValue::Text(time)
            if kind.scalar == PostgresScalar::Timestamp && without_offset(time) != time =>
        {
            expression(
                "zoned_parameter(CAST($1 AS timestamp(6)), CAST($1 AS timestamp(6)))",
                [without_offset(time), time].map(syntax::text),
            )
        }
        PostgresValue::Array(items) if kind.scalar == PostgresScalar::Timestamp => {
            let items = items.iter().map(|item| constant(kind.scalar.into(), item));
            expression("CAST($1 AS timestamp(6)[])", [syntax::array(items.collect())])
        }
        // Functions such as `date_trunc` want a plain constant.
        PostgresValue::Text(_) if name == "text" => literal(value, false),
        _ => expression(
            &format!("CAST($1 AS {name}{})", if kind.is_array { "[]" } else { "" }),
            [literal(value, is_local)],
        ),
    }
}

/// A date or time without the offset from UTC at its end. A `Z` stays, because it changes nothing.
pub(super) fn without_offset(time: &str) -> &str {
    let rest = time.trim().trim_end_matches(|c: char| c.is_ascii_digit() || c == ':');
    let local = rest.strip_suffix(['+', '-']).filter(|local| local.contains([':', ' ']));
    local.map_or(time, str::trim_end)
}

/// Drivers append the offset of their zone to local dates and times, and PostgreSQL ignores it.
fn literal(value: &PostgresValue, is_local: bool) -> Expr {
    match value {
        PostgresValue::Null => syntax::null(),
        PostgresValue::Text(text) if is_local => syntax::text(without_offset(text)),
        PostgresValue::Text(text) => syntax::text(text),
        PostgresValue::Bytes(bytes) => Expr::value(hex_literal(bytes)),
        PostgresValue::Array(items) => {
            syntax::array(items.iter().map(|item| literal(item, is_local)).collect())
        }
    }
}

/// The smallest type that keeps all digits. DataFusion refuses it if there are too many.
fn decimal_type(value: &PostgresValue) -> String {
    let items = if let PostgresValue::Array(items) = value {
        &items[..]
    } else {
        std::slice::from_ref(value)
    };
    let (mut whole_max, mut scale) = (1, 0);
    for item in items {
        if let PostgresValue::Text(text) = item {
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            (whole_max, scale) =
                (whole_max.max(whole.trim_start_matches('-').len()), scale.max(fraction.len()));
        }
    }
    let limit = 2 * DECIMAL_DIGITS_MAX + 1;
    format!("decimal({}, {})", limit.min(whole_max + scale), limit.min(scale))
}
