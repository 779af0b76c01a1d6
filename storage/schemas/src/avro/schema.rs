//! Parses Avro schemas. Types refer to each other by index, because a record may contain itself.

use crate::json_text::JsonText;
use pyralog_model::{ColumnKind, SchemaColumn};
use serde_json::Value;
use std::collections::BTreeMap;

/// The most digits of a `DECIMAL` column.
const PRECISION_MAX: u8 = 38;
/// Limits the memory of names, each of which repeats its namespace.
const NAME_BYTES_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct AvroSchema {
    pub(crate) types: Vec<AvroType>,
    pub(crate) root: usize,
    pub(crate) names: BTreeMap<String, usize>,
    /// The records, enums and fixed types.
    pub(crate) named: BTreeMap<usize, NamedType>,
}

#[derive(Debug)]
pub(crate) struct NamedType {
    pub(crate) name: String,
    pub(crate) aliases: Vec<String>,
    /// The bytes of a `fixed`.
    pub(crate) size: Option<usize>,
    /// An enum reads unknown symbols as its default.
    pub(crate) has_default: bool,
}

#[derive(Debug)]
pub(crate) enum AvroType {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    String,
    /// Only a `fixed` has a size.
    Bytes {
        size: Option<usize>,
    },
    Decimal {
        size: Option<usize>,
        precision: u8,
        scale: u8,
    },
    /// A decimal that has its scale in each value.
    BigDecimal,
    Uuid,
    Duration,
    Date,
    Time {
        ticks_per_second: i64,
    },
    Timestamp {
        ticks_per_second: i64,
        is_local: bool,
    },
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(AvroRecord),
}

#[derive(Debug)]
pub(crate) struct AvroRecord {
    pub(crate) name: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) fields: Vec<AvroField>,
    /// The names and the JSON of the fields that only a later schema has.
    pub(crate) defaults: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(crate) struct AvroField {
    pub(crate) name: String,
    pub(crate) kind: usize,
    pub(crate) aliases: Vec<String>,
    pub(crate) default: Option<Value>,
    /// Its names in other versions of the schema.
    pub(crate) other_names: Vec<String>,
}

impl AvroSchema {
    /// Parses a schema with its references. `texts` has the referenced schemas first and the main schema last.
    /// A schema may use the named types of earlier schemas in `texts`.
    pub(crate) fn parse(texts: &[&str]) -> Result<AvroSchema, String> {
        let mut schema = AvroSchema::default();
        for text in texts {
            // serde_json limits the depth, and so the recursion of `parse_type`.
            schema.root = schema.parse_type(&JsonText::parse(text)?.value, "")?;
        }
        Ok(schema)
    }

    fn parse_type(&mut self, json: &Value, namespace: &str) -> Result<usize, String> {
        let name = match (json, &json["type"]) {
            (Value::String(name), _) | (_, Value::String(name)) => name,
            (Value::Array(branches), _) => {
                let branches = branches.iter().map(|branch| self.parse_type(branch, namespace));
                let union = AvroType::Union(branches.collect::<Result<_, _>>()?);
                return Ok(self.push(union));
            }
            (_, inner @ (Value::Object(_) | Value::Array(_))) => {
                return self.parse_type(inner, namespace);
            }
            _ => return Err("a type is missing".to_owned()),
        };
        let parsed = match name.as_str() {
            "null" => AvroType::Null,
            "boolean" => AvroType::Boolean,
            "int" => time_type(json).unwrap_or(AvroType::Int),
            "long" => time_type(json).unwrap_or(AvroType::Long),
            "float" => AvroType::Float,
            "double" => AvroType::Double,
            "string" => AvroType::String,
            "bytes" => bytes_type(json, None),
            "array" if json.is_object() => {
                AvroType::Array(self.parse_type(&json["items"], namespace)?)
            }
            "map" if json.is_object() => {
                AvroType::Map(self.parse_type(&json["values"], namespace)?)
            }
            "record" | "error" | "enum" | "fixed" if json.is_object() => {
                return self.parse_named(json, name, namespace);
            }
            _ => {
                let known = self.names.get(&full_name(name, namespace)).or(self.names.get(name));
                return known
                    .copied()
                    .ok_or_else(|| format!("the type '{name:.100}' is not defined"));
            }
        };
        Ok(self.push(parsed))
    }

