//! What the records of the log `_schemas` add up to (invariant SCHEMA).
//!
//! A deleted schema stays, because records may still use it. The log may be that of another registry. Each of its
//! contexts has its own ids, and a value does not name its context. So an id can have several schemas.

use crate::foreign_guid::guid_of_text;
use crate::parsed::{ParsedSchema, SchemaSource, SourceFile};
use crate::record::{RecordKey, SchemaValue};
use crate::schema::quoted;
use crate::{CompatibilityLevel, RegistryMode, SchemaReference, SchemaText};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use pyralog_model::{
    ApiError, BATCH_RECORDS_BYTES_MAX, BatchHeader, ErrorCode, RecordsError, decode_records,
};
use serde_json::Value;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use uuid::Uuid;

/// The most bytes of all schemas.
pub const REGISTRY_BYTES_MAX: usize = 128 << 20;
/// The memory of an entry beside its text.
pub(crate) const ENTRY_BYTES: usize = 256;
/// The most bytes of a schema with all that it refers to.
pub(crate) const SOURCE_BYTES_MAX: usize = 4 << 20;
const REFERENCES_DEPTH_MAX: usize = 50;
/// The compiler of Protobuf follows imports by recursion.
pub(crate) const REFERENCES_MAX: usize = 500;
/// Settings of Confluent's registry that change which schemas it accepts or returns.
const UNSUPPORTED_SETTINGS: [&str; 6] = [
    "alias",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

/// The subjects and schemas of a registry. A clone shares the texts.
#[derive(Debug, Clone, Default)]
pub struct RegistryState {
    /// In the order of the log. The other fields have positions in it.
    pub(crate) schemas: Vec<Arc<StoredSchema>>,
    pub(crate) by_id: BTreeMap<i32, Vec<usize>>,
    /// The ids that an operator has given in the mode IMPORT.
    pub(crate) imported: BTreeSet<i32>,
    pub(crate) by_guid: BTreeMap<Uuid, usize>,
    pub(crate) subjects: BTreeMap<Arc<str>, BTreeMap<i32, VersionEntry>>,
    /// Each schema with the subjects and versions that it has ever had.
    pub(crate) uses: BTreeSet<(usize, Arc<str>, i32)>,
    /// Each subject and version with the schemas that name it.
    pub(crate) referrers: BTreeSet<(Arc<str>, i32, usize)>,
    /// The key `None` stands for the whole registry.
    pub(crate) levels: BTreeMap<Option<String>, CompatibilityLevel>,
    pub(crate) modes: BTreeMap<Option<String>, RegistryMode>,
    pub(crate) unsupported_settings: BTreeMap<Option<String>, &'static str>,
    /// The first record that was not understood.
    pub(crate) unreadable: Option<String>,
    pub(crate) last_skipped_id: i32,
    pub(crate) restore_at_last_skip: u64,
    /// The number of schemas before the last skip. Only these can be from another registry, with other GUIDs.
    pub(crate) adopted: usize,
    bytes: usize,
}

/// A schema with its id.
#[derive(Debug)]
pub struct StoredSchema {
    /// The number in the framing of values.
    pub id: i32,
    /// The name in the headers of records.
    pub guid: Uuid,
    /// Its content.
    pub schema: SchemaText,
    /// The rules for its serializers, as JSON. Only another registry can have stored them.
    pub rule_set: Option<String>,
    /// The subject that has had it first.
    pub(crate) subject: Arc<str>,
    /// What its references meant when it was stored. A version number can be used again later.
    pub(crate) referenced: Vec<Option<usize>>,
    /// `None` if it cannot be parsed.
    pub(crate) fingerprint: OnceLock<Option<Uuid>>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct VersionEntry {
    pub(crate) schema: usize,
    pub(crate) status: VersionStatus,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VersionStatus {
    Live,
    /// Its defaults still apply to the columns of older values.
    DeletedWithSubject,
    Deleted,
    /// It is deleted permanently, so only readers of values know it.
    Purged,
}

impl RegistryState {
    /// Takes the next record of the log. A record that is not understood changes no schema.
    ///
    /// # Errors
    /// The schemas exceed their limit.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ApiError> {
        let value = value.filter(|value| !value.is_empty());
        if let Some(schema) =
            value.and_then(|value| serde_json::from_slice::<SchemaValue>(value).ok())
        {
            return self.add_version(schema, value.map_or(0, <[u8]>::len));
        }
        self.check_room(key.len())?;
        if self.apply_other(key, value).is_none() {
            self.unreadable.get_or_insert_with(|| quoted(&String::from_utf8_lossy(key)));
        }
        Ok(())
    }

    /// Takes the records of a batch.
    ///
    /// # Errors
    /// As `apply`; the batch is damaged.
    pub fn apply_batch(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), ApiError> {
        let damaged =
            |error: RecordsError| ApiError::new(ErrorCode::RecordCorrupt, error.to_string());
        decode_records(header, batch, BATCH_RECORDS_BYTES_MAX).map_err(damaged)?.try_for_each(
            |record| {
                let record = record.map_err(damaged)?;
                self.apply(&record.key.unwrap_or_default(), record.value.as_deref())
            },
        )
    }

    fn apply_other(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        let RecordKey { keytype, subject, version } = serde_json::from_slice(key).ok()?;
        let value: Option<Value> = value.map(serde_json::from_slice).transpose().ok()?;
        let number = |name: &str| i32::try_from(value.as_ref()?[name].as_i64()?).ok();
        let text = |name: &str| value.as_ref()?[name].as_str();
        match (keytype.as_str(), &value) {
            ("SCHEMA", None) => {
                let entry =
                    self.subjects.get_mut(subject?.as_str()).and_then(|all| all.get_mut(&version?));
                entry.into_iter().for_each(|entry| entry.status = VersionStatus::Purged);
            }
            ("DELETE_SUBJECT", Some(_)) => {
                let last = number("version")?;
                for (_, entry) in
                    self.entries_mut(&subject?).filter(|(version, _)| **version <= last)
                {
                    entry.status = entry.status.max(VersionStatus::DeletedWithSubject);
                }
            }
            ("CLEAR_SUBJECT", Some(_)) => {
                let subjects = self
                    .subjects
                    .iter_mut()
                    .filter(|(name, _)| subject.as_deref().is_none_or(|it| it == &***name));
                let deleted = subjects
                    .flat_map(|(_, all)| all.values_mut())
                    .filter(|it| it.status != VersionStatus::Live);
                deleted.for_each(|entry| entry.status = VersionStatus::Purged);
            }
            ("CONFIG", _) => {
                let is_set = |name: &&str| {
                    value.as_ref().is_some_and(|it| !it[name].is_null() && it[name] != "")
                };
                let unsupported = UNSUPPORTED_SETTINGS.into_iter().find(is_set);
                let level = text("compatibilityLevel").map(str::parse).transpose().ok()?;
                set(&mut self.unsupported_settings, &mut self.bytes, subject.clone(), unsupported);
                set(&mut self.levels, &mut self.bytes, subject, level);
            }
            ("MODE", _) => set(
                &mut self.modes,
                &mut self.bytes,
                subject,
                text("mode").map(str::parse).transpose().ok()?,
            ),
            ("NOOP", _) => {
                if let Some(last) = number("lastSkippedId") {
                    self.mark_skipped(last);
                    self.adopted = self.schemas.len();
                    self.restore_at_last_skip =
                        value.as_ref().and_then(|it| it["restore"].as_u64()).unwrap_or(0);
                }
            }
            ("DELETE_SUBJECT" | "CLEAR_SUBJECT" | "CONTEXT", _) => {}
            _ => return None,
        }
        Some(())
    }

    fn add_version(&mut self, value: SchemaValue, bytes: usize) -> Result<(), ApiError> {
        let subject: Arc<str> = value.subject.as_str().into();
        let status =
            if value.deleted == Some(true) { VersionStatus::Deleted } else { VersionStatus::Live };
        let (id, version) = (value.id, value.version);
        let of_id = self.by_id.get(&id).into_iter().flatten();
        let schema = match of_id.copied().find(|known| self.schemas[*known].is_same(&value)) {
            Some(known) => known,
            None => {
                self.check_room(bytes)?;
                self.bytes += bytes;
                self.add_schema(value, &subject)
            }
        };
        let used = (schema, Arc::clone(&subject), version);
        if !self.uses.contains(&used) {
            self.check_room(0)?;
            self.bytes += 2 * subject.len() + ENTRY_BYTES;
            self.uses.insert(used);
        }
        if status == VersionStatus::Live && self.mode(Some(&subject)) == RegistryMode::Import {
            self.imported.insert(id);
        }
        self.subjects.entry(subject).or_default().insert(version, VersionEntry { schema, status });
        Ok(())
    }

    fn add_schema(&mut self, value: SchemaValue, subject: &Arc<str>) -> usize {
        let schema = SchemaText {
            format: value.schema_type.unwrap_or_default(),
            text: value.schema,
            references: value.references.unwrap_or_default(),
            metadata: value.metadata.map(|json| json.get().to_owned()),
        };
        let guid =
            value.md5.and_then(|text| Uuid::from_slice(&BASE64_STANDARD.decode(text).ok()?).ok());
        let (guid, position) = (guid.unwrap_or_else(|| guid_of_text(&schema)), self.schemas.len());
        let references = schema.references.iter();
        self.referrers.extend(
            references.clone().map(|it| (it.subject.as_str().into(), it.version, position)),
        );
        let find = |it| {
            self.referenced(context_of(subject), it).filter(|it| it.status != VersionStatus::Purged)
        };
        let referenced = references.map(|it| Some(find(it)?.schema)).collect();
        self.by_id.entry(value.id).or_default().push(position);
        self.by_guid.entry(guid).or_insert(position);
        self.schemas.push(Arc::new(StoredSchema {
            id: value.id,
            guid,
            schema,
            rule_set: value.rule_set.map(|json| json.get().to_owned()),
            subject: Arc::clone(subject),
            referenced,
            fingerprint: OnceLock::new(),
        }));
        position
    }

    fn check_room(&self, bytes: usize) -> Result<(), ApiError> {
        let message =
            || format!("the log has more than {} MiB of schemas", REGISTRY_BYTES_MAX >> 20);
        let fits = self.bytes + bytes <= REGISTRY_BYTES_MAX;
        fits.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::SchemaNotFound, message()))
    }

    /// The memory that counts against [`REGISTRY_BYTES_MAX`].
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn entries_mut(&mut self, subject: &str) -> impl Iterator<Item = (&i32, &mut VersionEntry)> {
        self.subjects.get_mut(subject).into_iter().flatten()
    }

    /// The versions of a subject whose status is at most `status_max`, in their order.
    pub(crate) fn entries(
        &self,
        subject: &str,
        status_max: VersionStatus,
    ) -> impl DoubleEndedIterator<Item = (i32, VersionEntry)> + use<'_> {
        let all = self.subjects.get(subject).into_iter().flatten();
        all.filter(move |(_, entry)| entry.status <= status_max)
            .map(|(version, entry)| (*version, *entry))
    }

    /// The subjects and versions that a schema has ever had.
    pub(crate) fn uses_of(&self, schema: usize) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let uses = self.uses.range((schema, Arc::from(""), i32::MIN)..);
        uses.take_while(move |it| it.0 == schema).map(|(_, subject, version)| (subject, *version))
    }

    fn referenced(&self, context: &str, reference: &SchemaReference) -> Option<VersionEntry> {
        let names = [format!("{context}{}", reference.subject), reference.subject.clone()];
        names
            .iter()
            .find_map(|name| self.subjects.get(name.as_str())?.get(&reference.version).copied())
    }

    /// The schemas that the references of a schema name. Compaction can put them after it in the log.
    pub(crate) fn targets_of(&self, stored: &StoredSchema) -> Result<Vec<usize>, String> {
        let target = |(reference, known): (&SchemaReference, &Option<usize>)| {
            let later = || Some(self.referenced(stored.context(), reference)?.schema);
            known.or_else(later).ok_or_else(|| {
                format!(
                    "version {} of {} is missing",
                    reference.version,
                    quoted(&reference.subject)
                )
            })
        };
        stored.schema.references.iter().zip(&stored.referenced).map(target).collect()
    }

    /// A stored schema with all that it refers to.
    pub(crate) fn source_of<'a>(
        &'a self,
        stored: &'a StoredSchema,
    ) -> Result<SchemaSource<'a>, String> {
        self.source(&stored.schema, &self.targets_of(stored)?)
    }

    /// `targets` has a schema for each reference.
    pub(crate) fn source<'a>(
        &'a self,
        schema: &'a SchemaText,
        targets: &[usize],
    ) -> Result<SchemaSource<'a>, String> {
        let mut source = SchemaSource::new(schema.format, &schema.text);
        self.collect_files(
            schema,
            targets,
            REFERENCES_DEPTH_MAX,
            &mut BTreeMap::new(),
            &mut source,
        )?;
        match source.bytes() <= SOURCE_BYTES_MAX {
            true => Ok(source),
            false => {
                Err(format!("it has more than {} MiB with its references", SOURCE_BYTES_MAX >> 20))
            }
        }
    }

    /// Adds the files of the references, and then the list of these references. `visited` has the position of each added file.
    fn collect_files<'a>(
        &'a self,
        schema: &'a SchemaText,
        targets: &[usize],
        depth_left: usize,
        visited: &mut BTreeMap<(&'a str, usize), Option<usize>>,
        source: &mut SchemaSource<'a>,
    ) -> Result<(), String> {
        let mut own = Vec::new();
        for (reference, target) in schema.references.iter().zip(targets) {
            let too_deep =
                || format!("its references are nested more than {REFERENCES_DEPTH_MAX} times");
            let (stored, depth_left) =
                (&self.schemas[*target], depth_left.checked_sub(1).ok_or_else(too_deep)?);
            let key = (reference.name.as_str(), *target);
            if let Entry::Vacant(entry) = visited.entry(key) {
                entry.insert(None);
                if visited.len() > REFERENCES_MAX {
                    return Err(format!("it uses more than {REFERENCES_MAX} other schemas"));
                } else if stored.schema.format != source.format {
                    return Err(format!(
                        "its reference {} is a schema of another type",
                        quoted(&reference.name)
                    ));
                }
                self.collect_files(
                    &stored.schema,
                    &self.targets_of(stored)?,
                    depth_left,
                    visited,
                    source,
                )?;
                visited.insert(key, Some(source.files.len()));
                source.files.push(SourceFile { name: &reference.name, text: &stored.schema.text });
            }
            own.extend(visited[&key]);
        }
        source.references.push(own);
        Ok(())
    }

    pub(crate) fn parse(&self, stored: &StoredSchema) -> Result<ParsedSchema, String> {
        ParsedSchema::parse(&self.source_of(stored)?)
    }
}

