//! The schema `latest`: for each log, a view with the newest record of each key. As for a lookup by key, the
//! offset decides within a partition, and the log's [`KeyOrder`] between partitions.

use crate::catalog::QuerySnapshot;
use crate::errors::external;
use crate::functions::array_agg;
use crate::functions::builtin::ranks::{
    NEWEST_RANK, RANK_OF_RECORD, RANKED_OFFSET, RANKED_PARTITION,
};
use async_trait::async_trait;
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::Column;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::max;
use datafusion::logical_expr::{
    Expr, JoinType, LogicalPlan, LogicalPlanBuilder, cast, col, lit, when,
};
use pyralog_model::KeyOrder;
use std::sync::Arc;

/// Wraps the schema of the logs.
#[derive(Debug)]
pub(crate) struct LatestSchema {
    pub(crate) logs: Arc<dyn SchemaProvider>,
    pub(crate) snapshot: Arc<QuerySnapshot>,
}

#[async_trait]
impl SchemaProvider for LatestSchema {
    fn table_names(&self) -> Vec<String> {
        self.logs.table_names()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let Some(log) = self.logs.table(name).await? else { return Ok(None) };
        let metadata = self.snapshot.log(name).expect("each table of this schema is a log");
        let records = self.snapshot.shen().records();
        let order = records.key_order(metadata).await.map_err(external)?;
        Ok(Some(Arc::new(ViewTable::new(view_of(log, name, order)?, None))))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.logs.table_exist(name)
    }
}

/// Joins the records with the newest offset of each key. Only keys and offsets are kept in memory.
///
/// The optimizer copies filters on the columns of the join to both sides. One on `_key` reaches both scans.
/// The others stay above the aggregates, so they cannot bring back an old record.
fn view_of(log: Arc<dyn TableProvider>, name: &str, order: KeyOrder) -> Result<LogicalPlan> {
    let source = provider_as_source(log);
    let records = LogicalPlanBuilder::scan("records", Arc::clone(&source), None)?.build()?;
    let columns = records.schema().columns().into_iter().map(Expr::Column);
    let time = cast(col("_timestamp"), DataType::Int64);
    let id = when(col("_scarab_id").is_null(), lit(0_u64)).otherwise(col("_scarab_id"))?;
    let is_tombstone = col("_value").is_null();
    let rank = RANK_OF_RECORD.call([col("_partition"), col("_offset"), id, time, is_tombstone]);
    let order = serde_json::to_string(&order).map_err(external)?;
    let newest = NEWEST_RANK.call([col("_ranks"), col("_key"), lit(name), lit(order)]);
    let of = |table: &str| {
        ["_partition", "_key", "_offset"].map(|name| Column::new(Some(table), name)).to_vec()
    };
    LogicalPlanBuilder::scan("keys", source, None)?
        .aggregate([col("_partition"), col("_key")], [max(rank).alias("_last")])?
        .aggregate([col("_key")], [array_agg().call(vec![col("_last")]).alias("_ranks")])?
        .project([col("_key"), newest.alias("_newest")])?
        .project([
            RANKED_PARTITION.call([col("_newest")]).alias("_partition"),
            col("_key"),
            RANKED_OFFSET.call([col("_newest")]).alias("_offset"),
        ])?
        .alias("newest")?
        .join(records, JoinType::Inner, (of("newest"), of("records")), None)?
        .project(columns)?
        .build()
}
