//! Gives the computed columns of a subquery their standard names wherever a missing name would be no error: it would
//! mean a column of an outer query, or leave a key out of a natural join.
//!
//! This runs before all replacements, and plans nothing. `implicit_names` handles the other places later.

use super::implicit_names::{first_select, join_keys, only_function};
use crate::catalog::QuerySnapshot;
use crate::column_names::standard_name;
use crate::syntax::{inner_statement, normalized, quoted, short_name};
use crate::visiting::{has_expression, rewrite};
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, Query, Select, SelectItem, TableAlias, TableAliasColumnDef, TableFactor,
    Visit, VisitorMut,
};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

pub(crate) fn add_standard_names(statement: &mut Statement, logs: &QuerySnapshot) {
    let Some(sql) = inner_statement(statement) else { return };
    let mut names = InnerNames::default();
    rewrite(sql, &mut names);
    let schemas = names.tables.iter().filter_map(|table| logs.log(table)?.schema.as_ref());
    let columns = schemas.flat_map(|schema| &schema.columns).map(|it| it.name.clone());
    names.declared.extend(columns);
    names.planned = vec![names.planned_names_in(sql)];
    names.is_naming = true;
    rewrite(sql, &mut names);
}

/// A query is *inner* if it has an outer query or a natural join, or lies within such a query.
#[derive(Default)]
struct InnerNames {
    /// The first walk only collects.
    is_naming: bool,
    /// The expressions and lateral tables around the current place.
    outer_places: usize,
    /// For each unfinished query, whether it is inner.
    inner: Vec<bool>,
    /// The names without a table in inner queries.
    used: BTreeSet<String>,
    /// All tables of the statement.
    tables: BTreeSet<String>,
    /// The tables of inner queries.
    inner_tables: BTreeSet<String>,
    has_natural: bool,
    /// The used names that DataFusion may have given, such as `"count(*)"`: those of the statement, and of each
    /// subquery expression around the current place. No name outside of such an expression can mean its columns.
    planned: Vec<BTreeSet<String>>,
    /// The aliases of columns, and the columns of the logs.
    declared: BTreeSet<String>,
}

impl InnerNames {
    fn is_inner(&self) -> bool {
        self.inner.last() == Some(&true)
    }

    /// True if the statement may call this column by DataFusion's name. That is no standard SQL, so the table keeps
    /// DataFusion's names.
    fn uses_planned_name(&self, (name, is_computed): &(Option<String>, bool)) -> bool {
        let may_be_own = |planned: &String| {
            let mut words = planned.split(|it: char| !it.is_alphanumeric() && it != '_');
            name.as_ref().is_none_or(|name| words.any(|word| word == name))
        };
        *is_computed && self.planned.last().into_iter().flatten().any(may_be_own)
    }

    fn planned_names_in(&self, part: &impl Visit) -> BTreeSet<String> {
        let names = RefCell::new(BTreeSet::new());
        has_expression(part, |expression| {
            if let Expr::Identifier(_) | Expr::CompoundIdentifier(_) = expression {
                let name = standard_name(expression).filter(|name| name.contains(['(', '.']));
                names.borrow_mut().extend(name);
            }
            false
        });
        &names.into_inner() - &self.declared
    }

    fn declare_columns(&mut self, alias: &TableAlias) {
        self.declared.extend(alias.columns.iter().map(|column| normalized(&column.name)));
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
        if names.iter().any(is_needed) && !names.iter().any(|it| self.uses_planned_name(it)) {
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

impl VisitorMut for InnerNames {
    type Break = String;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<String> {
        let is_inner = self.outer_places > 0 || self.is_inner();
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        tables.for_each(|table| self.declare_columns(&table.alias));
        let with = query.with.as_mut().filter(|_| self.is_naming);
        for table in with.into_iter().flat_map(|with| &mut with.cte_tables).rev() {
            let is_read = is_inner || self.inner_tables.contains(&normalized(&table.alias.name));
            if is_read && !self.name_columns(&table.query, &mut table.alias) && !is_inner {
                // Its star passes on the columns of its own tables.
                self.inner.push(true);
                rewrite(&mut table.query, self);
                self.inner.pop();
            }
        }
        self.inner.push(is_inner);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<String> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<String> {
        if let (true, Some(is_inner)) = (join_keys(&mut select.from).0, self.inner.last_mut()) {
            (self.has_natural, *is_inner) = (true, true);
        }
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                self.declared.insert(normalized(alias));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<String> {
        if let TableFactor::Table { name, .. } = table {
            self.tables.insert(short_name(name));
        }
        if let TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } = table
        {
            self.declare_columns(alias);
        }
        match table {
            _ if !self.is_inner() => {}
            TableFactor::Table { name, .. } => _ = self.inner_tables.insert(short_name(name)),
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
        match expression {
            Expr::Identifier(name) if self.is_inner() => _ = self.used.insert(normalized(name)),
            Expr::Exists { .. } | Expr::InSubquery { .. } | Expr::Subquery(_) => {
                self.planned.push(self.planned_names_in(expression));
            }
            _ => {}
        }
        self.outer_places += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<String> {
        if let Expr::Exists { .. } | Expr::InSubquery { .. } | Expr::Subquery(_) = expression {
            self.planned.pop();
        }
        self.outer_places -= 1;
        ControlFlow::Continue(())
    }
}

/// The name of each column, and whether DataFusion has another one. `None` beside a star.
fn names_of(select: &Select) -> Option<Vec<(Option<String>, bool)>> {
    // Only `unnest` can use an outer row, so `implicit_names` can plan the other functions.
    if let Some(alias) = only_function(select)
        && matches!(select.from[0].relation, TableFactor::UNNEST { .. })
    {
        return Some(vec![(Some(normalized(&alias.name)), true)]);
    }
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
