//! The metadata that makes column files an Iceberg table of format 2. There is no partition spec.
//!
//! A version adds at most one snapshot, whose sequence number is that of the version.
//!
//! - `changes`: which snapshots lead to the wanted files.
//! - `cuts`: the same for a log with transactions.
//! - `manifest`, `avro_file` and `metadata`: the files that readers get.

mod avro_file;
mod changes;
mod cuts;
mod manifest;
mod metadata;
#[cfg(test)]
mod tests;

pub use changes::{IcebergChange, IcebergFiles};
pub use cuts::{CutFiles, PartitionCut};

use crate::{ColumnFileName, ColumnMetrics};
use changes::IcebergOperation;
use manifest::{Manifest, ManifestEntry};
use pyralog_model::Schema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A manifest with so many files stays until one of them is removed.
const MANIFEST_FILES: usize = 256;
/// Each version lists all snapshots.
const SNAPSHOTS_MAX: usize = 360;
/// Java's readers go on from the last version that they have seen, and fail if it is gone.
const VERSIONS_KEPT: u64 = 2_880;

/// One version of a table. It is stored beside the metadata, so that the next writer can continue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IcebergTable {
    location: String,
    fingerprint: u64,
    version: SnapshotId,
    time_ms: i64,
    /// The last snapshot is the current one.
    snapshots: Vec<Snapshot>,
    /// The manifests of the current snapshot.
    manifests: Vec<Manifest>,
    /// The rows of the current snapshot, for the partitions that have partial files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    cuts: BTreeMap<u32, PartitionCut>,
}

/// A column file in the folder of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IcebergDataFile {
    /// The partition of the log.
    pub partition: u32,
    /// Its name.
    pub name: ColumnFileName,
    /// Its size.
    pub bytes: u64,
    /// It may lack committed records within its offsets. So only the table uses it, and it has a folder of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct SnapshotId {
    sequence: u64,
    /// Iceberg's id. It also keeps the files of two writers apart.
    random: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Snapshot {
    id: SnapshotId,
    parent: Option<u64>,
    time_ms: i64,
    operation: IcebergOperation,
    counts: BTreeMap<String, String>,
    /// The paths that it uses, and the next snapshot does not.
    last_uses: Vec<String>,
}

impl IcebergDataFile {
    /// The folder of a partition's files, below that of the table.
    pub fn folder(partition: u32) -> String {
        format!("data/{partition}")
    }

    /// The path below the folder of the table.
    pub fn path(&self) -> String {
        match self.is_partial {
            true => format!("partial/{}/{}", self.partition, self.name),
            false => format!("{}/{}", IcebergDataFile::folder(self.partition), self.name),
        }
    }

    /// `None` for the path of a partial file, or of any other object.
    pub fn parse(path: &str, bytes: u64) -> Option<IcebergDataFile> {
        let (partition, name) = path.strip_prefix("data/")?.split_once('/')?;
        let (partition, name) = (partition.parse().ok()?, ColumnFileName::parse(name)?);
        (bytes > 0).then_some(IcebergDataFile { partition, name, bytes, is_partial: false })
    }
}

impl SnapshotId {
    fn path(self, name: &str) -> String {
        format!("metadata/{}-{:016x}-{name}", self.sequence, self.random)
    }

    fn list_path(self) -> String {
        self.path("list.avro")
    }

    fn state_path(self) -> String {
        self.path("state-1.json")
    }
}

impl IcebergTable {
    /// The path of the file with the number of the current version.
    pub const HINT: &'static str = "metadata/version-hint.text";

    /// A table without a history. `version` is the newest one at `location`, or 0.
    pub fn new(location: String, fingerprint: u64, version: u64) -> IcebergTable {
        let (version, (time_ms, snapshots, manifests, cuts)) =
            (SnapshotId { sequence: version, random: 0 }, Default::default());
        IcebergTable { location, fingerprint, version, time_ms, snapshots, manifests, cuts }
    }

    /// The path of a version's table metadata.
    pub fn metadata_path(version: u64) -> String {
        format!("metadata/v{version}.metadata.json")
    }

    /// The version whose table metadata has this path.
    pub fn version_of(path: &str) -> Option<u64> {
        path.strip_prefix("metadata/v")?.strip_suffix(".metadata.json")?.parse().ok()
    }

    /// The path of the input of `decode`. Table metadata from before release 0.4 names none.
    pub fn state_path_in(metadata: &[u8]) -> Option<String> {
        let json: serde_json::Value = serde_json::from_slice(metadata).ok()?;
        json["properties"][metadata::STATE_PROPERTY].as_str().map(str::to_owned)
    }

