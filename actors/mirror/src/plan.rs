//! Checks a new mirror against its source, and creates it.

use crate::grants::grant_command;
use crate::group_offsets::{LONG_NAME, list_groups};
use crate::mirrors::Mirrors;
use crate::patterns::matches;
use crate::schemas::{SourceSchemas, check_may_copy};
use crate::source::{
    AskAcls, AskGroupOffsets, AskRecords, OffsetKind, SourceClient, SourceGroup, SourceMetadata,
    SourcePartitionId, source_invalid,
};
use crate::topic_settings::{settings_of, tombstone_ms};
use crate::topics::{chosen_topics, local_settings, new_log};
use futures::{StreamExt, stream};
use pyralog_api::{CreateMirrorRequest, MirrorPlan, PlannedLog};
use pyralog_directory::{DirectoryCommand, FeatureLevel, MirrorCommand, MirrorEntry, MirrorState};
use pyralog_groups::check_group_name;
use pyralog_model::{ApiError, Durability, ErrorCode, LogName, LogSettings, Offset, SCHEMAS_LOG};
use pyralog_shen::CreateLog;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NAME_BYTES_MAX: usize = 64;
const PATTERNS_BYTES_MAX: usize = 16_000;
const CONCURRENT_GROUPS: usize = 8;
const SHORT_TOMBSTONE_MS: i64 = 3_600_000;
const RATE_MIN: u64 = 10_000;

impl Mirrors {
    /// Creates a mirror, or only checks whether it could. Its logs follow within moments.
    ///
    /// # Errors
    /// The request or the file of the source is invalid, the source does not answer, or a name is taken.
    pub async fn create(&self, request: CreateMirrorRequest) -> Result<MirrorPlan, ApiError> {
        check_request(&request)?;
        let CreateMirrorRequest {
            name,
            logs,
            groups,
            rate,
            follow_deletes,
            replication_factor,
            settings,
            check,
            accept_other_schemas,
        } = request;
        let mut entry = MirrorEntry {
            state: MirrorState::Running,
            created_ms: self.node.now_ms(),
            source_cluster: String::new(),
            logs,
            groups,
            rate,
            follows_deletes: follow_deletes,
            replication_factor,
            settings,
            accepts_other_schemas: accept_other_schemas,
        };
        self.node
            .directory()
            .check_mirror_command(&MirrorCommand::Create(name.clone(), entry.clone()))?;
        let directory = self.node.directory();
        if directory.level() < FeatureLevel::MIRRORS {
            directory
                .check(&DirectoryCommand::RaiseLevel { level: FeatureLevel::MIRRORS })
                .map_err(|error| {
                    ApiError::new(
                        ErrorCode::NotSupported,
                        format!("a mirror needs a higher feature level: {error}"),
                    )
                })?;
        }
        let source = self.node.source(&name, None);
        let metadata = source.metadata().await?;
        if metadata.cluster == self.node.shen.view().cluster_id().to_string() {
            return Err(source_invalid(format!(
                "{name}.properties names this cluster, which cannot be its own source"
            )));
        }
        entry.source_cluster = metadata.cluster.clone();
        let mut plan = self.plan(&entry, &source, &metadata).await?;
        SourceSchemas::default()
            .compare(&self.node.shen, accept_other_schemas, &source, &metadata)
            .await?;
        if check {
            add_grants(&mut plan, &source, &metadata).await;
        } else {
            self.node.shen.admin().change_mirror(MirrorCommand::Create(name, entry)).await?;
        }
        Ok(plan)
    }

