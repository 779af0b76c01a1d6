//! The registry as one caller may use it. Each method checks the rights before it reads anything.
//!
//! A caller that may read a version may also read the versions that it refers to.

use crate::orders::WriterOrder;
use crate::registry::Registry;
use pyralog_access::Caller;
use pyralog_model::{Operation, PartitionId, RegistryOwner, ResourceType};
use pyralog_schemas::{
    ChangeOutcome, ChosenVersion, CompatibilityLevel, Registration, RegistryChange, RegistryCode,
    RegistryError, RegistryMode, RegistryState, SchemaFormat, SchemaPointer, SchemaText,
    SubjectVersion,
};
use std::sync::Arc;

type RegistryResult<T> = Result<T, RegistryError>;

/// The API for one caller. Each method fails with the refusals of the registry, or because it is not available.
pub struct RegistrySession {
    pub(crate) registry: Arc<Registry>,
    pub(crate) caller: Caller,
}

/// A version with the text that the caller has asked for.
#[derive(Debug)]
pub struct ShownVersion {
    /// The version.
    pub version: SubjectVersion,
    /// The text of its schema.
    pub text: String,
}

/// Which versions count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum VersionFilter {
    /// Those that are not deleted.
    #[default]
    Live,
    /// Also those that are deleted, but not permanently.
    WithDeleted,
    /// Only the latter.
    OnlyDeleted,
}

impl VersionFilter {
    fn has_deleted(self) -> bool {
        self != VersionFilter::Live
    }

    /// True if the version counts.
    pub fn accepts(self, version: &SubjectVersion) -> bool {
        self != if version.is_deleted { VersionFilter::Live } else { VersionFilter::OnlyDeleted }
    }
}

#[allow(clippy::missing_errors_doc, reason = "the type describes them")]
impl RegistrySession {
    /// The subjects that the caller may see.
    pub async fn subjects(&self, filter: VersionFilter) -> RegistryResult<Vec<Arc<str>>> {
        let state = self.registry.current().await?;
        let is_listed = |it: &&Arc<str>| {
            self.may(Operation::Describe, it)
                && (filter != VersionFilter::OnlyDeleted
                    || state.version(it, ChosenVersion::Latest, false).is_err())
        };
        Ok(state.subjects(filter.has_deleted()).filter(is_listed).cloned().collect())
    }

    /// The versions of all subjects that the caller may read.
    pub async fn all_versions(&self, filter: VersionFilter) -> RegistryResult<Vec<SubjectVersion>> {
        let state = self.registry.current().await?;
        let subjects = state.subjects(true).filter(|it| self.may(Operation::Read, it));
        Ok(subjects
            .flat_map(|it| state.versions(it, true).unwrap_or_default())
            .filter(|it| filter.accepts(it))
            .collect())
    }

    /// The versions of a subject.
    pub async fn versions(
        &self,
        subject: &str,
        filter: VersionFilter,
    ) -> RegistryResult<Vec<SubjectVersion>> {
        self.check(Operation::Read, subject)?;
        let versions = self.registry.current().await?.versions(subject, filter.has_deleted())?;
        Ok(versions.into_iter().filter(|it| filter.accepts(it)).collect())
    }

    /// One version.
    pub async fn version(
        &self,
        subject: &str,
        chosen: ChosenVersion,
        filter: VersionFilter,
    ) -> RegistryResult<SubjectVersion> {
        RegistryState::check_subject(subject)?;
        let state = self.registry.current().await?;
        self.check_readable(&state, subject, state.version(subject, chosen, filter.has_deleted()))
    }

    /// The versions that have a schema and that the caller may read. A known schema needs no leader.
    pub async fn versions_with(
        &self,
        pointer: SchemaPointer,
        must_be_current: bool,
    ) -> RegistryResult<Vec<SubjectVersion>> {
        self.caller.check_any(Operation::Read, ResourceType::Subject)?;
        let readable = |state: &RegistryState| -> RegistryResult<_> {
            let mut versions = state.versions_with(pointer)?;
            versions
                .retain(|it| state.is_used_by(it, |subject| self.may(Operation::Read, subject)));
            Ok(versions)
        };
        let versions = match readable(&self.registry.known()) {
            Ok(versions) if !versions.is_empty() && !must_be_current => versions,
            _ => readable(&*self.registry.current().await?)?,
        };
        let Some(first) = versions.first() else {
            self.caller.record_denial("read", &format!("schema {pointer}"));
            let message = format!(
                "{} may read no subject that has the schema {pointer}; `pyralog grant` adds a rule",
                self.caller.principal()
            );
            return Err(RegistryCode::Forbidden.error(message));
        };
        // This tells the audit log.
        if self.may(Operation::Read, &first.subject) {
            self.check(Operation::Read, &first.subject)?;
        }
        Ok(versions)
    }

