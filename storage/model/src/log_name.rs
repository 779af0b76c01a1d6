//! Log names, validated when they are parsed.

use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

/// A valid log name: `[A-Za-z0-9._-]{1,249}`, but not `.` or `..`. File paths use log numbers,
/// never names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LogName(String);

/// Why a name was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogNameError {
    /// Empty, or more than 249 bytes.
    #[error("a log name must have 1 to 249 characters, this one has {0}")]
    Length(usize),
    /// `.` or `..`.
    #[error("'.' and '..' are not log names")]
    Dots,
    /// A character that is not allowed.
    #[error("{0:?} is not allowed in a log name; use letters, digits, '.', '_' and '-'")]
    Character(char),
    /// A user chose the name of an internal log.
    #[error(
        "the names {} are reserved for internal logs",
        [&RESERVED[..], &RESERVED_LATER].concat().join(", ")
    )]
    Reserved,
}

/// The internal log of keyed and durable actors.
pub const ACTORS_LOG: &str = "__actors";

/// The internal log of logins, denials and changes.
pub const AUDIT_LOG: &str = "__audit";

/// Names of internal logs, Kafka's and our own. Other names that begin with `__` are allowed:
/// tools such as Debezium use them.
const RESERVED: [&str; 5] = [
    "__cluster_metadata",
    "__consumer_offsets",
    "__groups",
    "__share_group_state",
    "__transaction_state",
];

/// Names of internal logs that earlier releases do not reserve.
const RESERVED_LATER: [&str; 3] = [ACTORS_LOG, AUDIT_LOG, "__programs"];

impl LogName {
    /// The maximum length in bytes.
    pub const BYTES_MAX: usize = 249;

    /// Parses a name chosen by a user. Rejects names of internal logs.
    pub fn for_user(text: &str) -> Result<LogName, LogNameError> {
        let name: LogName = text.parse()?;
        if name.is_internal() {
            return Err(LogNameError::Reserved);
        }
        Ok(name)
    }

    /// True for internal logs, which only the cluster creates.
    pub fn is_internal(&self) -> bool {
        self.is_internal_in_directory() || RESERVED_LATER.contains(&self.0.as_str())
    }

    /// True if the directory marks the log as internal. A node rejects a command with that mark for
    /// a name that it does not reserve, and its directory would then differ from all others. So
    /// only the names that every release reserves have the mark.
    pub fn is_internal_in_directory(&self) -> bool {
        RESERVED.contains(&self.0.as_str())
    }

    /// True if the log has deltas, which do not supersede earlier records in compaction. In all
    /// other logs the attributes of a record have no meaning.
    pub fn has_deltas(&self) -> bool {
        self.0 == ACTORS_LOG
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for LogName {
    type Err = LogNameError;
    fn from_str(text: &str) -> Result<LogName, LogNameError> {
        if text.is_empty() || text.len() > LogName::BYTES_MAX {
            return Err(LogNameError::Length(text.len()));
        }
        if text == "." || text == ".." {
            return Err(LogNameError::Dots);
        }
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        match text.chars().find(|&c| !allowed(c)) {
            Some(c) => Err(LogNameError::Character(c)),
            None => Ok(LogName(text.to_owned())),
        }
    }
}

/// Lets maps with log names as keys be searched by `&str`.
impl Borrow<str> for LogName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for LogName {
    type Error = LogNameError;
    fn try_from(text: String) -> Result<LogName, LogNameError> {
        text.parse()
    }
}

impl From<LogName> for String {
    fn from(name: LogName) -> String {
        name.0
    }
}

impl fmt::Display for LogName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expect: Result<(), LogNameError>) {
        assert_eq!(LogName::for_user(text).map(|_| ()), expect, "{text:?}");
    }

    #[test]
    fn names_are_checked() {
        check("flights", Ok(()));
        check("a.b_c-9", Ok(()));
        check(&"x".repeat(249), Ok(()));
        check(&"x".repeat(250), Err(LogNameError::Length(250)));
        check("", Err(LogNameError::Length(0)));
        check(".", Err(LogNameError::Dots));
        check("..", Err(LogNameError::Dots));
        check("../etc", Err(LogNameError::Character('/')));
        check("a\0b", Err(LogNameError::Character('\0')));
        check("ä", Err(LogNameError::Character('ä')));
        for reserved in RESERVED.into_iter().chain(RESERVED_LATER) {
            check(reserved, Err(LogNameError::Reserved));
        }
        for free in ["__debezium-heartbeat.flights", "__groups2", "_schemas", "__", "__amazon_msk"]
        {
            check(free, Ok(()));
        }
    }
}
