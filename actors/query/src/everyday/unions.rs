//! Moves a `UNION` into `FROM` if the planner builds on its types. Only there does it get them in time.

use crate::syntax;
use datafusion::sql::sqlparser::ast::{
    Query, Select, SelectItem, SetExpr, SetOperator, TableFactor,
};

pub(super) fn move_terms_of_recursions(query: &mut Query) {
    let recursive = query.with.iter_mut().filter(|with| with.recursive);
    for table in recursive.flat_map(|with| &mut with.cte_tables) {
        if let SetExpr::SetOperation { left, right, .. } = &mut *table.query.body {
            move_into_from(left);
            move_into_from(right);
        }
    }
}

/// Changes only the part that gives the rows their types.
pub(super) fn move_into_from(rows: &mut SetExpr) {
    match rows {
        SetExpr::SetOperation { op: SetOperator::Union, .. } => {
            let mut outer = *syntax::query("SELECT * FROM (SELECT 1)").body;
            if let SetExpr::Select(select) = &mut outer
                && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
            {
                std::mem::swap(&mut *subquery.body, rows);
            }
            *rows = outer;
        }
        SetExpr::SetOperation { left, .. } => move_into_from(left),
        SetExpr::Query(inner) => move_into_from(&mut inner.body),
        _ => {}
    }
}

/// True for the result of [`move_into_from`].
pub(super) fn is_moved(select: &Select) -> bool {
    let Some(TableFactor::Derived { subquery, alias: None, .. }) =
        select.from.first().map(|it| &it.relation)
    else {
        return false;
    };
    matches!(select.projection[..], [SelectItem::Wildcard(_)])
        && matches!(*subquery.body, SetExpr::SetOperation { .. })
}
