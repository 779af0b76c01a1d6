//! Replaces `USING` and `NATURAL` by `ON`, and each use of a key by the column that has its value.
//! DataFusion takes the key from one side, even if that side has no row.

use super::{Scope, is_name, output_name, reference_to, sort_keys};
use crate::column_names::distinct_alias;
use crate::syntax::{self, binary, normalized, quoted, short_name, take};
use crate::visiting::rewrite_own_expressions;
use datafusion::common::plan_err;
use datafusion::logical_expr;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, ExcludeSelectItem, Expr, JoinConstraint, JoinOperator, OrderBy, Select,
    SelectItem, TableFactor, TableWithJoins, Value, VisitMut, WildcardAdditionalOptions,
};
use pyralog_columns::SystemColumn;

/// A column of a join.
struct JoinColumn {
    name: String,
    /// The first of these columns that is not NULL has the value. Only the key of a full join has several.
    sources: Vec<Expr>,
    is_key: bool,
}

impl JoinColumn {
    fn value(&self) -> Expr {
        match &self.sources[..] {
            [only] => only.clone(),
            several => syntax::call("coalesce", several.to_vec()),
        }
    }
}

/// The side of a join that has the value of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeySide {
    Both,
    Left,
    Right,
    Either,
}

pub(super) fn resolve(
    select: &mut Select,
    order: &mut Option<OrderBy>,
    scope: &mut Scope<'_>,
) -> Result<(), String> {
    let sides: Vec<_> = select.from.iter_mut().flat_map(key_sides).collect();
    if sides.is_empty() {
        return Ok(());
    }
    let (mut from, mut earlier) = (select.from.clone(), Vec::new());
    let columns: Option<Vec<_>> =
        from.iter_mut().map(|it| join_columns(it, &mut earlier, scope)).collect();
    let Some(columns) = columns else { return check_unresolved(select, &sides, scope) };
    let columns: Vec<_> = columns.into_iter().flatten().collect();
    let names: Vec<_> = select.projection.iter().map(output_name).collect();
    select.from.clear();
    replace_keys(select, &columns, scope)?;
    for key in sort_keys(order) {
        if !names.iter().flatten().any(|name| is_name(key, name)) {
            replace_keys(key, &columns, scope)?;
        }
    }
    select.from = from;
    for (item, name) in std::mem::take(&mut select.projection).into_iter().zip(names) {
        match (item, name) {
            (SelectItem::Wildcard(options), _) => {
                for item in expand_star(&columns, &options) {
                    select.projection.push(scope.copies.copy(&item)?);
                }
            }
            (SelectItem::UnnamedExpr(value), Some(name)) => {
                select.projection.push(named(value, &name))
            }
            (item, _) => select.projection.push(item),
        }
    }
    if scope.withs.len() == 1 {
        separate_equal_names(&mut select.projection);
    }
    Ok(())
}

/// If the columns of a table are unknown, DataFusion plans the join. Refuses it if that could be wrong.
fn check_unresolved(select: &Select, sides: &[KeySide], scope: &Scope<'_>) -> Result<(), String> {
    let has_star = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    let is_correct =
        |side: &KeySide| *side == KeySide::Both || (*side == KeySide::Left && !has_star);
    // The planner names the cause if the tables of the outermost query are invalid.
    let is_invalid = || scope.withs.len() == 1 && scope.columns_of(select.from.clone()).is_none();
    match sides.iter().all(is_correct) || is_invalid() {
        true => Ok(()),
        false => Err("the columns of this outer join with USING or NATURAL cannot be found; write its condition with ON".to_owned()),
    }
}

