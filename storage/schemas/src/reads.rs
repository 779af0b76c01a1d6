//! The answers of the registry's API. They leave out the subjects of contexts.

use crate::parsed::ParsedSchema;
use crate::protobuf::ProtobufSchema;
use crate::schema::quoted;
use crate::state::{VersionEntry, VersionStatus, context_of};
use crate::{
    CompatibilityLevel, RegistryCode, RegistryError, RegistryMode, RegistryState, SchemaPointer,
    StoredSchema,
};
use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;

/// One version of a subject.
#[derive(Debug, Clone)]
pub struct SubjectVersion {
    /// The subject.
    pub subject: Arc<str>,
    /// The number of the version.
    pub version: i32,
    /// It is deleted, but not permanently.
    pub is_deleted: bool,
    /// Its schema.
    pub stored: Arc<StoredSchema>,
}

/// A version in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChosenVersion {
    /// The last one.
    Latest,
    /// The one with this number.
    Number(i32),
}

impl FromStr for ChosenVersion {
    type Err = RegistryError;

    fn from_str(text: &str) -> Result<ChosenVersion, RegistryError> {
        match (text, text.parse()) {
            ("latest" | "-1", _) => Ok(ChosenVersion::Latest),
            (_, Ok(number @ 1..)) => Ok(ChosenVersion::Number(number)),
            _ => Err(RegistryCode::VersionInvalid.error(format!(
                "{} is no version; use a number from 1 to 2147483647, or latest",
                quoted(text)
            ))),
        }
    }
}

impl RegistryState {
    /// The subjects that have a version, in their order.
    pub fn subjects(&self, with_deleted: bool) -> impl Iterator<Item = &Arc<str>> {
        let is_listed = move |subject: &&Arc<str>| {
            context_of(subject).is_empty()
                && self.entries(subject, status_max(with_deleted)).next().is_some()
        };
        self.subjects.keys().filter(is_listed)
    }

