//! Compares the schema of a request with the stored ones.

use super::not_permitted;
use crate::parsed::ParsedSchema;
use crate::schema::quoted;
use crate::state::{REFERENCES_MAX, VersionEntry, VersionStatus};
use crate::{
    ChosenVersion, RegistryCode, RegistryError, RegistryState, SchemaFormat, SchemaText,
    StoredSchema, SubjectVersion,
};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use uuid::Uuid;

const SCHEMA_BYTES_MAX: usize = 1 << 20;
const NAME_BYTES_MAX: usize = 1_000;
/// The most bytes of earlier versions that one check parses.
const CHECKED_BYTES_MAX: usize = 64 << 20;
const REASONS_MAX: usize = 10;

/// A parsed schema. Its references have numbers, and its text is the one to store.
pub(super) struct NewSchema<'a> {
    state: &'a RegistryState,
    schema: SchemaText,
    parsed: ParsedSchema,
    fingerprint: Uuid,
    /// Why it can be no new version. Another registry may have stored it all the same.
    pub(super) validity: Result<(), RegistryError>,
}

impl RegistryState {
    /// The last version of a subject that has this schema.
    ///
    /// # Errors
    /// There is none, or the schema is invalid.
    pub fn look_up(
        &self,
        subject: &str,
        schema: &SchemaText,
        with_deleted: bool,
    ) -> Result<SubjectVersion, RegistryError> {
        self.find_subject(subject, with_deleted)?;
        let new = NewSchema::parse(self, schema)?;
        let found = new
            .versions_in(subject, false)
            .next()
            .or_else(|| new.versions_in(subject, with_deleted).next());
        found.ok_or_else(|| {
            new.validity
                .clone()
                .err()
                .unwrap_or_else(|| RegistryCode::SchemaNotFound.error("Schema not found"))
        })
    }

    /// Why the subject would refuse a schema. With `only`, the schema is compared with that version alone.
    ///
    /// # Errors
    /// The schema is invalid, or the version does not exist.
    pub fn incompatibilities(
        &self,
        subject: &str,
        schema: &SchemaText,
        only: Option<ChosenVersion>,
    ) -> Result<Vec<String>, RegistryError> {
        let only = match only.map(|chosen| self.find_entry(subject, chosen, false)) {
            // A first version is always compatible.
            Some(Err(_)) if only == Some(ChosenVersion::Latest) => None,
            found => found.transpose()?,
        };
        let new = NewSchema::parse(self, schema)?;
        new.validity.clone()?;
        Ok(match only {
            Some(version) => new.reasons(subject, [version]),
            None if new.versions_in(subject, false).next().is_some() => Vec::new(),
            None => new.reasons(subject, new.checked_versions(subject)),
        })
    }

    /// Equal for schemas with the same content, references and metadata.
    fn fingerprint(&self, schema: &SchemaText, parsed: &ParsedSchema, targets: &[usize]) -> Uuid {
        let guids = targets.iter().map(|target| self.schemas[*target].guid.as_u128());
        let references = BTreeSet::from_iter(schema.references.iter().zip(guids));
        let metadata = schema
            .metadata
            .as_deref()
            .and_then(|it| serde_json::from_str::<serde_json::Value>(it).ok());
        let head =
            serde_json::to_vec(&(schema.format, references, metadata)).expect("its keys are texts");
        let digest = Sha256::new_with_prefix(head).chain_update(parsed.canonical_form()).finalize();
        Uuid::from_slice(&digest[..16]).expect("it has 16 bytes")
    }

    /// Another registry has other GUIDs, so its schemas are parsed once.
    fn has_fingerprint(&self, stored: &StoredSchema, wanted: Uuid) -> bool {
        let compute = || {
            Some(self.fingerprint(
                &stored.schema,
                &self.parse(stored).ok()?,
                &self.targets_of(stored).ok()?,
            ))
        };
        stored.guid == wanted || *stored.fingerprint.get_or_init(compute) == Some(wanted)
    }
}

