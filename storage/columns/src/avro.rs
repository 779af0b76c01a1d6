//! Avro values with Confluent's framing: a zero byte, the id of a schema in four bytes, and the data.
//!
//! Such a value is converted to JSON, so Avro and JSON have the same rules for columns.
//!
//! - `content`: the schemas that a schema registry has stored in the log `_schemas`. `registry` shares them.
//! - `schema`: parses a schema. `resolution` adds what a later one says about its fields.
//! - `datum`: converts the data of one value.

mod content;
mod datum;
pub(crate) mod encoding;
mod registry;
mod resolution;
mod schema;
#[cfg(test)]
mod tests;

pub use registry::{SchemaRegistry, UsedSchemas};

use crate::decode::{probable_format, unframed};
use pyralog_model::ApiError;
use registry::SchemaLookup;
use schema::AvroSchema;

/// Finds the JSON of values, whatever their format is.
#[derive(Debug, Default)]
pub struct ValueReader {
    registry: SchemaRegistry,
    /// The answer of the registry for the id of the previous value.
    last: Option<(i32, Result<SchemaLookup, ApiError>)>,
    json: Vec<u8>,
}

/// A record's value after Avro decoding.
#[derive(Debug, Clone, Copy)]
pub struct ReadValue<'a> {
    /// The JSON of a valid Avro value. Any other value is unchanged.
    pub bytes: &'a [u8],
    /// What is wrong with the schema that the value names.
    problem: Option<&'a str>,
}

impl ValueReader {
    /// A reader that takes schemas from this registry.
    pub fn new(registry: SchemaRegistry) -> ValueReader {
        ValueReader { registry, ..ValueReader::default() }
    }

    /// Converts a valid Avro value to JSON.
    ///
    /// # Errors
    /// The value has Confluent's framing and is no JSON, and the log `_schemas` is not available.
    pub fn read<'a>(&'a mut self, value: &'a [u8]) -> Result<ReadValue<'a>, ApiError> {
        let unchanged = |problem| Ok(ReadValue { bytes: value, problem });
        let [0, a, b, c, d, data @ ..] = value else { return unchanged(None) };
        let id = i32::from_be_bytes([*a, *b, *c, *d]);
        if id <= 0 {
            return unchanged(None);
        }
        self.last.take_if(|(last, _)| *last != id);
        // A short Avro value can look like a JSON number.
        let is_json = || as_json(data).is_some_and(|it| it.trim_start().starts_with(['{', '[']));
        let problem = match &self.last.get_or_insert_with(|| (id, self.registry.find(id))).1 {
            Ok(Ok(found)) if found.schemas.is_empty() => return unchanged(None),
            Ok(Ok(found)) => match convert(&found.schemas, data, &mut self.json) {
                Ok(()) => return Ok(ReadValue { bytes: &self.json, problem: None }),
                Err(problem) => problem,
            },
            Ok(Err(problem)) => problem.as_str(),
            Err(_) if is_json() => return unchanged(None),
            Err(error) => return Err(error.clone()),
        };
        unchanged((!is_json()).then_some(problem))
    }
}

impl<'a> ReadValue<'a> {
    /// The value as valid JSON, or `None`.
    pub fn json(self) -> Option<&'a str> {
        as_json(unframed(self.bytes)).filter(|_| self.problem.is_none())
    }

    /// Describes a value that is not a JSON object.
    pub(crate) fn describe(self) -> String {
        let problem = self.problem.map(|problem| format!(", and that schema {problem}"));
        probable_format(self.bytes) + &problem.unwrap_or_default()
    }
}

impl<'a> From<&'a [u8]> for ReadValue<'a> {
    fn from(bytes: &'a [u8]) -> ReadValue<'a> {
        ReadValue { bytes, problem: None }
    }
}

/// All schemas that fit the data must give the same JSON.
fn convert(schemas: &[AvroSchema], data: &[u8], json: &mut Vec<u8>) -> Result<(), &'static str> {
    let fits = |it: &AvroSchema, json: &mut _| datum::to_json(it, it.root, data, json).is_some();
    let (mut schemas, mut other) = (schemas.iter(), Vec::new());
    if !schemas.any(|schema| fits(schema, json)) {
        Err("does not fit it")
    } else if schemas.any(|schema| fits(schema, &mut other) && other != *json) {
        Err("has several definitions in the log _schemas")
    } else {
        Ok(())
    }
}

fn as_json(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok().then_some(text)
}
