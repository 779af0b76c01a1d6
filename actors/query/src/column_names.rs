//! The names of result columns.
//!
//! A column without an alias is named by its SQL text, such as `6 * 7`. DataFusion would call it
//! `Int64(6) * Int64(7)`. DataFusion also requires unique names, so a second column `n` becomes
//! `n_2`.

use crate::syntax::{self, is_star, normalized};
use crate::visiting::{rewrite, rewrite_own_expressions};
use datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Ident, OrderByExpr, OrderByKind, Query, Select, SelectItem,
    SetExpr, Statement as Sql, VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

const DISTINCT_MARK: &str = "?position?";

/// Gives an alias to each column whose name occurred before.
pub(crate) fn deduplicate_names(statement: &mut Statement) {
    match statement {
        Statement::Statement(sql) => match sql.as_mut() {
            Sql::Query(query) => name_query(query),
            Sql::Explain { statement, .. } => {
                if let Sql::Query(query) = statement.as_mut() {
                    name_query(query);
                }
            }
            _ => {}
        },
        Statement::Explain(explain) => deduplicate_names(&mut explain.statement),
        _ => {}
    }
}

fn name_query(query: &mut Query) {
    let SetExpr::Select(select) = query.body.as_mut() else { return };
    let mut taken: BTreeSet<String> = select.projection.iter().map(name_of).collect();
    let mut seen = Vec::new();
    for item in &mut select.projection {
        let (written, name) = (item.to_string(), name_of(item));
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        // `a.n, b.n` are different columns with one name. `n, a.n` is one column, written twice.
        let is_bare = written == name;
        let is_same = |(other, other_name, other_is_bare): &(String, String, bool)| {
            *other == written || *other_name == name && (is_bare || *other_is_bare)
        };
        let is_first = !seen.iter().any(is_same);
        seen.push((written, name.clone(), is_bare));
        if is_first {
            continue;
        }
        let mut others = (2..).map(|time| format!("{name}_{time}"));
        let other = others.find(|other| taken.insert(other.clone()));
        let alias = Ident::with_quote('"', other.unwrap_or_default());
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
    }
    let mut planned_names = BTreeSet::new();
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) = item
            && text_with_short_subqueries(expr).is_some_and(|name| !planned_names.insert(name))
        {
            let alias = syntax::quoted(&expr.to_string());
            *item = SelectItem::ExprWithAlias { expr: syntax::take(expr), alias };
        }
    }
}

/// DataFusion names a subquery by its column alone, and a test of a subquery without it. `None` without a subquery.
fn text_with_short_subqueries(expression: &Expr) -> Option<String> {
    let (mut short, mut has_subquery) = (expression.clone(), false);
    rewrite_own_expressions(&mut short, |part| {
        let name = match part {
            Expr::Subquery(query) => syntax::first_select(&query.body)
                .and_then(|select| select.projection.first().map(name_of))
                .unwrap_or_default()
                .to_lowercase(),
            Expr::Exists { .. } => "EXISTS".to_owned(),
            Expr::InSubquery { expr, .. } => format!("{expr} IN"),
            _ => return,
        };
        (*part, has_subquery) = (syntax::text(&name), true);
    });
    has_subquery.then(|| short.to_string())
}

/// Gives an expression its SQL text as an alias where DataFusion fails without one.
pub(crate) fn add_needed_aliases(statement: &mut Statement) {
    match statement {
        Statement::Statement(sql) => _ = rewrite(sql, &mut NeededAliases),
        Statement::Explain(explain) => add_needed_aliases(&mut explain.statement),
        _ => {}
    }
}

struct NeededAliases;

impl VisitorMut for NeededAliases {
    type Break = String;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        let SetExpr::Select(select) = query.body.as_mut() else { return ControlFlow::Continue(()) };
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|it| &mut it.kind)
        {
            name_sorted_casts(select, keys);
        }
        // `ORDER BY 1` does not find an expression of the groups.
        let is_grouped =
            !matches!(&select.group_by, GroupByExpr::Expressions(by, _) if by.is_empty());
        let positions: BTreeSet<String> = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(by)) if is_grouped => {
                by.iter().map(|by| by.expr.to_string()).collect()
            }
            _ => BTreeSet::new(),
        };
        // A cast has the name of its argument, so `a, a::TEXT` would be one name twice.
        let names: Vec<Option<String>> = select.projection.iter().map(name_without_casts).collect();
        let has_wildcard = select.projection.iter().any(is_star);
        for (index, item) in select.projection.iter_mut().enumerate() {
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let is_needed = match expr {
                Expr::Identifier(_) | Expr::CompoundIdentifier(_) => false,
                _ if positions.contains(&(index + 1).to_string()) => true,
                Expr::Cast { .. } | Expr::AtTimeZone { .. } => {
                    has_wildcard || names.iter().filter(|name| **name == names[index]).count() > 1
                }
                _ => false,
            };
            if is_needed {
                let alias = Ident::with_quote('"', expr.to_string());
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
            }
        }
        ControlFlow::Continue(())
    }
}

