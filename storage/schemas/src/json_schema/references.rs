//! Resolves `$ref` among a schema and its references.

use super::subschemas;
use crate::json_text::JsonText;
use crate::schema::quoted;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Stands for the schema of any draft. `not` is only compared for equality, so no other schema counts as a part of it.
static METASCHEMA: LazyLock<Value> =
    LazyLock::new(|| serde_json::json!({"not": {"const": "a schema"}}));

const AFTER_DRAFT_7: [&str; 7] = [
    "unevaluatedProperties",
    "unevaluatedItems",
    "dependentRequired",
    "dependentSchemas",
    "minContains",
    "maxContains",
    "prefixItems",
];

pub(super) struct Document {
    /// The name of the reference.
    name: String,
    pub(super) json: JsonText,
    /// The inner schemas with an `$id` or an anchor, each with its positions among the `subschemas` from the root on.
    named: BTreeMap<String, Vec<usize>>,
}

/// A schema in one of the documents.
#[derive(Clone, Copy)]
pub(super) struct SchemaNode<'a> {
    documents: &'a [Document],
    document: usize,
    /// The innermost schema around it that has an `$id`.
    base: &'a Value,
    pub(super) value: &'a Value,
}

impl Document {
    pub(super) fn new(name: &str, json: JsonText) -> Document {
        let mut named = BTreeMap::new();
        collect_names(&json.value, &mut Vec::new(), &mut named);
        Document { name: name.to_owned(), json, named }
    }

    fn find(&self, name: &str) -> Option<&Value> {
        self.named
            .get(name)?
            .iter()
            .try_fold(&self.json.value, |outer, position| subschemas(outer).nth(*position))
    }
}

fn collect_names(schema: &Value, path: &mut Vec<usize>, named: &mut BTreeMap<String, Vec<usize>>) {
    let ids = ["$id", "id"]
        .into_iter()
        .filter_map(|key| Some(schema[key].as_str()?.trim_end_matches('#').to_owned()));
    let anchors = ["$anchor", "$dynamicAnchor"]
        .into_iter()
        .filter_map(|key| Some(format!("#{}", schema[key].as_str()?)));
    ids.chain(anchors).for_each(|name| _ = named.entry(name).or_insert_with(|| path.clone()));
    for (position, inner) in subschemas(schema).enumerate() {
        path.push(position);
        collect_names(inner, path, named);
        path.pop();
    }
}

impl<'a> SchemaNode<'a> {
    pub(super) fn root(documents: &'a [Document], document: usize) -> SchemaNode<'a> {
        let value = &documents[document].json.value;
        SchemaNode { documents, document, base: value, value }
    }

    /// Another schema of the same document.
    pub(super) fn at(self, value: &'a Value) -> SchemaNode<'a> {
        let has_id = value["$id"].as_str().is_some_and(|id| !id.starts_with('#'));
        SchemaNode { value, base: if has_id { value } else { self.base }, ..self }
    }

    /// A keyword of a later draft has no effect.
    pub(super) fn get(self, keyword: &str) -> Option<SchemaNode<'a>> {
        let value = self.value.get(keyword)?;
        (!AFTER_DRAFT_7.contains(&keyword) || !self.is_up_to_draft_7()).then(|| self.at(value))
    }

    pub(super) fn list(self, keyword: &str) -> impl Iterator<Item = SchemaNode<'a>> + use<'a> {
        self.value[keyword].as_array().into_iter().flatten().map(move |item| self.at(item))
    }

    /// Equal only for the same place in the same document.
    pub(super) fn address(self) -> usize {
        std::ptr::from_ref(self.value).addr()
    }

    /// Up to draft 7, the keywords beside a `$ref` have no effect.
    pub(super) fn is_only_reference(self) -> bool {
        self.value["$ref"].is_string() && self.is_up_to_draft_7()
    }

    fn is_up_to_draft_7(self) -> bool {
        let draft = self.documents[self.document].json.value["$schema"].as_str();
        draft.is_some_and(|it| it.contains("/draft-0"))
    }

    /// The schema that its `$ref` names. `None` without that keyword.
    pub(super) fn target(self) -> Option<Result<SchemaNode<'a>, String>> {
        let url = self.value["$ref"].as_str()?;
        let missing = || {
            format!(
                "the $ref {} is in neither the schema nor its references; no URL is fetched",
                quoted(url)
            )
        };
        Some(self.resolve(url).ok_or_else(missing))
    }

    fn resolve(self, url: &str) -> Option<SchemaNode<'a>> {
        let (file, fragment) = url.split_once('#').unwrap_or((url, ""));
        let fragment = percent_encoding::percent_decode_str(fragment).decode_utf8().ok()?;
        let within = |start: SchemaNode<'a>| {
            Some(start.at(match fragment.is_empty() || fragment.starts_with('/') {
                true => start.value.pointer(&fragment)?,
                false => self.documents[start.document].find(&format!("#{fragment}"))?,
            }))
        };
        if file.is_empty() {
            // Generators write an `$id` into each schema, and still mean the root.
            return within(self.at(self.base))
                .or_else(|| within(SchemaNode::root(self.documents, self.document)));
        }
        let is_metaschema = file.contains("://json-schema.org/draft");
        self.find_file(file)
            .and_then(within)
            .or_else(|| is_metaschema.then(|| self.at(&METASCHEMA)))
    }

    /// A reference can be named by its whole URL, or by a path that is relative to any document.
    fn find_file(self, file: &str) -> Option<SchemaNode<'a>> {
        let roots = || {
            (0..self.documents.len())
                .rev()
                .map(|it| (&self.documents[it], SchemaNode::root(self.documents, it)))
        };
        let relative = |name: &'_ str| name.trim_start_matches(['.', '/']).to_owned();
        let ends_with = |long: &str, short: &str| {
            long.strip_suffix(short).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        };
        let is_similar = |name: &str| {
            !name.is_empty()
                && (ends_with(name, &relative(file)) || ends_with(file, &relative(name)))
        };
        let by_name = roots().find(|(document, _)| document.name == file).map(|it| it.1);
        by_name
            .or_else(|| roots().find_map(|(document, root)| Some(root.at(document.find(file)?))))
            .or_else(|| {
                let similar = roots().find(|(it, root)| {
                    is_similar(&it.name) || root.value["$id"].as_str().is_some_and(is_similar)
                });
                similar.map(|it| it.1)
            })
    }
}
