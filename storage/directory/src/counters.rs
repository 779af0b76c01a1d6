//! The user-created counters, by number and by name.
//!
//! There may be millions of counters, and the directory is cloned after each command. So
//! counters are stored in chunks that clones share, with all names of a chunk in one string.
//! The index by name contains only hashes and row numbers. Adding a counter copies one chunk
//! and one shard of the index.

use crate::codec::ByteBuf;
use crate::directory::Directory;
use crate::entry::CounterEntry;
use crate::error::DirectoryError;
use pyralog_model::{CounterMode, CounterName, CounterNumber, LogName};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Maximum number of user-created counters in a cluster.
pub const COUNTERS_MAX: u32 = 1 << 24;

/// Maximum length of all names together in bytes. Larger snapshots could not be restored.
pub(crate) const NAMES_BYTES_MAX: usize = 128 << 20;

/// Number of counters per chunk.
const CHUNK_ROWS: usize = 256;
/// Number of shards of the index by name.
const SHARDS: usize = 1024;

/// Counters in the order of their numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CounterChunk {
    /// All names, concatenated.
    names: String,
    /// The length of each name in bytes.
    lengths: ByteBuf,
    /// The mode of each counter, encoded like in postcard.
    modes: ByteBuf,
}

impl CounterChunk {
    fn check(&self) -> Result<(), &'static str> {
        let bytes: usize = self.lengths.0.iter().map(|&length| usize::from(length)).sum();
        if self.lengths.0.len() != self.modes.0.len() || bytes != self.names.len() {
            return Err("counters without names, or names without counters");
        }
        match self.modes.0.iter().all(|&mode| mode_of(mode).is_some()) {
            true => Ok(()),
            false => Err("a counter of an unknown mode"),
        }
    }

    fn name(&self, row: usize) -> &str {
        let start = self.lengths.0[..row].iter().map(|&length| usize::from(length)).sum();
        &self.names[start..start + usize::from(self.lengths.0[row])]
    }

    fn names(&self) -> impl Iterator<Item = Option<&str>> {
        let mut rest = self.names.as_str();
        self.lengths.0.iter().map(move |&length| {
            let (name, after) = rest.split_at_checked(usize::from(length))?;
            rest = after;
            Some(name)
        })
    }
}

/// Entries with the hash in the upper half and the row in the lower half, sorted.
type Shard = Arc<Vec<u64>>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CounterTable {
    chunks: Arc<Vec<Arc<CounterChunk>>>,
    /// Shards by the first bits of the hash. Empty if there are no counters.
    index: Arc<Vec<Shard>>,
    names_bytes: usize,
}

impl CounterTable {
    pub(crate) fn len(&self) -> usize {
        self.chunks
            .last()
            .map_or(0, |last| (self.chunks.len() - 1) * CHUNK_ROWS + last.modes.0.len())
    }

    /// True if a counter with this name can be added.
    pub(crate) fn has_room(&self, name: &CounterName) -> bool {
        self.len() < COUNTERS_MAX as usize
            && self.names_bytes + name.as_str().len() <= NAMES_BYTES_MAX
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        let hash = hash(name);
        let shard = self.index.get(shard_of(hash))?;
        let from = shard.partition_point(|entry| *entry < index_entry(hash, 0));
        let same = shard[from..].iter().take_while(|entry| hash_of(**entry) == hash);
        same.map(|entry| row_in(*entry)).find(|row| self.name(*row) == name)
    }

    pub(crate) fn mode(&self, row: usize) -> Option<CounterMode> {
        let modes = &self.chunks.get(row / CHUNK_ROWS)?.modes.0;
        modes.get(row % CHUNK_ROWS).and_then(|&mode| mode_of(mode))
    }

    pub(crate) fn entry(&self, row: usize) -> Option<CounterEntry> {
        let mode = self.mode(row)?;
        let name = self.name(row).parse().expect("names are validated before they are added");
        Some(CounterEntry { number: number_of(row), name, mode })
    }

