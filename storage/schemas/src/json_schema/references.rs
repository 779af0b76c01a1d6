//! Resolves `$ref` among a schema and its references.

use super::subschemas;
use crate::json_text::JsonText;
use crate::schema::quoted;
use serde_json::Value;
use std::collections::BTreeMap;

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
        SchemaNode { documents, document, value: &documents[document].json.value }
    }

    /// Another schema of the same document.
    pub(super) fn at(self, value: &'a Value) -> SchemaNode<'a> {
        SchemaNode { value, ..self }
    }

    pub(super) fn get(self, keyword: &str) -> Option<SchemaNode<'a>> {
        Some(self.at(self.value.get(keyword)?))
    }

    pub(super) fn list(self, keyword: &str) -> impl Iterator<Item = SchemaNode<'a>> + use<'a> {
        self.value[keyword].as_array().into_iter().flatten().map(move |item| self.at(item))
    }

    /// Equal only for the same place in the same document.
    pub(super) fn address(self) -> usize {
        std::ptr::from_ref(self.value).addr()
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
        let start = if file.is_empty() {
            SchemaNode::root(self.documents, self.document)
        } else {
            self.find_file(file)?
        };
        let fragment = percent_encoding::percent_decode_str(fragment).decode_utf8().ok()?;
        Some(start.at(match fragment.is_empty() || fragment.starts_with('/') {
            true => start.value.pointer(&fragment)?,
            false => self.documents[start.document].find(&format!("#{fragment}"))?,
        }))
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
