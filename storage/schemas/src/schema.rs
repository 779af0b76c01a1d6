//! The terms of the registry's API.

use crate::{RegistryCode, RegistryError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The language of a schema.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaFormat {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, as text or as a descriptor in Base64.
    Protobuf,
    /// JSON Schema.
    Json,
}

/// A schema as a client gives it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaText {
    /// Its language.
    pub format: SchemaFormat,
    /// Its text.
    pub text: String,
    /// The other schemas that it uses.
    pub references: Vec<SchemaReference>,
    /// A JSON object that the registry only stores.
    pub metadata: Option<String>,
}

/// Names a version that a schema uses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaReference {
    /// The name of an Avro type, the path of an import, or the URL of a `$ref`.
    #[serde(default)]
    pub name: String,
    /// The subject.
    pub subject: String,
    /// In a request, -1 is the latest one.
    pub version: i32,
}

/// Which versions must be able to read each other's values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CompatibilityLevel {
    /// Nothing is checked.
    None,
    /// A new version reads the values of the latest one.
    #[default]
    Backward,
    /// It reads those of all versions.
    BackwardTransitive,
    /// The latest version reads the values of a new one.
    Forward,
    /// All versions do.
    ForwardTransitive,
    /// `Backward` and `Forward`.
    Full,
    /// `BackwardTransitive` and `ForwardTransitive`.
    FullTransitive,
}

/// Which changes a subject accepts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum RegistryMode {
    /// All, with ids that the registry chooses.
    #[default]
    ReadWrite,
    /// None.
    ReadOnly,
    /// None, whatever the modes of the subjects say.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Versions with given ids, without checks of compatibility.
    Import,
}

impl CompatibilityLevel {
    pub(crate) fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    pub(crate) fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    pub(crate) fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

macro_rules! named_as_in_json {
    ($type:ty, $code:ident, $expected:literal) => {
        impl FromStr for $type {
            type Err = RegistryError;

            fn from_str(name: &str) -> Result<$type, RegistryError> {
                parse_name(name, RegistryCode::$code, $expected)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.serialize(f)
            }
        }
    };
}

named_as_in_json!(SchemaFormat, RequestInvalid, "type of schema; use AVRO, PROTOBUF or JSON");
named_as_in_json!(
    RegistryMode,
    ModeInvalid,
    "mode; use READWRITE, READONLY, READONLY_OVERRIDE or IMPORT"
);
named_as_in_json!(
    CompatibilityLevel,
    LevelInvalid,
    "level of compatibility; use NONE, BACKWARD, FORWARD or FULL, the last three also with _TRANSITIVE"
);

fn parse_name<T: DeserializeOwned>(
    name: &str,
    code: RegistryCode,
    expected: &str,
) -> Result<T, RegistryError> {
    let parsed = serde_json::from_value(name.to_ascii_uppercase().into());
    parsed.map_err(|_| code.error(format!("{} is no {expected}", quoted(name))))
}

/// A user's text for a message: short, and without control characters.
pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text[..text.floor_char_boundary(255)].escape_debug())
}
