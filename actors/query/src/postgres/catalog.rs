//! The tables of `pg_catalog` and `information_schema`. They have the logs that the caller may see.

mod rows;

use super::{PostgresSession, empty_tables};
use crate::catalog::{LATEST, QuerySnapshot, SYSTEM};
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt, stream};
use pyralog_columns::table_schema;
use pyralog_shen::LogMetadata;
use rows::{CatalogTable, TABLES};
use std::sync::Arc;

/// The schema of the logs.
pub(crate) const PUBLIC: &str = "public";
pub(super) const PG_CATALOG: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";
/// The schemas with their object ids.
const NAMESPACES: [(&str, i64); 5] = [
    (PG_CATALOG, 11),
    (PUBLIC, 2_200),
    (INFORMATION_SCHEMA, 2_201),
    (LATEST, 2_202),
    (SYSTEM, 2_203),
];
/// Ids follow from the numbers of logs, so they are the same on all nodes. Only those in `public` are even.
const FIRST_LOG_OID: i64 = 16_384;
const FIRST_SYSTEM_OID: i64 = 12_001;
const BATCH_ROWS: usize = 1_024;

/// One of the two schemas.
#[derive(Debug, Clone)]
pub(crate) struct CatalogSchema {
    /// What the names of its tables begin with in `TABLES`.
    prefix: &'static str,
    snapshot: Arc<QuerySnapshot>,
    session: Arc<PostgresSession>,
}

/// A log, its view in `latest`, or a system table.
pub(super) struct Relation {
    pub(super) oid: i64,
    pub(super) namespace: &'static str,
    pub(super) name: String,
    columns: RelationColumns,
}

enum RelationColumns {
    Log(Arc<LogMetadata>),
    System(SchemaRef),
}

impl Relation {
    fn columns(&self) -> SchemaRef {
        match &self.columns {
            RelationColumns::Log(log) => table_schema(log.schema.as_ref()),
            RelationColumns::System(schema) => Arc::clone(schema),
        }
    }
}

/// Internal logs can be queried, but are not listed.
pub(super) fn relations(snapshot: &QuerySnapshot) -> Vec<Relation> {
    let mut all = Vec::new();
    for log in snapshot.logs().filter(|log| !log.internal) {
        for (namespace, oid) in
            [PUBLIC, LATEST].into_iter().zip(FIRST_LOG_OID + 2 * log.number.0 as i64..)
        {
            all.push(Relation {
                oid,
                namespace,
                name: log.name.to_string(),
                columns: RelationColumns::Log(Arc::clone(log)),
            });
        }
    }
    for ((name, schema), oid) in crate::system::table_schemas().zip((FIRST_SYSTEM_OID..).step_by(2))
    {
        all.push(Relation {
            oid,
            namespace: SYSTEM,
            name: name.to_owned(),
            columns: RelationColumns::System(schema),
        });
    }
    all
}

/// Takes a name without `pg_catalog`, but with `information_schema`.
pub(super) fn is_catalog_table(name: &str) -> bool {
    table_names().any(|known| known == name)
}

fn table_names() -> impl Iterator<Item = &'static str> {
    TABLES.iter().map(|table| table.name).chain(empty_tables::TABLES.iter().map(|(name, _)| *name))
}

impl CatalogSchema {
    /// `None` for any other schema.
    pub(crate) fn named(
        name: &str,
        snapshot: &Arc<QuerySnapshot>,
        session: &Arc<PostgresSession>,
    ) -> Option<CatalogSchema> {
        let prefix = match name {
            PG_CATALOG => "",
            INFORMATION_SCHEMA => "information_schema.",
            _ => return None,
        };
        Some(CatalogSchema { prefix, snapshot: Arc::clone(snapshot), session: Arc::clone(session) })
    }
}

#[async_trait]
impl SchemaProvider for CatalogSchema {
    fn table_names(&self) -> Vec<String> {
        let own = table_names().filter_map(|name| name.strip_prefix(self.prefix));
        own.filter(|name| !name.contains('.')).map(str::to_owned).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let name = format!("{}{name}", self.prefix);
        let table = TABLES.iter().find(|table| table.name == name);
        let Some(columns) =
            table.map(|table| table.columns).or_else(|| empty_tables::columns_of(&name))
        else {
            return Ok(None);
        };
        let (fields, constants): (Vec<_>, _) =
            columns.split_whitespace().map(parse_column).collect::<Result<_>>()?;
        let schema = Arc::new(Schema::new(fields));
        let rows =
            CatalogRows { source: self.clone(), table, schema: Arc::clone(&schema), constants };
        Ok(Some(Arc::new(StreamingTable::try_new(schema, vec![Arc::new(rows)])?)))
    }

    fn table_exist(&self, name: &str) -> bool {
        is_catalog_table(&format!("{}{name}", self.prefix))
    }
}

/// Parses `name`, `name:type` or `name:type=constant`. The default type is text, and the default constant NULL.
fn parse_column(text: &str) -> Result<(Field, ScalarValue)> {
    let (column, constant) =
        text.split_once('=').map_or((text, None), |(column, constant)| (column, Some(constant)));
    let (name, kind) = column.split_once(':').unwrap_or((column, ""));
    let kind = match kind {
        "int" => DataType::Int64,
        "bool" => DataType::Boolean,
        "list" => DataType::new_list(DataType::Utf8, true),
        _ => DataType::Utf8,
    };
    let constant = match constant {
        Some(constant) => ScalarValue::try_from_string(constant.to_owned(), &kind)?,
        None => ScalarValue::try_new_null(&kind)?,
    };
    Ok((Field::new(name, kind, true), constant))
}

#[derive(Debug, Clone)]
struct CatalogRows {
    source: CatalogSchema,
    /// `None` for a table that is always empty.
    table: Option<&'static CatalogTable>,
    schema: SchemaRef,
    constants: Vec<ScalarValue>,
}

impl CatalogRows {
    fn batch(&self, rows: &[Vec<ScalarValue>]) -> Result<RecordBatch> {
        let column = |(index, constant): (usize, &ScalarValue)| match index < rows[0].len() {
            true => ScalarValue::iter_to_array(rows.iter().map(|row| row[index].clone())),
            false => constant.to_array_of_size(rows.len()),
        };
        let columns = self.constants.iter().enumerate().map(column).collect::<Result<_>>()?;
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

impl PartitionStream for CatalogRows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (rows, this) = (self.table.map(|table| table.rows(&self.source)), self.clone());
        let batches = stream::iter(rows.into_iter().flatten())
            .chunks(BATCH_ROWS)
            .map(move |rows| this.batch(&rows));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
