//! Failures of commands, with an exit code for scripts and a message that explains the problem and
//! its solution.

use pyralog_model::{ErrorCode, Remedy};
use std::fmt;
use std::process::ExitCode;

/// Exit codes of the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureStatus {
    /// Failed; trying again will not help.
    Failed = 1,
    /// Invalid arguments or configuration.
    Usage = 2,
    /// The requested object does not exist.
    NotFound = 3,
    /// May succeed later or on another node.
    Retryable = 4,
    /// The node has stopped because its store failed.
    StorageFailed = 74,
}

/// Why a command failed.
#[derive(Debug, Clone)]
pub struct Failure {
    /// Exit code of the process.
    pub status: FailureStatus,
    /// Error code of the server, if it reported the failure.
    pub code: Option<ErrorCode>,
    message: String,
    help: Option<String>,
    quiet: bool,
}

impl Failure {
    /// A failure with this exit code.
    pub fn new(status: FailureStatus, message: impl Into<String>) -> Failure {
        Failure { status, code: None, message: message.into(), help: None, quiet: false }
    }

    /// A failure that will not pass by itself.
    pub fn failed(message: impl fmt::Display) -> Failure {
        Failure::new(FailureStatus::Failed, message.to_string())
    }

    /// Adds the next step for the user.
    pub fn help(mut self, help: impl Into<String>) -> Failure {
        self.help = Some(help.into());
        self
    }

    /// Changes the message.
    pub fn map_message(self, reword: impl FnOnce(&str) -> String) -> Failure {
        Failure { message: reword(&self.message), ..self }
    }

    /// True if the failure names a next step.
    pub fn has_help(&self) -> bool {
        self.help.is_some()
    }

    /// The cause, without the help.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The failure for an error code of the HTTP API. The code decides the exit code.
    pub fn from_server(code: &str, message: &str) -> Failure {
        let known = ErrorCode::ALL.iter().find(|known| known.as_str() == code);
        let status = match known {
            Some(
                ErrorCode::LogNotFound
                | ErrorCode::PartitionNotFound
                | ErrorCode::ActorNotFound
                | ErrorCode::ProgramNotFound
                | ErrorCode::GroupNotFound
                | ErrorCode::KeyNotFound
                | ErrorCode::UserNotFound
                | ErrorCode::MirrorNotFound
                | ErrorCode::CounterNotFound,
            ) => FailureStatus::NotFound,
            Some(code) => match code.remedy() {
                Remedy::Retry | Remedy::GoElsewhere | Remedy::Refresh => FailureStatus::Retryable,
                Remedy::GiveUp | Remedy::Repair => FailureStatus::Failed,
            },
            None => FailureStatus::Failed,
        };
        let failure = Failure::new(status, format!("{message} ({code})"));
        Failure { code: known.copied(), ..failure }
    }

    /// The reader of standard output has closed it, as `| head` does. This is not an error, and
    /// nothing is printed.
    pub fn broken_pipe() -> Failure {
        Failure { quiet: true, ..Failure::new(FailureStatus::Failed, "") }
    }

    /// Returns true if standard output was closed by its reader.
    pub fn is_broken_pipe(&self) -> bool {
        self.quiet
    }

    /// Writes the message and the help.
    pub fn explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.help {
            Some(help) => write!(f, "\n  {help}"),
            None => Ok(()),
        }
    }

    /// The exit code of the process.
    pub fn exit_code(&self) -> ExitCode {
        if self.quiet { ExitCode::SUCCESS } else { ExitCode::from(self.status as u8) }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("error: ")?;
        self.explain(f)
    }
}

impl std::error::Error for Failure {}

impl From<std::io::Error> for Failure {
    /// For errors of standard output only. Other I/O errors need a more specific message.
    fn from(error: std::io::Error) -> Failure {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => Failure::broken_pipe(),
            _ => Failure::failed(format!("cannot write the output: {error}")),
        }
    }
}
