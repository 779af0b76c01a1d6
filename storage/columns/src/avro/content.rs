//! The content of the log `_schemas`, in which Confluent's registry and Karapace store their schemas.
//!
//! A deleted schema stays, because records may still use it. Each context of a registry has its own ids,
//! and a value does not name its context. So an id can have several definitions.

use super::resolution::resolve;
use super::schema::AvroSchema;
use crc_fast::{CrcAlgorithm, Digest};
use pyralog_model::{ApiError, ErrorCode};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The most bytes of all schemas.
const REGISTRY_BYTES_MAX: usize = 128 << 20;
/// The memory of an entry beside its text.
pub(super) const ENTRY_BYTES: usize = 256;
/// The most bytes of a schema with all that it refers to, and of all parsed schemas in the cache.
pub(super) const PARSED_BYTES_MAX: usize = 4 << 20;
const REFERENCES_DEPTH_MAX: usize = 50;
/// The most definitions that are tried on a value.
const CANDIDATES_MAX: usize = 16;
const LATER_VERSIONS_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct RegistryContent {
    definitions: Vec<SchemaDefinition>,
    /// Positions in `definitions`.
    by_id: BTreeMap<i32, Vec<usize>>,
    /// By subject and version.
    versions: BTreeMap<(String, i32), SchemaVersion>,
    bytes: usize,
}

/// The schemas that may have written the values with one id. There are none for another format.
#[derive(Debug, Default)]
pub(super) struct WriterSchemas {
    pub(super) schemas: Vec<AvroSchema>,
    /// It changes if a value could get other JSON.
    pub(super) digest: u64,
    pub(super) bytes: usize,
}

/// The names of a log and of its columns.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogColumns {
    pub(super) name: String,
    pub(super) columns: BTreeSet<String>,
}

#[derive(Debug)]
struct SchemaVersion {
    definition: usize,
    is_deleted: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaDefinition {
    subject: String,
    version: i32,
    id: i32,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<SchemaReference>>,
    deleted: Option<bool>,
    /// All subjects that have it.
    #[serde(skip)]
    subjects: BTreeSet<String>,
}

#[derive(Debug, Deserialize)]
struct SchemaReference {
    subject: String,
    version: i32,
}

impl RegistryContent {
    /// Returns false if the value is no schema.
    pub(super) fn apply(&mut self, value: &[u8]) -> Result<bool, ApiError> {
        let Ok(new) = serde_json::from_slice::<SchemaDefinition>(value) else { return Ok(false) };
        if self.bytes + value.len() > REGISTRY_BYTES_MAX {
            let message =
                format!("the log has more than {} MiB of schemas", REGISTRY_BYTES_MAX >> 20);
            return Err(ApiError::new(ErrorCode::SchemaNotFound, message));
        }
        let (key, is_deleted) = ((new.subject.clone(), new.version), new.deleted == Some(true));
        let of_id = self.by_id.entry(new.id).or_default();
        let known = of_id.iter().copied().find(|known| self.definitions[*known].is_same(&new));
        let definition = known.unwrap_or(self.definitions.len());
        if known.is_none() {
            self.bytes += value.len();
            of_id.push(definition);
            self.definitions.push(new);
        }
        self.bytes += 2 * key.0.len() + ENTRY_BYTES;
        self.definitions[definition].subjects.insert(key.0.clone());
        self.versions.insert(key, SchemaVersion { definition, is_deleted });
        Ok(true)
    }

