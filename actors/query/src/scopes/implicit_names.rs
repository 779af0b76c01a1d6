//! In standard SQL, the column `id::TEXT` of a subquery has the name `id`, and `count(*)` has the name `count`.
//!
//! DataFusion calls them `orders.id` and `count(*)`, and results show these names. So a column gets its standard
//! name only if the query needs that.

use super::Scope;
use super::tables::{NamedTable, named_tables};
use super::using::constraint_of;
use crate::column_names::standard_name;
use crate::syntax::{first_select, normalized, quoted, short_name, take};
use crate::visiting::walk;
use datafusion::sql::sqlparser::ast::{
    Expr, JoinConstraint, OrderBy, Query, Select, SelectItem, SetExpr, Statement, TableAlias,
    TableAliasColumnDef, TableFactor, TableWithJoins, Visitor,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

/// The standard names of all casts without an alias. A star can pass them on.
#[derive(Default)]
pub(super) struct CastNames(BTreeSet<String>);

impl CastNames {
    pub(super) fn of(sql: &Statement) -> CastNames {
        let mut names = CastNames::default();
        walk(sql, &mut names);
        names
    }

    /// The standard name of a column that DataFusion calls `table.column`.
    fn find(&self, planned: &str) -> Option<String> {
        let (table, column) = planned.rsplit_once('.')?;
        self.0.get(column).filter(|_| !table.contains([' ', '('])).cloned()
    }
}

impl Visitor for CastNames {
    type Break = String;

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        let is_cast = |it: &&SelectItem| matches!(it, SelectItem::UnnamedExpr(Expr::Cast { .. }));
        self.0.extend(select.projection.iter().filter(is_cast).filter_map(implicit_name));
        ControlFlow::Continue(())
    }
}

/// How often a query has each name of a column, with its table or an empty one.
#[derive(Default)]
struct NameUses {
    counts: BTreeMap<(String, String), isize>,
    step: isize,
}

impl NameUses {
    /// The uses within the subqueries in `FROM` do not count, because those cannot see each other.
    fn of(select: &Select, order: &Option<OrderBy>) -> NameUses {
        let mut uses = NameUses { step: 1, ..NameUses::default() };
        walk(select, &mut uses);
        walk(order, &mut uses);
        uses.step = -1;
        for table in named_tables(&select.from) {
            if let TableFactor::Derived { lateral: false, subquery, .. } = table.source {
                walk(subquery, &mut uses);
            }
        }
        uses
    }

    fn has(&self, table: &str, column: &str) -> bool {
        self.counts.get(&(table.to_owned(), column.to_owned())).is_some_and(|count| *count > 0)
    }
}

impl Visitor for NameUses {
    type Break = String;

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<String> {
        let name = match expression {
            Expr::Identifier(column) => (String::new(), normalized(column)),
            Expr::CompoundIdentifier(parts) if let [table, column] = &parts[..] => {
                (normalized(table), normalized(column))
            }
            _ => return ControlFlow::Continue(()),
        };
        *self.counts.entry(name).or_default() += self.step;
        ControlFlow::Continue(())
    }
}

/// Gives the subqueries and `WITH` queries in the `FROM` of a query the names that this query uses.
pub(super) fn add_aliases(select: &mut Select, order: &Option<OrderBy>, scope: &Scope<'_>) {
    let (has_natural, keys) = join_keys(&mut select.from);
    let tables = named_tables(&select.from);
    let subqueries = tables.iter().filter_map(|table| Some((table, query_of(table, scope)?)));
    let subqueries: Vec<_> = subqueries.collect();
    if subqueries.is_empty() {
        return;
    }
    let (uses, mut renamed) = (NameUses::of(select, order), Vec::new());
    let has_column = |name: &str| {
        let mut schemas = tables.iter().filter_map(|table| table.schema(scope));
        schemas.any(|schema| schema.has_column_with_unqualified_name(name))
    };
    for (table, query) in subqueries {
        let is_used = |name: &str| uses.has("", name) || uses.has(&table.name, name);
        let is_needed = |name: &String| {
            keys.contains(name)
                || !table.name.is_empty() && uses.has(&table.name, name)
                || has_natural && has_column(name)
                || uses.has("", name) && !has_column(name)
        };
        let mut names = match implicit_names(&query.body) {
            Some(names) => names,
            None if !scope.cast_names.0.iter().any(is_needed) => continue,
            None => {
                planned_names(table, scope).iter().map(|it| scope.cast_names.find(it)).collect()
            }
        };
        names.iter_mut().for_each(|name| *name = name.take().filter(is_needed));
        if names.iter().all(Option::is_none) {
            continue;
        }
        let mut columns = planned_names(table, scope);
        for (at, name) in names.iter().enumerate().take(columns.len()) {
            // The column may have a name already, or the query may use DataFusion's.
            if let Some(name) =
                name.as_ref().filter(|it| !columns.contains(it) && !is_used(&columns[at]))
            {
                columns[at].clone_from(name);
            }
        }
        renamed.push(TableNames {
            source: table.source.clone(),
            table: table.name.clone(),
            names,
            columns,
        });
    }
    for names in renamed {
        select.from.iter_mut().for_each(|from| names.apply(from));
    }
}

