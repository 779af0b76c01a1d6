//! The state that the Obelisks replicate with Raft: the directory, which every node follows,
//! and the allocation ledger, which only Obelisks need.
//!
//! Commands are applied in the order of the Raft log, so all Obelisks have the same state.
//! Directory commands that are rejected or change nothing do not advance the directory's index,
//! so other nodes only see real changes.

mod snapshot;

use crate::command::{
    DIRECTORY_COMMAND_BYTES_MAX, DirectoryCommand, DirectoryOutcome, SHORT_COMMAND_BYTES_MAX,
};
use crate::directory::Directory;
use crate::error::{DecodeError, DirectoryError};
use crate::ledger::{AllocationLedger, LedgerCommand, LedgerOutcome};
use crate::level::FeatureLevel;
use pyralog_model::Malformed;
use serde::{Deserialize, Serialize};

/// A command of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterCommand {
    /// Changes the directory.
    Directory(DirectoryCommand),
    /// Changes the allocation ledger.
    Ledger(LedgerCommand),
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterOutcome {
    /// The directory has the requested state.
    Directory {
        /// Index of the command, or of the last command if nothing had to change.
        index: u64,
        /// The result of the directory command.
        outcome: DirectoryOutcome,
    },
    /// The allocation ledger was changed.
    Ledger(LedgerOutcome),
}

/// The replicated state. Clones are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// The directory, which every node follows.
    pub directory: Directory,
    /// The allocation ledger, which only Obelisks keep.
    pub ledger: AllocationLedger,
}

impl ClusterState {
    /// Applies a command.
    ///
    /// # Errors
    /// The reason for rejecting the command. Nothing has changed then, except the clock of
    /// leases.
    pub fn apply(&mut self, command: &ClusterCommand) -> Result<ClusterOutcome, DirectoryError> {
        match command {
            ClusterCommand::Directory(command) => self.apply_to_directory(command),
            ClusterCommand::Ledger(command) => {
                self.ledger.apply(&self.directory, command).map(ClusterOutcome::Ledger)
            }
        }
    }

    fn apply_to_directory(
        &mut self,
        command: &DirectoryCommand,
    ) -> Result<ClusterOutcome, DirectoryError> {
        let index = self.directory.last_index();
        if let Some(outcome) = outcome_without_change(&self.directory, command) {
            return Ok(ClusterOutcome::Directory { index, outcome });
        }
        self.directory.check(command)?;
        let outcome = self.directory.apply(index + 1, command)?;
        if let DirectoryOutcome::NodeForgotten(node) = outcome {
            self.ledger.forget_node(node);
        }
        Ok(ClusterOutcome::Directory { index: index + 1, outcome })
    }
}

/// Returns the result if the command would change nothing. Such commands do not advance the
/// directory's index, so that repeated requests cause no work on other nodes.
fn outcome_without_change(
    directory: &Directory,
    command: &DirectoryCommand,
) -> Option<DirectoryOutcome> {
    match command {
        DirectoryCommand::FoundCluster { cluster } => (directory.cluster() == Some(*cluster))
            .then_some(DirectoryOutcome::ClusterFounded(*cluster)),
        DirectoryCommand::RaiseLevel { level } => (directory.level() >= *level)
            .then_some(DirectoryOutcome::LevelRaised(directory.level())),
        DirectoryCommand::CreateCounter { name, mode } => {
            let existing = directory.counter(name)?;
            directory.check(command).ok()?;
            (existing.mode == *mode).then_some(DirectoryOutcome::CounterCreated(existing.number))
        }
        DirectoryCommand::StartNode { name, store, roles, next, advertised, .. } => {
            let node = directory.nodes().find(|node| node.store == *store)?;
            let same = node.name == *name
                && node.token == Some(*next)
                && node.roles == *roles
                && node.advertised == *advertised;
            let (number, incarnation) = (node.number, node.incarnation);
            same.then_some(DirectoryOutcome::NodeStarted { number, incarnation })
        }
        DirectoryCommand::AlterLog { number, settings } => {
            let existing = directory.log_by_number(*number)?;
            (existing.settings == *settings).then_some(DirectoryOutcome::LogAltered(*number))
        }
        DirectoryCommand::AlterSchema { number, schema } => {
            let existing = directory.log_by_number(*number)?.schema.as_ref()?;
            (existing.columns == schema.columns).then_some(DirectoryOutcome::LogAltered(*number))
        }
        _ => None,
    }
}

/// The first byte of an encoded command.
const DIRECTORY: u8 = 0;
const LEDGER: u8 = 1;
/// Version of encoded ledger commands.
const LEDGER_VERSION: u16 = 1;
/// Maximum length of an encoded command: a directory command and its first byte.
const BYTES_MAX: usize = DIRECTORY_COMMAND_BYTES_MAX + 1;

impl ClusterCommand {
    /// Encodes the command for the Raft log.
    pub fn encode(&self) -> Vec<u8> {
        let (kind, body) = match self {
            ClusterCommand::Directory(command) => (DIRECTORY, command.encode()),
            ClusterCommand::Ledger(command) => {
                (LEDGER, crate::codec::encode(LEDGER_VERSION, command))
            }
        };
        let mut bytes = Vec::with_capacity(1 + body.len());
        bytes.push(kind);
        bytes.extend(body);
        bytes
    }

    /// Encodes the command for the Raft log of a cluster with this feature level, and checks that
    /// the bytes can be decoded. An Obelisk stops at a committed command that it cannot decode.
    ///
    /// # Errors
    /// `CommandTooLong`, `LevelTooLow`, `Schema` or `Unreadable`.
    pub fn encode_proposal(&self, level: FeatureLevel) -> Result<Vec<u8>, DirectoryError> {
        let bytes = self.encode();
        ClusterCommand::decode(&bytes).map_err(|error| match error {
            DecodeError::TooLong { have, most } => DirectoryError::CommandTooLong { have, most },
            error => error.rejection().unwrap_or(DirectoryError::Unreadable(error)),
        })?;
        let needed = FeatureLevel::LONG_COMMANDS;
        if bytes.len() > 1 + SHORT_COMMAND_BYTES_MAX && level < needed {
            return Err(DirectoryError::LevelTooLow { needed, current: level });
        }
        Ok(bytes)
    }

    /// Decodes a command from untrusted bytes.
    ///
    /// # Errors
    /// The first problem of the encoding.
    pub fn decode(bytes: &[u8]) -> Result<ClusterCommand, DecodeError> {
        if bytes.len() > BYTES_MAX {
            return Err(DecodeError::TooLong { have: bytes.len(), most: BYTES_MAX });
        }
        match bytes.split_first() {
            Some((&DIRECTORY, body)) => {
                DirectoryCommand::decode(body).map(ClusterCommand::Directory)
            }
            Some((&LEDGER, body)) => {
                crate::codec::version(body, BYTES_MAX, LEDGER_VERSION..=LEDGER_VERSION)?;
                crate::codec::decode(body).map(ClusterCommand::Ledger)
            }
            Some(_) => Err(Malformed::UnknownValue.into()),
            None => Err(Malformed::EndsEarly.into()),
        }
    }
}
