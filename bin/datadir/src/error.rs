//! Errors of data directories.

use pyralog_env::LockError;
use pyralog_model::ClusterId;
use pyralog_text::failure::Failure;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;

/// Why a data directory cannot be used.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the message of each variant explains its fields")]
pub enum DataDirectoryError {
    /// Another process uses the directory.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The format is newer than this program.
    #[error(
        "{} has format version {found}, and this program knows versions up to {known}; start it with the program that wrote it, or a newer one",
        path.display()
    )]
    TooNew {
        path: PathBuf,
        found: u32,
        /// Newest supported version.
        known: u32,
    },
    /// `node.toml` is damaged.
    #[error(
        "{} is damaged: {reason}; restore it from a backup (without it the directory's identity is lost)",
        path.display()
    )]
    Damaged {
        path: PathBuf,
        /// Description of the damage.
        reason: String,
    },
    /// The directory belongs to a node with another name.
    #[error(
        "{} belongs to node '{found}', not '{expected}'; leave out --node-id, or choose another --data-dir",
        path.display()
    )]
    OtherNode {
        path: PathBuf,
        found: String,
        /// Configured name.
        expected: String,
    },
    /// The directory belongs to another cluster.
    #[error(
        "{} belongs to cluster {found}, not {expected}; remove cluster_id from the configuration, or choose another --data-dir",
        path.display()
    )]
    OtherCluster { path: PathBuf, found: ClusterId, expected: ClusterId },
    /// The directory of an Obelisk is a copy, and may be older than its original.
    #[error(
        "{} is a copy, so its counters and fencing tokens may be old; if it is a backup, start it once with --restored; if it was moved and the original has not run since, create the empty file {}",
        path.display(),
        marker.display()
    )]
    Copied { path: PathBuf, marker: PathBuf },
    /// A disk of the node cannot be used.
    #[error("{} {problem}", path.display())]
    WrongDisk { path: PathBuf, problem: String },
    #[error("{} is not a directory; choose another --data-dir", path.display())]
    NotADirectory {
        /// The configured path. One of its parents may be a file too.
        path: PathBuf,
    },
    /// Permission denied.
    #[error(
        "cannot {operation} {}: permission denied; give the directory to the user that runs the node (chown), or choose another --data-dir",
        path.display()
    )]
    Denied { operation: &'static str, path: PathBuf },
    /// Another I/O error.
    #[error("cannot {operation} {}: {source}{}", path.display(), remedy(source))]
    Io {
        operation: &'static str,
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "; free a few megabytes outside the data directory, or enlarge the disk"
        }
        ErrorKind::ReadOnlyFilesystem => "; the disk is mounted read-only, so mount it for writing",
        _ => "",
    }
}

impl DataDirectoryError {
    /// The same cause, with the advice for the further disk in this folder.
    pub(super) fn of_further_disk(self, folder: &Path) -> DataDirectoryError {
        let cause = match self {
            Self::Damaged { path, reason } => format!("{} is damaged: {reason}", path.display()),
            Self::Denied { .. } => {
                "the user that runs the node lacks permission (chown)".to_owned()
            }
            // The disk is intact.
            Self::Io { ref source, .. }
                if matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
            {
                let problem = format!(
                    "is full ({source}); free some megabytes and inodes on that disk, outside this folder"
                );
                return DataDirectoryError::WrongDisk { path: folder.to_owned(), problem };
            }
            Self::Io { operation, path, source } => {
                format!("cannot {operation} {}: {source}{}", path.display(), remedy(&source))
            }
            Self::Lock(error @ LockError::Io { .. }) => error.to_string(),
            other => return other,
        };
        let problem = format!(
            "cannot be used: {cause}; repair it, or remove it from --disks and give up its replicas with --lost-disk {}",
            folder.display()
        );
        DataDirectoryError::WrongDisk { path: folder.to_owned(), problem }
    }

    pub(super) fn io(
        operation: &'static str,
        path: &Path,
    ) -> impl Fn(io::Error) -> DataDirectoryError {
        move |source| {
            let path = path.to_owned();
            match source.kind() {
                ErrorKind::NotADirectory => DataDirectoryError::NotADirectory { path },
                ErrorKind::PermissionDenied => DataDirectoryError::Denied { operation, path },
                _ => DataDirectoryError::Io { operation, path, source },
            }
        }
    }
}

impl From<DataDirectoryError> for Failure {
    fn from(error: DataDirectoryError) -> Failure {
        Failure::failed(error)
    }
}
