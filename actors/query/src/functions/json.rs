//! The operators `->` and `->>`, and functions for nested JSON.
//!
//! `datafusion-functions-json` finds the values. This file adds bytes and Avro as arguments. It leaves
//! out the union type of that crate, which cannot be grouped or sent to clients: `->` returns JSON text.

mod repeated_names;

use super::function_memory::CALL_BYTES_MAX;
use crate::errors::external;
use datafusion::arrow::array::{ArrayRef, AsArray, StringBuilder};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, plan_err, resources_err};
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use datafusion_functions_json::udfs;
use pyralog_columns::{QueryWarnings, SchemaRegistry, Tally, ValueReader, WarningSubject};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Registers the functions and operators for one query.
pub(super) fn register(
    state: &mut SessionState,
    registry: &SchemaRegistry,
    warnings: &QueryWarnings,
) {
    let functions = [
        udfs::json_get_json_udf(),
        udfs::json_as_text_udf(),
        udfs::json_get_array_udf(),
        udfs::json_object_keys_udf(),
        udfs::json_length_udf(),
        udfs::json_contains_udf(),
    ];
    let [arrow, long_arrow, ..] = functions.map(|inner| {
        let (registry, warnings) = (registry.clone(), warnings.clone());
        let signature = Signature::user_defined(Volatility::Immutable);
        let function =
            Arc::new(ScalarUDF::from(JsonFunction { inner, signature, registry, warnings }));
        let _ = state.register_udf(Arc::clone(&function));
        function
    });
    let _ = state.register_expr_planner(Arc::new(JsonOperators { arrow, long_arrow }));
}

#[derive(Debug)]
struct JsonOperators {
    arrow: Arc<ScalarUDF>,
    long_arrow: Arc<ScalarUDF>,
}

impl ExprPlanner for JsonOperators {
    fn plan_binary_op(
        &self,
        operation: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let function = match operation.op {
            BinaryOperator::Arrow => &self.arrow,
            BinaryOperator::LongArrow => &self.long_arrow,
            _ => return Ok(PlannerResult::Original(operation)),
        };
        let is_constant = |step: &Expr| matches!(step, Expr::Literal(..));
        let mut arguments = match operation.left {
            // A constant path becomes one call, which parses the document once.
            Expr::ScalarFunction(call)
                if call.func == self.arrow
                    && call.args.iter().skip(1).chain([&operation.right]).all(is_constant) =>
            {
                call.args
            }
            // `_value::json` must stay bytes, because they may be Avro or Protobuf.
            Expr::Cast(cast) if cast.expr.get_type(schema)?.is_binary() => vec![*cast.expr],
            document => vec![document],
        };
        arguments.push(operation.right);
        Ok(PlannerResult::Planned(function.call(arguments)))
    }
}

/// Takes a document, and then the names and indexes of a path.
#[derive(Debug)]
struct JsonFunction {
    inner: Arc<ScalarUDF>,
    signature: Signature,
    registry: SchemaRegistry,
    warnings: QueryWarnings,
}

impl JsonFunction {
    fn documents_of(&self, values: &ArrayRef) -> Result<ArrayRef> {
        let mut reader = ValueReader::new(self.registry.clone());
        let (mut documents, mut unreadable) = (StringBuilder::new(), Tally::default());
        for value in values.as_binary::<i32>() {
            let value = value.map(|value| reader.read(value, &[])).transpose().map_err(external)?;
            let json = value.and_then(|value| value.json());
            if let (Some(value), None) = (value, json) {
                unreadable.add_document(value);
            }
            append_within_limit(&mut documents, json)?;
        }
        self.warnings.take(&mut unreadable, || WarningSubject::JsonArgument);
        Ok(Arc::new(documents.finish()))
    }

    fn inner_type(&self) -> Result<DataType> {
        self.inner.return_type(&[DataType::Utf8, DataType::Utf8])
    }
}

/// The JSON of an Avro value can be much longer than the value, so the guard of a function cannot bound it.
pub(super) fn append_within_limit(texts: &mut StringBuilder, text: Option<&str>) -> Result<()> {
    if (texts.values_slice().len() + text.map_or(0, str::len)) as u64 > CALL_BYTES_MAX {
        return resources_err!("the JSON of one batch of rows is too large");
    }
    texts.append_option(text);
    Ok(())
}

impl ScalarUDFImpl for JsonFunction {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        let coerce = |(position, kind): (usize, &DataType)| match kind {
            _ if kind.is_string() || kind.is_null() => Ok(DataType::Utf8),
            _ if position == 0 && kind.is_binary() => Ok(DataType::Binary),
            _ if position > 0 && kind.is_integer() => Ok(DataType::Int64),
            _ => {
                plan_err!("JSON must be a text or bytes, and its path has names and whole numbers")
            }
        };
        arguments.iter().enumerate().map(coerce).collect()
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(match self.inner_type()? {
            DataType::UInt64 => DataType::Int64,
            DataType::List(_) => DataType::new_list(DataType::Utf8, true),
            other => other,
        })
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let documents = call.args[0].to_array(call.number_rows)?;
        let is_bytes = documents.data_type().is_binary();
        let documents = if is_bytes { self.documents_of(&documents)? } else { documents };
        call.args[0] = ColumnarValue::Array(repeated_names::keep_last(documents, &call.args[1..]));
        let result = std::mem::replace(
            &mut call.return_field,
            Arc::new(Field::new("", self.inner_type()?, true)),
        );
        self.inner.invoke_with_args(call)?.cast_to(result.data_type(), None)
    }
}

impl PartialEq for JsonFunction {
    fn eq(&self, other: &JsonFunction) -> bool {
        self.inner == other.inner
    }
}

impl Eq for JsonFunction {}

impl Hash for JsonFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}
