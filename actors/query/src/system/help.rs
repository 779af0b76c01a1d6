//! `sys.tables` and `sys.columns`: descriptions of the system tables.

use super::SystemSources;
use super::table::SystemColumnType::Text;
use super::table::{RequestedColumns, RowStream, SystemTableDefinition, TableAccess};
use futures::{StreamExt, stream};

pub static TABLES: SystemTableDefinition = SystemTableDefinition {
    name: "tables",
    meaning: "the tables of the schema sys",
    access: TableAccess::Everybody,
    columns: &[("name", Text, "the table"), ("meaning", Text, "what its rows are")],
    read: tables,
};

pub static COLUMNS: SystemTableDefinition = SystemTableDefinition {
    name: "columns",
    meaning: "the columns of these tables",
    access: TableAccess::Everybody,
    columns: &[
        ("table_name", Text, "the table"),
        ("name", Text, "the column"),
        ("kind", Text, "its type"),
        ("meaning", Text, "what the column contains"),
    ],
    read: columns,
};

fn tables(_: SystemSources, _: RequestedColumns) -> RowStream {
    let row = |table: &&SystemTableDefinition| Ok(vec![table.name.into(), table.meaning.into()]);
    stream::iter(super::TABLES.iter().map(row)).boxed()
}

fn columns(_: SystemSources, _: RequestedColumns) -> RowStream {
    let rows = super::TABLES.iter().flat_map(|table| {
        let row = |&(name, kind, meaning): &super::table::ColumnDefinition| {
            Ok(vec![table.name.into(), name.into(), kind.as_str().into(), meaning.into()])
        };
        table.columns.iter().map(row)
    });
    stream::iter(rows).boxed()
}
