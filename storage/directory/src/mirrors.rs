//! Mirrors, and the logs that they copy from other clusters.
//!
//! ```text
//!   claim ──▶ Mirroring ◀──▶ Promoting ──▶ Promoted        each becomes Deleted with its log
//!                 ▲ ▼
//!              Replacing                                   becomes Mirroring without its log
//! ```
//!
//! A mirror claims a name before it creates the log. So no client can ever write to that log before its promotion.
//! The entry outlives the log, so that the mirror does not create it again.

use crate::directory::Directory;
use pyralog_model::{ApiError, ErrorCode, LogName, LogNumber, LogSettings};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most mirrors of a cluster.
pub const MIRRORS_MAX: usize = 16;
/// A change has about 1 KB at most, unless it lists partitions.
const LOGS_PER_COMMAND: usize = 50;

/// All mirrors of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTable {
    /// The mirrors, by name.
    pub mirrors: BTreeMap<String, MirrorEntry>,
    /// The names that they have claimed.
    pub logs: BTreeMap<LogName, MirroredLog>,
}

/// A mirror. Its name is also that of the file with the addresses and the login of its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorEntry {
    /// Whether it copies.
    pub state: MirrorState,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// The id of the source cluster.
    pub source_cluster: String,
    /// Patterns for the names of topics.
    pub logs: Vec<String>,
    /// Patterns for the names of groups.
    pub groups: Vec<String>,
    /// The bytes per second that each node may fetch.
    pub rate: Option<u64>,
    /// The logs begin where their topics do.
    pub follows_deletes: bool,
    /// The replicas of each new partition.
    pub replication_factor: Option<u16>,
    /// Settings of new logs, which take precedence over those of the source.
    pub settings: BTreeMap<String, String>,
    /// The ids of the source's schemas may mean other schemas here.
    pub accepts_other_schemas: bool,
}

/// Whether a mirror copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorState {
    /// It does.
    Running,
    /// It waits for an operator.
    Paused,
    /// Its entry stays until none of its logs is read-only.
    Deleted,
}

/// A name that a mirror has claimed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredLog {
    /// The name of the mirror.
    pub mirror: String,
    /// Who may write to the log.
    pub stage: MirrorStage,
    /// The id of the topic. It is all zeros if the source has no ids.
    pub topic_id: [u8; 16],
    /// The settings of the topic when they were last copied.
    pub settings: BTreeMap<String, String>,
    /// The log has all that the topic had at this time, in milliseconds since 1970. It is raised rarely.
    pub complete_ms: i64,
    /// The partitions whose source has lost copied records. The records that show it may expire.
    pub diverged: BTreeSet<u32>,
    /// The partitions that may have begun after offset 0 when the log was created. In any other one, a later start is a gap.
    pub trimmed: BTreeSet<u32>,
}

/// Who may write to a mirrored log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorStage {
    /// Only the mirror.
    Mirroring,
    /// Nobody, until all leaders have confirmed their ends.
    Promoting {
        /// The source is not asked, and the log gets a gap.
        is_forced: bool,
        /// Distinguishes the attempts. It is the time of the request in milliseconds since 1970.
        since_ms: i64,
    },
    /// Clients.
    Promoted {
        /// The sum of the ends of all partitions of the topic. `None` after a forced promotion.
        source_ends: Option<u64>,
    },
    /// The log was deleted. A new one with this name is an ordinary log.
    Deleted,
    /// Nobody. The log is being deleted, and the mirror keeps the name for a new one.
    Replacing,
}

/// A change of the mirrors. Variants can only be added at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorCommand {
    /// Adds a mirror.
    Create(String, MirrorEntry),
    /// Pauses, resumes or deletes a mirror.
    SetState(String, MirrorState),
    /// Changes logs of a mirror. All changes are made, or none.
    ChangeLogs(String, Vec<(LogName, MirroredLogChange)>),
    /// Sets [`MirrorEntry::accepts_other_schemas`]. It needs feature level 8.
    AcceptOtherSchemas(String),
}

/// One change in [`MirrorCommand::ChangeLogs`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirroredLogChange {
    /// Adds the entry. No log may have the name, except during the restore of the cluster.
    Claim(MirroredLog),
    /// Replaces [`MirroredLog::topic_id`] and [`MirroredLog::settings`].
    Topic([u8; 16], BTreeMap<String, String>),
    /// Adds to [`MirroredLog::diverged`], if the name still belongs to this log.
    Diverged(LogNumber, Vec<u32>),
    /// Clears [`MirroredLog::diverged`].
    ForgetDivergence,
    /// Replaces [`MirroredLog::trimmed`].
    Trimmed(BTreeSet<u32>),
    /// Raises [`MirroredLog::complete_ms`].
    CompleteAt(i64),
    /// Changes the stage of a read-only log, unless somebody else has changed it since.
    Stage {
        /// The current stage.
        from: MirrorStage,
        /// The next stage.
        to: MirrorStage,
    },
    /// Stores [`LogSettings::promoted_ms`] while the log is being promoted. It needs feature level 8.
    PromotedAt(i64),
}

