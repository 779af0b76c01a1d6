//! Resolves `$ref` among a schema and its references.

use super::subschemas;
use crate::json_text::JsonText;
use crate::schema::quoted;
use serde_json::Value;
use std::collections::BTreeMap;
use url::Url;

/// Stands for the folder of a schema that has no absolute `$id`. It is deep, because paths can begin with `..`.
const DEFAULT_BASE: &str = "file:///1/2/3/4/5/6/7/8/";
/// A longer `$id` is no base for relative paths.
const URL_BYTES_MAX: usize = 2_000;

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
    /// That name, relative to the schema that is being parsed.
    url: Url,
    /// Its `$id`, or else that URL.
    id: Url,
    pub(super) json: JsonText,
    /// The inner schemas with an `$id` or an anchor, each with its positions among the `subschemas` from the root on.
    named: BTreeMap<String, Vec<usize>>,
    /// A stand-in for each `$ref` into the schema of a draft. `not` is only compared for equality, so no other schema counts as a part of it.
    metaschemas: BTreeMap<String, Value>,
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
    /// The references, and then the schema itself.
    pub(super) fn all(references: Vec<(&str, JsonText)>, own: JsonText) -> Vec<Document> {
        let own = Document::new("", &Url::parse(DEFAULT_BASE).expect("it is valid"), own);
        let references =
            references.into_iter().map(|(name, json)| Document::new(name, &own.id, json));
        let mut all = Vec::from_iter(references);
        all.push(own);
        all
    }

    fn new(name: &str, base: &Url, json: JsonText) -> Document {
        let (mut named, mut metaschemas) = (BTreeMap::new(), BTreeMap::new());
        collect_names(&json.value, &mut Vec::new(), &mut named);
        collect_metaschemas(&json.value, &mut metaschemas);
        let url = joined(base, name);
        let id = with_id(&url, &json.value);
        Document { name: name.to_owned(), url, id, json, named, metaschemas }
    }

    fn find(&self, name: &str) -> Option<&Value> {
        self.named
            .get(name)?
            .iter()
            .try_fold(&self.json.value, |outer, position| subschemas(outer).nth(*position))
    }
}

fn joined(base: &Url, path: &str) -> Url {
    let path = path.split('#').next().filter(|it| it.len() <= URL_BYTES_MAX);
    path.and_then(|it| base.join(it).ok()).unwrap_or_else(|| base.clone())
}

fn with_id(base: &Url, schema: &Value) -> Url {
    joined(base, schema["$id"].as_str().or(schema["id"].as_str()).unwrap_or_default())
}

fn collect_metaschemas(value: &Value, found: &mut BTreeMap<String, Value>) {
    if let Some(url) = value["$ref"].as_str().filter(|it| it.contains("://json-schema.org/draft")) {
        let stand_in = serde_json::json!({"not": {"const": url.trim_end_matches('#')}});
        found.insert(url.to_owned(), stand_in);
    }
    let items = value.as_array().into_iter().flatten();
    let members = value.as_object().into_iter().flat_map(|it| it.values());
    items.chain(members).for_each(|inner| collect_metaschemas(inner, found));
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
                "the $ref {} names no part of the schema and no single one of its references; no URL is fetched",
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
        self.find_file(file)
            .and_then(within)
            .or_else(|| Some(self.at(self.documents[self.document].metaschemas.get(url)?)))
    }

    /// A reference can be named by its whole URL, or by a path. If the rules of the specification find none, the only
    /// document with a similar name counts.
    fn find_file(self, file: &str) -> Option<SchemaNode<'a>> {
        let roots = || {
            (0..self.documents.len())
                .rev()
                .map(|it| (&self.documents[it], SchemaNode::root(self.documents, it)))
        };
        let document = &self.documents[self.document];
        let base = match std::ptr::eq(self.base, &document.json.value) {
            true => document.id.clone(),
            false => with_id(&document.id, self.base),
        };
        let url = base.join(file).ok();
        let has_url =
            |it: &Document| url.as_ref().is_some_and(|url| [&it.id, &it.url].contains(&url));
        let inner = |name: &str| {
            let own = (document, SchemaNode::root(self.documents, self.document));
            [own].into_iter().chain(roots()).find_map(|(it, root)| Some(root.at(it.find(name)?)))
        };
        let relative = |name: &'_ str| name.trim_start_matches(['.', '/']).to_owned();
        let ends_with = |long: &str, short: &str| {
            long.strip_suffix(short).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        };
        let is_similar = |name: &str| {
            !name.is_empty()
                && (ends_with(name, &relative(file)) || ends_with(file, &relative(name)))
        };
        let only_similar = || {
            let mut similar = roots().filter(|(it, root)| {
                is_similar(&it.name) || root.value["$id"].as_str().is_some_and(is_similar)
            });
            let (first, root) = similar.next()?;
            similar
                .all(|(it, _)| it.name == first.name || it.json.value == first.json.value)
                .then_some(root)
        };
        (roots().find(|(it, _)| has_url(it)).map(|it| it.1))
            .or_else(|| inner(url.as_ref()?.as_str()))
            .or_else(|| roots().find(|(it, _)| it.name == file).map(|it| it.1))
            .or_else(|| inner(file))
            .or_else(only_similar)
    }
}
