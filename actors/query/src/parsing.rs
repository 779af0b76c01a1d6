//! Parses one statement, and limits its size.
//!
//! The planner handles a long statement, but not a deeply nested one: each operator of a chain is
//! one level deeper than the next, and parts of the planner recurse. So all tokens that can nest
//! are counted before the statement is parsed. Values and names do not count. After parsing, the
//! number of columns and tables is limited too.

mod bounded_dialect;

use crate::corrections::correct_precedence;
use crate::errors::ErrorTranslator;
use crate::visiting::walk;
use bounded_dialect::BoundedDialect;
use datafusion::sql::parser::{DFParserBuilder, Statement};
use datafusion::sql::sqlparser::ast::{
    GroupByExpr, OrderByKind, Query, Select, SetExpr, TableFactor, Visitor,
};
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, Whitespace};
use pyralog_model::{ApiError, ErrorCode};
use std::ops::ControlFlow;

/// The longest text of a query.
const SQL_BYTES_MAX: usize = 256 << 10;
/// The most operators and keywords in a query.
const OPERATORS_MAX: usize = 2_000;
/// The most nested parentheses and subqueries.
const DEPTH_MAX: usize = 50;

/// The dialect that a client expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SqlDialect {
    Generic,
    Postgres,
}

/// Parses a text that must contain exactly one statement.
pub(crate) fn parse(
    sql: &str,
    dialect: SqlDialect,
    failures: &ErrorTranslator<'_>,
) -> Result<Statement, ApiError> {
    if sql.len() > SQL_BYTES_MAX {
        let bytes = sql.len();
        return invalid(format!("the query has {bytes} bytes, more than {SQL_BYTES_MAX}"));
    }
    let postgres = || parse_in(sql, &PostgreSqlDialect {}, failures);
    let generic = || parse_in(sql, &GenericDialect {}, failures);
    let has_arrow = has_token(sql, Token::Arrow) || has_token(sql, Token::LongArrow);
    match dialect {
        SqlDialect::Generic if has_arrow && has_token(sql, Token::Caret) => invalid(
            "^ is ambiguous in a query with -> or ->>; for a power, write power(a, b)".to_owned(),
        ),
        // The generic dialect would read `a ->> 'b' = 'c'` as `a ->> ('b' = 'c')`.
        _ if has_arrow => postgres(),
        // Only the generic dialect has extensions such as `* EXCLUDE`.
        SqlDialect::Postgres => postgres().or_else(|error| generic().map_err(|_| error)),
        SqlDialect::Generic => generic(),
    }
}

fn has_token(sql: &str, token: Token) -> bool {
    let tokens = || Tokenizer::new(&GenericDialect {}, sql).tokenize().unwrap_or_default();
    sql.contains(&token.to_string()) && tokens().contains(&token)
}

fn parse_in(
    sql: &str,
    dialect: &'static dyn Dialect,
    failures: &ErrorTranslator<'_>,
) -> Result<Statement, ApiError> {
    let tokenize = |sql: &str| Tokenizer::new(dialect, sql).tokenize_with_location();
    let tokens = tokenize(sql).and_then(|tokens| match tokens.iter().any(hides_lines) {
        true => tokenize(&sql.replace("\r\n", "\n").replace('\r', "\n")),
        false => Ok(tokens),
    });
    let tokens = tokens.map_err(|error| failures.to_api_error(&ParserError::from(error).into()))?;
    let tokens: Vec<_> = tokens.into_iter().flat_map(split_sign).collect();
    let operators = tokens.iter().filter(|token| adds_depth(token)).count();
    if operators > OPERATORS_MAX {
        return invalid(format!(
            "the query has {operators} operators and keywords, more than {OPERATORS_MAX}; \
             write long chains of OR as IN (…)"
        ));
    }
    let dialect = &BoundedDialect::new(dialect);
    let parser =
        DFParserBuilder::new(tokens).with_dialect(dialect).with_recursion_limit(DEPTH_MAX).build();
    let statements = parser.and_then(|mut parser| parser.parse_statements());
    let mut statements = statements.map_err(|error| failures.to_api_error(&error))?;
    match (statements.pop_front(), statements.len()) {
        (None, _) => invalid("there is no statement to run".to_owned()),
        (Some(mut statement), 0) => {
            correct_precedence(&mut statement);
            check(&statement).map(|()| statement)
        }
        (Some(_), more) => {
            invalid(format!("these are {} statements; send one at a time", more + 1))
        }
    }
}