/// DataFusion cannot tell the cast of a column from that column when it sorts.
fn name_sorted_casts(select: &mut Select, keys: &mut [OrderByExpr]) {
    let (is_distinct, items) =
        (select.distinct == Some(Distinct::Distinct), &mut select.projection);
    let names: Vec<_> =
        items.iter().map(|it| name_without_casts(it).unwrap_or_else(|| name_of(it))).collect();
    let has_star = items.iter().any(is_star);
    for (index, item) in items.iter_mut().enumerate().filter(|_| !has_star) {
        let (SelectItem::UnnamedExpr(cast @ Expr::Cast { .. })
        | SelectItem::ExprWithAlias { expr: cast @ Expr::Cast { .. }, .. }) = item
        else {
            continue;
        };
        for key in keys.iter_mut().filter(|key| is_distinct && key.expr == *cast) {
            key.expr = syntax::number(index + 1);
        }
        let SelectItem::UnnamedExpr(cast) = item else { continue };
        let is_unique = names.iter().filter(|name| **name == names[index]).count() == 1;
        let name = standard_name(cast).filter(|_| is_unique);
        let alias = keys.iter().find_map(|key| match &key.expr {
            // A bare name means the column of the result.
            Expr::Identifier(found) if standard_name(&key.expr) == name => Some(found.clone()),
            Expr::CompoundIdentifier(_) if standard_name(&key.expr) == name => {
                Some(Ident::with_quote('"', cast.to_string()))
            }
            _ => None,
        });
        if let Some(alias) = alias {
            *item = SelectItem::ExprWithAlias { expr: syntax::take(cast), alias };
        }
    }
}

/// The name that PostgreSQL gives to a column without an alias, if it gives one.
pub(crate) fn standard_name(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Identifier(name) => Some(normalized(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(normalized),
        Expr::Function(call) => call.name.0.last()?.as_ident().map(normalized),
        Expr::Cast { expr: inner, .. } | Expr::Nested(inner) => standard_name(inner),
        _ => None,
    }
}

/// The name that DataFusion derives a column's name from. `None` if the column has an alias.
fn name_without_casts(item: &SelectItem) -> Option<String> {
    let SelectItem::UnnamedExpr(expression) = item else { return None };
    let mut expression = expression;
    while let Expr::Cast { expr: inner, .. }
    | Expr::AtTimeZone { timestamp: inner, .. }
    | Expr::Nested(inner) = expression
    {
        expression = inner;
    }
    Some(match expression {
        Expr::CompoundIdentifier(names) => names.last()?.to_string(),
        other => other.to_string(),
    })
}

/// The SQL text of each result column that has no name. Empty if only the planner knows the
/// columns.
pub(crate) fn expression_texts(statement: &Statement) -> Vec<Option<String>> {
    let Statement::Statement(sql) = statement else { return Vec::new() };
    let Sql::Query(query) = sql.as_ref() else { return Vec::new() };
    let mut body = &query.body;
    let select = loop {
        match body.as_ref() {
            SetExpr::Select(select) => break select,
            // The first query of a set operation names the columns.
            SetExpr::SetOperation { left, .. } => body = left,
            SetExpr::Query(query) => body = &query.body,
            _ => return Vec::new(),
        }
    };
    let name = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_)) => Some(None),
        SelectItem::UnnamedExpr(expr) => Some(Some(expr.to_string())),
        SelectItem::ExprWithAlias { .. } => Some(None),
        // A wildcard stands for any number of columns.
        _ => None,
    };
    select.projection.iter().map(name).collect::<Option<_>>().unwrap_or_default()
}

/// An alias that differs from all other names while the query is planned. The result has `name`.
pub(crate) fn distinct_alias(name: &str, position: usize) -> Ident {
    Ident::with_quote('"', format!("{name}{DISTINCT_MARK}{position}"))
}

/// Renames the columns that have a new name.
pub(crate) fn with_names(schema: SchemaRef, mut names: Vec<Option<String>>) -> SchemaRef {
    if names.len() != schema.fields().len() {
        names = vec![None; schema.fields().len()];
    }
    let field = |(field, name): (&FieldRef, Option<String>)| match name
        .as_deref()
        .or_else(|| Some(field.name().split_once(DISTINCT_MARK)?.0))
    {
        Some(name) => Arc::new(field.as_ref().clone().with_name(name)),
        None => Arc::clone(field),
    };
    let fields: Vec<FieldRef> = schema.fields().iter().zip(names).map(field).collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

/// The name of a column without its table.
fn name_of(item: &SelectItem) -> String {
    let name = match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias),
        SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(name),
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(names)) => names.last(),
        _ => None,
    };
    name.map_or_else(|| item.to_string(), |name| name.value.clone())
}
