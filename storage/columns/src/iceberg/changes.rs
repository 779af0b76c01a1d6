//! Divides a change of a table's files into snapshots, so that a stream of the appends has each row once.
//!
//! A longer file usually replaces some short ones and also has new rows. The builder uploads these rows as a
//! file of their own, too. So one snapshot can append that file, and the next one only rewrites.

use super::{IcebergDataFile, PartitionCut};
use pyralog_model::LeaderEpoch;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// What one snapshot does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IcebergChange {
    pub(super) operation: IcebergOperation,
    pub(super) added: Vec<IcebergDataFile>,
    pub(super) removed: Vec<IcebergDataFile>,
    /// The rows after the change. Empty for a log without transactions.
    pub(super) cuts: BTreeMap<u32, PartitionCut>,
}

impl IcebergChange {
    pub(super) fn new(operation: IcebergOperation) -> IcebergChange {
        IcebergChange { operation, added: Vec::new(), removed: Vec::new(), cuts: BTreeMap::new() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum IcebergOperation {
    Append,
    /// The files change, and the rows stay.
    Replace,
    /// The first rows of a partition are removed. A file with the rest of their file may be added.
    Delete,
    Overwrite,
}

/// The files of a log. All have one fingerprint, and all lists are sorted.
#[derive(Debug, Clone, Copy)]
pub struct IcebergFiles<'a> {
    /// The files that the table shall have.
    pub wanted: &'a [IcebergDataFile],
    /// All files in the bucket.
    pub uploaded: &'a [IcebergDataFile],
    /// True if a recovery or a restore lies between two epochs.
    pub is_epoch_gap: fn(LeaderEpoch, LeaderEpoch) -> bool,
}

#[derive(Default)]
pub(super) struct Changes(pub(super) BTreeMap<IcebergOperation, IcebergChange>);

/// The snapshots that lead from `published` to the wanted files, in their order.
pub(super) fn plan(published: &[IcebergDataFile], files: IcebergFiles<'_>) -> Vec<IcebergChange> {
    let mut changes = Changes::default();
    let partitions = published.iter().chain(files.wanted).map(|file| file.partition);
    for partition in partitions.collect::<BTreeSet<_>>() {
        let [published, wanted, uploaded] =
            [published, files.wanted, files.uploaded].map(|all| of_partition(all, partition));
        changes.plan_partition(published, IcebergFiles { wanted, uploaded, ..files });
    }
    changes.0.into_values().collect()
}

impl Changes {
    fn plan_partition(&mut self, published: &[IcebergDataFile], files: IcebergFiles<'_>) {
        let end = published.last().map_or(0, |file| file.name.to);
        let start = files.wanted.first().map_or(u64::MAX, |file| file.name.from);
        let (expired, mut replaced): (Vec<_>, _) =
            without(published, files.wanted).partition(|file| file.name.to <= start);
        self.add(IcebergOperation::Delete, &[], &expired);
        let (mut rewritten, mut has_pieces) = (Vec::new(), true);
        for file in without(files.wanted, published) {
            if file.name.from >= end {
                self.add(IcebergOperation::Append, &[file], &[]);
                continue;
            }
            // Without these pieces the new rows would be in no append, so the file is an overwrite.
            let pieces = pieces_of(&file, end, files);
            has_pieces &= pieces.is_some() || file.name.to <= end;
            let pieces = pieces.unwrap_or_default();
            self.add(IcebergOperation::Append, &pieces, &[]);
            replaced.extend(pieces);
            rewritten.push(file);
        }
        let is_covered = |old: &IcebergDataFile| {
            let rest = |new: &IcebergDataFile| old.name.from < start && old.name.to <= new.name.to;
            rewritten.iter().any(|new| is_inside(old, new) || rest(new))
        };
        let operation = match has_pieces && replaced.iter().all(is_covered) {
            true => rewriting_operation(&replaced, &rewritten, start, files),
            false => IcebergOperation::Overwrite,
        };
        self.add(operation, &rewritten, &replaced);
    }

    pub(super) fn add(
        &mut self,
        operation: IcebergOperation,
        added: &[IcebergDataFile],
        removed: &[IcebergDataFile],
    ) {
        if !added.is_empty() || !removed.is_empty() {
            let change = self.0.entry(operation).or_insert(IcebergChange::new(operation));
            change.added.extend(added);
            change.removed.extend(removed);
        }
    }
}

/// What it means if these files of one partition are exchanged. `start` is the first offset that the table keeps.
pub(super) fn rewriting_operation(
    old: &[IcebergDataFile],
    new: &[IcebergDataFile],
    start: u64,
    files: IcebergFiles<'_>,
) -> IcebergOperation {
    let rows = |files: &[IcebergDataFile]| files.iter().map(|it| it.name.rows).sum::<u64>();
    let epochs = old.iter().chain(new).map(|file| file.name.epoch);
    let epochs = epochs.clone().min().zip(epochs.max());
    // A file that was built again for the same offsets may have other values.
    let was_rebuilt = |old: &IcebergDataFile| {
        files.uploaded.iter().any(|it| {
            (it.name.from, it.name.to) == (old.name.from, old.name.to)
                && it.name.checksum != old.name.checksum
        })
    };
    if epochs.is_some_and(|(first, last)| (files.is_epoch_gap)(first, last))
        || old.iter().filter(|file| !file.is_partial).any(was_rebuilt)
    {
        return IcebergOperation::Overwrite;
    }
    match rows(new).cmp(&rows(old)) {
        Ordering::Equal => IcebergOperation::Replace,
        Ordering::Less if old.iter().any(|it| it.name.from < start) => IcebergOperation::Delete,
        _ => IcebergOperation::Overwrite,
    }
}

pub(super) fn of_partition(sorted: &[IcebergDataFile], partition: u32) -> &[IcebergDataFile] {
    let rest = &sorted[sorted.partition_point(|file| file.partition < partition)..];
    &rest[..rest.partition_point(|file| file.partition == partition)]
}

/// Uploaded files that have exactly the offsets of `whole` from `start` on.
fn pieces_of(
    whole: &IcebergDataFile,
    start: u64,
    files: IcebergFiles<'_>,
) -> Option<Vec<IcebergDataFile>> {
    // For each offset that some pieces reach, the last of them.
    let mut reached = BTreeMap::from([(start, None)]);
    for piece in files.uploaded.iter().filter(|piece| is_inside(piece, whole)) {
        let is_valid = !(files.is_epoch_gap)(piece.name.epoch, whole.name.epoch);
        if is_valid && reached.contains_key(&piece.name.from) {
            reached.entry(piece.name.to).or_insert(Some(*piece));
        }
    }
    let last = *reached.get(&whole.name.to)?;
    Some(std::iter::successors(last, |piece| reached[&piece.name.from]).collect())
}

/// True if `outer` has all offsets of `inner`, and more.
fn is_inside(inner: &IcebergDataFile, outer: &IcebergDataFile) -> bool {
    let (inner, outer) = (inner.name, outer.name);
    outer.from <= inner.from
        && inner.to <= outer.to
        && inner.to - inner.from < outer.to - outer.from
}

pub(super) fn without(
    all: &[IcebergDataFile],
    others: &[IcebergDataFile],
) -> impl Iterator<Item = IcebergDataFile> {
    all.iter().copied().filter(|file| others.binary_search(file).is_err())
}
