//! Lets the aggregates of windows stop with their query.
//!
//! One step of a window computes an aggregate for thousands of rows without yielding. With a function such as
//! `median`, which looks at its whole frame each time, that can take many minutes.
//!
//! The wrapper also hides that `min`, `max` and `count` are monotonic. DataFusion would omit a sort by their results,
//! although NULL comes first in them, and a moving frame can shrink.

mod moving_frames;

use super::bounded_rules::QueryClient;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, ReversedUDAF, Signature,
    WindowFunctionDefinition,
};
use moving_frames::MovingFrame;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

pub(super) fn stop_with(client: &QueryClient, plan: LogicalPlan) -> Result<LogicalPlan> {
    let wrap = |mut part: Expr| {
        if let Expr::WindowFunction(call) = &mut part
            && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun
        {
            let wrapped = Stoppable { inner: Arc::clone(function), client: client.clone() };
            *function = Arc::new(wrapped.into());
        }
        Ok(Transformed::yes(part))
    };
    let wrapped = plan.transform_up_with_subqueries(|plan| match plan {
        LogicalPlan::Window(_) => plan.map_expressions(|whole| whole.transform_up(wrap)),
        _ => Ok(Transformed::no(plan)),
    });
    Ok(wrapped?.data)
}

/// A function or its accumulator.
#[derive(Debug)]
struct Stoppable<T> {
    inner: T,
    client: QueryClient,
}

impl Stoppable<Arc<AggregateUDF>> {
    fn wrap<T>(&self, inner: T) -> Stoppable<T> {
        Stoppable { inner, client: self.client.clone() }
    }
}

impl AggregateUDFImpl for Stoppable<Arc<AggregateUDF>> {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(arguments)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.inner.return_type(arguments)
    }

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        self.inner.return_field(arguments)
    }

    fn is_nullable(&self) -> bool {
        self.inner.is_nullable()
    }

    fn default_value(&self, kind: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(kind)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.inner.reverse_udf() {
            ReversedUDAF::Reversed(other) => {
                ReversedUDAF::Reversed(Arc::new(self.wrap(other).into()))
            }
            same => same,
        }
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(self.wrap(self.inner.accumulator(call)?)))
    }

    fn create_sliding_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        let inner: Box<dyn Accumulator> = match moving_frames::is_needed(&self.inner, &call) {
            true => Box::new(MovingFrame::new(&self.inner, &call)?),
            false => self.inner.create_sliding_accumulator(call)?,
        };
        Ok(Box::new(self.wrap(inner)))
    }
}

impl Accumulator for Stoppable<Box<dyn Accumulator>> {
    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.client.check()?;
        self.inner.evaluate()
    }

    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }
}

impl PartialEq for Stoppable<Arc<AggregateUDF>> {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for Stoppable<Arc<AggregateUDF>> {}

impl Hash for Stoppable<Arc<AggregateUDF>> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}
