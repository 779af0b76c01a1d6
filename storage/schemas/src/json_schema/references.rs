//! Resolves `$ref` among a schema and its references.

use super::subschemas;
use crate::json_text::JsonText;
use crate::parsed::SchemaSource;
use crate::schema::quoted;
use serde_json::Value;
use std::collections::BTreeMap;
use url::Url;

/// Stands for the folder of a schema that has no absolute `$id`. It is deep, because paths can begin with `..`.
const DEFAULT_BASE: &str = "file:///1/2/3/4/5/6/7/8/";
/// A longer `$id` or name has no URL, like an invalid one. Only its text finds such a document.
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
    url: Option<Url>,
    /// Its `$id`, or else that URL.
    id: Option<Url>,
    /// The positions of its own references, with their names relative to it.
    references: Vec<(usize, Option<Url>)>,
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
    pub(super) fn all(source: &SchemaSource<'_>) -> Result<Vec<Document>, String> {
        let base = Url::parse(DEFAULT_BASE).ok();
        let (own, mut all) = (Document::new("", &base, JsonText::parse(source.text)?), Vec::new());
        for file in &source.files {
            all.push(Document::new(file.name, &own.id, JsonText::parse(file.text)?));
        }
        all.push(own);
        for (document, positions) in all.iter_mut().zip(&source.references) {
            let with_url = |it: &usize| (*it, joined(&document.id, source.files[*it].name));
            document.references = positions.iter().map(with_url).collect();
        }
        Ok(all)
    }

    fn new(name: &str, base: &Option<Url>, json: JsonText) -> Document {
        let (mut named, mut metaschemas) = (BTreeMap::new(), BTreeMap::new());
        collect_names(&json.value, &mut Vec::new(), &mut named);
        collect_metaschemas(&json.value, &mut metaschemas);
        let url = joined(base, name);
        let id = with_id(&url, &json.value);
        Document {
            name: name.to_owned(),
            url,
            id,
            references: Vec::new(),
            json,
            named,
            metaschemas,
        }
    }

    fn find(&self, name: &str) -> Option<&Value> {
        self.named
            .get(name)?
            .iter()
            .try_fold(&self.json.value, |outer, position| subschemas(outer).nth(*position))
    }
}

fn joined(base: &Option<Url>, path: &str) -> Option<Url> {
    match path.split('#').next().filter(|it| it.len() <= URL_BYTES_MAX)? {
        "" => base.clone(),
        path => match base.as_ref().filter(|it| !it.cannot_be_a_base()) {
            Some(base) => base.join(path).ok(),
            None => Url::parse(DEFAULT_BASE).ok()?.join(path).ok(),
        },
    }
}

fn with_id(base: &Option<Url>, schema: &Value) -> Option<Url> {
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
    let ids = ["$id", "id"].into_iter().filter_map(|key| {
        Some(schema[key].as_str()?.trim_start_matches("./").trim_end_matches('#').to_owned())
    });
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

    /// The references of this document come first, because those of others can have the same names.
    fn find_file(self, file: &str) -> Option<SchemaNode<'a>> {
        let document = &self.documents[self.document];
        let url = match std::ptr::eq(self.base, &document.json.value) {
            true => joined(&document.id, file),
            false => joined(&with_id(&document.id, self.base), file),
        };
        let root = |position: usize| SchemaNode::root(self.documents, position);
        let inner = |position: usize| {
            let mut names = url.iter().map(Url::as_str).chain([file.trim_start_matches("./")]);
            Some(root(position).at(names.find_map(|it| self.documents[position].find(it))?))
        };
        let is_url = |other: &Option<Url>| url.is_some() && *other == url;
        let exact = |candidates: &[(usize, &Option<Url>)]| {
            let positions = || candidates.iter().map(|it| it.0);
            let with_own = || [self.document].into_iter().chain(positions());
            let has_id = |it: &usize| is_url(&self.documents[*it].id);
            (candidates.iter().find(|it| is_url(it.1)).map(|it| it.0))
                .or_else(|| positions().find(|it| self.documents[*it].name == file))
                .or_else(|| with_own().find(has_id))
                .map(root)
                .or_else(|| with_own().find_map(inner))
        };
        let own = Vec::from_iter(document.references.iter().map(|(it, url)| (*it, url)));
        exact(&own).or_else(|| {
            let all = Vec::from_iter(self.documents.iter().map(|it| &it.url).enumerate().rev());
            let similar = |candidates| self.only_similar(file, candidates).map(root);
            exact(&all).or_else(|| similar(&own)).or_else(|| similar(&all))
        })
    }

    /// People name references by the ends of their URLs, or by paths that begin in another folder.
    fn only_similar(self, file: &str, candidates: &[(usize, &Option<Url>)]) -> Option<usize> {
        let ends_with = |long: &str, short: &str| {
            let rest = long.strip_suffix(short.trim_start_matches(['.', '/']));
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        };
        let is_similar =
            |name: &str| !name.is_empty() && (ends_with(name, file) || ends_with(file, name));
        let documents = candidates.iter().map(|it| (it.0, &self.documents[it.0]));
        let mut similar = documents.filter(|(_, it)| {
            is_similar(&it.name) || it.json.value["$id"].as_str().is_some_and(is_similar)
        });
        let (position, first) = similar.next()?;
        let is_only =
            similar.all(|(_, it)| it.name == first.name || it.json.value == first.json.value);
        is_only.then_some(position)
    }
}
