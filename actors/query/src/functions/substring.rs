//! `substr` for texts and for bytes. DataFusion's own function takes only texts.

use datafusion::arrow::array::{AsArray, BinaryArray};
use datafusion::arrow::datatypes::{DataType, Field, Int64Type};
use datafusion::common::{exec_err, plan_err};
use datafusion::error::Result;
use datafusion::functions::unicode::substr;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::sync::Arc;

/// Makes `SUBSTR` and `SUBSTRING` call this function. It must come before DataFusion's planners.
#[derive(Debug)]
pub(crate) struct SubstringPlanner;

impl ExprPlanner for SubstringPlanner {
    fn plan_substring(&self, arguments: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(ScalarUDF::from(Substring::new()).call(arguments)))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Substring {
    signature: Signature,
}

impl Substring {
    pub(super) fn new() -> Substring {
        Substring { signature: Signature::user_defined(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for Substring {
    fn name(&self) -> &str {
        "substr"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        let is_bytes = arguments.first().is_some_and(DataType::is_binary);
        let field = |(index, kind): (usize, &DataType)| {
            let kind = if is_bytes && index == 0 { DataType::Utf8 } else { kind.clone() };
            Arc::new(Field::new("", kind, true))
        };
        let fields: Vec<_> = arguments.iter().enumerate().map(field).collect();
        let Ok(fields) = fields_with_udf(&fields, &*substr()) else {
            return plan_err!("substr takes a text or bytes, and one or two whole numbers");
        };
        let mut kinds: Vec<DataType> = fields.iter().map(|it| it.data_type().clone()).collect();
        if is_bytes {
            kinds[0] = DataType::Binary;
        }
        Ok(kinds)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        match arguments.first() {
            Some(kind) if kind.is_binary() => Ok(DataType::Binary),
            _ => substr().return_type(arguments),
        }
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if call.return_type() != &DataType::Binary {
            return substr().invoke_with_args(call);
        }
        let arguments = ColumnarValue::values_to_arrays(&call.args)?;
        let numbers = |index: usize| arguments.get(index).map(|it| it.as_primitive::<Int64Type>());
        let (Some(starts), mut lengths) = (numbers(1), numbers(2).map(|all| all.iter())) else {
            return exec_err!("substr needs a position");
        };
        let rows = arguments[0].as_binary::<i32>().iter().zip(starts).map(|(bytes, start)| {
            let length = lengths.as_mut().map_or(Some(i64::MAX), |all| all.next().flatten());
            match (bytes, start, length) {
                (_, _, Some(..0)) => exec_err!("the length for substr must not be negative"),
                (Some(bytes), Some(start), Some(length)) => Ok(Some(part(bytes, start, length))),
                _ => Ok(None),
            }
        });
        Ok(ColumnarValue::Array(Arc::new(rows.collect::<Result<BinaryArray>>()?)))
    }
}

/// The first byte has the position 1. Positions outside the bytes count, as in PostgreSQL.
fn part(bytes: &[u8], start: i64, length: i64) -> &[u8] {
    let index = |position: i128| (position - 1).clamp(0, bytes.len() as i128) as usize;
    &bytes[index(start.into())..index(i128::from(start) + i128::from(length))]
}
