//! The rules of Avro's specification that a reader of values does not need, and the form in which schemas are compared.

use super::schema::{AvroSchema, AvroType, full_name, unqualified};
use crate::json_text::{JsonText, unify_numbers};
use crate::schema::quoted;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

const RESERVED: [&str; 9] =
    ["name", "namespace", "aliases", "doc", "fields", "symbols", "size", "items", "values"];

/// Checks a new schema. Defaults are not checked, because the usual libraries accept any.
pub(crate) fn text_to_store(schema: &AvroSchema, json: &JsonText) -> Result<String, String> {
    check_definitions(&json.value, "", &mut BTreeSet::new())?;
    for kind in &schema.types {
        if let AvroType::Union(branches) = kind {
            if branches.iter().any(|branch| matches!(schema.types[*branch], AvroType::Union(_))) {
                return Err("a union contains a union".to_owned());
            }
            check_unique(
                "type of a union",
                branches.iter().map(|branch| schema.type_name(*branch)),
            )?;
        }
    }
    // Clients compare the short form.
    Ok(match json.value.as_object().filter(|it| it.len() == 1).and_then(|it| it.get("type")) {
        Some(name @ Value::String(_)) => name.to_string(),
        _ => json.compact.clone(),
    })
}

/// A schema may repeat a type of its references, as the serializer of Java does.
fn check_definitions(
    json: &Value,
    namespace: &str,
    defined: &mut BTreeSet<String>,
) -> Result<(), String> {
    if let Value::Array(branches) = json {
        return branches
            .iter()
            .try_for_each(|branch| check_definitions(branch, namespace, defined));
    }
    let Some(name) = defined_name(json, namespace) else {
        let inner = ["items", "values", "type"].into_iter().filter_map(|key| json.get(key));
        return inner
            .into_iter()
            .try_for_each(|inner| check_definitions(inner, namespace, defined));
    };
    check_name(unqualified(&name))?;
    if PRIMITIVES.contains(&name.as_str()) || !defined.insert(name.clone()) {
        return Err(format!("the type {} is defined twice", quoted(&name)));
    }
    let list = |key: &str| json[key].as_array().into_iter().flatten();
    let members =
        list("symbols").chain(list("fields").map(|field| &field["name"])).filter_map(Value::as_str);
    members.clone().try_for_each(check_name)?;
    check_unique("name", members)?;
    if json["type"] == "enum"
        && json.get("default").is_some_and(|it| !list("symbols").any(|symbol| symbol == it))
    {
        return Err(format!("the default of the enum {} is none of its symbols", quoted(&name)));
    }
    list("fields")
        .try_for_each(|field| check_definitions(&field["type"], namespace_of(&name), defined))
}

/// Java accepts the letters of all scripts. Namespaces are not checked, because many have hyphens.
fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || it == '_');
    is_valid.then_some(()).ok_or_else(|| {
        format!("{} is no name; use letters, digits and '_', but no digit first", quoted(name))
    })
}

fn check_unique<'a>(what: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    names
        .find(|name| !seen.insert(*name))
        .map_or(Ok(()), |name| Err(format!("the {what} {} is repeated", quoted(name))))
}

fn defined_name(json: &Value, namespace: &str) -> Option<String> {
    matches!(json["type"].as_str()?, "record" | "error" | "enum" | "fixed").then(|| {
        Some(full_name(json["name"].as_str()?, json["namespace"].as_str().unwrap_or(namespace)))
    })?
}

