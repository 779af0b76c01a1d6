//! Numbers that stand for result columns in `ROLLUP (1, 2)` and `DISTINCT ON (1)`. DataFusion takes them for constants.

use super::SyntaxCopies;
use datafusion::sql::sqlparser::ast::{Distinct, Expr, GroupByExpr, Select, SelectItem, Value};

pub(super) fn resolve(select: &mut Select, copies: &mut SyntaxCopies) -> Result<(), String> {
    let mut keys = Vec::new();
    if let Some(Distinct::On(on)) = &mut select.distinct {
        keys.extend(on);
    }
    if let GroupByExpr::Expressions(groups, _) = &mut select.group_by {
        for group in groups {
            if let Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) = group {
                keys.extend(sets.iter_mut().flatten());
            }
        }
    }
    for key in keys {
        let Expr::Value(constant) = key else { continue };
        let Value::Number(position, _) = &constant.value else { continue };
        let mut before_star = select.projection.iter().map_while(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        let column =
            position.parse().ok().and_then(|it: usize| before_star.nth(it.checked_sub(1)?));
        *key = copies.copy(column.ok_or_else(|| {
            format!("no column is written at position {position}; use its name")
        })?)?;
    }
    Ok(())
}
