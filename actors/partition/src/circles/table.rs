//! The configuration table as the Raft group replicates it, and as this process uses it.
//!
//! A replica that restarts alone begins with an older table and applies the commands again. The
//! process must not act on an older table than before, so it keeps the latest one.

use pyralog_consensus::{SnapshotFn, StateMachine};
use pyralog_model::{LeaderEpoch, LogNumber, PartitionId};
use pyralog_ouroboros::{ConfigurationTable, TableCommand, is_epoch_gap};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The answer to a command that was applied.
const APPLIED: &[u8] = &[];

/// The latest table that this process knows. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct LatestTable(Arc<SharedTable>);

#[derive(Debug, Default)]
struct SharedTable {
    state: Mutex<TableState>,
    version: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct TableState {
    table: ConfigurationTable,
    changes: TableChanges,
    /// How often the Raft replica had discarded its log when it made this table.
    discards: u64,
    /// The highest epoch of the logs that this process has removed from the table.
    deleted_epoch: LeaderEpoch,
}

impl TableState {
    /// Ignores the epochs that follow a recovery. A new log with such an epoch would seem to have lost records.
    fn deleted_epoch_with(&self, is_deleted: impl Fn(LogNumber) -> bool) -> LeaderEpoch {
        let rows = self.table.rows().filter(|(id, _)| is_deleted(id.log));
        let epochs = rows.map(|(_, row)| row.epoch).filter(|it| !is_epoch_gap(LeaderEpoch(0), *it));
        epochs.fold(self.deleted_epoch, LeaderEpoch::max)
    }
}

/// The partitions whose roles may have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TableChanges {
    All,
    Some(BTreeSet<PartitionId>),
}

impl Default for TableChanges {
    fn default() -> TableChanges {
        TableChanges::Some(BTreeSet::new())
    }
}

impl LatestTable {
    pub(super) fn read<T>(&self, read: impl FnOnce(&ConfigurationTable) -> T) -> T {
        read(&self.state().table)
    }

    /// The highest epoch of deleted logs, also of those that are still in the table.
    pub(super) fn deleted_epoch(&self, is_deleted: impl Fn(LogNumber) -> bool) -> LeaderEpoch {
        self.state().deleted_epoch_with(is_deleted)
    }

    /// The changes since the last call.
    pub(super) fn take_changes(&self) -> TableChanges {
        std::mem::take(&mut self.state().changes)
    }

    /// Notified after each change.
    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.0.version.subscribe()
    }

    /// Forgets the table if the Raft replica has discarded its log since. The store has no role until
    /// it has the table of the majority.
    pub(super) fn follow_discards(&self, discards: u64) {
        let mut state = self.state();
        if state.discards != discards {
            *state = TableState { changes: TableChanges::All, discards, ..TableState::default() };
            drop(state);
            self.0.version.send_replace(0);
        }
    }

    /// `table` has just applied `command`.
    fn follow(&self, table: &ConfigurationTable, command: &TableCommand) {
        let mut state = self.state();
        if table.version() != state.table.version() + 1 {
            drop(state);
            return self.replace(table);
        }
        if let TableCommand::Delete { log } = command {
            state.deleted_epoch = state.deleted_epoch_with(|it| it == *log);
        }
        // A refused command changes nothing.
        let changed = state.table.apply(command).unwrap_or_default();
        match (&mut state.changes, command) {
            // All roles of the store depend on it.
            (changes, TableCommand::Boot { .. }) => *changes = TableChanges::All,
            (TableChanges::Some(partitions), _) => partitions.extend(changed),
            (TableChanges::All, _) => {}
        }
        let version = state.table.version();
        drop(state);
        self.0.version.send_replace(version);
    }

    /// Replaces the table if `table` is later.
    fn replace(&self, table: &ConfigurationTable) {
        let mut state = self.state();
        if table.version() <= state.table.version() {
            return;
        }
        (state.table, state.changes) = (table.clone(), TableChanges::All);
        drop(state);
        self.0.version.send_replace(table.version());
    }

    fn state(&self) -> MutexGuard<'_, TableState> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The state machine of a circle's Raft group.
pub(super) struct CircleMachine {
    table: ConfigurationTable,
    latest: LatestTable,
}

impl CircleMachine {
    pub(super) fn new(latest: LatestTable) -> CircleMachine {
        CircleMachine { table: ConfigurationTable::default(), latest }
    }
}

impl StateMachine for CircleMachine {
    /// Answers with the error if the command is refused.
    ///
    /// # Panics
    /// The command cannot be decoded. The replica then stops: without the command, its table would
    /// differ from the others.
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let command = TableCommand::decode(command).unwrap_or_else(|error| {
            panic!("a circle has committed a command that this release cannot read ({error}); upgrade this node")
        });
        let applied = self.table.apply(&command);
        self.latest.follow(&self.table, &command);
        applied.map_or_else(|error| error.to_string().into_bytes(), |_| APPLIED.to_vec())
    }

    fn snapshot(&self) -> SnapshotFn {
        let table = self.table.clone();
        Box::new(move || table.snapshot())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.table = ConfigurationTable::restore(snapshot).map_err(|error| error.to_string())?;
        self.latest.replace(&self.table);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{BootNumber, LeaderEpoch, StoreId};

    #[test]
    #[should_panic(expected = "upgrade this node")]
    fn an_unknown_command_stops_the_circle() {
        CircleMachine::new(LatestTable::default()).apply(&[1, 200]);
    }

    #[test]
    fn a_restarted_replica_does_not_bring_back_an_older_table() {
        let latest = LatestTable::default();
        let commands = [1, 2, 3].map(|partition| TableCommand::Enter {
            partition: PartitionId::new(1, partition),
            generation: 1,
            epoch: LeaderEpoch(1),
            eligible: vec![StoreId(1)],
        });
        let mut machine = CircleMachine::new(latest.clone());
        for command in &commands {
            assert_eq!(machine.apply(&command.encode()), APPLIED);
        }
        let changed = (1..=3).map(|partition| PartitionId::new(1, partition)).collect();
        assert_eq!(latest.take_changes(), TableChanges::Some(changed));

        let mut restarted = CircleMachine::new(latest.clone());
        for (applied, command) in commands.iter().enumerate() {
            assert_eq!(latest.read(|table| table.rows().count()), 3, "after {applied} commands");
            restarted.apply(&command.encode());
        }
        assert_eq!(latest.take_changes(), TableChanges::default());
        let boot = TableCommand::Boot { store: StoreId(1), boot: BootNumber(2) };
        restarted.apply(&boot.encode());
        assert_eq!(latest.take_changes(), TableChanges::All);
        assert!(latest.read(|table| table.has_booted(StoreId(1), BootNumber(2))));

        let mut snapshot = CircleMachine::new(LatestTable::default());
        snapshot.restore(&restarted.snapshot()()).unwrap();
        assert_eq!(snapshot.latest.read(ConfigurationTable::version), 4);
        assert!(machine.restore(b"no snapshot").is_err());
    }
}
