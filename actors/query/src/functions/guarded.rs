//! Functions whose output can be much larger than their input.
//!
//! `repeat('x', 1500000000)` is a short query. So `output_bound` estimates the largest output of a
//! call for each row, and memory is reserved before the call runs. A large call is split into
//! pieces. A call that exceeds the limits is refused before it runs. The limits also apply when
//! the planner computes constants.

pub(super) mod arguments;
pub(super) mod output_bound;

use super::function_memory::{
    CALL_BYTES_MAX, CONSTANT_BYTES_MAX, FunctionMemory, bytes_of, constant_too_large,
};
use super::rewriting;
use crate::errors::external;
use arguments::CallArguments;
use datafusion::arrow::array::{ArrayRef, UInt32Array};
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Documentation, Expr, ExpressionPlacement, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::scalar::ScalarValue;
use output_bound::OutputBound;
use pyralog_model::{ApiError, ErrorCode};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Rows whose output could be larger than this are computed in several pieces.
const PIECE_BYTES_MAX: u64 = 8 << 20;

/// The most pairs that one call may compare, which takes a few seconds.
const COMPARISONS_MAX: u64 = 1 << 30;

/// A function with limited output.
#[derive(Debug)]
pub(crate) struct GuardedFunction {
    inner: Arc<ScalarUDF>,
    output_bound: OutputBound,
    function_memory: Arc<FunctionMemory>,
}

impl GuardedFunction {
    /// Wraps a function. Returns the function itself if it needs no limit or is already wrapped.
    pub(super) fn wrap(
        inner: &Arc<ScalarUDF>,
        function_memory: &Arc<FunctionMemory>,
    ) -> Arc<ScalarUDF> {
        let output_bound = output_bound::output_bound(inner.name());
        match output_bound.filter(|_| !inner.inner().is::<GuardedFunction>()) {
            None => Arc::clone(inner),
            Some(output_bound) => {
                let (inner, function_memory) = (Arc::clone(inner), Arc::clone(function_memory));
                Arc::new(ScalarUDF::from(GuardedFunction { inner, output_bound, function_memory }))
            }
        }
    }

    /// The function without its guard.
    pub(super) fn unwrap(function: &ScalarUDF) -> &ScalarUDF {
        function
            .inner()
            .downcast_ref::<GuardedFunction>()
            .map_or(function, |guarded| &guarded.inner)
    }

    fn function(&self) -> &dyn ScalarUDFImpl {
        self.inner.inner().as_ref()
    }

    /// Runs a call whose output is at most `bytes`.
    fn run(&self, call: ScalarFunctionArgs, bytes: u64) -> Result<ArrayRef> {
        let paid = self.function_memory.reserve(self.inner.name(), bytes)?;
        let rows = call.number_rows;
        let made = self.inner.invoke_with_args(call)?.into_array(rows)?;
        self.function_memory.track(&made, paid);
        Ok(made)
    }

    /// Runs a call with constant arguments, whose output is at most `bytes`. All rows get the same
    /// value.
    fn run_constant(&self, call: ScalarFunctionArgs, bytes: u64) -> Result<ColumnarValue> {
        let (name, rows) = (self.inner.name(), call.number_rows);
        // The bound can be much larger than the actual output.
        if self.function_memory.is_planning() && bytes > 4 * CONSTANT_BYTES_MAX {
            return Err(constant_too_large(name, bytes));
        }
        let paid = self.function_memory.reserve(name, bytes)?;
        let one = self.inner.invoke_with_args(ScalarFunctionArgs { number_rows: 1, ..call })?;
        let one = one.into_array(1)?;
        let bytes = bytes_of(&one);
        if bytes <= CONSTANT_BYTES_MAX {
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&one, 0)?));
        }
        if self.function_memory.is_planning() {
            return Err(constant_too_large(name, bytes));
        }
        if rows == 1 {
            self.function_memory.track(&one, paid);
            return Ok(ColumnarValue::Array(one));
        }
        let paid = self.function_memory.reserve(name, bytes.saturating_mul(rows as u64))?;
        let column = take(&one, &UInt32Array::from(vec![0; rows]), None)?;
        self.function_memory.track(&column, paid);
        Ok(ColumnarValue::Array(column))
    }

    /// Refuses a call that would block its thread for too long.
    fn check_comparisons(&self, arguments: &CallArguments, rows: usize) -> Result<()> {
        let Some(comparisons) = output_bound::comparisons_of(self.inner.name()) else {
            return Ok(());
        };
        let comparisons = sum((0..rows).map(|row| comparisons(arguments, row)));
        if comparisons <= COMPARISONS_MAX {
            return Ok(());
        }
        let message = format!(
            "{} would compare {comparisons} pairs for one batch of rows; the limit is \
             {COMPARISONS_MAX}; use shorter texts and lists",
            self.inner.name()
        );
        Err(external(ApiError::new(ErrorCode::QueryFailed, message)))
    }

    /// Runs a call in pieces of a few rows.
    fn run_in_pieces(&self, call: &ScalarFunctionArgs, rows: &[u64]) -> Result<ColumnarValue> {
        let (mut made, mut made_bytes, mut from) = (Vec::<ArrayRef>::new(), 0, 0);
        while from < rows.len() {
            let (until, bytes) = next_piece(rows, from);
            let part = self.run(arguments::rows_of(call, from, until - from), bytes)?;
            // Several pieces can share the memory of one column.
            made_bytes += bytes_of(&part).min(bytes);
            if made_bytes > CALL_BYTES_MAX {
                self.function_memory.reserve(self.inner.name(), made_bytes)?;
            }
            made.push(part);
            from = until;
        }
        let paid = self.function_memory.reserve(self.inner.name(), made_bytes)?;
        let parts: Vec<_> = made.iter().map(AsRef::as_ref).collect();
        let whole = concat(&parts)?;
        self.function_memory.track(&whole, paid);
        Ok(ColumnarValue::Array(whole))
    }
}