/// The tokenizer takes the `<>-` of `n<>-1` for one operator.
fn split_sign(whole: TokenWithSpan) -> impl Iterator<Item = TokenWithSpan> {
    let comparison = match &whole.token {
        Token::CustomBinaryOperator(text) => {
            [Token::Neq, Token::Gt, Token::GtEq].into_iter().find(|it| format!("{it}-") == *text)
        }
        _ => None,
    };
    let sign = comparison.is_some().then_some(Token::Minus);
    std::iter::once(comparison.unwrap_or(whole.token))
        .chain(sign)
        .map(move |token| TokenWithSpan::new(token, whole.span))
}

/// Visits a statement, also inside `EXPLAIN`. Returns the value with which the visitor stopped.
pub(crate) fn visit(
    statement: &Statement,
    visitor: &mut dyn Visitor<Break = String>,
) -> Option<String> {
    match statement {
        Statement::Statement(sql) => walk(sql, visitor),
        Statement::Explain(explain) => visit(&explain.statement, visitor),
        _ => None,
    }
}

/// True for a comment that continues behind a carriage return, because lines end with that alone.
fn hides_lines(token: &TokenWithSpan) -> bool {
    let Token::Whitespace(Whitespace::SingleLineComment { comment, .. }) = &token.token else {
        return false;
    };
    comment.trim_end().contains('\r')
}

/// True for tokens that can form a chain. Parentheses are limited by `DEPTH_MAX`.
fn adds_depth(token: &TokenWithSpan) -> bool {
    match &token.token {
        Token::Word(word) => word.keyword != Keyword::NoKeyword,
        Token::EOF
        | Token::Whitespace(_)
        | Token::Comma
        | Token::LParen
        | Token::RParen
        | Token::Number(..)
        | Token::SingleQuotedString(_)
        | Token::Placeholder(_)
        | Token::Period => false,
        _ => true,
    }
}

pub(crate) fn invalid<T>(message: String) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::QueryInvalid, message))
}

/// The most columns in all `SELECT`s together, including those in `GROUP BY` and `ORDER BY`.
const COLUMNS_MAX: usize = 1_000;
/// The most tables in a query. `*` stands for all columns of each.
const TABLES_MAX: usize = 100;

/// Refuses a statement with too many columns or tables.
fn check(statement: &Statement) -> Result<(), ApiError> {
    visit(statement, &mut QueryWidth::default()).map_or(Ok(()), invalid)
}

/// Counts columns and tables.
#[derive(Default)]
struct QueryWidth {
    columns: usize,
    tables: usize,
}

impl QueryWidth {
    fn more_columns(&mut self, count: usize) -> ControlFlow<String> {
        self.columns += count;
        within(self.columns, COLUMNS_MAX, "columns")
    }
}

impl Visitor for QueryWidth {
    type Break = String;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        let ordered = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(by)) => by.len(),
            _ => 0,
        };
        self.more_columns(ordered + columns_of_values(&query.body))
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        let grouped = match &select.group_by {
            GroupByExpr::Expressions(by, _) => by.len(),
            GroupByExpr::All(_) => 0,
        };
        self.more_columns(select.projection.len() + grouped)
    }

    fn pre_visit_table_factor(&mut self, _: &TableFactor) -> ControlFlow<String> {
        self.tables += 1;
        within(self.tables, TABLES_MAX, "tables")
    }
}

/// The columns of `VALUES` without a `SELECT`, also inside set operations.
fn columns_of_values(body: &SetExpr) -> usize {
    match body {
        SetExpr::Values(values) => values.rows.first().map_or(0, |row| row.len()),
        SetExpr::SetOperation { left, right, .. } => {
            columns_of_values(left) + columns_of_values(right)
        }
        _ => 0,
    }
}

fn within(count: usize, max: usize, what: &str) -> ControlFlow<String> {
    match count <= max {
        true => ControlFlow::Continue(()),
        false => ControlFlow::Break(format!("the query has more than {max} {what}")),
    }
}