impl StoredSchema {
    /// The prefix of its subjects, such as `:.staging:`. That of the default context is empty.
    pub(crate) fn context(&self) -> &str {
        context_of(&self.subject)
    }

    /// A registry may store one schema with different spaces, or with its keys in another order.
    fn is_same(&self, other: &SchemaValue) -> bool {
        let parse = |text: &str| {
            (text.len() <= SOURCE_BYTES_MAX).then(|| serde_json::from_str::<Value>(text).ok())?
        };
        let text = &self.schema.text;
        (self.context(), self.schema.format)
            == (context_of(&other.subject), other.schema_type.unwrap_or_default())
            && (*text == other.schema
                || parse(text).is_some_and(|one| Some(one) == parse(&other.schema)))
    }
}

pub(crate) fn context_of(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    &subject[..end.map_or(0, |end| end + 3)]
}

fn set<T>(
    settings: &mut BTreeMap<Option<String>, T>,
    bytes: &mut usize,
    subject: Option<String>,
    value: Option<T>,
) {
    let entry_bytes = ENTRY_BYTES + subject.as_ref().map_or(0, String::len);
    *bytes -= settings.remove(&subject).map_or(0, |_| entry_bytes);
    if let Some(value) = value {
        *bytes += entry_bytes;
        settings.insert(subject, value);
    }
}
