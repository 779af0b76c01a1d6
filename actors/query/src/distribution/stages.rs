//! Finds the stages of a finished plan whose tasks are independent, so that each can be repeated alone.

use super::codec::StageCodec;
use super::placement::TaskPlacement;
use super::shuffle::{ShuffleExec, form_shuffles};
use super::stage_exec::StageExec;
use crate::QueryWarnings;
use crate::engine::EngineContext;
use crate::functions::sorts_its_values;
use crate::scan::PartitionScanExec;
use datafusion::common::JoinType::{Inner, Right, RightAnti, RightMark, RightSemi};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use pyralog_access::Caller;
use pyralog_columns::SystemColumn;
use std::sync::Arc;

/// The last rule for the plan of one query.
#[derive(Debug)]
pub(crate) struct FormStages {
    pub(crate) engine: Arc<EngineContext>,
    pub(crate) caller: Caller,
    pub(crate) placement: Arc<TaskPlacement>,
}

impl PhysicalOptimizerRule for FormStages {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let engine = &self.engine;
        let query = engine.remote_queries.new_id(engine.sources.shen.view().node());
        let plan = form_shuffles(engine, query, &self.caller, plan, true)?.data;
        let formed = plan.transform_down(|top| {
            if top.is::<ShuffleExec>() {
                self.placement.note_stage();
                return Ok(Transformed::new(top, false, TreeNodeRecursion::Jump));
            }
            let Some(scan) = scan_of_stage(&top).filter(|scan| saves_work(&top, scan)) else {
                return Ok(Transformed::no(top));
            };
            let warnings = QueryWarnings::default();
            match StageCodec::new(engine, &self.caller, engine.new_memory(), &warnings)?.encode(&top) {
                Ok(encoded) => {
                    self.placement.note_stage();
                    let stage = StageExec::new(engine, query, &top, encoded, scan.nodes());
                    Ok(Transformed::new(Arc::new(stage) as _, true, TreeNodeRecursion::Jump))
                }
                Err(error) => {
                    tracing::debug!(%error, operator = top.name(), "an operator cannot run on other nodes");
                    Ok(Transformed::no(top))
                }
            }
        });
        Ok(formed?.data)
    }

    fn name(&self) -> &str {
        "FormStages"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The scan with groups for other nodes, if each output of `plan` depends on only one of its groups.
pub(super) fn scan_of_stage(plan: &Arc<dyn ExecutionPlan>) -> Option<&PartitionScanExec> {
    if let Some(scan) = plan.downcast_ref::<PartitionScanExec>() {
        return scan.nodes().iter().any(Option::is_some).then_some(scan);
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let scan = scan_of_stage(join.right())
            .filter(|_| is_by_row(join) && join.mode == PartitionMode::CollectLeft)?;
        // Each task reads the whole left side, which may add half to its work.
        let left_max = scan.records() / scan.nodes().len() as u64 / 2;
        return (repeatable_records(join.left())? <= left_max).then_some(scan);
    }
    let is_by_group = accepts_any_partitioning(plan)
        || plan.downcast_ref::<SortExec>().is_some_and(|sort| sort.fetch().is_some());
    if is_by_group { scan_of_stage(plan.children()[0]) } else { None }
}

/// True for an operator whose input may be partitioned and ordered in any way.
pub(super) fn accepts_any_partitioning(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let is_partial = |it: &AggregateExec| *it.mode() == AggregateMode::Partial && ignores_order(it);
    plan.is::<FilterExec>()
        || plan.is::<ProjectionExec>()
        || plan.downcast_ref().is_some_and(is_partial)
}

pub(super) fn ignores_order(aggregate: &AggregateExec) -> bool {
    aggregate
        .aggr_expr()
        .iter()
        .all(|call| call.order_bys().is_empty() || sorts_its_values(call.fun()))
}

/// False for the kinds that must know whether any task has found a match for a left row.
pub(super) fn is_by_row(join: &HashJoinExec) -> bool {
    matches!(join.join_type(), Inner | Right | RightSemi | RightAnti | RightMark)
        && !join.null_aware
}

/// The records that `plan` reads, if it has the same rows each time.
fn repeatable_records(plan: &Arc<dyn ExecutionPlan>) -> Option<u64> {
    let is_plain = plan.is::<FilterExec>()
        || plan.is::<ProjectionExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<CoalescePartitionsExec>();
    match plan.downcast_ref::<PartitionScanExec>() {
        _ if plan.fetch().is_some() => None,
        Some(scan) => {
            (!scan.context().log.settings.cleanup.policy.compacts()).then(|| scan.records())
        }
        None if is_plain => repeatable_records(plan.children()[0]),
        None => None,
    }
}

/// False if the stage would send more bytes than a scan here reads from other nodes.
fn saves_work(stage: &Arc<dyn ExecutionPlan>, scan: &PartitionScanExec) -> bool {
    let drops_rows = |plan: &Arc<dyn ExecutionPlan>| {
        Ok(plan.is::<FilterExec>() || plan.is::<AggregateExec>() || plan.is::<SortExec>())
    };
    let drops_values = scan.context().files.is_none()
        && stage.schema().column_with_name(SystemColumn::Value.name()).is_none();
    drops_values || stage.exists(drops_rows).unwrap_or(false)
}
