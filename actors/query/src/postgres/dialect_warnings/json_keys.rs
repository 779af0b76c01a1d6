//! `to_json(t)` shows the names of the columns of `t`. Without an alias, they differ from PostgreSQL's.

use crate::syntax::short_name;
use crate::visiting::{has_expression, walk};
use datafusion::sql::sqlparser::ast::{
    Expr, Query, SelectItem, SetExpr, Statement, TableAlias, TableFactor, Visitor,
};
use std::ops::ControlFlow;

/// True if a statement builds JSON, and has a subquery in `FROM` or `WITH` with an unnamed column.
pub(super) fn may_be_generated(sql: &Statement) -> bool {
    let takes_rows = |name: String| {
        matches!(
            &*name,
            "array_to_json"
                | "json_agg"
                | "json_build_array"
                | "json_build_object"
                | "json_object_agg"
                | "row_to_json"
                | "to_json"
        )
    };
    let builds_json = |part: &Expr| match part {
        Expr::Function(call) if takes_rows(short_name(&call.name).replace("jsonb", "json")) => {
            // A row is the name of a table, or `t.*`.
            has_expression(part, |it| matches!(it, Expr::Identifier(_)))
                || part.to_string().contains(".*")
        }
        _ => false,
    };
    has_expression(sql, builds_json) && walk(sql, &mut UnnamedColumns).is_some()
}

struct UnnamedColumns;

impl Visitor for UnnamedColumns {
    type Break = String;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        let mut tables = query.with.iter().flat_map(|with| &with.cte_tables);
        tables.try_for_each(|table| stop_at_unnamed(&table.query.body, Some(&table.alias)))
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<String> {
        match table {
            TableFactor::Derived { subquery, alias, .. } => {
                stop_at_unnamed(&subquery.body, alias.as_ref())
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

fn stop_at_unnamed(body: &SetExpr, alias: Option<&TableAlias>) -> ControlFlow<String> {
    let select = match body {
        SetExpr::Select(select) if alias.is_none_or(|it| it.columns.is_empty()) => select,
        SetExpr::Query(query) => return stop_at_unnamed(&query.body, alias),
        SetExpr::SetOperation { left, .. } => return stop_at_unnamed(left, alias),
        _ => return ControlFlow::Continue(()),
    };
    let tables = select
        .from
        .iter()
        .flat_map(|it| it.joins.iter().map(|join| &join.relation).chain([&it.relation]));
    let is_unnamed = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(it) => {
            !matches!(it, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        }
        SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => {
            tables.clone().any(is_unnamed_function)
        }
        _ => false,
    };
    match select.projection.iter().any(is_unnamed) {
        true => ControlFlow::Break(String::new()),
        false => ControlFlow::Continue(()),
    }
}

fn is_unnamed_function(table: &TableFactor) -> bool {
    match table {
        TableFactor::Table { alias, args: Some(_), .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. } => {
            alias.as_ref().is_none_or(|it| it.columns.is_empty())
        }
        _ => false,
    }
}
