//! Reads the wanted fields of a JSON object.
//!
//! Simple documents are read by `plain` in one pass, all others by serde_json. The text of each
//! wanted field is kept as a slice of the document, and other fields are skipped without
//! allocating. The slices go to their columns only after the whole document was read: an invalid
//! document has no fields.

mod plain;

use super::field::{FieldBuilder, FieldFit};
use super::layout::{DocumentLayout, FieldName};
use crate::ReadValue;
use crate::warnings::{QueryWarnings, Tally, WarningSubject};
use arrow::array::ArrayRef;
use pyralog_model::SchemaColumn;
use pyralog_schemas::unframed;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// Decodes the columns of a log's schema that a query uses.
pub(super) struct DocumentDecoder {
    layout: DocumentLayout,
    builders: Vec<FieldBuilder>,
    /// One for each builder.
    problems: Vec<ColumnProblems>,
    /// Values that are not JSON objects.
    unreadable: Tally,
    /// Empty between documents. Kept to reuse its memory.
    raw_fields: Vec<Option<&'static str>>,
}

struct ColumnProblems {
    column: SchemaColumn,
    unfit: Tally,
    doubtful: Tally,
}

impl DocumentDecoder {
    pub(super) fn new(columns: &[&SchemaColumn]) -> DocumentDecoder {
        let problems = |column: &&SchemaColumn| ColumnProblems {
            column: SchemaColumn::clone(column),
            unfit: Tally::default(),
            doubtful: Tally::default(),
        };
        DocumentDecoder {
            problems: columns.iter().map(problems).collect(),
            unreadable: Tally::default(),
            layout: DocumentLayout::new(columns.iter().map(|column| column.name.as_str())),
            builders: columns.iter().map(|column| FieldBuilder::new(column.kind)).collect(),
            raw_fields: Vec::new(),
        }
    }

    /// Adds a row. Returns the number of fields that became NULL because they do not fit their
    /// column. A value that is not a JSON object counts once.
    pub(super) fn push(&mut self, value: Option<ReadValue<'_>>) -> u64 {
        let mut raw_fields: Vec<Option<&str>> =
            reuse_allocation(std::mem::take(&mut self.raw_fields));
        raw_fields.resize(self.builders.len(), None);
        let mut coerced = 0;
        if let Some(value) = value
            && !read_object(value.bytes, &mut self.layout, &mut raw_fields)
        {
            raw_fields.fill(None);
            self.unreadable.add_document(value);
            coerced = 1;
        }
        for (index, (builder, raw_field)) in self.builders.iter_mut().zip(&raw_fields).enumerate() {
            let json = raw_field.unwrap_or_default();
            match builder.push(*raw_field) {
                FieldFit::Fits => {}
                FieldFit::Doubtful => self.problems[index].doubtful.add_field(json),
                FieldFit::Unfit => {
                    self.problems[index].unfit.add_field(json);
                    coerced += 1;
                }
            }
        }
        self.raw_fields = reuse_allocation(raw_fields);
        coerced
    }

    pub(super) fn report(&mut self, log: &str, warnings: &QueryWarnings) {
        warnings.take(&mut self.unreadable, || WarningSubject::Records(log.to_owned()));
        for ColumnProblems { column, unfit, doubtful } in &mut self.problems {
            warnings.take(unfit, || WarningSubject::unfit(log, column));
            warnings.take(doubtful, || WarningSubject::Doubtful {
                log: log.to_owned(),
                column: column.name.clone(),
            });
        }
    }

    pub(super) fn finish(&mut self) -> Vec<ArrayRef> {
        self.builders.iter_mut().map(FieldBuilder::finish).collect()
    }
}

/// Clears the vector and keeps its allocation for slices of another text.
fn reuse_allocation<'a>(mut raw_fields: Vec<Option<&str>>) -> Vec<Option<&'a str>> {
    raw_fields.clear();
    // The vector is empty. This changes only the lifetime.
    raw_fields.into_iter().map(|_| None).collect()
}

/// Returns false if `value` is not a JSON object.
fn read_object<'de>(
    value: &'de [u8],
    layout: &mut DocumentLayout,
    raw_fields: &mut [Option<&'de str>],
) -> bool {
    // JSON is UTF-8. One check covers all slices.
    let Ok(text) = std::str::from_utf8(unframed(value)) else { return false };
    plain::read_plain_object(text, layout, raw_fields).is_some()
        || read_object_in_full(text, layout, raw_fields)
}

/// Reads any object with serde_json.
fn read_object_in_full<'de>(
    text: &'de str,
    layout: &mut DocumentLayout,
    raw_fields: &mut [Option<&'de str>],
) -> bool {
    raw_fields.fill(None);
    let mut document = serde_json::Deserializer::from_str(text);
    ObjectVisitor { layout, raw_fields }.deserialize(&mut document).is_ok()
        && document.end().is_ok()
}

/// Fills in the wanted fields of an object. If a name occurs twice, the last field counts.
struct ObjectVisitor<'a, 'de> {
    layout: &'a mut DocumentLayout,
    raw_fields: &'a mut [Option<&'de str>],
}

impl<'de> DeserializeSeed<'de> for ObjectVisitor<'_, 'de> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, document: D) -> Result<(), D::Error> {
        document.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for ObjectVisitor<'_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let mut index = 0;
        while let Some(column) = fields.next_key_seed(FieldName { layout: self.layout, index })? {
            match column {
                Some(column) => {
                    let raw_field: &'de RawValue = fields.next_value()?;
                    self.raw_fields[column] = Some(raw_field.get());
                }
                None => {
                    fields.next_value::<IgnoredAny>()?;
                }
            }
            index += 1;
        }
        Ok(())
    }
}

/// The JSON text of one field of an object, unless it is missing. `None` if the value is no object.
pub fn json_field<'de>(value: &'de [u8], name: &str) -> Option<Option<&'de str>> {
    let mut layout = DocumentLayout::new(std::iter::once(name));
    let mut raw_field = [None];
    read_object(value, &mut layout, &mut raw_field).then_some(raw_field[0])
}

#[cfg(test)]
mod tests;
