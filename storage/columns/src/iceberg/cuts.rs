//! Gives each snapshot of a table whole transactions.
//!
//! The column files of each partition end by themselves, and can end within a committed transaction. So the table of
//! such a log has the rows of one query: a *cut* of each partition. Its *tail* has the rows after the column files.
//!
//! ```text
//!  published   ├─ column files ──────┼─ tail ─┤
//!  append                               ├─ new rows ─┼─ tail ─┤     also those that the earlier cut hid
//!  replace     ├─ column files ──────────────────────┼─ tail ─┤
//! ```

use super::changes::{Changes, IcebergOperation, of_partition, rewriting_operation, without};
use super::{IcebergChange, IcebergDataFile, IcebergFiles, IcebergTable};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// The records that a query sees in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCut {
    /// The offset after them.
    pub end: u64,
    /// For each producer id, the offset from which its batches are left out.
    pub hidden: BTreeMap<i64, u64>,
}

/// The files that lead a partition to its next cut.
#[derive(Debug, Clone, Default)]
pub struct CutFiles {
    /// The next cut.
    pub cut: PartitionCut,
    /// The column files that the table keeps.
    pub whole: Vec<IcebergDataFile>,
    /// Its rows after these files.
    pub tail: Vec<IcebergDataFile>,
    /// Its rows that the published cut lacks, within [`PartitionCut::missing_offsets`].
    pub new_rows: Vec<IcebergDataFile>,
}

impl PartitionCut {
    /// True if the cut has the record at this offset.
    pub fn has(&self, producer: i64, offset: u64) -> bool {
        offset < self.end && self.hidden.get(&producer).is_none_or(|from| offset < *from)
    }

    /// The cut has all records before this offset.
    pub fn first_missing(&self) -> u64 {
        self.hidden.values().copied().fold(self.end, u64::min)
    }

    /// The offsets whose new rows need a file of their own. The `next` files after them have only new rows. `log` are
    /// the offsets of the next cut.
    pub fn missing_offsets<'a>(
        &self,
        next: impl Iterator<Item = &'a IcebergDataFile>,
        log: Range<u64>,
    ) -> Range<u64> {
        let later = next.map(|file| file.name.from).filter(|from| *from >= self.end);
        self.first_missing().max(log.start)..later.fold(log.end, u64::min)
    }
}

impl IcebergTable {
    /// True if `changes` cannot continue this table, also when its log has no transactions any more.
    pub fn has_partial_files(&self) -> bool {
        !self.cuts.is_empty()
    }

    /// The rows of the current snapshot, for these numbers of partitions.
    pub fn cuts(&self, partitions: Range<u32>) -> Vec<PartitionCut> {
        let files = self.files();
        let cut = |partition| {
            let end = of_partition(&files, partition).iter().map(|file| file.name.to).max();
            let whole = PartitionCut { end: end.unwrap_or(0), hidden: BTreeMap::new() };
            self.cuts.get(&partition).cloned().unwrap_or(whole)
        };
        partitions.map(cut).collect()
    }

