//! The catalog of a cluster: what a restore needs of its directory and its counters.

use crate::document::{BucketDocument, TierFormatError, from_postcard};
use pyralog_directory::{
    AccessState, ClusterSettings, Directory, DirectoryVersion, LogEntry, LogOrigin, LostCommits,
    MirrorTable, Revocations, floor_after_restore,
};
use pyralog_model::{CounterMode, CounterName, CounterNumber, LeaderEpoch, LogNumber, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Stores round their times to seconds. A floor of time that is too high would keep a cluster ahead of its clocks.
const CLOCK_ERROR_MS: i64 = 1_000;

/// The logs and counters of a cluster. `default()` is the state before the first catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupCatalog {
    /// One more than that of the previous catalog.
    pub number: u64,
    /// When it was written, in milliseconds since 1970.
    pub written_ms: i64,
    /// The directory that it describes.
    pub directory: DirectoryVersion,
    /// No log had this number or a higher one.
    pub next_log: LogNumber,
    /// The settings of the cluster.
    pub settings: ClusterSettings,
    /// The logs, by number.
    pub logs: Vec<LogEntry>,
    /// The logs that are being restored. They are incomplete, so they are no source for another restore.
    pub restoring: Vec<LogNumber>,
    /// Deleted logs whose objects still exist, in the order of their deletion.
    pub deleted: Vec<DeletedLog>,
    /// The counters of users, with the greatest values that they may have issued.
    pub counters: Vec<(CounterName, CounterMode, u64)>,
    /// The same for the cluster's own counters.
    pub internal_counters: Vec<(CounterNumber, u64)>,
    /// The bucket must have these manifests, or later ones. Catalogs of feature level 4 end before this field.
    pub manifests: BTreeMap<PartitionId, u64>,
    /// The users, rules and quotas, if there ever were any. Catalogs of earlier releases end before this field.
    pub access: Option<AccessState>,
    /// The origins of restored logs. Catalogs of earlier releases lack this field too.
    pub origins: BTreeMap<LogNumber, LogOrigin>,
    /// The cluster's time when it was written, which can be ahead of all clocks. It is 0 in catalogs of earlier releases.
    pub cluster_time_ms: i64,
    /// No strict timestamp is later. It is not among the counters, because earlier releases add 2³² to each of those.
    pub timestamp_bound_ms: u64,
    /// The highest placement generation of each log. A restore and a recovery raise it to their first epoch, which no
    /// manifest names until the next upload.
    pub epoch_floors: BTreeMap<LogNumber, LeaderEpoch>,
    /// The commits of groups that followed lost records. Without a restore point, the backup may still have them.
    pub lost_commits: LostCommits,
    /// The tokens and certificates that are revoked.
    pub revocations: Revocations,
    /// The mirrors and their logs.
    pub mirrors: MirrorTable,
    /// For some logs, a leader epoch that is far above their entry in `epoch_floors`.
    pub high_epochs: BTreeMap<LogNumber, LeaderEpoch>,
}

/// A log that can still be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedLog {
    /// Its last entry.
    pub entry: LogEntry,
    /// When the writer of the catalog learned of the deletion.
    pub deleted_ms: i64,
}

impl BackupCatalog {
    /// This catalog with the logs and counters of a directory. `bounds` has a value for each counter number.
    /// The result equals `self` if they have not changed.
    pub fn updated(&self, directory: &Directory, bounds: &[u64], now_ms: i64) -> BackupCatalog {
        use CounterNumber as Number;
        let mut logs: Vec<LogEntry> = directory
            .logs()
            .filter(|log| directory.log_restore(log.number).is_none())
            .cloned()
            .collect();
        logs.sort_by_key(|log| log.number);
        let earlier =
            self.logs.iter().map(|log| DeletedLog { entry: log.clone(), deleted_ms: now_ms });
        let deleted = self.deleted.iter().cloned().chain(earlier);
        let bound =
            |counter: Number| bounds[counter.0 as usize].max(directory.counter_floor(counter));
        let mut manifests = self.manifests.clone();
        manifests.retain(|id, _| directory.log_by_number(id.log).is_none());
        manifests.extend(directory.known_manifests().iter().map(|(id, it)| (*id, it.number)));
        let mut epoch_floors = self.epoch_floors.clone();
        epoch_floors.extend(logs.iter().filter_map(|log| {
            let placements = log.partition_ids().filter_map(|id| directory.placement(id));
            Some((
                log.number,
                LeaderEpoch(placements.map(|it| it.generation).max()?.try_into().ok()?),
            ))
        }));
        BackupCatalog {
            manifests,
            epoch_floors,
            high_epochs: self.high_epochs.clone(),
            access: Some(&**directory.access()).filter(|it| it.is_used()).cloned(),
            origins: directory.log_origins().clone(),
            lost_commits: directory.lost_commits().clone(),
            revocations: directory.revocations().clone(),
            mirrors: MirrorTable::clone(directory.mirrors()),
            next_log: directory.next_log_number(),
            settings: directory.settings(),
            logs,
            restoring: directory.log_restores().map(|(log, _)| log).collect(),
            deleted: deleted
                .filter(|log| directory.log_by_number(log.entry.number).is_none())
                .collect(),
            counters: directory.counters().map(|it| (it.name, it.mode, bound(it.number))).collect(),
            internal_counters: Number::UNIQUE.map(|counter| (counter, bound(counter))).to_vec(),
            timestamp_bound_ms: bound(Number::TIME),
            ..*self
        }
    }

