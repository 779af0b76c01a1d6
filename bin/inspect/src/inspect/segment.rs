//! `pyralog inspect segment`: the frames of a segment.

use super::field_value::FieldList;
use super::file_report::{FileReport, InspectOutput};
use super::frames::{self, expected_store, frame_fields};
use crate::inspect::arguments::{InspectArguments, InspectFormat};
use pyralog_env::{Disk, ReadOnlyDisk};
use pyralog_log::inspection::{
    SegmentFrame, SegmentHeader, SegmentItem, SegmentWalk, SegmentWalkState,
};
use pyralog_text::failure::Failure;
use std::path::Path;

/// Shows all frames. Returns the number of damaged places.
pub(super) fn show(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let file = ReadOnlyDisk.open(path).map_err(Failure::failed)?;
    let (mut header, damage) = SegmentHeader::read(&*file, path).map_err(Failure::failed)?;
    header.store = expected_store(path, arguments, header.store, damage.is_some());
    let len = file.len().map_err(Failure::failed)?;
    let mut report = output.begin_file(
        path,
        "a segment",
        FieldList::default()
            .with("log", header.partition.log.0)
            .with("partition", header.partition.partition.0)
            .with("base_offset", header.base.0)
            .with("end_offset", header.end.map(|end| end.0))
            .with("generation", header.compaction_number)
            .with("version", header.version)
            .with("store", header.store.to_string())
            .with("bytes", len),
    )?;
    if let Some(damage) = damage {
        report.damage(&damage)?;
    }
    let place = SegmentWalkState::begin(header.base);
    let mut walk = SegmentWalk::new(&*file, path, &header, place).map_err(Failure::failed)?;
    let (mut frames, mut records) = (0u64, 0u64);
    while let Some(item) = walk.step().map_err(Failure::failed)? {
        match item {
            SegmentItem::CorruptBatch(_, damage) | SegmentItem::Damage(damage) => {
                report.damage(&damage)?;
            }
            SegmentItem::Frame(frame) => {
                frames += 1;
                records += frame.batch_header.records();
                let from = arguments.from.unwrap_or_default();
                if frame.header.next_offset().0 > from {
                    add_frame(&frame, arguments, &mut report)?;
                }
            }
        }
    }
    if let Some(damage) = walk.missing_end() {
        report.damage(&damage)?;
    }
    let end = walk.state();
    report.end(
        FieldList::default()
            .with("frames", frames)
            .with("records", records)
            .with("next_offset", end.end.0)
            .with("last_lsn", end.lsn.0),
    )
}

fn add_frame(
    frame: &SegmentFrame,
    arguments: &InspectArguments,
    report: &mut FileReport<'_>,
) -> Result<(), Failure> {
    let SegmentFrame { position, header, batch_header, batch } = frame;
    let position = FieldList::default().with("position", *position);
    let frame_fields = || position.clone().with_all(frame_fields(header, batch));
    if !arguments.records {
        return report.row("frame", frame_fields().with("state", "ok"));
    }
    let base = header.base_offset.0;
    let (rows, error) = frames::rows(base, header.scarab_base, batch_header, batch);
    let state = error.map_or_else(|| "ok".to_owned(), |error| format!("unreadable: {error}"));
    if arguments.format != InspectFormat::Table {
        let fields = frame_fields().with("contents", frames::value(&rows)).with("state", state);
        return report.row("frame", fields);
    }
    let count = rows.len();
    for (index, row) in rows.into_iter().enumerate() {
        let state = if index + 1 == count { state.as_str() } else { "ok" };
        report.row("record", position.clone().with_all(row).with("state", state))?;
    }
    Ok(())
}
