//! Aliases that DataFusion resolves in another way than standard SQL.

use super::tables::named_tables;
use super::{Scope, is_name, output_name, reference_to, sort_keys};
use crate::column_names::distinct_alias;
use crate::postgres::PUBLIC;
use crate::syntax::{self, is_star, normalized, short_name, take};
use crate::visiting::{has_expression, rewrite_own_expressions};
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, OrderBy, Query, Select, SelectItem, SetExpr, TableAlias,
    TableAliasColumnDef, TableFactor,
};

/// In `SELECT n FROM generate_series(1, 3) n`, the alias also names the only column. That column
/// keeps DataFusion's name unless the query uses the alias in this way.
pub(super) fn name_function_columns(select: &mut Select, scope: &Scope<'_>) {
    let mut names: Vec<_> = function_aliases(select).map(|alias| normalized(&alias.name)).collect();
    names.retain(|name| has_expression(select, |part| is_name(part, name)));
    if names.is_empty() {
        return;
    }
    let columns = scope.columns_of(select.from.clone()).unwrap_or_default();
    let is_default_name = |part: &Expr| match part {
        Expr::CompoundIdentifier(parts) => {
            matches!(&parts[..], [table, column] if names.contains(&normalized(table)) && normalized(column) == "value")
        }
        _ => is_name(part, "value") && columns.iter().filter(|it| it.name == "value").count() == 1,
    };
    if has_expression(select, is_default_name) {
        return;
    }
    names.retain(|name| columns.iter().all(|column| column.name != *name));
    for alias in function_aliases(select).filter(|alias| names.contains(&normalized(&alias.name))) {
        alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
    }
}

fn function_aliases(select: &mut Select) -> impl Iterator<Item = &mut TableAlias> {
    let tables = select.from.iter_mut().flat_map(|from| {
        from.joins.iter_mut().map(|join| &mut join.relation).chain([&mut from.relation])
    });
    tables.filter_map(|table| match table {
        TableFactor::Table { alias, args: Some(_), .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. } => {
            alias.as_mut().filter(|alias| alias.columns.is_empty())
        }
        _ => None,
    })
}

/// In `SELECT sum(n) AS n … ORDER BY sum(n)`, the argument is the column of the input.
pub(super) fn qualify_aggregated(select: &Select, order: &mut Option<OrderBy>, scope: &Scope<'_>) {
    let (aliases, mut input): (Vec<_>, _) =
        (select.projection.iter().filter_map(output_name).collect(), None);
    rewrite_own_expressions(order, |part| {
        let Expr::Function(call) = part else { return };
        if !scope.state.aggregate_functions().contains_key(&short_name(&call.name)) {
            return;
        }
        rewrite_own_expressions(part, |argument| {
            let Some(name) = aliases.iter().find(|name| is_name(argument, name)) else { return };
            let input = input
                .get_or_insert_with(|| scope.columns_of(select.from.clone()).unwrap_or_default());
            if let [column] = input.iter().filter(|it| it.name == *name).collect::<Vec<_>>()[..] {
                *argument = reference_to(column);
            }
        });
    });
}

/// If a table of a subquery has a column `s`, DataFusion takes the outer row's `s.id` for a field of that
/// column. With a schema before it, the name can only be that of a table.
pub(super) fn qualify_outer(select: &mut Select, scope: &Scope<'_>) {
    let from = select.from.clone();
    let tables = named_tables(&from);
    rewrite_own_expressions(select, |part| {
        let Expr::CompoundIdentifier(parts) = part else { return };
        let [table, _] = &parts[..] else { return };
        let name = normalized(table);
        let mut columns =
            tables.iter().filter_map(|it| it.schema(scope)).flat_map(|it| it.fields());
        if tables.iter().all(|it| it.name != name)
            && columns.any(|it| *it.name() == name && !it.data_type().is_nested())
        {
            parts.insert(0, syntax::quoted(PUBLIC));
        }
    });
}

/// Renames the result columns that have the name of an input column, if the query also needs the latter:
/// in a star, or in an expression of `ORDER BY`.
pub(super) fn separate_from_input(
    query: &mut Query,
    is_outermost: bool,
    scope: &Scope<'_>,
) -> Result<(), String> {
    let SetExpr::Select(select) = &mut *query.body else { return Ok(()) };
    let has_star = is_outermost && select.projection.iter().any(is_star);
    let sorts_input = (is_outermost || query.limit_clause.is_some())
        && select.distinct.is_none()
        && matches!(&select.group_by, GroupByExpr::Expressions(by, _) if by.is_empty());
    let (mut keys, mut input) = (sort_keys(&mut query.order_by), None);
    for (position, item) in select.projection.iter_mut().enumerate() {
        let Some(name) = output_name(item) else { continue };
        let (SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr)) = item else {
            continue;
        };
        let is_column = is_name(expr, &name)
            || matches!(expr, Expr::CompoundIdentifier(parts) if parts.last().is_some_and(|it| normalized(it) == name));
        let uses_input =
            |key: &Expr| !is_name(key, &name) && has_expression(key, |it| is_name(it, &name));
        if sorts_input && !is_column {
            let repeats = keys.iter_mut().filter(|key| ***key == *expr && uses_input(key));
            repeats.for_each(|key| **key = Expr::Identifier(syntax::quoted(&name)));
        }
        if !(has_star || (sorts_input && !is_column && keys.iter().any(|key| uses_input(key)))) {
            continue;
        }
        let input =
            input.get_or_insert_with(|| scope.columns_of(select.from.clone()).unwrap_or_default());
        if input.iter().all(|column| column.name != name) {
            continue;
        } else if !is_outermost {
            return Err(format!(
                "{name} in ORDER BY is both a column and an alias; choose another alias"
            ));
        }
        let alias = distinct_alias(&name, position);
        let same = keys.iter_mut().filter(|key| is_name(key, &name));
        same.for_each(|key| **key = Expr::Identifier(alias.clone()));
        *item = SelectItem::ExprWithAlias { expr: take(expr), alias };
    }
    Ok(())
}
