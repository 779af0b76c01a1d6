//! The catalog tables that never have rows.
//!
//! Tools ask them with correlated subqueries and functions that DataFusion lacks. But a query that needs a
//! row of such a table has no rows, whatever else it says. So it is replaced by an empty query.

use crate::syntax::{self, first_select_mut, short_name};
use crate::visiting::rewrite_own_expressions;
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, JoinOperator, Query, Select, SelectItem, SetExpr, TableFactor,
    TableWithJoins,
};
use std::collections::BTreeSet;

/// Each table has the columns that outer joins and counts usually need.
#[rustfmt::skip]
pub(super) const TABLES: &[(&str, &str)] = &[
    ("pg_attrdef", "oid:int adrelid:int adnum:int adbin"),
    ("pg_auth_members", "roleid:int member:int"),
    ("pg_collation", "oid:int collname collnamespace:int"),
    ("pg_constraint", "oid:int conname connamespace:int contype conrelid:int contypid:int conindid:int confrelid:int conkey:list confkey:list"),
    ("pg_depend", "classid:int objid:int objsubid:int refclassid:int refobjid:int refobjsubid:int deptype"),
    ("pg_description", "objoid:int classoid:int objsubid:int description"),
    ("pg_enum", "oid:int enumtypid:int enumsortorder:int enumlabel"),
    ("pg_extension", "oid:int extname extnamespace:int extversion"),
    ("pg_foreign_table", "ftrelid:int ftserver:int"),
    ("pg_index", "indexrelid:int indrelid:int indisunique:bool indisprimary:bool indkey indpred indexprs"),
    ("pg_indexes", "schemaname tablename indexname indexdef"),
    ("pg_inherits", "inhrelid:int inhparent:int inhseqno:int"),
    ("pg_matviews", "schemaname matviewname definition"),
    ("pg_opclass", "oid:int opcname opcdefault:bool"),
    ("pg_partitioned_table", "partrelid:int"),
    ("pg_policy", "oid:int polname polrelid:int"),
    ("pg_proc", "oid:int proname pronamespace:int prokind"),
    ("pg_publication", "oid:int pubname"),
    ("pg_publication_rel", "prpubid:int prrelid:int"),
    ("pg_range", "rngtypid:int rngsubtype:int rngmultitypid:int"),
    ("pg_rewrite", "oid:int rulename ev_class:int"),
    ("pg_sequence", "seqrelid:int"),
    ("pg_shdescription", "objoid:int classoid:int description"),
    ("pg_statistic_ext", "oid:int stxname stxrelid:int"),
    ("pg_tablespace", "oid:int spcname"),
    ("pg_trigger", "oid:int tgname tgrelid:int"),
    ("information_schema.key_column_usage", "constraint_schema constraint_name table_schema table_name column_name"),
    ("information_schema.referential_constraints", "constraint_schema constraint_name"),
    ("information_schema.routines", "routine_schema routine_name routine_type"),
    ("information_schema.table_constraints", "constraint_schema constraint_name table_schema table_name constraint_type"),
];

pub(super) fn columns_of(table: &str) -> Option<&'static str> {
    TABLES.iter().find(|(name, _)| *name == table).map(|(_, columns)| *columns)
}

/// Finds empty queries. The function says whether a name is that of an aggregate function.
pub(super) struct EmptyQueries<'a>(pub(super) &'a dyn Fn(&str) -> bool);

impl EmptyQueries<'_> {
    /// True if the query certainly has no rows. The names of catalog tables must have their schemas.
    pub(super) fn contains(&self, body: &SetExpr) -> bool {
        match body {
            SetExpr::Select(select) => {
                select.from.iter().any(|from| self.has_no_rows(from))
                    && !self.aggregates_all_rows(select)
            }
            SetExpr::Query(query) => self.contains(&query.body),
            SetExpr::SetOperation { left, right, .. } => {
                self.contains(left) && self.contains(right)
            }
            _ => false,
        }
    }

    fn has_no_rows(&self, from: &TableWithJoins) -> bool {
        from.joins.iter().fold(self.is_empty(&from.relation), |is_empty, join| {
            match join.join_operator {
                JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_) => {
                    is_empty || self.is_empty(&join.relation)
                }
                JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => is_empty,
                _ => false,
            }
        })
    }

    fn is_empty(&self, table: &TableFactor) -> bool {
        match table {
            TableFactor::Table { name, .. } => {
                name.0.len() == 2 && columns_of(&short_name(name)).is_some()
            }
            TableFactor::Derived { subquery, .. } => self.contains(&subquery.body),
            TableFactor::NestedJoin { table_with_joins, .. } => self.has_no_rows(table_with_joins),
            _ => false,
        }
    }

    /// Such a query has one row, even if its input has none.
    fn aggregates_all_rows(&self, select: &Select) -> bool {
        let is_plain = |by: &Expr| {
            !matches!(by, Expr::GroupingSets(_) | Expr::Cube(_) | Expr::Rollup(_) | Expr::Tuple(_))
        };
        let has_groups =
            matches!(&select.group_by, GroupByExpr::Expressions(by, _) if by.iter().any(is_plain));
        let is_aggregate =
            |part: &Expr| matches!(part, Expr::Function(call) if self.0(&short_name(&call.name)));
        let mut has_aggregate = select.having.is_some();
        rewrite_own_expressions(&mut select.projection.clone(), |part| {
            has_aggregate |= is_aggregate(part)
        });
        !has_groups && has_aggregate
    }
}

/// A query with the same columns and without rows. `None` if only the planner knows the columns.
pub(super) fn without_rows(query: &mut Query) -> Option<Query> {
    let (mut empty, mut names) = (syntax::query("SELECT 1 WHERE false"), BTreeSet::new());
    let column = |(position, item): (usize, &SelectItem)| {
        let name = match item {
            SelectItem::ExprWithAlias { alias: name, .. }
            | SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(name),
            SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last(),
            SelectItem::UnnamedExpr(_) => None,
            _ => return None,
        };
        let name = name.filter(|name| names.insert(syntax::normalized(name))).cloned();
        let alias = name.unwrap_or_else(|| Ident::with_quote('"', format!("?column{position}?")));
        Some(SelectItem::ExprWithAlias { expr: syntax::null(), alias })
    };
    let columns = first_select_mut(&mut query.body)?
        .projection
        .iter()
        .enumerate()
        .map(column)
        .collect::<Option<_>>()?;
    first_select_mut(&mut empty.body)?.projection = columns;
    Some(empty)
}
