//! `sys.config`: the configuration of this node.

use super::SystemSources;
use super::table::SystemColumnType::Text;
use super::table::{RequestedColumns, RowStream, SystemTableDefinition, TableAccess};
use futures::{StreamExt, stream};

/// A key of the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigRow {
    /// The section and key, such as `pyramid.listen_addr`.
    pub key: String,
    /// The value as it was written. `None` if it is not set.
    pub value: Option<String>,
    /// `default`, a file with the line, an environment variable, or a flag.
    pub source: String,
}

pub static CONFIG: SystemTableDefinition = SystemTableDefinition {
    name: "config",
    meaning: "the configuration of this node",
    access: TableAccess::Cluster,
    columns: &[
        ("key", Text, "section and key, such as pyramid.listen_addr"),
        ("value", Text, "the value as it was given; NULL if it is not set"),
        ("source", Text, "default, or the file with its line, the variable or the flag"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let row = |row: &ConfigRow| {
        Ok(vec![row.key.as_str().into(), row.value.clone().into(), row.source.as_str().into()])
    };
    let rows: Vec<_> = sources.config.iter().map(row).collect();
    stream::iter(rows).boxed()
}
