//! Builds and inspects parts of a syntax tree. Only fixed texts are parsed here, never those of a client.

use crate::visiting::rewrite_expressions;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, Expr, Ident, ObjectName, Query, Value};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use std::ops::ControlFlow;

fn parser(sql: &str) -> Parser<'static> {
    Parser::new(&PostgreSqlDialect {}).try_with_sql(sql).expect("the text is fixed")
}

/// Parses an expression, and replaces each `$1` by the next argument, or by NULL if none is left.
pub(crate) fn expression(template: &str, arguments: impl IntoIterator<Item = Expr>) -> Expr {
    let (mut parsed, mut arguments) =
        (parser(template).parse_expr().expect("the text is fixed"), arguments.into_iter());
    rewrite_expressions(&mut parsed, |part| {
        if placeholder(part).is_some() {
            *part = arguments.next().unwrap_or_else(null);
        }
        ControlFlow::Continue(())
    });
    parsed
}

pub(crate) fn query(sql: &str) -> Query {
    *parser(sql).parse_query().expect("the text is fixed")
}

/// Replaces the query in the `FROM` of a template that is a subquery.
pub(crate) fn with_rows(mut template: Expr, rows: &mut Box<Query>) -> Expr {
    if let Expr::Exists { subquery, .. } | Expr::Subquery(subquery) = &mut template
        && let ast::SetExpr::Select(select) = &mut *subquery.body
        && let ast::TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        std::mem::swap(subquery, rows);
    }
    template
}

pub(crate) fn null() -> Expr {
    Expr::value(Value::Null)
}

pub(crate) fn text(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

pub(crate) fn number(number: impl ToString) -> Expr {
    Expr::value(Value::Number(number.to_string(), false))
}

pub(crate) fn array(items: Vec<Expr>) -> Expr {
    Expr::Array(ast::Array { elem: items, named: true })
}

pub(crate) fn take(expression: &mut Expr) -> Expr {
    std::mem::replace(expression, null())
}

pub(crate) fn placeholder(expression: &Expr) -> Option<&str> {
    match expression {
        Expr::Value(ast::ValueWithSpan { value: Value::Placeholder(name), .. }) => Some(name),
        _ => None,
    }
}

/// The content of a text constant.
pub(crate) fn constant_text(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Value(value) => value.clone().into_string(),
        Expr::Nested(inner)
        | Expr::Cast {
            expr: inner,
            data_type: ast::DataType::Text | ast::DataType::Varchar(_),
            ..
        } => constant_text(inner),
        _ => None,
    }
}

/// A name as SQL resolves it.
pub(crate) fn normalized(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

/// The parts of a name with dots between them, without a leading `pg_catalog`.
pub(crate) fn short_name(name: &ObjectName) -> String {
    let parts = name.0.iter().filter_map(|part| part.as_ident()).map(normalized);
    parts.skip_while(|part| part == "pg_catalog" && name.0.len() > 1).collect::<Vec<_>>().join(".")
}

/// The statement itself, or the one after `EXPLAIN`.
pub(crate) fn inner_statement(statement: &mut Statement) -> Option<&mut ast::Statement> {
    match statement {
        Statement::Statement(sql) => Some(sql),
        Statement::Explain(explain) => inner_statement(&mut explain.statement),
        _ => None,
    }
}

pub(crate) fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

pub(crate) fn binary(left: Expr, op: ast::BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

pub(crate) fn call(function: &'static str, arguments: Vec<Expr>) -> Expr {
    expression(&format!("\"{function}\"({})", vec!["$1"; arguments.len()].join(", ")), arguments)
}

/// `None` if an argument has a name, or is a star.
pub(crate) fn plain_arguments(arguments: &mut [ast::FunctionArg]) -> Option<Vec<&mut Expr>> {
    let plain = arguments.iter_mut().map(|argument| match argument {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expression)) => Some(expression),
        _ => None,
    });
    plain.collect()
}

/// The query that names the columns of a set operation.
pub(crate) fn first_select(body: &ast::SetExpr) -> Option<&ast::Select> {
    match body {
        ast::SetExpr::Select(select) => Some(select),
        ast::SetExpr::SetOperation { left, .. } => first_select(left),
        ast::SetExpr::Query(query) => first_select(&query.body),
        _ => None,
    }
}

pub(crate) fn first_select_mut(body: &mut ast::SetExpr) -> Option<&mut ast::Select> {
    match body {
        ast::SetExpr::Select(select) => Some(select),
        ast::SetExpr::SetOperation { left, .. } => first_select_mut(left),
        ast::SetExpr::Query(query) => first_select_mut(&mut query.body),
        _ => None,
    }
}

pub(crate) fn is_star(item: &ast::SelectItem) -> bool {
    matches!(item, ast::SelectItem::Wildcard(_) | ast::SelectItem::QualifiedWildcard(..))
}