fn namespace_of(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

/// Unlike Avro's own canonical form, this keeps defaults, logical types and all other attributes.
pub(crate) fn canonical_form(schema: &AvroSchema, json: &Value) -> String {
    let mut json = json.clone();
    qualify(schema, &mut json, "");
    unify_numbers(&mut json);
    json.sort_all_objects();
    json.to_string()
}

/// Like `canonical_form`, but equal whether a type comes from a reference or is written in place. The last text is the schema.
pub(crate) fn resolved_form(schema: &AvroSchema, texts: &[&str]) -> Option<String> {
    let (mut definitions, mut root) = (BTreeMap::new(), Value::Null);
    for text in texts {
        root = JsonText::parse(text).ok()?.value;
        qualify(schema, &mut root, "");
        take_definitions(&mut root, &mut definitions);
    }
    let (mut open, mut used) = (vec![root.clone()], Map::new());
    while let Some(mut kind) = open.pop() {
        open.extend(inner_types(&mut kind).map(Value::take));
        if let Some((name, definition)) = kind.as_str().and_then(|it| definitions.remove_entry(it))
        {
            open.push(definition.clone());
            used.insert(name, definition);
        }
    }
    let mut form = Value::from(vec![root, used.into()]);
    unify_numbers(&mut form);
    form.sort_all_objects();
    Some(form.to_string())
}

/// Replaces each named type by its name.
fn take_definitions(kind: &mut Value, definitions: &mut BTreeMap<String, Value>) {
    let name = defined_name(kind, "");
    inner_types(kind).for_each(|inner| take_definitions(inner, definitions));
    if let Some(name) = name {
        definitions.insert(name.clone(), std::mem::replace(kind, name.into()));
    }
}

fn inner_types(kind: &mut Value) -> impl Iterator<Item = &mut Value> {
    let mut inner = Vec::new();
    match kind {
        Value::Array(branches) => inner.extend(branches),
        Value::Object(parts) => {
            for (key, part) in parts {
                match (key.as_str(), part) {
                    ("fields", Value::Array(fields)) => {
                        inner.extend(fields.iter_mut().filter_map(|it| it.get_mut("type")))
                    }
                    ("items" | "values" | "type", part) => inner.push(part),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    inner.into_iter()
}

/// Writes all names in full, and all primitive types in short.
fn qualify(schema: &AvroSchema, json: &mut Value, namespace: &str) {
    remove_unused_attributes(json);
    let name = defined_name(json, namespace);
    match (&mut *json, name) {
        (Value::String(used), _) if !PRIMITIVES.contains(&used.as_str()) => {
            let full = full_name(used, namespace);
            if schema.names.contains_key(&full) {
                *used = full;
            }
        }
        (Value::Array(branches), _) => {
            branches.iter_mut().for_each(|branch| qualify(schema, branch, namespace))
        }
        (Value::Object(named), Some(name)) => {
            let namespace = namespace_of(&name);
            sort_aliases(named, namespace);
            let fields =
                named.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten();
            for field in fields.filter_map(Value::as_object_mut) {
                field.retain(|key, value| key != "order" || value != "ascending");
                sort_aliases(field, "");
                field.get_mut("type").into_iter().for_each(|kind| qualify(schema, kind, namespace));
            }
            named.remove("namespace");
            named.insert("name".to_owned(), name.into());
        }
        (Value::Object(other), None) => {
            let inner = other
                .iter_mut()
                .filter(|(key, _)| ["items", "values", "type"].contains(&key.as_str()));
            inner.for_each(|(_, inner)| qualify(schema, inner, namespace));
            if let Some(only) = other.get("type").filter(|_| other.len() == 1) {
                *json = only.clone();
            }
        }
        _ => {}
    }
}

/// The library of Java drops these before its serializer sends a schema.
fn remove_unused_attributes(json: &mut Value) {
    let used: &[&str] = match json["type"].as_str() {
        Some("record" | "error") => &["name", "namespace", "aliases", "doc", "fields"],
        Some("enum") => &["name", "namespace", "aliases", "doc", "symbols"],
        Some("fixed") => &["name", "namespace", "aliases", "doc", "size"],
        Some("array") => &["items"],
        Some("map") => &["values"],
        _ => &[],
    };
    if let Value::Object(attributes) = json {
        attributes
            .retain(|key, _| !RESERVED.contains(&key.as_str()) || used.contains(&key.as_str()));
    }
}

fn sort_aliases(owner: &mut Map<String, Value>, namespace: &str) {
    let aliases = owner.remove("aliases").unwrap_or_default();
    let aliases = aliases.as_array().into_iter().flatten().filter_map(Value::as_str);
    let aliases = BTreeSet::from_iter(aliases.map(|alias| full_name(alias, namespace)));
    if !aliases.is_empty() {
        owner.insert("aliases".to_owned(), aliases.into_iter().collect());
    }
}
