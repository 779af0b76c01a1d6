//! `pyralog produce`: appends records from a file or standard input to a log.
//!
//! - `input`: decompresses the input and converts it to UTF-8. `lines`, `csv` and `json` read
//!   records from it.
//! - `spelling` and `json_value` convert a field of a CSV file to JSON. `infer` infers a schema.
//! - `input_warnings`: counts values that SQL will not show as they are in the input.
//! - `chunk_reader` reads records on a blocking thread. `upload` sends them from the async
//!   runtime. A bounded queue connects the two.
//! - `acknowledged_rows` tracks which rows are durable, to resume after an error.
//! - `target_log` looks up or creates the log. `progress` and `report` show the result.

mod acknowledged_rows;
mod arguments;
mod chunk_reader;
mod csv;
mod infer;
mod input;
mod input_warnings;
mod json;
mod json_value;
mod lines;
mod progress;
mod record;
mod report;
mod rewind_reader;
mod spelling;
mod target_log;
mod upload;

pub use arguments::ProduceArguments;
pub use chunk_reader::SkipOptions;
pub use csv::{CsvOptions, CsvRecords};
pub use input::InputFile;
pub use progress::UploadProgress;
pub use record::RecordSource;
pub use target_log::{create_log, find_log, parse_schema_argument, read_schema_argument};
pub use upload::{UploadResult, UploadTarget, upload};

use crate::client::ApiClient;
use json::JsonRecords;
use lines::LineRecords;
use pyralog_api::{LINE_BYTES_MAX, LogDescription};
use pyralog_model::Schema;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use record::PeekedSource;
use std::time::Duration;

/// Maximum length of a line that the server accepts.
pub fn line_bytes_max() -> usize {
    LINE_BYTES_MAX
}

/// Appends all records of the input.
pub fn run(arguments: ProduceArguments) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(Failure::failed)?;
    let outcome = runtime.block_on(produce(&arguments));
    // The reader thread may still block on standard input. Do not wait for it.
    runtime.shutdown_background();
    let result = outcome?;
    report::print(&arguments.log, &result, arguments.output.format, arguments.quiet)
}

async fn produce(arguments: &ProduceArguments) -> Result<UploadResult, Failure> {
    arguments.check().map_err(|reason| Failure::new(FailureStatus::Usage, reason))?;
    let client = arguments.server.client()?;
    let input = InputFile::open(arguments.input_path())?;
    let progress = match arguments.quiet || input.is_typed {
        true => UploadProgress::hidden(),
        false => UploadProgress::shown(&arguments.log, input.bytes),
    };
    // Opening the records may block until input is available.
    let records = blocking(|| records(arguments, input, &progress))?;
    let records = prepare(arguments, &client, records).await?;
    let target = UploadTarget {
        client: &client,
        log: &arguments.log,
        partition: arguments.partition,
        retry_for: Duration::from_millis(arguments.retry_for),
    };
    let outcome = upload(target, records, skip_options(arguments), progress.clone()).await;
    progress.clear();
    outcome
}

/// Runs code that may block on the input.
fn blocking<T>(work: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    tokio::task::block_in_place(work)
}

fn skip_options(arguments: &ProduceArguments) -> SkipOptions {
    SkipOptions { skip_rows: arguments.skip_rows, skip_invalid: arguments.skip_invalid }
}

/// Opens the input with the reader that the arguments select.
fn records(
    arguments: &ProduceArguments,
    mut input: InputFile,
    progress: &UploadProgress,
) -> Result<Box<dyn RecordSource>, Failure> {
    input.encoding = arguments.encoding;
    let input = input.decode(progress)?;
    let bytes_max = line_bytes_max();
    if arguments.csv.is_some() {
        let options = CsvOptions {
            columns: arguments.columns.clone(),
            delimiter: arguments.delimiter,
            without_quotes: arguments.quote.is_some(),
            skip_lines: arguments.skip_lines.unwrap_or(0),
            skip_rows: arguments.skip_rows,
            nulls: arguments.nulls.clone(),
            key: arguments.key.clone(),
            spelling: arguments.spelling,
        };
        return Ok(Box::new(CsvRecords::open(input, options, bytes_max)?));
    }
    if arguments.json.is_some() {
        let mut records = JsonRecords::open(input, arguments.key.clone(), bytes_max)?;
        records.skip_rows = arguments.skip_rows;
        return Ok(Box::new(records));
    }
    let separator = arguments.key_separator.as_deref().unwrap_or_default();
    Ok(Box::new(LineRecords::new(input, separator, bytes_max)))
}

