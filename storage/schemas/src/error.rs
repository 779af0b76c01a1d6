//! The errors of the registry's API. Clients know them by Confluent's numbers.

use pyralog_model::{ApiError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A refusal of the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryError {
    /// Its kind.
    pub code: RegistryCode,
    /// The cause, and what to do.
    pub message: String,
}

/// The first three digits of a number are the status of HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "docs/schemas.md lists them")]
pub enum RegistryCode {
    Unauthenticated = 401,
    NotFound = 404,
    Incompatible = 409,
    RequestInvalid = 422,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionDeleted = 40406,
    VersionNotDeleted = 40407,
    LevelNotSet = 40408,
    ModeNotSet = 40409,
    SchemaInvalid = 42201,
    VersionInvalid = 42202,
    LevelInvalid = 42203,
    ModeInvalid = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    SubjectInvalid = 42208,
    SchemaTooLarge = 42209,
    RuleSetInvalid = 42210,
    Unavailable = 50301,
}

impl RegistryCode {
    /// An error of this kind.
    pub fn error(self, message: impl Into<String>) -> RegistryError {
        RegistryError { code: self, message: message.into() }
    }

    /// The status of the HTTP response.
    pub fn status(self) -> u16 {
        let number = self as u16;
        if number < 1_000 { number } else { number / 100 }
    }
}

impl From<ApiError> for RegistryError {
    fn from(error: ApiError) -> RegistryError {
        let code = match error.code {
            ErrorCode::Unauthenticated => RegistryCode::Unauthenticated,
            ErrorCode::Forbidden => RegistryCode::Forbidden,
            ErrorCode::NotSupported | ErrorCode::LogMirrored => RegistryCode::NotPermitted,
            _ => RegistryCode::Unavailable,
        };
        code.error(error.message)
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for RegistryError {}
