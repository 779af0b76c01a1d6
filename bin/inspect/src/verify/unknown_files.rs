//! Finds files that do not belong to a data directory: unfinished files of a crashed node, and
//! unrelated files.

use super::report::VerifyReport;
use pyralog_env::{Disk, ReadOnlyDisk};
use pyralog_model::{Finding, Severity};
use std::path::Path;

/// Known names per folder. The audit of the log checks `pyramid/wal`, `logs` and `damaged`.
const KNOWN_FILES: [(&str, &[&str]); 3] = [
    (
        "",
        &[
            "LOCK",
            "node.toml",
            "agreed",
            "journals",
            "obelisk",
            "pyramid",
            "reserve",
            "start-reserve",
        ],
    ),
    // Versions before the first release wrote `obelisk/directory.redb`. The module `directories`
    // reports it if the Obelisk cannot start with it.
    ("obelisk", &["groups.redb", "directory.redb", "arena", "lane"]),
    (
        "pyramid",
        &[
            "directory.redb",
            "groups.redb",
            "restored",
            "lane",
            "clock",
            "scrub",
            "epoch-floors",
            "epoch-floors.new",
            "meta.redb",
            "wal",
            "logs",
            "damaged",
            "columns",
            "spill",
        ],
    ),
];

/// Reports all files that do not belong to a node.
pub(super) fn find_unknown_files(dir: &Path, report: &mut VerifyReport) {
    for (folder, known) in KNOWN_FILES {
        let dir = dir.join(folder);
        let Ok(entries) = ReadOnlyDisk.list(&dir) else { continue };
        let is_known = |name: &str| {
            let is_about_journal = name.starts_with("replicas-") || name.starts_with("progress-");
            known.contains(&name) || folder == "pyramid" && is_about_journal
        };
        for entry in entries.iter().filter(|entry| !is_known(&entry.name)) {
            let complete_name = entry.name.strip_suffix(".new");
            let (message, advice) = if complete_name.is_some_and(|name| known.contains(&name)) {
                (
                    "is unfinished, because the node crashed while writing it",
                    "the next start removes it",
                )
            } else {
                let advice = "the node ignores it; remove it if you do not need it";
                ("does not belong to the data directory", advice)
            };
            let finding = Finding::new(Severity::Note, dir.join(&entry.name), message);
            report.add(finding.advice(advice));
        }
    }
}
