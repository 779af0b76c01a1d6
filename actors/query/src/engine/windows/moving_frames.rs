//! Floating-point aggregates over moving frames.
//!
//! DataFusion subtracts a row that leaves the frame. Its rounding error stays, and so does a NaN. This accumulator
//! only adds. It is a queue of two stacks: the front has the state of each suffix of the older rows, and the back
//! has one state for the newer rows.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF};
use datafusion::physical_expr::PhysicalExpr;
use std::sync::Arc;

/// The states of this number of suffixes share their arrays.
const CHUNK_ROWS: usize = 1_024;

/// True if DataFusion would subtract floating-point numbers.
pub(super) fn is_needed(function: &AggregateUDF, call: &AccumulatorArgs<'_>) -> bool {
    let families = ["avg", "corr", "covar", "regr", "stddev", "sum", "var"];
    *call.return_type() == DataType::Float64
        && !call.is_distinct
        && families.iter().any(|family| function.name().starts_with(family))
}

#[derive(Debug)]
pub(super) struct MovingFrame {
    call: AggregateCall,
    /// Each chunk has the columns of some states. The last state of the last chunk covers all older rows.
    front: Vec<Vec<ArrayRef>>,
    back: Box<dyn Accumulator>,
    /// The arguments of the newer rows, the oldest first.
    back_rows: Vec<Vec<ArrayRef>>,
}

/// The owned form of `AccumulatorArgs`.
#[derive(Debug)]
struct AggregateCall {
    function: Arc<AggregateUDF>,
    name: String,
    return_field: FieldRef,
    schema: Schema,
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    argument_fields: Vec<FieldRef>,
}

impl AggregateCall {
    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        self.function.accumulator(AccumulatorArgs {
            return_field: Arc::clone(&self.return_field),
            schema: &self.schema,
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: &self.name,
            is_distinct: false,
            exprs: &self.arguments,
            expr_fields: &self.argument_fields,
        })
    }
}

impl MovingFrame {
    pub(super) fn new(
        function: &Arc<AggregateUDF>,
        call: &AccumulatorArgs<'_>,
    ) -> Result<MovingFrame> {
        let call = AggregateCall {
            function: Arc::clone(function),
            name: call.name.to_owned(),
            return_field: Arc::clone(&call.return_field),
            schema: call.schema.clone(),
            arguments: call.exprs.to_vec(),
            argument_fields: call.expr_fields.to_vec(),
        };
        Ok(MovingFrame {
            back: call.accumulator()?,
            call,
            front: Vec::new(),
            back_rows: Vec::new(),
        })
    }

    fn move_back_to_front(&mut self) -> Result<()> {
        let (mut suffix, mut states) = (self.call.accumulator()?, Vec::new());
        while let Some(rows) = self.back_rows.pop() {
            for row in (0..rows[0].len()).rev() {
                suffix.update_batch(&slice(&rows, row, 1))?;
                states.push(suffix.state()?);
                if states.len() == CHUNK_ROWS {
                    self.front.push(columns_of(&std::mem::take(&mut states))?);
                }
            }
        }
        if !states.is_empty() {
            self.front.push(columns_of(&states)?);
        }
        self.back = self.call.accumulator()?;
        Ok(())
    }
}

impl Accumulator for MovingFrame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.back_rows.push(values.to_vec());
        self.back.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let mut count = values[0].len();
        while count > 0 {
            if self.front.is_empty() {
                self.move_back_to_front()?;
            }
            let Some(chunk) = self.front.pop() else {
                return internal_err!("more rows have left a frame than have entered it");
            };
            let kept = chunk[0].len().saturating_sub(count);
            count -= chunk[0].len() - kept;
            self.front.extend((kept > 0).then(|| slice(&chunk, 0, kept)));
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let Some(older) = self.front.last() else { return self.back.evaluate() };
        let mut all = self.call.accumulator()?;
        all.merge_batch(&slice(older, older[0].len() - 1, 1))?;
        all.merge_batch(&columns_of(&[self.back.state()?])?)?;
        all.evaluate()
    }

    fn size(&self) -> usize {
        let front = self.front.iter().flatten().map(|column| column.get_array_memory_size());
        size_of::<MovingFrame>() + self.back.size() + front.sum::<usize>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a moving frame has no partial states")
    }

    fn merge_batch(&mut self, _states: &[ArrayRef]) -> Result<()> {
        internal_err!("a moving frame has no partial states")
    }
}

fn slice(columns: &[ArrayRef], first: usize, count: usize) -> Vec<ArrayRef> {
    columns.iter().map(|column| column.slice(first, count)).collect()
}

/// There must be at least one state.
fn columns_of(states: &[Vec<ScalarValue>]) -> Result<Vec<ArrayRef>> {
    let column =
        |at: usize| ScalarValue::iter_to_array(states.iter().map(|state| state[at].clone()));
    (0..states[0].len()).map(column).collect()
}
