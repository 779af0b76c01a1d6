//! Errors as HTTP responses: a status, and a JSON document with code, message and remedy.

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use pyralog_api::{ErrorBody, ErrorResponse};
use pyralog_model::{ApiError, ErrorCode, Remedy};

#[derive(Debug)]
pub struct HttpError {
    pub error: ApiError,
    /// `None` takes the status of the error code.
    status: Option<StatusCode>,
}

impl HttpError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> HttpError {
        HttpError { error: ApiError { code, message: message.into() }, status: None }
    }

    /// An error with the code `request-invalid`.
    pub fn invalid(message: impl Into<String>) -> HttpError {
        HttpError::new(ErrorCode::RequestInvalid, message)
    }

    pub fn with_status(self, status: StatusCode) -> HttpError {
        HttpError { status: Some(status), ..self }
    }

    /// Puts `prefix: ` in front of the message.
    pub fn prefixed(mut self, prefix: &str) -> HttpError {
        self.error.message = format!("{prefix}: {}", self.error.message);
        self
    }

    pub fn status(&self) -> StatusCode {
        self.status.unwrap_or_else(|| status_of_code(self.error.code))
    }

    /// The JSON document of the response.
    pub fn body(&self) -> ErrorResponse {
        let ApiError { code, message } = &self.error;
        let remedy = match code.remedy() {
            Remedy::Retry => "retry",
            Remedy::GoElsewhere => "go-elsewhere",
            Remedy::Refresh => "refresh",
            Remedy::GiveUp => "give-up",
            Remedy::Repair => "repair",
        };
        let error =
            ErrorBody { code: code.to_string(), message: message.clone(), remedy: remedy.into() };
        ErrorResponse { error }
    }
}

impl From<ApiError> for HttpError {
    fn from(error: ApiError) -> HttpError {
        HttpError { error, status: None }
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let challenge = (self.error.code == ErrorCode::Unauthenticated)
            .then_some([(WWW_AUTHENTICATE, "Bearer")]);
        (self.status(), challenge, axum::Extension(self.error.clone()), Json(self.body()))
            .into_response()
    }
}

fn status_of_code(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::LogNotFound
        | ErrorCode::PartitionNotFound
        | ErrorCode::ActorNotFound
        | ErrorCode::ProgramNotFound
        | ErrorCode::GroupNotFound
        | ErrorCode::CounterNotFound
        | ErrorCode::UserNotFound
        | ErrorCode::KeyNotFound => StatusCode::NOT_FOUND,
        ErrorCode::LogExists
        | ErrorCode::CounterExists
        | ErrorCode::ActorExists
        | ErrorCode::UserExists
        | ErrorCode::NodeNameTaken
        | ErrorCode::NodeCopied
        | ErrorCode::GroupNotEmpty
        | ErrorCode::GroupExists
        | ErrorCode::LockLost
        | ErrorCode::SequenceGap
        | ErrorCode::SequenceDuplicate
        | ErrorCode::ProducerFenced
        | ErrorCode::KeyIndexOff
        | ErrorCode::KeyOrderUnknown
        | ErrorCode::LeaseHeld
        | ErrorCode::LeaseLost
        | ErrorCode::TierUnsupported
        | ErrorCode::TierDiverged
        | ErrorCode::LogMirrored
        | ErrorCode::LogOfRegistry
        | ErrorCode::SchemasDiffer
        | ErrorCode::MirrorExists
        | ErrorCode::MirrorDiverged
        | ErrorCode::MirrorGap
        | ErrorCode::SourceActive
        | ErrorCode::Fenced => StatusCode::CONFLICT,
        ErrorCode::MirrorNotFound => StatusCode::NOT_FOUND,
        ErrorCode::OffsetOutOfRange => StatusCode::RANGE_NOT_SATISFIABLE,
        ErrorCode::RecordTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        ErrorCode::DiskFull | ErrorCode::TierFull | ErrorCode::CountersExhausted => {
            StatusCode::INSUFFICIENT_STORAGE
        }
        ErrorCode::QueryOutOfMemory
        | ErrorCode::QueryFailed
        | ErrorCode::SchemaNotFound
        | ErrorCode::SourceInvalid
        | ErrorCode::ProgramFault => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorCode::ActorFailed => StatusCode::BAD_GATEWAY,
        ErrorCode::Timeout | ErrorCode::QueryOutOfTime => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::Unavailable
        | ErrorCode::ObeliskAway
        | ErrorCode::LanesExhausted
        | ErrorCode::DirectoryDiverged
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::TierUnavailable
        | ErrorCode::SourceUnavailable
        | ErrorCode::StorageFailed => StatusCode::SERVICE_UNAVAILABLE,
        ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorCode::PeerRefused | ErrorCode::Forbidden | ErrorCode::TlsRequired => {
            StatusCode::FORBIDDEN
        }
        ErrorCode::Elsewhere => StatusCode::MISDIRECTED_REQUEST,
        ErrorCode::StorageCorrupt | ErrorCode::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        ErrorCode::NotSupported => StatusCode::NOT_IMPLEMENTED,
        ErrorCode::DebugDisabled | ErrorCode::QueryReadOnly => StatusCode::FORBIDDEN,
        ErrorCode::LogNameInvalid
        | ErrorCode::SettingInvalid
        | ErrorCode::PartitionsInvalid
        | ErrorCode::ReplicationInvalid
        | ErrorCode::RecordCorrupt
        | ErrorCode::FormatUnsupported
        | ErrorCode::KeyMissing
        | ErrorCode::SchemaRequired
        | ErrorCode::TimestampInvalid
        | ErrorCode::ProducerUnknown
        | ErrorCode::CounterNameInvalid
        | ErrorCode::ClockAhead
        | ErrorCode::SchemaInvalid
        | ErrorCode::GroupNameInvalid
        | ErrorCode::LeaseNameInvalid
        | ErrorCode::QueryInvalid
        | ErrorCode::MessageInvalid
        | ErrorCode::ProgramInvalid
        | ErrorCode::RequestInvalid => StatusCode::BAD_REQUEST,
    }
}
