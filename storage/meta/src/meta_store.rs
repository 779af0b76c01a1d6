//! The store for the checkpoints of a data directory, and for its segments that compaction has
//! rewritten.

use crate::database::{Database, DatabaseSchema};
use crate::{
    MetaError, StoredCheckpoints, StoredManifest, StoredPartitionCheckpoint, StoredReplicaMarks,
    StoredSegment, StoredWalCheckpoint, record,
};
use pyralog_env::Disk;
use pyralog_model::{LogNumber, PartitionId};
use redb::{ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

/// (log, partition) to a versioned `StoredPartitionCheckpoint`.
const PARTITIONS: TableDefinition<'static, (u64, u32), &[u8]> = TableDefinition::new("partitions");

/// A single row: a versioned `StoredWalCheckpoint`.
const WAL: TableDefinition<'static, (), &[u8]> = TableDefinition::new("wal");

/// (log, partition, base offset) to a versioned `StoredSegment`.
const REWRITTEN: TableDefinition<'static, (u64, u32, u64), &[u8]> =
    TableDefinition::new("rewritten");

/// (log, partition) to the versioned offset up to which the partition is compacted.
const CLEANED: TableDefinition<'static, (u64, u32), &[u8]> = TableDefinition::new("cleaned");

/// (log, partition) to a versioned `StoredReplicaMarks`. Earlier releases ignore this table, and
/// their files lack it.
const MARKS: TableDefinition<'static, (u64, u32), &[u8]> = TableDefinition::new("marks");

const SCHEMA: DatabaseSchema = DatabaseSchema {
    kind: "checkpoints",
    format: 2,
    tables: |transaction| {
        transaction.open_table(PARTITIONS)?;
        transaction.open_table(WAL)?;
        create_manifest_tables(transaction)
    },
};

/// The store. A process must open the file only once.
#[derive(Debug)]
pub struct MetaStore {
    database: Database,
}

impl MetaStore {
    /// Opens the store at `path` or creates it. The directory must exist.
    ///
    /// # Errors
    /// `Corrupt` or `Version` if the file cannot be read. The file is not changed then.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<MetaStore, MetaError> {
        Ok(MetaStore { database: Database::open(&*disk, path, SCHEMA)? })
    }

    /// Opens the store without changing the file. Changes are only made in memory and are lost
    /// when the store is dropped.
    ///
    /// # Errors
    /// The errors of `open`. The file must exist.
    pub fn open_read_only(disk: &dyn Disk, path: &Path) -> Result<MetaStore, MetaError> {
        Ok(MetaStore { database: Database::open_read_only(disk, path, SCHEMA)? })
    }

    /// Reopens the store after a change that failed with `DiskFull`. This needs no disk space.
    ///
    /// # Errors
    /// `DiskFailed` if there was any other disk error; the process must then stop. `DiskFull`
    /// if the disk is still full; call `open` to try again.
    pub fn reopen(self) -> Result<MetaStore, MetaError> {
        Ok(MetaStore { database: self.database.reopen()? })
    }

    /// Durably replaces the given checkpoints. Either all are replaced or none. `None` does not
    /// change the checkpoint of the write-ahead log.
    ///
    /// # Errors
    /// Disk errors. Only the next `open` shows whether the change was made.
    pub fn save_checkpoints(
        &self,
        partitions: &[(PartitionId, StoredPartitionCheckpoint)],
        wal: Option<StoredWalCheckpoint>,
    ) -> Result<(), MetaError> {
        self.save_checkpoints_with(partitions, wal, |_| Ok(()))
    }

    /// Like `save_checkpoints`, with additional changes in the same transaction.
    fn save_checkpoints_with(
        &self,
        partitions: &[(PartitionId, StoredPartitionCheckpoint)],
        wal: Option<StoredWalCheckpoint>,
        other_changes: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
    ) -> Result<(), MetaError> {
        self.database.write(|transaction| {
            let mut table = transaction.open_table(PARTITIONS)?;
            for (partition, checkpoint) in partitions {
                let key = (partition.log.0, partition.partition.0);
                table.insert(key, record::encode(checkpoint).as_slice())?;
            }
            if let Some(wal) = wal {
                transaction.open_table(WAL)?.insert((), wal.encode().as_slice())?;
            }
            other_changes(transaction)
        })
    }

    /// Reads all checkpoints.
    ///
    /// # Errors
    /// `Corrupt` if a checkpoint cannot be decoded.
    pub fn load_checkpoints(&self) -> Result<StoredCheckpoints, MetaError> {
        let (partitions, wal, manifests) = self.database.read(|transaction| {
            let mut partitions = Vec::new();
            for row in transaction.open_table(PARTITIONS)?.iter()? {
                let (key, value) = row?;
                partitions.push((key.value(), value.value().to_vec()));
            }
            let wal = transaction.open_table(WAL)?.get(())?.map(|row| row.value().to_vec());
            Ok((partitions, wal, load_manifests(transaction)?))
        })?;
        let manifests = manifests.decode(&self.database)?;
        let mut checkpoints = StoredCheckpoints { manifests, ..StoredCheckpoints::default() };
        let corrupt = |what| MetaError::corrupt(self.database.path(), what);
        for ((log, partition), bytes) in partitions {
            let checkpoint = StoredPartitionCheckpoint::decode(&bytes).map_err(corrupt)?;
            checkpoints.partitions.insert(PartitionId::new(log, partition), checkpoint);
        }
        checkpoints.wal =
            wal.map(|bytes| StoredWalCheckpoint::decode(&bytes)).transpose().map_err(corrupt)?;
        checkpoints.marks = self.load_marks()?;
        Ok(checkpoints)
    }

    fn load_marks(&self) -> Result<BTreeMap<PartitionId, StoredReplicaMarks>, MetaError> {
        let rows = self.database.read(|transaction| {
            let table = match transaction.open_table(MARKS) {
                Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
                table => table?,
            };
            let mut rows = Vec::new();
            for row in table.iter()? {
                let (key, value) = row?;
                rows.push((key.value(), value.value().to_vec()));
            }
            Ok(rows)
        })?;
        let decode_row = |((log, partition), bytes): ((u64, u32), Vec<u8>)| {
            Ok((PartitionId::new(log, partition), decode(&self.database, &bytes)?))
        };
        rows.into_iter().map(decode_row).collect()
    }

    /// Durably replaces the marks of these replicas, in one transaction.
    ///
    /// # Errors
    /// The errors of `save_checkpoints`.
    pub fn save_marks(&self, marks: &[(PartitionId, StoredReplicaMarks)]) -> Result<(), MetaError> {
        self.database.write(|transaction| {
            let mut table = transaction.open_table(MARKS)?;
            for (partition, marks) in marks {
                let key = (partition.log.0, partition.partition.0);
                table.insert(key, record::encode(marks).as_slice())?;
            }
            Ok(())
        })
    }

    /// Durably removes the checkpoints, manifests and marks of all partitions of `log`, if there are
    /// any.
    ///
    /// # Errors
    /// Disk errors.
    pub fn remove_log(&self, log: LogNumber) -> Result<(), MetaError> {
        self.database.write(|transaction| {
            let mut table = transaction.open_table(PARTITIONS)?;
            table.retain_in((log.0, 0)..=(log.0, u32::MAX), |_, _| false)?;
            remove_manifests_and_marks(transaction, log, 0..=u32::MAX)
        })
    }

    /// Like `save_checkpoints` for one partition that is being deleted. Also removes its manifest
    /// and its marks, in the same transaction.
    ///
    /// # Errors
    /// The errors of `save_checkpoints`.
    pub fn reset_partition(
        &self,
        partition: PartitionId,
        checkpoint: &StoredPartitionCheckpoint,
        wal: StoredWalCheckpoint,
    ) -> Result<(), MetaError> {
        let PartitionId { log, partition: number } = partition;
        self.save_checkpoints_with(&[(partition, *checkpoint)], Some(wal), |transaction| {
            remove_manifests_and_marks(transaction, log, number.0..=number.0)
        })
    }

    /// Like `save_checkpoints` for one partition whose log start has moved. Also removes
    /// rewritten segments before the new start, in the same transaction.
    ///
    /// # Errors
    /// The errors of `save_checkpoints`; `Corrupt` if a row cannot be decoded.
    pub fn save_start(
        &self,
        partition: PartitionId,
        checkpoint: &StoredPartitionCheckpoint,
        wal: StoredWalCheckpoint,
    ) -> Result<(), MetaError> {
        let start = checkpoint.log_start;
        let removed = self.rewritten(partition, 0, start)?;
        let removed = removed.into_iter().filter(|(_, segment)| segment.end <= start);
        let removed: Vec<u64> = removed.map(|(base, _)| base).collect();
        self.save_checkpoints_with(&[(partition, *checkpoint)], Some(wal), |transaction| {
            let mut table = transaction.open_table(REWRITTEN)?;
            for base in &removed {
                table.remove(key(partition, *base))?;
            }
            Ok(())
        })
    }

    /// Durably replaces all rewritten segments between `base` and the end of `segment` by
    /// `segment`. The transaction ensures that each offset is always in exactly one segment.
    ///
    /// # Errors
    /// Disk errors. Only the next `open` shows whether the change was made.
    pub fn replace_segments(
        &self,
        partition: PartitionId,
        base: u64,
        segment: &StoredSegment,
    ) -> Result<(), MetaError> {
        self.database.write(|transaction| {
            let mut table = transaction.open_table(REWRITTEN)?;
            table.retain_in(key(partition, base)..key(partition, segment.end), |_, _| false)?;
            table.insert(key(partition, base), record::encode(segment).as_slice())?;
            Ok(())
        })
    }

    /// Durably saves the offset up to which a partition is compacted.
    ///
    /// # Errors
    /// The errors of `replace_segments`.
    pub fn save_cleaned(&self, partition: PartitionId, cleaned: u64) -> Result<(), MetaError> {
        self.database.write(|transaction| {
            let key = (partition.log.0, partition.partition.0);
            transaction.open_table(CLEANED)?.insert(key, record::encode(&cleaned).as_slice())?;
            Ok(())
        })
    }

    /// The rewritten segments of a partition that start in a range.
    fn rewritten(
        &self,
        partition: PartitionId,
        from: u64,
        to: u64,
    ) -> Result<Vec<(u64, StoredSegment)>, MetaError> {
        let found = self.database.read(|transaction| {
            let table = transaction.open_table(REWRITTEN)?;
            let mut found = Vec::new();
            for row in table.range(key(partition, from)..key(partition, to))? {
                let (key, value) = row?;
                found.push((key.value().2, value.value().to_vec()));
            }
            Ok(found)
        })?;
        found.into_iter().map(|(base, bytes)| Ok((base, decode(&self.database, &bytes)?))).collect()
    }
}