    async fn plan(
        &self,
        entry: &MirrorEntry,
        source: &SourceClient,
        metadata: &SourceMetadata,
    ) -> Result<MirrorPlan, ApiError> {
        let (directory, mut notes, mut logs) = (self.node.directory(), BTreeSet::new(), Vec::new());
        let is_taken = |name: &LogName| {
            directory.log(name).is_some() || directory.check_not_mirrored(name).is_err()
        };
        let mut topics = chosen_topics(&entry.logs, metadata, &directory);
        topics.retain(|(name, _)| name.as_str() != SCHEMAS_LOG || !is_taken(name));
        if let Some((name, _)) = topics.iter().find(|(name, _)| is_taken(name)) {
            let message = format!(
                "there is a log '{name}' already; delete it, or choose other topics with --logs"
            );
            return Err(ApiError::new(ErrorCode::LogExists, message));
        }
        for (name, _) in &topics {
            check_may_copy(&self.node.shen, entry.accepts_other_schemas, name).await?;
        }
        let names: Vec<&str> = topics.iter().map(|(name, _)| name.as_str()).collect();
        if metadata.topics.contains_key(SCHEMAS_LOG) && !names.contains(&SCHEMAS_LOG) {
            notes.insert(format!("{SCHEMAS_LOG} is not copied, because this cluster has its own; import each new schema of the source here too, with its id"));
        }
        let unused =
            entry.logs.iter().filter(|pattern| !names.iter().any(|name| matches(pattern, name)));
        notes.extend(unused.map(|pattern| {
            format!("no topic matches {pattern:?} yet, or the login may not describe it")
        }));
        let ids = || {
            topics.iter().flat_map(|(name, topic)| {
                (0..topic.partitions()).map(move |it| (name.to_string(), it))
            })
        };
        let ids: Vec<_> = ids().collect();
        let starts = source.each_offset(metadata, ids.clone(), OffsetKind::Start).await;
        let ends = source.each_offset(metadata, ids, OffsetKind::StableEnd).await;
        if let Some(error) = starts.values().chain(ends.values()).find_map(|it| it.as_ref().err()) {
            // One partition without a leader must not keep all others waiting.
            if error.code != ErrorCode::SourceUnavailable || ends.values().all(Result::is_err) {
                return Err(error.clone());
            }
            notes.insert(format!("some partitions will wait: {error}"));
        }
        check_read_rights(source, metadata, &ends).await?;
        for ((name, topic), settings) in
            topics.iter().zip(settings_of(source, metadata, &names, &directory).await?)
        {
            let settings = settings?;
            let create = CreateLog {
                validate_only: true,
                ..new_log(entry, name, topic.partitions(), &settings.copied)
            };
            let checked = self.node.shen.admin().create_log(create.clone()).await;
            checked
                .map_err(|error| ApiError::new(error.code, format!("topic '{name}': {error}")))?;
            let length = |number| {
                let id = (name.to_string(), number);
                starts[&id]
                    .as_ref()
                    .ok()
                    .zip(ends[&id].as_ref().ok())
                    .map_or(0, |(start, end)| end.0.saturating_sub(start.0))
            };
            if let Some(kept_ms) =
                tombstone_ms(&settings.copied).filter(|ms| *ms < SHORT_TOMBSTONE_MS)
            {
                notes.insert(format!("topic '{name}' has delete.retention.ms={kept_ms}; a copy that takes longer can miss tombstones, and stops"));
            }
            if local_settings(entry, name, &settings.copied).count() < entry.settings.len() {
                notes.insert(format!("topic '{name}' does not get all settings of --set, because it is compacted or has schemas"));
            }
            notes.extend(settings.refused);
            logs.push(PlannedLog {
                name: name.to_string(),
                partitions: topic.partitions(),
                offsets: (0..topic.partitions()).map(length).fold(0, u64::saturating_add),
                settings: create.settings.into_iter().collect(),
            });
        }
        let listing = list_groups(source, metadata, &entry.groups).await;
        notes.extend(
            listing
                .errors
                .first()
                .map(|error| format!("the list of groups is incomplete: {error}")),
        );
        let (chosen, mut groups) = (BTreeSet::from_iter(names), Vec::new());
        let asked = Vec::from_iter(
            listing
                .groups
                .iter()
                .map(|(address, it)| reads_any(source, address, &it.name, &chosen)),
        );
        let answers: Vec<_> = stream::iter(asked).buffered(CONCURRENT_GROUPS).collect().await;
        for ((_, SourceGroup { name, .. }), reads) in listing.groups.into_iter().zip(answers) {
            match reads {
                Ok(false) => {}
                Ok(true) if check_group_name(&name).is_ok() => groups.push(name),
                Ok(true) => _ = notes.insert(format!("group {name:?} is not copied: {LONG_NAME}")),
                Err(error) => {
                    _ = notes.insert(format!("the offsets of group {name:?} are unknown: {error}"))
                }
            }
        }
        if groups.is_empty() && !entry.groups.is_empty() && listing.errors.is_empty() {
            notes.insert(
                "no group has offsets in these topics yet, or the login may not describe it"
                    .to_owned(),
            );
        }
        Ok(MirrorPlan {
            source_cluster: metadata.cluster.clone(),
            logs,
            groups,
            grants: Vec::new(),
            notes: notes.into_iter().collect(),
        })
    }
}

