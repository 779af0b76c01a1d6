//! `pyralog verify`: verifies all files of a data directory while its node is stopped.
//!
//! ```text
//!  node.toml ──▶ identity ──────▶ obelisk/: replicated state, arena, lane
//!                             └─▶ pyramid/: directory, lane, meta ──▶ WAL, segments
//!                                    │ which partitions are here?       ▲
//!                                    └──────────────────────────────────┘
//! ```
//!
//! Nothing is written, not even a lock file: a running node is detected by its own lock.
//! Unreadable files are reported as findings, and verification continues.

mod directories;
mod disks;
mod progress;
mod report;
mod tiers;
mod unknown_files;

use clap::Args;
use progress::VerifyProgress;
use pyralog_datadir::NodeFile;
use pyralog_env::{DirectoryLock, LockState, ReadOnlyDisk};
use pyralog_model::{BootNumber, Finding, Severity};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output_format::OutputFormat;
use report::VerifyReport;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// Data directory
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    /// The folders of its further disks, comma-separated [default: those of the last start, except for a copy]
    #[arg(long, value_delimiter = ',', value_name = "DIRS")]
    pub disks: Vec<PathBuf>,
    /// Output format
    #[arg(short = 'o', long = "output", default_value = "table", value_name = "FORMAT")]
    pub format: OutputFormat,
}

/// Verifies the directory and prints the findings. Fails unless the directory is sound.
pub fn run(arguments: &VerifyArguments) -> Result<(), Failure> {
    let dir = &arguments.directory;
    if !dir.is_dir() {
        let message = format!("{} is not a directory", dir.display());
        return Err(Failure::new(FailureStatus::NotFound, message));
    }
    let is_data_directory =
        ["node.toml", "pyramid", "obelisk"].iter().any(|name| dir.join(name).exists());
    if !is_data_directory {
        let message = format!("{} is not a data directory", dir.display());
        let help = "specify the node's --data-dir";
        return Err(Failure::new(FailureStatus::NotFound, message).help(help));
    }
    [dir].into_iter().chain(&arguments.disks).try_for_each(|dir| refuse_if_in_use(dir))?;
    let mut report = VerifyReport::new(dir);
    let boot = verify(dir, &arguments.disks, &mut report);
    // A node that was started in the meantime has changed the files.
    refuse_if_in_use(dir)?;
    if boot.is_some() && boot != NodeFile::read(&ReadOnlyDisk, dir).ok().flatten().map(boot_number)
    {
        let message = format!("a node ran on {} while it was verified", dir.display());
        return Err(
            Failure::new(FailureStatus::Retryable, message).help("stop it and verify again")
        );
    }
    report.print(arguments.format)?;
    report.verdict()
}

fn refuse_if_in_use(dir: &Path) -> Result<(), Failure> {
    let lock_state = DirectoryLock::state(dir);
    let holder = match lock_state {
        Ok(LockState::Free) => return Ok(()),
        Ok(LockState::Held(holder)) => holder,
        Err(error) => {
            let message =
                format!("cannot determine whether a node uses {}: {error}", dir.display());
            return Err(Failure::failed(message));
        }
    };
    let user = holder.map_or_else(|| "a node".to_owned(), |holder| holder.to_string());
    let message = format!("{} is in use by {user}", dir.display());
    Err(Failure::new(FailureStatus::Retryable, message).help(
        "stop the node first; a running node verifies its sealed segments itself, see \
         scrub_interval",
    ))
}

/// Verifies all parts in the order of their dependencies. Returns the boot number, if it can be
/// read.
fn verify(dir: &Path, disks: &[PathBuf], report: &mut VerifyReport) -> Option<BootNumber> {
    let node = match NodeFile::read(&ReadOnlyDisk, dir) {
        Ok(Some(node)) => Some(node),
        Ok(None) => {
            let finding = Finding::new(Severity::Damage, dir.join("node.toml"), "is missing");
            report.add(finding.advice(
                "restore it from a backup: without it the directory's identity is lost, and the \
                 node would create a new one",
            ));
            None
        }
        Err(error) => {
            let finding = Finding::new(Severity::Damage, dir.join("node.toml"), error.to_string());
            report
                .add(finding.advice("restore it from a backup; the node cannot start without it"));
            None
        }
    };
    report.node = node.clone();
    unknown_files::find_unknown_files(dir, report);
    let store = node.as_ref().map(|node| node.store).or_else(|| tiers::store_in_files(dir));
    let Some(store) = store else {
        let message = "the store id is unknown, so checksums cannot be verified";
        report.add(Finding::new(Severity::Damage, dir, message).advice("restore node.toml first"));
        return None;
    };
    report.store = Some(store);
    let further = node.iter().flat_map(|node| disks::further_journals(dir, node, disks, report));
    let journals =
        Vec::from_iter([dir.join("pyramid")].into_iter().chain(further.map(|it| it.path())));
    let progress = VerifyProgress::shown(&journals);
    let directories = directories::verify(dir, node.as_ref(), report);
    tiers::obelisk(dir, store, directories.missing_arena, report);
    tiers::pyramid(dir, store, report);
    for journal in journals.iter().filter(|journal| journal.exists()) {
        tiers::journal(journal, store, directories.placed_partitions.as_ref(), report, &progress);
    }
    progress.clear();
    node.map(boot_number)
}

fn boot_number(node: NodeFile) -> BootNumber {
    node.boot
}