/// Undecoded rows of the tables for compaction.
struct ManifestRows {
    rewritten: Vec<((u64, u32, u64), Vec<u8>)>,
    cleaned: Vec<((u64, u32), Vec<u8>)>,
}

fn create_manifest_tables(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    transaction.open_table(REWRITTEN)?;
    transaction.open_table(CLEANED)?;
    Ok(())
}

fn load_manifests(transaction: &ReadTransaction) -> Result<ManifestRows, redb::Error> {
    let mut rows = ManifestRows { rewritten: Vec::new(), cleaned: Vec::new() };
    for row in transaction.open_table(REWRITTEN)?.iter()? {
        let (key, value) = row?;
        rows.rewritten.push((key.value(), value.value().to_vec()));
    }
    for row in transaction.open_table(CLEANED)?.iter()? {
        let (key, value) = row?;
        rows.cleaned.push((key.value(), value.value().to_vec()));
    }
    Ok(rows)
}

fn remove_manifests_and_marks(
    transaction: &WriteTransaction,
    log: LogNumber,
    partitions: RangeInclusive<u32>,
) -> Result<(), redb::Error> {
    let (first, last) = partitions.into_inner();
    let mut rewritten = transaction.open_table(REWRITTEN)?;
    rewritten.retain_in((log.0, first, 0)..=(log.0, last, u64::MAX), |_, _| false)?;
    let mut cleaned = transaction.open_table(CLEANED)?;
    cleaned.retain_in((log.0, first)..=(log.0, last), |_, _| false)?;
    let mut marks = transaction.open_table(MARKS)?;
    marks.retain_in((log.0, first)..=(log.0, last), |_, _| false)?;
    Ok(())
}

impl ManifestRows {
    fn decode(
        self,
        database: &Database,
    ) -> Result<BTreeMap<PartitionId, StoredManifest>, MetaError> {
        let mut manifests: BTreeMap<PartitionId, StoredManifest> = BTreeMap::new();
        for ((log, partition, base), bytes) in self.rewritten {
            let manifest = manifests.entry(PartitionId::new(log, partition)).or_default();
            manifest.segments.insert(base, decode(database, &bytes)?);
        }
        for ((log, partition), bytes) in self.cleaned {
            let manifest = manifests.entry(PartitionId::new(log, partition)).or_default();
            manifest.cleaned = decode(database, &bytes)?;
        }
        Ok(manifests)
    }
}

fn key(partition: PartitionId, base: u64) -> (u64, u32, u64) {
    (partition.log.0, partition.partition.0, base)
}

fn decode<T: serde::de::DeserializeOwned>(
    database: &Database,
    bytes: &[u8],
) -> Result<T, MetaError> {
    record::decode(bytes).map_err(|what| MetaError::corrupt(database.path(), what))
}
