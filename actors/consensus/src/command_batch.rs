//! Commands that are committed together, as one log entry: each replica syncs once for all.

use crate::codec::{BinaryFormat, ByteReader, InvalidEncoding, write_bytes};
use crate::raft_types::LogId;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The longest command, in bytes.
pub const COMMAND_BYTES_MAX: usize = 385 << 10;

/// Commands in the order in which they are applied.
#[derive(Debug, Clone)]
pub(crate) struct CommandBatch {
    /// Each command after its length.
    bytes: Arc<[u8]>,
    appended: AppendedEntry,
}

/// The entry of a batch, once it is in the log of the replica that proposed it. If that replica
/// then loses its leadership, a later leader decides the outcome.
type AppendedEntry = Arc<OnceLock<LogId>>;

/// The answers of the state machine, one per command.
pub(crate) type CommandAnswers = Vec<Vec<u8>>;

impl CommandBatch {
    pub(crate) fn new<'a>(commands: impl Iterator<Item = &'a [u8]>) -> CommandBatch {
        let mut bytes = Vec::new();
        commands.for_each(|command| write_bytes(command, &mut bytes));
        CommandBatch { bytes: bytes.into(), appended: AppendedEntry::default() }
    }

    pub(crate) fn commands(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = ByteReader::new(&self.bytes);
        std::iter::from_fn(move || rest.bytes().ok())
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn appended(&self) -> &AppendedEntry {
        &self.appended
    }
}

impl fmt::Display for CommandBatch {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} bytes of commands", self.len())
    }
}

impl BinaryFormat for CommandBatch {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(&self.bytes, out);
    }

    fn read(from: &mut ByteReader<'_>) -> Result<CommandBatch, InvalidEncoding> {
        let bytes = from.bytes()?;
        let mut rest = ByteReader::new(bytes);
        while !rest.is_empty() {
            rest.bytes()?;
        }
        Ok(CommandBatch { bytes: bytes.into(), appended: AppendedEntry::default() })
    }
}
