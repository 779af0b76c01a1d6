//! Looks up or creates the log that records are appended to.

use crate::client::{ApiClient, Resource};
use pyralog_api::{CreateLogRequest, LogDescription};
use pyralog_model::{ErrorCode, Schema, SchemaError};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::text_file;
use std::path::Path;

/// Returns the log, or `None` if it does not exist.
pub async fn find_log(client: &ApiClient, name: &str) -> Result<Option<LogDescription>, Failure> {
    match client.get(&Resource::Log.path(name)).await {
        Ok(log) => Ok(Some(log)),
        Err(failure) if failure.code == Some(ErrorCode::LogNotFound) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Returns the log. If it does not exist, the failure suggests a similar name.
pub async fn existing_log(client: &ApiClient, name: &str) -> Result<LogDescription, Failure> {
    match client.get(&Resource::Log.path(name)).await {
        Err(failure) => Err(client.with_suggestion(Resource::Log, name, failure).await),
        found => found,
    }
}

pub async fn create_log(
    client: &ApiClient,
    name: &str,
    partitions: Option<u32>,
    schema: Option<&Schema>,
) -> Result<LogDescription, Failure> {
    let request = CreateLogRequest {
        name: name.to_owned(),
        partitions,
        schema: schema.map(Schema::to_string),
        ..CreateLogRequest::default()
    };
    client.post("/v1/logs", &request).await
}

/// Parses the schema of a log, if it has one.
pub fn log_schema(log: &LogDescription) -> Result<Option<Schema>, Failure> {
    let parsed = log.schema.as_ref().map(|schema| schema.text.parse()).transpose();
    parsed.map_err(|error: SchemaError| {
        Failure::failed(format!("cannot parse the schema from the server: {error}"))
    })
}

/// Returns the schema text from the command line, or from a file if it starts with `@`.
pub fn read_schema_argument(given: &str) -> Result<String, Failure> {
    let Some(file) = given.strip_prefix('@') else { return Ok(given.to_owned()) };
    text_file::read_text(Path::new(file)).map_err(|error| {
        Failure::new(FailureStatus::NotFound, format!("cannot read the schema in {file}: {error}"))
    })
}

pub fn parse_schema_argument(given: &str) -> Result<Schema, Failure> {
    read_schema_argument(given)?.parse().map_err(|error: SchemaError| {
        Failure::new(FailureStatus::Usage, format!("{error} ({})", ErrorCode::SchemaInvalid))
            .help("for example --schema 'carrier TEXT, dep_delay BIGINT', or --schema @file.sql")
    })
}