    /// `None` if the state is damaged.
    pub fn decode(state: &[u8]) -> Option<IcebergTable> {
        let (checksum, table): (u32, &serde_json::value::RawValue) =
            serde_json::from_slice(state).ok()?;
        let is_intact = crc_fast::crc32_iscsi(table.get().as_bytes()) == checksum;
        serde_json::from_str(table.get()).ok().filter(|_| is_intact)
    }

    /// The number of this version.
    pub fn version(&self) -> u64 {
        self.version.sequence
    }

    /// True if this table has the location, fingerprint and version of `empty`, a result of `new`.
    pub fn can_replace(&self, empty: &IcebergTable) -> bool {
        (&self.location, self.fingerprint, self.version())
            == (&empty.location, empty.fingerprint, empty.version())
    }

    /// The files of the current snapshot, sorted.
    pub fn files(&self) -> Vec<IcebergDataFile> {
        let live = self.manifests.iter().filter(|manifest| !manifest.is_removal);
        let mut files: Vec<_> = live.flat_map(|it| &it.entries).map(|entry| entry.file).collect();
        files.sort_unstable();
        files
    }

    /// The snapshots that lead to the wanted files.
    pub fn changes(&self, files: IcebergFiles<'_>) -> Vec<IcebergChange> {
        self.or_empty_append(changes::plan(&self.files(), files))
    }

    /// The position of a stream stays at the last append, so that one must not expire while the table is idle.
    fn or_empty_append(&self, changes: Vec<IcebergChange>) -> Vec<IcebergChange> {
        let operation = IcebergOperation::Append;
        if changes.is_empty() && self.snapshots.last().is_none_or(|it| it.operation != operation) {
            return vec![IcebergChange {
                cuts: self.cuts.clone(),
                ..IcebergChange::new(operation)
            }];
        }
        changes
    }

    /// Forgets the snapshots that an append has followed before this time. Returns true if there were any.
    pub fn expire(&mut self, before_ms: i64) -> bool {
        let is_old_append =
            |it: &Snapshot| it.operation == IcebergOperation::Append && it.time_ms < before_ms;
        let old = self.snapshots.iter().rposition(is_old_append).unwrap_or(0);
        let expired = old.max(self.snapshots.len().saturating_sub(SNAPSHOTS_MAX));
        self.snapshots.drain(..expired);
        expired > 0
    }

    /// True if a later `expire` will have an effect.
    pub fn has_history(&self) -> bool {
        self.snapshots.len() > 1
    }

    /// Begins the next version. Write each `next_manifest`, and then the result of `encode`.
    pub fn advance(&mut self, change: Option<IcebergChange>, random: u64, time_ms: i64) {
        self.version = SnapshotId { sequence: self.version() + 1, random: random >> 1 };
        // Readers demand rising times, also from writers whose clocks differ.
        self.time_ms = time_ms.max(self.time_ms + 1);
        let Some(change) = change else { return };
        let last_uses = self.rewrite_manifests(&change);
        let parent = self.snapshots.last_mut().map(|parent| {
            parent.last_uses = last_uses;
            parent.id.random
        });
        self.snapshots.push(Snapshot {
            id: self.version,
            parent,
            time_ms: self.time_ms,
            operation: change.operation,
            counts: counts(&change, &self.files()),
            last_uses: Vec::new(),
        });
        let partial = self.files().into_iter().filter(|file| file.is_partial);
        let partitions: BTreeSet<_> = partial.map(|file| file.partition).collect();
        self.cuts = change.cuts;
        self.cuts.retain(|partition, _| partitions.contains(partition));
    }

    /// The files whose metrics `next_manifest` needs. `None` if all manifests are encoded.
    pub fn files_of_next_manifest(&self) -> Option<Vec<IcebergDataFile>> {
        let manifest = self.manifests.iter().find(|manifest| manifest.bytes.is_none())?;
        let files = manifest.entries.iter().map(|entry| entry.file);
        Some(files.filter(|file| !manifest.is_removal && file.name.rows > 0).collect())
    }

    /// The path and content of a new manifest.
    ///
    /// # Panics
    /// All manifests are encoded.
    pub fn next_manifest(
        &mut self,
        schema: &Schema,
        metrics: &BTreeMap<IcebergDataFile, Vec<ColumnMetrics>>,
    ) -> (String, Vec<u8>) {
        let manifest = self.manifests.iter_mut().find(|manifest| manifest.bytes.is_none());
        let manifest = manifest.expect("a manifest is left");
        let bytes = manifest.encode(&self.location, schema, metrics);
        manifest.bytes = Some(bytes.len() as u64);
        (manifest.path.clone(), bytes)
    }