/// Fetches from the end of one partition of each topic. No other request needs the right to read.
async fn check_read_rights(
    source: &SourceClient,
    metadata: &SourceMetadata,
    ends: &BTreeMap<SourcePartitionId, Result<Offset, ApiError>>,
) -> Result<(), ApiError> {
    let (mut by_broker, mut topics) = (BTreeMap::<&str, Vec<_>>::new(), BTreeSet::new());
    for ((topic, number), end) in ends {
        if let (Ok(end), Ok((address, partition))) = (end, metadata.leader_of(topic, *number))
            && topics.insert(topic)
        {
            by_broker.entry(address).or_default().push((partition, *end));
        }
    }
    for (address, partitions) in by_broker {
        let request = AskRecords { partitions: &partitions, bytes_max: 1, wait: Duration::ZERO };
        let Ok(mut fetched) = source.call(address, &request).await else { continue };
        let mut errors =
            partitions.iter().filter_map(|(it, _)| it.take_answer(&mut fetched.partitions).err());
        errors.find(|error| error.code == ErrorCode::SourceInvalid).map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// True if the group has an offset in one of these topics.
async fn reads_any(
    source: &SourceClient,
    address: &str,
    group: &str,
    topics: &BTreeSet<&str>,
) -> Result<bool, ApiError> {
    let offsets = source.call(address, &AskGroupOffsets { group, is_stable: false }).await??;
    Ok(offsets
        .iter()
        .any(|((topic, _), offset)| topics.contains(topic.as_str()) && !matches!(offset, Ok(None))))
}

async fn add_grants(plan: &mut MirrorPlan, source: &SourceClient, metadata: &SourceMetadata) {
    plan.notes.push(
        "users, rules, quotas, share groups, counters, programs and durable actors are not copied"
            .to_owned(),
    );
    let Some(address) = metadata.brokers.values().next() else { return };
    match source.call(address, &AskAcls).await.flatten() {
        Ok(acls) => {
            for acl in acls {
                match grant_command(&acl) {
                    Some(command) => plan.grants.push(command),
                    None => plan.notes.push(format!(
                        "no command matches an ACL of {:?} for {:?}",
                        acl.principal, acl.name
                    )),
                }
            }
        }
        Err(error) => plan.notes.push(format!("the ACLs of the source are unknown: {error}")),
    }
}

fn check_request(request: &CreateMirrorRequest) -> Result<(), ApiError> {
    let require = |holds: bool, message: &str| {
        holds.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::RequestInvalid, message))
    };
    // The name becomes part of a path.
    let is_plain = request.name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    require(
        is_plain && (1..=NAME_BYTES_MAX).contains(&request.name.len()),
        "the name of a mirror has 1 to 64 letters, digits, '-' and '_'",
    )?;
    require(!request.logs.is_empty(), "a mirror needs a pattern for its logs, such as '*'")?;
    let bytes: usize =
        request.logs.iter().chain(&request.groups).map(|pattern| pattern.len() + 1).sum();
    require(
        bytes <= PATTERNS_BYTES_MAX,
        "the patterns of a mirror have at most 16,000 bytes together; use '*' in them",
    )?;
    require(
        request.rate.is_none_or(|rate| rate >= RATE_MIN),
        "the rate must be at least 10KB per second",
    )?;
    for pattern in &request.logs {
        LogName::for_user(&pattern.replace('*', "x")).map_err(|error| {
            let message =
                format!("no log can match {pattern:?}, in which only '*' is special: {error}");
            ApiError::new(ErrorCode::LogNameInvalid, message)
        })?;
    }
    let mut settings = LogSettings::default();
    for (key, value) in &request.settings {
        settings
            .set(key, value)
            .map_err(|error| ApiError::new(ErrorCode::SettingInvalid, error.to_string()))?;
    }
    require(
        settings.durability == Durability::Fsync,
        "a mirrored log needs pyralog.durability=fsync",
    )
}
