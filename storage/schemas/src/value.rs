//! Converts Avro and Protobuf values to JSON, so that all formats have the same rules for columns.

#[cfg(test)]
mod tests;

use crate::framing::{Framing, probable_format};
use crate::protobuf::ProtobufScratch;
use crate::registry::SchemaLookup;
use crate::writers::WriterSchema;
use crate::{SchemaPointer, SchemaRegistry, avro, protobuf, unframed};
use pyralog_model::{ApiError, RecordHeader};

/// Finds the JSON of values, whatever their format is.
#[derive(Debug, Default)]
pub struct ValueReader {
    registry: SchemaRegistry,
    /// The answer of the registry for the previous value.
    last: Option<(SchemaPointer, Result<SchemaLookup, ApiError>)>,
    scratch: ProtobufScratch,
    json: Vec<u8>,
}

/// A record's value after its conversion.
#[derive(Debug, Clone, Copy)]
pub struct ReadValue<'a> {
    /// The JSON of a valid Avro or Protobuf value. Any other value is unchanged.
    pub bytes: &'a [u8],
    /// The schema that the value names, and what is wrong with it.
    problem: Option<(SchemaPointer, &'a str)>,
}

/// Where the data of a value is, and which message it has.
#[derive(Clone, Copy)]
enum ValueData<'a> {
    Framed(Framing<'a>),
    /// The settings of the log name its schema, and perhaps the message.
    Bare(&'a [u8], Option<&'a str>),
}

impl ValueReader {
    /// A reader that takes schemas from this registry.
    pub fn new(registry: SchemaRegistry) -> ValueReader {
        ValueReader { registry, ..ValueReader::default() }
    }

    /// Converts a valid Avro or Protobuf value to JSON. Its record may name the schema in a header.
    ///
    /// # Errors
    /// The value names a schema and is no JSON, and the log `_schemas` is not available, or the
    /// registry is limited to other subjects.
    pub fn read<'a>(
        &'a mut self,
        value: &'a [u8],
        headers: &[RecordHeader],
    ) -> Result<ReadValue<'a>, ApiError> {
        let ValueReader { registry, last, scratch, json } = self;
        let (in_headers, in_value) =
            (Framing::in_headers(value, headers), Framing::in_value(value));
        let (pointer, data) = match (in_headers, registry.schema_of_log(), in_value) {
            (None, Some((id, message)), _) if in_value.is_none() || !registry.is_protobuf(id) => {
                (SchemaPointer::Id(id), ValueData::Bare(value, message))
            }
            (Some(framing), ..) | (_, _, Some(framing)) => {
                (framing.pointer, ValueData::Framed(framing))
            }
            _ => return Ok(value.into()),
        };
        last.take_if(|(last, _)| *last != pointer);
        // A short Avro value can look like a JSON number.
        let is_json =
            || as_json(data.bytes()).is_some_and(|it| it.trim_start().starts_with(['{', '[']));
        let problem = match &last.get_or_insert_with(|| (pointer, registry.find(pointer))).1 {
            Ok(Ok(found)) if found.schemas.is_empty() => return Ok(value.into()),
            Ok(Ok(found)) => match convert(&found.schemas, data, scratch, json) {
                Ok(()) => return Ok(ReadValue { bytes: json, problem: None }),
                Err(problem) => problem,
            },
            Ok(Err(problem)) => problem.as_str(),
            Err(_) if is_json() => return Ok(value.into()),
            Err(error) => return Err(error.clone()),
        };
        Ok(ReadValue { bytes: value, problem: (!is_json()).then_some((pointer, problem)) })
    }
}

impl<'a> ReadValue<'a> {
    /// The value as valid JSON, or `None`.
    pub fn json(self) -> Option<&'a str> {
        as_json(unframed(self.bytes)).filter(|_| self.problem.is_none())
    }

    /// True if the value names a schema with which it cannot be read.
    pub fn has_problem(self) -> bool {
        self.problem.is_some()
    }

    /// Describes a value that is not a JSON object.
    pub fn describe(self) -> String {
        let problem = self.problem.map(|(pointer, problem)| match Framing::in_value(self.bytes) {
            Some(framing) if framing.pointer == pointer => format!(", and that schema {problem}"),
            _ => format!(", and its schema {pointer} {problem}"),
        });
        probable_format(self.bytes) + &problem.unwrap_or_default()
    }
}

impl<'a> From<&'a [u8]> for ReadValue<'a> {
    fn from(bytes: &'a [u8]) -> ReadValue<'a> {
        ReadValue { bytes, problem: None }
    }
}

impl<'a> ValueData<'a> {
    fn bytes(self) -> &'a [u8] {
        match self {
            ValueData::Framed(Framing { data, .. }) | ValueData::Bare(data, _) => data,
        }
    }
}

/// All schemas that fit the data must give the same JSON.
fn convert(
    schemas: &[WriterSchema],
    data: ValueData<'_>,
    scratch: &mut ProtobufScratch,
    json: &mut Vec<u8>,
) -> Result<(), &'static str> {
    let mut fits = |schema: &WriterSchema, json: &mut _| match (schema, data) {
        (WriterSchema::Avro(schema), _) => avro::to_json(schema, schema.root, data.bytes(), json),
        (WriterSchema::Protobuf(layout), ValueData::Framed(framing)) => {
            let named = framing
                .message_indexes()
                .and_then(|(indexes, data)| Some((layout.message_at(indexes)?, data)));
            // The serializer of KafkaJS writes no indexes. No field begins as a list of up to three indexes does.
            let (message, data) =
                named.or_else(|| Some((layout.message_named(None)?, framing.data)))?;
            protobuf::to_json(layout, message, data, scratch, json)
        }
        (WriterSchema::Protobuf(layout), ValueData::Bare(data, message)) => {
            protobuf::to_json(layout, layout.message_named(message)?, data, scratch, json)
        }
    };
    let is_protobuf = matches!(schemas, [WriterSchema::Protobuf(_)]);
    let (mut schemas, mut other) = (schemas.iter(), Vec::new());
    if !schemas.any(|schema| fits(schema, json).is_some()) {
        Err(if is_protobuf { "is Protobuf, and does not fit it" } else { "does not fit it" })
    } else if schemas.any(|schema| fits(schema, &mut other).is_some() && other != *json) {
        Err("has several definitions in the log _schemas")
    } else {
        Ok(())
    }
}

fn as_json(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok().then_some(text)
}
