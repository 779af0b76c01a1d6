//! The schema `latest`: for each log, a view with the newest record of each key in each partition.

use async_trait::async_trait;
use datafusion::catalog::{SchemaProvider, TableProvider};
use datafusion::common::Column;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::max;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, JoinType, LogicalPlan, LogicalPlanBuilder, col,
};
use std::sync::Arc;

/// Wraps the schema of the logs.
#[derive(Debug)]
pub(crate) struct LatestSchema(pub(crate) Arc<dyn SchemaProvider>);

#[async_trait]
impl SchemaProvider for LatestSchema {
    fn table_names(&self) -> Vec<String> {
        self.0.table_names()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let Some(log) = self.0.table(name).await? else { return Ok(None) };
        Ok(Some(Arc::new(ViewTable::new(view_of(log)?, None))))
    }

    fn table_exist(&self, name: &str) -> bool {
        self.0.table_exist(name)
    }
}

/// Joins the records with the newest offset of each key. Only keys and offsets are kept in memory.
///
/// The optimizer copies filters on the columns of the join to both sides. Those on `_key` and `_partition`
/// reach both scans. One on `_offset` stays above the aggregate, so it cannot bring back an old record.
fn view_of(log: Arc<dyn TableProvider>) -> Result<LogicalPlan> {
    let source = provider_as_source(log);
    let records = LogicalPlanBuilder::scan("records", Arc::clone(&source), None)?.build()?;
    let columns = records.schema().columns().into_iter().map(Expr::Column);
    let newest_value = max(col("_offset")).filter(col("_value").is_not_null()).build()?;
    let of = |table: &str, offset: &str| {
        ["_partition", "_key", offset].map(|name| Column::new(Some(table), name)).to_vec()
    };
    LogicalPlanBuilder::scan("keys", source, None)?
        .aggregate(
            [col("_partition"), col("_key")],
            [max(col("_offset")).alias("_newest"), newest_value.alias("_newest_value")],
        )?
        .filter(col("_newest").eq(col("_newest_value")))?
        .alias("newest")?
        .join(records, JoinType::Inner, (of("newest", "_newest"), of("records", "_offset")), None)?
        .project(columns)?
        .build()
}
