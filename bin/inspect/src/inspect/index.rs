//! `pyralog inspect index`: the index files of a segment.

use super::field_value::{FieldList, FieldValue};
use super::file_report::InspectOutput;
use super::read_file;
use crate::inspect::arguments::InspectArguments;
use crate::offline::store_of;
use pyralog_log::inspection::{
    OffsetsFile, SessionsFile, SnapshotSession, TimesFile, resume_offsets,
};
use pyralog_text::failure::Failure;
use serde_json::{Value, json};
use std::path::Path;

/// Larger files are not read.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Shows an `.offsets` file.
pub(super) fn offsets(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    show(path, "an index of offsets", &read_file(path, FILE_BYTES_MAX)?, arguments, output)
}

/// Shows the offset index in a `.resume` file. Its sessions are not shown; they move to a
/// `.sessions` file when the segment is sealed.
pub(super) fn resume(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let bytes = read_file(path, FILE_BYTES_MAX)?;
    let offsets = resume_offsets(&bytes).unwrap_or_default();
    show(path, "the partial index of a growing segment", offsets, arguments, output)
}

fn show(
    path: &Path,
    description: &'static str,
    bytes: &[u8],
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let file = OffsetsFile::read(bytes);
    let header = FieldList::default()
        .with("segment_bytes", file.segment_bytes)
        .with("next_offset", file.next_offset.0)
        .with("last_lsn", file.last_lsn.0)
        .with("last_epoch", file.last_epoch.0)
        .with("has_sessions", file.has_sessions);
    let mut report = output.begin_file(path, description, header)?;
    if let Some(damage) = &file.damage {
        report.damage(damage)?;
    }
    let from = arguments.from.unwrap_or_default();
    for (offset, position) in file.entries.iter().filter(|(offset, _)| offset.0 >= from) {
        let fields =
            FieldList::default().with("offset", offset.0).with("segment_position", *position);
        report.row("entry", fields)?;
    }
    report.end(FieldList::default().with("entries", file.entries.len()))
}

/// Shows a `.times` file.
pub(super) fn times(
    path: &Path,
    _arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let file = TimesFile::read(&read_file(path, FILE_BYTES_MAX)?);
    let header = FieldList::default().with("max_time", FieldValue::time(file.max_timestamp));
    let mut report = output.begin_file(path, "an index of times", header)?;
    if let Some(damage) = &file.damage {
        report.damage(damage)?;
    }
    for (entry, before) in file.entries.iter().enumerate() {
        let before = match *before {
            i64::MIN => FieldValue::new(Value::Null),
            before => FieldValue::time(before),
        };
        report
            .row("entry", FieldList::default().with("entry", entry).with("time_before", before))?;
    }
    report.end(FieldList::default().with("entries", file.entries.len()))
}

/// Shows a `.sessions` file.
pub(super) fn sessions(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let bytes = read_file(path, FILE_BYTES_MAX)?;
    let store = arguments.store.or_else(|| store_of(path));
    let file = SessionsFile::read(&bytes, store);
    let header = FieldList::default()
        .with("log", file.partition.log.0)
        .with("partition", file.partition.partition.0)
        .with("next_offset", file.next_offset.0)
        .with("last_lsn", file.last_lsn.0)
        .with("forgotten", FieldValue::null_if(file.expired_session, -1))
        .with("forgotten_epoch", file.expired_epoch)
        .with(
            "checksum",
            match store {
                Some(_) => "checked",
                None => "not checked: specify the store id with --store",
            },
        );
    let mut report = output.begin_file(path, "producers' sessions", header)?;
    if let Some(damage) = &file.damage {
        report.damage(damage)?;
    }
    for SnapshotSession { position, session, epoch, stored, batches } in &file.sessions {
        let last = batches.last().map(|(sequence, records, offset)| {
            format!("{records} records from sequence {sequence} at offset {offset}")
        });
        let all: Vec<Value> = batches
            .iter()
            .map(|(sequence, records, offset)| {
                json!({ "sequence": sequence, "records": records, "offset": offset.0 })
            })
            .collect();
        report.row(
            "session",
            FieldList::default()
                .with("position", *position)
                .with("session", *session)
                .with("epoch", *epoch)
                .with("stored", *stored)
                .with("last_batch", last)
                .with("batches", FieldValue::json_only(all)),
        )?;
    }
    for (state, transactions) in
        [("open", &file.open_transactions), ("aborted", &file.aborted_transactions)]
    {
        for (session, offsets) in transactions {
            let fields = FieldList::default().with("session", *session).with("state", state);
            report.row(
                "transaction",
                fields.with("from", offsets.start.0).with("before", offsets.end.0),
            )?;
        }
    }
    report.end(FieldList::default().with("sessions", file.sessions.len()))
}
