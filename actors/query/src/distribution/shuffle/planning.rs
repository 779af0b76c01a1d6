//! Finds the parts of a finished plan that have large joins, and divides them into stages.
//!
//! The library's own planner would send all operators to other nodes, also those that only this node can run.

use super::carrier::EncodedStage;
use super::exec::ShuffleExec;
use crate::QueryWarnings;
use crate::distribution::codec::StageCodec;
use crate::distribution::stages::{
    accepts_any_partitioning, ignores_order, is_by_row, scan_of_stage,
};
use crate::distribution::worker::RemoteQueryId;
use crate::engine::EngineContext;
use crate::scan::PartitionScanExec;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::not_impl_err;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExprRef;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::analyze::AnalyzeExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use pyralog_access::Caller;
use pyralog_model::NodeNumber;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Each output of a task has buffers of about a megabyte.
const OUTPUTS_MAX: usize = 48;

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Debug)]
pub(super) struct ShuffleStage {
    pub(super) encoded: EncodedStage,
    pub(super) schema: SchemaRef,
    /// How many outputs of each task one node reads.
    pub(super) partitions: usize,
    /// One for each `EmptyExec` in the encoded plan, from left to right.
    pub(super) inputs: Vec<ShuffleStage>,
}

/// `may_repartition` says that the reader of `plan` needs neither the order nor the partitions of its rows.
pub(in crate::distribution) fn form_shuffles(
    engine: &Arc<EngineContext>,
    query: RemoteQueryId,
    caller: &Caller,
    plan: Plan,
    may_repartition: bool,
) -> Result<Transformed<Plan>> {
    if !plan.exists(|part| Ok(is_large_join(part)))? {
        return Ok(Transformed::no(plan));
    }
    if plan.is::<SortPreservingMergeExec>()
        || (may_repartition && partitions(&plan) > 1 && !plan.is::<RepartitionExec>())
    {
        match shuffled(engine, query, caller, &plan) {
            Ok(shuffle) => return Ok(Transformed::yes(shuffle)),
            Err(error) => tracing::debug!(%error, operator = plan.name(), "no shuffle ends here"),
        }
    }
    let may_repartition_input = plan.is::<CoalescePartitionsExec>()
        || (plan.is::<RepartitionExec>() && plan.output_ordering().is_none())
        || plan.is::<AnalyzeExec>()
        || (accepts_any_partitioning(&plan) && may_repartition);
    plan.map_children(|child| form_shuffles(engine, query, caller, child, may_repartition_input))
}

/// True for a join of a large scan that independent tasks cannot compute.
fn is_large_join(plan: &Plan) -> bool {
    plan.is::<HashJoinExec>() && scan_of_stage(plan).is_none() && !other_nodes(plan).is_empty()
}

fn other_nodes(plan: &Plan) -> BTreeSet<NodeNumber> {
    match plan.downcast_ref::<PartitionScanExec>() {
        Some(scan) => scan.nodes().iter().flatten().copied().collect(),
        None => plan.children().into_iter().flat_map(other_nodes).collect(),
    }
}

/// The result has as many partitions as `plan`.
fn shuffled(
    engine: &Arc<EngineContext>,
    query: RemoteQueryId,
    caller: &Caller,
    plan: &Plan,
) -> Result<Plan> {
    let this_node = engine.sources.shen.view().node();
    let nodes: Vec<_> = [this_node].into_iter().chain(other_nodes(plan)).collect();
    let planner = StagePlanner {
        codec: StageCodec::new(engine, caller, engine.new_memory(), &QueryWarnings::default())?,
        nodes: nodes.len(),
        partitions: engine.settings.threads().min(OUTPUTS_MAX.div_ceil(nodes.len())),
    };
    let merge: Plan = match plan.is::<SortPreservingMergeExec>() {
        true => Arc::clone(plan),
        false => Arc::new(CoalescePartitionsExec::new(Arc::clone(plan))),
    };
    let with_merge = |rows| replace_children_if_necessary(Arc::clone(&merge), vec![rows]);
    let stage = planner.stage(merge.children()[0], 1, with_merge)?;
    let shuffle = Arc::new(ShuffleExec::new(engine, query, nodes, stage, merge));
    Ok(match partitions(plan) {
        1 => shuffle,
        count => Arc::new(RepartitionExec::try_new(shuffle, Partitioning::RoundRobinBatch(count))?),
    })
}

struct StagePlanner {
    codec: StageCodec,
    nodes: usize,
    /// The partitions of a shuffle on each node.
    partitions: usize,
}