/// Refuses a natural join of two logs that `resolve` has left to DataFusion.
pub(crate) fn check_natural(join: &logical_expr::Join) -> datafusion::error::Result<()> {
    let is_key =
        |name| join.on.iter().filter_map(|(key, _)| key.try_as_col()).any(|it| it.name == name);
    match join.join_constraint == logical_expr::JoinConstraint::Using
        && [SystemColumn::Offset, SystemColumn::Epoch, SystemColumn::ScarabId]
            .map(SystemColumn::name)
            .into_iter()
            .all(is_key)
    {
        true => plan_err!(
            "this NATURAL JOIN would compare the system columns of its logs; write USING or ON"
        ),
        false => Ok(()),
    }
}

pub(super) fn constraint_of(operator: &mut JoinOperator) -> Option<(&mut JoinConstraint, KeySide)> {
    use JoinOperator::{CrossJoin, FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    Some(match operator {
        Join(constraint) | Inner(constraint) | CrossJoin(constraint) => (constraint, KeySide::Both),
        Left(constraint) | LeftOuter(constraint) => (constraint, KeySide::Left),
        Right(constraint) | RightOuter(constraint) => (constraint, KeySide::Right),
        FullOuter(constraint) => (constraint, KeySide::Either),
        _ => return None,
    })
}

/// One entry for each join with `USING` or `NATURAL`.
fn key_sides(from: &mut TableWithJoins) -> Vec<KeySide> {
    let nested = |table: &mut TableFactor| match table {
        TableFactor::NestedJoin { table_with_joins, .. } => key_sides(table_with_joins),
        _ => Vec::new(),
    };
    let mut sides = nested(&mut from.relation);
    for join in &mut from.joins {
        sides.extend(nested(&mut join.relation));
        if let Some((JoinConstraint::Using(_) | JoinConstraint::Natural, side)) =
            constraint_of(&mut join.join_operator)
        {
            sides.push(side);
        }
    }
    sides
}

/// `earlier` has the tables before it, which a lateral one may use.
fn table_columns(
    table: &mut TableFactor,
    earlier: &mut Vec<TableWithJoins>,
    scope: &mut Scope<'_>,
) -> Option<Vec<JoinColumn>> {
    match table {
        TableFactor::NestedJoin { table_with_joins, alias: None } => {
            return join_columns(table_with_joins, earlier, scope);
        }
        TableFactor::NestedJoin { .. } => return None,
        _ => {}
    }
    let alone = TableWithJoins { relation: table.clone(), joins: Vec::new() };
    earlier.push(alone.clone());
    let columns = scope.columns_of(vec![alone]).or_else(|| {
        let others = scope.columns_of(earlier[..earlier.len() - 1].to_vec())?;
        Some(scope.columns_of(earlier.clone())?.get(others.len()..)?.to_vec())
    })?;
    let columns = columns.into_iter();
    Some(
        columns
            .map(|it| JoinColumn { sources: vec![reference_to(&it)], name: it.name, is_key: false })
            .collect(),
    )
}

/// Gives each join an `ON`. Returns the columns in the order of `*`, which begins with the keys.
fn join_columns(
    from: &mut TableWithJoins,
    earlier: &mut Vec<TableWithJoins>,
    scope: &mut Scope<'_>,
) -> Option<Vec<JoinColumn>> {
    let mut left = table_columns(&mut from.relation, earlier, scope)?;
    for join in &mut from.joins {
        let mut right = table_columns(&mut join.relation, earlier, scope)?;
        let (constraint, side) = constraint_of(&mut join.join_operator)?;
        let names: Vec<String> = match constraint {
            JoinConstraint::Using(names) => names.iter().map(short_name).collect(),
            JoinConstraint::Natural => common_names(&left, &right),
            JoinConstraint::On(_) | JoinConstraint::None => {
                left.extend(right);
                replace_keys(constraint, &left, scope).ok()?;
                continue;
            }
        };
        let (mut keys, mut condition) = (Vec::new(), Expr::value(Value::Boolean(true)));
        for name in names {
            let (one, other) = (
                left.remove(position_of(&name, &left)?),
                right.remove(position_of(&name, &right)?),
            );
            let is_equal =
                scope.copies.copy(&binary(one.value(), BinaryOperator::Eq, other.value())).ok()?;
            condition = binary(condition, BinaryOperator::And, is_equal);
            let sources = match side {
                KeySide::Both | KeySide::Left => one.sources,
                KeySide::Right => other.sources,
                KeySide::Either => [one.sources, other.sources].concat(),
            };
            keys.push(JoinColumn { name, sources, is_key: true });
        }
        *constraint = JoinConstraint::On(condition);
        left = keys.into_iter().chain(left).chain(right).collect();
    }
    Some(left)
}

/// All logs have the system columns. They are keys only if a subquery has chosen some of them.
fn common_names(left: &[JoinColumn], right: &[JoinColumn]) -> Vec<String> {
    let mut names: Vec<_> = left.iter().map(|column| column.name.clone()).collect();
    names.retain(|name| right.iter().any(|column| column.name == *name));
    let system = SystemColumn::ALL.map(|column| column.name().to_owned());
    if system.iter().all(|name| names.contains(name)) {
        names.retain(|name| !system.contains(name));
    }
    names
}

/// `None` unless exactly one column has the name.
fn position_of(name: &str, columns: &[JoinColumn]) -> Option<usize> {
    let mut found = (0..columns.len()).filter(|index| columns[*index].name == name);
    found.next().filter(|_| found.next().is_none())
}

fn replace_keys(
    tree: &mut impl VisitMut,
    columns: &[JoinColumn],
    scope: &mut Scope<'_>,
) -> Result<(), String> {
    let mut result = Ok(());
    rewrite_own_expressions(tree, |part| {
        if let Expr::Identifier(name) = part
            && let Some(index) = position_of(&normalized(name), columns)
            && columns[index].is_key
            && result.is_ok()
        {
            result = scope.copies.copy(&columns[index].value()).map(|value| *part = value);
        }
    });
    result
}

fn expand_star(columns: &[JoinColumn], options: &WildcardAdditionalOptions) -> Vec<SelectItem> {
    let mut omitted: Vec<_> = match &options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => vec![short_name(name)],
        Some(ExcludeSelectItem::Multiple(names)) => names.iter().map(short_name).collect(),
        None => Vec::new(),
    };
    if let Some(except) = &options.opt_except {
        omitted.extend(
            except.additional_elements.iter().chain([&except.first_element]).map(normalized),
        );
    }
    let item = |column: &JoinColumn| {
        let mut replacements = options.opt_replace.iter().flat_map(|replace| &replace.items);
        match replacements.find(|it| normalized(&it.column_name) == column.name) {
            Some(new) => {
                SelectItem::ExprWithAlias { expr: new.expr.clone(), alias: quoted(&column.name) }
            }
            None => named(column.value(), &column.name),
        }
    };
    columns.iter().filter(|column| !omitted.contains(&column.name)).map(item).collect()
}

fn named(value: Expr, name: &str) -> SelectItem {
    match value {
        Expr::Function(_) => SelectItem::ExprWithAlias { expr: value, alias: quoted(name) },
        column => SelectItem::UnnamedExpr(column),
    }
}

/// DataFusion refuses the key of a full join beside a column of its name, and any column twice.
fn separate_equal_names(items: &mut [SelectItem]) {
    for position in 1..items.len() {
        let (earlier, [item, ..]) = items.split_at_mut(position) else { continue };
        let Some(name) = output_name(item) else { continue };
        let has_alias = |item: &SelectItem| matches!(item, SelectItem::ExprWithAlias { .. });
        let collides = |other: &SelectItem| {
            other == item
                || ((has_alias(other) || has_alias(item))
                    && output_name(other).as_ref() == Some(&name))
        };
        if earlier.iter().any(collides)
            && let SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr) = item
        {
            *item = SelectItem::ExprWithAlias {
                expr: take(expr),
                alias: distinct_alias(&name, position),
            };
        }
    }
}
