//! Gives the computed columns of a subquery their standard names wherever a missing name would be no error: it would
//! mean a column of an outer query, or leave a key out of a natural join.
//!
//! This runs before all replacements, and plans nothing. `implicit_names` handles the other places later.

use super::implicit_names::{first_select, join_keys};
use crate::column_names::standard_name;
use crate::syntax::{inner_statement, normalized, quoted, short_name};
use crate::visiting::rewrite;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Query, Select, SelectItem, TableAlias, TableAliasColumnDef, TableFactor,
    VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

pub(crate) fn add_standard_names(statement: &mut Statement) {
    let Some(sql) = inner_statement(statement) else { return };
    let mut names = HiddenNames::default();
    rewrite(sql, &mut names);
    names.is_naming = true;
    rewrite(sql, &mut names);
}

/// A query is *exposed* if it has an outer query or a natural join, or lies within such a query.
#[derive(Default)]
struct HiddenNames {
    /// The first walk only collects.
    is_naming: bool,
    /// The expressions and lateral tables around the current place.
    outer_places: usize,
    /// For each unfinished query, whether it is exposed.
    exposed: Vec<bool>,
    /// The names without a table in exposed queries.
    used: BTreeSet<String>,
    /// The tables of exposed queries.
    tables: BTreeSet<String>,
    has_natural: bool,
    /// The statement may use a name that DataFusion has given, such as `"count(*)"`.
    has_planned_names: bool,
}

impl HiddenNames {
    fn is_exposed(&self) -> bool {
        self.exposed.last() == Some(&true)
    }

    /// Returns false if only the planner knows the columns.
    fn name_columns(&self, query: &Query, alias: &mut TableAlias) -> bool {
        let Some(select) = first_select(&query.body).filter(|_| alias.columns.is_empty()) else {
            return true;
        };
        let Some(names) = names_of(select) else { return false };
        let is_needed = |(name, is_computed): &(Option<String>, bool)| {
            *is_computed
                && name.as_ref().is_some_and(|it| self.has_natural || self.used.contains(it))
        };
        if names.iter().any(is_needed) && !self.has_planned_names {
            let mut taken = BTreeSet::new();
            let column = |(at, (name, _)): (usize, (Option<String>, bool))| {
                let name = name.filter(|name| taken.insert(name.clone()));
                let name = quoted(&name.unwrap_or_else(|| format!("?column{at}?")));
                TableAliasColumnDef { name, data_type: None }
            };
            alias.columns = names.into_iter().enumerate().map(column).collect();
        }
        true
    }
}

impl VisitorMut for HiddenNames {
    type Break = String;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        let is_exposed = self.outer_places > 0 || self.is_exposed();
        let with = query.with.as_mut().filter(|_| self.is_naming);
        for table in with.into_iter().flat_map(|with| &mut with.cte_tables).rev() {
            let is_read = is_exposed || self.tables.contains(&normalized(&table.alias.name));
            if is_read && !self.name_columns(&table.query, &mut table.alias) && !is_exposed {
                // Its star passes on the columns of its own tables.
                self.exposed.push(true);
                rewrite(&mut table.query, self);
                self.exposed.pop();
            }
        }
        self.exposed.push(is_exposed);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<String> {
        self.exposed.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<String> {
        if let (true, Some(is_exposed)) = (join_keys(&mut select.from).0, self.exposed.last_mut()) {
            (self.has_natural, *is_exposed) = (true, true);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<String> {
        match table {
            _ if !self.is_exposed() => {}
            TableFactor::Table { name, .. } => _ = self.tables.insert(short_name(name)),
            TableFactor::Derived { subquery, alias, .. } if self.is_naming => {
                let unnamed = || TableAlias {
                    explicit: true,
                    name: quoted("?rows?"),
                    columns: Vec::new(),
                    at: None,
                };
                let mut named = alias.clone().unwrap_or_else(unnamed);
                self.name_columns(subquery, &mut named);
                if !named.columns.is_empty() {
                    *alias = Some(named);
                }
            }
            _ => {}
        }
        self.outer_places +=
            usize::from(matches!(table, TableFactor::Derived { lateral: true, .. }));
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<String> {
        self.outer_places -=
            usize::from(matches!(table, TableFactor::Derived { lateral: true, .. }));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<String> {
        if let Expr::Identifier(_) | Expr::CompoundIdentifier(_) = expression {
            let name = standard_name(expression).unwrap_or_default();
            let has_table =
                name.rsplit_once('.').is_some_and(|(table, _)| self.tables.contains(table));
            self.has_planned_names |= has_table || name.contains('(') && !name.contains(" (");
            if self.is_exposed() && matches!(expression, Expr::Identifier(_)) {
                self.used.insert(name);
            }
        }
        self.outer_places += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &mut Expr) -> ControlFlow<String> {
        self.outer_places -= 1;
        ControlFlow::Continue(())
    }
}

/// The name of each column, and whether DataFusion has another one. `None` beside a star.
fn names_of(select: &Select) -> Option<Vec<(Option<String>, bool)>> {
    let name = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some((Some(normalized(alias)), false)),
        SelectItem::UnnamedExpr(it) => {
            Some((name_of(it), !matches!(it, Expr::Identifier(_) | Expr::CompoundIdentifier(_))))
        }
        _ => None,
    };
    select.projection.iter().map(name).collect()
}

fn name_of(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Case { else_result: Some(inner), .. }
        | Expr::Cast { expr: inner, .. }
        | Expr::Collate { expr: inner, .. }
        | Expr::Nested(inner) => name_of(inner),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            name_of(field.unwrap_or(root))
        }
        Expr::Subquery(query) => names_of(first_select(&query.body)?)?.pop()?.0,
        _ => standard_name(expression),
    }
}
