//! Verifies the replicated state that the Obelisk of a data directory has stored.
//!
//! If `groups.redb` has no state, but the marker file `agreed` exists, the state was lost.

use crate::offline::StoredRaftGroup;
use crate::verify::report::VerifyReport;
use pyralog_directory::Directory;
use pyralog_env::ReadOnlyDisk;
use pyralog_meta::RaftStore;
use pyralog_model::{Finding, Severity};
use std::path::Path;

const DAMAGE_ADVICE: &str = "the Obelisk cannot start. Restore the newest copy of groups.redb, or if there are other \
     Obelisks, remove this one with `pyralog obelisk remove` and start it with an empty data \
     directory";

/// The verified state.
#[derive(Debug, Default)]
pub(super) struct ObeliskState {
    /// The directory, if it is intact.
    pub(super) directory: Option<Directory>,
    /// True if this is the only voting Obelisk, so that no copy can be ahead.
    pub(super) is_alone: bool,
    /// Severity and advice to report if the arena is missing.
    pub(super) missing_arena: Option<(Severity, &'static str)>,
}

/// Verifies `folder`, which is `DIR/obelisk`.
pub(super) fn verify(folder: &Path, report: &mut VerifyReport) -> ObeliskState {
    let groups = folder.join("groups.redb");
    let damage =
        |message: String| Finding::new(Severity::Damage, &groups, message).advice(DAMAGE_ADVICE);
    if groups.exists() {
        report.files += 1;
        let loaded = RaftStore::open_read_only(&ReadOnlyDisk, &groups)
            .and_then(|groups| StoredRaftGroup::load(&groups, report.store));
        match loaded {
            Ok(Some(state)) => {
                for corruption in &state.group.damage {
                    report.add(damage(corruption.expected_and_found()));
                }
                return obelisk_state(state, report);
            }
            Ok(None) => {}
            Err(error) => {
                report.add(damage(error.to_string()));
                return ObeliskState::default();
            }
        }
    }
    let unreleased = folder.join("directory.redb");
    if folder.with_file_name("agreed").exists() {
        report.add(damage("the replicated state of the Obelisk is lost".to_owned()));
    } else if unreleased.exists() {
        let message = "was written by a version before the first release";
        let finding = Finding::new(Severity::Damage, unreleased, message);
        report.add(finding.advice("the Obelisk cannot start; use the version that wrote the file"));
    }
    ObeliskState::default()
}

fn obelisk_state(replicated: StoredRaftGroup, report: &mut VerifyReport) -> ObeliskState {
    report.commands += replicated.entries.len() as u64;
    let is_sound = replicated.group.damage.is_empty();
    ObeliskState {
        directory: is_sound.then_some(replicated.state.directory),
        is_alone: report.store.is_some_and(|store| replicated.group.is_alone(store)),
        missing_arena: Some((
            Severity::Note,
            "the next start creates a new arena; counters continue after all values that were \
             allocated",
        )),
    }
}