    /// The snapshots that lead to the files of the next cuts. `next` has all partitions, in order. One snapshot
    /// adds all new rows.
    pub fn changes_to_cuts(
        &self,
        files: IcebergFiles<'_>,
        next: &[CutFiles],
    ) -> Vec<IcebergChange> {
        let (published, earlier) = (self.files(), self.cuts(0..next.len() as u32));
        let (mut changes, mut at_once) = (Changes::default(), Changes::default());
        for (partition, (next, earlier)) in (0..).zip(next.iter().zip(earlier)) {
            let [published, uploaded] =
                [&published[..], files.uploaded].map(|all| of_partition(all, partition));
            let mut wanted = [&next.whole[..], &next.tail].concat();
            wanted.sort_unstable();
            let (added, removed): (Vec<_>, Vec<_>) =
                (without(&wanted, published).collect(), without(published, &wanted).collect());
            at_once.add(IcebergOperation::Overwrite, &added, &removed);

            let mut appended = next.new_rows.clone();
            appended.extend(added.iter().filter(|file| file.name.from >= earlier.end));
            appended.sort_unstable();
            changes.add(IcebergOperation::Append, &appended, &[]);
            let start = wanted.first().map_or(u64::MAX, |file| file.name.from);
            let old: Vec<_> = removed.into_iter().chain(without(&appended, &wanted)).collect();
            let new: Vec<_> = without(&added, &appended).collect();
            let operation =
                rewriting_operation(&old, &new, start, IcebergFiles { uploaded, ..files });
            changes.add(operation, &new, &old);
        }
        // A partition whose rows have changed in another way would miss the append of the others.
        let has_overwrite = changes.0.contains_key(&IcebergOperation::Overwrite);
        let cuts: BTreeMap<_, _> = (0..).zip(next.iter().map(|it| it.cut.clone())).collect();
        let changes = if has_overwrite { at_once } else { changes }.0.into_values();
        self.or_empty_append(changes.map(|it| IcebergChange { cuts: cuts.clone(), ..it }).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ColumnFileName;
    use pyralog_env::sim::SeededRandom;
    use pyralog_model::LeaderEpoch;
    use std::collections::BTreeSet;

    /// For each partition, the producer and the transaction of each offset.
    type Log = [Vec<(i64, u64)>; 2];
    /// The partitions and offsets in each file.
    type Contents = BTreeMap<IcebergDataFile, Vec<(u32, u64)>>;

    fn build(
        contents: &mut Contents,
        (partition, offsets, is_partial): (u32, Range<u64>, bool),
        has: impl Fn(u64) -> bool,
    ) -> Vec<IcebergDataFile> {
        let rows: Vec<_> =
            offsets.clone().filter(|at| has(*at)).map(|at| (partition, at)).collect();
        let name = ColumnFileName {
            from: offsets.start,
            to: offsets.end,
            rows: rows.len() as u64,
            epoch: LeaderEpoch(1),
            fingerprint: 1,
            checksum: crc_fast::crc32_iscsi(format!("{rows:?}").as_bytes()),
            is_full: false,
        };
        let file = IcebergDataFile { partition, name, bytes: 1, is_partial };
        Vec::from_iter((!rows.is_empty()).then(|| {
            contents.insert(file, rows);
            file
        }))
    }

    /// The writer can stop after any snapshot. The next one has only the stored state.
    #[test]
    fn each_snapshot_has_whole_transactions_and_each_row_is_appended_once() {
        for seed in 0..200 {
            let (mut random, mut log, mut open) =
                (SeededRandom::new(seed), Log::default(), [0, 1, 2]);
            let (mut table, mut contents) =
                (IcebergTable::new(String::new(), 1, 0), Contents::new());
            let (mut whole, mut appended) = ([Vec::new(), Vec::new()], BTreeSet::new());
            for _ in 0..30 {
                for _ in 0..random.below(8) {
                    let producer = random.below(3) as usize;
                    match random.below(3) {
                        2 => open[producer] += 3,
                        at => log[at as usize].push((producer as i64, open[producer])),
                    }
                }
                let mut next = Vec::new();
                for (partition, earlier) in (0..).zip(table.cuts(0..2)) {
                    let (records, files) =
                        (&log[partition as usize], &mut whole[partition as usize]);
                    let offsets = (0..records.len() as u64).rev().zip(records.iter().rev());
                    let hidden = offsets.filter(|(_, (_, id))| open.contains(id));
                    let hidden = hidden.map(|(at, (producer, _))| (*producer, at)).collect();
                    let cut = PartitionCut { end: records.len() as u64, hidden };
                    let end = |files: &[IcebergDataFile]| files.last().map_or(0, |it| it.name.to);
                    let stable = cut.first_missing();
                    if random.below(2) == 0 && stable > end(files) {
                        files.truncate(random.below(files.len() as u64 + 1) as usize);
                        let range = (partition, end(files)..stable, false);
                        files.extend(build(&mut contents, range, |_| true));
                    }
                    let has = |cut: &PartitionCut, at| cut.has(records[at as usize].0, at);
                    let range = (partition, end(files)..cut.end, true);
                    let tail = build(&mut contents, range, |at| has(&cut, at));
                    let range = earlier.missing_offsets(files.iter().chain(&tail), 0..cut.end);
                    let is_new = |at| has(&cut, at) && !has(&earlier, at);
                    let new_rows = build(&mut contents, (partition, range, true), is_new);
                    next.push(CutFiles { cut, whole: files.clone(), tail, new_rows });
                }
                let (wanted, is_epoch_gap) = (&whole.concat(), |_, _| false);
                let files = IcebergFiles { wanted, uploaded: wanted, is_epoch_gap };
                for change in table
                    .changes_to_cuts(files, &next)
                    .into_iter()
                    .take(1 + random.below(3) as usize)
                {
                    match change.operation {
                        IcebergOperation::Append => {
                            let mut rows = change.added.iter().flat_map(|file| &contents[file]);
                            assert!(rows.all(|row| appended.insert(*row)), "seed {seed}");
                        }
                        operation => {
                            assert_eq!(operation, IcebergOperation::Replace, "seed {seed}")
                        }
                    }
                    table.advance(Some(change), 2, 0);
                    table = serde_json::from_str(&serde_json::to_string(&table).unwrap()).unwrap();
                    let mut rows: Vec<_> =
                        table.files().iter().flat_map(|it| contents[it].clone()).collect();
                    rows.sort_unstable();
                    let committed = (0..).zip(&log).flat_map(|(partition, records)| {
                        let committed =
                            (0..).zip(records).filter(|(_, (_, id))| !open.contains(id));
                        committed.map(move |(at, _)| (partition, at))
                    });
                    assert_eq!(rows, Vec::from_iter(committed), "seed {seed}");
                    assert!(rows.iter().eq(&appended), "seed {seed}");
                }
            }
        }
    }
}
