//! Loads the tables of the demo over HTTP, in the same way as `pyralog produce --csv`.

use super::{DEMO_TABLES, DemoTable};
use indicatif::HumanCount;
use pyralog_api::LogDescription;
use pyralog_client::client::{ApiClient, Resource};
use pyralog_client::produce::{
    CsvOptions, CsvRecords, InputFile, RecordSource, SkipOptions, UploadProgress, UploadTarget,
    create_log, find_log, line_bytes_max, upload,
};
use pyralog_model::{Schema, SchemaError};
use pyralog_text::failure::{Failure, FailureStatus};
use serde::de::IgnoredAny;
use std::fmt::Write;
use std::time::Duration;

/// Loads the tables. It can be used again after a failure.
#[derive(Default)]
pub struct TableLoader {
    /// The log that this loader has created, but not filled.
    unfinished: Option<&'static str>,
}

impl TableLoader {
    /// Fills the logs that are empty or missing. Returns the lines that describe them.
    pub async fn load_all(&mut self, client: &ApiClient) -> Result<String, Failure> {
        let (mut total, mut notes) = (0, String::new());
        for table in DEMO_TABLES {
            let records = self.fill(client, table).await?;
            total += records;
            if records < table.rows {
                let (name, found, all) = (table.name, HumanCount(records), HumanCount(table.rows));
                let _ = writeln!(
                    notes,
                    "        {name} has {found} of {all}; `pyralog log delete {name}` and a restart load all"
                );
            }
        }
        let names: Vec<_> = DEMO_TABLES.iter().map(|table| table.name).collect();
        Ok(format!("Tables: {} ({} records)\n{notes}", names.join(", "), HumanCount(total)))
    }

    /// Creates and fills a log, unless it already has records. Returns the number of its records.
    async fn fill(&mut self, client: &ApiClient, table: &DemoTable) -> Result<u64, Failure> {
        let schema: Schema =
            table.schema.parse().map_err(|error: SchemaError| Failure::failed(error))?;
        match find_log(client, table.name).await? {
            // After a failover it is unknown which records are stored, so the log begins again.
            Some(_) if self.unfinished == Some(table.name) => {
                client.delete::<IgnoredAny>(&Resource::Log.path(table.name)).await?;
            }
            Some(log) => match record_count(&log)? {
                0 => return upload_table(client, table, &schema).await,
                records => return Ok(records),
            },
            None => {}
        }
        // If the creation fails, a log of this name may belong to another client.
        self.unfinished = None;
        create_log(client, table.name, Some(table.partitions), Some(&schema)).await?;
        self.unfinished = Some(table.name);
        upload_table(client, table, &schema).await.inspect(|_| self.unfinished = None)
    }
}

async fn upload_table(
    client: &ApiClient,
    table: &DemoTable,
    schema: &Schema,
) -> Result<u64, Failure> {
    let input = InputFile::embedded(table.file, table.bytes);
    let progress = UploadProgress::shown(table.name, input.bytes);
    let form = CsvOptions {
        nulls: vec!["NA".into()],
        key: Some(table.key.into()),
        ..CsvOptions::default()
    };
    let unpacked = input.decode(&progress)?;
    let mut csv = CsvRecords::open(unpacked, form, line_bytes_max()).map_err(Failure::from)?;
    csv.use_schema(schema);
    let target =
        UploadTarget { client, log: table.name, partition: None, retry_for: Duration::ZERO };
    let result = upload(target, Box::new(csv), SkipOptions::default(), progress.clone()).await;
    progress.clear();
    Ok(result?.response.records)
}

/// Fails if a partition does not report its offsets. It must not be taken for an empty one.
fn record_count(log: &LogDescription) -> Result<u64, Failure> {
    let counts = log
        .partitions
        .iter()
        .map(|partition| Some(partition.high?.saturating_sub(partition.start?)));
    let message = format!("a partition of '{}' is unavailable", log.summary.name);
    counts.sum::<Option<u64>>().ok_or_else(|| Failure::new(FailureStatus::Retryable, message))
}
