//! The log of directory commands, with a snapshot that replaces the oldest ones.

use crate::MetaError;
use crate::database::{Database, DatabaseSchema};
use pyralog_env::Disk;
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use std::path::Path;
use std::sync::Arc;

/// Index to encoded command.
const COMMANDS: TableDefinition<'static, u64, &[u8]> = TableDefinition::new("commands");

/// A single row: the index of the last command that the snapshot covers, and the encoded
/// snapshot.
const SNAPSHOT: TableDefinition<'static, (), (u64, &[u8])> = TableDefinition::new("snapshot");

const SCHEMA: DatabaseSchema = DatabaseSchema {
    kind: "commands",
    format: 1,
    tables: |transaction| {
        transaction.open_table(COMMANDS)?;
        transaction.open_table(SNAPSHOT)?;
        Ok(())
    },
};

/// The snapshot with the index of its last command, and the later commands with their indexes,
/// in order.
pub type LoadedCommands = (Option<(u64, Vec<u8>)>, Vec<(u64, Vec<u8>)>);

/// Indexed commands in a file. Indexes start at 1 and have no gaps. This store does not
/// interpret the commands. A process must open the file only once.
#[derive(Debug)]
pub struct CommandLog {
    database: Database,
}

impl CommandLog {
    /// Opens the log at `path` or creates it. The directory must exist.
    ///
    /// # Errors
    /// `Corrupt` or `Version` if the file cannot be read. The file is not changed then.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<CommandLog, MetaError> {
        Ok(CommandLog { database: Database::open(&*disk, path, SCHEMA)? })
    }

    /// Opens the log without changing the file. Changes are only made in memory and are lost
    /// when the log is dropped.
    ///
    /// # Errors
    /// The errors of `open`. The file must exist.
    pub fn open_read_only(disk: &dyn Disk, path: &Path) -> Result<CommandLog, MetaError> {
        Ok(CommandLog { database: Database::open_read_only(disk, path, SCHEMA)? })
    }

    /// Reopens the log after a change that failed with `DiskFull`. This needs no disk space.
    ///
    /// # Errors
    /// `DiskFailed` if there was any other disk error; the process must then stop. `DiskFull`
    /// if the disk is still full; call `open` to try again.
    pub fn reopen(self) -> Result<CommandLog, MetaError> {
        Ok(CommandLog { database: self.database.reopen()? })
    }

    /// Reads the snapshot and all later commands.
    ///
    /// # Errors
    /// `Corrupt` if a command is missing.
    pub fn load(&self) -> Result<LoadedCommands, MetaError> {
        let (snapshot, commands) = self.database.read(|transaction| {
            let table = transaction.open_table(SNAPSHOT)?;
            let row = table.get(())?;
            let snapshot = row.map(|row| (row.value().0, row.value().1.to_vec()));
            let mut commands = Vec::new();
            for row in transaction.open_table(COMMANDS)?.iter()? {
                let (index, bytes) = row?;
                commands.push((index.value(), bytes.value().to_vec()));
            }
            Ok((snapshot, commands))
        })?;
        let first = snapshot.as_ref().map_or(0, |(index, _)| *index) + 1;
        for (expect, (found, _)) in (first..).zip(&commands) {
            if expect != *found {
                let what = format!("command {found} is at the position of command {expect}");
                return Err(MetaError::corrupt(self.database.path(), what));
            }
        }
        Ok((snapshot, commands))
    }

    /// Appends commands durably, starting at `first_index`. Either all commands are appended or
    /// none.
    ///
    /// # Errors
    /// `Order` if `first_index` does not follow the last index. After a disk error, only the
    /// next `open` shows whether the commands were appended.
    pub fn append(&self, first_index: u64, commands: &[Vec<u8>]) -> Result<(), MetaError> {
        let expect = self.last_index()? + 1;
        if first_index != expect {
            return Err(MetaError::Order { expect, found: first_index });
        }
        self.database.write(|transaction| {
            let mut table = transaction.open_table(COMMANDS)?;
            for (index, command) in (first_index..).zip(commands) {
                table.insert(index, command.as_slice())?;
            }
            Ok(())
        })
    }

    /// Replaces the snapshot and removes all commands up to `index` in one durable transaction.
    /// `index` may be larger than that of the last command.
    ///
    /// # Errors
    /// `Order` if the current snapshot covers more commands.
    pub fn save_snapshot(&self, index: u64, snapshot: &[u8]) -> Result<(), MetaError> {
        let present = self.snapshot_index()?;
        if index < present {
            return Err(MetaError::Order { expect: present, found: index });
        }
        self.database.write(|transaction| {
            transaction.open_table(SNAPSHOT)?.insert((), (index, snapshot))?;
            drop_covered(transaction, index)
        })
    }

    /// Index of the last command, including commands that the snapshot covers, or 0.
    ///
    /// # Errors
    /// Disk errors.
    pub fn last_index(&self) -> Result<u64, MetaError> {
        let last = self.database.read(|transaction| {
            let table = transaction.open_table(COMMANDS)?;
            let last = table.last()?;
            Ok(last.map(|(index, _)| index.value()))
        })?;
        match last {
            Some(last) => Ok(last),
            None => self.snapshot_index(),
        }
    }

    fn snapshot_index(&self) -> Result<u64, MetaError> {
        self.database.read(|transaction| {
            let table = transaction.open_table(SNAPSHOT)?;
            let row = table.get(())?;
            Ok(row.map_or(0, |row| row.value().0))
        })
    }
}

fn drop_covered(transaction: &WriteTransaction, index: u64) -> Result<(), redb::Error> {
    transaction.open_table(COMMANDS)?.retain_in(..=index, |_, _| false)?;
    Ok(())
}
