//! Finds the dead letters that a replay leaves out, because it has a later one for the same record. A feed
//! skips a record again after a reset or a crash.
//!
//! The result depends only on the letters that are still to be replayed, so it need not be stored.

use super::{FeedReader, FeedRecord, READ_BYTES};
use pyralog_model::{ApiError, Offset, PartitionId};
use pyralog_shen::Records;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use twox_hash::XxHash3_128;

/// Limits the memory of a search to about 3 MB. Further letters get the next search.
const WINDOW_LETTERS_MAX: usize = 65_536;
/// A long search takes several turns, so that none of them times out.
const READS_PER_TURN: usize = 8;

/// The first part of a replay, in which all duplicates are known.
#[derive(Debug, Clone, Default)]
pub(super) struct ReplayWindow {
    pub(super) offsets: Range<u64>,
    pub(super) duplicates: Arc<BTreeSet<u64>>,
}

/// Compares the letters of a window with all later ones of the replay.
pub(super) struct DuplicateSearch {
    letters: PartitionId,
    unread: Range<u64>,
    window: ReplayWindow,
    /// The positions of the window's other letters, by their digests.
    unique: BTreeMap<u128, u64>,
}

impl DuplicateSearch {
    pub(super) fn new(letters: PartitionId, replay: &Range<u64>) -> DuplicateSearch {
        let window = ReplayWindow { offsets: replay.clone(), duplicates: Arc::default() };
        DuplicateSearch { letters, unread: replay.clone(), window, unique: BTreeMap::new() }
    }

    /// True if its window has the next letter of this replay.
    pub(super) fn covers(&self, letters: PartitionId, replay: &Range<u64>) -> bool {
        (self.letters, self.unread.end) == (letters, replay.end)
            && self.window.offsets.contains(&replay.start)
    }

    /// Reads on. The window is empty until the search has ended.
    pub(super) async fn advance(
        &mut self,
        records: &Records,
        source_prefix: &str,
    ) -> Result<ReplayWindow, ApiError> {
        for _ in 0..READS_PER_TURN {
            if self.unread.is_empty() {
                return Ok(self.window.clone());
            }
            let Range { start, end } = self.unread;
            let read = records.reader_of_remaining(self.letters, Offset(start), READ_BYTES).await?;
            let mut reader =
                FeedReader::new(read.until(Offset(end)), Some(source_prefix.to_owned()));
            while let Ok(Some(letter)) = reader.next_record() {
                self.add(letter.position, digest(&letter));
            }
            // The replay stops at the same unreadable batch, and reports it.
            self.unread.start = if reader.position() > start { reader.position() } else { end };
        }
        Ok(ReplayWindow::default())
    }

    fn add(&mut self, position: u64, digest: u128) {
        let ReplayWindow { offsets, duplicates } = &mut self.window;
        Arc::make_mut(duplicates).extend(self.unique.remove(&digest));
        if self.unique.len() + duplicates.len() < WINDOW_LETTERS_MAX {
            self.unique.insert(digest, position);
        } else {
            offsets.end = offsets.end.min(position);
        }
    }
}

/// The offset is not enough: a log that has lost records, or was created again, gives it to another record.
fn digest(FeedRecord { offset, record, .. }: &FeedRecord) -> u128 {
    let headers = Vec::from_iter(record.headers.iter().map(|it| (&it.key, it.value.as_deref())));
    let parts = (offset, record.timestamp, record.key.as_deref(), record.value.as_deref(), headers);
    XxHash3_128::oneshot(&postcard::to_vec(&parts).expect("bytes can be encoded"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_letter_of_a_record_remains_across_windows() {
        let (letters, records) = (PartitionId::new(1, 0), WINDOW_LETTERS_MAX as u64 + 10);
        let (mut replay, mut replayed) = (0..records + 20, Vec::new());
        while !replay.is_empty() {
            let mut search = DuplicateSearch::new(letters, &replay);
            replay.clone().for_each(|at| search.add(at, u128::from(at % records)));
            let ReplayWindow { offsets, duplicates } = search.window.clone();
            assert!(offsets.end - offsets.start <= WINDOW_LETTERS_MAX as u64);
            replay.start = offsets.end;
            assert!(!search.covers(letters, &replay));
            replayed.extend(offsets.filter(|at| !duplicates.contains(at)));
        }
        assert!(replayed.into_iter().eq(20..records + 20));
    }
}
