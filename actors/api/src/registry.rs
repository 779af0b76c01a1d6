//! The documents of the schema registry under `/registry`. Their fields are those of Confluent's API.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A schema, in a request or a response. Each has only some of the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaDocument {
    /// Its subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Its version in the subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// Its id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    /// Its name in the headers of records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// `PROTOBUF` or `JSON`. The default is `AVRO`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    /// The versions that it uses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<ReferenceDocument>>,
    /// Tags and properties, which the registry only stores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    /// Rules for serializers. A request must have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    /// Its text.
    pub schema: String,
    /// It is deleted, but not permanently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

/// A version that a schema uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReferenceDocument {
    /// The name of an Avro type, the path of an import, or the URL of a `$ref`.
    pub name: String,
    /// The subject.
    pub subject: String,
    /// The version, or -1 for the latest one.
    pub version: i32,
}

/// The result of a check of compatibility.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompatibilityDocument {
    /// The subject would accept the schema.
    pub is_compatible: bool,
    /// The reasons, if the request has `verbose=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<String>>,
}

/// An error of the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryErrorDocument {
    /// The status of HTTP, or that and two more digits.
    pub error_code: u32,
    /// The cause.
    pub message: String,
}
