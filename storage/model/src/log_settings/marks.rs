//! Facts about the past of a log that change how the cluster treats it. They are stored as a setting that users
//! neither see nor set. It needs feature level 8.

use super::LogSettings;

/// The names of the marks, separated by commas.
pub(super) const MARKS: &str = "pyralog.marks";

/// A fact about the past of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogMark {
    /// Nobody has chosen its number of replicas, and the cluster was too small for the default.
    DefaultReplicas,
    /// It got partitions while it had records, so a key can be in several of them.
    AddedPartitions,
    /// A mirror has created it, and has copied each partition at its own pace.
    Mirrored,
}

impl LogMark {
    const ALL: [LogMark; 3] =
        [LogMark::DefaultReplicas, LogMark::AddedPartitions, LogMark::Mirrored];

    fn name(self) -> &'static str {
        match self {
            LogMark::DefaultReplicas => "default-replicas",
            LogMark::AddedPartitions => "added-partitions",
            LogMark::Mirrored => "mirrored",
        }
    }
}

/// `None` for another key.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let is_known = |name| LogMark::ALL.iter().any(|mark| mark.name() == name);
    (key == MARKS).then(|| value.split(',').all(is_known).then_some(()).ok_or("a list of marks"))
}

impl LogSettings {
    /// True if the log has this mark.
    pub fn has_mark(&self, mark: LogMark) -> bool {
        self.given.get(MARKS).is_some_and(|names| names.split(',').any(|name| name == mark.name()))
    }

    /// All marks of the log.
    pub fn marks(&self) -> impl Iterator<Item = LogMark> {
        LogMark::ALL.into_iter().filter(|mark| self.has_mark(*mark))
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
    pub fn has_sources_or_marks(&self) -> bool {
        self.has_sources() || self.given.contains_key(MARKS)
    }
}