    /// The ids of the schemas that refer to a version.
    pub async fn referrers(
        &self,
        subject: &str,
        chosen: ChosenVersion,
    ) -> RegistryResult<Vec<i32>> {
        self.check(Operation::Read, subject)?;
        let state = self.registry.current().await?;
        let referrers =
            state.referrers_of(subject, state.version(subject, chosen, true)?.version).into_iter();
        let ids = referrers
            .filter(|it| !it.is_deleted && self.may(Operation::Describe, &it.subject))
            .map(|it| it.stored.id);
        Ok(Vec::from_iter(std::collections::BTreeSet::from_iter(ids)))
    }

    /// Adds the text. With `is_serialized`, that of Protobuf is its descriptor in Base64.
    pub async fn show(
        &self,
        version: SubjectVersion,
        is_serialized: bool,
    ) -> RegistryResult<ShownVersion> {
        if !is_serialized || version.stored.schema.format != SchemaFormat::Protobuf {
            return Ok(ShownVersion { text: version.stored.schema.text.clone(), version });
        }
        let state = self.registry.known();
        self.registry
            .parse(move || Ok(ShownVersion { text: state.serialized(&version.stored)?, version }))
            .await
    }

    /// The version of a subject that has this schema. A known one needs no leader.
    pub async fn look_up(
        &self,
        subject: &str,
        schema: &SchemaText,
        filter: VersionFilter,
    ) -> RegistryResult<SubjectVersion> {
        RegistryState::check_subject(subject)?;
        let current = self.registry.current().await;
        let state = current.clone().unwrap_or_else(|_| self.registry.known());
        let is_imported = |it: &SubjectVersion| {
            state.is_used_by(it, |subject| self.may(Operation::Read, subject))
        };
        if self.may(Operation::Read, subject)
            || !state.versions(subject, true).is_ok_and(|all| all.iter().any(is_imported))
        {
            self.check(Operation::Read, subject)?;
        }
        let (snapshot, name, wanted) = (Arc::clone(&state), subject.to_owned(), schema.clone());
        let found = async {
            self.check_references(&state, schema)?;
            self.registry
                .parse(move || snapshot.look_up(&name, &wanted, filter.has_deleted()))
                .await
        };
        let found = self.check_readable(&state, subject, found.await);
        found.or_else(|error| current.and(Err(error)))
    }

    /// Why the subject would refuse a schema. With `only`, the schema is compared with that version alone.
    pub async fn incompatibilities(
        &self,
        subject: String,
        schema: SchemaText,
        only: Option<ChosenVersion>,
    ) -> RegistryResult<Vec<String>> {
        self.check(Operation::Read, &subject)?;
        let state = self.registry.current().await?;
        self.check_references(&state, &schema)?;
        let new_keys = match only {
            None => self.obstacle_to_key_schema(&subject, &schema).await?,
            Some(_) => None,
        };
        let reasons = self.registry.parse(move || state.incompatibilities(&subject, &schema, only));
        Ok(reasons.await?.into_iter().chain(new_keys).collect())
    }