    fn parse_named(&mut self, json: &Value, kind: &str, namespace: &str) -> Result<usize, String> {
        let name =
            full_name(&text(&json["name"])?, json["namespace"].as_str().unwrap_or(namespace));
        if name.len() > NAME_BYTES_MAX {
            return Err(format!("a name has more than {NAME_BYTES_MAX} bytes"));
        }
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        let list = |key: &str| json[key].as_array().ok_or_else(|| format!("{name:?} has no {key}"));
        // The name is known before the fields are parsed, because they may use it.
        let index = self.push(AvroType::Null);
        self.names.insert(name.clone(), index);
        let size =
            json["size"].as_u64().and_then(|size| size.try_into().ok()).filter(|_| kind == "fixed");
        let has_default = json["default"].is_string();
        self.named.insert(
            index,
            NamedType { name: name.clone(), aliases: aliases(json), size, has_default },
        );
        self.types[index] = match kind {
            "enum" => AvroType::Enum(list("symbols")?.iter().map(text).collect::<Result<_, _>>()?),
            "fixed" => bytes_type(json, Some(size.ok_or_else(|| format!("{name:?} has no size"))?)),
            _ => {
                let field = |field: &Value| {
                    Ok(AvroField {
                        name: text(&field["name"])?,
                        kind: self.parse_type(&field["type"], namespace)?,
                        aliases: aliases(field),
                        default: field.get("default").cloned(),
                        other_names: Vec::new(),
                    })
                };
                let fields = list("fields")?.iter().map(field).collect::<Result<_, String>>()?;
                AvroType::Record(AvroRecord {
                    name,
                    aliases: aliases(json),
                    fields,
                    defaults: BTreeMap::new(),
                })
            }
        };
        Ok(index)
    }

    fn push(&mut self, parsed: AvroType) -> usize {
        self.types.push(parsed);
        self.types.len() - 1
    }

    /// A column for each field. `None` unless the root is a record.
    pub(crate) fn columns(&self) -> Option<Vec<SchemaColumn>> {
        let AvroType::Record(record) = self.without_null(self.root) else { return None };
        let column = |AvroField { name, kind, .. }: &AvroField| SchemaColumn {
            name: name.clone(),
            kind: match *self.without_null(*kind) {
                AvroType::Boolean => ColumnKind::Boolean,
                AvroType::Int => ColumnKind::Integer,
                AvroType::Long => ColumnKind::BigInt,
                AvroType::Float => ColumnKind::Real,
                AvroType::Double => ColumnKind::Double,
                AvroType::Date => ColumnKind::Date,
                AvroType::Timestamp { is_local: true, .. } => ColumnKind::Timestamp,
                AvroType::Timestamp { is_local: false, .. } => ColumnKind::TimestampTz,
                AvroType::Decimal { precision: precision @ ..=PRECISION_MAX, scale, .. } => {
                    ColumnKind::Decimal { precision, scale }
                }
                _ => ColumnKind::Text,
            },
        };
        Some(record.fields.iter().map(column).collect())
    }

    /// The other branch of a union with `null`. Any other type stays as it is.
    fn without_null(&self, index: usize) -> &AvroType {
        let whole = &self.types[index];
        let AvroType::Union(branches) = whole else { return whole };
        let branches = branches.iter().map(|branch| &self.types[*branch]);
        let mut others = branches.filter(|branch| !matches!(branch, AvroType::Null));
        others.next().filter(|_| others.next().is_none()).unwrap_or(whole)
    }
}

fn text(json: &Value) -> Result<String, String> {
    json.as_str().map(str::to_owned).ok_or_else(|| "a name is missing".to_owned())
}

fn aliases(json: &Value) -> Vec<String> {
    json["aliases"].as_array().into_iter().flatten().flat_map(text).collect()
}

pub(crate) fn full_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

pub(crate) fn unqualified(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, last)| last)
}

fn time_type(json: &Value) -> Option<AvroType> {
    let logical = json["logicalType"].as_str()?;
    if logical == "date" {
        return Some(AvroType::Date);
    }
    let (kind, unit) = logical.rsplit_once('-')?;
    let ticks_per_second = match unit {
        "millis" => 1_000,
        "micros" => 1_000_000,
        "nanos" => 1_000_000_000,
        _ => return None,
    };
    match kind {
        "time" => Some(AvroType::Time { ticks_per_second }),
        "timestamp" => Some(AvroType::Timestamp { ticks_per_second, is_local: false }),
        "local-timestamp" => Some(AvroType::Timestamp { ticks_per_second, is_local: true }),
        _ => None,
    }
}

/// Avro's specification says to ignore a logical type that is invalid.
fn bytes_type(json: &Value, size: Option<usize>) -> AvroType {
    let precision = json["precision"].as_u64().unwrap_or(0).try_into().unwrap_or(u8::MAX);
    match u8::try_from(json["scale"].as_i64().unwrap_or(0)) {
        Ok(scale) if json["logicalType"] == "decimal" && precision >= scale.max(1) => {
            AvroType::Decimal { size, precision, scale }
        }
        _ => match (json["logicalType"].as_str(), size) {
            (Some("big-decimal"), None) => AvroType::BigDecimal,
            (Some("uuid"), Some(16)) => AvroType::Uuid,
            (Some("duration"), Some(12)) => AvroType::Duration,
            _ => AvroType::Bytes { size },
        },
    }
}