impl MirrorCommand {
    /// As many commands as these changes need.
    pub fn for_logs(
        mirror: &str,
        changes: Vec<(LogName, MirroredLogChange)>,
    ) -> Vec<MirrorCommand> {
        let command = |chunk: &[_]| MirrorCommand::ChangeLogs(mirror.to_owned(), chunk.to_vec());
        changes.chunks(LOGS_PER_COMMAND).map(command).collect()
    }
}

impl MirroredLog {
    /// An entry that knows nothing about its topic.
    pub fn new(mirror: &str, stage: MirrorStage) -> MirroredLog {
        let (topic_id, settings, complete_ms, diverged, trimmed) = Default::default();
        MirroredLog {
            mirror: mirror.to_owned(),
            stage,
            topic_id,
            settings,
            complete_ms,
            diverged,
            trimmed,
        }
    }

    /// True if retention must keep what the source still has. Kafka keeps expired records until their whole segment has
    /// expired. A limit that is lower here than at the source is the operator's choice, and applies at once.
    pub fn keeps_records_of_source(&self, own: &LogSettings) -> bool {
        let is_lowered = |key: &str, limit: Option<u64>| {
            let copied = self.settings.get(key).map(|value| value.parse().unwrap_or(u64::MAX));
            limit.zip(copied).is_some_and(|(limit, copied)| limit < copied)
        };
        self.stage.is_read_only()
            && !is_lowered("retention.ms", own.cleanup.retention_ms)
            && !is_lowered("retention.bytes", own.cleanup.retention_bytes)
    }

    fn apply(&mut self, change: &MirroredLogChange) {
        match change {
            MirroredLogChange::Claim(log) => *self = log.clone(),
            MirroredLogChange::Topic(id, settings) => {
                (self.topic_id, self.settings) = (*id, settings.clone())
            }
            MirroredLogChange::Diverged(_, partitions) => self.diverged.extend(partitions),
            MirroredLogChange::ForgetDivergence => self.diverged.clear(),
            MirroredLogChange::Trimmed(partitions) => self.trimmed.clone_from(partitions),
            MirroredLogChange::CompleteAt(time_ms) => {
                self.complete_ms = self.complete_ms.max(*time_ms)
            }
            MirroredLogChange::Stage { to, .. } => self.stage = *to,
            MirroredLogChange::PromotedAt(_) => {}
        }
    }
}

impl MirrorStage {
    /// True if clients cannot write.
    pub fn is_read_only(self) -> bool {
        matches!(
            self,
            MirrorStage::Mirroring | MirrorStage::Promoting { .. } | MirrorStage::Replacing
        )
    }
}

impl MirrorTable {
    /// The mirror with this name.
    ///
    /// # Errors
    /// `mirror-not-found`.
    pub fn mirror(&self, name: &str) -> Result<&MirrorEntry, ApiError> {
        self.mirrors.get(name).ok_or_else(|| {
            let message = format!("there is no mirror '{name}'; `pyralog mirror status` lists all");
            ApiError::new(ErrorCode::MirrorNotFound, message)
        })
    }

    /// The names that a mirror has claimed.
    pub fn logs_of<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a LogName, &'a MirroredLog)> {
        self.logs.iter().filter(move |(_, log)| log.mirror == mirror)
    }

    /// The table of a restored cluster. Its mirrors are paused. Its logs may be older than the times in this table.
    pub fn for_restore(&self) -> MirrorTable {
        let mut table = self.clone();
        table.mirrors.values_mut().for_each(|mirror| mirror.state = MirrorState::Paused);
        table.logs.values_mut().for_each(|log| log.complete_ms = 0);
        table
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.logs.values().all(|log| self.mirrors.contains_key(&log.mirror))
    }
}

impl Directory {
    /// The mirrors and their logs.
    pub fn mirrors(&self) -> &Arc<MirrorTable> {
        &self.mirrors
    }

    /// The entry of a log that a mirror has created.
    pub fn mirrored_log(&self, number: LogNumber) -> Option<&MirroredLog> {
        self.mirrors.logs.get(&self.log_by_number(number)?.name)
    }

    /// Refuses a log that only its mirror may change.
    ///
    /// # Errors
    /// `log-mirrored`.
    pub fn check_not_mirrored(&self, name: &LogName) -> Result<(), ApiError> {
        let Some(log) = self.mirrors.logs.get(name).filter(|log| log.stage.is_read_only()) else {
            return Ok(());
        };
        let message = format!(
            "log '{name}' is a read-only mirror; write to its source, or run \
             `pyralog mirror promote {} --log {name}`",
            log.mirror
        );
        Err(ApiError::new(ErrorCode::LogMirrored, message))
    }