    /// A serialized key has the id of its schema. So after a new version, no record of a compacted log would
    /// replace or delete an earlier one.
    async fn obstacle_to_key_schema(
        &self,
        subject: &str,
        schema: &SchemaText,
    ) -> RegistryResult<Option<String>> {
        let shen = &self.registry.shen;
        let log = subject.strip_suffix("-key").and_then(|name| shen.view().log(name));
        let Some(log) = log.filter(|log| log.settings.cleanup.policy.compacts()) else {
            return Ok(None);
        };
        let state = self.registry.current().await?;
        if state.level(Some(subject)) == CompatibilityLevel::None
            || state.versions(subject, true).is_err()
        {
            return Ok(None);
        }
        let (name, wanted) = (subject.to_owned(), schema.clone());
        let known = self.registry.parse(move || state.look_up(&name, &wanted, true)).await;
        if !known.is_err_and(|error| error.code == RegistryCode::SchemaNotFound) {
            return Ok(None);
        }
        let ids = Vec::from_iter((0..log.partitions).map(|it| PartitionId::new(log.number.0, it)));
        for watermarks in shen.for_all_nodes().records().offsets(&ids).await {
            let watermarks = watermarks?;
            if watermarks.log_start < watermarks.high {
                return Ok(Some(format!(
                    "log '{}' is compacted, and a key with a new schema would neither replace nor delete \
                     its earlier records; use a new log, or set the level of the subject to NONE",
                    log.name
                )));
            }
        }
        Ok(None)
    }

    /// Adds a version. If the subject has the schema, that needs only the right to read it, and works in a read-only registry.
    pub async fn register(&self, registration: Registration) -> RegistryResult<SubjectVersion> {
        let Registration { subject, schema, id, version } = &registration;
        RegistryState::check_subject(subject)?;
        let may_write = self.may(Operation::Write, subject);
        if (id, version) == (&None, &None)
            && (!may_write || self.may(Operation::Read, subject))
            && let Ok(known) = self.look_up(subject, schema, VersionFilter::Live).await
        {
            return Ok(known);
        }
        self.check(Operation::Write, subject)?;
        if !schema.references.is_empty() {
            self.check_references(&*self.registry.current().await?, schema)?;
        }
        if id.is_none()
            && let Some(obstacle) = self.obstacle_to_key_schema(subject, schema).await?
        {
            return Err(RegistryCode::Incompatible.error(obstacle));
        }
        let subject = subject.clone();
        let ChangeOutcome { id, versions } = self
            .registry
            .submit(WriterOrder::Change(RegistryChange::Register(registration)))
            .await?;
        self.caller.record("register", &format!("subject {subject} version {}", versions[0]));
        let stored = self
            .registry
            .known()
            .versions_with(SchemaPointer::Id(id.expect("a registration has an id")));
        let stored = stored
            .into_iter()
            .flatten()
            .find(|it| (&*it.subject, it.version) == (&subject, versions[0]));
        stored.ok_or_else(|| {
            RegistryCode::Unavailable
                .error("the schema is stored, but this node cannot read it yet; send it again")
        })
    }

    /// Deletes a version, and returns its number.
    pub async fn delete_version(
        &self,
        subject: String,
        chosen: ChosenVersion,
        is_permanent: bool,
    ) -> RegistryResult<i32> {
        self.check(Operation::Delete, &subject)?;
        // An order is repeated after a failure, so it must name its version.
        let version = match chosen {
            ChosenVersion::Number(version) => version,
            ChosenVersion::Latest => {
                self.registry.current().await?.version(&subject, chosen, is_permanent)?.version
            }
        };
        self.change(RegistryChange::DeleteVersion { subject, version, is_permanent })
            .await
            .map(|_| version)
    }

    /// Deletes all versions of a subject, and returns their numbers.
    pub async fn delete_subject(
        &self,
        subject: String,
        is_permanent: bool,
    ) -> RegistryResult<Vec<i32>> {
        self.check(Operation::Delete, &subject)?;
        Ok(self.change(RegistryChange::DeleteSubject { subject, is_permanent }).await?.versions)
    }

    /// The level that is set for a subject or for the registry, and the one that applies.
    pub async fn level(
        &self,
        subject: Option<&str>,
    ) -> RegistryResult<(Option<CompatibilityLevel>, CompatibilityLevel)> {
        subject.map_or(Ok(()), |subject| self.check(Operation::Describe, subject))?;
        let state = self.registry.current().await?;
        Ok((state.own_level(subject), state.level(subject)))
    }

    /// As `level`. The log of another registry is read-only here.
    pub async fn mode(
        &self,
        subject: Option<&str>,
    ) -> RegistryResult<(Option<RegistryMode>, RegistryMode)> {
        subject.map_or(Ok(()), |subject| self.check(Operation::Describe, subject))?;
        let state = self.registry.current().await?;
        Ok(match self.registry.owner() {
            None | Some(RegistryOwner::Pyralog) => (state.own_mode(subject), state.mode(subject)),
            Some(_) => (Some(RegistryMode::ReadOnly), RegistryMode::ReadOnly),
        })
    }

