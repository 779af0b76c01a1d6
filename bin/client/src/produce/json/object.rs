//! Finds the key and the columns of the log in a JSON object.

use crate::produce::input_warnings::InputWarnings;
use pyralog_model::{Schema, SchemaColumn};
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::ops::Range;

/// The fields to look for.
#[derive(Default)]
pub struct ObjectParser {
    /// Name of the key field.
    key: Option<String>,
    columns: Vec<SchemaColumn>,
    /// Column indexes by name, and by name in lower case.
    columns_by_name: HashMap<String, usize>,
    columns_by_lowercase_name: HashMap<String, usize>,
}

/// The relevant fields of one document.
#[derive(Default)]
pub struct ParsedObject<'de> {
    key: Option<&'de RawValue>,
    has_exact_key: bool,
    /// Column indexes and values.
    values: Vec<(usize, &'de RawValue)>,
    /// Column indexes and values of fields whose names differ from the column name only in case,
    /// with the positions of these names.
    differently_cased: Vec<(usize, &'de RawValue, Range<usize>)>,
    /// Names of fields that are neither a column nor the key.
    unknown: Vec<Cow<'de, str>>,
}

impl ObjectParser {
    /// Creates a parser. The field `key`, if given, is the record key.
    pub fn new(key: Option<String>) -> ObjectParser {
        ObjectParser { key, ..ObjectParser::default() }
    }

    /// Looks for the columns of a schema from now on.
    pub fn use_schema(&mut self, schema: &Schema) {
        self.columns.clone_from(&schema.columns);
        let names = || schema.columns.iter().map(|column| &column.name).zip(0..);
        self.columns_by_name = names().map(|(name, index)| (name.clone(), index)).collect();
        self.columns_by_lowercase_name =
            names().map(|(name, index)| (name.to_lowercase(), index)).collect();
    }

    /// Parses a document.
    ///
    /// # Errors
    /// Describes the syntax error.
    pub fn parse<'de>(&self, document: &'de [u8]) -> Result<ParsedObject<'de>, String> {
        let text = std::str::from_utf8(document).map_err(|_| {
            "not UTF-8; specify its encoding with --encoding, such as windows-1252".to_owned()
        })?;
        let mut parser = serde_json::Deserializer::from_str(text);
        let found = FieldVisitor { object: self, text }.deserialize(&mut parser);
        let found = found.and_then(|found| parser.end().map(|()| found));
        let mut found = found
            .map_err(|error| format!("not a JSON object: {}", parse_error_text(&error, text)))?;
        // A field with the exact name of a column takes precedence.
        let ParsedObject { values, differently_cased, .. } = &mut found;
        differently_cased.retain(|(index, ..)| values.iter().all(|(exact, _)| exact != index));
        Ok(found)
    }

    /// Returns the key: the contents of a string, or the text of a number or boolean. Returns
    /// `None` if the field is null or absent, or if there is no key field.
    ///
    /// # Errors
    /// Fails if the field is an object or an array.
    pub fn key(&self, found: &ParsedObject<'_>) -> Result<Option<Vec<u8>>, String> {
        let Some(key) = found.key else { return Ok(None) };
        match key.get().as_bytes() {
            b"null" => Ok(None),
            [b'{' | b'[', ..] => {
                let field = self.key.as_deref().unwrap_or_default();
                Err(format!(
                    "'{field}' is not a string, number or boolean, so it cannot be the key"
                ))
            }
            [b'"', ..] => serde_json::from_str::<String>(key.get())
                .map(|text| Some(text.into_bytes()))
                .map_err(|error| error.to_string()),
            token => Ok(Some(token.to_vec())),
        }
    }

    /// Returns the name of the key field if the document lacks it.
    pub fn missing_key(&self, found: &ParsedObject<'_>) -> Option<&str> {
        self.key.as_deref().filter(|_| found.key.is_none())
    }

    /// Adds warnings for values that do not match their column, and for unknown fields.
    pub fn check_values(&self, found: &ParsedObject<'_>, line: u64, warnings: &mut InputWarnings) {
        for name in &found.unknown {
            warnings.add_unknown_field(name);
        }
        let same_but_case =
            found.differently_cased.iter().map(|(index, value, _)| (*index, *value));
        for (index, value) in found.values.iter().copied().chain(same_but_case) {
            warnings.check_value(index, &self.columns[index], value.get(), line);
        }
    }

    /// Appends the document to `value`. Only field names with different case are replaced by the
    /// column name, since SQL could not find them otherwise.
    pub fn write(&self, document: &[u8], found: &ParsedObject<'_>, value: &mut Vec<u8>) {
        let mut written = 0;
        for (index, _, name) in &found.differently_cased {
            value.extend_from_slice(&document[written..name.start]);
            let json = serde_json::to_string(&self.columns[*index].name);
            let json = json.expect("every text has a JSON form");
            value.extend_from_slice(&json.as_bytes()[1..json.len() - 1]);
            written = name.end;
        }
        value.extend_from_slice(&document[written..]);
    }
}

