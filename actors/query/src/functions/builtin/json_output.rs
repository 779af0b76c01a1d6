//! Makes JSON of values as PostgreSQL does. Unlike in a result over HTTP, no number is quoted.

use super::{Builtin, CallTypes, NullResult, each_row, fixed};
use crate::functions::json::append_within_limit;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::exec_datafusion_err;
use datafusion::error::Result;
use serde_json::Value;
use serde_json::value::RawValue;
use std::sync::Arc;

pub(super) const ALL: &[Builtin] = &[TO_JSON, EMBED_JSON, FIELD, OBJECT];

const DISPLAY: FormatOptions = FormatOptions::new()
    .with_display_error(false)
    .with_timestamp_tz_format(Some("%Y-%m-%dT%H:%M:%S%.f%:z"));

pub(crate) const TO_JSON: Builtin = Builtin {
    name: "to_json",
    usage: "JSON is made of one value that is no interval, map or ROW(…); use extract(epoch FROM …) or json_build_object",
    nulls: NullResult::OnlyForNull,
    types: value_types,
    compute: |arguments| Ok(Arc::new(encode(&arguments[0], |text| Ok(quoted(text)))?)),
};

/// Like `to_json`, for texts that are JSON.
pub(crate) const EMBED_JSON: Builtin = Builtin {
    name: "embed_json",
    compute: |arguments| Ok(Arc::new(encode(&arguments[0], checked)?)),
    ..TO_JSON
};

/// `"name": value`
const FIELD: Builtin = Builtin {
    name: "json_field_of",
    usage: "a field of a JSON object has a name and a value",
    nulls: NullResult::OnlyForNull,
    types: |given| (given.len() == 2).then(|| (vec![DataType::Utf8; 2], DataType::Utf8)),
    compute: |arguments| {
        let pairs = arguments[0].as_string::<i32>().iter().zip(arguments[1].as_string::<i32>());
        let fields = pairs.map(|(name, json)| {
            let name =
                name.ok_or_else(|| exec_datafusion_err!("the name of a JSON field is NULL"))?;
            Ok(Some(field(name, json)))
        });
        Ok(Arc::new(fields.collect::<Result<StringArray>>()?))
    },
};

const OBJECT: Builtin = Builtin {
    name: "json_object_of",
    usage: "json_object_of takes a list of fields",
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[DataType::new_list(DataType::Utf8, true)], DataType::Utf8),
    compute: |arguments| {
        let lists = arguments[0].as_list::<i32>();
        let object = |row| Ok(Some(format!("{{{}}}", joined(lists.value(row).as_string()))));
        Ok(Arc::<StringArray>::new(each_row(arguments, object)?))
    },
};

fn value_types(given: &[DataType]) -> CallTypes {
    fn is_supported(kind: &DataType) -> bool {
        match kind {
            DataType::List(item) => is_supported(item.data_type()),
            // The fields of `ROW(…)` have other names in PostgreSQL.
            DataType::Struct(fields) => {
                fields.iter().all(|it| it.name() != "c0" && is_supported(it.data_type()))
            }
            DataType::Interval(_) | DataType::Duration(_) | DataType::Dictionary(..) => false,
            _ => !kind.is_nested(),
        }
    }
    matches!(given, [kind] if is_supported(kind)).then(|| (given.to_vec(), DataType::Utf8))
}

fn encode(values: &ArrayRef, of_text: fn(&str) -> Result<String>) -> Result<StringArray> {
    let display = ArrayFormatter::try_new(values, &DISPLAY)?;
    let of_row = |row| -> Result<String> {
        let shown = || display.value(row).try_to_string();
        Ok(match values.data_type() {
            DataType::List(_) => {
                format!("[{}]", joined(&encode(&values.as_list::<i32>().value(row), of_text)?))
            }
            DataType::Struct(names) => {
                let fields =
                    names.iter().zip(values.as_struct().columns()).map(|(name, column)| {
                        Ok(field(
                            name.name(),
                            encode(&column.slice(row, 1), of_text)?.iter().flatten().next(),
                        ))
                    });
                format!("{{{}}}", fields.collect::<Result<Vec<_>>>()?.join(", "))
            }
            kind if kind.is_string() => of_text(&shown()?)?,
            kind if kind.is_binary() => quoted(&format!(r"\x{}", shown()?)),
            kind if kind.is_temporal() => quoted(&without_trailing_zeros(&shown()?)),
            kind if kind.is_floating() => match &*shown()? {
                word @ ("NaN" | "inf" | "-inf") => quoted(&word.replace("inf", "Infinity")),
                number => number.trim_end_matches(".0").to_owned(),
            },
            _ => shown()?,
        })
    };
    let (nulls, mut texts) =
        (values.logical_nulls(), StringBuilder::with_capacity(values.len(), 0));
    for row in 0..values.len() {
        let json = nulls.as_ref().is_none_or(|it| it.is_valid(row)).then(|| of_row(row));
        append_within_limit(&mut texts, json.transpose()?.as_deref())?;
    }
    Ok(texts.finish())
}

fn checked(json: &str) -> Result<String> {
    let parsed = serde_json::from_str::<&RawValue>(json).map(|it| it.get().to_owned());
    parsed.map_err(|error| exec_datafusion_err!("'{json:.40}' is no JSON: {error}"))
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

fn field(name: &str, json: Option<&str>) -> String {
    format!("{}: {}", quoted(name), json.unwrap_or("null"))
}

fn joined(parts: &StringArray) -> String {
    parts.iter().map(|part| part.unwrap_or("null")).collect::<Vec<_>>().join(", ")
}

/// Arrow shows the fraction of a second with three, six or nine digits.
fn without_trailing_zeros(time: &str) -> String {
    let Some((seconds, rest)) = time.split_once('.') else { return time.to_owned() };
    let (fraction, offset) = rest.split_at(rest.find(['+', '-']).unwrap_or(rest.len()));
    format!("{seconds}.{}{offset}", fraction.trim_end_matches('0'))
}
