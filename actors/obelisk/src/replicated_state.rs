//! The state that the Obelisks replicate: the directory and the ledger. Each Obelisk has a copy,
//! which the state machine updates with every committed command.

use crate::recent_commands::{RecentCommands, RecentCommandsLimits};
use pyralog_consensus::StateMachine;
use pyralog_directory::{
    ClusterCommand, ClusterOutcome, ClusterState, Directory, DirectoryCommand,
};
use pyralog_model::ApiError;
use pyralog_pharaoh::DirectoryHub;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Clones share the state.
#[derive(Clone)]
pub(crate) struct ReplicatedState {
    cluster: Arc<RwLock<ClusterState>>,
    recent_commands: Arc<Mutex<RecentCommands>>,
    hub: DirectoryHub,
}

impl ReplicatedState {
    pub(crate) fn new(limits: RecentCommandsLimits) -> ReplicatedState {
        ReplicatedState {
            cluster: Arc::default(),
            recent_commands: Arc::new(Mutex::new(RecentCommands::new(0, limits))),
            hub: DirectoryHub::default(),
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
        let bytes = command.encode().len();
        let mut recent = self.state.recent_commands();
        recent.push(command, bytes);
        let directory = self.state.read().directory.clone();
        drop(recent);
        self.publish(directory);
    }

    fn apply_command(&self, command: &[u8]) -> Result<ClusterOutcome, ApiError> {
        // An Obelisk that skipped the command would diverge from the others.
        let command = ClusterCommand::decode(command).unwrap_or_else(|error| {
            panic!("the Obelisks committed a command that this version cannot read: {error}")
        });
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
        Ok(())
    }
}

/// Decodes what `ObeliskStateMachine::apply` has returned in this process.
pub(crate) fn decode_outcome(bytes: &[u8]) -> Result<ClusterOutcome, ApiError> {
    let outcome = postcard::from_bytes::<Result<ClusterOutcome, ApiError>>(bytes);
    outcome.expect("this process has encoded it")
}
