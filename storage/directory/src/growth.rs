//! How much a command adds to the snapshot of the directory. A snapshot above its limit cannot be
//! read again, so the leader of the Obelisks refuses additions before the directory reaches it.

use crate::access::AccessChange;
use crate::backup::BackupCommand;
use crate::command::DirectoryCommand;
use crate::entry::{PARTITIONS_MAX, REPLICAS_MAX};
use crate::snapshot::SNAPSHOT_BYTES_MAX;

/// The length of a snapshot in bytes at which additions are refused. The rest of a snapshot's limit
/// is for the commands that keep a cluster running, such as moves and revocations.
pub const DIRECTORY_BYTES_MAX: usize = SNAPSHOT_BYTES_MAX / 4 * 3;

/// The bytes of a partition: its generation, and its nodes with their count. A restore stores the
/// nodes twice.
const PLACEMENT_BYTES_MAX: usize = 2 * (2 + 5 * REPLICAS_MAX);
/// The bytes that the directory stores with an entry, such as its number.
const ENTRY_OVERHEAD_BYTES: usize = 32;

impl DirectoryCommand {
    /// True if the command adds what users may add in any amount. A full directory refuses it.
    pub fn is_addition(&self) -> bool {
        match self {
            DirectoryCommand::CreateCounter { .. }
            | DirectoryCommand::AlterLog { .. }
            | DirectoryCommand::AlterSchema { .. }
            | DirectoryCommand::Backup(BackupCommand::RestoreCounters { .. }) => true,
            DirectoryCommand::Access(changes) => {
                changes.iter().any(|change| matches!(change, AccessChange::AddRule(_)))
            }
            _ => self.new_partitions_max().is_some(),
        }
    }

    /// An estimate of the bytes that the command adds to a snapshot. It is not too low for an
    /// addition.
    pub fn growth_bytes(&self) -> usize {
        let partitions = self.new_partitions_max().unwrap_or(0).min(PARTITIONS_MAX) as usize;
        // The directory stores the name of a rule twice.
        2 * self.encode().len() + ENTRY_OVERHEAD_BYTES + partitions * PLACEMENT_BYTES_MAX
    }

    fn new_partitions_max(&self) -> Option<u32> {
        match self {
            DirectoryCommand::CreateLog { partitions, .. }
            | DirectoryCommand::CreateTypedLog { partitions, .. }
            | DirectoryCommand::CreateLocalLog { partitions, .. }
            | DirectoryCommand::CreatePlacedLog { partitions, .. }
            | DirectoryCommand::AddPartitions { partitions, .. }
            | DirectoryCommand::AddLocalPartitions { partitions, .. }
            | DirectoryCommand::AddPlacedPartitions { partitions, .. } => Some(*partitions),
            DirectoryCommand::Backup(BackupCommand::RestoreLog { entry, .. }) => {
                Some(entry.partitions)
            }
            _ => None,
        }
    }
}
