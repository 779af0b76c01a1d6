//! Verifies the replicated state of the Obelisks and this node's copy of the directory: both must
//! be intact and have the same history.

mod obelisk;

use super::report::VerifyReport;
use crate::offline::{DirectoryHistory, replay_directory};
use pyralog_datadir::NodeFile;
use pyralog_directory::{Directory, HistoryMatch};
use pyralog_model::{Finding, PartitionId, Severity};
use std::collections::BTreeSet;
use std::path::Path;

const COPY_ADVICE: &str = "stop the node, remove the file, and start the node while an Obelisk \
                           runs: it fetches a new copy";

/// Facts about this node from both directories.
#[derive(Debug, Default)]
pub(super) struct DirectoryFindings {
    /// The partitions that are assigned to this node, if known.
    pub(super) placed_partitions: Option<BTreeSet<PartitionId>>,
    /// Severity and advice to report if the arena is missing.
    pub(super) missing_arena: Option<(Severity, &'static str)>,
}

/// Verifies both directories, if they exist.
pub(super) fn verify(
    dir: &Path,
    node: Option<&NodeFile>,
    report: &mut VerifyReport,
) -> DirectoryFindings {
    let obelisk = obelisk::verify(&dir.join("obelisk"), report);
    let copy_path = dir.join("pyramid").join("directory.redb");
    let copy = verify_command_log(&copy_path, COPY_ADVICE, report);
    if let (Some(directory), Some(copy)) = (&obelisk.directory, &copy)
        && contradict(directory, obelisk.is_alone, copy)
    {
        let (copy_end, own_end) = (copy.last_index(), directory.last_index());
        let message = format!(
            "its history up to index {copy_end} differs from the Obelisk's directory, which ends at \
             {own_end}"
        );
        let finding = Finding::new(Severity::Damage, copy_path, message);
        report.add(finding.advice(
            "the two files are from different times: restore the whole data directory from one backup",
        ));
    }
    let number = node.and_then(|node| node.number);
    let placed = copy
        .zip(number)
        .map(|(copy, number)| copy.partitions_of(number).map(|(partition, _)| partition).collect());
    DirectoryFindings { placed_partitions: placed, missing_arena: obelisk.missing_arena }
}

/// Returns true if the histories contradict each other. One of several Obelisks may lag behind the
/// copy, since the copy follows any Obelisk.
fn contradict(own: &Directory, is_alone: bool, copy: &Directory) -> bool {
    match own.compare_history(&copy.version()) {
        HistoryMatch::Diverged => true,
        HistoryMatch::Behind => is_alone,
        HistoryMatch::Same | HistoryMatch::Unknown => false,
    }
}

/// Verifies a database of directory commands. Returns the directory if it is intact.
fn verify_command_log(path: &Path, advice: &str, report: &mut VerifyReport) -> Option<Directory> {
    if !path.exists() {
        return None;
    }
    report.files += 1;
    let damage = |message: String| Finding::new(Severity::Damage, path, message).advice(advice);
    let DirectoryHistory { snapshot_damage, steps, directory, .. } = match replay_directory(path) {
        Ok(replayed) => replayed,
        Err(error) => {
            report.add(damage(error.to_string()));
            return None;
        }
    };
    let mut is_sound = true;
    if let Some(message) = snapshot_damage {
        report.add(damage(message));
        is_sound = false;
    }
    for step in &steps {
        if let Err(message) = &step.command {
            report.add(damage(format!("command {} cannot be decoded: {message}", step.index)));
            is_sound = false;
        }
    }
    report.commands += steps.len() as u64;
    is_sound.then_some(directory)
}
