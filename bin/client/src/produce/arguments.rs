//! Arguments of `pyralog produce`.

use super::spelling::Spelling;
use crate::flags::{OutputFlag, ServerFlags, parse_duration_ms};
use clap::Args;
use encoding_rs::Encoding;
use std::path::{Path, PathBuf};

/// A partition remembers an idempotency key for two minutes, and the last attempt must arrive within them.
const RETRY_MS_MAX: u64 = 100_000;

#[derive(Debug, Args)]
pub struct ProduceArguments {
    /// Name of the log
    pub log: String,
    /// File with one record per line, or '-' for standard input; .zst and .gz files are
    /// decompressed
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// CSV file, or '-'; each row becomes a JSON object with field names from the first row
    #[arg(long, value_name = "FILE", group = "document", conflicts_with = "file")]
    pub csv: Option<PathBuf>,
    /// File with JSON objects, or '-'; the objects may be in an array, and are stored without
    /// reformatting
    #[arg(long, value_name = "FILE", group = "document", conflicts_with = "file")]
    pub json: Option<PathBuf>,
    /// Column or field to use as record key
    #[arg(long, value_name = "COLUMN", requires = "document")]
    pub key: Option<String>,
    /// Separator between key and value in a line, or 'tab' [default: lines have no keys]
    #[arg(long, value_name = "C", conflicts_with = "document", value_parser = parse_key_separator)]
    pub key_separator: Option<String>,
    /// Text that means null, such as NA; may be repeated. Empty fields are always null
    #[arg(long = "null", value_name = "TEXT", requires = "csv", conflicts_with = "json")]
    pub nulls: Vec<String>,
    /// Column names, if the first row does not contain them
    #[arg(
        long,
        value_name = "A,B,…",
        requires = "csv",
        conflicts_with = "json",
        value_delimiter = ','
    )]
    pub columns: Option<Vec<String>>,
    /// Field separator: one character, or 'tab' [default: detected from the first lines]
    #[arg(long, value_name = "C", value_parser = parse_delimiter)]
    #[arg(requires = "csv", conflicts_with = "json")]
    pub delimiter: Option<u8>,
    /// 'none' treats quotes as ordinary characters
    #[arg(long, value_name = "none", value_parser = ["none"])]
    #[arg(requires = "csv", conflicts_with = "json")]
    pub quote: Option<String>,
    /// Skip this many lines before the header, such as a title
    #[arg(long, value_name = "N", requires = "csv", conflicts_with = "json")]
    pub skip_lines: Option<u64>,
    #[command(flatten)]
    pub spelling: Spelling,
    /// Encoding of the input, such as windows-1252 [default: UTF-8, or according to the byte-order
    /// mark]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub encoding: Option<&'static Encoding>,
    /// Create the log if it does not exist
    #[arg(long)]
    pub create: bool,
    /// Number of partitions of a new log
    #[arg(long, value_name = "N", requires = "create")]
    pub partitions: Option<u32>,
    /// Schema of a new log: 'a TEXT, b BIGINT', or @FILE
    #[arg(long, value_name = "COLUMNS", requires = "create", allow_hyphen_values = true)]
    pub schema: Option<String>,
    /// Infer the schema of a new log from the first 1,000 rows, or from all rows with --strict
    #[arg(long, requires = "create", conflicts_with = "schema")]
    pub infer_schema: bool,
    /// Check the whole file first, and append nothing if a value does not match the schema
    #[arg(long, requires = "document")]
    pub strict: bool,
    /// Skip this many rows at the beginning, to resume an interrupted run
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    pub skip_rows: u64,
    /// Skip and count invalid rows instead of stopping at the first one
    #[arg(long)]
    pub skip_invalid: bool,
    /// Partition for all records [default: by key, or round-robin without a key]
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
    /// Repeat a failed append for this long, at most 100s; a repeat stores no record twice
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_retry_ms)]
    pub retry_for: u64,
    /// Print no progress and no result; warnings go to standard error
    #[arg(long)]
    pub quiet: bool,
    #[command(flatten)]
    pub server: ServerFlags,
    #[command(flatten)]
    pub output: OutputFlag,
}

impl ProduceArguments {
    /// The file to read records from.
    pub fn input_path(&self) -> &Path {
        self.csv.as_ref().or(self.json.as_ref()).unwrap_or(&self.file)
    }

