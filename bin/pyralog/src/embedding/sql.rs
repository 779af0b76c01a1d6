//! SQL for embedding programs. Rows are decoded from the JSON that the HTTP API sends, so both
//! have the same values.

use super::{Pyralog, of_pyramid};
use pyralog_model::{ApiError, ErrorCode};
use pyralog_query::{ResultEncoder, ResultFormat, RunOptions};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;

/// The largest result, as JSON.
const RESULT_BYTES_MAX: usize = 64 << 20;

/// A line of the result.
#[derive(Deserialize)]
struct ResultLine {
    #[serde(default)]
    columns: Vec<ResultColumn>,
    #[serde(default)]
    rows: Vec<Vec<Value>>,
}

#[derive(Deserialize)]
struct ResultColumn {
    name: String,
}

impl Pyralog {
    /// Runs a query over the logs of all nodes. Each row becomes a `T`: a struct whose fields have
    /// the names of the columns, or a `serde_json::Value`.
    ///
    /// # Errors
    /// The errors of `docs/sql.md`; `query-failed` if a row is not a `T`; `query-out-of-memory` if
    /// the result has more than 64 MiB as JSON.
    pub async fn sql<T: DeserializeOwned>(&self, query: &str) -> Result<Vec<T>, ApiError> {
        let (queries, clock) = (of_pyramid(&self.parts().queries)?, Arc::clone(&self.0.clock));
        let started = clock.monotonic();
        let stream = queries.run(query, RunOptions::default()).await?;
        let mut result = ResultEncoder::new(stream, ResultFormat::Ndjson, clock, started);
        let (mut columns, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(chunk) = result.next_chunk().await? {
            bytes += chunk.len();
            if bytes > RESULT_BYTES_MAX {
                let message =
                    "the result has more than 64 MiB; add a LIMIT, or stream it over HTTP";
                return Err(ApiError::new(ErrorCode::QueryOutOfMemory, message));
            }
            for line in serde_json::Deserializer::from_slice(&chunk).into_iter::<ResultLine>() {
                let line = line.map_err(|error| failed(format!("cannot read a row: {error}")))?;
                columns.extend(line.columns.into_iter().map(|column| column.name));
                for row in line.rows {
                    rows.push(decode_row(&columns, row)?);
                }
            }
        }
        Ok(rows)
    }
}

fn decode_row<T: DeserializeOwned>(columns: &[String], row: Vec<Value>) -> Result<T, ApiError> {
    let object: serde_json::Map<_, _> = columns.iter().cloned().zip(row).collect();
    if object.len() < columns.len() {
        return Err(failed(format!(
            "two of the columns {columns:?} have one name; rename with AS"
        )));
    }
    T::deserialize(Value::Object(object)).map_err(|error| {
        failed(format!(
            "a row with the columns {columns:?} is not a {}: {error}; use a struct with these \
             fields, and name columns with AS",
            std::any::type_name::<T>()
        ))
    })
}

fn failed(message: String) -> ApiError {
    ApiError::new(ErrorCode::QueryFailed, message)
}
