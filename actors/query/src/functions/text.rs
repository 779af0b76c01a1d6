//! Functions of texts and byte strings.
//!
//! - `text(bytes)` returns bytes as text.
//! - `json_text(value, field)` returns a field of a JSON document, for logs without a schema.
//! - `length(value)` counts the characters of a text and the bytes of a byte string.
//! - `octet_length(value)` counts the bytes of both.
//! - `||` joins two texts or byte strings. It is a function, so that its output is limited like that
//!   of other functions.

use super::json::append_within_limit;
use super::simple_function;
use crate::errors::external;
use datafusion::arrow::array::{ArrayRef, AsArray, StringArray, StringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::concat_elements::concat_elements_dyn;
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::DataFusionError;
use datafusion::error::Result;
use datafusion::functions::unicode::character_length;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use pyralog_columns::{
    JsonValue, QueryWarnings, SchemaRegistry, Tally, ValueReader, WarningSubject, json_field,
};
use std::sync::{Arc, LazyLock};

/// The types of byte strings and texts.
const BYTES: [DataType; 5] = [
    DataType::Binary,
    DataType::BinaryView,
    DataType::LargeBinary,
    DataType::Utf8,
    DataType::Utf8View,
];

/// `text(bytes)`: the text, or NULL if the bytes are not UTF-8.
pub(super) static TEXT: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    let signatures = BYTES.map(|bytes| TypeSignature::Exact(vec![bytes])).to_vec();
    simple_function("text", signatures, DataType::Utf8, |arguments| {
        let bytes = cast(&arguments[0], &DataType::Binary)?;
        let texts = bytes.as_binary::<i32>().iter();
        let texts = texts.map(|bytes| bytes.and_then(|bytes| std::str::from_utf8(bytes).ok()));
        Ok(Arc::new(texts.collect::<StringArray>()))
    })
});

/// `json_text(value, field)`: a field of a JSON object as text, or NULL if it is missing.
pub(super) fn json_text(registry: SchemaRegistry, warnings: QueryWarnings) -> Arc<ScalarUDF> {
    let pair = |value: DataType| {
        let name = [DataType::Utf8, DataType::Utf8View];
        name.map(|name| TypeSignature::Exact(vec![value.clone(), name]))
    };
    let signatures = BYTES.into_iter().flat_map(pair).collect();
    simple_function("json_text", signatures, DataType::Utf8, move |arguments| {
        let values = cast(&arguments[0], &DataType::Binary)?;
        let names = cast(&arguments[1], &DataType::Utf8)?;
        let (mut texts, mut unreadable) = (StringBuilder::new(), Tally::default());
        let mut reader = ValueReader::new(registry.clone());
        for (value, name) in values.as_binary::<i32>().iter().zip(names.as_string::<i32>()) {
            let value = value.map(|value| reader.read(value, &[])).transpose().map_err(external)?;
            let field = value.zip(name).and_then(|(value, name)| {
                json_field(value.bytes, name).unwrap_or_else(|| {
                    unreadable.add_document(value);
                    None
                })
            });
            let json = field.and_then(JsonValue::of);
            append_within_limit(&mut texts, json.as_ref().map(JsonValue::as_text))?;
        }
        warnings.take(&mut unreadable, || WarningSubject::JsonText);
        Ok(Arc::new(texts.finish()))
    })
}

/// DataFusion's name of `length`.
const CHARACTERS: &str = "character_length";

/// `length` or `octet_length`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct LengthFunction {
    name: &'static str,
    aliases: Vec<String>,
    signature: Signature,
}

impl LengthFunction {
    /// Counts the characters of a text, or the bytes of a byte string.
    pub(super) fn new() -> LengthFunction {
        let aliases = ["length", "char_length"].map(str::to_owned).to_vec();
        let signature = Signature::user_defined(Volatility::Immutable);
        LengthFunction { name: CHARACTERS, aliases, signature }
    }

    /// Counts bytes.
    pub(super) fn octets() -> LengthFunction {
        LengthFunction { name: "octet_length", aliases: Vec::new(), ..LengthFunction::new() }
    }
}

impl ScalarUDFImpl for LengthFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        let [argument] = arguments else { return Err(self.argument_error()) };
        match argument {
            kind if kind.is_string() || kind.is_binary() => Ok(vec![kind.clone()]),
            kind if kind.is_nested() => Err(self.argument_error()),
            _ => Ok(vec![DataType::Utf8]),
        }
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_text = call.args.first().is_some_and(|value| value.data_type().is_string());
        let lengths = match is_text && self.name == CHARACTERS {
            true => {
                let rows = call.number_rows;
                let is_large = call.args[0].data_type() == DataType::LargeUtf8;
                let counted = if is_large { DataType::Int64 } else { DataType::Int32 };
                let return_field = Arc::new(Field::new(self.name, counted, true));
                let call = ScalarFunctionArgs { return_field, ..call };
                character_length().invoke_with_args(call)?.into_array(rows)?
            }
            false => {
                let [values] = &ColumnarValue::values_to_arrays(&call.args)?[..] else {
                    return Err(self.argument_error());
                };
                length(values)?
            }
        };
        let lengths: ArrayRef = cast(&lengths, &DataType::Int64)?;
        Ok(ColumnarValue::Array(lengths))
    }
}

impl LengthFunction {
    fn argument_error(&self) -> DataFusionError {
        DataFusionError::Plan(format!("{} takes one text, or bytes", self.name))
    }
}

/// `left || right` for two texts, or two byte strings, of one type. NULL if either is NULL.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Concatenation {
    signature: Signature,
}

impl Concatenation {
    pub(super) fn new() -> Concatenation {
        Concatenation { signature: Signature::any(2, Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for Concatenation {
    fn name(&self) -> &str {
        "||"
    }

    /// The same name as that of the operator.
    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        let names: Vec<String> =
            arguments.iter().map(|one| one.schema_name().to_string()).collect();
        Ok(names.join(" || "))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        arguments.first().cloned().ok_or_else(two_arguments)
    }

    fn return_field_from_args(&self, arguments: ReturnFieldArgs) -> Result<FieldRef> {
        let fields = arguments.arg_fields;
        let data_type = fields.first().ok_or_else(two_arguments)?.data_type().clone();
        let nullable = fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), data_type, nullable)))
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let constant = call.args.iter().all(|one| matches!(one, ColumnarValue::Scalar(_)));
        let [left, right] = &ColumnarValue::values_to_arrays(&call.args)?[..] else {
            return Err(two_arguments());
        };
        let joined = concat_elements_dyn(left, right)?;
        match constant {
            true => Ok(ColumnarValue::Scalar(datafusion::scalar::ScalarValue::try_from_array(
                &joined, 0,
            )?)),
            false => Ok(ColumnarValue::Array(joined)),
        }
    }
}

fn two_arguments() -> DataFusionError {
    DataFusionError::Plan("|| takes two texts".to_owned())
}
