//! Decides a change of the registry, and returns its records. The state changes only when the log has them.

mod new_schema;
#[cfg(test)]
mod tests;

use crate::schema::quoted;
use crate::state::{ENTRY_BYTES, REGISTRY_BYTES_MAX, VersionStatus, context_of};
use crate::{
    ChosenVersion, CompatibilityLevel, RegistryCode, RegistryError, RegistryMode, RegistryRecord,
    RegistryState, SchemaText,
};
use new_schema::NewSchema;
use serde::{Deserialize, Serialize};

/// After a loss of records, values may use this many ids that the log lacks.
pub const SKIPPED_IDS: i32 = 100_000;
/// The ids that another registry is assumed to use, if a mirror copies its values without it.
pub const FOREIGN_SCHEMA_IDS: i32 = 100_000_000;
/// Chance adds at most one in so many of the free ids to a skip. The ids then last for a thousand skips.
const RANDOM_SHARE_OF_IDS: u64 = 128;
/// A rule can name no longer subject.
const SUBJECT_BYTES_MAX: usize = 1_000;
/// A full registry keeps room for the records of deletions.
const RESERVED_BYTES: usize = 1 << 20;

/// A request to the writer. A subject of `None` stands for the whole registry.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of the API")]
pub enum RegistryChange {
    /// Adds a version, unless the subject has its schema.
    Register(Registration),
    /// Deletes a version. Only a deleted one can be deleted permanently.
    DeleteVersion { subject: String, version: i32, is_permanent: bool },
    /// Deletes all versions, and the settings of the subject.
    DeleteSubject { subject: String, is_permanent: bool },
    /// Sets or removes a level.
    SetLevel { subject: Option<String>, level: Option<CompatibilityLevel> },
    /// Sets or removes a mode. An import beside existing versions must be forced.
    SetMode { subject: Option<String>, mode: Option<RegistryMode>, is_forced: bool },
}

/// A schema for a subject.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Registration {
    /// The subject.
    pub subject: String,
    /// The schema.
    pub schema: SchemaText,
    /// The id in an import.
    pub id: Option<i32>,
    /// The number that the version must get.
    pub version: Option<i32>,
}

/// The records of a change. There are none if nothing changes.
#[derive(Debug, Default)]
pub struct ChangePlan {
    /// They must be stored together.
    pub records: Vec<RegistryRecord>,
    /// The answer after that.
    pub outcome: ChangeOutcome,
}

/// What a change has done.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeOutcome {
    /// The id of the registered schema.
    pub id: Option<i32>,
    /// The versions that were registered or deleted.
    pub versions: Vec<i32>,
}

impl RegistryChange {
    /// The subject that it changes.
    pub fn subject(&self) -> Option<&str> {
        match self {
            RegistryChange::Register(Registration { subject, .. })
            | RegistryChange::DeleteVersion { subject, .. }
            | RegistryChange::DeleteSubject { subject, .. } => Some(subject),
            RegistryChange::SetLevel { subject, .. } | RegistryChange::SetMode { subject, .. } => {
                subject.as_deref()
            }
        }
    }
}

impl RegistryState {
    /// Refuses a name that no subject can have.
    ///
    /// # Errors
    /// It is empty or too long, has a control character, or names a context.
    pub fn check_subject(subject: &str) -> Result<(), RegistryError> {
        let cause = if !(1..=SUBJECT_BYTES_MAX).contains(&subject.len()) {
            "a subject has 1 to 1000 bytes"
        } else if subject.contains(char::is_control) {
            "it has a control character"
        } else if !context_of(subject).is_empty() || subject.starts_with(":*:") {
            "Pyralog has no contexts"
        } else {
            return Ok(());
        };
        Err(RegistryCode::SubjectInvalid
            .error(format!("the subject {} is invalid: {cause}", quoted(subject))))
    }

