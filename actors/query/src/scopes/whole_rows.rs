//! `t` and `t.*` as the argument of `count`, `to_json` and `json_agg`. DataFusion takes `count(t.*)` for `count(*)`,
//! but a row that an outer join has added is NULL.

use super::tables::{NamedTable, last_part, named_tables};
use super::{Scope, output_name};
use crate::everyday::json_object;
use crate::syntax::{self, expression, normalized, quoted, short_name};
use crate::visiting::rewrite_own_expressions;
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, OrderBy,
    Select, TableFactor,
};

pub(super) fn resolve(
    select: &mut Select,
    order: &mut Option<OrderBy>,
    scope: &mut Scope<'_>,
) -> Result<(), String> {
    let (from, mut result) = (std::mem::take(&mut select.from), Ok(()));
    let tables = named_tables(&from);
    let mut change = |part: &mut Expr| {
        if let Expr::Function(call) = part
            && result.is_ok()
        {
            result = resolve_call(call, &tables, scope);
        }
    };
    rewrite_own_expressions(select, &mut change);
    rewrite_own_expressions(order, &mut change);
    select.from = from;
    result
}

fn resolve_call(
    call: &mut Function,
    tables: &[NamedTable<'_>],
    scope: &mut Scope<'_>,
) -> Result<(), String> {
    let function = short_name(&call.name);
    let is_distinct = matches!(&call.args, FunctionArguments::List(it) if it.duplicate_treatment == Some(DuplicateTreatment::Distinct));
    let ("count" | "to_json", Some(argument)) = (&*function, only_argument(call)) else {
        return Ok(());
    };
    let (name, has_star) = match &*argument {
        FunctionArgExpr::QualifiedWildcard(table) => (last_part(table), true),
        FunctionArgExpr::Expr(Expr::Identifier(name)) => (normalized(name), false),
        _ => return Ok(()),
    };
    let refusal = || format!("the whole row of {name} cannot be used here; name its columns");
    let Some(table) = tables.iter().find(|table| table.name == name) else {
        return if has_star { Err(refusal()) } else { Ok(()) };
    };
    // A column hides a table of the same name.
    let may_hide = |table| {
        columns(table, scope).is_none_or(|all| all.iter().any(|(column, _)| *column == name))
    };
    if !has_star && tables.iter().any(may_hide) {
        return Ok(());
    }
    let reference = |column: &str| Expr::CompoundIdentifier(vec![quoted(&name), quoted(column)]);
    let all = columns(table, scope);
    let mut row = match (&*function, &all) {
        ("count", _) if !is_distinct => syntax::number(1),
        ("to_json", Some(all)) => {
            json_object(all.iter().map(|(it, _)| (syntax::text(it), reference(it))))
        }
        _ => return Err(refusal()),
    };
    if table.is_optional {
        let (required, _) =
            all.iter().flatten().find(|(_, is_nullable)| !is_nullable).ok_or_else(refusal)?;
        row = expression("CASE WHEN $1 IS NOT NULL THEN $1 END", [reference(required), row]);
    }
    *argument = FunctionArgExpr::Expr(scope.copies.copy(&row)?);
    Ok(())
}

/// `json_agg(t)` has become `to_json(array_agg(t))`.
fn only_argument(call: &mut Function) -> Option<&mut FunctionArgExpr> {
    let FunctionArguments::List(list) = &mut call.args else { return None };
    let [FunctionArg::Unnamed(argument)] = &mut list.args[..] else { return None };
    match argument {
        FunctionArgExpr::Expr(Expr::Function(inner)) => {
            only_argument(Some(inner).filter(|it| short_name(&it.name) == "array_agg")?)
        }
        other => Some(other),
    }
}

/// The name of each column, and whether it can be NULL. `None` if they are unknown.
fn columns(table: &NamedTable<'_>, scope: &Scope<'_>) -> Option<Vec<(String, bool)>> {
    match (table.schema(scope), table.source) {
        (Some(schema), _) => {
            Some(schema.fields().iter().map(|it| (it.name().clone(), it.is_nullable())).collect())
        }
        (None, TableFactor::Derived { subquery, alias: Some(alias), .. })
            if alias.columns.is_empty() =>
        {
            subquery
                .body
                .as_select()?
                .projection
                .iter()
                .map(|it| Some((output_name(it)?, true)))
                .collect()
        }
        _ => None,
    }
}
