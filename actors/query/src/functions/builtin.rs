//! Functions without state, each described by a constant: those of PostgreSQL that DataFusion lacks, and those
//! that corrections and everyday forms call.

pub(crate) mod documents;
pub(crate) mod interval_text;
pub(crate) mod intervals;
pub(crate) mod json_output;
mod lists;
mod number_patterns;
pub(crate) mod numbers;
mod periods;
pub(crate) mod ranks;
pub(crate) mod regexes;
mod texts;
mod time_patterns;
pub(crate) mod times;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{ScalarValue, plan_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

static SIGNATURE: LazyLock<Signature> =
    LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

/// The types to which the arguments are converted, and that of the result. `None` refuses the call.
type CallTypes = Option<(Vec<DataType>, DataType)>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Builtin {
    pub(crate) name: &'static str,
    /// The message for arguments of the wrong types.
    usage: &'static str,
    nulls: NullResult,
    types: fn(&[DataType]) -> CallTypes,
    compute: fn(&[ArrayRef]) -> Result<ArrayRef>,
}

/// When a function can return NULL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NullResult {
    OnlyForNull,
    ForAnyInput,
}

pub(super) fn all() -> impl Iterator<Item = Arc<ScalarUDF>> {
    [
        documents::ALL,
        intervals::ALL,
        json_output::ALL,
        lists::ALL,
        numbers::ALL,
        periods::ALL,
        ranks::ALL,
        regexes::ALL,
        texts::ALL,
        time_patterns::ALL,
        times::ALL,
    ]
    .into_iter()
    .flatten()
    .map(|function| Arc::new(ScalarUDF::from(*function)))
}

impl Builtin {
    pub(crate) fn call(self, arguments: impl IntoIterator<Item = Expr>) -> Expr {
        ScalarUDF::from(self).call(arguments.into_iter().collect())
    }

    fn types_for(&self, given: &[DataType]) -> Result<(Vec<DataType>, DataType)> {
        (self.types)(given).ok_or_else(|| plan_datafusion_err!("{}", self.usage))
    }
}

/// Accepts arguments of the same family as `wanted`, and texts and NULL for any type.
fn fixed(given: &[DataType], wanted: &[DataType], result: DataType) -> CallTypes {
    let fits = |(given, wanted): (&DataType, &DataType)| match wanted {
        _ if given.is_null() || given.is_string() => true,
        DataType::Timestamp(..) | DataType::Date32 => {
            matches!(given, DataType::Timestamp(..) | DataType::Date32)
        }
        DataType::Interval(_) => intervals::is_span(given),
        DataType::List(_) => matches!(given, DataType::List(_)),
        _ => given == wanted || (given.is_numeric() && wanted.is_numeric()),
    };
    (given.len() == wanted.len() && given.iter().zip(wanted).all(fits))
        .then(|| (wanted.to_vec(), result))
}

/// Computes each row in which no argument is NULL.
fn each_row<A, T>(
    arguments: &[ArrayRef],
    mut compute: impl FnMut(usize) -> Result<Option<T>>,
) -> Result<A>
where
    A: FromIterator<Option<T>>,
{
    let has_null = |row| arguments.iter().any(|argument| argument.is_null(row));
    (0..arguments[0].len()).map(|row| if has_null(row) { Ok(None) } else { compute(row) }).collect()
}

impl ScalarUDFImpl for Builtin {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        Ok(self.types_for(given)?.0)
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(self.types_for(given)?.1)
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let given: Vec<_> = call.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let is_nullable = self.nulls == NullResult::ForAnyInput
            || call.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name, self.return_type(&given)?, is_nullable)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result = (self.compute)(&ColumnarValue::values_to_arrays(&call.args)?)?;
        Ok(match call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_))) {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?),
            false => ColumnarValue::Array(result),
        })
    }
}

impl PartialEq for Builtin {
    fn eq(&self, other: &Builtin) -> bool {
        self.name == other.name
    }
}

impl Eq for Builtin {}

impl Hash for Builtin {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
