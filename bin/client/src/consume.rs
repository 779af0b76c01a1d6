//! `pyralog consume`: prints the records of a log.

use crate::client::{ApiClient, Resource, empty_body};
use crate::flags::{ServerFlags, parse_unix_ms};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use hyper::Method;
use pyralog_api::{ConsumedRecord, ErrorResponse, JsonBytes};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::fmt::Write as _;
use std::io::{BufWriter, Write};
use std::str::FromStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RecordFormat {
    /// The value, followed by a newline.
    Value,
    /// Key, tab and value, followed by a newline.
    KeyValue,
    /// All fields as one JSON document per line.
    Json,
}

#[derive(Debug, Args)]
pub struct ConsumeArguments {
    /// Name of the log
    pub log: String,
    /// Where to start: start, end, an offset, or a time such as 2024-01-31T12:00:00Z
    #[arg(long, default_value = "start", value_name = "WHERE")]
    pub from: ConsumeStart,
    /// Stop at the current end of the log instead of waiting for new records
    #[arg(long)]
    pub until_end: bool,
    /// Read only this partition
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
    /// Stop after this many records
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// Print Avro and Protobuf values as JSON, with the schemas of the registry
    #[arg(long)]
    pub decode: bool,
    /// Output format of a record
    #[arg(short = 'o', long, alias = "output", default_value = "value")]
    pub format: RecordFormat,
    #[command(flatten)]
    pub server: ServerFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumeStart {
    /// Oldest record.
    Start,
    End,
    Offset(u64),
    /// First record with this timestamp or a later one, in milliseconds since 1970.
    Time(i64),
}

impl FromStr for ConsumeStart {
    type Err = String;
    fn from_str(text: &str) -> Result<ConsumeStart, String> {
        match text {
            "start" => Ok(ConsumeStart::Start),
            "end" => Ok(ConsumeStart::End),
            // Numbers are always offsets, not timestamps.
            _ => match text.parse() {
                Ok(offset) => Ok(ConsumeStart::Offset(offset)),
                Err(_) => parse_unix_ms(text).map(ConsumeStart::Time).map_err(|_| {
                    "expected 'start', 'end', an offset, or a time such as 2024-01-31T12:00:00Z"
                        .into()
                }),
            },
        }
    }
}

impl std::fmt::Display for ConsumeStart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ConsumeStart::Start => f.write_str("start"),
            ConsumeStart::End => f.write_str("end"),
            ConsumeStart::Offset(offset) => offset.fmt(f),
            ConsumeStart::Time(time) => write!(f, "{time} ms"),
        }
    }
}

/// Prints records until the end, the limit, or until standard output is closed.
pub fn run(arguments: ConsumeArguments) -> Result<(), Failure> {
    let client = arguments.server.client()?;
    client.run(Resource::Log, &arguments.log, consume(&client, &arguments))
}

async fn consume(client: &ApiClient, arguments: &ConsumeArguments) -> Result<(), Failure> {
    let mut lines = client.stream(Method::GET, &path(arguments), empty_body()).await?;
    let mut out = BufWriter::with_capacity(64 * 1024, output::data_writer());
    loop {
        let line = match lines.buffered_line() {
            Some(line) => line,
            None => {
                // All received lines are printed; show them before waiting for more.
                out.flush()?;
                match lines.next_line().await? {
                    Some(line) => line,
                    None => return Ok(()),
                }
            }
        };
        print(&line, arguments.format, &mut out)?;
    }
}

fn path(arguments: &ConsumeArguments) -> String {
    let from = match arguments.from {
        ConsumeStart::Time(time) => format!("from_time={time}"),
        place => format!("from={place}"),
    };
    let mut path = format!("{}/records?{from}", Resource::Log.path(&arguments.log));
    if arguments.until_end {
        path.push_str("&until_end=true");
    }
    if arguments.decode {
        path.push_str("&decode=true");
    }
    if let Some(partition) = arguments.partition {
        let _ = write!(path, "&partition={partition}");
    }
    if let Some(limit) = arguments.limit {
        let _ = write!(path, "&limit={limit}");
    }
    path
}

fn print(line: &Bytes, format: RecordFormat, out: &mut impl Write) -> Result<(), Failure> {
    let record: ConsumedRecord = match serde_json::from_slice(line) {
        Ok(record) => record,
        Err(error) => {
            return Err(match serde_json::from_slice::<ErrorResponse>(line) {
                Ok(ErrorResponse { error }) => Failure::from_server(&error.code, &error.message),
                Err(_) => Failure::failed(format!("the server sent an invalid record: {error}")),
            });
        }
    };
    if let Some(cause) = &record.decode_error {
        let (partition, offset) = (record.partition, record.offset);
        output::print_note(&format!(
            "warning: offset {offset} of partition {partition} is not decoded: {cause}"
        ));
    }
    match format {
        RecordFormat::Json => out.write_all(line)?,
        RecordFormat::Value => out.write_all(&bytes(record.value)?)?,
        RecordFormat::KeyValue => {
            out.write_all(&bytes(record.key)?)?;
            out.write_all(b"\t")?;
            out.write_all(&bytes(record.value)?)?;
        }
    }
    Ok(out.write_all(b"\n")?)
}

fn bytes(text: Option<JsonBytes>) -> Result<Vec<u8>, Failure> {
    text.map_or_else(|| Ok(Vec::new()), |text| text.into_bytes().map_err(Failure::failed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consume_starts_at_an_offset_or_a_time() {
        assert_eq!("17".parse(), Ok(ConsumeStart::Offset(17)));
        assert_eq!("1706659200000".parse(), Ok(ConsumeStart::Offset(1_706_659_200_000)));
        assert_eq!("2024-01-31".parse(), Ok(ConsumeStart::Time(1_706_659_200_000)));
        assert!("-5".parse::<ConsumeStart>().is_err() && "first".parse::<ConsumeStart>().is_err());
    }
}
