//! The definition of system tables, and their connection to DataFusion. The rows of a table are a
//! stream that starts when the query runs.

use super::SystemSources;
use crate::errors::external;
use async_trait::async_trait;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::stream::BoxStream;
use futures::{FutureExt, TryStreamExt};
use pyralog_access::Caller;
use pyralog_columns::QueryWarnings;
use pyralog_model::{ApiError, Operation};
use std::fmt;
use std::sync::Arc;

/// Rows in one batch. No more rows of a table are in memory.
const BATCH_ROWS: usize = 1_024;
/// The tables whose rows are the logs of this node's copy of the directory, or parts of them.
const DIRECTORY_TABLES: [&str; 4] = ["logs", "log_settings", "partitions", "replicas"];

/// One value for each column, of the column's type.
pub type Row = Vec<ScalarValue>;

pub type RowStream = BoxStream<'static, Result<Row, ApiError>>;

pub struct SystemTableDefinition {
    /// The name in the schema `sys`.
    pub name: &'static str,
    /// The meaning of the rows.
    pub meaning: &'static str,
    pub columns: &'static [ColumnDefinition],
    pub access: TableAccess,
    /// Starts to read the rows.
    pub read: fn(SystemSources, RequestedColumns) -> RowStream,
}

/// Who sees the rows of a table.
pub enum TableAccess {
    Everybody,
    /// Callers that may describe the cluster.
    Cluster,
    /// The function decides for each row. It can also hide the values of cells.
    Rows(fn(&Caller, &mut [ScalarValue]) -> bool),
}

/// The text in a cell. It is empty for NULL.
pub fn text_of(cell: &ScalarValue) -> &str {
    cell.try_as_str().flatten().unwrap_or_default()
}

/// The columns that a query uses. Values that are expensive to fetch are skipped if they are not
/// used.
#[derive(Debug, Clone)]
pub struct RequestedColumns {
    columns: &'static [ColumnDefinition],
    projection: Option<Vec<usize>>,
}

impl RequestedColumns {
    /// True if the query uses this column.
    pub fn has(&self, name: &str) -> bool {
        let index = self.columns.iter().position(|(column, _, _)| *column == name);
        match (&self.projection, index) {
            (None, index) => index.is_some(),
            (Some(wanted), Some(index)) => wanted.contains(&index),
            (Some(_), None) => false,
        }
    }
}

/// A `BIGINT`. NULL if the number is out of range.
pub fn number(number: impl TryInto<i64>) -> ScalarValue {
    ScalarValue::Int64(number.try_into().ok())
}

/// A `BIGINT`, or NULL if there is none.
pub fn optional_number(some: Option<impl TryInto<i64>>) -> ScalarValue {
    some.map_or(ScalarValue::Int64(None), number)
}

pub struct SystemTable {
    table: &'static SystemTableDefinition,
    schema: SchemaRef,
    sources: SystemSources,
}

impl SystemTable {
    pub fn new(table: &'static SystemTableDefinition, sources: SystemSources) -> SystemTable {
        SystemTable { table, schema: schema(table.columns), sources }
    }

    pub fn name(&self) -> &'static str {
        self.table.name
    }
}

#[async_trait]
impl TableProvider for SystemTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let caller = session.config().get_extension::<Caller>().unwrap_or_default();
        if matches!(self.table.access, TableAccess::Cluster) {
            caller.check_cluster(Operation::Describe).map_err(external)?;
        }
        let wanted =
            RequestedColumns { columns: self.table.columns, projection: projection.cloned() };
        let reading = SystemTableStream {
            table: self.table,
            schema: Arc::clone(&self.schema),
            sources: self.sources.clone(),
            wanted,
            caller,
        };
        let schema = Arc::clone(&self.schema);
        let partitions: Vec<Arc<dyn PartitionStream>> = vec![Arc::new(reading)];
        let scan = StreamingTableExec::try_new(schema, partitions, projection, [], false, limit)?;
        Ok(Arc::new(scan))
    }
}

struct SystemTableStream {
    table: &'static SystemTableDefinition,
    schema: SchemaRef,
    sources: SystemSources,
    wanted: RequestedColumns,
    caller: Arc<Caller>,
}

impl PartitionStream for SystemTableStream {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let schema = Arc::clone(&self.schema);
        let (table, caller) = (self.table, Arc::clone(&self.caller));
        let (sources, wanted) = (self.sources.clone(), self.wanted.clone());
        let warnings =
            context.session_config().get_extension::<QueryWarnings>().unwrap_or_default();
        let rows = async move {
            if DIRECTORY_TABLES.contains(&table.name)
                && let Some(outdated) = sources.shen.view().refresh_directory().await
            {
                warnings.add(outdated);
            }
            (table.read)(sources, wanted)
        };
        let is_visible = move |row: &mut Row| match table.access {
            TableAccess::Everybody | TableAccess::Cluster => true,
            TableAccess::Rows(is_visible) => is_visible(&caller, row),
        };
        let batches = rows
            .flatten_stream()
            .try_filter_map(move |mut row| {
                std::future::ready(Ok(is_visible(&mut row).then_some(row)))
            })
            .try_chunks(BATCH_ROWS)
            .map_err(|unfinished| DataFusionError::External(Box::new(unfinished.1)))
            .and_then(move |rows| std::future::ready(batch(&schema, rows)));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

/// Converts rows to columns. There is at least one row.
fn batch(schema: &SchemaRef, rows: Vec<Row>) -> Result<RecordBatch> {
    let mut columns = vec![Vec::with_capacity(rows.len()); schema.fields().len()];
    for row in rows {
        for (column, cell) in columns.iter_mut().zip(row) {
            column.push(cell);
        }
    }
    let columns = columns.into_iter().map(ScalarValue::iter_to_array).collect::<Result<_>>()?;
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

impl fmt::Debug for SystemTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sys.{}", self.table.name)
    }
}

impl fmt::Debug for SystemTableStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sys.{}", self.table.name)
    }
}

pub type ColumnDefinition = (&'static str, SystemColumnType, &'static str);

/// The column types of system tables. All columns are nullable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SystemColumnType {
    Boolean,
    /// `BIGINT`, the type of `_offset`.
    Number,
    /// `BIGINT UNSIGNED`, for numbers of 64 bits.
    Unsigned,
    Text,
    /// `TIMESTAMP`, in milliseconds and in UTC.
    Timestamp,
}

impl SystemColumnType {
    pub fn data_type(self) -> DataType {
        match self {
            SystemColumnType::Boolean => DataType::Boolean,
            SystemColumnType::Number => DataType::Int64,
            SystemColumnType::Unsigned => DataType::UInt64,
            SystemColumnType::Text => DataType::Utf8,
            SystemColumnType::Timestamp => DataType::Timestamp(TimeUnit::Millisecond, None),
        }
    }

    /// The name in SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            SystemColumnType::Boolean => "BOOLEAN",
            SystemColumnType::Number => "BIGINT",
            SystemColumnType::Unsigned => "BIGINT UNSIGNED",
            SystemColumnType::Text => "TEXT",
            SystemColumnType::Timestamp => "TIMESTAMP",
        }
    }
}

pub fn schema(columns: &[ColumnDefinition]) -> SchemaRef {
    let field = |(name, kind, _): &ColumnDefinition| Field::new(*name, kind.data_type(), true);
    Arc::new(Schema::new(columns.iter().map(field).collect::<Vec<_>>()))
}
