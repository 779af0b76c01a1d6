//! Finds the further journals of a data directory, with the checks of a start.

use super::report::VerifyReport;
use pyralog_datadir::{DiskPlan, DiskRequest, NodeFile};
use pyralog_env::ReadOnlyDisk;
use pyralog_log::{JournalFolder, ReplicaList};
use pyralog_model::{Finding, Severity};
use std::path::{Path, PathBuf};

/// `given` are the folders of `--disks`. Without them, those of the last start are used.
pub(super) fn further_journals(
    dir: &Path,
    node: &NodeFile,
    given: &[PathBuf],
    report: &mut VerifyReport,
) -> Vec<JournalFolder> {
    let known = node.storage.clone().unwrap_or_default();
    // The paths in a copy are those of the original.
    let folders = match given.is_empty() && node.accepted_here == Some(true) {
        true => known.disk_paths(),
        false => given.iter().map(|it| std::path::absolute(it).unwrap_or(it.clone())).collect(),
    };
    let request = DiskRequest { folders, ..DiskRequest::default() };
    let mut journals = match DiskPlan::new(&ReadOnlyDisk, dir, node, &request) {
        Ok(plan) => plan.table.further_journals(dir),
        Err(error) => {
            // The rest of the message is advice for a start.
            let message = error.to_string();
            let cause = message.split(';').next().unwrap_or_default();
            let finding = Finding::new(Severity::Damage, dir.join("node.toml"), cause);
            report
                .add(finding.advice("no further journal is verified; name all disks with --disks"));
            return Vec::new();
        }
    };
    // The plan adds journals for a new disk.
    for journal in journals.extract_if(.., |journal| !journal.path().is_dir()) {
        let finding = Finding::new(Severity::Note, journal.disk, "is no disk of this node");
        report.add(finding.advice("check --disks"));
    }
    for journal in &journals {
        let pyramid = dir.join("pyramid");
        match ReplicaList::read(&ReadOnlyDisk, &pyramid, node.store, journal.number) {
            Ok(Some(listed)) if !listed.is_empty() && !journal.path().join("logs").exists() => {
                let finding = Finding::new(Severity::Damage, journal.path(), "has lost its files");
                report.add(finding.advice("restore them, or give up the disk with --lost-disk"));
            }
            Ok(Some(_)) => report.files += 1,
            Ok(None) | Err(_) => {
                let path = pyramid.join(format!("replicas-{}", journal.number));
                let finding = Finding::new(Severity::Note, path, "is missing or damaged");
                report.add(finding.advice("the next start writes it again"));
            }
        }
    }
    journals
}