    /// Decides a change. This can parse many schemas.
    ///
    /// # Errors
    /// The registry refuses it.
    pub fn plan(&self, change: &RegistryChange) -> Result<ChangePlan, RegistryError> {
        change.subject().map_or(Ok(()), RegistryState::check_subject)?;
        let setting = |is_new: bool, record| ChangePlan {
            records: Vec::from_iter(is_new.then_some(record)),
            ..ChangePlan::default()
        };
        let plan = match change {
            RegistryChange::Register(registration) => self.register(registration)?,
            RegistryChange::DeleteVersion { subject, version, is_permanent } => {
                return self.delete_version(subject, *version, *is_permanent);
            }
            RegistryChange::DeleteSubject { subject, is_permanent } => {
                return self.delete_subject(subject, *is_permanent);
            }
            RegistryChange::SetLevel { subject, level } => {
                self.check_writable(subject.as_deref())?;
                setting(
                    self.own_level(subject.as_deref()) != *level,
                    RegistryRecord::level(subject.as_deref(), *level),
                )
            }
            RegistryChange::SetMode { subject, mode, is_forced } => {
                if *mode == Some(RegistryMode::Import) && !is_forced {
                    self.check_is_empty(subject.as_deref())?;
                }
                setting(
                    self.own_mode(subject.as_deref()) != *mode,
                    RegistryRecord::mode(subject.as_deref(), *mode),
                )
            }
        };
        let bytes = |value: &String| value.len() + 2 * (ENTRY_BYTES + SUBJECT_BYTES_MAX);
        let added: usize = plan.records.iter().flat_map(|it| &it.value).map(bytes).sum();
        if added > 0 && self.bytes() + added + RESERVED_BYTES > REGISTRY_BYTES_MAX {
            let message = format!(
                "the registry is full: its schemas may have {} MiB",
                REGISTRY_BYTES_MAX >> 20
            );
            return Err(RegistryCode::SchemaTooLarge.error(message));
        }
        Ok(plan)
    }

    /// The last id to skip after this many losses of records, or after the change from another registry. Values may also
    /// have the ids up to `retired`.
    ///
    /// Two restores of one backup may have no common bucket. So the skip also grows by a random amount.
    pub fn end_of_skip(&self, losses: u16, retired: i32, random: u64) -> i32 {
        let last =
            self.last_id().max(retired).saturating_add(SKIPPED_IDS.saturating_mul(losses.into()));
        let spread = (i32::MAX - last) as u64 / RANDOM_SHARE_OF_IDS + 1;
        last + (random % spread) as i32
    }

    /// Counts all free ids up to this one as skipped.
    pub fn mark_skipped(&mut self, last: i32) {
        self.last_skipped_id = self.last_skipped_id.max(last);
    }

    /// True if ids were skipped, and no schema has got a later one.
    pub fn has_just_skipped(&self) -> bool {
        self.last_skipped_id > 0 && self.last_skipped_id == self.last_id()
    }

    /// The restore that the record of the last skip names, or 0.
    pub fn restore_at_last_skip(&self) -> u64 {
        self.restore_at_last_skip
    }

    /// The greatest id that is used or skipped.
    pub fn last_id(&self) -> i32 {
        self.by_id.last_key_value().map_or(0, |(id, _)| *id).max(self.last_skipped_id)
    }

    fn register(&self, registration: &Registration) -> Result<ChangePlan, RegistryError> {
        let Registration { subject, schema, id: given_id, version: given_version } = registration;
        let (new, mode) = (NewSchema::parse(self, schema)?, self.mode(Some(subject)));
        let outcome = |id, version| ChangeOutcome { id: Some(id), versions: vec![version] };
        let is_wanted = |version: i32, id: i32| {
            given_id.is_none_or(|it| it == id) && given_version.is_none_or(|it| it == version)
        };
        if let Some(known) =
            new.versions_in(subject, false).find(|it| is_wanted(it.version, it.stored.id))
        {
            return Ok(ChangePlan {
                records: Vec::new(),
                outcome: outcome(known.stored.id, known.version),
            });
        }
        new.validity.clone()?;
        self.check_writable(Some(subject))?;
        let last_version =
            self.entries(subject, VersionStatus::Deleted).next_back().map_or(0, |it| it.0);
        let next_version = last_version
            .checked_add(1)
            .ok_or_else(|| not_permitted("the subject has its last version"));
        let (stored, version) = match (mode, given_id) {
            (RegistryMode::Import, Some(id)) => {
                (new.imported(*id)?, given_version.map_or(next_version, Ok)?)
            }
            (RegistryMode::Import, None) => {
                return Err(not_permitted("the mode is IMPORT, so a schema needs an id"));
            }
            (_, Some(_)) => return Err(not_permitted("only the mode IMPORT accepts an id")),
            (_, None) => {
                let version = next_version?;
                if given_version.is_some_and(|given| given != version) {
                    return Err(
                        RegistryCode::SchemaInvalid.error(format!("the next version is {version}"))
                    );
                }
                new.check_compatible(subject)?;
                (new.stored(subject, self.last_id().checked_add(1))?, version)
            }
        };
        if self
            .find_entry(subject, ChosenVersion::Number(version), true)
            .is_ok_and(|(_, it)| self.schemas[it.schema].id != stored.id)
        {
            return Err(not_permitted(&format!("version {version} has another schema")));
        }
        let records = vec![RegistryRecord::version(subject, version, &stored, false)];
        Ok(ChangePlan { records, outcome: outcome(stored.id, version) })
    }