    /// The paths and contents that complete the version. Write them in this order.
    pub fn encode(&self, uuid: u128, schema: &Schema) -> Vec<(String, Vec<u8>)> {
        let new = self.snapshots.last().filter(|snapshot| snapshot.id == self.version);
        let list = new.map(|new| (new.id.list_path(), manifest::encode_list(self, new.id)));
        let state = serde_json::to_string(self).expect("all keys are texts");
        let state = format!("[{},{state}]", crc_fast::crc32_iscsi(state.as_bytes()));
        let metadata = metadata::encode(self, uuid, schema).to_string();
        let rest = [
            (self.version.state_path(), state.into()),
            (IcebergTable::metadata_path(self.version()), metadata.into()),
        ];
        list.into_iter().chain(rest).collect()
    }

    /// All paths that must stay in the bucket.
    pub fn used_paths(&self) -> BTreeSet<String> {
        let versions = self.version().saturating_sub(VERSIONS_KEPT) + 1..=self.version();
        let mut paths: BTreeSet<_> = versions.map(IcebergTable::metadata_path).collect();
        paths.extend([IcebergTable::HINT.to_owned(), self.version.state_path()]);
        paths.extend(self.files().iter().map(IcebergDataFile::path));
        paths.extend(self.snapshots.iter().flat_map(|it| it.last_uses.iter().cloned()));
        paths.extend(self.manifest_paths());
        paths
    }

    /// The paths of the current manifests, and of all manifest lists.
    pub fn manifest_paths(&self) -> impl Iterator<Item = String> {
        let lists = self.snapshots.iter().map(|snapshot| snapshot.id.list_path());
        self.manifests.iter().map(|manifest| manifest.path.clone()).chain(lists)
    }

    /// Returns the paths that are no longer used.
    fn rewrite_manifests(&mut self, change: &IcebergChange) -> Vec<String> {
        let (id, removed) = (self.version, BTreeSet::from_iter(&change.removed));
        let is_removed = |entry: &ManifestEntry| removed.contains(&entry.file);
        let is_rewritten = |it: &mut Manifest| {
            it.is_removal || it.entries.len() < MANIFEST_FILES || it.entries.iter().any(is_removed)
        };
        let old: Vec<_> = self.manifests.extract_if(.., is_rewritten).collect();
        let entries = old.iter().filter(|it| !it.is_removal).flat_map(|it| &it.entries);
        let (gone, mut live): (Vec<_>, Vec<_>) = entries.copied().partition(is_removed);
        live.extend(change.added.iter().map(|&file| ManifestEntry { file, added_by: id }));
        // Short files are soon replaced, so they share the last manifests.
        live.sort_by_key(|it| (!it.file.name.is_full, it.added_by.sequence, it.file));
        for (entries, is_removal) in [(live, false), (gone, true)] {
            for entries in entries.chunks(MANIFEST_FILES).map(<[_]>::to_vec) {
                let path = id.path(&format!("{}-manifest.avro", self.manifests.len()));
                let bytes = None;
                self.manifests.push(Manifest { path, bytes, written_by: id, is_removal, entries });
            }
        }
        old.into_iter().map(|it| it.path).chain(removed.iter().map(|file| file.path())).collect()
    }
}

/// The numbers in the summary of a snapshot.
fn counts(change: &IcebergChange, all: &[IcebergDataFile]) -> BTreeMap<String, String> {
    let none = ["total-delete-files", "total-position-deletes", "total-equality-deletes"];
    let mut counts = none.map(|name| (name, 0)).to_vec();
    for (files, names) in [
        (&change.added[..], ["added-data-files", "added-records", "added-files-size"]),
        (&change.removed, ["deleted-data-files", "deleted-records", "removed-files-size"]),
        (all, ["total-data-files", "total-records", "total-files-size"]),
    ] {
        let listed = files.iter().filter(|file| file.name.rows > 0);
        let sums = listed.fold([0; 3], |[files, rows, bytes], file| {
            [files + 1, rows + file.name.rows, bytes + file.bytes]
        });
        counts.extend(names.into_iter().zip(sums));
    }
    counts.into_iter().map(|(name, count)| (name.to_owned(), count.to_string())).collect()
}
