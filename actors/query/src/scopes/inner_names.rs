//! Gives the computed columns of a subquery their standard names wherever a missing name would be no error: it would
//! mean a column of an outer query, or leave a key out of a natural join.
//!
//! This runs before all replacements, and plans nothing. `implicit_names` handles the other places later.

use super::implicit_names::join_keys;
use super::standard_names::{column_alias, name_of, repeats_star};
use super::used_names::{planned_names_in, subquery_of, uses_in};
use crate::catalog::QuerySnapshot;
use crate::column_names::standard_name;
use crate::syntax::{
    first_select, first_select_mut, inner_statement, is_star, normalized, quoted, short_name,
};
use crate::visiting::rewrite;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    Expr, Query, Select, SelectItem, TableAlias, TableAliasColumnDef, TableFactor, Visit,
    VisitorMut,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

pub(crate) fn add_standard_names(statement: &mut Statement, logs: &QuerySnapshot) {
    let Some(sql) = inner_statement(statement) else { return };
    let mut names = InnerNames::default();
    rewrite(sql, &mut names);
    let schemas = names.tables.iter().filter_map(|table| logs.log(table)?.schema.as_ref());
    let columns = schemas.flat_map(|schema| &schema.columns).map(|it| it.name.clone());
    names.declared.extend(columns);
    names.uses = uses_in(sql);
    names.enter_scope(sql);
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
    /// How often the statement uses each name.
    uses: BTreeMap<String, usize>,
    /// All tables of the statement.
    tables: BTreeSet<String>,
    /// The tables of inner queries.
    inner_tables: BTreeSet<String>,
    has_natural: bool,
    /// The number of queries that have a column without a name.
    nameless_queries: usize,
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
    fn uses_planned_name(&self, name: Option<String>) -> bool {
        let may_be_own = |planned: &String| {
            name.as_ref().is_none_or(|name| {
                planned.starts_with(&format!("{name}(")) || planned.ends_with(&format!(".{name}"))
            })
        };
        self.planned.last().into_iter().flatten().any(may_be_own)
    }

    /// PostgreSQL calls all other columns `?column?`, and a natural join takes that for a key.
    fn name_of(&self, item: &SelectItem) -> Option<String> {
        let may_be_key = self.has_natural && self.nameless_queries > 1;
        name_of(item).or_else(|| may_be_key.then(|| "?column?".to_owned()))
    }

    fn enter_scope(&mut self, part: &impl Visit) {
        self.planned.push(&planned_names_in(part) - &self.declared);
    }

    fn declare_columns(&mut self, alias: &TableAlias) {
        self.declared.extend(alias.columns.iter().map(|column| normalized(&column.name)));
    }

    /// Returns false if the query has a star.
    fn name_columns(&self, query: &mut Query, alias: &mut TableAlias) -> bool {
        let Some(select) = first_select(&query.body).filter(|_| alias.columns.is_empty()) else {
            return true;
        };
        let items = &select.projection;
        if items.iter().any(is_star) {
            self.name_beside_star(query);
            return false;
        }
        let is_needed = |item: &SelectItem| {
            computed(item).is_some()
                && self.name_of(item).is_some_and(|it| self.has_natural || self.used.contains(&it))
        };
        let mut planned = items.iter().filter_map(computed).map(standard_name);
        if items.iter().any(is_needed) && !planned.any(|it| self.uses_planned_name(it)) {
            let mut taken = BTreeSet::new();
            let column = |(at, item): (usize, &SelectItem)| {
                let name = self.name_of(item).filter(|name| taken.insert(name.clone()));
                let name = quoted(&name.unwrap_or_else(|| format!("?column{at}?")));
                TableAliasColumnDef { name, data_type: None }
            };
            alias.columns = items.iter().enumerate().map(column).collect();
        }
        true
    }

    /// The columns of a query with a star have no known positions, so they get their aliases within that query.
    fn name_beside_star(&self, query: &mut Query) {
        let inside = uses_in(&*query);
        let is_used =
            |name: &String| self.used.contains(name) && self.uses.get(name) > inside.get(name);
        let is_needed = |name: &String| self.has_natural || is_used(name);
        let Some(select) = first_select_mut(&mut query.body) else { return };
        self.name_functions(select, is_used);
        let named = select.projection.iter().filter(|item| computed(item).is_none());
        let mut taken: BTreeSet<_> = named.filter_map(name_of).collect();
        for at in 0..select.projection.len() {
            let item = &select.projection[at];
            if let (Some(expr), Some(name)) = (computed(item), self.name_of(item).filter(is_needed))
                && !repeats_star(select, expr)
                && !self.uses_planned_name(standard_name(expr))
                && taken.insert(name.clone())
            {
                select.projection[at] =
                    SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&name) };
            }
        }
    }

    /// In `FROM generate_series(1, 3) n`, the alias also names the column. DataFusion calls it `value`.
    fn name_functions(&self, select: &mut Select, is_used: impl Fn(&String) -> bool) {
        if self.uses.contains_key("value") || self.uses_planned_name(Some("UNNEST".to_owned())) {
            return;
        }
        let tables = select.from.iter_mut().flat_map(|from| {
            from.joins.iter_mut().map(|join| &mut join.relation).chain([&mut from.relation])
        });
        let is_needed = |name| is_used(&name) || self.has_natural && self.declared.contains(&name);
        for alias in tables.filter_map(column_alias).filter(|it| is_needed(normalized(&it.name))) {
            alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
        }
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
            if is_read && !self.name_columns(&mut table.query, &mut table.alias) && !is_inner {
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
            if self.is_naming {
                self.name_functions(select, |_| false);
            }
        }
        let is_nameless = |item: &SelectItem| !is_star(item) && name_of(item).is_none();
        self.nameless_queries +=
            usize::from(!self.is_naming && select.projection.iter().any(is_nameless));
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
        if let (Expr::Identifier(name), true) = (&*expression, self.is_inner()) {
            self.used.insert(normalized(name));
        }
        if let Some(query) = subquery_of(expression) {
            self.enter_scope(query);
        }
        self.outer_places += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<String> {
        if subquery_of(expression).is_some() {
            self.planned.pop();
        }
        self.outer_places -= 1;
        ControlFlow::Continue(())
    }
}

/// `None` for a column that has its standard name in DataFusion too.
fn computed(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_)) => None,
        SelectItem::UnnamedExpr(expression) => Some(expression),
        _ => None,
    }
}
