//! A stage as one operator, whose children are its inputs. The library's own codec would send our functions
//! without their parameters.

use super::session::ShuffleSession;
use super::task::ShuffleTask;
use crate::distribution::codec::decode_message;
use crate::distribution::transport::plain_properties;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{exec_datafusion_err, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use pyralog_cluster::NodeMessage;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::{Arc, Weak};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct EncodedStage {
    pub(super) plan: Vec<u8>,
    /// Each node gets all its rows.
    pub(super) is_broadcast: bool,
}

#[derive(Debug, Clone)]
pub(super) struct StageCarrier {
    pub(super) stage: EncodedStage,
    pub(super) inputs: Vec<Arc<dyn ExecutionPlan>>,
    properties: Arc<PlanProperties>,
    /// The session owns the task, because the library keeps a plan for a while after its query.
    task: Weak<ShuffleTask>,
}

impl StageCarrier {
    /// A stage that is still to be sent to its nodes.
    pub(super) fn new(
        stage: EncodedStage,
        inputs: Vec<Arc<dyn ExecutionPlan>>,
        schema: SchemaRef,
    ) -> StageCarrier {
        StageCarrier { stage, inputs, properties: plain_properties(schema, 1), task: Weak::new() }
    }

    /// A stage that has arrived.
    pub(super) fn of_task(task: &Arc<ShuffleTask>) -> StageCarrier {
        let ((stage, inputs), properties) = (Default::default(), task.properties());
        StageCarrier { stage, inputs, properties, task: Arc::downgrade(task) }
    }

    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>) -> Result<&StageCarrier> {
        plan.downcast_ref().ok_or_else(|| internal_datafusion_err!("{} is no stage", plan.name()))
    }
}

impl ExecutionPlan for StageCarrier {
    fn name(&self) -> &'static str {
        "StageCarrier"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        inputs: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(StageCarrier { inputs, ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(&self, output: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        while_running(&self.task)?.execute(output)
    }
}

impl DisplayAs for StageCarrier {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Debug)]
pub(super) struct CarrierCodec(pub(super) Weak<ShuffleSession>);

impl PhysicalExtensionCodec for CarrierCodec {
    fn try_encode(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        out.extend(StageCarrier::of(&plan)?.stage.encode());
        Ok(())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        while_running(&self.0)?.add_task(&decode_message(bytes)?, inputs)
    }
}

pub(super) fn while_running<T>(part: &Weak<T>) -> Result<Arc<T>> {
    part.upgrade().ok_or_else(|| exec_datafusion_err!("the shuffle has ended"))
}
