//! Everyday forms of SQL that DataFusion lacks or misreads. On all listeners, they are replaced by forms
//! that it has.
//!
//! - `expressions`, `calls`, `json_builders`: replacements in the syntax tree.
//! - `long_constants`: numbers that a `DOUBLE` would round.
//! - `operators`: replacements that depend on the types of the operands.
//! - `positions`: numbers of result columns.
//! - `unions`: unions whose types the planner needs early.
//! - `windows`: windows that extend a named window.

mod calls;
mod expressions;
mod json_builders;
mod long_constants;
mod operators;
mod positions;
mod unions;
mod windows;

pub(crate) use json_builders::json_object;
pub(crate) use long_constants::{without_exponent, written_digits};
pub(crate) use operators::EverydayOperators;

use crate::parsing::invalid;
use crate::syntax::{call, inner_statement};
use crate::visiting::{rewrite, rewrite_expressions};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{Expr, Query, Select, TableFactor, VisitorMut};
use pyralog_model::ApiError;
use std::fmt::Display;
use std::ops::ControlFlow;

/// The most SQL text that the replacements of one statement may repeat.
const COPIED_BYTES_MAX: usize = 256 << 10;

pub(crate) fn rewrite_statement(statement: &mut Statement) -> Result<(), ApiError> {
    let Some(sql) = inner_statement(statement) else { return Ok(()) };
    let refusal = rewrite(sql, &mut Replacements::default());
    refusal.or_else(|| rewrite_expressions(sql, array_as_call)).map_or(Ok(()), invalid)
}

/// DataFusion plans the items of `[…]` without the outer row and the `WITH` queries.
fn array_as_call(place: &mut Expr) -> ControlFlow<String> {
    if let Expr::Array(array) = place
        && array.elem.iter().any(|item| !matches!(item, Expr::Value(_)))
    {
        *place = call("make_array", std::mem::take(&mut array.elem));
    }
    ControlFlow::Continue(())
}

/// Limits the copies of parts of a syntax tree. Nested copies grow exponentially.
#[derive(Default)]
pub(crate) struct SyntaxCopies {
    bytes: usize,
}

impl SyntaxCopies {
    pub(crate) fn copy<T: Clone + Display>(&mut self, part: &T) -> Result<T, String> {
        self.bytes += part.to_string().len();
        match self.bytes <= COPIED_BYTES_MAX {
            true => Ok(part.clone()),
            false => {
                Err("the query is too large to plan: it repeats or nests too many uses of ANY, \
                          USING or named windows"
                    .to_owned())
            }
        }
    }
}

/// Stops a walk at an error.
pub(crate) fn stop_at_error(result: Result<(), String>) -> ControlFlow<String> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

#[derive(Default)]
struct Replacements(SyntaxCopies);

impl VisitorMut for Replacements {
    type Break = String;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        unions::move_terms_of_recursions(query);
        stop_at_error(windows::extend_in_order(query, &mut self.0))
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<String> {
        select.selection.iter_mut().for_each(expressions::replace_row_memberships);
        stop_at_error(positions::resolve(select, &mut self.0))?;
        stop_at_error(windows::extend_in_select(select, &mut self.0))
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<String> {
        if let Some(replacement) = calls::table_replacement(factor) {
            *factor = replacement;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, place: &mut Expr) -> ControlFlow<String> {
        long_constants::mark_operands(place);
        let replacement = match place {
            Expr::Function(call) => Ok(calls::replacement(call)),
            _ => expressions::replacement(place, &mut self.0),
        };
        stop_at_error(replacement.map(|new| new.into_iter().for_each(|new| *place = new)))
    }
}
