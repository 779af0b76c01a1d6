//! The schemas of a node, which its queries and its builder of column files share.

use super::content::{ENTRY_BYTES, LogColumns, PARSED_BYTES_MAX, RegistryContent, WriterSchemas};
use pyralog_model::{ApiError, ErrorCode, Schema};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Binary values can look like any number of ids. A column file names only so many that have no schema.
const UNKNOWN_IDS_MAX: usize = 256;

/// The error says why the values with an id cannot be read.
pub(super) type SchemaLookup = Result<Arc<WriterSchemas>, String>;

/// The schemas by their ids. Clones share them. The default is that of a cluster without a registry.
#[derive(Debug, Clone, Default)]
pub struct SchemaRegistry {
    shared: Arc<Mutex<SharedSchemas>>,
    /// The log whose columns are read.
    log: Option<Arc<LogColumns>>,
    used: Option<Arc<Mutex<UsedSchemas>>>,
}

#[derive(Debug, Default)]
struct SharedSchemas {
    /// The result of the last read of the log. `None` if there is no such log.
    last_read: Option<Result<(), ApiError>>,
    content: RegistryContent,
    revision: u64,
    parsed: BTreeMap<(i32, Option<Arc<LogColumns>>), SchemaLookup>,
    parsed_bytes: usize,
}

/// How the Avro values of a column file were read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedSchemas {
    /// The digest for each id. It is 0 if the id had no Avro schema.
    digests: BTreeMap<i32, u64>,
    /// The number of ids in the registry, if `digests` lacks some unknown ones.
    id_count: Option<usize>,
}

impl SchemaRegistry {
    /// The name of the log.
    pub const LOG: &str = "_schemas";

    /// A handle for the columns of a log.
    pub fn for_log(&self, name: &str, schema: Option<&Schema>) -> SchemaRegistry {
        let columns = schema.iter().flat_map(|it| &it.columns).map(|it| it.name.clone()).collect();
        let log = LogColumns { name: name.to_owned(), columns };
        SchemaRegistry { log: Some(log.into()), ..self.clone() }
    }

    /// A handle that collects [`used`](SchemaRegistry::used), together with its clones.
    pub fn recording(&self) -> SchemaRegistry {
        SchemaRegistry { used: Some(Arc::default()), ..self.clone() }
    }

    /// The schemas that a recording handle has looked up.
    pub fn used(&self) -> UsedSchemas {
        self.used.as_ref().map(|used| lock(used).clone()).unwrap_or_default()
    }

    /// True if the values could give other rows now. A schema that is lost since then does not count.
    pub fn outdates(&self, used: &UsedSchemas) -> bool {
        used.id_count.is_some_and(|count| count < lock(&self.shared).content.id_count())
            || used.digests.iter().any(
                |(id, digest)| matches!(self.find(*id), Ok(Ok(found)) if found.digest != *digest),
            )
    }

    /// A number that changes with the schemas.
    pub fn revision(&self) -> u64 {
        lock(&self.shared).revision
    }

    /// Takes the value of the next record of the log. Values that are no schemas are ignored.
    ///
    /// # Errors
    /// The schemas exceed their limit.
    pub fn apply(&self, value: &[u8]) -> Result<(), ApiError> {
        let mut shared = lock(&self.shared);
        if shared.content.apply(value)? {
            (shared.parsed, shared.parsed_bytes) = Default::default();
            shared.revision += 1;
        }
        Ok(())
    }

    /// Notes whether the log was read to its end.
    pub fn set_last_read(&self, result: Result<(), ApiError>) {
        lock(&self.shared).last_read = Some(result);
    }

    /// True if the log exists, and was read to its end.
    pub fn is_current(&self) -> bool {
        lock(&self.shared).last_read == Some(Ok(()))
    }

    /// Forgets all schemas, because the log was deleted.
    pub fn clear(&self) {
        *lock(&self.shared) = SharedSchemas::default();
    }

    /// The columns for the newest version of a subject, and the fields that get none because they begin with `_`.
    ///
    /// # Errors
    /// `schema-not-found`; `schema-invalid` unless the schema is an Avro record.
    pub fn columns_of(&self, subject: &str) -> Result<(Schema, Vec<String>), ApiError> {
        let shared = lock(&self.shared);
        shared.last_read.clone().transpose()?;
        let newest = shared.content.newest(subject).ok_or_else(|| {
            let message = format!(
                "the log _schemas has no subject {subject:?}; a registry calls the subject of a log's values LOG-value"
            );
            ApiError::new(ErrorCode::SchemaNotFound, message)
        })?;
        let invalid = |cause: String| {
            let message = format!("the subject {subject:?} gives no columns: {cause}");
            ApiError::new(ErrorCode::SchemaInvalid, message)
        };
        let columns = newest.and_then(|it| it.columns().ok_or("it is no Avro record".to_owned()));
        let (omitted, columns): (Vec<_>, _) =
            columns.map_err(invalid)?.into_iter().partition(|column| column.name.starts_with('_'));
        let schema = Schema::new(columns).map_err(|error| invalid(error.to_string()))?;
        Ok((schema, omitted.into_iter().map(|column| column.name).collect()))
    }

    /// Fails if the id may be in a part of the log that could not be read.
    pub(super) fn find(&self, id: i32) -> Result<SchemaLookup, ApiError> {
        let mut shared = lock(&self.shared);
        let found = match &shared.last_read {
            _ if shared.content.has_id(id) => shared.writers(id, &self.log),
            None => Ok(Arc::default()),
            Some(Ok(())) => Err("is not in the log _schemas".to_owned()),
            Some(Err(error)) => {
                let message = format!("schema {id} cannot be read from the log _schemas: {error}");
                return Err(ApiError::new(error.code, message));
            }
        };
        if let Some(mut used) = self.used.as_deref().map(lock) {
            match found.as_ref().map_or(0, |found| found.digest) {
                0 if used.digests.len() >= UNKNOWN_IDS_MAX => {
                    used.id_count.get_or_insert(shared.content.id_count());
                }
                digest => _ = used.digests.entry(id).or_insert(digest),
            }
        }
        Ok(found)
    }
}

impl SharedSchemas {
    fn writers(&mut self, id: i32, log: &Option<Arc<LogColumns>>) -> SchemaLookup {
        let key = (id, log.clone());
        if let Some(found) = self.parsed.get(&key) {
            return found.clone();
        }
        let found = self.content.writers(id, log.as_deref());
        let found = found.map(Arc::new).map_err(|cause| format!("is invalid: {cause}"));
        let bytes = ENTRY_BYTES + found.as_ref().map_or(0, |found| found.bytes);
        if self.parsed_bytes + bytes > PARSED_BYTES_MAX {
            (self.parsed, self.parsed_bytes) = Default::default();
        }
        self.parsed.insert(key, found.clone());
        self.parsed_bytes += bytes;
        found
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
