//! The schemas of a node, which its API, its queries, its producers and its builder of column files share.

use crate::schema::quoted;
use crate::state::{ENTRY_BYTES, SOURCE_BYTES_MAX};
use crate::writers::{LogColumns, WriterSchemas};
use crate::{RegistryState, SchemaFormat, SchemaPointer};
use pyralog_model::{ApiError, ErrorCode, LogSettings, Schema};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Binary values can look like any number of ids. A column file names only so many that have no schema.
const UNKNOWN_IDS_MAX: usize = 256;
/// The most bytes of text of all parsed schemas in the cache.
const PARSED_BYTES_MAX: usize = 4 * SOURCE_BYTES_MAX;

/// The error says why the values with an id cannot be read.
pub(crate) type SchemaLookup = Result<Arc<WriterSchemas>, String>;

/// The schemas by their ids. Clones share them. The default is that of a cluster without a registry.
#[derive(Debug, Clone, Default)]
pub struct SchemaRegistry {
    shared: Arc<Mutex<SharedSchemas>>,
    /// The log whose columns are read.
    log: Option<Arc<LogColumns>>,
    /// The id and the message for its values without a framing.
    schema_of_log: Option<(i32, Option<Arc<str>>)>,
    used: Option<Arc<Mutex<UsedSchemas>>>,
    rights: Option<SubjectRights>,
}

/// Says whether the user of a handle may read a subject.
#[derive(Clone)]
struct SubjectRights(Arc<dyn Fn(&str) -> bool + Send + Sync>);

impl fmt::Debug for SubjectRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SubjectRights")
    }
}

#[derive(Debug, Default)]
struct SharedSchemas {
    /// The result of the last read of the log. `None` if there is no such log.
    last_read: Option<Result<(), ApiError>>,
    state: Arc<RegistryState>,
    revision: u64,
    parsed: BTreeMap<(i32, Option<Arc<LogColumns>>), SchemaLookup>,
    parsed_bytes: usize,
}

/// How the values of a column file were read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedSchemas {
    /// The digest for each id. It is 0 if the id had no Avro or Protobuf schema.
    digests: BTreeMap<i32, u64>,
    /// The number of ids in the registry, if `digests` lacks some unknown ones.
    id_count: Option<usize>,
}

/// The changes of the state.
impl SchemaRegistry {
    /// The name of the log.
    pub const LOG: &str = pyralog_model::SCHEMAS_LOG;

    /// Takes the next record of the log.
    ///
    /// # Errors
    /// The schemas exceed their limit.
    pub fn apply(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), ApiError> {
        let mut shared = lock(&self.shared);
        shared.on_change();
        Arc::make_mut(&mut shared.state).apply(key, value)
    }

    /// Takes a state that was read from the start of the log.
    pub fn replace(&self, state: RegistryState) {
        let mut shared = lock(&self.shared);
        shared.on_change();
        shared.state = Arc::new(state);
    }

    /// Notes whether the log was read to its end. `None` if there is no such log.
    pub fn set_last_read(&self, result: Option<Result<(), ApiError>>) {
        lock(&self.shared).last_read = result;
    }
}

impl SchemaRegistry {
    /// The current state. Later records do not change it.
    pub fn state(&self) -> Arc<RegistryState> {
        Arc::clone(&lock(&self.shared).state)
    }

    /// A handle for the values of a log, and for these columns.
    pub fn for_log(
        &self,
        name: &str,
        settings: &LogSettings,
        schema: Option<&Schema>,
    ) -> SchemaRegistry {
        let columns = schema.iter().flat_map(|it| &it.columns).map(|it| it.name.clone()).collect();
        let log = LogColumns { name: name.to_owned(), columns };
        let schema_of_log =
            settings.schema_id().map(|id| (id, settings.schema_message().map(Arc::from)));
        SchemaRegistry { log: Some(log.into()), schema_of_log, ..self.clone() }
    }

