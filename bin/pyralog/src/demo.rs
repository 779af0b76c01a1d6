//! `pyralog dev --demo`: loads flights from New York in January 2013 into five logs, and prints
//! example queries.
//!
//! The data is embedded in the program. It is loaded over HTTP, in the same way as by `pyralog
//! produce --csv`.

mod demo_tables;
mod example_queries;

pub use demo_tables::{DEMO_TABLES, DemoTable};
pub use example_queries::EXAMPLE_QUERIES;

use indicatif::HumanCount;
use pyralog_api::LogDescription;
use pyralog_client::client::ApiClient;
use pyralog_client::produce::{
    CsvOptions, CsvRecords, InputFile, RecordSource, SkipOptions, UploadProgress, UploadTarget,
    create_log, find_log, line_bytes_max, upload,
};
use pyralog_model::{Schema, SchemaError};
use pyralog_text::failure::Failure;
use std::io::Write;
use std::net::SocketAddr;

/// Loads the data into the node with this HTTP address and prints example queries. A failure is
/// only logged, since the node also works without the data.
pub async fn load(http: SocketAddr) {
    // The task of the caller also handles signals, and reading the data blocks.
    match tokio::spawn(async move { run(&format!("http://{http}")).await }).await {
        Ok(Err(failure)) if !failure.is_broken_pipe() => {
            tracing::warn!("the example data is incomplete: {failure}");
        }
        _ => {}
    }
}

/// Loads the data into logs that are empty or missing, and prints example queries.
///
/// # Errors
/// Fails if the server cannot be reached or returns an error.
pub async fn run(server: &str) -> Result<(), Failure> {
    let client = ApiClient::new(server)?;
    for table in DEMO_TABLES {
        let report = fill(&client, table).await?;
        print_line(&format!("  {:<9} {report}", table.name))?;
    }
    let server = if server.ends_with(":8080") { "" } else { server };
    print_line(&example_queries::text(server))
}

/// Creates and fills a log, unless it already has records.
async fn fill(client: &ApiClient, table: &DemoTable) -> Result<String, Failure> {
    let schema: Schema =
        table.schema.parse().map_err(|error: SchemaError| Failure::failed(error))?;
    match find_log(client, table.name).await? {
        Some(log) if record_count(&log) > 0 => {
            return Ok(existing_records_text(table, record_count(&log)));
        }
        Some(_) => {}
        None => _ = create_log(client, table.name, Some(table.partitions), Some(&schema)).await?,
    }
    let input = InputFile::embedded(table.file, table.bytes);
    let progress = UploadProgress::shown(table.name, input.bytes);
    let form = CsvOptions {
        nulls: vec!["NA".into()],
        key: Some(table.key.into()),
        ..CsvOptions::default()
    };
    let unpacked = input.decode(&progress)?;
    let mut csv = CsvRecords::open(unpacked, form, line_bytes_max()).map_err(Failure::from)?;
    csv.use_schema(&schema);
    let target = UploadTarget { client, log: table.name, partition: None };
    let result = upload(target, Box::new(csv), SkipOptions::default(), progress.clone()).await;
    progress.clear();
    let result = result?;
    let (count, seconds) = (HumanCount(result.response.records), result.elapsed.as_secs_f64());
    Ok(format!("{count} records in {seconds:.1} s"))
}

/// The message for a log that an earlier run has filled.
fn existing_records_text(table: &DemoTable, records: u64) -> String {
    let found = HumanCount(records);
    if records >= table.rows {
        return format!("{found} records are already loaded");
    }
    format!(
        "{found} of {} records are already loaded; `pyralog log delete {}` and a restart load all \
         of them",
        HumanCount(table.rows),
        table.name
    )
}

fn record_count(log: &LogDescription) -> u64 {
    let counts = log
        .partitions
        .iter()
        .filter_map(|partition| Some(partition.high?.saturating_sub(partition.start?)));
    counts.sum()
}

fn print_line(text: &str) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{text}")?;
    Ok(out.flush()?)
}