/// Opens the file again from the beginning.
fn records_again(arguments: &ProduceArguments) -> Result<Box<dyn RecordSource>, Failure> {
    records(arguments, InputFile::open(arguments.input_path())?, &UploadProgress::hidden())
}

/// Looks up or creates the log and applies its schema to the records. With `--strict` all records
/// are checked against the schema before the log is created, otherwise only the first one.
async fn prepare(
    arguments: &ProduceArguments,
    client: &ApiClient,
    mut records: Box<dyn RecordSource>,
) -> Result<Box<dyn RecordSource>, Failure> {
    let is_document = arguments.csv.is_some() || arguments.json.is_some();
    let log = match (arguments.create, is_document) {
        (true, _) => find_log(client, &arguments.log).await?,
        (false, true) => Some(target_log::existing_log(client, &arguments.log).await?),
        // If the log does not exist, the append fails.
        (false, false) => return Ok(records),
    };
    let schema = match &log {
        Some(log) => existing_schema(arguments, log)?,
        None => new_schema(arguments, &mut *records)?,
    };
    if let Some(schema) = &schema {
        records.use_schema(schema);
    }
    records.ambiguities().iter().for_each(|note| output::print_note(note));
    if arguments.strict {
        blocking(|| {
            let mut again = records_again(arguments)?;
            if let Some(schema) = &schema {
                again.use_schema(schema);
            }
            chunk_reader::check_all(again, skip_options(arguments))
        })?;
    }
    let unknown_columns = records.columns_without_schema().join(", ");
    if log.is_none() {
        // Every line is a valid record, and the first one may arrive much later. Do not wait for
        // it.
        if is_document && arguments.skip_rows == 0 && !arguments.skip_invalid {
            records = blocking(|| with_first_record(records))?;
        }
        let created =
            create_log(client, &arguments.log, arguments.partitions, schema.as_ref()).await?;
        let partitions = output::format_count(created.summary.partition_count.into(), "partition");
        output::print_note(&format!("created {} with {partitions}", arguments.log));
    }
    if schema.is_some() && !unknown_columns.is_empty() {
        let log = &arguments.log;
        output::print_note(&format!(
            "not in the schema of {log}, so not in SQL: {unknown_columns}"
        ));
    }
    Ok(records)
}

/// Checks that the first record is valid.
fn with_first_record(records: Box<dyn RecordSource>) -> Result<Box<dyn RecordSource>, Failure> {
    match PeekedSource::new(records) {
        Ok(records) => Ok(Box::new(records)),
        Err(error) => {
            Err(Failure::from(error).help("nothing was appended, and no log was created"))
        }
    }
}

/// Returns the schema of an existing log. Prints a note if `--schema` differs from it.
fn existing_schema(
    arguments: &ProduceArguments,
    log: &LogDescription,
) -> Result<Option<Schema>, Failure> {
    let schema = target_log::log_schema(log)?;
    let declared = arguments.schema.as_deref().map(parse_schema_argument).transpose()?;
    if declared.is_some_and(|declared| {
        schema.as_ref().is_none_or(|schema| schema.columns != declared.columns)
    }) {
        let name = &arguments.log;
        output::print_note(&format!(
            "{name} already exists and keeps its own schema; `pyralog log alter {name} --schema …` adds columns"
        ));
    }
    Ok(schema)
}

/// Returns the schema of a new log: the given or the inferred one.
fn new_schema(
    arguments: &ProduceArguments,
    records: &mut dyn RecordSource,
) -> Result<Option<Schema>, Failure> {
    if let Some(declared) = &arguments.schema {
        return parse_schema_argument(declared).map(Some);
    }
    if !arguments.infer_schema {
        return Ok(None);
    }
    let inferred = blocking(|| match arguments.strict {
        true => Ok(records_again(arguments)?.infer_schema(true)?),
        false => Ok(records.infer_schema(false)?),
    })?;
    let Some(inferred) = inferred else { return Ok(None) };
    output::print_note(&format!("inferred --schema '{}'", inferred.schema));
    inferred.notes.iter().for_each(|note| output::print_note(note));
    Ok(Some(inferred.schema))
}
