//! JSON Schema, from draft 4 to 2020-12. Values are JSON already, and are not validated.
//!
//! - `references`: finds the target of a `$ref`. No URL is ever fetched.
//! - `compatibility`: whether one schema accepts all values of another. `limits` compares the keywords of scalars.

mod compatibility;
mod limits;
mod references;

use crate::json_text::{JsonText, unify_numbers};
use crate::parsed::{Obstacles, SchemaSource};
use crate::schema::quoted;
use pyralog_model::{ColumnKind, SchemaColumn};
use references::{Document, SchemaNode};
use serde::Deserialize;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
/// The keywords whose value is a schema or a list of schemas, and those with a schema for each name.
#[rustfmt::skip]
const WITH_SCHEMAS: [&str; 16] = [
    "allOf", "anyOf", "oneOf", "not", "if", "then", "else", "items", "prefixItems", "additionalItems", "contains",
    "additionalProperties", "propertyNames", "unevaluatedItems", "unevaluatedProperties", "contentSchema",
];
const WITH_NAMED_SCHEMAS: [&str; 5] =
    ["properties", "patternProperties", "dependentSchemas", "definitions", "$defs"];
/// The most schemas that decide the columns.
const COLUMN_NODES_MAX: usize = 1_000;

pub(crate) struct JsonSchema {
    /// The schema itself is the last one.
    documents: Vec<Document>,
}

impl JsonSchema {
    pub(crate) fn parse(source: &SchemaSource<'_>) -> Result<JsonSchema, String> {
        Document::all(source).map(|documents| JsonSchema { documents })
    }

    fn own(&self) -> &JsonText {
        &self.documents[self.documents.len() - 1].json
    }

    fn root(&self) -> SchemaNode<'_> {
        SchemaNode::root(&self.documents, self.documents.len() - 1)
    }

    pub(crate) fn text_to_store(&self) -> Result<String, String> {
        let mut open = vec![self.root()];
        while let Some(node) = open.pop() {
            check_keywords(node)?;
            open.extend(subschemas(node.value).map(|inner| node.at(inner)));
        }
        Ok(self.own().compact.clone())
    }

    pub(crate) fn canonical_form(&self) -> String {
        let mut value = self.own().value.clone();
        unify_numbers(&mut value);
        value.sort_all_objects();
        value.to_string()
    }

    pub(crate) fn compare(&self, writer: &JsonSchema, obstacles: &mut Obstacles) {
        compatibility::compare(self.root(), writer.root(), obstacles);
    }

    pub(crate) fn columns(&self) -> Result<Vec<SchemaColumn>, String> {
        let mut properties: BTreeMap<&str, Vec<SchemaNode<'_>>> = BTreeMap::new();
        for node in parts(vec![self.root()]) {
            for (name, inner) in node.value["properties"].as_object().into_iter().flatten() {
                properties.entry(name).or_default().push(node.at(inner));
            }
        }
        let column = |(name, nodes): (&str, _)| SchemaColumn {
            name: name.to_owned(),
            kind: column_kind(&parts(nodes)),
        };
        let mut columns: Vec<_> = properties.into_iter().map(column).collect();
        let order = serde_json::from_str::<OwnProperties>(&self.own().compact)
            .map(|it| it.properties.0)
            .unwrap_or_default();
        columns.sort_by_key(|column| order.get(&column.name).copied().unwrap_or(usize::MAX));
        if columns.is_empty() { Err("it has no properties".to_owned()) } else { Ok(columns) }
    }
}

/// The schemas directly within a schema.
fn subschemas(schema: &Value) -> impl Iterator<Item = &Value> {
    schema.as_object().into_iter().flatten().flat_map(|(keyword, value)| {
        let (keyword, is_direct) = (keyword.as_str(), WITH_SCHEMAS.contains(&keyword.as_str()));
        match value {
            Value::Array(items) if is_direct => items.iter().collect(),
            Value::Object(named) if WITH_NAMED_SCHEMAS.contains(&keyword) => {
                named.values().collect()
            }
            _ => Vec::from_iter(is_direct.then_some(value)),
        }
    })
}

fn check_keywords(node: SchemaNode<'_>) -> Result<(), String> {
    let Value::Object(keywords) = node.value else {
        let found = || {
            format!(
                "a schema must be an object or a boolean, not {}",
                quoted(&node.value.to_string())
            )
        };
        return node.value.is_boolean().then_some(()).ok_or_else(found);
    };
    for (keyword, value) in keywords {
        let is_type = |it: &Value| it.as_str().is_some_and(|name| TYPES.contains(&name));
        let is_valid = match keyword.as_str() {
            "type" => is_type(value) || value.as_array().is_some_and(|all| all.iter().all(is_type)),
            "enum" | "allOf" | "anyOf" | "oneOf" | "prefixItems" => value.is_array(),
            // Draft 3 has a boolean, which generators still write.
            "required" => {
                value.is_boolean()
                    || value.as_array().is_some_and(|all| all.iter().all(Value::is_string))
            }
            "$ref" => node.target().transpose()?.is_some(),
            "pattern" => value.is_string(),
            name if WITH_NAMED_SCHEMAS.contains(&name) => value.is_object(),
            name => !limits::is_bound(name) || value.is_number(),
        };
        if !is_valid {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            return Err(format!("{} is no valid value of '{keyword}'", quoted(&text)));
        }
    }
    Ok(())
}

/// These schemas, and those that they include or offer as alternatives.
fn parts(mut nodes: Vec<SchemaNode<'_>>) -> Vec<SchemaNode<'_>> {
    let mut next = 0;
    while let Some(node) = nodes.get(next).copied().filter(|_| nodes.len() < COLUMN_NODES_MAX) {
        nodes
            .extend(["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| node.list(keyword)));
        nodes.extend(node.target().and_then(Result::ok));
        next += 1;
    }
    nodes
}

fn column_kind(parts: &[SchemaNode<'_>]) -> ColumnKind {
    let texts = |keyword: &'static str| {
        let values = parts.iter().map(move |it| &it.value[keyword]);
        values
            .flat_map(|it| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice))
            .filter_map(Value::as_str)
    };
    let types = Vec::from_iter(BTreeSet::from_iter(texts("type").filter(|it| *it != "null")));
    match (&types[..], &Vec::from_iter(BTreeSet::from_iter(texts("format")))[..]) {
        (["boolean"], _) => ColumnKind::Boolean,
        (["integer"], _) => ColumnKind::BigInt,
        (["number"] | ["integer", "number"], _) => ColumnKind::Double,
        (["string"], ["date-time"]) => ColumnKind::TimestampTz,
        (["string"], ["date"]) => ColumnKind::Date,
        _ => ColumnKind::Text,
    }
}

#[derive(Deserialize)]
struct OwnProperties {
    properties: KeyPositions,
}

/// A `Value` sorts its keys, but columns shall have the order of the text.
struct KeyPositions(BTreeMap<String, usize>);

impl<'de> Deserialize<'de> for KeyPositions {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<KeyPositions, D::Error> {
        from.deserialize_map(KeyPositions(BTreeMap::new()))
    }
}

impl<'de> Visitor<'de> for KeyPositions {
    type Value = KeyPositions;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<KeyPositions, A::Error> {
        while let Some((key, IgnoredAny)) = entries.next_entry()? {
            self.0.insert(key, self.0.len());
        }
        Ok(self)
    }
}
