//! The catalog: which programs exist, and which version of each should run. The rules for changes
//! are pure. Only the leader of `__programs` applies them, one change at a time.

mod log;
mod record;

pub use log::{CatalogLog, PROGRAMS_LOG};
pub use record::CatalogRecord;

use pyralog_batuta::ProgramSource;
use pyralog_durable::shortened;
use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};

const NAME_BYTES_MAX: usize = 64;
const REASON_BYTES_MAX: usize = 2_000;

/// What the cluster should do with one program. `record` has its format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramEntry {
    pub version: u64,
    pub latest_version: u64,
    /// Identifies the start. `None` if the program is stopped. Each start has a new number, so a
    /// node that reads a stop and a start together still restarts the program.
    pub start: Option<u64>,
    /// The version that ran when this one was deployed. A rollback clears it, so that two faulty
    /// versions cannot alternate.
    pub replaced: Option<u64>,
    /// Why the program returned to this version by itself.
    pub rolled_back: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgramChange {
    Deploy(Vec<ProgramSource>),
    Stop,
    /// Returns to this version, or with `None` to the version before the current one.
    Rollback(Option<u64>),
    /// A node has found this version faulty.
    Reject {
        version: u64,
        reason: String,
    },
    Delete,
}

impl ProgramEntry {
    /// The entry after a deployment. `position` is the end of the log.
    pub fn deployed(old: Option<&ProgramEntry>, is_new_version: bool, position: u64) -> Self {
        let start = old.and_then(|old| old.start).or(Some(position));
        match old {
            Some(old) if !is_new_version => {
                ProgramEntry { start, rolled_back: None, ..old.clone() }
            }
            _ => {
                let version = old.map_or(1, |old| old.latest_version + 1);
                let replaced = old.map(|old| old.version);
                let latest_version = version;
                ProgramEntry { version, latest_version, start, replaced, rolled_back: None }
            }
        }
    }

    pub fn stopped(&self) -> ProgramEntry {
        ProgramEntry { start: None, ..self.clone() }
    }

    /// The entry after a rollback, which also starts a stopped program.
    pub fn returned_to(&self, version: Option<u64>, position: u64) -> Result<Self, ApiError> {
        let wanted = version.or(self.replaced).unwrap_or(self.version - 1);
        if !(1..=self.latest_version).contains(&wanted) {
            let message = match version {
                None => "the program runs its first version; there is no earlier one".to_owned(),
                Some(_) => format!(
                    "there is no version {wanted}; the versions are 1 to {}",
                    self.latest_version
                ),
            };
            return Err(ApiError::new(ErrorCode::ProgramNotFound, message));
        }
        let (start, latest_version) = (self.start.or(Some(position)), self.latest_version);
        Ok(ProgramEntry {
            version: wanted,
            latest_version,
            start,
            replaced: None,
            rolled_back: None,
        })
    }

    /// The entry after an automatic rollback. `None` if the rejection is out of date.
    pub fn rejected(&self, version: u64, reason: &str) -> Option<ProgramEntry> {
        let earlier = self.replaced.filter(|_| self.version == version)?;
        let reason = shortened(&format!("version {version} failed: {reason}"), REASON_BYTES_MAX);
        let rolled_back = Some(reason);
        Some(ProgramEntry { version: earlier, replaced: None, rolled_back, ..self.clone() })
    }
}

/// Checks a program name, which becomes part of paths, actor names and SQL function names.
pub fn check_name(name: &str) -> Result<(), ApiError> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
    let rule = if name == "partitions" {
        "it is reserved"
    } else if name.len() > NAME_BYTES_MAX {
        "a name has at most 64 characters"
    } else if !name.starts_with(|c: char| c.is_ascii_lowercase()) || !name.chars().all(is_allowed) {
        "a name has lower-case letters, digits, '-' and '_', and begins with a letter"
    } else {
        return Ok(());
    };
    let message = format!("a program cannot be called {:?}: {rule}", shortened(name, 80));
    Err(ApiError::new(ErrorCode::RequestInvalid, message))
}

pub fn no_program(name: &str) -> ApiError {
    let name = shortened(name, 80);
    let message = format!("there is no program {name:?}; `pyralog batuta list` shows the programs");
    ApiError::new(ErrorCode::ProgramNotFound, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_skips_a_version_that_was_rejected() {
        let first = ProgramEntry::deployed(None, true, 0);
        let second = ProgramEntry::deployed(Some(&first), true, 2);
        assert_eq!(second.rejected(1, "a late report"), None);
        let back = second.rejected(2, "boom").unwrap();
        assert_eq!((back.version, back.latest_version, back.start), (1, 2, first.start));
        assert_eq!(back.rejected(1, "again"), None);
        let third = ProgramEntry::deployed(Some(&back), true, 5);
        assert_eq!((third.version, third.rolled_back.clone()), (3, None));
        assert_eq!(third.returned_to(None, 7).unwrap().version, 1);
        assert!(third.returned_to(Some(4), 7).is_err() && first.returned_to(None, 7).is_err());
    }

    #[test]
    fn a_start_after_a_stop_has_a_new_number() {
        let first = ProgramEntry::deployed(None, true, 0);
        assert_eq!(ProgramEntry::deployed(Some(&first), false, 2), first);
        let again = ProgramEntry::deployed(Some(&first.stopped()), false, 3);
        assert_eq!((again.version, again.start), (1, Some(3)));
    }

    #[test]
    fn names_are_checked() {
        for name in ["shop", "word-count", "a_1"] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in ["", "Shop", "1a", "_main", "a/b", "a.b", "é", "partitions", &"a".repeat(65)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
