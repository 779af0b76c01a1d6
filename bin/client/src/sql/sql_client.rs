//! Sends statements to a server and prints the results.
//!
//! The server always sends JSON lines, which are converted to the output format here. Only this
//! format marks the end of a complete result.

use super::error_position::with_error_position;
use super::printer::{ResultPrinter, new_printer};
use super::spinner::with_spinner;
use crate::client::{ApiClient, ResponseLines, json_body};
use crate::sql::printer::SqlOutputFormat;
use bytes::Bytes;
use hyper::Method;
use pyralog_api::{SqlFormat, SqlLine, SqlRequest};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use std::io::{BufWriter, Write};
use std::time::Duration;

#[derive(Debug)]
pub struct SqlClient {
    pub client: ApiClient,
    pub timeout: Option<Duration>,
}

impl SqlClient {
    /// Runs a statement and prints its result. Dropping the future cancels the query.
    ///
    /// # Errors
    /// Fails if the statement fails or the result is incomplete.
    pub async fn print_result(
        &self,
        statement: &str,
        format: SqlOutputFormat,
    ) -> Result<(), Failure> {
        let explained = |failure| with_error_position(failure, statement);
        let lines = with_spinner(self.send_query(statement)).await.map_err(explained)?;
        let out: Box<dyn Write> = match format {
            // The table printer escapes control characters in cells, but uses terminal styles
            // itself.
            SqlOutputFormat::Table => Box::new(std::io::stdout()),
            SqlOutputFormat::Json
            | SqlOutputFormat::Ndjson
            | SqlOutputFormat::Csv
            | SqlOutputFormat::Spreadsheet => output::data_writer(),
        };
        let mut out = BufWriter::with_capacity(64 * 1024, out);
        let printed = print(lines, format, &mut out).await;
        // Show the rows before a later error.
        out.flush()?;
        printed
    }

    /// Runs an internal statement and returns its rows as text.
    pub async fn fetch_text_rows(&self, statement: &str) -> Result<Vec<Vec<String>>, Failure> {
        let mut lines = self.send_query(statement).await?;
        let mut found = Vec::new();
        while let Some(line) = lines.next_line().await? {
            match parse_line(&line)? {
                SqlLine::Rows(rows) => {
                    let text =
                        |row: Vec<_>| row.into_iter().map(super::printer::cell_text).collect();
                    found.extend(rows.into_iter().map(text));
                }
                SqlLine::Error(error) => {
                    return Err(Failure::from_server(&error.code, &error.message));
                }
                SqlLine::Columns(_) | SqlLine::Done(_) => {}
            }
        }
        Ok(found)
    }

    async fn send_query(&self, statement: &str) -> Result<ResponseLines, Failure> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let request = SqlRequest {
            query: statement.to_owned(),
            format: Some(SqlFormat::Json),
            time_max_ms: self.timeout.map(millis),
            strict: false,
        };
        self.client.stream(Method::POST, "/v1/sql", json_body(&request)?).await
    }
}

async fn print(
    mut lines: ResponseLines,
    format: SqlOutputFormat,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut printing: Option<Box<dyn ResultPrinter>> = None;
    loop {
        let line = match lines.buffered_line() {
            Some(line) => line,
            None => {
                // All received lines are processed; show them before waiting for more.
                out.flush()?;
                with_spinner(lines.next_line()).await?.ok_or_else(connection_lost)?
            }
        };
        match (parse_line(&line)?, &mut printing) {
            (SqlLine::Columns(columns), None) => printing = Some(new_printer(format, columns)),
            (SqlLine::Rows(rows), Some(printer)) => printer.add_rows(&rows, out)?,
            (SqlLine::Done(mut done), Some(printer)) => {
                let warnings = std::mem::take(&mut done.warnings);
                printer.finish(done, out)?;
                out.flush()?;
                warnings.iter().for_each(|warning| {
                    pyralog_text::output::print_note(&format!("warning: {warning}"))
                });
                return Ok(());
            }
            (SqlLine::Error(error), _) => {
                return Err(Failure::from_server(&error.code, &error.message));
            }
            _ => return Err(Failure::failed("the server's response has an invalid order")),
        }
    }
}

fn parse_line(line: &Bytes) -> Result<SqlLine<'_>, Failure> {
    serde_json::from_slice(line)
        .map_err(|error| Failure::failed(format!("cannot decode the server's response: {error}")))
}

fn connection_lost() -> Failure {
    let message = "the connection was closed before the end of the result, which is incomplete";
    Failure::new(FailureStatus::Retryable, message)
}
