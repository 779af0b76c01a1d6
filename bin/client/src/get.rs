//! `pyralog get`: finds the newest record with a key, or all its versions.

use crate::client::{ApiClient, Resource, block_on, empty_body, encode_path_bytes};
use crate::flags::ServerFlags;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use hyper::Method;
use pyralog_api::{ConsumedRecord, JsonBytes};
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use std::io::Write;

#[derive(Debug, Args)]
pub struct GetArguments {
    /// Name of the log
    pub log: String,
    /// Key of the record
    pub key: String,
    /// The key is encoded in base64; for binary keys
    #[arg(long)]
    pub base64: bool,
    /// Print all versions including deletions, newest first
    #[arg(long)]
    pub all: bool,
    /// Maximum number of versions
    #[arg(long, value_name = "N", requires = "all")]
    pub limit: Option<usize>,
    /// Search only this partition
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
    /// Search only below this offset
    #[arg(long, value_name = "OFFSET")]
    pub before: Option<u64>,
    /// Output format [default: value, or table with --all]
    #[arg(short = 'o', long = "output", value_name = "FORMAT")]
    pub format: Option<GetFormat>,
    #[command(flatten)]
    pub server: ServerFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum GetFormat {
    /// The value, followed by a newline.
    Value,
    /// Position, time and beginning of the value of each record.
    Table,
    /// All fields as one JSON document per line.
    Json,
}

/// Maximum characters of a value in a table.
const PREVIEW_CHARS_MAX: usize = 60;

/// Finds and prints the records.
pub fn run(arguments: GetArguments) -> Result<(), Failure> {
    let client = arguments.server.client()?;
    let path = path(&arguments)?;
    let found = block_on(async {
        match fetch_records(&client, &path).await {
            Err(failure) if failure.code == Some(ErrorCode::KeyNotFound) => Err(failure
                .help(format!("`pyralog get {} KEY --all` shows every version", arguments.log))),
            Err(failure) => {
                Err(client.with_suggestion(Resource::Log, &arguments.log, failure).await)
            }
            found => found,
        }
    })?;
    if found.is_empty() {
        let message = format!("no record of log '{}' has this key", arguments.log);
        return Err(Failure::new(FailureStatus::NotFound, message));
    }
    let default_format = if arguments.all { GetFormat::Table } else { GetFormat::Value };
    match arguments.format.unwrap_or(default_format) {
        GetFormat::Table => print_table(&found),
        GetFormat::Value => print_values(found),
        GetFormat::Json => print_lines(&found),
    }
}

/// Returns each record with its original line.
async fn fetch_records(
    client: &ApiClient,
    path: &str,
) -> Result<Vec<(ConsumedRecord, Bytes)>, Failure> {
    let mut lines = client.stream(Method::GET, path, empty_body()).await?;
    let mut found = Vec::new();
    while let Some(line) = lines.next_line().await? {
        let record = serde_json::from_slice(&line).map_err(|error| {
            Failure::failed(format!("the server sent an invalid record: {error}"))
        })?;
        found.push((record, line));
    }
    Ok(found)
}

fn path(arguments: &GetArguments) -> Result<String, Failure> {
    let key = match arguments.base64 {
        false => arguments.key.clone().into_bytes(),
        true => {
            let key = JsonBytes::Base64 { base64: arguments.key.clone() }.into_bytes();
            key.map_err(|error| Failure::new(FailureStatus::Usage, error.to_string()))?
        }
    };
    let mut path =
        format!("{}/keys/{}", Resource::Log.path(&arguments.log), encode_path_bytes(&key));
    let numbers = [
        ("partition", arguments.partition.map(u64::from)),
        ("before", arguments.before),
        ("limit", arguments.limit.map(|limit| limit as u64)),
    ];
    let mut parameters: Vec<String> =
        arguments.all.then(|| "all=true".to_owned()).into_iter().collect();
    parameters.extend(numbers.iter().filter_map(|(name, n)| Some(format!("{name}={}", (*n)?))));
    if !parameters.is_empty() {
        path.push('?');
        path.push_str(&parameters.join("&"));
    }
    Ok(path)
}

fn print_values(found: Vec<(ConsumedRecord, Bytes)>) -> Result<(), Failure> {
    let mut out = output::data_writer();
    for (record, _) in found {
        let value = record.value.map_or_else(|| Ok(Vec::new()), JsonBytes::into_bytes);
        out.write_all(&value.map_err(Failure::failed)?)?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

fn print_lines(found: &[(ConsumedRecord, Bytes)]) -> Result<(), Failure> {
    let mut out = output::data_writer();
    for (_, line) in found {
        out.write_all(line)?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

fn print_table(found: &[(ConsumedRecord, Bytes)]) -> Result<(), Failure> {
    let rows = found.iter().map(|(record, _)| {
        vec![
            record.partition.to_string(),
            record.offset.to_string(),
            format_time(record.timestamp),
            record.value.as_ref().map_or_else(|| "(deleted)".to_owned(), value_preview),
        ]
    });
    output::print_line(output::table(&["partition", "offset", "time", "value"], &[0, 1], rows))
}

pub(crate) fn format_time(timestamp_ms: i64) -> String {
    match jiff::Timestamp::from_millisecond(timestamp_ms) {
        Ok(time) if timestamp_ms >= 0 => time.to_string(),
        _ => "-".to_owned(),
    }
}

/// The beginning of a value, on one line.
fn value_preview(value: &JsonBytes) -> String {
    let text = match value {
        JsonBytes::Utf8(text) => text,
        JsonBytes::Base64 { base64 } => return format!("{} bytes, binary", base64.len() / 4 * 3),
    };
    let mut chars = text.chars().map(|char| if char.is_control() { ' ' } else { char });
    let beginning: String = chars.by_ref().take(PREVIEW_CHARS_MAX).collect();
    if chars.next().is_some() { beginning + "…" } else { beginning }
}
