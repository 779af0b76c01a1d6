//! Inspection of an arena.

use super::EntryCopy;
use crate::arena::{ArenaLayout, COUNTERS_PER_GROUP, HeaderError, HeaderState, slot_at};
use crate::copies::{CopyBlock, read_pair};
use crate::entry::{DecodedEntry, ENTRY_BYTES};
use crate::error::CounterError;
use pyralog_env::DiskFile;
use pyralog_model::{CounterNumber, StoreId};
use std::collections::VecDeque;
use std::path::Path;

/// The content of a valid header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArenaHeader {
    /// The store that the arena belongs to.
    pub store: StoreId,
    /// Length of the file in bytes.
    pub file_bytes: u64,
    /// Number of slots.
    pub counters_max: u64,
    /// Sequence number. The copy with the larger one is valid.
    pub seq: u64,
    /// Number of starts.
    pub incarnation: u64,
    /// Slot values of this and earlier incarnations are not trusted.
    pub last_unclean: u64,
    /// The last stop was clean.
    pub closed: bool,
}

/// One copy of the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeaderCopy {
    /// A valid header.
    Valid(ArenaHeader),
    /// Corrupt, or not a header.
    Corrupt,
    /// Written by a newer program, with this version.
    Newer(u16),
}

/// A counter of an arena.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArenaCounter {
    /// Its number.
    pub number: CounterNumber,
    /// Position of the first copy of its entry in the file. The second copy is 4,096 bytes
    /// later.
    pub position: u64,
    /// Both copies of the entry.
    pub copies: [EntryCopy; 2],
    /// The largest sequence number in each copy of its block. Blocks are written as a whole.
    pub block_seqs: [u64; 2],
    /// No larger value was ever issued. `None` if both copies are corrupt.
    pub bound: Option<u64>,
    /// The incarnation that raised the bound.
    pub incarnation: u64,
    /// The slot's value in the file.
    pub slot: u64,
    /// The value after which the next start continues, or `None` if it would reject the
    /// counter.
    pub resumes_after: Option<u64>,
}

/// Iterates over the counters of an arena, by number.
pub struct ArenaWalk<'a> {
    file: &'a dyn DiskFile,
    path: &'a Path,
    copies: [HeaderCopy; 2],
    header: Option<ArenaHeader>,
    layout: ArenaLayout,
    position: u64,
    waiting: VecDeque<ArenaCounter>,
}

impl<'a> ArenaWalk<'a> {
    /// Reads both copies of the header. If neither is valid, there are no counters.
    ///
    /// # Errors
    /// Disk errors.
    pub fn new(file: &'a dyn DiskFile, path: &'a Path) -> Result<ArenaWalk<'a>, CounterError> {
        let pair = read_pair(file, 0).map_err(CounterError::io(path, "read"))?;
        let copies = pair.each_ref().map(header_copy);
        let whole = copies.iter().filter_map(|copy| match copy {
            HeaderCopy::Valid(header) => Some(*header),
            _ => None,
        });
        let header = whole.max_by_key(|header| header.seq);
        let layout = ArenaLayout { file_bytes: header.map_or(0, |header| header.file_bytes) };
        let (position, waiting) = (layout.durable_at(), VecDeque::new());
        Ok(ArenaWalk { file, path, copies, header, layout, position, waiting })
    }

    /// Both copies of the header.
    pub fn copies(&self) -> [HeaderCopy; 2] {
        self.copies
    }

    /// The valid copy with the larger sequence number.
    pub fn header(&self) -> Option<ArenaHeader> {
        self.header
    }

    /// Returns the next counter, or `None` at the end.
    ///
    /// # Errors
    /// Disk errors.
    pub fn step(&mut self) -> Result<Option<ArenaCounter>, CounterError> {
        let Some(header) = self.header else { return Ok(None) };
        loop {
            if let Some(counter) = self.waiting.pop_front() {
                return Ok(Some(counter));
            }
            let fail = CounterError::io(self.path, "read");
            let Some(data) = self.file.next_data(self.position).map_err(fail)? else {
                return Ok(None);
            };
            let group = (data - self.layout.durable_at()) / self.layout.pair_bytes();
            if group * COUNTERS_PER_GROUP >= self.layout.counters_max() {
                return Ok(None);
            }
            self.position = self.layout.pair_at(group + 1);
            self.read_group(&header, group)?;
        }
    }

    fn read_group(&mut self, header: &ArenaHeader, group: u64) -> Result<(), CounterError> {
        let begin = self.layout.pair_at(group);
        let pair = read_pair(self.file, begin).map_err(CounterError::io(self.path, "read"))?;
        let decoded = pair.each_ref().map(|block| entries(block, header.store, group));
        let block_seqs = decoded.each_ref().map(|entries| {
            entries.iter().filter_map(|entry| entry.seq()).max().unwrap_or_default()
        });
        for index in 0..COUNTERS_PER_GROUP as usize {
            let [first, second] = decoded.each_ref().map(|entries| entries[index]);
            let later = first.newer(second);
            let exists = match later {
                DecodedEntry::Empty => false,
                DecodedEntry::Corrupt => true,
                DecodedEntry::Valid(entry) => entry.created,
            };
            if !exists {
                continue;
            }
            let number = CounterNumber(group * COUNTERS_PER_GROUP + index as u64);
            let slot = self.slot(number)?;
            let (bound, incarnation) = match later {
                DecodedEntry::Valid(entry) => (Some(entry.bound), entry.incarnation),
                _ => (None, 0),
            };
            // The next start will use this value as `last_unclean`.
            let last_unclean = if header.closed { header.last_unclean } else { header.incarnation };
            let resumes_after = bound.map(|bound| {
                let trusted = incarnation > last_unclean && slot <= bound;
                if trusted { slot } else { bound }
            });
            self.waiting.push_back(ArenaCounter {
                number,
                position: begin + (index * ENTRY_BYTES) as u64,
                copies: [first, second].map(EntryCopy::of),
                block_seqs,
                bound,
                incarnation,
                slot,
                resumes_after,
            });
        }
        Ok(())
    }

    fn slot(&self, number: CounterNumber) -> Result<u64, CounterError> {
        let mut bytes = [0; 8];
        let read = self.file.read_at(&mut bytes, slot_at(number));
        read.map_err(CounterError::io(self.path, "read"))?;
        Ok(u64::from_le_bytes(bytes))
    }
}

fn entries(block: &CopyBlock, store: StoreId, group: u64) -> Vec<DecodedEntry> {
    let entries = block.as_chunks::<ENTRY_BYTES>().0.iter().enumerate();
    let decode = |(at, bytes): (usize, &[u8; ENTRY_BYTES])| {
        DecodedEntry::decode(bytes, store, group * COUNTERS_PER_GROUP + at as u64)
    };
    entries.map(decode).collect()
}

/// Decodes a copy with the store id that it contains.
fn header_copy(block: &CopyBlock) -> HeaderCopy {
    let store = StoreId(u128::from_le_bytes(block[16..32].try_into().expect("16 bytes")));
    match HeaderState::decode(block, store) {
        Ok(header) => HeaderCopy::Valid(ArenaHeader {
            store,
            file_bytes: header.layout.file_bytes,
            counters_max: header.layout.counters_max(),
            seq: header.seq,
            incarnation: header.incarnation,
            last_unclean: header.last_unclean,
            closed: header.closed,
        }),
        Err(HeaderError::Newer(version)) => HeaderCopy::Newer(version),
        Err(HeaderError::Corrupt | HeaderError::OtherStore) => HeaderCopy::Corrupt,
    }
}
