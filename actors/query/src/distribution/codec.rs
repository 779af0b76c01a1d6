//! Encodes a stage for other nodes. `datafusion-proto` encodes all but our scans and functions.

use crate::QueryWarnings;
use crate::engine::EngineContext;
use crate::functions::{self, FunctionMemory};
use crate::scan::PartitionScanExec;
use bytes::Bytes;
use datafusion::common::{DataFusionError, not_impl_err};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::{FunctionRegistry, TaskContext};
use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use datafusion::physical_plan::{ExecutionPlan, displayable};
use datafusion_proto::bytes::{
    physical_plan_from_bytes_with_extension_codec, physical_plan_to_bytes_with_extension_codec,
};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use pyralog_access::{Caller, StoredCaller};
use pyralog_cluster::NodeMessage;
use pyralog_columns::SchemaRegistry;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
struct PortableStage {
    caller: StoredCaller,
    plan: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct StageCodec {
    engine: Arc<EngineContext>,
    /// The rights of this caller limit the schemas that scans and functions use.
    caller: StoredCaller,
    registry: SchemaRegistry,
    /// It has the functions that all nodes have: none of programs or of a PostgreSQL session.
    context: Arc<TaskContext>,
    function_memory: Arc<FunctionMemory>,
}

impl StageCodec {
    pub(super) fn new(
        engine: &Arc<EngineContext>,
        caller: &Caller,
        memory: Arc<dyn MemoryPool>,
        warnings: &QueryWarnings,
    ) -> Result<StageCodec> {
        let (context, function_memory) = engine.new_task_context(caller, memory, warnings)?;
        let registry = engine.schemas_for(caller);
        let (engine, caller) = (Arc::clone(engine), caller.to_stored());
        Ok(StageCodec { engine, caller, registry, context, function_memory })
    }

    /// The plan in a result of `encode`, and the context in which it runs.
    pub(super) fn open(
        stage: &[u8],
        engine: &Arc<EngineContext>,
        memory: Arc<dyn MemoryPool>,
        warnings: &QueryWarnings,
    ) -> Result<(Arc<dyn ExecutionPlan>, Arc<TaskContext>)> {
        let PortableStage { caller, plan } = decode_message(stage)?;
        let caller = engine.sources.access.stored_caller(&caller, "sql");
        let codec = StageCodec::new(engine, &caller, memory, warnings)?;
        Ok((codec.decode(&plan)?, codec.context))
    }

    /// Fails unless the bytes decode to the same plan. The format lacks some properties of operators.
    pub(super) fn encode(&self, stage: &Arc<dyn ExecutionPlan>) -> Result<Bytes> {
        let bytes = physical_plan_to_bytes_with_extension_codec(Arc::clone(stage), self)?;
        let [sent, decoded] = [stage, &self.decode(&bytes)?]
            .map(|plan| displayable(plan.as_ref()).indent(true).to_string());
        if sent != decoded {
            return not_impl_err!("{sent} is decoded as {decoded}");
        }
        Ok(PortableStage { caller: self.caller.clone(), plan: bytes.to_vec() }.encode().into())
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn ExecutionPlan>> {
        physical_plan_from_bytes_with_extension_codec(bytes, &self.context, self)
    }
}

impl PhysicalExtensionCodec for StageCodec {
    fn try_encode(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let Some(scan) = plan.downcast_ref::<PartitionScanExec>() else {
            return not_impl_err!("{} on other nodes", plan.name());
        };
        out.extend(scan.to_portable(self)?.encode());
        Ok(())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        _: &[Arc<dyn ExecutionPlan>],
        context: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(PartitionScanExec::from_portable(
            decode_message(bytes)?,
            &self.engine,
            self.registry.clone(),
            context,
            self,
        )?))
    }

    fn try_encode_udf(&self, function: &ScalarUDF, out: &mut Vec<u8>) -> Result<()> {
        out.extend(functions::to_portable(function, &self.context)?.encode());
        Ok(())
    }

    fn try_decode_udf(&self, name: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
        functions::from_portable(decode_message(bytes)?, name, &self.context, &self.function_memory)
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, _: &mut Vec<u8>) -> Result<()> {
        let name = function.name();
        if *self.context.udaf(name)? == *function {
            Ok(())
        } else {
            not_impl_err!("{name} on other nodes")
        }
    }
}

pub(super) fn decode_message<T: NodeMessage>(bytes: &[u8]) -> Result<T> {
    T::decode(bytes).ok_or_else(|| {
        DataFusionError::Execution("a message of another node is malformed".to_owned())
    })
}
