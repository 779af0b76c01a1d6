//! Finds the column of each field in a document.
//!
//! Documents of one log usually have the same fields in the same order. So the field at the same
//! index of the last document is tried first, which costs one comparison. Other fields are looked
//! up by hash.

use serde::de::{DeserializeSeed, Deserializer, Error, Visitor};
use std::collections::HashMap;
use std::fmt;

/// Fields that are remembered. Fields after them are always looked up.
const EXPECTED_FIELDS_MAX: usize = 2_000;

/// The field that the last document had at some index.
#[derive(Debug, Default)]
struct ExpectedField {
    name: String,
    /// The start of the field in JSON without blanks, `"name":`. Empty if the name needs escapes.
    head: String,
    column: Option<usize>,
}

/// The wanted fields, and the field order of the last document.
#[derive(Debug)]
pub(super) struct DocumentLayout {
    columns: HashMap<String, usize>,
    expected_fields: Vec<ExpectedField>,
}

impl DocumentLayout {
    /// `names` are the names of the columns, in order.
    pub(super) fn new<'a>(names: impl Iterator<Item = &'a str>) -> DocumentLayout {
        let columns = names.enumerate().map(|(column, name)| (name.to_owned(), column)).collect();
        DocumentLayout { columns, expected_fields: Vec::new() }
    }

    /// How the field at `index` probably begins, and its column.
    pub(super) fn expected_field(&self, index: usize) -> Option<(&[u8], Option<usize>)> {
        let expected_field = self
            .expected_fields
            .get(index)
            .filter(|expected_field| !expected_field.head.is_empty())?;
        Some((expected_field.head.as_bytes(), expected_field.column))
    }

    /// The column of the field `name`, which is at `index` in its document.
    pub(super) fn column(&mut self, index: usize, name: &str) -> Option<usize> {
        if let Some(expected_field) = self.expected_fields.get(index)
            && expected_field.name == name
        {
            return expected_field.column;
        }
        let column = self.columns.get(name).copied();
        if index == self.expected_fields.len() && index < EXPECTED_FIELDS_MAX {
            self.expected_fields.push(ExpectedField::default());
        }
        if let Some(expected_field) = self.expected_fields.get_mut(index) {
            expected_field.name.clear();
            expected_field.name.push_str(name);
            expected_field.head.clear();
            if !name.contains(|c| matches!(c, '"' | '\\' | '\0'..' ')) {
                expected_field.head.extend(["\"", name, "\":"]);
            }
            expected_field.column = column;
        }
        column
    }
}

/// Deserializes a field's name as the index of its column.
pub(super) struct FieldName<'a> {
    pub(super) layout: &'a mut DocumentLayout,
    pub(super) index: usize,
}

impl<'de> DeserializeSeed<'de> for FieldName<'_> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Option<usize>, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName<'_> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Option<usize>, E> {
        Ok(self.layout.column(self.index, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unexpected_field_is_looked_up_and_remembered() {
        let mut layout = DocumentLayout::new(["a", "b"].into_iter());
        for _ in 0..2 {
            assert_eq!(layout.column(0, "b"), Some(1));
            assert_eq!(layout.column(1, "x"), None);
            assert_eq!(layout.column(2, "a"), Some(0));
        }
        assert_eq!(layout.column(0, "x"), None);
        assert_eq!(layout.column(1, "b"), Some(1));
        // Only fields beyond the limit may leave a gap.
        assert_eq!(layout.column(EXPECTED_FIELDS_MAX + 7, "a"), Some(0));
        assert_eq!(layout.expected_fields.len(), 3);
    }
}
