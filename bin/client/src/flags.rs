//! Command-line flags and value parsers that several commands share.

use crate::client::ApiClient;
use clap::Args;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, Timestamp};
use pyralog_text::failure::Failure;
pub use pyralog_text::output_format::OutputFormat;
use serde::Serialize;

#[derive(Debug, Clone, Args)]
pub struct ServerFlags {
    /// Servers, comma-separated; the first one that accepts a connection is used [default: those of the last login, or
    /// http://127.0.0.1:8080]
    #[arg(long, env = "PYRALOG_SERVER", value_name = "URLS")]
    pub server: Option<String>,
    /// The login to use [default: that for --server, or the last one]
    #[arg(long, env = "PYRALOG_PROFILE", value_name = "NAME")]
    pub profile: Option<String>,
}

impl ServerFlags {
    /// Creates a client for the selected servers.
    pub fn client(&self) -> Result<ApiClient, Failure> {
        ApiClient::select(self.server.as_deref(), self.profile.as_deref())
    }
}

#[derive(Debug, Clone, Copy, Args)]
pub struct OutputFlag {
    /// Output format
    #[arg(short = 'o', long = "output", default_value = "table", value_name = "FORMAT")]
    pub format: OutputFormat,
}

/// Flags of commands that send a request to a server and print the response.
#[derive(Debug, Clone, Args)]
pub struct ApiFlags {
    #[command(flatten)]
    pub server: ServerFlags,
    #[command(flatten)]
    pub output: OutputFlag,
}

impl ApiFlags {
    /// Creates a client for the selected server.
    pub fn client(&self) -> Result<ApiClient, Failure> {
        self.server.client()
    }

    /// Prints a response as JSON, or as this text.
    pub fn print(
        &self,
        response: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        self.output.format.print(response, text)
    }
}

/// Parses `90s`, `12h` or `30d`. Returns milliseconds.
///
/// # Errors
/// Describes the accepted formats.
pub fn parse_duration_ms(text: &str) -> Result<u64, String> {
    let time =
        text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let millis = time.ok().and_then(|time| u64::try_from(time.as_millis()).ok());
    millis
        .filter(|millis| *millis > 0)
        .ok_or_else(|| "expected a time such as 15m, 12h or 30d".to_owned())
}

/// Numbers with at least this many digits are milliseconds since 1970. Shorter numbers are
/// rejected, since they are probably seconds.
const MILLISECOND_DIGITS_MIN: usize = 11;

/// Parses `2024-01-31T12:00:00Z`, `2024-01-31 12:00` and `2024-01-31` (both UTC), or a number of
/// milliseconds. Returns milliseconds since 1970.
///
/// # Errors
/// Describes the accepted formats.
pub fn parse_unix_ms(text: &str) -> Result<i64, String> {
    let text = text.trim();
    if let Ok(number) = text.parse::<i64>() {
        let digits = text.trim_start_matches(['-', '+']).len();
        if number == 0 || digits >= MILLISECOND_DIGITS_MIN {
            return Ok(number);
        }
    }
    // `DateTime` also accepts a date without separators, such as `20240131`.
    let in_utc =
        |time: DateTime| time.to_zoned_datetime(TimeZone::UTC).map(|time| time.timestamp());
    let time = text.parse::<Timestamp>().or_else(|_| match text.contains('[') {
        true => text.parse::<jiff::ZonedDateTime>().map(|time| time.timestamp()),
        false => text.parse::<DateTime>().and_then(in_utc),
    });
    time.map(Timestamp::as_millisecond).map_err(|_| {
        "expected a time such as 2024-01-31T12:00:00Z or 2024-01-31, or milliseconds since 1970 \
         (13 digits)"
            .to_owned()
    })
}

/// Reads the value of `--set`.
pub fn parse_key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_parsed() {
        let noon = 1_706_702_400_000;
        for (text, expect) in [
            ("2024-01-31T12:00:00Z", Some(noon)),
            ("2024-01-31T13:00:00.5+01:00", Some(noon + 500)),
            ("2024-01-31 12:00", Some(noon)),
            ("2024-01-31", Some(noon - 43_200_000)),
            ("20240131", Some(noon - 43_200_000)),
            ("1706702400000", Some(noon)),
            ("2024-01-31 21:00[+09:00]", Some(noon)),
            ("2024-01-31 12:00[UTC]", Some(noon)),
            ("2024-01-31 12:00[No/Where]", None),
            ("0", Some(0)),
            ("-86400000000", Some(-86_400_000_000)),
            ("1706702400", None),
            ("noon", None),
            ("", None),
        ] {
            assert_eq!(parse_unix_ms(text).ok(), expect, "{text:?}");
        }
    }
}