    fn delete_version(
        &self,
        subject: &str,
        version: i32,
        is_permanent: bool,
    ) -> Result<ChangePlan, RegistryError> {
        let found = self.version(subject, ChosenVersion::Number(version), true)?;
        self.check_writable(Some(subject))?;
        let name = format!("version {version} of {}", quoted(subject));
        let mut records = vec![match (found.is_deleted, is_permanent) {
            (true, false) => return Err(RegistryCode::VersionDeleted.error(is_deleted(&name))),
            (false, true) => {
                return Err(RegistryCode::VersionNotDeleted.error(is_not_deleted(&name)));
            }
            (false, false) => RegistryRecord::version(subject, version, &found.stored, true),
            (true, true) => RegistryRecord::purged_version(subject, version),
        }];
        self.check_not_referenced(subject, version, None)?;
        if !is_permanent && self.entries(subject, VersionStatus::Live).count() == 1 {
            records.extend(self.remove_settings(subject));
        }
        Ok(ChangePlan { records, outcome: ChangeOutcome { id: None, versions: vec![version] } })
    }

    fn delete_subject(
        &self,
        subject: &str,
        is_permanent: bool,
    ) -> Result<ChangePlan, RegistryError> {
        let mut versions = self.versions(subject, true)?;
        self.check_writable(Some(subject))?;
        let name = format!("the subject {}", quoted(subject));
        match (versions.iter().all(|it| it.is_deleted), is_permanent) {
            (true, false) => return Err(RegistryCode::SubjectDeleted.error(is_deleted(&name))),
            (false, true) => {
                return Err(RegistryCode::SubjectNotDeleted.error(is_not_deleted(&name)));
            }
            _ => versions.retain(|it| it.is_deleted == is_permanent),
        }
        let versions = Vec::from_iter(versions.iter().map(|it| it.version));
        versions
            .iter()
            .try_for_each(|version| self.check_not_referenced(subject, *version, Some(subject)))?;
        let mut records = match is_permanent {
            true => versions
                .iter()
                .map(|version| RegistryRecord::purged_version(subject, *version))
                .collect(),
            false => vec![RegistryRecord::deleted_subject(
                subject,
                *versions.last().expect("one is live"),
            )],
        };
        records.extend(self.remove_settings(subject));
        Ok(ChangePlan { records, outcome: ChangeOutcome { id: None, versions } })
    }

    fn remove_settings(&self, subject: &str) -> impl Iterator<Item = RegistryRecord> {
        let level =
            self.own_level(Some(subject)).map(|_| RegistryRecord::level(Some(subject), None));
        level
            .into_iter()
            .chain(self.own_mode(Some(subject)).map(|_| RegistryRecord::mode(Some(subject), None)))
    }

    /// The versions of `deleted_too` do not count.
    fn check_not_referenced(
        &self,
        subject: &str,
        version: i32,
        deleted_too: Option<&str>,
    ) -> Result<(), RegistryError> {
        let mut referrers = self.referrers_of(subject, version).into_iter();
        referrers.find(|it| !it.is_deleted && Some(&*it.subject) != deleted_too).map_or(
            Ok(()),
            |referrer| {
                let (name, id) = (quoted(subject), referrer.stored.id);
                Err(RegistryCode::Referenced.error(format!(
                    "schema {id} refers to version {version} of {name}; delete that first"
                )))
            },
        )
    }

    fn check_writable(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        match self.mode(subject) {
            RegistryMode::ReadWrite | RegistryMode::Import => Ok(()),
            mode => Err(not_permitted(&format!("the mode is {mode}"))),
        }
    }

    fn check_is_empty(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        let has_versions = match subject {
            Some(subject) => self.find_subject(subject, false).is_ok(),
            None => self.subjects(false).next().is_some(),
        };
        match has_versions && self.mode(subject) != RegistryMode::Import {
            true => Err(not_permitted(
                "there are versions already; add force=true to import beside them",
            )),
            false => Ok(()),
        }
    }
}

fn not_permitted(cause: &str) -> RegistryError {
    RegistryCode::NotPermitted.error(format!("the change is not permitted: {cause}"))
}

fn is_deleted(name: &str) -> String {
    format!("{name} is deleted already; add permanent=true to delete it permanently")
}

fn is_not_deleted(name: &str) -> String {
    format!("{name} must be deleted before it can be deleted permanently")
}
