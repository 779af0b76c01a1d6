//! Digests of the command history. They show whether two copies of the directory have applied
//! the same commands.
//!
//! ```text
//!   digest(i) = first 8 bytes of SHA-256( digest(i-1) ‖ i ‖ command i )
//!
//!      base                                   last index - 8,192      last index
//!       0 ······│·········│·········│·········├─────────┼─────────┼─────────┤
//!             256       512       768           all digests are kept
//!             every 256th digest is kept
//! ```
//!
//! If a copy is restored from an old state and then applies other commands, its digests differ.
//! Equal digests at an index mean equal commands up to that index. 64 bits suffice against
//! accidental collisions; deliberate ones are not a threat here.

use crate::codec::ByteBuf;
use crate::command::DirectoryCommand;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::VecDeque;
use std::sync::Arc;

/// Older digests are only kept at multiples of this index.
const CHECKPOINT_EVERY: u64 = 256;
/// Number of chunks with all digests: the last 8,192 indexes and the current chunk.
const CHUNKS_MAX: usize = 8_192 / CHECKPOINT_EVERY as usize + 1;
const DIGEST_BYTES: usize = 8;

/// The length and digest of a copy's command history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryVersion {
    /// Index of the last command, or 0.
    pub index: u64,
    /// Digest at `index`.
    pub digest: u64,
    /// The last checkpoint, whose digest other copies keep permanently.
    pub checkpoint_index: u64,
    /// Digest at the checkpoint.
    pub checkpoint_digest: u64,
}

/// Result of comparing a directory's history with the version of another copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryMatch {
    /// The other copy's history is part of this one.
    Same,
    /// The histories differ.
    Diverged,
    /// This directory has fewer commands than the other copy. The common part shows no
    /// difference.
    Behind,
    /// The other copy's version is older than the digests that are kept.
    Unknown,
}

/// Digests of all commands so far. Clones share everything except the current chunk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CommandHistory {
    /// The first index, normally 0. Older ones have no digests.
    base: u64,
    /// Digests at the multiples of 256 that are older than `recent`.
    checkpoints: Arc<Vec<u64>>,
    /// Digests of the last indexes. A chunk ends at a multiple of 256.
    recent: Arc<VecDeque<Arc<Vec<u64>>>>,
    last: u64,
    digest: u64,
}

impl CommandHistory {
    /// A history without digests before `base`.
    pub(crate) fn beginning_at(base: u64) -> CommandHistory {
        CommandHistory { base, last: base, ..CommandHistory::default() }
    }

    /// Index of the last command.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Adds the next command. Rejected commands are included.
    pub(crate) fn push(&mut self, command: &DirectoryCommand) {
        let mut hash = Sha256::new();
        hash.update(self.digest.to_le_bytes());
        hash.update((self.last + 1).to_le_bytes());
        hash.update(command.encode());
        let mut first = [0; DIGEST_BYTES];
        first.copy_from_slice(&hash.finalize()[..DIGEST_BYTES]);
        self.push_digest(u64::from_le_bytes(first));
    }

    pub(crate) fn version(&self) -> DirectoryVersion {
        // There are no digests before `base`.
        let checkpoint_index = self.base.max(self.last - self.last % CHECKPOINT_EVERY);
        let checkpoint_digest = self.digest_at(checkpoint_index).unwrap_or_default();
        DirectoryVersion {
            index: self.last,
            digest: self.digest,
            checkpoint_index,
            checkpoint_digest,
        }
    }

    pub(crate) fn compare_history(&self, known: &DirectoryVersion) -> HistoryMatch {
        if known.checkpoint_index > known.index {
            return HistoryMatch::Diverged;
        }
        let exact = self.digest_at(known.index).map(|ours| ours == known.digest);
        let checkpoint =
            || self.digest_at(known.checkpoint_index).map(|ours| ours == known.checkpoint_digest);
        match exact.or_else(checkpoint) {
            Some(false) => HistoryMatch::Diverged,
            _ if known.index > self.last => HistoryMatch::Behind,
            Some(true) => HistoryMatch::Same,
            None => HistoryMatch::Unknown,
        }
    }

