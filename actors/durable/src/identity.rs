//! The kind and the key of an actor, and the shard that they select.

use pyralog_model::{ApiError, ErrorCode};
use std::fmt;
use std::sync::Arc;

const KIND_BYTES_MAX: usize = 128;
const KEY_BYTES_MAX: usize = 1_024;
/// The record keys of a shard's own records begin with these kinds.
const KINDS_OF_SHARDS: [&str; 2] = ["shard", "outbox"];
/// Batuta programs, subscriptions and the addresses of partitions use these kinds.
const KINDS_OF_PYRALOG: [&str; 5] =
    ["program", "trigger", "procedure", "partitions", crate::subscription::KIND];

/// A keyed or durable actor. It is displayed as `kind/key`, which is also the key of its records.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorIdentity {
    text: Arc<str>,
    kind_bytes: usize,
}

impl ActorIdentity {
    /// The actor of this kind with this key.
    ///
    /// # Errors
    /// `request-invalid` if one of them is empty, too long, or has a character that is not allowed.
    pub fn new(kind: &str, key: &str) -> Result<ActorIdentity, ApiError> {
        check_kind(kind)?;
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            let bytes = key.len();
            return Err(invalid(format!(
                "the key of an actor has 1 to {KEY_BYTES_MAX} bytes, not {bytes}"
            )));
        }
        if let Some(control) = key.chars().find(|c| c.is_control()) {
            return Err(invalid(format!("{control:?} is not allowed in the key of an actor")));
        }
        Ok(ActorIdentity { text: format!("{kind}/{key}").into(), kind_bytes: kind.len() })
    }

    /// The actor that is displayed as this text.
    pub(crate) fn parse(text: &str) -> Result<ActorIdentity, ApiError> {
        let (kind, key) = text.split_once('/').unwrap_or((text, ""));
        ActorIdentity::new(kind, key)
    }

    /// The kind.
    pub fn kind(&self) -> &str {
        &self.text[..self.kind_bytes]
    }

    /// The key.
    pub fn key(&self) -> &str {
        &self.text[self.kind_bytes + 1..]
    }

    /// The partition of `__actors` with the records of this actor, if that log has `shards` partitions.
    pub fn shard(&self, shards: u32) -> u32 {
        (self.stable_hash() % u64::from(shards)) as u32
    }

    pub(crate) fn stable_hash(&self) -> u64 {
        let mut bytes = self.text.as_bytes().to_vec();
        bytes[self.kind_bytes] = 0;
        twox_hash::XxHash3_64::oneshot(&bytes)
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for ActorIdentity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

pub(crate) fn check_kind(kind: &str) -> Result<(), ApiError> {
    if !(1..=KIND_BYTES_MAX).contains(&kind.len()) {
        let bytes = kind.len();
        return Err(invalid(format!(
            "the kind of an actor has 1 to {KIND_BYTES_MAX} bytes, not {bytes}"
        )));
    }
    if let Some(wrong) = kind.chars().find(|c| c.is_control() || matches!(c, '/' | '*')) {
        return Err(invalid(format!("{wrong:?} is not allowed in the kind of an actor")));
    }
    check_not_among(kind, &KINDS_OF_SHARDS)
}

/// Also refuses the kinds that other parts of Pyralog host.
pub(crate) fn check_kind_of_application(kind: &str) -> Result<(), ApiError> {
    check_kind(kind)?;
    check_not_among(kind, &KINDS_OF_PYRALOG)
}

/// False for the kinds of a shard's own records, and for those that other parts of Pyralog host.
pub(crate) fn is_kind_of_application(kind: &str) -> bool {
    !KINDS_OF_SHARDS.contains(&kind) && !KINDS_OF_PYRALOG.contains(&kind)
}

fn check_not_among(kind: &str, reserved: &[&str]) -> Result<(), ApiError> {
    match reserved.contains(&kind) {
        true => Err(invalid(format!("the kind '{kind}' is reserved; choose another name"))),
        false => Ok(()),
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::RequestInvalid, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_and_keys_are_checked() {
        let long = "x".repeat(1_025);
        for (kind, key, expect) in [
            ("", "a", "1 to 128 bytes, not 0"),
            (&long[..129], "a", "not 129"),
            ("a/b", "a", "'/' is not allowed"),
            ("outbox", "1", "reserved"),
            ("a", "", "1 to 1024 bytes, not 0"),
            ("a", &long[..], "not 1025"),
            ("a", "ada\r\n", "'\\r' is not allowed"),
        ] {
            let message = ActorIdentity::new(kind, key).unwrap_err().message;
            assert!(message.contains(expect), "{message}");
        }
        let actor = ActorIdentity::new("trigger", "shop/späť/*").unwrap();
        assert_eq!((actor.kind(), actor.key()), ("trigger", "shop/späť/*"));
        assert!(check_kind_of_application("trigger").is_err());
    }

    /// Stored actors are only found if these numbers stay the same.
    #[test]
    fn the_shard_of_an_actor_never_changes() {
        let shard = |key| ActorIdentity::new("account", key).unwrap().shard(16);
        assert_eq!(["ada", "bob", "eve", "1"].map(shard), [3, 0, 15, 0]);
    }
}
