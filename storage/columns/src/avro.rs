//! Avro values with Confluent's framing: a zero byte, the id of a schema in four bytes, and the data.
//!
//! Such a value is converted to JSON, so Avro and JSON have the same rules for columns.
//!
//! - `registry`: the schemas that a schema registry has stored in the log `_schemas`.
//! - `schema`: parses a schema.
//! - `datum`: converts the data of one value.

mod datum;
mod registry;
mod schema;
#[cfg(test)]
mod tests;

pub use registry::SchemaRegistry;

use crate::decode::unframed;
use pyralog_model::ApiError;
use schema::AvroSchema;
use std::sync::Arc;

/// Finds the JSON of values, whatever their format is.
#[derive(Debug, Default)]
pub struct ValueReader {
    registry: SchemaRegistry,
    /// The answer of the registry for the id of the previous value.
    last: Option<(i32, SchemaLookup)>,
    json: Vec<u8>,
}

/// `None` if the id does not belong to an Avro schema.
type SchemaLookup = Result<Option<Arc<AvroSchema>>, ApiError>;

impl ValueReader {
    /// A reader that takes schemas from this registry.
    pub fn new(registry: SchemaRegistry) -> ValueReader {
        ValueReader { registry, ..ValueReader::default() }
    }

    /// Converts a valid Avro value to JSON. Returns any other value as it is.
    ///
    /// # Errors
    /// The value has Confluent's framing and is no JSON, and the registry cannot give its schema.
    pub fn convert<'a>(&'a mut self, value: &'a [u8]) -> Result<&'a [u8], ApiError> {
        let [0, a, b, c, d, data @ ..] = value else { return Ok(value) };
        let id = i32::from_be_bytes([*a, *b, *c, *d]);
        if id <= 0 {
            return Ok(value);
        }
        self.last.take_if(|(last, _)| *last != id);
        match &self.last.get_or_insert_with(|| (id, self.registry.find(id))).1 {
            Ok(Some(schema)) => match datum::to_json(schema, data, &mut self.json) {
                Some(()) => Ok(&self.json),
                None => Ok(value),
            },
            // A short Avro value can look like a JSON number.
            Err(error)
                if !as_json(data).is_some_and(|json| json.trim_start().starts_with(['{', '['])) =>
            {
                Err(error.clone())
            }
            _ => Ok(value),
        }
    }

    /// The value as valid JSON, or `None`.
    ///
    /// # Errors
    /// As `convert`.
    pub fn json<'a>(&'a mut self, value: &'a [u8]) -> Result<Option<&'a str>, ApiError> {
        Ok(as_json(unframed(self.convert(value)?)))
    }
}

fn as_json(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok().then_some(text)
}
