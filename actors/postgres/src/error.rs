//! Errors with their SQLSTATE.

use pyralog_model::{ApiError, ErrorCode, Remedy};

pub(crate) const PROTOCOL_VIOLATION: &str = "08P01";
pub(crate) const NOT_SUPPORTED: &str = "0A000";
pub(crate) const DATA_EXCEPTION: &str = "22000";
pub(crate) const INVALID_ENCODING: &str = "22021";
pub(crate) const INVALID_VALUE: &str = "22023";
pub(crate) const UNTRANSLATABLE_CHARACTER: &str = "22P05";
pub(crate) const ACTIVE_TRANSACTION: &str = "25001";
pub(crate) const IDLE_TRANSACTION: &str = "25P03";
pub(crate) const UNKNOWN_STATEMENT: &str = "26000";
pub(crate) const UNKNOWN_CURSOR: &str = "34000";
pub(crate) const SYNTAX_ERROR: &str = "42601";
pub(crate) const UNKNOWN_OBJECT: &str = "42704";
pub(crate) const DUPLICATE_CURSOR: &str = "42P03";
pub(crate) const DUPLICATE_STATEMENT: &str = "42P05";
pub(crate) const TOO_MANY_CONNECTIONS: &str = "53300";
pub(crate) const LIMIT_EXCEEDED: &str = "54000";
pub(crate) const CANCELLED: &str = "57014";

/// PostgreSQL's words for a prepared statement whose columns have changed.
pub(crate) const STALE_STATEMENT: &str = "cached plan must not change result type";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SqlError {
    pub(crate) state: &'static str,
    pub(crate) message: String,
    /// The connection ends after it.
    pub(crate) is_fatal: bool,
}

pub(crate) type SqlResult<T> = Result<T, SqlError>;

impl SqlError {
    pub(crate) fn new(state: &'static str, message: impl Into<String>) -> SqlError {
        SqlError { state, message: message.into(), is_fatal: false }
    }

    pub(crate) fn protocol(message: impl Into<String>) -> SqlError {
        SqlError::new(PROTOCOL_VIOLATION, message).fatal()
    }

    pub(crate) fn fatal(self) -> SqlError {
        SqlError { is_fatal: true, ..self }
    }
}

impl From<std::io::Error> for SqlError {
    fn from(error: std::io::Error) -> SqlError {
        SqlError::new("08006", error.to_string()).fatal()
    }
}

impl From<arrow::error::ArrowError> for SqlError {
    fn from(error: arrow::error::ArrowError) -> SqlError {
        SqlError::new(
            DATA_EXCEPTION,
            format!("a value does not fit its type in PostgreSQL; cast it to TEXT: {error}"),
        )
    }
}

impl From<ApiError> for SqlError {
    fn from(ApiError { code, message }: ApiError) -> SqlError {
        let is_about_table = ["log", "table", "schema"]
            .iter()
            .any(|what| message.starts_with(&format!("there is no {what} ")));
        let state = match code {
            ErrorCode::QueryInvalid if is_about_table => "42P01",
            ErrorCode::QueryInvalid if message.starts_with("No field named") => "42703",
            ErrorCode::QueryInvalid => SYNTAX_ERROR,
            ErrorCode::LogNotFound => "42P01",
            ErrorCode::QueryReadOnly => "25006",
            ErrorCode::QueryOutOfMemory => "53200",
            ErrorCode::QueryOutOfTime => CANCELLED,
            ErrorCode::QueryFailed
            | ErrorCode::SchemaNotFound
            | ErrorCode::RecordCorrupt
            | ErrorCode::KeyOrderUnknown
            | ErrorCode::ProgramFault => DATA_EXCEPTION,
            ErrorCode::Overloaded => "53000",
            ErrorCode::Unauthenticated => "28P01",
            ErrorCode::TlsRequired => "28000",
            ErrorCode::Forbidden => "42501",
            ErrorCode::NotSupported => NOT_SUPPORTED,
            ErrorCode::StorageCorrupt => "XX001",
            // Applications repeat a statement after a serialization failure.
            ErrorCode::OffsetOutOfRange | ErrorCode::Elsewhere | ErrorCode::Timeout => "40001",
            _ if code.remedy() == Remedy::Retry => "40001",
            _ => "XX000",
        };
        SqlError::new(state, message)
    }
}
