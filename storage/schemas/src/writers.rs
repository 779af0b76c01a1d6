//! Finds the schemas that may have written the values with one id, and prepares them for the columns of a log.

use crate::avro::{self, AvroSchema};
use crate::parsed::{ParsedSchema, SchemaSource};
use crate::protobuf::{ProtobufLayout, ProtobufSchema};
use crate::state::VersionStatus;
use crate::{RegistryState, SchemaFormat};
use crc_fast::{CrcAlgorithm, Digest};
use std::collections::BTreeSet;

/// The most schemas that are tried on a value.
const CANDIDATES_MAX: usize = 16;
/// The most later versions, and the most earlier ones, that give names to the fields of a schema.
const OTHER_VERSIONS_MAX: usize = 100;

/// There are none for JSON Schema.
#[derive(Debug, Default)]
pub(crate) struct WriterSchemas {
    pub(crate) schemas: Vec<WriterSchema>,
    /// It changes if a value could get other JSON.
    pub(crate) digest: u64,
    pub(crate) bytes: usize,
}

#[derive(Debug)]
pub(crate) enum WriterSchema {
    Avro(AvroSchema),
    Protobuf(ProtobufLayout),
}

/// The names of a log and of its columns.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogColumns {
    pub(crate) name: String,
    pub(crate) columns: BTreeSet<String>,
}

impl RegistryState {
    /// The Avro and Protobuf schemas with an id. For a log, its subject chooses among them, and then the default context.
    pub(crate) fn candidates(&self, id: i32, log: Option<&LogColumns>) -> Vec<usize> {
        let mut candidates = self.by_id.get(&id).cloned().unwrap_or_default();
        if let Some(log) = log {
            let rank = |it: &usize| {
                (self.subject_of(*it, log).is_some(), self.schemas[*it].context().is_empty())
            };
            let best = candidates.iter().map(rank).max();
            candidates.retain(|it| Some(rank(it)) == best);
        }
        candidates.retain(|it| self.schemas[*it].schema.format != SchemaFormat::Json);
        candidates
    }

    /// For the columns of a log, the schemas get the defaults of later versions, and the names of all versions.
    pub(crate) fn writers(
        &self,
        id: i32,
        log: Option<&LogColumns>,
    ) -> Result<WriterSchemas, String> {
        let candidates = self.candidates(id, log);
        if candidates.len() > CANDIDATES_MAX {
            return Err(format!("it has more than {CANDIDATES_MAX} definitions"));
        }
        let (mut found, mut digest) =
            (WriterSchemas::default(), Digest::new(CrcAlgorithm::Crc64Nvme));
        for candidate in candidates {
            let source = self.source_of(&self.schemas[candidate])?;
            let mut schema = WriterSchema::parse(&source)?;
            let added = log.filter(|log| !log.columns.is_empty()).map(|log| {
                let later = schema.resolve(self.later_versions(candidate, log), &log.columns)?;
                let earlier = self.earlier_versions(candidate, log);
                Ok::<_, String>(later + &schema.add_earlier_names(earlier, &log.columns))
            });
            let added = added.transpose()?;
            for text in source.texts().into_iter().chain(added.as_deref()) {
                digest.update(text.as_bytes());
                found.bytes += text.len();
            }
            found.schemas.push(schema);
        }
        Ok(WriterSchemas { digest: digest.finalize(), ..found })
    }

    fn subject_of(&self, schema: usize, log: &LogColumns) -> Option<&str> {
        let wanted = format!("{}{}-value", self.schemas[schema].context(), log.name);
        self.uses_of(schema).map(|(subject, _)| &**subject).find(|subject| *subject == wanted)
    }

    /// The subject whose other versions give a schema their defaults and names.
    fn subject_of_versions(&self, schema: usize, log: &LogColumns) -> &str {
        self.subject_of(schema, log).unwrap_or(&self.schemas[schema].subject)
    }

