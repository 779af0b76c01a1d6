//! Storage of all Raft groups of a node in one file, so that a single sync serves all groups.
//!
//! The store does not interpret the data. It only ensures that the entries of a group have no
//! gaps, and that a snapshot is never replaced by an older one.

use crate::MetaError;
use crate::database::{Database, DatabaseSchema};
use pyralog_env::Disk;
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// (group, index) to encoded entry.
const ENTRIES: TableDefinition<'static, (u64, u64), &[u8]> = TableDefinition::new("entries");

/// (group, kind) to encoded metadata.
const METADATA: TableDefinition<'static, (u64, u8), &[u8]> = TableDefinition::new("marks");

/// Group to index of the last covered entry, number of chunks, and metadata of the snapshot.
const SNAPSHOTS: TableDefinition<'static, u64, (u64, u32, &[u8])> =
    TableDefinition::new("snapshots");

/// (group, index of the snapshot, chunk number) to chunk. Chunks are written before their
/// snapshot becomes valid.
const CHUNKS: TableDefinition<'static, (u64, u64, u32), &[u8]> = TableDefinition::new("pieces");

const SCHEMA: DatabaseSchema = DatabaseSchema {
    kind: "groups",
    format: 1,
    tables: |transaction| {
        transaction.open_table(ENTRIES)?;
        transaction.open_table(METADATA)?;
        transaction.open_table(SNAPSHOTS)?;
        transaction.open_table(CHUNKS)?;
        Ok(())
    },
};

/// All data of a Raft group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RaftGroupData {
    /// The last vote, if any.
    pub vote: Option<Vec<u8>>,
    /// The last committed log id that was stored.
    pub committed: Option<Vec<u8>>,
    /// The last log id that was removed because a snapshot covers it.
    pub purged: Option<Vec<u8>>,
    /// The last log id that other replicas knew to be committed when it was missing here.
    pub required: Option<Vec<u8>>,
    /// The index of the first entry, and all entries.
    pub entries: (u64, Vec<Vec<u8>>),
    /// The snapshot, if any.
    pub snapshot: Option<RaftSnapshot>,
}

impl RaftGroupData {
    /// True if nothing was stored.
    pub fn is_empty(&self) -> bool {
        *self == RaftGroupData::default()
    }
}

/// A snapshot of the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftSnapshot {
    /// Index of the last entry that it covers.
    pub index: u64,
    /// Metadata of the snapshot.
    pub metadata: Vec<u8>,
    /// The encoded state machine.
    pub machine: Vec<u8>,
}

/// Metadata of a group, one row each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftMetadata {
    /// The last vote.
    Vote = 0,
    /// The last log id that is known to be committed.
    Committed = 1,
    /// The last log id that was removed.
    Purged = 2,
    /// The last log id that other replicas know to be committed, and that may be missing here.
    Required = 3,
}

impl RaftMetadata {
    fn key(self, group: u64) -> (u64, u8) {
        (group, self as u8)
    }
}

/// A change of the data of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RaftStoreChange {
    /// Replaces metadata.
    SetMetadata {
        /// The group.
        group: u64,
        /// The kind of metadata.
        kind: RaftMetadata,
        /// The encoded metadata.
        bytes: Vec<u8>,
    },
    /// Appends entries without a gap.
    Append {
        /// The group.
        group: u64,
        /// Index of the first entry.
        first: u64,
        /// The entries.
        entries: Vec<Vec<u8>>,
    },
    /// Removes the entries from an index on.
    Truncate {
        /// The group.
        group: u64,
        /// The first index to remove.
        from: u64,
    },
    /// Removes the entries up to an index.
    Purge {
        /// The group.
        group: u64,
        /// The last index to remove.
        upto: u64,
    },
    /// Writes a chunk of a snapshot that is not valid yet.
    SnapshotChunk {
        /// The group.
        group: u64,
        /// Index of the last entry that the snapshot covers.
        snapshot: u64,
        /// Number of the chunk, from 0.
        number: u32,
        /// The content.
        bytes: Vec<u8>,
    },
    /// Makes a snapshot valid whose chunks are written, and removes the chunks of older
    /// snapshots. Ignored if the current snapshot covers more entries.
    Snapshot {
        /// The group.
        group: u64,
        /// Index of the last entry that the snapshot covers.
        index: u64,
        /// Number of chunks.
        chunks: u32,
        /// Metadata of the snapshot.
        metadata: Vec<u8>,
    },
    /// Removes everything of a group but its vote.
    Discard {
        /// The group.
        group: u64,
    },
}

