//! Corrects names in the syntax tree where DataFusion would resolve them to the wrong column, or to none.
//! The columns of a table are found by planning `SELECT *` of it.
//!
//! - `using`: the keys of `USING` and of natural joins.
//! - `aliases`: aliases of functions in `FROM`, and names that occur twice.
//! - `inner_names`, `implicit_names`: computed columns of subqueries that have no alias.
//! - `whole_rows`: `count(t.*)` and `to_json(t)`.

mod aliases;
mod implicit_names;
mod inner_names;
mod standard_names;
mod tables;
mod used_names;
mod using;
mod whole_rows;

pub(crate) use inner_names::add_standard_names;
pub(crate) use using::check_natural;

use crate::everyday::{SyntaxCopies, stop_at_error};
use crate::parsing::invalid;
use crate::syntax::{self, inner_statement, quoted};
use crate::visiting::rewrite;
use datafusion::common::{Column, DFSchemaRef};
use datafusion::execution::SessionState;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    self, Expr, OrderBy, Query, SetExpr, TableWithJoins, VisitorMut, With,
};
use futures::FutureExt;
use implicit_names::CastNames;
use pyralog_model::ApiError;
use std::ops::ControlFlow;

pub(crate) fn resolve(statement: &mut Statement, state: &SessionState) -> Result<(), ApiError> {
    let Some(sql) = inner_statement(statement) else { return Ok(()) };
    let (cast_names, copies) = (CastNames::of(sql), SyntaxCopies::default());
    rewrite(sql, &mut Scope { state, withs: Vec::new(), cast_names, copies })
        .map_or(Ok(()), invalid)
}

struct Scope<'a> {
    state: &'a SessionState,
    /// The finished common table expressions of each unfinished query, from the outermost on.
    withs: Vec<Option<With>>,
    cast_names: CastNames,
    copies: SyntaxCopies,
}

impl Scope<'_> {
    fn columns_of(&self, from: Vec<TableWithJoins>) -> Option<Vec<Column>> {
        self.schema_of(from).map(|schema| schema.columns())
    }

    /// `None` if the tables cannot be planned alone, because they are invalid or use an outer row.
    fn schema_of(&self, from: Vec<TableWithJoins>) -> Option<DFSchemaRef> {
        let empty = syntax::query("SELECT *");
        let mut query = empty.clone();
        if let SetExpr::Select(select) = &mut *query.body {
            select.from = from;
        }
        for with in self.withs.iter().rev().filter(|with| with.is_some()) {
            let body = Box::new(SetExpr::Query(Box::new(query)));
            query = Query { with: with.clone(), body, ..empty.clone() };
        }
        let statement = Statement::Statement(Box::new(ast::Statement::Query(Box::new(query))));
        // The catalog is in memory, so the planner never waits.
        Some(self.state.statement_to_plan(statement).now_or_never()?.ok()?.schema().clone())
    }

    fn resolve_body(
        &mut self,
        body: &mut SetExpr,
        order: &mut Option<OrderBy>,
    ) -> Result<(), String> {
        match body {
            SetExpr::Select(select) => {
                aliases::name_function_columns(select, self);
                implicit_names::add_aliases(select, order, self);
                whole_rows::resolve(select, order, self)?;
                using::resolve(select, order, self)?;
                aliases::qualify_aggregated(select, order, self);
                if self.withs.len() > 1 {
                    aliases::qualify_outer(select, self);
                }
                Ok(())
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.resolve_body(left, &mut None)?;
                self.resolve_body(right, &mut None)
            }
            _ => Ok(()),
        }
    }
}

impl VisitorMut for Scope<'_> {
    type Break = String;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        let tables = query.with.as_mut().map(|with| std::mem::take(&mut with.cte_tables));
        self.withs.push(query.with.take());
        for mut table in tables.into_iter().flatten() {
            stop_at_error(rewrite(&mut table.query, self).map_or(Ok(()), Err))?;
            if let Some(Some(with)) = self.withs.last_mut() {
                with.cte_tables.push(table);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        stop_at_error(self.resolve_body(&mut query.body, &mut query.order_by))?;
        stop_at_error(aliases::separate_from_input(query, self.withs.len() == 1, self))?;
        query.with = self.withs.pop().flatten();
        ControlFlow::Continue(())
    }
}

fn reference_to(column: &Column) -> Expr {
    let Some(table) = &column.relation else { return Expr::Identifier(quoted(&column.name)) };
    Expr::CompoundIdentifier(
        table.to_vec().iter().chain([&column.name]).map(|it| quoted(it)).collect(),
    )
}

fn is_name(expression: &Expr, name: &str) -> bool {
    matches!(expression, Expr::Identifier(found) if syntax::normalized(found) == name)
}

/// The name of a result column, if it has an alias or is a plain column.
fn output_name(item: &ast::SelectItem) -> Option<String> {
    match item {
        ast::SelectItem::ExprWithAlias { alias: name, .. }
        | ast::SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(syntax::normalized(name)),
        ast::SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => {
            parts.last().map(syntax::normalized)
        }
        _ => None,
    }
}

fn sort_keys(order: &mut Option<OrderBy>) -> Vec<&mut Expr> {
    match order {
        Some(OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) => {
            keys.iter_mut().map(|key| &mut key.expr).collect()
        }
        _ => Vec::new(),
    }
}