    /// The subject with other schemas that the columns of a log would show in the values of this one.
    pub(crate) fn subject_shown_by(&self, schema: usize, log: &LogColumns) -> Option<&str> {
        let subject = self.subject_of_versions(schema, log);
        let mut versions = self.entries(subject, VersionStatus::Purged);
        (!log.columns.is_empty() && versions.any(|(_, entry)| entry.schema != schema))
            .then_some(subject)
    }

    /// The valid versions after a schema, from the oldest on.
    fn later_versions(
        &self,
        schema: usize,
        log: &LogColumns,
    ) -> impl Iterator<Item = WriterSchema> + use<'_> {
        let subject = self.subject_of_versions(schema, log);
        let later = self
            .entries(subject, VersionStatus::Purged)
            .map(|(_, entry)| entry)
            .skip_while(|it| it.schema != schema);
        let later = Vec::from_iter(
            later.skip(1).filter(|it| it.status <= VersionStatus::DeletedWithSubject),
        );
        let omitted = later.len().saturating_sub(OTHER_VERSIONS_MAX);
        later
            .into_iter()
            .skip(omitted)
            .flat_map(|it| WriterSchema::parse(&self.source_of(&self.schemas[it.schema])?))
    }

    /// The versions before a schema, from the newest on. A column keeps its name also if that version is deleted.
    fn earlier_versions(
        &self,
        schema: usize,
        log: &LogColumns,
    ) -> impl Iterator<Item = WriterSchema> + use<'_> {
        let subject = self.subject_of_versions(schema, log);
        let versions = self.entries(subject, VersionStatus::Purged).rev();
        versions
            .map(|(_, entry)| entry.schema)
            .skip_while(move |other| *other != schema)
            .skip(1)
            .take(OTHER_VERSIONS_MAX)
            .flat_map(|other| WriterSchema::parse(&self.source_of(&self.schemas[other])?))
    }

    /// The newest version of a subject that is not deleted by itself.
    pub(crate) fn newest(&self, subject: &str) -> Option<Result<ParsedSchema, String>> {
        let (_, entry) = self.entries(subject, VersionStatus::DeletedWithSubject).next_back()?;
        Some(self.parse(&self.schemas[entry.schema]))
    }
}

impl WriterSchema {
    fn parse(source: &SchemaSource<'_>) -> Result<WriterSchema, String> {
        match source.format {
            SchemaFormat::Avro => AvroSchema::parse(&source.texts()).map(WriterSchema::Avro),
            SchemaFormat::Protobuf => {
                Ok(WriterSchema::Protobuf(ProtobufSchema::parse(source)?.layout()))
            }
            SchemaFormat::Json => Err("its values need no conversion".to_owned()),
        }
    }

    /// Gives each field the columns that are named after it in earlier versions. Returns them for the digest.
    fn add_earlier_names(
        &mut self,
        earlier: impl Iterator<Item = WriterSchema>,
        columns: &BTreeSet<String>,
    ) -> String {
        match self {
            WriterSchema::Avro(schema) => {
                let earlier = earlier.filter_map(|version| match version {
                    WriterSchema::Avro(schema) => Some(schema),
                    WriterSchema::Protobuf(_) => None,
                });
                avro::add_earlier_names(schema, earlier, columns)
            }
            WriterSchema::Protobuf(layout) => {
                let earlier = earlier.filter_map(|version| match version {
                    WriterSchema::Protobuf(layout) => Some(layout),
                    WriterSchema::Avro(_) => None,
                });
                layout.add_earlier_names(earlier, columns)
            }
        }
    }

    /// Returns what the later versions have added, for the digest.
    fn resolve(
        &mut self,
        later: impl Iterator<Item = WriterSchema>,
        columns: &BTreeSet<String>,
    ) -> Result<String, String> {
        match self {
            WriterSchema::Avro(schema) => {
                let later = later
                    .filter_map(|it| if let WriterSchema::Avro(it) = it { Some(it) } else { None });
                avro::resolve(schema, later, columns)
            }
            WriterSchema::Protobuf(layout) => {
                let later = later.filter_map(|it| {
                    if let WriterSchema::Protobuf(it) = it { Some(it) } else { None }
                });
                Ok(later.map(|it| layout.resolve(&it, columns)).collect())
            }
        }
    }
}
