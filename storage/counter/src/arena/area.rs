//! The part of the file that is written with normal writes, never through the mapping.

use super::header::HeaderState;
use super::layout::{self, ArenaLayout, COUNTERS_PER_GROUP};
use crate::copies::{BLOCK_BYTES, CopyBlock, copy_at, empty_block, next_copy, read_pair};
use crate::entry::{BoundEntry, DecodedEntry, ENTRY_BYTES};
use crate::error::CounterError;
use pyralog_env::DiskFile;
use pyralog_model::{CounterNumber, StoreId};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct DurableArea {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    store: StoreId,
    layout: ArenaLayout,
    /// Groups that were written after the last sync, and the copy that was written. The other
    /// copy must not change until the next sync.
    unsynced: BTreeMap<u64, usize>,
}

/// The current entries of a group, and the copy that is written next.
struct CounterGroup {
    entries: Vec<DecodedEntry>,
    pair: [CopyBlock; 2],
    copy: usize,
    seq: u64,
}

impl DurableArea {
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        path: &Path,
        store: StoreId,
        layout: ArenaLayout,
    ) -> DurableArea {
        DurableArea { file, path: path.to_owned(), store, layout, unsynced: BTreeMap::new() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// True if the counter's entry may not survive a power failure.
    pub(super) fn is_unsynced(&self, number: CounterNumber) -> bool {
        self.unsynced.contains_key(&layout::group_of(number))
    }

    /// Returns the entry of an existing counter.
    pub(super) fn entry(&self, number: CounterNumber) -> Result<BoundEntry, CounterError> {
        if number.0 >= self.layout.counters_max() {
            return Err(CounterError::NotCreated { number });
        }
        let pair = self.layout.pair_at(layout::group_of(number));
        let offset = (layout::index_in_group(number) * ENTRY_BYTES) as u64;
        let mut copies = [DecodedEntry::Empty; 2];
        for (copy, entry) in copies.iter_mut().enumerate() {
            let mut bytes = [0; ENTRY_BYTES];
            let read = self.file.read_exact_at(&mut bytes, copy_at(pair, copy) + offset);
            read.map_err(CounterError::io(&self.path, "read"))?;
            *entry = DecodedEntry::decode(&bytes, self.store, number.0);
        }
        match copies[0].newer(copies[1]) {
            DecodedEntry::Valid(entry) if entry.created => Ok(entry),
            DecodedEntry::Corrupt => Err(CounterError::CounterCorrupt { number }),
            _ => Err(CounterError::NotCreated { number }),
        }
    }

    /// Creates missing counters and allocates their disk space.
    pub(super) fn create(&mut self, numbers: &[CounterNumber]) -> Result<(), CounterError> {
        let counters_max = self.layout.counters_max();
        if let Some(&number) = numbers.iter().find(|number| number.0 >= counters_max) {
            return Err(CounterError::NoSlot { number, counters_max });
        }
        let mut groups: BTreeMap<u64, Vec<CounterNumber>> = BTreeMap::new();
        for &number in numbers {
            groups.entry(layout::group_of(number)).or_default().push(number);
        }
        groups.into_iter().try_for_each(|(group, numbers)| self.create_in(group, &numbers))
    }

    fn create_in(&mut self, group: u64, numbers: &[CounterNumber]) -> Result<(), CounterError> {
        let mut group_data = self.read(group)?;
        let mut any_created = false;
        for &number in numbers {
            let entry = &mut group_data.entries[layout::index_in_group(number)];
            match entry {
                DecodedEntry::Corrupt => return Err(CounterError::CounterCorrupt { number }),
                DecodedEntry::Valid(entry) if entry.created => continue,
                _ => {
                    *entry =
                        DecodedEntry::Valid(BoundEntry { created: true, ..BoundEntry::default() })
                }
            }
            self.allocate_slot(number)?;
            any_created = true;
        }
        if group_data.seq == 0 && any_created {
            // Allocate the other copy too, because later writes must not fail for lack of
            // space.
            let other = copy_at(self.layout.pair_at(group), 1 - group_data.copy);
            self.write_at(&empty_block()[..], other)?;
        }
        if any_created { self.write(group, group_data) } else { Ok(()) }
    }

    /// Allocates the disk space of a slot and clears it.
    pub(super) fn allocate_slot(&mut self, number: CounterNumber) -> Result<(), CounterError> {
        self.write_at(&[0; 64], layout::slot_at(number))
    }

    /// Checks that the slot can be read.
    pub(super) fn check_slot(&self, number: CounterNumber) -> Result<(), CounterError> {
        let read = self.file.read_exact_at(&mut [0; 64], layout::slot_at(number));
        read.map_err(CounterError::io(&self.path, "read"))
    }

    /// Replaces entries of one group. The counters must exist.
    pub(super) fn replace(
        &mut self,
        group: u64,
        bounds: &[(CounterNumber, u64)],
        incarnation: u64,
    ) -> Result<(), CounterError> {
        let mut group_data = self.read(group)?;
        for &(number, bound) in bounds {
            let entry = &mut group_data.entries[layout::index_in_group(number)];
            let DecodedEntry::Valid(entry) = entry else {
                return Err(CounterError::CounterCorrupt { number });
            };
            assert!(bound >= entry.bound && entry.created, "a bound never goes back");
            *entry = BoundEntry { bound, incarnation, ..*entry };
        }
        self.write(group, group_data)
    }

    /// Makes all written bytes durable.
    pub(super) fn sync(&mut self) -> Result<(), CounterError> {
        self.file.sync_data().map_err(CounterError::io(&self.path, "sync"))?;
        self.unsynced.clear();
        Ok(())
    }

    /// Writes and syncs the next copy of the header.
    pub(super) fn write_header(&mut self, header: &HeaderState) -> Result<(), CounterError> {
        // The other copy is valid, because every start writes it.
        let at = copy_at(0, (header.seq % 2) as usize);
        self.write_at(&header.encode(self.store)[..], at)?;
        self.sync()
    }

    fn read(&self, group: u64) -> Result<CounterGroup, CounterError> {
        let pair = read_pair(&*self.file, self.layout.pair_at(group));
        let pair = pair.map_err(CounterError::io(&self.path, "read"))?;
        let number = |index: usize| group * COUNTERS_PER_GROUP + index as u64;
        let decode = |block: &CopyBlock| -> Vec<DecodedEntry> {
            let entries = block.as_chunks::<ENTRY_BYTES>().0.iter().enumerate();
            entries.map(|(at, bytes)| DecodedEntry::decode(bytes, self.store, number(at))).collect()
        };
        let copies = [decode(&pair[0]), decode(&pair[1])];
        let newest = copies[0].iter().zip(&copies[1]).map(|(first, second)| first.newer(*second));
        let entries: Vec<DecodedEntry> = newest.collect();
        let seq = copies.iter().flatten().filter_map(|entry| entry.seq()).max().unwrap_or(0);
        let block_seq = [block_seq(&copies[0], &entries), block_seq(&copies[1], &entries)];
        let copy = self.unsynced.get(&group).copied().unwrap_or_else(|| next_copy(block_seq));
        Ok(CounterGroup { entries, pair, copy, seq })
    }

    fn write(&mut self, group: u64, group_data: CounterGroup) -> Result<(), CounterError> {
        let seq = group_data.seq + 1;
        let mut block = empty_block();
        let places =
            block.as_chunks_mut::<ENTRY_BYTES>().0.iter_mut().zip(&group_data.entries).enumerate();
        for (index, (bytes, entry)) in places {
            let entry = match entry {
                DecodedEntry::Valid(entry) => *entry,
                DecodedEntry::Empty => BoundEntry::default(),
                DecodedEntry::Corrupt => {
                    // Keep the corrupt bytes. A new entry would restart the counter at 0.
                    let at = index * ENTRY_BYTES;
                    bytes.copy_from_slice(corrupt_bytes(&group_data.pair, at));
                    continue;
                }
            };
            let number = group * COUNTERS_PER_GROUP + index as u64;
            bytes.copy_from_slice(&BoundEntry { seq, ..entry }.encode(self.store, number));
        }
        self.unsynced.insert(group, group_data.copy);
        self.write_at(&block[..], copy_at(self.layout.pair_at(group), group_data.copy))
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> Result<(), CounterError> {
        let written = self.file.write_all_at(bytes, position);
        written.map_err(CounterError::io(&self.path, "write"))
    }
}

/// Returns the sequence number of a copy if all its entries were written together. Ignores
/// entries that are corrupt in both copies.
fn block_seq(copy: &[DecodedEntry], newest: &[DecodedEntry]) -> Option<u64> {
    let readable = copy.iter().zip(newest).filter(|(_, newest)| **newest != DecodedEntry::Corrupt);
    let mut seqs = readable.map(|(entry, _)| entry.seq());
    let first = seqs.next().unwrap_or(Some(0))?;
    seqs.all(|seq| seq == Some(first)).then_some(first)
}

/// Returns the bytes of a corrupt entry, from the copy in which they are not all zeros.
fn corrupt_bytes(pair: &[CopyBlock; 2], at: usize) -> &[u8] {
    let [first, second] = pair.each_ref().map(|block| &block[at..at + ENTRY_BYTES]);
    if first.iter().any(|&byte| byte != 0) { first } else { second }
}

const _: () = assert!(COUNTERS_PER_GROUP as usize * ENTRY_BYTES == BLOCK_BYTES);
