//! Prints the result of `produce`.

use super::input_warnings::ChangedValues;
use super::upload::{UploadResult, records_text};
use crate::flags::OutputFormat;
use indicatif::HumanCount;
use pyralog_api::ProduceSummary;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// The JSON output.
#[derive(Serialize)]
struct ProduceReport<'a> {
    #[serde(flatten)]
    response: &'a ProduceSummary,
    rows: u64,
    invalid: u64,
    nulls: u64,
    /// Values that SQL does not show as they are in the input.
    unfit: Vec<ChangedValues>,
    /// JSON fields that the schema of the log lacks.
    unknown_fields: &'a BTreeSet<String>,
    elapsed_ms: u64,
}

/// With `is_quiet`, only warnings are printed as text, and to standard error.
pub fn print(
    log: &str,
    result: &UploadResult,
    format: OutputFormat,
    is_quiet: bool,
) -> Result<(), Failure> {
    let UploadResult { totals, response, elapsed, .. } = result;
    match format {
        OutputFormat::Json => output::print_json(&ProduceReport {
            response,
            rows: totals.rows,
            invalid: totals.invalid,
            nulls: totals.warnings.nulls,
            unfit: totals.warnings.changed_values(),
            unknown_fields: totals.warnings.unknown_fields(),
            elapsed_ms: elapsed.as_millis() as u64,
        }),
        OutputFormat::Table if is_quiet => {
            if let Some((_, warnings)) = summary(log, result).split_once('\n') {
                output::print_note(warnings);
            }
            Ok(())
        }
        OutputFormat::Table => output::print_line(summary(log, result)),
    }
}

/// One line with the result, followed by warnings.
pub fn summary(
    log: &str,
    UploadResult { totals, response, elapsed, noun }: &UploadResult,
) -> String {
    let mut text = format!(
        "appended {} to {log}: {}; {}",
        records_text(response.records),
        partitions_text(response),
        rate_text(response.records, *elapsed)
    );
    match totals.warnings.nulls {
        0 => {}
        1 => text.push_str(", 1 null"),
        nulls => text.push_str(&format!(", {} nulls", HumanCount(nulls))),
    }
    if let Some(first) = &totals.invalid_first {
        let invalid = HumanCount(totals.invalid);
        text.push_str(&format!("\nskipped {invalid} invalid rows; the first is {first}"));
    }
    for message in totals.warnings.messages(noun) {
        text.push('\n');
        text.push_str(&message);
    }
    let unknown_fields = totals.warnings.unknown_fields();
    if !unknown_fields.is_empty() {
        let names: Vec<&str> = unknown_fields.iter().map(String::as_str).collect();
        let names = names.join(", ");
        text.push_str(&format!("\nnot in the schema of {log}, so not in SQL: {names}"));
    }
    text
}

fn partitions_text(response: &ProduceSummary) -> String {
    match response.partitions.as_slice() {
        [] => "the input was empty".to_owned(),
        [one] => format!(
            "partition {}, offsets {} to {}",
            one.partition, one.first_offset, one.last_offset
        ),
        many => format!("{} partitions", many.len()),
    }
}

fn rate_text(records: u64, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64();
    let per_second = HumanCount((records as f64 / seconds.max(0.001)) as u64);
    format!("{seconds:.1} s, {per_second} records/s")
}
