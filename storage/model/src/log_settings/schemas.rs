//! The settings that tie a log to the schema registry. They have no fields, and need feature level 7.

use super::{LogSettings, parse_boolean};

/// The log of a schema registry. The values of other logs refer to it.
pub const SCHEMAS_LOG: &str = "_schemas";
/// The counter with the greatest id that no new schema may get.
pub const RETIRED_SCHEMA_IDS: &str = "pyralog.retired-schema-ids";
/// Who writes to the log `_schemas`. Users cannot set it.
pub(super) const REGISTRY: &str = "pyralog.registry";
const REQUIRED: &str = "pyralog.schema.required";
const ID: &str = "pyralog.schema.id";
const MESSAGE: &str = "pyralog.schema.message";

/// Who writes to the log `_schemas`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryOwner {
    /// Clients do, such as another registry.
    Clients,
    /// Nobody does, because an adoption has begun.
    Nobody,
    /// Only Pyralog's registry does.
    Pyralog,
}

/// `None` for a key that is not one of these settings.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let (is_valid, expect) = match key {
        REGISTRY => (matches!(value, "closed" | "pyralog"), "'closed' or 'pyralog'"),
        REQUIRED => (parse_boolean(value).is_some(), "'true' or 'false'"),
        ID => (matches!(value.parse(), Ok(1..=i32::MAX)), "the id of a schema"),
        MESSAGE => (
            !value.is_empty()
                && value.bytes().all(|it| it.is_ascii_alphanumeric() || b"._".contains(&it)),
            "the name of a Protobuf message",
        ),
        _ => return None,
    };
    Some(if is_valid { Ok(()) } else { Err(expect) })
}

impl LogSettings {
    /// True if each value must name a schema of the subject `LOG-value`.
    pub fn requires_schemas(&self) -> bool {
        self.is_on(REQUIRED)
    }

    /// The schema of the values that have no framing.
    pub fn schema_id(&self) -> Option<i32> {
        self.given.get(ID)?.parse().ok()
    }

    /// The Protobuf message of those values. The default is the first one.
    pub fn schema_message(&self) -> Option<&str> {
        self.given.get(MESSAGE).map(String::as_str)
    }

    /// True if one of these settings has any value.
    pub fn has_schema_setting(&self) -> bool {
        [REGISTRY, REQUIRED, ID, MESSAGE].iter().any(|key| self.given.contains_key(*key))
    }

    /// Who writes to the log, if it is `_schemas`.
    pub fn registry_owner(&self) -> RegistryOwner {
        match self.given.get(REGISTRY).map(String::as_str) {
            None => RegistryOwner::Clients,
            Some("closed") => RegistryOwner::Nobody,
            Some(_) => RegistryOwner::Pyralog,
        }
    }

    /// Stores who writes to the log.
    pub fn set_registry_owner(&mut self, owner: RegistryOwner) {
        match owner {
            RegistryOwner::Clients => self.given.remove(REGISTRY),
            RegistryOwner::Nobody => self.given.insert(REGISTRY.to_owned(), "closed".to_owned()),
            RegistryOwner::Pyralog => self.given.insert(REGISTRY.to_owned(), "pyralog".to_owned()),
        };
    }
}
