//! What the registry does with a schema, whatever its format is.

use crate::SchemaFormat;
use crate::avro::{self, AvroSchema};
use crate::json_schema::JsonSchema;
use crate::json_text::JsonText;
use crate::protobuf::ProtobufSchema;
use pyralog_model::SchemaColumn;
use std::collections::BTreeSet;

/// The most steps of one comparison. Unions make their number grow faster than the schemas.
const STEPS_MAX: usize = 2_000_000;
const OBSTACLES_MAX: usize = 10;

/// The text of a schema, and those that it refers to.
#[derive(Debug)]
pub(crate) struct SchemaSource<'a> {
    pub(crate) format: SchemaFormat,
    pub(crate) text: &'a str,
    /// Each comes after those that it uses.
    pub(crate) files: Vec<SourceFile<'a>>,
    /// For each file, and then for the schema itself, the positions of the files that it names.
    pub(crate) references: Vec<Vec<usize>>,
}

impl<'a> SchemaSource<'a> {
    /// A schema without references.
    pub(crate) fn new(format: SchemaFormat, text: &'a str) -> SchemaSource<'a> {
        SchemaSource { format, text, files: Vec::new(), references: Vec::new() }
    }
}

#[derive(Debug)]
pub(crate) struct SourceFile<'a> {
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
}

pub(crate) enum ParsedSchema {
    Avro(AvroSchema, JsonText),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

/// What a comparison has found, and the steps that it has taken.
#[derive(Default)]
pub(crate) struct Obstacles {
    found: Vec<String>,
    steps: usize,
    /// The comparison has met a limit, so its result is unknown.
    is_abandoned: bool,
}

impl<'a> SchemaSource<'a> {
    pub(crate) fn bytes(&self) -> usize {
        self.texts().iter().map(|text| text.len()).sum()
    }

    /// Each text once, with that of the schema itself last.
    pub(crate) fn texts(&self) -> Vec<&'a str> {
        let mut seen = BTreeSet::new();
        self.files
            .iter()
            .map(|file| file.text)
            .filter(|text| seen.insert(*text))
            .chain([self.text])
            .collect()
    }
}

impl ParsedSchema {
    /// Accepts all that can be read, because other registries have stored such schemas.
    pub(crate) fn parse(source: &SchemaSource<'_>) -> Result<ParsedSchema, String> {
        Ok(match source.format {
            SchemaFormat::Avro => ParsedSchema::Avro(
                AvroSchema::parse(&source.texts())?,
                JsonText::parse(source.text)?,
            ),
            SchemaFormat::Protobuf => ParsedSchema::Protobuf(ProtobufSchema::parse(source)?),
            SchemaFormat::Json => ParsedSchema::Json(JsonSchema::parse(source)?),
        })
    }

    /// Checks the rules for a new schema, and returns its text in a form that all clients read.
    pub(crate) fn text_to_store(&self, source: &SchemaSource<'_>) -> Result<String, String> {
        match self {
            ParsedSchema::Avro(schema, json) => avro::text_to_store(schema, json),
            ParsedSchema::Protobuf(schema) => Ok(schema.text_to_store(source)),
            ParsedSchema::Json(schema) => schema.text_to_store(),
        }
    }

    /// Bytes that are equal for all spellings of the schema.
    pub(crate) fn canonical_form(&self) -> Vec<u8> {
        match self {
            ParsedSchema::Avro(schema, json) => {
                avro::canonical_form(schema, &json.value).into_bytes()
            }
            ParsedSchema::Protobuf(schema) => schema.canonical_form(),
            ParsedSchema::Json(schema) => schema.canonical_form().into_bytes(),
        }
    }

    /// For Avro: a form that does not tell references from types in place.
    pub(crate) fn resolved_form(&self, source: &SchemaSource<'_>) -> Option<String> {
        let ParsedSchema::Avro(schema, _) = self else { return None };
        avro::resolved_form(schema, &source.texts())
    }

    /// Why this schema cannot read all values that `writer` allows.
    pub(crate) fn obstacles_to_reading(&self, writer: &ParsedSchema) -> Vec<String> {
        let mut obstacles = Obstacles::default();
        match (self, writer) {
            (ParsedSchema::Avro(reader, _), ParsedSchema::Avro(writer, _)) => {
                avro::compare(reader, writer, &mut obstacles)
            }
            (ParsedSchema::Protobuf(reader), ParsedSchema::Protobuf(writer)) => {
                reader.compare(writer, &mut obstacles)
            }
            (ParsedSchema::Json(reader), ParsedSchema::Json(writer)) => {
                reader.compare(writer, &mut obstacles)
            }
            _ => obstacles.add("", "the type of the schema differs"),
        }
        if obstacles.is_abandoned {
            obstacles.found.insert(
                0,
                "the schemas cannot be checked, because they are too complex".to_owned(),
            );
        }
        obstacles.found
    }

    /// A column for each field. `message` chooses among the messages of Protobuf.
    pub(crate) fn columns(&self, message: Option<&str>) -> Result<Vec<SchemaColumn>, String> {
        match self {
            ParsedSchema::Avro(schema, _) => {
                schema.columns().ok_or_else(|| "it is no Avro record".to_owned())
            }
            ParsedSchema::Protobuf(schema) => schema.layout().columns(message),
            ParsedSchema::Json(schema) => schema.columns(),
        }
    }
}

impl Obstacles {
    /// `path` names the field, and is empty for the whole value.
    pub(crate) fn add(&mut self, path: &str, cause: impl std::fmt::Display) {
        if self.found.len() < OBSTACLES_MAX {
            let place = if path.is_empty() {
                String::new()
            } else {
                format!("field {}: ", crate::schema::quoted(path))
            };
            self.found.push(format!("{place}{cause}"));
        }
    }

    /// Counts work. Returns false if the comparison must end.
    pub(crate) fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        self.is_abandoned |= self.steps > STEPS_MAX;
        !self.is_abandoned
    }

    pub(crate) fn abandon(&mut self) {
        self.is_abandoned = true;
    }

    /// Exchanges the list, so that a comparison can try an alternative without reporting it.
    pub(crate) fn replace(&mut self, found: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut self.found, found)
    }
}

/// The path of a field within another one. A message shows only its beginning.
pub(crate) fn field_path(outer: &str, name: &str) -> String {
    let path =
        if outer.is_empty() { format!("{name:.255}") } else { format!("{outer}.{name:.255}") };
    format!("{path:.255}")
}

#[cfg(test)]
mod tests;
