//! `pyralog sql`: runs SQL statements from the command line, a file, standard input or a prompt.
//!
//! - `statements` splits text into statements.
//! - `sql_client` sends a statement to a server and prints the result.
//! - `printer` formats results.
//! - `error_position` shows the position of a syntax error.
//! - `prompt` is the interactive mode.

mod error_position;
mod printer;
mod prompt;
mod spinner;
mod sql_client;
mod statements;

use crate::client::block_on;
use crate::flags::ServerFlags;
use clap::Args;
use printer::SqlOutputFormat;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::text_file;
use sql_client::SqlClient;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, Args)]
pub struct SqlArguments {
    /// SQL statements [default: read from standard input, or from a prompt on a terminal]
    #[arg(conflicts_with = "file")]
    pub query: Option<String>,
    /// File with SQL statements, separated by ';'
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Output format
    #[arg(short = 'o', long = "output", default_value = "table", value_name = "FORMAT")]
    pub format: SqlOutputFormat,
    /// Timeout of a query, such as 30s; the server has its own limit
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub server: ServerFlags,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let time: Option<jiff::SignedDuration> = text.parse().ok();
    match time.and_then(|time| Duration::try_from(time).ok()) {
        Some(time) if time >= Duration::from_millis(1) => Ok(time),
        _ => Err("expected a time such as 30s, 500ms or 5m".into()),
    }
}

/// Maximum size of the statements from a file or standard input.
const TEXT_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Runs the statements of the command line, a file or standard input, or starts the prompt.
pub fn run(arguments: SqlArguments) -> Result<(), Failure> {
    let SqlArguments { query, file, format, timeout, server } = arguments;
    let client = SqlClient { client: server.client()?, timeout };
    let text = match (query, file) {
        (Some(query), _) => query,
        (None, Some(file)) => read_file(&file)?,
        (None, None) if std::io::stdin().is_terminal() => return prompt::run(client, format),
        (None, None) => read_stdin()?,
    };
    let statements = statements::split(&text);
    if statements.is_empty() {
        return Err(Failure::new(FailureStatus::Usage, "there is no query")
            .help("for example `pyralog sql \"SELECT count(*) FROM flights\"`"));
    }
    statements.into_iter().try_for_each(|statement| print_result(&client, statement, format))
}

fn print_result(
    client: &SqlClient,
    statement: &str,
    format: SqlOutputFormat,
) -> Result<(), Failure> {
    block_on(client.print_result(statement, format))
}

fn read_file(path: &Path) -> Result<String, Failure> {
    let unread = |error| Failure::new(FailureStatus::Usage, format!("{}: {error}", path.display()));
    let file = std::fs::File::open(path).map_err(unread)?;
    read_text(file).map_err(unread)
}

fn read_stdin() -> Result<String, Failure> {
    read_text(std::io::stdin().lock())
        .map_err(|error| Failure::new(FailureStatus::Usage, format!("standard input: {error}")))
}

fn read_text(source: impl Read) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    source.take(TEXT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > TEXT_BYTES_MAX {
        return Err(std::io::Error::other("the statements are larger than 16 MiB"));
    }
    text_file::decode_text(bytes)
}

fn format_duration(time: Duration) -> String {
    match time.as_millis() {
        millis @ ..1_000 => format!("{millis} ms"),
        millis @ ..60_000 => format!("{:.1} s", millis as f64 / 1_000.0),
        millis => format!("{} min {} s", millis / 60_000, millis / 1_000 % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_readable() {
        for (millis, text) in [(7, "7 ms"), (1_250, "1.2 s"), (61_999, "1 min 1 s")] {
            assert_eq!(format_duration(Duration::from_millis(millis)), text);
        }
    }

    #[test]
    fn the_size_of_statements_is_limited() {
        let endless = std::io::repeat(b' ');
        assert!(read_text(endless).unwrap_err().to_string().contains("16 MiB"));
        assert_eq!(read_text("\u{feff}SELECT 1".as_bytes()).unwrap(), "SELECT 1");
    }
}