impl<'a> NewSchema<'a> {
    pub(super) fn parse(
        state: &'a RegistryState,
        given: &SchemaText,
    ) -> Result<NewSchema<'a>, RegistryError> {
        let invalid = |cause: String| {
            RegistryCode::SchemaInvalid
                .error(format!("the {} schema is invalid: {cause}", given.format))
        };
        check_size(given)?;
        let (mut schema, mut targets, mut names) = (given.clone(), Vec::new(), BTreeSet::new());
        for reference in &mut schema.references {
            let chosen = if reference.version == -1 {
                ChosenVersion::Latest
            } else {
                ChosenVersion::Number(reference.version)
            };
            let (name, subject) = (quoted(&reference.name), quoted(&reference.subject));
            let missing = |_| {
                invalid(format!(
                    "its reference {name} needs version {} of {subject}; register that first",
                    reference.version
                ))
            };
            let (version, entry) =
                state.find_entry(&reference.subject, chosen, true).map_err(missing)?;
            if !(1..=NAME_BYTES_MAX).contains(&reference.name.len())
                || !names.insert(reference.name.clone())
            {
                return Err(invalid(format!(
                    "the name {name} of a reference is empty, too long or repeated"
                )));
            }
            reference.version = version;
            targets.push(entry.schema);
        }
        let source = state.source(&schema, &targets).map_err(invalid)?;
        let in_text = |cause| invalid(crate::json_text::with_position(cause, &given.text));
        let parsed = ParsedSchema::parse(&source).map_err(in_text)?;
        let text = parsed.text_to_store(&source);
        let validity = text.map(|text| schema.text = text).map_err(in_text);
        // The text of a descriptor can be longer.
        if schema.text.len() > SCHEMA_BYTES_MAX {
            schema.text.clone_from(&given.text);
        }
        let fingerprint = state.fingerprint(&schema, &parsed, &targets);
        Ok(NewSchema { state, schema, parsed, fingerprint, validity })
    }

    /// The versions of a subject that have this schema, from the last one on. Equal ones come first.
    pub(super) fn versions_in(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl Iterator<Item = SubjectVersion> {
        let versions =
            self.state.versions(subject, with_deleted).unwrap_or_default().into_iter().rev();
        let (same, others): (Vec<_>, Vec<_>) = versions.partition(|it| self.is_same_as(&it.stored));
        let mut bytes_left = CHECKED_BYTES_MAX;
        same.into_iter().chain(
            others
                .into_iter()
                .filter(move |it| self.is_short_for(&it.stored, &mut bytes_left) == Some(true)),
        )
    }

    /// A serializer knows no metadata, and that of Java writes the references of Avro in place.
    fn is_short_for(&self, stored: &StoredSchema, bytes_left: &mut usize) -> Option<bool> {
        let (own, other) = (&self.schema, &stored.schema);
        let is_inlined = own.format == SchemaFormat::Avro
            && own.references.is_empty()
            && !other.references.is_empty();
        if own.metadata.is_some()
            || (other.format, &stored.rule_set) != (own.format, &None)
            || !is_inlined && other.metadata.is_none()
        {
            return None;
        }
        let source = self.state.source_of(stored).ok()?;
        *bytes_left = bytes_left.checked_sub(source.bytes() + own.text.len())?;
        let parsed = ParsedSchema::parse(&source).ok()?;
        if is_inlined {
            return Some(
                parsed.resolved_form(&source)?
                    == self.parsed.resolved_form(&self.state.source(own, &[]).ok()?)?,
            );
        }
        let bare = SchemaText { metadata: None, ..other.clone() };
        Some(
            self.state.fingerprint(&bare, &parsed, &self.state.targets_of(stored).ok()?)
                == self.fingerprint,
        )
    }

    /// A rule set may demand encryption, so a schema without it is another one.
    fn is_same_as(&self, stored: &StoredSchema) -> bool {
        (stored.schema.format, &stored.rule_set) == (self.schema.format, &None)
            && self.state.has_fingerprint(stored, self.fingerprint)
    }

    pub(super) fn check_compatible(&self, subject: &str) -> Result<(), RegistryError> {
        let is_deleted = |it: &&crate::SchemaReference| {
            self.state.find_entry(&it.subject, ChosenVersion::Number(it.version), false).is_err()
        };
        if let Some(reference) = self.schema.references.iter().find(is_deleted) {
            let message =
                format!("the reference {} names a deleted version", quoted(&reference.name));
            return Err(RegistryCode::SchemaInvalid.error(message));
        }
        let reasons = self.reasons(subject, self.checked_versions(subject));
        if reasons.is_empty() {
            return Ok(());
        }
        let (name, level) = (quoted(subject), self.state.level(Some(subject)));
        let message = format!(
            "the schema is incompatible with the subject {name}, whose level is {level}: {}",
            reasons.join("; ")
        );
        Err(RegistryCode::Incompatible.error(message))
    }

    fn checked_versions(&self, subject: &str) -> impl Iterator<Item = (i32, VersionEntry)> {
        let count = if self.state.level(Some(subject)).is_transitive() { usize::MAX } else { 1 };
        self.state.entries(subject, VersionStatus::Live).rev().take(count)
    }

    /// The reasons of the first version that has any.
    fn reasons(
        &self,
        subject: &str,
        versions: impl IntoIterator<Item = (i32, VersionEntry)>,
    ) -> Vec<String> {
        let (level, mut bytes, mut reasons) = (self.state.level(Some(subject)), 0, Vec::new());
        for (version, entry) in
            versions.into_iter().filter(|_| level.is_backward() || level.is_forward())
        {
            let old = self.state.source_of(&self.state.schemas[entry.schema]).and_then(|source| {
                bytes += source.bytes() + self.schema.text.len();
                match bytes <= CHECKED_BYTES_MAX {
                    true => ParsedSchema::parse(&source),
                    false => Err("the versions are too large; delete old ones, or use a level that is not transitive".to_owned()),
                }
            });
            let old = match old {
                Ok(old) => old,
                Err(cause) => return vec![format!("version {version} cannot be checked: {cause}")],
            };
            if level.is_backward() {
                let found = self.parsed.obstacles_to_reading(&old).into_iter();
                reasons.extend(
                    found.map(|it| format!("it cannot read the values of version {version}: {it}")),
                );
            }
            if level.is_forward() {
                let found = old.obstacles_to_reading(&self.parsed).into_iter();
                reasons.extend(
                    found.map(|it| format!("version {version} cannot read its values: {it}")),
                );
            }
            if !reasons.is_empty() {
                break;
            }
        }
        reasons.truncate(REASONS_MAX);
        reasons
    }

    /// The schema with the id that it has had before, or else with the next one.
    pub(super) fn stored(
        &self,
        subject: &str,
        next_id: Option<i32>,
    ) -> Result<Arc<StoredSchema>, RegistryError> {
        let by_guid = self.state.by_guid.get(&self.fingerprint).copied();
        let in_subject =
            self.state.entries(subject, VersionStatus::Purged).map(|(_, entry)| entry.schema);
        let mut known = in_subject
            .chain(by_guid)
            .chain(0..self.state.adopted)
            .map(|position| &self.state.schemas[position]);
        match known.find(|it| it.context().is_empty() && self.is_same_as(it)) {
            Some(known) => Ok(Arc::clone(known)),
            None => Ok(self.with_id(next_id.ok_or_else(|| not_permitted("all ids are used"))?)),
        }
    }

    /// An id keeps its schema, also after a permanent deletion.
    pub(super) fn imported(&self, id: i32) -> Result<Arc<StoredSchema>, RegistryError> {
        match self.state.schemas_with(id).map(|position| &self.state.schemas[position]).next() {
            Some(known) if self.is_same_as(known) => Ok(Arc::clone(known)),
            Some(_) => Err(not_permitted(&format!("the id {id} has another schema"))),
            None => Ok(self.with_id(id)),
        }
    }

    fn with_id(&self, id: i32) -> Arc<StoredSchema> {
        Arc::new(StoredSchema {
            id,
            guid: self.fingerprint,
            schema: self.schema.clone(),
            rule_set: None,
            subject: Arc::from(""),
            referenced: Vec::new(),
            fingerprint: OnceLock::new(),
        })
    }
}

fn check_size(schema: &SchemaText) -> Result<(), RegistryError> {
    let bytes = schema.text.len() + schema.metadata.as_ref().map_or(0, String::len);
    let cause = if bytes > SCHEMA_BYTES_MAX {
        format!("{bytes} bytes, and the limit is {SCHEMA_BYTES_MAX}; move some types to references")
    } else if schema.references.len() > REFERENCES_MAX {
        format!("more than {REFERENCES_MAX} references")
    } else {
        return Ok(());
    };
    Err(RegistryCode::SchemaTooLarge.error(format!("the schema has {cause}")))
}
