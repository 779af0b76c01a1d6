//! `count(t.*)`, which DataFusion takes for `count(*)`. It must skip the rows that an outer join has added.

use super::{Scope, reference_to};
use crate::syntax::normalized;
use crate::visiting::rewrite_own_expressions;
use datafusion::sql::sqlparser::ast::JoinOperator::{
    FullOuter, Left, LeftOuter, Right, RightOuter,
};
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, OrderBy,
    Select, TableFactor, TableWithJoins,
};
use pyralog_columns::SystemColumn;

pub(super) fn resolve(
    select: &mut Select,
    order: &mut Option<OrderBy>,
    scope: &Scope<'_>,
) -> Result<(), String> {
    let (from, mut result) = (std::mem::take(&mut select.from), Ok(()));
    let mut change = |part: &mut Expr| {
        let Expr::Function(call) = part else { return };
        let FunctionArguments::List(list) = &mut call.args else { return };
        let [FunctionArg::Unnamed(argument)] = &mut list.args[..] else { return };
        let FunctionArgExpr::QualifiedWildcard(table) = argument else { return };
        let (name, is_distinct) =
            (last_part(table), list.duplicate_treatment == Some(DuplicateTreatment::Distinct));
        if !is_distinct && !from.iter().any(|join| may_be_missing(&name, join, false)) {
            return;
        }
        // Each record has an offset.
        let offset = scope.columns_of(from.clone()).into_iter().flatten().find(|column| {
            column.name == SystemColumn::Offset.name()
                && column.relation.as_ref().is_some_and(|it| it.table() == name)
        });
        match offset.filter(|_| !is_distinct) {
            Some(offset) => *argument = FunctionArgExpr::Expr(reference_to(&offset)),
            None => {
                result = Err(format!("{table}.* cannot be counted here; count one of its columns"))
            }
        }
    };
    rewrite_own_expressions(select, &mut change);
    rewrite_own_expressions(order, &mut change);
    select.from = from;
    result
}

/// True if the join has the table on the optional side of an outer join, or if it is on such a side itself.
fn may_be_missing(name: &str, from: &TableWithJoins, is_optional: bool) -> bool {
    let has_it = |table: &TableFactor, is_optional| match table {
        TableFactor::NestedJoin { table_with_joins, alias: None } => {
            may_be_missing(name, table_with_joins, is_optional)
        }
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. } => {
            is_optional && normalized(&alias.name) == name
        }
        TableFactor::Table { name: own, .. } => is_optional && last_part(own) == name,
        _ => is_optional,
    };
    let mut is_left_optional = is_optional;
    for join in from.joins.iter().rev() {
        let keeps_left = matches!(join.join_operator, Left(_) | LeftOuter(_) | FullOuter(_));
        if has_it(&join.relation, is_left_optional || keeps_left) {
            return true;
        }
        is_left_optional |= matches!(join.join_operator, Right(_) | RightOuter(_) | FullOuter(_));
    }
    has_it(&from.relation, is_left_optional)
}

fn last_part(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(normalized).unwrap_or_default()
}