    /// The versions of a subject, in their order.
    ///
    /// # Errors
    /// It has none.
    pub fn versions(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> Result<Vec<SubjectVersion>, RegistryError> {
        let name = self.find_subject(subject, with_deleted)?;
        Ok(self
            .entries(subject, status_max(with_deleted))
            .map(|entry| self.describe(name, entry))
            .collect())
    }

    /// One version.
    ///
    /// # Errors
    /// The subject or the version does not exist.
    pub fn version(
        &self,
        subject: &str,
        chosen: ChosenVersion,
        with_deleted: bool,
    ) -> Result<SubjectVersion, RegistryError> {
        let name = self.find_subject(subject, with_deleted)?;
        Ok(self.describe(name, self.find_entry(subject, chosen, with_deleted)?))
    }

    pub(crate) fn find_entry(
        &self,
        subject: &str,
        chosen: ChosenVersion,
        with_deleted: bool,
    ) -> Result<(i32, VersionEntry), RegistryError> {
        let mut entries = self.entries(subject, status_max(with_deleted));
        let (found, name) = match chosen {
            ChosenVersion::Latest => (entries.next_back(), "latest".to_owned()),
            ChosenVersion::Number(number) => {
                (entries.find(|it| it.0 == number), number.to_string())
            }
        };
        found.ok_or_else(|| {
            RegistryCode::VersionNotFound.error(format!("Version {name} not found."))
        })
    }

    /// Some clients recognise these errors by their text.
    pub(crate) fn find_subject(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> Result<&Arc<str>, RegistryError> {
        let found = self.subjects.get_key_value(subject).map(|(name, _)| name);
        let found =
            found.filter(|_| self.entries(subject, status_max(with_deleted)).next().is_some());
        found.ok_or_else(|| {
            RegistryCode::SubjectNotFound.error(format!("Subject {} not found.", quoted(subject)))
        })
    }

    pub(crate) fn describe(
        &self,
        subject: &Arc<str>,
        (version, entry): (i32, VersionEntry),
    ) -> SubjectVersion {
        let (is_deleted, stored) =
            (entry.status != VersionStatus::Live, Arc::clone(&self.schemas[entry.schema]));
        SubjectVersion { subject: Arc::clone(subject), version, is_deleted, stored }
    }

    /// The versions that have a schema, with the deleted ones. There is at least one.
    ///
    /// # Errors
    /// There is none, or another registry has given the id to several schemas.
    pub fn versions_with(
        &self,
        pointer: SchemaPointer,
    ) -> Result<Vec<SubjectVersion>, RegistryError> {
        let id = self.id_of(pointer);
        let schemas = id.into_iter().flat_map(|id| self.schemas_with(id));
        let versions: Vec<_> = schemas.flat_map(|schema| self.versions_of_schema(schema)).collect();
        let Some(first) = versions.first() else {
            return Err(RegistryCode::SchemaNotFound.error(format!("Schema {pointer} not found")));
        };
        match versions.iter().all(|other| self.has_same_content(&first.stored, &other.stored)) {
            true => Ok(versions),
            false => Err(RegistryCode::SchemaInvalid
                .error(format!("the log _schemas has several schemas {pointer}"))),
        }
    }

    /// `None` for an unknown GUID.
    pub(crate) fn id_of(&self, pointer: SchemaPointer) -> Option<i32> {
        match pointer {
            SchemaPointer::Id(id) => Some(id),
            SchemaPointer::Guid(guid) => Some(self.schemas[*self.by_guid.get(&guid)?].id),
        }
    }

    /// The schemas of the default context that have an id.
    pub(crate) fn schemas_with(&self, id: i32) -> impl Iterator<Item = usize> {
        self.by_id
            .get(&id)
            .into_iter()
            .flatten()
            .copied()
            .filter(|it| self.schemas[*it].context().is_empty())
    }

    fn versions_of_schema(&self, schema: usize) -> impl Iterator<Item = SubjectVersion> {
        self.uses_of(schema).filter_map(move |(subject, version)| {
            let entry = self.subjects[subject][&version];
            let is_current = entry.schema == schema && entry.status != VersionStatus::Purged;
            is_current.then(|| self.describe(subject, (version, entry)))
        })
    }

    /// Compares a schema with one that may be in another registry.
    fn has_content_of(
        &self,
        own: &StoredSchema,
        registry: &RegistryState,
        other: &StoredSchema,
    ) -> bool {
        let contents = |state: &RegistryState, stored| {
            let source = state.source_of(stored).ok()?;
            let files = BTreeSet::from_iter(
                source.files.iter().map(|it| (it.name.to_owned(), it.text.to_owned())),
            );
            Some((source.format, ParsedSchema::parse(&source).ok()?.canonical_form(), files))
        };
        own.schema == other.schema && own.schema.references.is_empty()
            || contents(self, own).is_some_and(|own| Some(own) == contents(registry, other))
    }

    fn has_same_content(&self, one: &Arc<StoredSchema>, other: &Arc<StoredSchema>) -> bool {
        Arc::ptr_eq(one, other) || self.has_content_of(one, self, other)
    }

    /// True if a schema has this id, also a deleted one.
    pub fn has_id(&self, id: i32) -> bool {
        self.by_id.contains_key(&id)
    }

    /// True if an operator has chosen the id of a schema, in order to match another registry.
    pub fn is_imported(&self, id: i32) -> bool {
        self.imported.contains(&id)
    }

    /// True if each schema that has this id in another registry has it here too.
    pub fn agrees_with(&self, other: &RegistryState, id: i32) -> bool {
        let mut theirs = other.by_id.get(&id).into_iter().flatten();
        theirs.all(|position| self.has_schema_of(other, &other.schemas[*position]))
    }

    fn has_schema_of(&self, other: &RegistryState, theirs: &StoredSchema) -> bool {
        let mut own = self.by_id.get(&theirs.id).into_iter().flatten();
        own.any(|position| self.has_content_of(&self.schemas[*position], other, theirs))
    }

    /// Returns the first id that conflicts with another registry. An id conflicts if its schema is missing or different here.
    /// An id that the other registry has skipped conflicts if this registry uses it or can still assign it.
    pub fn first_conflict_with(&self, other: &RegistryState) -> Option<i32> {
        let skipped = other.last_skipped_id;
        let mut own = self.by_id.range(..=skipped).map(|(id, _)| *id);
        let missing = other.schemas.iter().find(|theirs| !self.has_schema_of(other, theirs));
        missing
            .map(|theirs| theirs.id)
            .or_else(|| own.find(|id| !other.by_id.contains_key(id)))
            .or_else(|| (self.last_id() < skipped).then_some(skipped))
    }

    /// True if a version of the subject has this schema, and is not deleted permanently.
    pub fn is_in_subject(&self, pointer: SchemaPointer, subject: &str) -> bool {
        let Some(id) = self.id_of(pointer) else { return false };
        self.entries(subject, VersionStatus::Deleted)
            .rev()
            .any(|(_, entry)| self.schemas[entry.schema].id == id)
    }

    /// The versions whose schemas name this one, with the deleted ones.
    pub fn referrers_of(&self, subject: &str, version: i32) -> Vec<SubjectVersion> {
        let subject: Arc<str> = subject.into();
        let referrers = self
            .referrers
            .range((Arc::clone(&subject), version, 0)..=(subject, version, usize::MAX));
        referrers.flat_map(|(.., schema)| self.versions_of_schema(*schema)).collect()
    }

    /// True if `accepts` is true for the subject of a version, or for one that uses the version through references.
    pub fn is_used_by(&self, version: &SubjectVersion, accepts: impl Fn(&str) -> bool) -> bool {
        let (mut open, mut visited) = (vec![version.clone()], BTreeSet::new());
        while let Some(next) = open.pop() {
            if accepts(&next.subject) {
                return true;
            }
            let referrers = self.referrers_of(&next.subject, next.version).into_iter();
            open.extend(
                referrers.filter(|it| visited.insert((Arc::clone(&it.subject), it.version))),
            );
        }
        false
    }

    /// True if `may_read` accepts a subject that has ever had this schema, or one that refers to it.
    pub(crate) fn is_readable(&self, schema: usize, may_read: &dyn Fn(&str) -> bool) -> bool {
        self.uses_of(schema).any(|(subject, _)| may_read(subject))
            || self.versions_of_schema(schema).any(|version| self.is_used_by(&version, may_read))
    }

    /// The level that is set for a subject, or for the whole registry.
    pub fn own_level(&self, subject: Option<&str>) -> Option<CompatibilityLevel> {
        self.levels.get(&subject.map(str::to_owned)).copied()
    }

    /// The level that applies.
    pub fn level(&self, subject: Option<&str>) -> CompatibilityLevel {
        self.own_level(subject).or(self.own_level(None)).unwrap_or_default()
    }

    /// The mode that is set for a subject, or for the whole registry.
    pub fn own_mode(&self, subject: Option<&str>) -> Option<RegistryMode> {
        self.modes.get(&subject.map(str::to_owned)).copied()
    }

    /// The mode that applies.
    pub fn mode(&self, subject: Option<&str>) -> RegistryMode {
        match self.own_mode(None).unwrap_or_default() {
            RegistryMode::ReadOnlyOverride => RegistryMode::ReadOnlyOverride,
            global => self.own_mode(subject).unwrap_or(global),
        }
    }

    /// The descriptor of a Protobuf schema in Base64.
    ///
    /// # Errors
    /// It cannot be compiled.
    pub fn serialized(&self, stored: &StoredSchema) -> Result<String, RegistryError> {
        let compiled = self.source_of(stored).and_then(|source| ProtobufSchema::parse(&source));
        let invalid = |cause| {
            RegistryCode::SchemaInvalid.error(format!("schema {} is invalid: {cause}", stored.id))
        };
        Ok(compiled.map_err(invalid)?.serialized())
    }

    /// Why Pyralog cannot continue this registry.
    pub fn obstacle_to_adoption(&self) -> Option<String> {
        let in_use =
            |subject: &&Arc<str>| self.entries(subject, VersionStatus::Deleted).next().is_some();
        let has_rules = |it: &&Arc<StoredSchema>| {
            it.rule_set.is_some() && self.versions_with(SchemaPointer::Id(it.id)).is_ok()
        };
        let is_ambiguous = |id: &&i32| {
            let mut schemas = self.schemas_with(**id).map(|it| &self.schemas[it]);
            schemas
                .next()
                .is_some_and(|first| schemas.any(|other| !self.has_same_content(first, other)))
        };
        if let Some(subject) =
            self.subjects.keys().filter(in_use).find(|it| !context_of(it).is_empty())
        {
            Some(format!("the subject {} is in a context", quoted(subject)))
        } else if let Some(stored) = self.schemas.iter().find(has_rules) {
            Some(format!("schema {} has a rule set", stored.id))
        } else if let Some((subject, setting)) = self.unsupported_settings.first_key_value() {
            Some(format!(
                "{} has the setting {setting}",
                subject.as_deref().map_or("the registry".to_owned(), quoted)
            ))
        } else if let Some(id) = self.by_id.keys().find(is_ambiguous) {
            Some(format!("the id {id} has several schemas"))
        } else if let Some(key) = &self.unreadable {
            Some(format!("the record with the key {key} is not understood"))
        } else {
            // Its producers could not look it up, and no later version could be checked.
            let mut versions =
                self.subjects(false).flat_map(|it| self.versions(it, false).unwrap_or_default());
            versions.find_map(|SubjectVersion { subject, version, stored, .. }| {
                let cause = self.parse(&stored).err()?;
                Some(format!(
                    "version {version} of {} is invalid: {cause}. Delete that version there",
                    quoted(&subject)
                ))
            })
        }
    }
}

fn status_max(with_deleted: bool) -> VersionStatus {
    if with_deleted { VersionStatus::Deleted } else { VersionStatus::Live }
}
