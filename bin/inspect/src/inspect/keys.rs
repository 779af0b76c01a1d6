//! `pyralog inspect index` of a key index: its hash partitions, or all versions of keys.

use super::field_value::{FieldList, FieldValue};
use super::file_report::{FileReport, InspectOutput};
use crate::inspect::arguments::InspectArguments;
use pyralog_env::ReadOnlyDisk;
use pyralog_index::KeyEntry;
use pyralog_index::inspection::{PphmHeader, PphmPartition, PphmWalk};
use pyralog_model::Corruption;
use pyralog_text::failure::Failure;
use std::path::Path;

const REDUCERS: [&str; 6] = ["all", "last", "first", "max", "priority", "timestamp"];

/// Totals over all partitions of a file.
#[derive(Default)]
struct KeyTotals {
    partitions: u64,
    keys: u64,
    versions: u64,
    deleted: u64,
    first_damage: Option<u64>,
}

impl KeyTotals {
    fn damage(&mut self, damage: &Corruption) {
        let first = self.first_damage.unwrap_or(u64::MAX);
        self.first_damage = Some(first.min(damage.position));
    }
}

/// Shows one row per partition, or with `--records` one row per version of a key.
pub(super) fn show(
    path: &Path,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let mut walk = PphmWalk::new(&ReadOnlyDisk, path).map_err(Failure::failed)?;
    let mut report = output.begin_file(path, "an index of keys", header(&walk))?;
    let mut sum = KeyTotals::default();
    let add_damage = |damage: &Corruption, sum: &mut KeyTotals, report: &mut FileReport<'_>| {
        sum.damage(damage);
        report.damage(damage)
    };
    for damage in walk.header().damage.iter().chain(walk.directory_damage()) {
        add_damage(damage, &mut sum, &mut report)?;
    }
    let from = arguments.from.unwrap_or_default();
    loop {
        let mut shown = Ok(());
        let mut each = |entry: KeyEntry| {
            if arguments.records && entry.version.offset.0 >= from && shown.is_ok() {
                shown = report.row("version", version(&entry));
            }
        };
        let Some(part) = walk.step(&mut each).map_err(Failure::failed)? else { break };
        shown?;
        sum.partitions += 1;
        sum.keys += part.keys;
        sum.versions += part.versions;
        sum.deleted += part.deleted;
        if !arguments.records && part.number >= from {
            report.row("partition", partition(&part))?;
        }
        for damage in &part.damages {
            add_damage(damage, &mut sum, &mut report)?;
        }
    }
    if let Some(damage) = walk.finish() {
        add_damage(&damage, &mut sum, &mut report)?;
    }
    report.end(
        FieldList::default()
            .with("partitions", sum.partitions)
            .with("keys", sum.keys)
            .with("versions", sum.versions)
            .with("deleted_keys", sum.deleted)
            .with("first_damage", sum.first_damage),
    )
}

fn header(walk: &PphmWalk) -> FieldList {
    let PphmHeader { metadata, version, damage } = walk.header();
    let (of, range) = (metadata.spec.source, &metadata.spec.range);
    let reducer = REDUCERS.get(usize::from(metadata.reducer)).copied();
    let reducer = reducer.map_or_else(|| format!("number {}", metadata.reducer), str::to_owned);
    // Use the actual file size, since the header may be damaged.
    let bits_per_key = match metadata.keys {
        0 => None,
        keys => Some((walk.file_bytes() as f64 * 80.0 / keys as f64).round() / 10.0),
    };
    let state = |damaged: bool| FieldValue::new(if damaged { "damaged" } else { "ok" });
    let directory = match walk.has_directory() {
        true => state(walk.directory_damage().is_some()),
        false => FieldValue::new("not read: the header does not contain its position"),
    };
    FieldList::default()
        .with("log", of.partition.log.0)
        .with("partition", of.partition.partition.0)
        .with("store", of.store.to_string())
        .with("base_offset", range.start.0)
        .with("end_offset", range.end.0)
        .with("keys", metadata.keys)
        .with("versions", metadata.versions)
        .with("bits_per_key", bits_per_key)
        .with("hash_seed", format!("{:016x}", metadata.spec.hash_seed))
        .with("reducer", reducer)
        .with("prefix_bits", metadata.prefix_bits)
        .with("version", *version)
        .with("bytes", walk.file_bytes())
        .with("header", state(damage.is_some()))
        .with("block_table", directory)
}

fn partition(part: &PphmPartition) -> FieldList {
    let state = if part.damages.is_empty() { "ok" } else { "damaged" };
    FieldList::default()
        .with("position", part.position)
        .with("number", part.number)
        .with("pages", part.pages)
        .with("block_position", part.block_position)
        .with("block_bytes", part.block_bytes)
        .with("keys", part.keys)
        .with("lists", part.lists)
        .with("versions", part.versions)
        .with("deleted_keys", part.deleted)
        .with("entry_bits", part.entry_bits)
        .with("seed", part.seed)
        .with("state", state)
}

fn version(entry: &KeyEntry) -> FieldList {
    FieldList::default()
        .with("hash", format!("{:016x}", entry.hash))
        .with("offset", entry.version.offset.0)
        .with("deleted", entry.version.tombstone)
        .with("rank", FieldValue::json_only(entry.version.rank))
        .with("state", "ok")
}