    /// Adds a counter. The name must be new, and `has_room` must be true.
    pub(crate) fn push(&mut self, name: &CounterName, mode: CounterMode) -> CounterNumber {
        let (row, text) = (self.len(), name.as_str());
        let chunks = Arc::make_mut(&mut self.chunks);
        if row.is_multiple_of(CHUNK_ROWS) {
            chunks.push(Arc::default());
        }
        let chunk = Arc::make_mut(&mut chunks[row / CHUNK_ROWS]);
        chunk.names.push_str(text);
        chunk.lengths.0.push(u8::try_from(text.len()).expect("names have at most 249 bytes"));
        chunk.modes.0.push(mode_byte(mode));
        let index = Arc::make_mut(&mut self.index);
        index.resize(SHARDS, Arc::default());
        let hash = hash(text);
        let shard = Arc::make_mut(&mut index[shard_of(hash)]);
        let entry = index_entry(hash, row);
        shard.insert(shard.partition_point(|other| *other < entry), entry);
        self.names_bytes += text.len();
        number_of(row)
    }

    /// The chunks, for a snapshot.
    pub(crate) fn chunks(&self) -> Vec<Arc<CounterChunk>> {
        self.chunks.to_vec()
    }

    /// Rebuilds the table from a snapshot. The error describes an inconsistency.
    pub(crate) fn restore(chunks: Vec<CounterChunk>) -> Result<CounterTable, &'static str> {
        let full = |chunk: &CounterChunk| chunk.modes.0.len() == CHUNK_ROWS;
        let filled = chunks.split_last().is_none_or(|(last, others)| {
            others.iter().all(full) && (1..=CHUNK_ROWS).contains(&last.modes.0.len())
        });
        if !filled || chunks.len() > COUNTERS_MAX as usize / CHUNK_ROWS {
            return Err("counters in chunks of another size");
        }
        // Slightly more than the average size of a shard, to avoid reallocation.
        let share = chunks.len() * CHUNK_ROWS / SHARDS * 9 / 8;
        let shards = if chunks.is_empty() { 0 } else { SHARDS };
        let mut index: Vec<Vec<u64>> = (0..shards).map(|_| Vec::with_capacity(share)).collect();
        for (number, chunk) in chunks.iter().enumerate() {
            chunk.check()?;
            for (row, name) in chunk.names().enumerate() {
                let hash = hash(name.filter(|name| is_name(name)).ok_or(NOT_A_NAME)?);
                index[shard_of(hash)].push(index_entry(hash, number * CHUNK_ROWS + row));
            }
        }
        index.iter_mut().for_each(|shard| shard.sort_unstable());
        let names_bytes = chunks.iter().map(|chunk| chunk.names.len()).sum();
        let counters = CounterTable {
            names_bytes,
            chunks: Arc::new(chunks.into_iter().map(Arc::new).collect()),
            index: Arc::new(index.into_iter().map(Arc::new).collect()),
        };
        if counters.has_duplicate_names() {
            Err("two counters with one name")
        } else {
            Ok(counters)
        }
    }

    fn name(&self, row: usize) -> &str {
        self.chunks[row / CHUNK_ROWS].name(row % CHUNK_ROWS)
    }

    /// Only names with equal hashes are compared.
    fn has_duplicate_names(&self) -> bool {
        self.index.iter().any(|shard| {
            let alike = shard.chunk_by(|a, b| hash_of(*a) == hash_of(*b));
            alike.filter(|alike| alike.len() > 1).any(|alike| {
                let mut names: Vec<&str> =
                    alike.iter().map(|entry| self.name(row_in(*entry))).collect();
                names.sort_unstable();
                names.windows(2).any(|pair| pair[0] == pair[1])
            })
        })
    }
}

fn index_entry(hash: u32, row: usize) -> u64 {
    u64::from(hash) << 32 | row as u64
}

fn hash_of(entry: u64) -> u32 {
    (entry >> 32) as u32
}

fn row_in(entry: u64) -> usize {
    entry as u32 as usize
}

fn mode_byte(mode: CounterMode) -> u8 {
    match mode {
        CounterMode::Exact => 0,
        CounterMode::Leased => 1,
    }
}

