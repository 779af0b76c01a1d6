//! The tables in the `FROM` of one query.

use super::Scope;
use crate::syntax::normalized;
use datafusion::common::DFSchemaRef;
use datafusion::sql::sqlparser::ast::JoinOperator::{
    FullOuter, Left, LeftOuter, Right, RightOuter,
};
use datafusion::sql::sqlparser::ast::{ObjectName, TableFactor, TableWithJoins};
use std::cell::OnceCell;

pub(super) struct NamedTable<'a> {
    pub(super) name: String,
    pub(super) source: &'a TableFactor,
    /// True on the optional side of an outer join.
    pub(super) is_optional: bool,
    schema: OnceCell<Option<DFSchemaRef>>,
}

impl NamedTable<'_> {
    /// `None` if the table cannot be planned alone.
    pub(super) fn schema(&self, scope: &Scope<'_>) -> Option<&DFSchemaRef> {
        let alone = || TableWithJoins { relation: self.source.clone(), joins: Vec::new() };
        self.schema.get_or_init(|| scope.schema_of(vec![alone()])).as_ref()
    }
}

pub(super) fn named_tables(from: &[TableWithJoins]) -> Vec<NamedTable<'_>> {
    from.iter().flat_map(|join| tables_of(join, false)).collect()
}

fn tables_of(from: &TableWithJoins, is_optional: bool) -> Vec<NamedTable<'_>> {
    let (mut tables, mut is_left_optional) = (Vec::new(), is_optional);
    for join in from.joins.iter().rev() {
        let keeps_left = matches!(join.join_operator, Left(_) | LeftOuter(_) | FullOuter(_));
        tables.extend(tables_in(&join.relation, is_left_optional || keeps_left));
        is_left_optional |= matches!(join.join_operator, Right(_) | RightOuter(_) | FullOuter(_));
    }
    tables.extend(tables_in(&from.relation, is_left_optional));
    tables
}

fn tables_in(source: &TableFactor, is_optional: bool) -> Vec<NamedTable<'_>> {
    let name = match source {
        TableFactor::NestedJoin { table_with_joins, alias: None } => {
            return tables_of(table_with_joins, is_optional);
        }
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. }
        | TableFactor::NestedJoin { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => normalized(&alias.name),
        TableFactor::Table { name, .. } => last_part(name),
        _ => String::new(),
    };
    vec![NamedTable { name, source, is_optional, schema: OnceCell::new() }]
}

pub(super) fn last_part(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(normalized).unwrap_or_default()
}
