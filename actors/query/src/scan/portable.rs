//! A scan in the form in which another node gets it.

use super::{FileSource, GroupFilter, PartitionScanExec, ScanContext};
use crate::engine::EngineContext;
use crate::errors::external;
use crate::predicate::TimeBounds;
use crate::ranges::OffsetRange;
use datafusion::common::exec_err;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion_proto::physical_plan::PhysicalExtensionCodec;
use datafusion_proto::physical_plan::from_proto::parse_physical_expr;
use datafusion_proto::physical_plan::to_proto::serialize_physical_expr;
use prost::Message;
use pyralog_bugs::ClusterBug;
use pyralog_columns::{SchemaRegistry, has_text_views, table_schema, with_text_views};
use pyralog_model::{Isolation, LogNumber, NodeNumber, Schema};
use pyralog_shen::HiddenBatches;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
pub(crate) struct PortableScan {
    log: String,
    number: LogNumber,
    columns: Option<Schema>,
    projection: Vec<usize>,
    groups: Vec<Vec<OffsetRange>>,
    nodes: Vec<Option<NodeNumber>>,
    backward: bool,
    fetch: Option<usize>,
    time: TimeBounds,
    has_gaps: bool,
    isolation: Isolation,
    hidden: HiddenBatches,
    may_read_files: bool,
    has_text_views: bool,
    /// The condition of the [`GroupFilter`], in DataFusion's format.
    filter: Option<Vec<u8>>,
}

impl PartitionScanExec {
    pub(crate) fn to_portable(&self, codec: &dyn PhysicalExtensionCodec) -> Result<PortableScan> {
        let work = &self.work;
        let filter = work.files.as_ref().and_then(|source| source.filter.as_ref());
        let filter =
            filter.map(|filter| serialize_physical_expr(filter.condition(), codec)).transpose()?;
        Ok(PortableScan {
            log: work.log.name.to_string(),
            number: work.log.number,
            columns: work.log.schema.clone(),
            projection: work.projection.clone(),
            groups: self.groups.to_vec(),
            nodes: work.nodes.clone(),
            backward: self.backward,
            fetch: self.fetch,
            time: work.time,
            has_gaps: work.has_gaps,
            isolation: work.shen.records().isolation(),
            hidden: work.hidden.clone(),
            may_read_files: work.files.is_some(),
            has_text_views: has_text_views(&work.schema),
            filter: filter.map(|filter| filter.encode_to_vec()),
        })
    }

    /// Fails if this node knows the log with other columns.
    pub(crate) fn from_portable(
        scan: PortableScan,
        engine: &EngineContext,
        registry: SchemaRegistry,
        context: &TaskContext,
        codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PartitionScanExec> {
        let sources = &engine.sources;
        let log = sources.shen.view().log(&scan.log);
        let Some(log) = log.filter(|log| log.number == scan.number && log.schema == scan.columns)
        else {
            return exec_err!("the node has another version of log '{}'", scan.log);
        };
        let table = table_schema(log.schema.as_ref());
        let parse = |bytes: Vec<u8>| {
            parse_physical_expr(
                &Message::decode(&bytes[..]).map_err(external)?,
                context,
                &table,
                codec,
            )
        };
        let filter = scan
            .filter
            .map(parse)
            .transpose()?
            .and_then(|condition| GroupFilter::of(condition, &table));
        let files =
            FileSource::of(sources.column_files.as_ref(), &log).filter(|_| scan.may_read_files);
        let table = if scan.has_text_views { with_text_views(&table) } else { table };
        let work = ScanContext {
            published: None,
            join_keys: Arc::default(),
            shen: sources.shen.with_isolation(scan.isolation),
            log,
            schema: Arc::new(table.project(&scan.projection)?),
            projection: scan.projection,
            time: scan.time,
            has_gaps: scan.has_gaps,
            hidden: if ClusterBug::TaskIgnoresSnapshot.is_planted() {
                HiddenBatches::default()
            } else {
                scan.hidden
            },
            registry,
            files: files.map(|source| Arc::new(FileSource { filter, ..source })),
            nodes: scan.nodes,
            counters: Arc::clone(&engine.counters),
        };
        Ok(PartitionScanExec::ordered(
            Arc::new(work),
            Arc::new(scan.groups),
            scan.backward,
            scan.fetch,
        ))
    }
}
