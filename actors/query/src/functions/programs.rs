//! The SQL functions that Batuta programs define. DataFusion looks up a compound name as text, so
//! a function that is registered as `shop.net` is found by `shop.net(price)`.

use super::function_memory::{CONSTANT_BYTES_MAX, FunctionMemory, constant_too_large};
use crate::errors::external;
use crate::programs::scalar_at;
use crate::{ProgramFunction, SqlScalar, SqlScalarType};
use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Float64Array, Int64Array, StringArray,
};
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Memory for results is reserved in steps of this size.
const RESERVATION_STEP_BYTES: u64 = 1 << 20;

/// Registers the functions for one query. `memory` limits their results.
pub(crate) fn register_programs(
    session: &mut SessionState,
    functions: Vec<Arc<dyn ProgramFunction>>,
    memory: &Arc<FunctionMemory>,
) {
    for function in functions {
        let (arguments, result) = function.types();
        let signature = match arguments.is_empty() {
            true => Signature::nullary(Volatility::Immutable),
            false => Signature::exact(
                arguments.into_iter().map(data_type).collect(),
                Volatility::Immutable,
            ),
        };
        let udf = ProgramUdf { function, signature, result, memory: Arc::clone(memory) };
        // `register_udf` returns the replaced function, or an error of registries that are read-only.
        let _ = session.register_udf(Arc::new(ScalarUDF::from(udf)));
    }
}

struct ProgramUdf {
    function: Arc<dyn ProgramFunction>,
    signature: Signature,
    result: SqlScalarType,
    memory: Arc<FunctionMemory>,
}

impl ScalarUDFImpl for ProgramUdf {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> Result<DataType> {
        Ok(data_type(self.result))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows;
        let columns = call.args.into_iter().map(|argument| argument.into_array(rows));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let (mut calls, mut arguments) = (self.function.open(), Vec::new());
        let mut results = Vec::with_capacity(rows);
        let (mut paid, mut bytes, mut reserved) = (None, 0, RESERVATION_STEP_BYTES);
        for row in 0..rows {
            arguments.clear();
            for column in &columns {
                arguments.push(scalar_at(column, row).map_err(external)?);
            }
            let result = calls(&arguments).map_err(external)?;
            bytes += result.bytes() as u64;
            if bytes > reserved {
                reserved = bytes + RESERVATION_STEP_BYTES;
                drop(paid.take());
                paid = Some(self.memory.reserve(self.name(), reserved)?);
            }
            results.push(result);
        }
        if self.memory.is_planning() && bytes > CONSTANT_BYTES_MAX {
            return Err(constant_too_large(self.name(), bytes));
        }
        let column = column_of(self.result, &results);
        if let Some(paid) = paid {
            self.memory.track(&column, paid);
        }
        Ok(ColumnarValue::Array(column))
    }
}

fn data_type(kind: SqlScalarType) -> DataType {
    match kind {
        SqlScalarType::Boolean => DataType::Boolean,
        SqlScalarType::Integer => DataType::Int64,
        SqlScalarType::Float => DataType::Float64,
        SqlScalarType::Text => DataType::Utf8,
        SqlScalarType::Bytes => DataType::Binary,
    }
}

/// The function has checked that each result has the declared type or is NULL.
fn column_of(kind: SqlScalarType, results: &[SqlScalar]) -> ArrayRef {
    macro_rules! column {
        ($array:ty, $pattern:pat => $value:expr) => {{
            let values = results.iter().map(|result| match result {
                $pattern => $value,
                _ => None,
            });
            Arc::new(values.collect::<$array>())
        }};
    }
    match kind {
        SqlScalarType::Boolean => column!(BooleanArray, SqlScalar::Boolean(value) => Some(*value)),
        SqlScalarType::Integer => {
            column!(Int64Array, SqlScalar::Integer(value) => i64::try_from(*value).ok())
        }
        SqlScalarType::Float => column!(Float64Array, SqlScalar::Float(value) => Some(*value)),
        SqlScalarType::Text => column!(StringArray, SqlScalar::Text(text) => Some(&**text)),
        SqlScalarType::Bytes => column!(BinaryArray, SqlScalar::Bytes(bytes) => Some(&**bytes)),
    }
}

impl fmt::Debug for ProgramUdf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ProgramUdf").field(&self.name()).finish()
    }
}

/// A query has one function of each name.
impl PartialEq for ProgramUdf {
    fn eq(&self, other: &ProgramUdf) -> bool {
        self.name() == other.name()
    }
}

impl Eq for ProgramUdf {}

impl Hash for ProgramUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}