    pub(super) fn id_count(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn has_id(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// The newest version of a subject that is not deleted.
    pub(super) fn newest(&self, subject: &str) -> Option<Result<AvroSchema, String>> {
        let definition = self.versions_of(subject).rfind(|it| !it.is_deleted)?.definition;
        Some(match self.definitions[definition].is_avro() {
            true => self.texts(definition).and_then(|texts| AvroSchema::parse(&texts)),
            false => Err("it is no Avro schema".to_owned()),
        })
    }

    /// For the columns of a log, its subject chooses among the definitions, and then the default context.
    /// They also get the defaults and names of later versions.
    pub(super) fn writers(
        &self,
        id: i32,
        log: Option<&LogColumns>,
    ) -> Result<WriterSchemas, String> {
        let mut candidates = self.by_id.get(&id).cloned().unwrap_or_default();
        if let Some(log) = log {
            let rank = |it: &usize| {
                let definition = &self.definitions[*it];
                (definition.subject_of(log).is_some(), definition.context().is_empty())
            };
            let best = candidates.iter().map(rank).max();
            candidates.retain(|it| Some(rank(it)) == best);
        }
        candidates.retain(|it| self.definitions[*it].is_avro());
        if candidates.len() > CANDIDATES_MAX {
            return Err(format!("it has more than {CANDIDATES_MAX} definitions"));
        }
        let (mut found, mut digest) =
            (WriterSchemas::default(), Digest::new(CrcAlgorithm::Crc64Nvme));
        for candidate in candidates {
            let (definition, texts) = (&self.definitions[candidate], self.texts(candidate)?);
            let mut schema = AvroSchema::parse(&texts)?;
            let added = log.map(|log| {
                let subject = definition.subject_of(log).unwrap_or(&definition.subject);
                resolve(&mut schema, self.later_versions(subject, candidate), &log.columns)
            });
            let added = added.transpose()?;
            for text in texts.into_iter().chain(added.as_deref()) {
                digest.update(text.as_bytes());
                found.bytes += text.len();
            }
            found.schemas.push(schema);
        }
        Ok(WriterSchemas { digest: digest.finalize(), ..found })
    }

    /// The valid versions of a subject after a definition, from the oldest on.
    fn later_versions(&self, subject: &str, definition: usize) -> impl Iterator<Item = AvroSchema> {
        let later = self.versions_of(subject).skip_while(|it| it.definition != definition).skip(1);
        let later: Vec<_> = later.filter(|it| !it.is_deleted).collect();
        let omitted = later.len().saturating_sub(LATER_VERSIONS_MAX);
        later
            .into_iter()
            .skip(omitted)
            .flat_map(|it| AvroSchema::parse(&self.texts(it.definition)?))
    }

    fn versions_of(&self, subject: &str) -> impl DoubleEndedIterator<Item = &SchemaVersion> {
        self.versions
            .range((subject.to_owned(), 0)..=(subject.to_owned(), i32::MAX))
            .map(|(_, it)| it)
    }

    /// The texts of the schemas that a schema refers to, and then its own.
    fn texts(&self, definition: usize) -> Result<Vec<&str>, String> {
        let mut texts = Vec::new();
        self.collect_texts(definition, REFERENCES_DEPTH_MAX, &mut BTreeSet::new(), &mut texts)?;
        match texts.iter().map(|text| text.len()).sum::<usize>() <= PARSED_BYTES_MAX {
            true => Ok(texts),
            false => Err(format!("it has more than {} MiB", PARSED_BYTES_MAX >> 20)),
        }
    }

    fn collect_texts<'a>(
        &'a self,
        position: usize,
        depth_left: usize,
        visited: &mut BTreeSet<usize>,
        texts: &mut Vec<&'a str>,
    ) -> Result<(), String> {
        let depth_left = depth_left.checked_sub(1).ok_or("its references are nested too deeply")?;
        if !visited.insert(position) {
            return Ok(());
        }
        let definition = &self.definitions[position];
        for SchemaReference { subject, version } in definition.references.iter().flatten() {
            let names = [format!("{}{subject}", definition.context()), subject.clone()];
            let found = names.into_iter().find_map(|name| self.versions.get(&(name, *version)));
            let found =
                found.ok_or_else(|| format!("version {version} of '{subject:.100}' is missing"))?;
            self.collect_texts(found.definition, depth_left, visited, texts)?;
        }
        texts.push(&definition.schema);
        Ok(())
    }
}

impl SchemaDefinition {
    fn is_avro(&self) -> bool {
        self.schema_type.as_ref().is_none_or(|kind| kind == "AVRO")
    }

    /// The prefix of its subjects, such as `:.staging:`. That of the default context is empty.
    fn context(&self) -> &str {
        let end = self.subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
        &self.subject[..end.map_or(0, |end| end + 3)]
    }

    fn subject_of(&self, log: &LogColumns) -> Option<&String> {
        self.subjects.get(&format!("{}{}-value", self.context(), log.name))
    }

    /// A registry may store one schema with different spaces, or with its keys in another order.
    fn is_same(&self, other: &SchemaDefinition) -> bool {
        let parse = |text: &str| {
            (text.len() <= PARSED_BYTES_MAX)
                .then(|| serde_json::from_str::<serde_json::Value>(text).ok())?
        };
        self.context() == other.context()
            && (self.schema == other.schema
                || parse(&self.schema).is_some_and(|one| Some(one) == parse(&other.schema)))
    }
}
