//! Binds the parameters `$1`, `$2`, … of a statement.
//!
//! Each placeholder becomes a literal in the syntax tree. A value is therefore never parsed as SQL,
//! and the planner knows its type and can skip records by it.

use crate::visiting::rewrite_expressions;
use crate::{SqlScalar, syntax};
use datafusion::arrow::datatypes::DECIMAL128_MAX_PRECISION;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{Expr, Value};
use pyralog_model::{ApiError, ErrorCode};
use std::ops::ControlFlow;

/// The most bytes of all literals. A parameter that is used twice counts twice.
pub(crate) const LITERALS_BYTES_MAX: usize = 8 << 20;

/// # Errors
/// `query-invalid` if a placeholder has no parameter, or a parameter has no placeholder.
pub(crate) fn bind(statement: &mut Statement, parameters: &[SqlScalar]) -> Result<(), ApiError> {
    let sql = match statement {
        Statement::Statement(sql) => sql,
        Statement::Explain(explain) => return bind(&mut explain.statement, parameters),
        _ => return Ok(()),
    };
    let (mut is_used, mut bytes) = (vec![false; parameters.len()], 0);
    let error = rewrite_expressions(sql.as_mut(), |expression| {
        let Expr::Value(spanned) = expression else { return ControlFlow::Continue(()) };
        let Value::Placeholder(name) = &spanned.value else { return ControlFlow::Continue(()) };
        let number = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        let Some(number) = number.filter(|number| (1..=parameters.len()).contains(number)) else {
            let count = parameters.len();
            return ControlFlow::Break(format!(
                "{name} has no value: the number of parameters is {count}, and the first is $1"
            ));
        };
        is_used[number - 1] = true;
        bytes += parameters[number - 1].bytes();
        if bytes > LITERALS_BYTES_MAX {
            return ControlFlow::Break("the parameters have more than 8 MiB".to_owned());
        }
        spanned.value = literal(&parameters[number - 1]);
        if let Some(kind) = decimal_type(&parameters[number - 1]) {
            *expression =
                syntax::expression(&format!("CAST($1 AS {kind})"), [syntax::take(expression)]);
        }
        ControlFlow::Continue(())
    });
    let unused = is_used.iter().position(|is_used| !is_used);
    let unused = unused.map(|index| format!("the statement does not use ${}", index + 1));
    match error.or(unused) {
        Some(message) => Err(ApiError::new(ErrorCode::QueryInvalid, message)),
        None => Ok(()),
    }
}

/// `None` for other values, and for a decimal that only a `DOUBLE` can hold.
fn decimal_type(parameter: &SqlScalar) -> Option<String> {
    let SqlScalar::Decimal(digits) = parameter else { return None };
    let precision = digits.bytes().filter(u8::is_ascii_digit).count();
    let scale = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    (precision <= DECIMAL128_MAX_PRECISION.into()).then(|| format!("DECIMAL({precision}, {scale})"))
}

fn literal(parameter: &SqlScalar) -> Value {
    match parameter {
        SqlScalar::Null => Value::Null,
        SqlScalar::Boolean(value) => Value::Boolean(*value),
        SqlScalar::Integer(number) => Value::Number(number.to_string(), false),
        SqlScalar::Float(number) => Value::Number(format!("{number:?}"), false),
        SqlScalar::Decimal(digits) => Value::Number(digits.clone(), false),
        SqlScalar::Text(text) => Value::SingleQuotedString(text.to_string()),
        SqlScalar::Json(text) => Value::SingleQuotedString(text.clone()),
        SqlScalar::Bytes(bytes) => hex_literal(bytes),
    }
}

pub(crate) fn hex_literal(bytes: &[u8]) -> Value {
    Value::HexStringLiteral(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
