//! Facts about the past of a log that change how the cluster treats it. They are stored as settings that users
//! neither see nor set. These need feature level 8.

use super::LogSettings;
use crate::KEY_ORDER;

/// The names of the marks, separated by commas.
const MARKS: &str = "pyralog.marks";
/// The partitions of a log that every reader learns of. It is missing until the log gets more.
const ANNOUNCED: &str = "pyralog.announced.partitions";
/// Counts the changes of the settings, so that a change cannot undo one that it did not know.
const REVISION: &str = "pyralog.revision";
/// The time of the cluster between the last append of a mirror and the first one of a client.
const PROMOTED: &str = "pyralog.promoted.ms";
/// The keys of these settings.
pub(super) const KEYS: [&str; 4] = [MARKS, ANNOUNCED, REVISION, PROMOTED];

/// A fact about the past of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogMark {
    /// Nobody has chosen its number of replicas, and the cluster was too small for the default.
    DefaultReplicas,
    /// It got partitions while it had records, so a key can be in several of them.
    AddedPartitions,
    /// A mirror has created it, and has copied each partition at its own pace.
    Mirrored,
    /// No mirror has created it. A log from before feature level 8 can lack both marks.
    Original,
}

impl LogMark {
    const ALL: [LogMark; 4] =
        [LogMark::DefaultReplicas, LogMark::AddedPartitions, LogMark::Mirrored, LogMark::Original];

    fn name(self) -> &'static str {
        match self {
            LogMark::DefaultReplicas => "default-replicas",
            LogMark::AddedPartitions => "added-partitions",
            LogMark::Mirrored => "mirrored",
            LogMark::Original => "original",
        }
    }
}

/// `None` for another key.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let is_known = |name| LogMark::ALL.iter().any(|mark| mark.name() == name);
    match key {
        MARKS => Some(value.split(',').all(is_known).then_some(()).ok_or("a list of marks")),
        ANNOUNCED | REVISION => Some(value.parse::<u32>().map(drop).map_err(|_| "a number")),
        PROMOTED => Some(value.parse::<i64>().map(drop).map_err(|_| "a number")),
        _ => None,
    }
}

impl LogSettings {
    /// True if the log has this mark.
    pub fn has_mark(&self, mark: LogMark) -> bool {
        self.given.get(MARKS).is_some_and(|names| names.split(',').any(|name| name == mark.name()))
    }

    /// Takes over all settings of this module.
    pub fn copy_marks(&mut self, from: &LogSettings) {
        let marks = from.given.iter().filter(|(key, _)| KEYS.contains(&key.as_str()));
        self.given.extend(marks.map(|(key, value)| (key.clone(), value.clone())));
    }

    /// The number of partitions that every reader learns of. `None` if that holds for all of them.
    pub fn announced_partitions(&self) -> Option<u32> {
        self.given.get(ANNOUNCED)?.parse().ok()
    }

    /// Stores the number of partitions that every reader learns of.
    pub fn set_announced_partitions(&mut self, count: u32) {
        self.given.insert(ANNOUNCED.to_owned(), count.to_string());
    }

    /// When the log was promoted, in milliseconds since 1970, if that was at feature level 8 or later.
    pub fn promoted_ms(&self) -> Option<i64> {
        self.given.get(PROMOTED)?.parse().ok()
    }

    /// Stores the time of the promotion, in the next revision.
    pub fn set_promoted_ms(&mut self, unix_ms: i64) {
        self.set_next_revision(&self.clone());
        self.set_mark(LogMark::Mirrored, true);
        self.given.insert(PROMOTED.to_owned(), unix_ms.to_string());
    }

    /// The number of changes that were made at feature level 8 or later.
    pub fn revision(&self) -> u32 {
        self.given.get(REVISION).and_then(|number| number.parse().ok()).unwrap_or(0)
    }

    /// Makes these settings the successor of `present`. They can then replace no others.
    pub fn set_next_revision(&mut self, present: &LogSettings) {
        self.given.insert(REVISION.to_owned(), present.revision().wrapping_add(1).to_string());
    }

    /// False if these settings were derived from earlier ones than `present`.
    pub(super) fn can_succeed(&self, present: &LogSettings) -> bool {
        let (own, earlier) = (self.revision(), present.revision());
        (own, earlier) == (0, 0) || own == earlier.wrapping_add(1) || self == present
    }

    /// Adds or removes a mark.
    pub fn set_mark(&mut self, mark: LogMark, is_set: bool) {
        let has = |other: &LogMark| if *other == mark { is_set } else { self.has_mark(*other) };
        let names = Vec::from_iter(LogMark::ALL.into_iter().filter(has).map(LogMark::name));
        match names.is_empty() {
            true => self.given.remove(MARKS),
            false => self.given.insert(MARKS.to_owned(), names.join(",")),
        };
    }

    /// True if only feature level 8 can store these settings.
    pub fn need_level_8(&self) -> bool {
        self.has_sources()
            || KEYS.iter().chain([&KEY_ORDER]).any(|key| self.given.contains_key(*key))
    }
}