impl StagePlanner {
    fn stage(
        &self,
        plan: &Plan,
        partitions: usize,
        with_top: impl FnOnce(Plan) -> Result<Plan>,
    ) -> Result<ShuffleStage> {
        let mut inputs = Vec::new();
        let bytes = self.codec.encode(&with_top(self.spread(plan, &mut inputs)?)?)?;
        let encoded = EncodedStage { plan: bytes.to_vec(), is_broadcast: false };
        Ok(ShuffleStage { encoded, schema: plan.schema(), partitions, inputs })
    }

    /// A plan whose rows on all nodes together are those of `plan`.
    fn spread(&self, plan: &Plan, inputs: &mut Vec<ShuffleStage>) -> Result<Plan> {
        if !treats_partitions_alone(plan) {
            return not_impl_err!("{} in a shuffle", plan.name());
        }
        if let Some(exchange) = plan.downcast_ref::<RepartitionExec>()
            && let Partitioning::Hash(keys, _) = exchange.partitioning()
        {
            let rows = self.by_keys(exchange.input(), keys.clone(), inputs)?;
            // The rows of the nodes arrive in any order.
            return Ok(match plan.output_ordering() {
                Some(order) => {
                    Arc::new(SortExec::new(order.clone(), rows).with_preserve_partitioning(true))
                }
                None => rows,
            });
        }
        let join = plan.downcast_ref::<HashJoinExec>();
        if let Some(join) = join.filter(|join| join.mode == PartitionMode::CollectLeft) {
            return self.spread_small_join(join, inputs);
        }
        let children = plan.children().into_iter().map(|child| self.spread(child, inputs));
        replace_children_if_necessary(Arc::clone(plan), children.collect::<Result<_>>()?)
    }

    /// DataFusion would give all partitions one hash table of the left side.
    fn spread_small_join(
        &self,
        join: &HashJoinExec,
        inputs: &mut Vec<ShuffleStage>,
    ) -> Result<Plan> {
        let left = match join.left().downcast_ref::<CoalescePartitionsExec>() {
            Some(merge) if merge.fetch().is_none() => merge.input(),
            _ => join.left(),
        };
        if is_by_row(join) {
            let mut all =
                self.stage(left, 1, |it| Ok(Arc::new(CoalescePartitionsExec::new(it))))?;
            all.encoded.is_broadcast = true;
            let sides = vec![add_input(all, inputs), self.spread(join.right(), inputs)?];
            return join.builder().with_new_children(sides)?.recompute_properties().build_exec();
        }
        // These kinds promise no order and no partitions, so both sides can be divided by their keys.
        let (left_keys, right_keys) = join.on().iter().cloned().unzip();
        let left = self.by_keys(left, left_keys, inputs)?;
        let sides = vec![left, self.by_keys(join.right(), right_keys, inputs)?];
        let divided = join.builder().with_partition_mode(PartitionMode::Partitioned);
        divided.with_new_children(sides)?.build_exec()
    }

    fn by_keys(
        &self,
        plan: &Plan,
        keys: Vec<PhysicalExprRef>,
        inputs: &mut Vec<ShuffleStage>,
    ) -> Result<Plan> {
        let outputs = Partitioning::Hash(keys, self.nodes * self.partitions);
        let with_top = |rows| Ok(Arc::new(RepartitionExec::try_new(rows, outputs)?) as Plan);
        Ok(add_input(self.stage(plan, self.partitions, with_top)?, inputs))
    }
}

/// Returns the operator that stands for the rows of the stage.
fn add_input(stage: ShuffleStage, inputs: &mut Vec<ShuffleStage>) -> Plan {
    let placeholder = Arc::new(EmptyExec::new(Arc::clone(&stage.schema)));
    inputs.push(stage);
    placeholder
}

/// False if the operator relies on seeing all rows. It may do so whenever it has only one partition.
fn treats_partitions_alone(plan: &Plan) -> bool {
    let has_keyed_inputs = || {
        plan.children()
            .iter()
            .all(|it| matches!(it.output_partitioning(), Partitioning::Hash(_, 2..)))
    };
    if plan.fetch().is_some() && partitions(plan) == 1 {
        false
    } else if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        !join.null_aware && (join.mode == PartitionMode::CollectLeft || has_keyed_inputs())
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        ignores_order(aggregate)
            && (*aggregate.mode() == AggregateMode::Partial || has_keyed_inputs())
    } else {
        plan.is::<PartitionScanExec>()
            || plan.is::<RepartitionExec>()
            || plan.is::<FilterExec>()
            || plan.is::<ProjectionExec>()
            || (plan.is::<SortExec>() && partitions(plan) > 1)
    }
}

fn partitions(plan: &Plan) -> usize {
    plan.output_partitioning().partition_count()
}