    /// Checks a command, whatever the feature level is.
    ///
    /// # Errors
    /// The mirror exists already or is missing, or a log has changed.
    pub fn check_mirror_command(&self, command: &MirrorCommand) -> Result<(), ApiError> {
        match command {
            MirrorCommand::Create(name, _) if self.mirrors.mirrors.contains_key(name) => {
                let message = format!(
                    "there is a mirror '{name}' already; see `pyralog mirror status {name}`"
                );
                Err(ApiError::new(ErrorCode::MirrorExists, message))
            }
            MirrorCommand::Create(..) if self.mirrors.mirrors.len() >= MIRRORS_MAX => {
                let message = format!("a cluster has at most {MIRRORS_MAX} mirrors");
                Err(ApiError::new(ErrorCode::RequestInvalid, message))
            }
            MirrorCommand::Create(..) => Ok(()),
            MirrorCommand::SetState(name, _) | MirrorCommand::AcceptOtherSchemas(name) => {
                self.mirrors.mirror(name).map(drop)
            }
            MirrorCommand::ChangeLogs(mirror, changes) => {
                self.mirrors.mirror(mirror)?;
                changes
                    .iter()
                    .try_for_each(|(name, change)| self.check_log_change(mirror, name, change))
            }
        }
    }

    fn check_log_change(
        &self,
        mirror: &str,
        name: &LogName,
        change: &MirroredLogChange,
    ) -> Result<(), ApiError> {
        let (entry, exists) = (self.mirrors.logs.get(name), self.log(name).is_some());
        let own = entry.filter(|log| log.mirror == mirror);
        let is_possible = match change {
            MirroredLogChange::Claim(log) => {
                let is_free = entry.is_none_or(|it| it.stage == MirrorStage::Deleted);
                log.mirror == mirror
                    && !name.is_internal()
                    && (is_free && !exists || self.restoring_from().is_some())
            }

            MirroredLogChange::Stage { from, .. } => {
                from.is_read_only() && own.is_some_and(|log| log.stage == *from)
            }
            MirroredLogChange::PromotedAt(_) => {
                exists && own.is_some_and(|log| matches!(log.stage, MirrorStage::Promoting { .. }))
            }
            MirroredLogChange::Diverged(number, _) => {
                own.is_some() && self.log(name).is_some_and(|log| log.number == *number)
            }
            _ => own.is_some(),
        };
        let message =
            || format!("log '{name}' of mirror '{mirror}' was changed meanwhile; try again");
        is_possible.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::Unavailable, message()))
    }

    pub(crate) fn execute_mirror_command(&mut self, command: &MirrorCommand) {
        let MirrorTable { mirrors, logs } = Arc::make_mut(&mut self.mirrors);
        match command {
            MirrorCommand::Create(name, entry) => _ = mirrors.insert(name.clone(), entry.clone()),
            MirrorCommand::SetState(name, state) => {
                mirrors.get_mut(name).expect("the command was validated").state = *state;
            }
            MirrorCommand::AcceptOtherSchemas(name) => {
                mirrors.get_mut(name).expect("the command was validated").accepts_other_schemas =
                    true;
            }
            MirrorCommand::ChangeLogs(_, changes) => {
                for (name, change) in changes {
                    match change {
                        MirroredLogChange::Claim(log) => _ = logs.insert(name.clone(), log.clone()),
                        _ => logs.get_mut(name).expect("the command was validated").apply(change),
                    }
                }
                for (name, change) in changes {
                    if let MirroredLogChange::PromotedAt(unix_ms) = *change {
                        let number = self.log(name).expect("the command was validated").number;
                        self.change_log(number, |log| log.entry.settings.set_promoted_ms(unix_ms));
                    }
                }
            }
        }
        self.forget_deleted_mirrors();
    }

    pub(crate) fn on_log_deleted(&mut self, name: &LogName) {
        if self.mirrors.logs.contains_key(name) {
            let log = Arc::make_mut(&mut self.mirrors).logs.get_mut(name).expect("it is there");
            let stage = if log.stage == MirrorStage::Replacing {
                MirrorStage::Mirroring
            } else {
                MirrorStage::Deleted
            };
            *log = MirroredLog::new(&log.mirror, stage);
            self.forget_deleted_mirrors();
        }
    }

    fn forget_deleted_mirrors(&mut self) {
        let MirrorTable { mirrors, logs } = Arc::make_mut(&mut self.mirrors);
        let is_needed = |mirror: &str| {
            logs.iter().any(|(name, log)| {
                log.mirror == mirror && log.stage.is_read_only() && self.names.contains_key(name)
            })
        };
        mirrors.retain(|name, mirror| mirror.state != MirrorState::Deleted || is_needed(name));
        logs.retain(|_, log| mirrors.contains_key(&log.mirror));
    }
}