/// `None` for a table that is no query, or whose columns have aliases.
fn query_of<'a>(table: &NamedTable<'a>, scope: &'a Scope<'_>) -> Option<&'a Query> {
    match table.source {
        TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Table { alias: Some(alias), .. }
            if !alias.columns.is_empty() =>
        {
            None
        }
        TableFactor::Derived { subquery, .. } => Some(subquery),
        TableFactor::Table { name, args: None, .. } => {
            let mut tables = scope.withs.iter().flatten().flat_map(|with| &with.cte_tables);
            let found = tables.rfind(|table| normalized(&table.alias.name) == short_name(name))?;
            found.alias.columns.is_empty().then_some(&found.query)
        }
        _ => None,
    }
}

/// Empty if the table uses an outer row.
fn planned_names(table: &NamedTable<'_>, scope: &Scope<'_>) -> Vec<String> {
    let fields = table.schema(scope).into_iter().flat_map(|schema| schema.fields());
    fields.map(|field| field.name().clone()).collect()
}

/// `None` if only the planner knows the columns.
fn implicit_names(body: &SetExpr) -> Option<Vec<Option<String>>> {
    let name = |item: &SelectItem| match item {
        SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => None,
        _ => Some(implicit_name(item)),
    };
    let Some(select) = first_select(body) else { return Some(Vec::new()) };
    match only_function(select) {
        Some(alias) => Some(vec![Some(normalized(&alias.name))]),
        None => select.projection.iter().map(name).collect(),
    }
}

/// In `SELECT * FROM generate_series(1, 3) n`, the alias also names the column.
fn only_function(select: &Select) -> Option<&TableAlias> {
    let ([SelectItem::Wildcard(_)], [from]) = (&select.projection[..], &select.from[..]) else {
        return None;
    };
    match &from.relation {
        TableFactor::Table { alias, args: Some(_), .. } | TableFactor::UNNEST { alias, .. } => {
            alias.as_ref().filter(|alias| alias.columns.is_empty() && from.joins.is_empty())
        }
        _ => None,
    }
}

fn implicit_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_)) => None,
        SelectItem::UnnamedExpr(expr) => standard_name(expr),
        // `column_names` has added this alias.
        SelectItem::ExprWithAlias { expr, alias }
            if alias.quote_style.is_some() && alias.value == expr.to_string() =>
        {
            standard_name(expr)
        }
        _ => None,
    }
}

/// Whether there is a natural join, and the keys of `USING`.
pub(super) fn join_keys(from: &mut [TableWithJoins]) -> (bool, BTreeSet<String>) {
    let (mut has_natural, mut keys, mut pending) = (false, BTreeSet::new(), Vec::from_iter(from));
    while let Some(TableWithJoins { relation, joins }) = pending.pop() {
        let mut tables = vec![relation];
        for join in joins {
            match constraint_of(&mut join.join_operator) {
                Some((JoinConstraint::Natural, _)) => has_natural = true,
                Some((JoinConstraint::Using(names), _)) => {
                    keys.extend(names.iter().map(short_name))
                }
                _ => {}
            }
            tables.push(&mut join.relation);
        }
        pending.extend(tables.into_iter().filter_map(|table| match table {
            TableFactor::NestedJoin { table_with_joins, .. } => Some(&mut **table_with_joins),
            _ => None,
        }));
    }
    (has_natural, keys)
}

/// The new names of the columns of one table.
struct TableNames {
    source: TableFactor,
    table: String,
    /// The needed standard names, by position.
    names: Vec<Option<String>>,
    /// All names. Empty if the table cannot be planned alone.
    columns: Vec<String>,
}

impl TableNames {
    fn apply(&self, from: &mut TableWithJoins) {
        for table in from.joins.iter_mut().map(|it| &mut it.relation).chain([&mut from.relation]) {
            let is_source = *table == self.source;
            match table {
                TableFactor::NestedJoin { table_with_joins, .. } => self.apply(table_with_joins),
                _ if !is_source => {}
                TableFactor::Derived { subquery, .. } if self.columns.is_empty() => {
                    self.name_items(&mut subquery.body);
                }
                TableFactor::Derived { alias, .. } | TableFactor::Table { alias, .. } => {
                    let column =
                        |it: &String| TableAliasColumnDef { name: quoted(it), data_type: None };
                    let name = quoted(if self.table.is_empty() { "?rows?" } else { &self.table });
                    let columns = self.columns.iter().map(column).collect();
                    *alias = Some(TableAlias { explicit: true, name, columns, at: None });
                }
                _ => {}
            }
        }
    }

    fn name_items(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Select(select) => {
                for (item, name) in select.projection.iter_mut().zip(&self.names) {
                    if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&mut *item, name) {
                        *item = SelectItem::ExprWithAlias { expr: take(expr), alias: quoted(name) };
                    }
                }
            }
            SetExpr::SetOperation { left, .. } => self.name_items(left),
            SetExpr::Query(query) => self.name_items(&mut query.body),
            _ => {}
        }
    }
}