    /// Checks the right to change the settings of a subject or of the registry.
    pub fn check_may_configure(&self, subject: Option<&str>) -> RegistryResult<()> {
        match subject {
            Some(subject) => self.check(Operation::AlterConfigs, subject),
            None => Ok(self.caller.check_cluster(Operation::AlterConfigs)?),
        }
    }

    /// True if the caller may add versions but set no level, and this level applies already. The client of KafkaJS sets
    /// it after each registration, which must not fail.
    pub async fn is_level_of_writer(
        &self,
        subject: &str,
        level: CompatibilityLevel,
    ) -> RegistryResult<bool> {
        Ok(self.may(Operation::Write, subject)
            && !self.may(Operation::AlterConfigs, subject)
            && self.level(Some(subject)).await?.1 == level)
    }

    /// Sets or removes a level. Returns the one that has applied before.
    pub async fn set_level(
        &self,
        subject: Option<String>,
        level: Option<CompatibilityLevel>,
    ) -> RegistryResult<CompatibilityLevel> {
        self.check_may_configure(subject.as_deref())?;
        let before = self.registry.current().await?.level(subject.as_deref());
        self.change(RegistryChange::SetLevel { subject, level }).await.map(|_| before)
    }

    /// Sets or removes a mode. Returns the one that has applied before. An import chooses ids, which all subjects share.
    pub async fn set_mode(
        &self,
        subject: Option<String>,
        mode: Option<RegistryMode>,
        is_forced: bool,
    ) -> RegistryResult<RegistryMode> {
        self.check_may_configure(
            subject.as_deref().filter(|_| mode != Some(RegistryMode::Import)),
        )?;
        let before = self.registry.current().await?.mode(subject.as_deref());
        self.change(RegistryChange::SetMode { subject, mode, is_forced }).await.map(|_| before)
    }

    /// Takes the log `_schemas` from another registry. Returns the number of its subjects.
    pub async fn adopt(&self) -> RegistryResult<usize> {
        self.caller.check_cluster(Operation::Alter)?;
        self.registry.submit(WriterOrder::Adopt).await?;
        self.caller.record("adopt", "the schema registry");
        Ok(self.registry.known().subjects(false).count())
    }

    /// Opens the log `_schemas` to another registry.
    pub async fn release(&self) -> RegistryResult<()> {
        self.caller.check_cluster(Operation::Alter)?;
        self.registry.submit(WriterOrder::Release).await?;
        self.caller.record("release", "the schema registry");
        Ok(())
    }

    async fn change(&self, change: RegistryChange) -> RegistryResult<ChangeOutcome> {
        self.registry.submit(WriterOrder::Change(change)).await
    }

    fn may(&self, operation: Operation, subject: &str) -> bool {
        self.caller.may(operation, ResourceType::Subject, subject)
    }

    fn check(&self, operation: Operation, subject: &str) -> RegistryResult<()> {
        RegistryState::check_subject(subject)?;
        Ok(self.caller.check(operation, ResourceType::Subject, subject)?)
    }

    /// Without the right, a version that does not exist gets the same answer as one that does.
    fn check_readable(
        &self,
        state: &RegistryState,
        subject: &str,
        found: RegistryResult<SubjectVersion>,
    ) -> RegistryResult<SubjectVersion> {
        let is_imported = |it| state.is_used_by(it, |user| self.may(Operation::Read, user));
        if self.may(Operation::Read, subject) || !found.as_ref().is_ok_and(is_imported) {
            self.check(Operation::Read, subject)?;
        }
        found
    }

    /// A reference would give its schema to all readers of the new one.
    fn check_references(&self, state: &RegistryState, schema: &SchemaText) -> RegistryResult<()> {
        for reference in
            schema.references.iter().filter(|it| !self.may(Operation::Read, &it.subject))
        {
            let chosen = if reference.version < 0 {
                ChosenVersion::Latest
            } else {
                ChosenVersion::Number(reference.version)
            };
            self.check_readable(
                state,
                &reference.subject,
                state.version(&reference.subject, chosen, true),
            )?;
        }
        Ok(())
    }
}