fn mode_of(byte: u8) -> Option<CounterMode> {
    match byte {
        0 => Some(CounterMode::Exact),
        1 => Some(CounterMode::Leased),
        _ => None,
    }
}

const NOT_A_NAME: &str = "an invalid counter name";

/// Checks whether `text` is a valid `CounterName` without allocating, because an Obelisk checks
/// up to millions of names at start. A test compares both checks.
fn is_name(text: &str) -> bool {
    let allowed = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=LogName::BYTES_MAX).contains(&text.len())
        && text != "."
        && text != ".."
        && text.as_bytes().iter().all(allowed)
}

fn number_of(row: usize) -> CounterNumber {
    CounterNumber(CounterNumber::FIRST_USER_COUNTER.0 + row as u64)
}

/// Returns the row of a user-created counter.
pub(crate) fn row_of(number: CounterNumber) -> Option<usize> {
    usize::try_from(number.0.checked_sub(CounterNumber::FIRST_USER_COUNTER.0)?).ok()
}

fn shard_of(hash: u32) -> usize {
    hash as usize >> (u32::BITS - SHARDS.ilog2())
}

/// A fast hash of eight bytes at a time. It is never stored, so it may change. It has no seed,
/// because equal directories must have equal indexes.
fn hash(name: &str) -> u32 {
    const MIX: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut hash = name.len() as u64;
    for part in name.as_bytes().chunks(8) {
        let mut word = [0; 8];
        word[..part.len()].copy_from_slice(part);
        hash = (hash.rotate_left(23) ^ u64::from_le_bytes(word)).wrapping_mul(MIX);
        hash ^= hash >> 29;
    }
    (hash.wrapping_mul(MIX) >> 32) as u32
}

impl Directory {
    pub(crate) fn check_create_counter(
        &self,
        name: &CounterName,
        mode: CounterMode,
    ) -> Result<(), DirectoryError> {
        self.check_is_founded()?;
        match self.counter(name) {
            Some(internal) if internal.number < CounterNumber::FIRST_USER_COUNTER => {
                Err(DirectoryError::CounterReserved(internal.name))
            }
            Some(existing) if existing.mode == mode => Ok(()),
            Some(existing) => {
                Err(DirectoryError::CounterExists { name: existing.name, mode: existing.mode })
            }
            None if !self.counters.has_room(name) => {
                Err(DirectoryError::CountersExhausted { most: COUNTERS_MAX })
            }
            None => Ok(()),
        }
    }

    pub(crate) fn create_counter(
        &mut self,
        name: &CounterName,
        mode: CounterMode,
    ) -> CounterNumber {
        match self.counter(name) {
            Some(existing) => existing.number,
            None => self.counters.push(name, mode),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn modes_are_encoded_as_in_postcard() {
        for mode in [CounterMode::Exact, CounterMode::Leased] {
            assert_eq!(postcard::to_vec(&mode).unwrap(), [mode_byte(mode)]);
            assert_eq!(mode_of(mode_byte(mode)), Some(mode));
        }
        assert_eq!(mode_of(2), None);
    }

    #[test]
    fn total_length_of_names_is_limited() {
        let name: CounterName = "four".parse().unwrap();
        let full = |names_bytes| CounterTable { names_bytes, ..CounterTable::default() };
        assert!(full(NAMES_BYTES_MAX - 4).has_room(&name));
        assert!(!full(NAMES_BYTES_MAX - 3).has_room(&name));
        let mut counters = CounterTable::default();
        counters.push(&name, CounterMode::Exact);
        let chunks = counters.chunks().iter().map(|chunk| (**chunk).clone()).collect();
        assert_eq!((counters.names_bytes, CounterTable::restore(chunks)), (4, Ok(counters)));
    }

    proptest! {
        #[test]
        fn is_name_accepts_the_same_names_as_the_parser(text in "[a-zA-Z0-9._/ é-]{0,4}", times in 1_usize..130) {
            for text in [text.clone(), text.repeat(times)] {
                prop_assert_eq!(is_name(&text), text.parse::<CounterName>().is_ok(), "{}", text);
            }
        }
    }
}
