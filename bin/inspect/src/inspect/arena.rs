//! `pyralog inspect arena`: counters and id bounds.

use super::field_value::{FieldList, FieldValue};
use super::file_report::InspectOutput;
use crate::inspect::arguments::InspectArguments;
use crate::offline::store_of;
use pyralog_counter::inspection::{
    ArenaCounter, ArenaHeader, ArenaWalk, BoundView, EntryCopy, HeaderCopy,
};
use pyralog_env::{Disk, ReadOnlyDisk};
use pyralog_model::{Corruption, LogicalTime};
use pyralog_text::failure::{Failure, FailureStatus};
use std::path::Path;

/// Size of a copy of the header, and of a block of entries.
const COPY_BYTES: u64 = 4096;

/// Shows an arena of counters.
pub(super) fn arena(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let file = ReadOnlyDisk.open(path).map_err(Failure::failed)?;
    let mut walk = ArenaWalk::new(&*file, path).map_err(Failure::failed)?;
    let header = walk.header().map_or_else(FieldList::default, header_fields);
    let mut report = output.begin_file(path, "an arena of counters", header)?;
    for (number, copy) in (0u64..).zip(walk.copies()) {
        let found = match copy {
            HeaderCopy::Valid(_) => continue,
            HeaderCopy::Corrupt => "other bytes".to_owned(),
            HeaderCopy::Newer(version) => format!("a header of version {version}"),
        };
        let at = number * COPY_BYTES;
        let expected = format!("copy {} of the header, whole", number + 1);
        report.damage(&Corruption::new(at..at + COPY_BYTES, expected, found))?;
    }
    let mut counters = 0u64;
    while let Some(counter) = walk.step().map_err(Failure::failed)? {
        counters += 1;
        if counter.number.0 >= arguments.from.unwrap_or_default() {
            report.row("counter", counter_row(&counter))?;
        }
        for (copy, state) in (0u64..).zip(counter.copies) {
            if state == EntryCopy::Corrupt {
                let at = counter.position + copy * COPY_BYTES;
                let expected = format!("copy {} of counter {}", copy + 1, counter.number.0);
                report.damage(&Corruption::new(at..at + 32, expected, "other bytes"))?;
            }
        }
    }
    report.end(FieldList::default().with("counters", counters))
}

fn header_fields(header: ArenaHeader) -> FieldList {
    FieldList::default()
        .with("store", header.store.to_string())
        .with("bytes", header.file_bytes)
        .with("counters_max", header.counters_max)
        .with("starts", header.incarnation)
        .with("last_unclean", FieldValue::null_if(header.last_unclean, 0))
        .with("ended_cleanly", header.closed)
        .with("seq", header.seq)
}

fn counter_row(counter: &ArenaCounter) -> FieldList {
    FieldList::default()
        .with("position", counter.position)
        .with("counter", counter.number.0)
        .with("bound", counter.bound)
        .with("value", counter.slot)
        .with("goes_on_after", counter.resumes_after)
        .with("raised_in_start", counter.incarnation)
        .with("copies", counter.copies.map(seq).join(" "))
        .with("state", if counter.bound.is_some() { "ok" } else { "refused" })
}

/// Describes a copy of an entry by its sequence number.
fn seq(copy: EntryCopy) -> String {
    match copy {
        EntryCopy::Empty => "-".to_owned(),
        EntryCopy::Valid { seq, .. } => seq.to_string(),
        EntryCopy::Corrupt => "damaged".to_owned(),
    }
}

/// Shows an id bound.
pub(super) fn lane(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let Some(store) = arguments.store.or_else(|| store_of(path)) else {
        let message = "the checksums contain the store id, which is unknown";
        return Err(Failure::new(FailureStatus::Usage, message).help("specify it with --store ID"));
    };
    let file = ReadOnlyDisk.open(path).map_err(Failure::failed)?;
    let view = BoundView::read(&*file, path, store).map_err(Failure::failed)?;
    let time = view.bound.map(|bound| LogicalTime(bound).unix_ms());
    let time = time.and_then(|unix_ms| i64::try_from(unix_ms).ok()).map(FieldValue::time);
    let header = FieldList::default()
        .with("store", store.to_string())
        .with("bound", view.bound)
        .with("bound_time", time.unwrap_or_else(|| FieldValue::new(serde_json::Value::Null)));
    let mut report = output.begin_file(path, "a bound of ids", header)?;
    for (number, copy) in (0u64..).zip(view.copies) {
        let at = number * COPY_BYTES;
        match (copy, view.newer) {
            (EntryCopy::Valid { bound, incarnation, seq }, _) => {
                let fields = FieldList::default()
                    .with("position", at)
                    .with("bound", bound)
                    .with("opened", incarnation)
                    .with("seq", seq)
                    .with("state", "ok");
                report.row("copy", fields)?;
            }
            (_, newer) => {
                let expected = format!("copy {} of a bound of store {store}", number + 1);
                let found = newer.map_or("other bytes".to_owned(), |v| format!("version {v}"));
                report.damage(&Corruption::new(at..at + COPY_BYTES, expected, found))?;
            }
        }
    }
    report.end(FieldList::default())
}