fn sum(rows: impl Iterator<Item = u64>) -> u64 {
    rows.fold(0, u64::saturating_add)
}

/// The end of the piece that begins at `from`, and the bound of its output.
fn next_piece(rows: &[u64], from: usize) -> (usize, u64) {
    let (mut until, mut bytes) = (from + 1, rows[from]);
    while let Some(row) = rows.get(until)
        && bytes.saturating_add(*row) <= PIECE_BYTES_MAX
    {
        (until, bytes) = (until + 1, bytes + row);
    }
    (until, bytes)
}

impl ScalarUDFImpl for GuardedFunction {
    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arguments = CallArguments::of(&call.args)?;
        let is_constant = call.args.iter().all(|one| matches!(one, ColumnarValue::Scalar(_)));
        self.check_comparisons(&arguments, if is_constant { 1 } else { call.number_rows })?;
        if is_constant {
            let bytes = (self.output_bound)(&arguments, 0);
            return self.run_constant(call, bytes);
        }
        let rows: Vec<u64> =
            (0..call.number_rows).map(|row| (self.output_bound)(&arguments, row)).collect();
        drop(arguments);
        let bytes = sum(rows.iter().copied());
        if bytes <= PIECE_BYTES_MAX || rows.len() == 1 {
            return self.run(call, bytes).map(ColumnarValue::Array);
        }
        self.run_in_pieces(&call, &rows)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let field = self.function().return_field_from_args(args)?;
        rewriting::check_width(field.data_type())?;
        Ok(field)
    }

    /// The simplified expression can contain functions that must be wrapped, too.
    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(match self.function().simplify(args, info)? {
            ExprSimplifyResult::Simplified(expression) => ExprSimplifyResult::Simplified(
                rewriting::guard_functions(expression, &self.function_memory)?,
            ),
            original => original,
        })
    }

    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.function().schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.inner.return_type(arguments)
    }

    fn is_strict(&self) -> bool {
        self.function().is_strict()
    }

    fn preimage(
        &self,
        args: &[Expr],
        literal: &Expr,
        info: &SimplifyContext,
    ) -> Result<PreimageResult> {
        self.function().preimage(args, literal, info)
    }

    fn short_circuits(&self) -> bool {
        self.function().short_circuits()
    }

    fn conditional_arguments<'a>(
        &self,
        args: &'a [Expr],
    ) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.function().conditional_arguments(args)
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        self.function().coerce_types(arguments)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.function().documentation()
    }

    fn placement(&self, args: &[ExpressionPlacement]) -> ExpressionPlacement {
        self.function().placement(args)
    }
}

/// Equal if both wrap the same function in the same query.
impl PartialEq for GuardedFunction {
    fn eq(&self, other: &GuardedFunction) -> bool {
        self.inner == other.inner && Arc::ptr_eq(&self.function_memory, &other.function_memory)
    }
}

impl Eq for GuardedFunction {}

impl Hash for GuardedFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}