    /// The digest at `index`, if it is kept.
    fn digest_at(&self, index: u64) -> Option<u64> {
        let kept_after = self.kept_after();
        if index == self.base {
            Some(0)
        } else if index > self.last || index < self.base {
            None
        } else if index > kept_after {
            let number = (index - 1) / CHECKPOINT_EVERY;
            let chunk = self.recent.get((number - kept_after / CHECKPOINT_EVERY) as usize)?;
            let begin = kept_after.max(number * CHECKPOINT_EVERY);
            chunk.get((index - 1 - begin) as usize).copied()
        } else if index.is_multiple_of(CHECKPOINT_EVERY) {
            let number = index / CHECKPOINT_EVERY - self.base / CHECKPOINT_EVERY - 1;
            self.checkpoints.get(number as usize).copied()
        } else {
            None
        }
    }

    /// The last index that is not in `recent`.
    fn kept_after(&self) -> u64 {
        self.last - self.recent.iter().map(|chunk| chunk.len() as u64).sum::<u64>()
    }

    fn push_digest(&mut self, digest: u64) {
        let recent = Arc::make_mut(&mut self.recent);
        if recent.is_empty() || self.last.is_multiple_of(CHECKPOINT_EVERY) {
            recent.push_back(Arc::default());
        }
        let chunk = recent.back_mut().expect("a chunk was just added");
        Arc::make_mut(chunk).push(digest);
        (self.last, self.digest) = (self.last + 1, digest);
        if recent.len() > CHUNKS_MAX {
            let oldest = recent.pop_front().expect("there are more than `CHUNKS_MAX`");
            Arc::make_mut(&mut self.checkpoints).extend(oldest.last());
        }
    }
}

/// The history in a snapshot. Digests have eight bytes, little-endian.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct EncodedHistory {
    base: u64,
    checkpoints: ByteBuf,
    recent: ByteBuf,
}

impl EncodedHistory {
    pub(crate) fn of(history: &CommandHistory) -> EncodedHistory {
        EncodedHistory {
            base: history.base,
            checkpoints: bytes_of(history.checkpoints.iter()),
            recent: bytes_of(history.recent.iter().flat_map(|chunk| chunk.iter())),
        }
    }

    /// Rebuilds the history that ends at `last`. The error describes an inconsistency.
    pub(crate) fn restore(&self, last: u64) -> Result<CommandHistory, &'static str> {
        let EncodedHistory { base, checkpoints, recent } = self;
        let whole =
            [checkpoints, recent].iter().all(|part| part.0.len().is_multiple_of(DIGEST_BYTES));
        let kept = (recent.0.len() / DIGEST_BYTES) as u64;
        let kept_after = last.checked_sub(kept).filter(|after| after >= base);
        let (true, Some(kept_after)) = (whole, kept_after) else {
            return Err("the number of digests does not match the number of commands");
        };
        let chunks = last.div_ceil(CHECKPOINT_EVERY) - kept_after / CHECKPOINT_EVERY;
        let all = CHUNKS_MAX as u64;
        let fits = match kept_after == *base {
            true => kept == 0 || chunks <= all,
            false => kept_after.is_multiple_of(CHECKPOINT_EVERY) && chunks == all,
        };
        let dropped = kept_after / CHECKPOINT_EVERY - base / CHECKPOINT_EVERY;
        if !fits || (checkpoints.0.len() / DIGEST_BYTES) as u64 != dropped {
            return Err("the digests do not match the indexes that are kept");
        }
        let checkpoints = Arc::new(digests(checkpoints).collect());
        let mut history =
            CommandHistory { checkpoints, last: kept_after, ..CommandHistory::beginning_at(*base) };
        digests(recent).for_each(|digest| history.push_digest(digest));
        Ok(history)
    }
}

fn bytes_of<'a>(digests: impl Iterator<Item = &'a u64>) -> ByteBuf {
    ByteBuf(digests.flat_map(|digest| digest.to_le_bytes()).collect())
}

fn digests(bytes: &ByteBuf) -> impl Iterator<Item = u64> {
    bytes.0.as_chunks::<DIGEST_BYTES>().0.iter().map(|digest| u64::from_le_bytes(*digest))
}
