//! The content of the log `_schemas`, in which Confluent's registry and Karapace store their schemas.
//!
//! Deletions are ignored, because records may still use a deleted schema.

use super::SchemaLookup;
use super::schema::AvroSchema;
use pyralog_model::{ApiError, ErrorCode, Schema};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The most bytes of all schemas.
const REGISTRY_BYTES_MAX: usize = 128 << 20;
/// The memory of an entry beside its text.
const ENTRY_BYTES: usize = 256;
/// The most bytes of a schema with all that it refers to, and of all parsed schemas in the cache.
const PARSED_BYTES_MAX: usize = 4 << 20;
const REFERENCES_DEPTH_MAX: usize = 50;

/// The schemas by their ids. Clones share them. The default is that of a cluster without a registry.
#[derive(Debug, Clone, Default)]
pub struct SchemaRegistry(Arc<Mutex<RegistryContent>>);

#[derive(Debug, Default)]
struct RegistryContent {
    /// The result of the last read of the log. `None` if there is no such log.
    last_read: Option<Result<(), ApiError>>,
    by_id: BTreeMap<i32, SchemaEntry>,
    /// Each context of a registry has its own ids, and a value does not name its context.
    ambiguous: BTreeSet<i32>,
    /// By subject and version.
    versions: BTreeMap<(String, i32), SchemaVersion>,
    bytes: usize,
    parsed: BTreeMap<i32, Arc<AvroSchema>>,
    parsed_bytes: usize,
}

#[derive(Debug)]
struct SchemaVersion {
    id: i32,
    is_deleted: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaEntry {
    subject: String,
    version: i32,
    id: i32,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<SchemaReference>>,
    deleted: Option<bool>,
}

#[derive(Debug, Deserialize)]
struct SchemaReference {
    subject: String,
    version: i32,
}

impl SchemaRegistry {
    /// The name of the log.
    pub const LOG: &str = "_schemas";

    /// Takes the value of the next record of the log. Values that are no schemas are ignored.
    ///
    /// # Errors
    /// The schemas exceed their limit.
    pub fn apply(&self, value: &[u8]) -> Result<(), ApiError> {
        let Ok(entry) = serde_json::from_slice::<SchemaEntry>(value) else { return Ok(()) };
        let mut content = self.lock();
        if content.bytes + value.len() > REGISTRY_BYTES_MAX {
            let message =
                format!("the log has more than {} MiB of schemas", REGISTRY_BYTES_MAX >> 20);
            return Err(ApiError::new(ErrorCode::SchemaNotFound, message));
        }
        let version = SchemaVersion { id: entry.id, is_deleted: entry.deleted == Some(true) };
        content.versions.insert((entry.subject.clone(), entry.version), version);
        content.bytes += entry.subject.len() + ENTRY_BYTES;
        match content.by_id.get(&entry.id) {
            Some(known) if is_same_schema(&known.schema, &entry.schema) => {}
            Some(_) => _ = content.ambiguous.insert(entry.id),
            None => {
                content.bytes += value.len();
                content.by_id.insert(entry.id, entry);
            }
        }
        Ok(())
    }

    /// Notes whether the log was read to its end.
    pub fn set_last_read(&self, result: Result<(), ApiError>) {
        self.lock().last_read = Some(result);
    }

    /// Forgets all schemas, because the log was deleted.
    pub fn clear(&self) {
        *self.lock() = RegistryContent::default();
    }

    /// The columns for the newest version of a subject. Fields whose names begin with `_` get none.
    ///
    /// # Errors
    /// `schema-not-found`; `schema-invalid` unless the schema is an Avro record.
    pub fn columns_of(&self, subject: &str) -> Result<Schema, ApiError> {
        let id = {
            let content = self.lock();
            content.last_read.clone().transpose()?;
            let mut versions =
                content.versions.range((subject.to_owned(), 0)..=(subject.to_owned(), i32::MAX));
            versions.rfind(|(_, version)| !version.is_deleted).map(|(_, version)| version.id)
        };
        let id = id.ok_or_else(|| {
            let message = format!(
                "the log _schemas has no subject {subject:?}; a registry calls the subject of a log's values LOG-value"
            );
            ApiError::new(ErrorCode::SchemaNotFound, message)
        })?;
        let invalid = |message| ApiError::new(ErrorCode::SchemaInvalid, message);
        let columns = self.find(id)?.and_then(|schema| schema.columns());
        let mut columns =
            columns.ok_or_else(|| invalid(format!("the subject {subject:?} is no Avro record")))?;
        columns.retain(|column| !column.name.starts_with('_'));
        Schema::new(columns).map_err(|error| invalid(error.to_string()))
    }

