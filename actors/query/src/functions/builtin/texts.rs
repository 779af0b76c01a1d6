//! Functions of text.

use super::{Builtin, NullResult, each_row};
use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::exec_err;
use datafusion::error::Result;
use std::sync::Arc;

pub(super) const ALL: &[Builtin] = &[FORMAT];

const FORMAT: Builtin = Builtin {
    name: "format",
    usage: "format takes a text, and a value for each %s",
    nulls: NullResult::OnlyForNull,
    types: |given| (!given.is_empty()).then(|| (vec![DataType::Utf8; given.len()], DataType::Utf8)),
    compute: |arguments| {
        Ok(Arc::<StringArray>::new(each_row(&arguments[..1], |row| {
            format(arguments, row).map(Some)
        })?))
    },
};

fn format(arguments: &[ArrayRef], row: usize) -> Result<String> {
    let mut texts = arguments
        .iter()
        .map(|it| if it.is_null(row) { "" } else { it.as_string::<i32>().value(row) });
    let (mut out, mut rest) = (String::new(), texts.next().unwrap_or_default());
    while let Some((before, after)) = rest.split_once('%') {
        let value = match after.get(..1) {
            Some("%") => "%",
            Some("s") if let Some(text) = texts.next() => text,
            _ => return exec_err!("format supports only %s and %%, and needs a value for each %s"),
        };
        out.extend([before, value]);
        rest = &after[1..];
    }
    Ok(out + rest)
}