    /// Checks dependencies that clap does not enforce: clap accepts the positional FILE in place
    /// of the required `--csv`.
    ///
    /// # Errors
    /// Names the missing argument.
    pub fn check(&self) -> Result<(), String> {
        let for_csv = [
            ("--null", !self.nulls.is_empty()),
            ("--columns", self.columns.is_some()),
            ("--delimiter", self.delimiter.is_some()),
            ("--quote", self.quote.is_some()),
            ("--skip-lines", self.skip_lines.is_some()),
            ("--decimal", self.spelling.decimal.is_some()),
            ("--date-order", self.spelling.date_order.is_some()),
        ];
        let file = self.file.display();
        if let (None, Some((flag, _))) = (&self.csv, for_csv.iter().find(|(_, given)| *given)) {
            return Err(format!("{flag} needs --csv; write --csv {file}"));
        }
        let for_documents = [
            ("--key", self.key.is_some()),
            ("--strict", self.strict),
            ("--infer-schema", self.infer_schema),
        ];
        let is_document = self.csv.is_some() || self.json.is_some();
        if let (false, Some((flag, _))) = (is_document, for_documents.iter().find(|(_, g)| *g)) {
            return Err(format!(
                "{flag} needs --csv or --json; write --csv {file} or --json {file}"
            ));
        }
        if self.strict && self.input_path().as_os_str() == "-" {
            return Err("--strict reads the input twice; write it to a file first".into());
        }
        Ok(())
    }
}

fn parse_delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        _ if matches!(text, "tab" | "\\t") => Ok(b'\t'),
        [b'"' | b'\n' | b'\r'] => Err("a quote or a newline cannot be the field separator".into()),
        [one] if one.is_ascii() => Ok(*one),
        _ => Err("expected one ASCII character, or 'tab'".into()),
    }
}

fn parse_key_separator(text: &str) -> Result<String, String> {
    match text {
        "" => Err("expected at least one character, or 'tab'".into()),
        "tab" | "\\t" => Ok("\t".into()),
        _ => Ok(text.to_owned()),
    }
}

fn parse_retry_ms(text: &str) -> Result<u64, String> {
    let millis = if matches!(text, "0" | "0s") { Ok(0) } else { parse_duration_ms(text) };
    let millis = millis.ok().filter(|millis| *millis <= RETRY_MS_MAX);
    millis.ok_or_else(|| "expected 0s to 100s; a later repeat could store records twice".to_owned())
}

fn parse_encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(name.as_bytes()).ok_or_else(|| {
        "expected the name of an encoding, such as windows-1252, utf-16le or shift_jis".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Typed {
        #[command(flatten)]
        produce: ProduceArguments,
    }

    #[test]
    fn delimiters_are_one_byte() {
        for (text, expect) in [(",", Some(b',')), ("tab", Some(b'\t')), (";", Some(b';'))] {
            assert_eq!(parse_delimiter(text).ok(), expect);
        }
        for text in ["", ";;", "\"", "\n", "ä"] {
            assert!(parse_delimiter(text).is_err(), "{text:?}");
        }
        assert_eq!(parse_key_separator("\\t"), Ok("\t".to_owned()));
        assert_eq!(parse_key_separator("::"), Ok("::".to_owned()));
    }

    #[test]
    fn missing_dependencies_between_arguments_are_reported() {
        let checked = |flags: &[&str]| {
            let typed = Typed::try_parse_from([&["produce", "log"], flags].concat());
            typed.map_err(|error| error.to_string()).and_then(|typed| typed.produce.check())
        };
        for (flags, flag) in [
            (&["a.csv", "--create", "--infer-schema"][..], "--infer-schema"),
            (&["a.csv", "--delimiter", ";"], "--delimiter"),
            (&["a.csv", "--columns", "a"], "--columns"),
            (&["a.csv", "--key", "a"], "--key"),
            (&["a.csv", "--strict"], "--strict"),
            (&["--csv", "-", "--strict"], "--strict"),
        ] {
            let refused = checked(flags).unwrap_err();
            assert!(refused.contains(flag), "{flags:?}: {refused}");
        }
        assert_eq!(checked(&["a.csv"]), Ok(()));
        assert_eq!(checked(&["--csv", "a.csv", "--strict", "--delimiter", ";"]), Ok(()));
    }
}
