//! Of two fields with one name, columns and PostgreSQL take the last. `datafusion-functions-json` takes the first.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use pyralog_columns::json_field;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::sync::Arc;

/// If a name of the path may be repeated in a document, leaves only the last field of that name.
pub(super) fn keep_last(documents: ArrayRef, path: &[ColumnarValue]) -> ArrayRef {
    let texts = documents.as_string::<i32>();
    let may_repeat = |row| {
        path.iter()
            .filter_map(|step| name_of(step, row))
            .any(|name| occurs_twice(name, texts.value(row)))
    };
    if !(0..texts.len()).any(may_repeat) {
        return documents;
    }
    let narrowed = texts.iter().enumerate().map(|(row, text)| {
        let narrowed = text.filter(|_| may_repeat(row)).and_then(|text| narrow(text, path, row));
        narrowed.map(Cow::Owned).or(text.map(Cow::Borrowed))
    });
    Arc::new(narrowed.collect::<StringArray>())
}

fn name_of(step: &ColumnarValue, row: usize) -> Option<&str> {
    match step {
        ColumnarValue::Array(names) => Some(names.as_string_opt::<i32>()?.value(row)),
        ColumnarValue::Scalar(name) => name.try_as_str()?,
    }
}

fn occurs_twice(name: &str, document: &str) -> bool {
    let may_have_escapes =
        name.bytes().any(|byte| !(b' '..=b'~').contains(&byte) || b"\"\\/".contains(&byte));
    let is_whole = |(at, _): &(usize, &str)| document[at + name.len()..].starts_with('"');
    may_have_escapes || document.match_indices(name).filter(is_whole).nth(1).is_some()
}

/// `None` if the document lacks the first step.
fn narrow(document: &str, path: &[ColumnarValue], row: usize) -> Option<String> {
    let (step, rest) = path.split_first()?;
    let inner = |value: &str| narrow(value, rest, row).unwrap_or_else(|| value.to_owned());
    if let Some(name) = name_of(step, row) {
        let value = json_field(document.as_bytes(), name)??;
        return Some(format!("{{{}:{}}}", serde_json::json!(name), inner(value)));
    }
    let items: Vec<&RawValue> = serde_json::from_str(document).ok()?;
    let index = match step {
        ColumnarValue::Array(indexes) => indexes.as_primitive_opt::<Int64Type>()?.value(row),
        ColumnarValue::Scalar(ScalarValue::Int64(index)) => (*index)?,
        ColumnarValue::Scalar(_) => return None,
    };
    let index = if index < 0 { index + items.len() as i64 } else { index };
    let item = items.get(usize::try_from(index).ok()?)?.get();
    let start = item.as_ptr() as usize - document.as_ptr() as usize;
    Some([&document[..start], &inner(item), &document[start + item.len()..]].concat())
}
