//! The output of a task: its rows, and reports between them.
//!
//! `datafusion-distributed` carries only rows. It loses the codes of errors, and if a task panics or its threads
//! stop, the rows end as if they were complete. So each batch has one more column. It is NULL, except in a batch
//! of one row that carries a report.

use super::codec::decode_message;
use crate::QueryWarnings;
use crate::engine::EngineContext;
use datafusion::arrow::array::{
    AsArray, BinaryArray, RecordBatch, RecordBatchOptions, new_null_array,
};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::exec_err;
use datafusion::error::Result;
use pyralog_cluster::NodeMessage;
use pyralog_columns::{Tally, WarningSubject};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::sync::Arc;

pub(super) enum TaskOutput {
    Rows(RecordBatch),
    Report(TaskReport),
}

#[derive(Serialize, Deserialize)]
pub(super) enum TaskReport {
    /// They precede their rows, because a query with a limit may not read further.
    Warnings(Vec<(WarningSubject, Tally)>),
    /// All rows were sent. It has the counters of the scans, for `EXPLAIN ANALYZE`.
    Complete(Vec<(String, usize)>),
    Failed(ApiError),
}

/// The columns between nodes, for a stage with these columns.
pub(super) fn wire_schema(stage: &Schema) -> SchemaRef {
    let types =
        stage.fields().iter().map(|field| field.data_type().clone()).chain([DataType::Binary]);
    Arc::new(Schema::new(
        types
            .enumerate()
            .map(|(index, kind)| Field::new(index.to_string(), kind, true))
            .collect::<Vec<_>>(),
    ))
}

impl TaskOutput {
    /// Drains `warnings` into a report. Returns that report, unless it is empty, and then this output.
    pub(super) fn after_warnings(
        self,
        warnings: &QueryWarnings,
    ) -> impl Iterator<Item = TaskOutput> {
        let warnings = warnings.drain();
        let report = (!warnings.is_empty()).then_some(TaskReport::Warnings(warnings));
        report.map(TaskOutput::Report).into_iter().chain([self])
    }

    pub(super) fn to_wire(&self, wire: &SchemaRef) -> Result<RecordBatch> {
        let columns = match self {
            TaskOutput::Rows(rows) => {
                [rows.columns(), &[new_null_array(&DataType::Binary, rows.num_rows())]].concat()
            }
            TaskOutput::Report(report) => {
                let mut columns: Vec<_> = wire
                    .fields()
                    .iter()
                    .map(|field| new_null_array(field.data_type(), 1))
                    .collect();
                columns.pop();
                columns.push(Arc::new(BinaryArray::from_iter_values([report.encode()])));
                columns
            }
        };
        Ok(RecordBatch::try_new(Arc::clone(wire), columns)?)
    }

    pub(super) fn from_wire(batch: &RecordBatch, stage: SchemaRef) -> Result<TaskOutput> {
        let Some((reports, columns)) = batch.columns().split_last() else {
            return exec_err!("the output of a task has no columns");
        };
        if let Some(report) =
            reports.as_binary_opt::<i32>().and_then(|reports| reports.iter().next()?)
        {
            return decode_message(report).map(TaskOutput::Report);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(TaskOutput::Rows(RecordBatch::try_new_with_options(stage, columns.to_vec(), &options)?))
    }
}

/// The error for an output that has ended without its last report.
pub(super) fn task_lost(engine: &EngineContext, node: NodeNumber, cause: impl Display) -> ApiError {
    let node = node_name(engine, node);
    tracing::debug!(%cause, node, "a task of a query was lost");
    let message = format!("node {node} did not finish its part of the query; run the query again");
    ApiError::new(ErrorCode::Unavailable, message)
}

pub(super) fn node_name(engine: &EngineContext, node: NodeNumber) -> String {
    let directory = engine.sources.shen.view().directory();
    directory.node(node).map_or_else(|| node.0.to_string(), |entry| entry.name.to_string())
}