impl RaftStoreChange {
    /// Approximate number of bytes to write.
    pub fn bytes(&self) -> usize {
        match self {
            RaftStoreChange::SetMetadata { bytes, .. }
            | RaftStoreChange::SnapshotChunk { bytes, .. } => bytes.len(),
            RaftStoreChange::Append { entries, .. } => entries.iter().map(Vec::len).sum(),
            RaftStoreChange::Snapshot { metadata, .. } => metadata.len(),
            RaftStoreChange::Truncate { .. }
            | RaftStoreChange::Purge { .. }
            | RaftStoreChange::Discard { .. } => 0,
        }
    }
}

/// The store. A process must open the file only once.
#[derive(Debug)]
pub struct RaftStore {
    database: Database,
}

impl RaftStore {
    /// Opens the store at `path` or creates it. The directory must exist.
    ///
    /// # Errors
    /// `Corrupt` or `Version` if the file cannot be read. The file is not changed then.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<RaftStore, MetaError> {
        Ok(RaftStore { database: Database::open(&*disk, path, SCHEMA)? })
    }

    /// Opens the store without changing the file. Changes are only made in memory and are lost
    /// when the store is dropped.
    ///
    /// # Errors
    /// The errors of `open`. The file must exist.
    pub fn open_read_only(disk: &dyn Disk, path: &Path) -> Result<RaftStore, MetaError> {
        Ok(RaftStore { database: Database::open_read_only(disk, path, SCHEMA)? })
    }

    /// Reopens the store after a change that failed with `DiskFull`. This needs no disk space.
    ///
    /// # Errors
    /// `DiskFailed` if there was any other disk error; the process must then stop. `DiskFull`
    /// if the disk is still full; call `open` to try again.
    pub fn reopen(self) -> Result<RaftStore, MetaError> {
        Ok(RaftStore { database: self.database.reopen()? })
    }

    /// Applies the changes in order, durably. Either all changes are made or none. Repeating
    /// them has no effect.
    ///
    /// # Errors
    /// `Order` if there would be a gap between entries; nothing was changed then. After a disk
    /// error, only the next `open` shows whether the changes were made.
    pub fn change(&self, changes: &[&RaftStoreChange]) -> Result<(), MetaError> {
        let gap = self.database.write_if(|transaction| {
            for change in changes {
                if let Some(gap) = apply(transaction, change)? {
                    return Ok(Err(gap));
                }
            }
            Ok(Ok(()))
        })?;
        gap.map_err(|Gap { expect, found }| MetaError::Order { expect, found })
    }

    /// The groups that have any data.
    ///
    /// # Errors
    /// `Corrupt` if a table cannot be read.
    pub fn groups(&self) -> Result<BTreeSet<u64>, MetaError> {
        self.database.read(|transaction| {
            let mut groups = BTreeSet::new();
            for row in transaction.open_table(METADATA)?.iter()? {
                groups.insert(row?.0.value().0);
            }
            for row in transaction.open_table(ENTRIES)?.iter()? {
                groups.insert(row?.0.value().0);
            }
            for row in transaction.open_table(SNAPSHOTS)?.iter()? {
                groups.insert(row?.0.value());
            }
            Ok(groups)
        })
    }

    /// Reads all data of a group.
    ///
    /// # Errors
    /// `Corrupt` if an entry is missing.
    pub fn load(&self, group: u64) -> Result<RaftGroupData, MetaError> {
        let (metadata, entries) = self.database.read(|transaction| {
            let table = transaction.open_table(METADATA)?;
            let value = |kind: RaftMetadata| {
                Ok::<_, redb::Error>(table.get(kind.key(group))?.map(|row| row.value().to_vec()))
            };
            let metadata = [
                value(RaftMetadata::Vote)?,
                value(RaftMetadata::Committed)?,
                value(RaftMetadata::Purged)?,
                value(RaftMetadata::Required)?,
            ];
            let mut entries = Vec::new();
            let table = transaction.open_table(ENTRIES)?;
            for row in table.range((group, 0)..=(group, u64::MAX))? {
                let (key, bytes) = row?;
                entries.push((key.value().1, bytes.value().to_vec()));
            }
            Ok((metadata, entries))
        })?;
        let first = entries.first().map_or(0, |(index, _)| *index);
        for (expect, (found, _)) in (first..).zip(&entries) {
            if expect != *found {
                let what =
                    format!("entry {found} of group {group} is at the position of entry {expect}");
                return Err(MetaError::corrupt(self.database.path(), what));
            }
        }
        let [vote, committed, purged, required] = metadata;
        let entries = (first, entries.into_iter().map(|(_, bytes)| bytes).collect());
        let snapshot = self.snapshot(group)?;
        Ok(RaftGroupData { vote, committed, purged, required, entries, snapshot })
    }

    /// Reads the snapshot of a group.
    ///
    /// # Errors
    /// `Corrupt` if a chunk is missing.
    pub fn snapshot(&self, group: u64) -> Result<Option<RaftSnapshot>, MetaError> {
        let found = self.database.read(|transaction| {
            let snapshots = transaction.open_table(SNAPSHOTS)?;
            let Some(row) = snapshots.get(group)? else { return Ok(None) };
            let (index, chunks, metadata) = row.value();
            let (mut machine, mut found) = (Vec::new(), 0);
            let table = transaction.open_table(CHUNKS)?;
            for row in table.range((group, index, 0)..(group, index, chunks))? {
                machine.extend_from_slice(row?.1.value());
                found += 1;
            }
            let snapshot = RaftSnapshot { index, metadata: metadata.to_vec(), machine };
            Ok(Some((snapshot, found == chunks)))
        })?;
        match found {
            Some((RaftSnapshot { index, .. }, false)) => {
                let what = format!("snapshot {index} of group {group} lacks a chunk");
                Err(MetaError::corrupt(self.database.path(), what))
            }
            found => Ok(found.map(|(snapshot, _)| snapshot)),
        }
    }
}