    /// The floors of the cluster's own counters in a restored cluster. `age_ms` is the age of this catalog by the
    /// bucket's clock. `known_ms` is a time that the old cluster has reached.
    pub fn internal_floors(&self, age_ms: i64, known_ms: i64) -> Vec<(CounterNumber, u64)> {
        let written_ms = self.written_ms.max(self.cluster_time_ms);
        let current_ms = written_ms.saturating_add((age_ms - CLOCK_ERROR_MS).max(0));
        let time_ms = u64::try_from(current_ms.max(known_ms)).unwrap_or(0);
        let floors = self.internal_counters.iter().map(|it| (it.0, floor_after_restore(it.1)));
        let epochs = floors.clone().find(|it| it.0 == CounterNumber::EPOCHS);
        let epochs = epochs.map(|(_, floor)| (CounterNumber::EPOCHS_AT_BUCKET_RESTORE, floor));
        let time = (CounterNumber::TIME, time_ms.max(self.timestamp_bound_ms));
        floors.chain(epochs).chain([time]).collect()
    }

    /// Drops the deleted logs that can no longer be restored.
    pub fn remove_deleted(&mut self, is_expired: impl Fn(LogNumber) -> bool) {
        self.deleted.retain(|log| !is_expired(log.entry.number));
        self.manifests.retain(|id, _| !is_expired(id.log));
        self.epoch_floors.retain(|log, _| !is_expired(*log));
        self.high_epochs.retain(|log, _| !is_expired(*log));
    }

    /// The highest leader epoch of a log that this catalog knows. Elections may have followed.
    pub fn known_epoch(&self, log: LogNumber) -> LeaderEpoch {
        self.epoch_floors.get(&log).max(self.high_epochs.get(&log)).copied().unwrap_or_default()
    }

    /// True if the log had been deleted when this catalog was written.
    pub fn is_deleted(&self, log: LogNumber) -> bool {
        log < self.next_log
            && !self.restoring.contains(&log)
            && self.logs.binary_search_by_key(&log, |entry| entry.number).is_err()
    }

    /// True if the objects of the log may have been removed.
    pub fn is_removed(&self, log: LogNumber) -> bool {
        self.is_deleted(log) && self.deleted.iter().all(|deleted| deleted.entry.number != log)
    }

    /// The log that had this name at a time, or the last one with it.
    pub fn find_log(
        &self,
        name: &str,
        time_ms: Option<i64>,
        only_deleted: bool,
    ) -> Option<&LogEntry> {
        let mut deleted = self.deleted.iter().filter(|log| log.entry.name.as_str() == name);
        let at_time = time_ms.and_then(|time| deleted.clone().find(|log| log.deleted_ms > time));
        let current = self.logs.iter().find(|log| log.name.as_str() == name && !only_deleted);
        at_time.map(|log| &log.entry).or(current).or(deleted.next_back().map(|log| &log.entry))
    }
}

impl BucketDocument for BackupCatalog {
    const MAGIC: [u8; 4] = *b"PYCT";

    fn number(&self) -> u64 {
        self.number
    }

    fn decode_fields(body: &[u8]) -> Result<BackupCatalog, TierFormatError> {
        // The zeros are empty values for the last ten fields, if a catalog lacks them. Otherwise they are ignored.
        from_postcard(&[body, &[0; 11]].concat())
    }

    fn is_consistent(&self) -> bool {
        self.logs.is_sorted_by(|one, next| one.number < next.number)
            && self.logs.last().is_none_or(|last| last.number < self.next_log)
    }
}