    pub(super) fn find(&self, id: i32) -> SchemaLookup {
        let mut content = self.lock();
        match (content.by_id.get(&id), &content.last_read) {
            (None, None) => return Ok(None),
            (None, Some(Err(error))) => {
                let message = format!("schema {id} cannot be read from the log _schemas: {error}");
                return Err(ApiError::new(error.code, message));
            }
            (None, Some(Ok(()))) => return Err(unusable(id, "is not in the log _schemas")),
            _ if content.ambiguous.contains(&id) => {
                return Err(unusable(id, "has several definitions in the log _schemas"));
            }
            (Some(entry), _) if entry.schema_type.as_ref().is_some_and(|kind| kind != "AVRO") => {
                return Ok(None);
            }
            (Some(_), _) => {}
        }
        if !content.parsed.contains_key(&id) {
            content.parse(id).map_err(|cause| unusable(id, &format!("is invalid: {cause}")))?;
        }
        Ok(content.parsed.get(&id).cloned())
    }

    fn lock(&self) -> MutexGuard<'_, RegistryContent> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RegistryContent {
    fn parse(&mut self, id: i32) -> Result<(), String> {
        let (mut texts, mut schema) = (Vec::new(), AvroSchema::default());
        self.collect_texts(id, REFERENCES_DEPTH_MAX, &mut BTreeSet::new(), &mut texts)?;
        let bytes: usize = texts.iter().map(|text| text.len()).sum();
        if bytes > PARSED_BYTES_MAX {
            return Err(format!("it has more than {} MiB", PARSED_BYTES_MAX >> 20));
        }
        texts.into_iter().try_for_each(|text| schema.add(text))?;
        if self.parsed_bytes + bytes > PARSED_BYTES_MAX {
            (self.parsed, self.parsed_bytes) = Default::default();
        }
        self.parsed.insert(id, Arc::new(schema));
        self.parsed_bytes += bytes;
        Ok(())
    }

    /// Adds the texts of the schemas that a schema refers to, and then its own.
    fn collect_texts<'a>(
        &'a self,
        id: i32,
        depth_left: usize,
        visited: &mut BTreeSet<i32>,
        texts: &mut Vec<&'a str>,
    ) -> Result<(), String> {
        let depth_left = depth_left.checked_sub(1).ok_or("its references are nested too deeply")?;
        let Some(entry) = self.by_id.get(&id).filter(|_| visited.insert(id)) else { return Ok(()) };
        for SchemaReference { subject, version } in entry.references.iter().flatten() {
            let found = self.versions.get(&(subject.clone(), *version));
            let found = found.filter(|found| !self.ambiguous.contains(&found.id));
            let found = found.ok_or_else(|| {
                format!("version {version} of {subject:?} is missing or ambiguous")
            })?;
            self.collect_texts(found.id, depth_left, visited, texts)?;
        }
        texts.push(&entry.schema);
        Ok(())
    }
}

/// A registry may store one schema with different spaces, or with its keys in another order.
fn is_same_schema(one: &str, other: &str) -> bool {
    let parse = |text: &str| {
        (text.len() <= PARSED_BYTES_MAX)
            .then(|| serde_json::from_str::<serde_json::Value>(text).ok())?
    };
    one == other || parse(one).is_some_and(|one| Some(one) == parse(other))
}

fn unusable(id: i32, cause: &str) -> ApiError {
    ApiError::new(ErrorCode::SchemaNotFound, format!("the schema with the id {id} {cause}"))
}