/// Entries that do not follow the last one.
struct Gap {
    expect: u64,
    found: u64,
}

fn apply(
    transaction: &WriteTransaction,
    change: &RaftStoreChange,
) -> Result<Option<Gap>, redb::Error> {
    match change {
        RaftStoreChange::SetMetadata { group, kind, bytes } => {
            transaction.open_table(METADATA)?.insert(kind.key(*group), bytes.as_slice())?;
        }
        RaftStoreChange::Append { group, first, entries } => {
            let mut table = transaction.open_table(ENTRIES)?;
            let last = table.range((*group, 0)..=(*group, u64::MAX))?.next_back().transpose()?;
            let expect = last.map_or(*first, |(key, _)| key.value().1 + 1);
            if *first > expect {
                return Ok(Some(Gap { expect, found: *first }));
            }
            for (index, entry) in (*first..).zip(entries) {
                table.insert((*group, index), entry.as_slice())?;
            }
        }
        RaftStoreChange::Truncate { group, from } => {
            let mut table = transaction.open_table(ENTRIES)?;
            table.retain_in((*group, *from)..=(*group, u64::MAX), |_, _| false)?;
        }
        RaftStoreChange::Purge { group, upto } => {
            let mut table = transaction.open_table(ENTRIES)?;
            table.retain_in((*group, 0)..=(*group, *upto), |_, _| false)?;
        }
        RaftStoreChange::SnapshotChunk { group, snapshot, number, bytes } => {
            let mut table = transaction.open_table(CHUNKS)?;
            table.insert((*group, *snapshot, *number), bytes.as_slice())?;
        }
        RaftStoreChange::Snapshot { group, index, chunks, metadata } => {
            let mut table = transaction.open_table(SNAPSHOTS)?;
            let present = table.get(*group)?.map(|row| (row.value().0, row.value().1));
            // Two snapshots may be written at the same time, and the older one may be finished
            // last.
            let counts = match present.filter(|(present, _)| present > index) {
                Some(newer) => newer,
                None => {
                    table.insert(*group, (*index, *chunks, metadata.as_slice()))?;
                    (*index, *chunks)
                }
            };
            // Chunks with a larger index belong to a snapshot that is still being written.
            let mut table = transaction.open_table(CHUNKS)?;
            let older = (*group, 0, 0)..=(*group, counts.0, u32::MAX);
            table
                .retain_in(older, |(_, index, number), _| index == counts.0 && number < counts.1)?;
        }
        RaftStoreChange::Discard { group } => {
            let mut metadata = transaction.open_table(METADATA)?;
            for kind in [RaftMetadata::Committed, RaftMetadata::Purged, RaftMetadata::Required] {
                metadata.remove(kind.key(*group))?;
            }
            let entries = (*group, 0)..=(*group, u64::MAX);
            transaction.open_table(ENTRIES)?.retain_in(entries, |_, _| false)?;
            transaction.open_table(SNAPSHOTS)?.remove(*group)?;
            let chunks = (*group, 0, 0)..=(*group, u64::MAX, u32::MAX);
            transaction.open_table(CHUNKS)?.retain_in(chunks, |_, _| false)?;
        }
    }
    Ok(None)
}
