//! A function that returns its first argument, or else NULL. It hides an expression from optimizer rules that would change its result.

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use std::sync::Arc;

pub(crate) fn opaque(expression: Expr) -> Expr {
    ScalarUDF::from(Opaque::new()).call(vec![expression])
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Opaque(Signature);

impl Opaque {
    pub(crate) fn new() -> Opaque {
        Opaque(Signature::one_of(
            vec![TypeSignature::Nullary, TypeSignature::VariadicAny],
            Volatility::Immutable,
        ))
    }
}

impl ScalarUDFImpl for Opaque {
    fn name(&self) -> &str {
        "opaque"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types.first().cloned().unwrap_or(DataType::Null))
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(call
            .arg_fields
            .first()
            .cloned()
            .unwrap_or_else(|| Arc::new(Field::new("", DataType::Null, true))))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let first =
            call.args.into_iter().next().unwrap_or(ColumnarValue::Scalar(ScalarValue::Null));
        first.into_array(call.number_rows).map(ColumnarValue::Array)
    }
}
