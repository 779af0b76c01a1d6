//! The state that the Obelisks replicate: the directory and the ledger. Each Obelisk has a copy,
//! which the state machine updates with every committed command.

use crate::recent_commands::{RecentCommands, RecentCommandsLimits};
use pyralog_consensus::StateMachine;
use pyralog_directory::{
    ClusterCommand, ClusterOutcome, ClusterState, Directory, DirectoryCommand,
};
use pyralog_model::ApiError;
use pyralog_pharaoh::DirectoryHub;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Clones share the state.
#[derive(Clone)]
pub(crate) struct ReplicatedState {
    cluster: Arc<RwLock<ClusterState>>,
    recent_commands: Arc<Mutex<RecentCommands>>,
    hub: DirectoryHub,
    growth_bytes: Arc<AtomicUsize>,
}

impl ReplicatedState {
    pub(crate) fn new(limits: RecentCommandsLimits) -> ReplicatedState {
        ReplicatedState {
            cluster: Arc::default(),
            recent_commands: Arc::new(Mutex::new(RecentCommands::new(0, limits))),
            hub: DirectoryHub::default(),
            growth_bytes: Arc::default(),
        }
    }

    /// Publishes the directory after each change.
    pub(crate) fn hub(&self) -> &DirectoryHub {
        &self.hub
    }

    /// Locks the state. No command is applied while the guard is held.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, ClusterState> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last commands of the directory.
    pub(crate) fn recent_commands(&self) -> MutexGuard<'_, RecentCommands> {
        self.recent_commands.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The sum of the estimates of what commands and snapshots have added to the directory in this
    /// process. It increases after every change, also after a deletion.
    pub(crate) fn growth_bytes(&self) -> usize {
        self.growth_bytes.load(Ordering::Acquire)
    }

    fn record_growth(&self, bytes: usize) {
        self.growth_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    fn write(&self) -> RwLockWriteGuard<'_, ClusterState> {
        self.cluster.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Applies committed commands to the replicated state.
pub(crate) struct ObeliskStateMachine {
    state: ReplicatedState,
}

impl ObeliskStateMachine {
    /// Starts with an empty state. After a restart of the replica, its snapshot and its entries are
    /// applied again.
    pub(crate) fn new(state: ReplicatedState) -> ObeliskStateMachine {
        let machine = ObeliskStateMachine { state };
        machine.replace(ClusterState::default());
        machine
    }

    fn replace(&self, cluster: ClusterState) {
        let directory = cluster.directory.clone();
        let mut recent = self.state.recent_commands();
        *recent = RecentCommands::new(directory.last_index(), recent.limits());
        *self.state.write() = cluster;
        drop(recent);
        self.publish(directory);
    }

    fn publish(&self, directory: Directory) {
        if directory.last_index() > 0 {
            self.state.hub.publish(Arc::new(directory));
        }
    }

    /// The command is in `recent_commands` before the directory is published, because nodes fetch
    /// it then.
    fn publish_command(&self, command: DirectoryCommand) {
        self.state.record_growth(command.growth_bytes());
        let bytes = command.encode().len();
        let mut recent = self.state.recent_commands();
        recent.push(command, bytes);
        let directory = self.state.read().directory.clone();
        drop(recent);
        self.publish(directory);
    }

    fn apply_command(&self, command: &[u8]) -> Result<ClusterOutcome, ApiError> {
        // An Obelisk that skipped a command which others have applied would diverge from them.
        let command = ClusterCommand::decode(command).map_err(|error| {
            error.rejection().unwrap_or_else(|| {
                panic!("the Obelisks committed a command that this version cannot read: {error}")
            })
        })?;
        let mut cluster = self.state.write();
        let before = cluster.directory.last_index();
        let outcome = cluster.apply(&command)?;
        let is_changed = cluster.directory.last_index() > before;
        drop(cluster);
        if let (true, ClusterCommand::Directory(command)) = (is_changed, command) {
            self.publish_command(command);
        }
        Ok(outcome)
    }
}

impl StateMachine for ObeliskStateMachine {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let outcome = self.apply_command(command);
        postcard::to_vec(&outcome).expect("plain data always encodes")
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let cluster = self.state.read().clone();
        Box::new(move || cluster.snapshot())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        let cluster = ClusterState::restore(snapshot).map_err(|error| error.to_string())?;
        self.replace(cluster);
        self.state.record_growth(snapshot.len());
        Ok(())
    }
}

/// Decodes what `ObeliskStateMachine::apply` has returned in this process.
pub(crate) fn decode_outcome(bytes: &[u8]) -> Result<ClusterOutcome, ApiError> {
    let outcome = postcard::from_bytes::<Result<ClusterOutcome, ApiError>>(bytes);
    outcome.expect("this process has encoded it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_model::{ClusterId, ColumnKind, ErrorCode, LogNumber, Schema, SchemaColumn};

    fn alter_schema(names: impl Iterator<Item = String>) -> Vec<u8> {
        let columns = names.map(|name| SchemaColumn { name, kind: ColumnKind::Text }).collect();
        let (number, schema) = (LogNumber(1), Schema { version: 1, columns });
        ClusterCommand::Directory(DirectoryCommand::AlterSchema { number, schema }).encode()
    }

    fn founded_machine() -> ObeliskStateMachine {
        let state = ReplicatedState::new(RecentCommandsLimits::default());
        let mut machine = ObeliskStateMachine::new(state);
        let found = DirectoryCommand::FoundCluster { cluster: ClusterId(1) };
        decode_outcome(&machine.apply(&ClusterCommand::Directory(found).encode())).unwrap();
        machine
    }

    #[test]
    fn commands_that_an_earlier_release_committed_and_could_not_decode_change_nothing() {
        let long = alter_schema((0..600).map(|number| format!("{number:q<120}")));
        let invalid = alter_schema(["a", "a"].into_iter().map(str::to_owned));
        let mut machine = founded_machine();
        let before = machine.snapshot()();
        for (command, code) in
            [(long, ErrorCode::NotSupported), (invalid, ErrorCode::SchemaInvalid)]
        {
            assert_eq!(decode_outcome(&machine.apply(&command)).unwrap_err().code, code);
            assert_eq!(machine.snapshot()(), before);
        }
    }

    #[test]
    #[should_panic(expected = "this version cannot read")]
    fn a_command_of_a_later_release_stops_the_obelisk() {
        founded_machine().apply(&[0, 99, 0]);
    }
}