/// Formats a syntax error. Its lines are counted from the first line of the document, and the
/// caller adds the position of the document.
fn parse_error_text(error: &serde_json::Error, document: &str) -> String {
    let serde_message = error.to_string();
    let serde_message = serde_message
        .rsplit_once(" at line ")
        .map_or(serde_message.as_str(), |(message, _)| message);
    let (line, column) = (error.line(), error.column());
    let rest = document.lines().nth(line.saturating_sub(1));
    let rest = rest.and_then(|line| line.get(column.saturating_sub(1)..)).unwrap_or_default();
    let mut ends = rest.match_indices([',', '}', ']', ' ']).map(|(at, _)| at);
    let found = &rest[..ends.find(|end| *end > 0).unwrap_or(rest.len())];
    let message = match serde_message {
        _ if error.is_eof() => {
            "it is not closed at the end of the line; `jq -c .` writes each object on one line"
                .into()
        }
        "expected value" | "expected ident" if !found.is_empty() => {
            format!("'{}' is not a JSON value", short(found))
        }
        serde_message => serde_message.to_owned(),
    };
    match (line, column) {
        (_, 0) => message,
        (0 | 1, column) => format!("{message} (column {column})"),
        (line, column) => format!("{message} (line {line} of the object, column {column})"),
    }
}

fn short(text: &str) -> String {
    text.chars().take(20).collect()
}

/// Deserialises one document.
struct FieldVisitor<'a, 'de> {
    object: &'a ObjectParser,
    text: &'de str,
}

impl<'de> FieldVisitor<'_, 'de> {
    /// The position of a part of the text.
    fn position(&self, part: &'de str) -> Range<usize> {
        let start = part.as_ptr() as usize - self.text.as_ptr() as usize;
        start..start + part.len()
    }
}

impl<'de> DeserializeSeed<'de> for FieldVisitor<'_, 'de> {
    type Value = ParsedObject<'de>;

    fn deserialize<D: serde::Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for FieldVisitor<'_, 'de> {
    type Value = ParsedObject<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let ObjectParser { key, columns, columns_by_name, columns_by_lowercase_name } = self.object;
        let mut found = ParsedObject::default();
        while let Some(quoted) = fields.next_key::<&RawValue>()?.map(RawValue::get) {
            let written = &quoted[1..quoted.len() - 1];
            let name = match written.contains('\\') {
                true => Cow::Owned(serde_json::from_str(quoted).map_err(A::Error::custom)?),
                false => Cow::Borrowed(written),
            };
            // Most documents of a log have their fields in the order of the schema. Try the next
            // column first.
            let expected_index = found.values.last().map_or(0, |(index, _)| index + 1);
            let index = match columns.get(expected_index) {
                Some(column) if column.name == name => Some(expected_index),
                _ => columns_by_name.get(&*name).copied(),
            };
            let is_key = key.as_ref().is_some_and(|key| *key == name);
            let may_be_key = !found.has_exact_key
                && key.as_ref().is_some_and(|key| key.eq_ignore_ascii_case(&name));
            let same_but_case = match index {
                None if !columns_by_lowercase_name.is_empty() => {
                    columns_by_lowercase_name.get(&name.to_lowercase()).copied()
                }
                _ => None,
            };
            if index.or(same_but_case).is_none() && !is_key && !may_be_key {
                fields.next_value::<IgnoredAny>()?;
                if !columns.is_empty() {
                    found.unknown.push(name);
                }
                continue;
            }
            let value: &'de RawValue = fields.next_value()?;
            // The last field with a name counts, as in SQL.
            if is_key || may_be_key {
                found.key = Some(value);
                found.has_exact_key = is_key;
            }
            if let Some(index) = index {
                found.values.push((index, value));
            } else if let Some(index) = same_but_case
                && found.differently_cased.iter().all(|(other, ..)| *other != index)
            {
                found.differently_cased.push((index, value, self.position(written)));
            }
        }
        Ok(found)
    }
}