    /// A handle that decodes only with the schemas of the subjects that `may_read` accepts, and with those that they
    /// refer to. A decoded value shows the fields of its schema, and anybody can make up a value.
    pub fn limited_to(
        &self,
        may_read: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> SchemaRegistry {
        SchemaRegistry { rights: Some(SubjectRights(Arc::new(may_read))), ..self.clone() }
    }

    /// A handle that collects [`used`](SchemaRegistry::used), together with its clones.
    pub fn recording(&self) -> SchemaRegistry {
        SchemaRegistry { used: Some(Arc::default()), ..self.clone() }
    }

    /// The schemas that a recording handle has looked up.
    pub fn used(&self) -> UsedSchemas {
        self.used.as_ref().map(|used| lock(used).clone()).unwrap_or_default()
    }

    /// True if the values could give other rows now, or need a schema that this handle may not use. A schema that is
    /// lost since then does not count.
    pub fn outdates(&self, used: &UsedSchemas) -> bool {
        used.id_count.is_some_and(|count| count < self.state().by_id.len())
            || used.digests.iter().any(|(id, digest)| match self.find(SchemaPointer::Id(*id)) {
                Ok(found) => found.is_ok_and(|found| found.digest != *digest),
                Err(error) => error.code == ErrorCode::Forbidden,
            })
    }

    /// A number that changes with the schemas.
    pub fn revision(&self) -> u64 {
        lock(&self.shared).revision
    }

    /// True if the log exists, and was read to its end.
    pub fn is_current(&self) -> bool {
        lock(&self.shared).last_read == Some(Ok(()))
    }

    /// The columns for the newest version of a subject, and the fields that get none because they begin with `_`.
    /// `message` chooses among the messages of Protobuf.
    ///
    /// # Errors
    /// `schema-not-found`; `schema-invalid` if the schema has no fields.
    pub fn columns_of(
        &self,
        subject: &str,
        message: Option<&str>,
    ) -> Result<(Schema, Vec<String>), ApiError> {
        let name = quoted(subject);
        let newest = self.state().newest(subject).ok_or_else(|| {
            let message = format!("the registry has no subject {name}; that of a log's values is LOG-value, and `pyralog schema list` shows all");
            ApiError::new(ErrorCode::SchemaNotFound, message)
        })?;
        let invalid = |cause: String| {
            ApiError::new(
                ErrorCode::SchemaInvalid,
                format!("the subject {name} gives no columns: {cause}"),
            )
        };
        let columns = newest.and_then(|it| it.columns(message)).map_err(invalid)?;
        let (omitted, columns): (Vec<_>, _) =
            columns.into_iter().partition(|column| column.name.starts_with('_'));
        let schema = Schema::new(columns).map_err(|error| invalid(error.to_string()))?;
        Ok((schema, omitted.into_iter().map(|column| column.name).collect()))
    }

    pub(crate) fn schema_of_log(&self) -> Option<(i32, Option<&str>)> {
        self.schema_of_log.as_ref().map(|(id, message)| (*id, message.as_deref()))
    }

    /// A Protobuf message never begins with a zero, so a value with one has a framing.
    pub fn is_protobuf(&self, id: i32) -> bool {
        let state = self.state();
        state.schemas_with(id).any(|it| state.schemas[it].schema.format == SchemaFormat::Protobuf)
    }

    /// Fails if the schema may be in a part of the log that could not be read, or if the handle may not use it.
    pub(crate) fn find(&self, pointer: SchemaPointer) -> Result<SchemaLookup, ApiError> {
        let (state, last_read, revision) = {
            let shared = lock(&self.shared);
            (Arc::clone(&shared.state), shared.last_read.clone(), shared.revision)
        };
        let id = state.id_of(pointer);
        let found = match (id.filter(|id| state.by_id.contains_key(id)), last_read) {
            (Some(id), _) if !self.may_use(&state, id) => {
                let message = format!(
                    "decoding a value needs the right to read the subject of its schema {pointer}; `pyralog grant --subject` adds a rule"
                );
                return Err(ApiError::new(ErrorCode::Forbidden, message));
            }
            (Some(id), _) => self.writers(&state, revision, id),
            (_, None) => Ok(Arc::default()),
            (_, Some(Ok(()))) => Err("is not in the log _schemas".to_owned()),
            (_, Some(Err(error))) => {
                let message =
                    format!("schema {pointer} cannot be read from the log _schemas: {error}");
                return Err(ApiError::new(error.code, message));
            }
        };
        if let Some(mut used) = self.used.as_deref().map(lock) {
            let digest = found.as_ref().map_or(0, |found| found.digest);
            match id.filter(|_| digest != 0 || used.digests.len() < UNKNOWN_IDS_MAX) {
                Some(id) => _ = used.digests.entry(id).or_insert(digest),
                None => _ = used.id_count.get_or_insert(state.by_id.len()),
            }
        }
        Ok(found)
    }

    fn may_use(&self, state: &RegistryState, id: i32) -> bool {
        self.rights.as_ref().is_none_or(|SubjectRights(may_read)| {
            let schemas = state.candidates(id, self.log.as_deref());
            schemas.into_iter().all(|schema| {
                let shown = self.log.as_ref().and_then(|log| state.subject_shown_by(schema, log));
                shown.map_or_else(|| state.is_readable(schema, &**may_read), &**may_read)
            })
        })
    }

    /// The lock is free while the schemas are parsed, because producers take it too.
    fn writers(&self, state: &RegistryState, revision: u64, id: i32) -> SchemaLookup {
        let key = (id, self.log.clone());
        if let Some(found) = lock(&self.shared).parsed.get(&key) {
            return found.clone();
        }
        let found = state.writers(id, self.log.as_deref());
        let found = found.map(Arc::new).map_err(|cause| format!("is invalid: {cause}"));
        let (bytes, mut shared) =
            (ENTRY_BYTES + found.as_ref().map_or(0, |found| found.bytes), lock(&self.shared));
        if shared.parsed_bytes + bytes > PARSED_BYTES_MAX {
            (shared.parsed, shared.parsed_bytes) = Default::default();
        }
        if shared.revision == revision {
            shared.parsed.insert(key, found.clone());
            shared.parsed_bytes += bytes;
        }
        found
    }
}

impl SharedSchemas {
    fn on_change(&mut self) {
        (self.parsed, self.parsed_bytes) = Default::default();
        self.revision += 1;
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
