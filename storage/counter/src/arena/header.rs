//! The header of the arena: lengths, number of starts, and whether the last stop was clean.
//!
//! Two alternating copies of 4,096 bytes, at 0 and at 4,096:
//!
//! | byte | width | field |
//! |---|---|---|
//! | 0 | 8 | `PYRAARE1` |
//! | 8 | 2 | version, 1 |
//! | 10 | 2 | zero |
//! | 12 | 4 | CRC, keyed, of bytes 16..96 |
//! | 16 | 16 | store id |
//! | 32 | 8 | length of the file |
//! | 40 | 8 | where slots begin |
//! | 48 | 8 | where durable blocks begin |
//! | 56 | 8 | number of slots |
//! | 64 | 8 | sequence number; the copy with the larger one is valid |
//! | 72 | 8 | incarnation: number of starts |
//! | 80 | 8 | the last earlier incarnation that was not stopped cleanly |
//! | 88 | 8 | clean mark: 1 if this incarnation was stopped cleanly |
//!
//! The rest is zeros.

use super::layout::{ArenaLayout, SLOTS_AT};
use crate::copies::{BLOCK_BYTES, CopyBlock, empty_block, keyed_crc};
use pyralog_model::StoreId;

const MAGIC: &[u8; 8] = b"PYRAARE1";
/// The version that is written, and the newest one that can be read.
pub(super) const VERSION: u16 = 1;
const CHECKED: std::ops::Range<usize> = 16..96;

/// The decoded header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeaderState {
    pub(crate) layout: ArenaLayout,
    pub(crate) seq: u64,
    pub(crate) incarnation: u64,
    /// Slot values of this and earlier incarnations are not trusted.
    pub(crate) last_unclean: u64,
    pub(crate) closed: bool,
}

/// Why a copy of the header is invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HeaderError {
    /// Not a header, or an incomplete one.
    Corrupt,
    /// Written by a newer program.
    Newer(u16),
    /// Belongs to another store.
    OtherStore,
}

impl HeaderState {
    pub(super) fn encode(&self, store: StoreId) -> CopyBlock {
        let mut block = empty_block();
        block[0..8].copy_from_slice(MAGIC);
        block[8..10].copy_from_slice(&VERSION.to_le_bytes());
        block[16..32].copy_from_slice(&store.0.to_le_bytes());
        let words = [
            self.layout.file_bytes,
            SLOTS_AT,
            self.layout.durable_at(),
            self.layout.counters_max(),
            self.seq,
            self.incarnation,
            self.last_unclean,
            u64::from(self.closed),
        ];
        for (bytes, word) in block[32..].as_chunks_mut::<8>().0.iter_mut().zip(words) {
            bytes.copy_from_slice(&word.to_le_bytes());
        }
        let crc = keyed_crc(store, 0, &block[CHECKED]);
        block[12..16].copy_from_slice(&crc.to_le_bytes());
        block
    }

    pub(crate) fn decode(
        block: &[u8; BLOCK_BYTES],
        store: StoreId,
    ) -> Result<HeaderState, HeaderError> {
        let word = |at: usize| u64::from_le_bytes(block[at..at + 8].try_into().expect("8 bytes"));
        let version = u16::from_le_bytes([block[8], block[9]]);
        let found = StoreId(u128::from_le_bytes(block[16..32].try_into().expect("16 bytes")));
        if block[0..8] != *MAGIC || version == 0 {
            return Err(HeaderError::Corrupt);
        }
        if version > VERSION {
            return Err(HeaderError::Newer(version));
        }
        if block[12..16] != keyed_crc(found, 0, &block[CHECKED]).to_le_bytes() {
            return Err(HeaderError::Corrupt);
        }
        if found != store {
            return Err(HeaderError::OtherStore);
        }
        let layout = ArenaLayout { file_bytes: word(32) };
        let lengths = [SLOTS_AT, layout.durable_at(), layout.counters_max()];
        if lengths != [word(40), word(48), word(56)] || layout.counters_max() == 0 {
            return Err(HeaderError::Corrupt);
        }
        let header = HeaderState {
            layout,
            seq: word(64),
            incarnation: word(72),
            last_unclean: word(80),
            closed: word(88) == 1,
        };
        Ok(header)
    }

    /// Returns the header for the next start, without the clean mark.
    pub(super) fn next_incarnation(&self) -> HeaderState {
        HeaderState {
            seq: self.seq + 1,
            incarnation: self.incarnation + 1,
            last_unclean: if self.closed { self.last_unclean } else { self.incarnation },
            closed: false,
            ..*self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: StoreId = StoreId(77);

    fn header() -> HeaderState {
        let layout = ArenaLayout { file_bytes: 1 << 30 };
        HeaderState { layout, seq: 4, incarnation: 3, last_unclean: 1, closed: true }
    }

    #[test]
    fn a_header_can_be_decoded_and_detects_every_changed_bit() {
        let block = header().encode(STORE);
        assert_eq!(HeaderState::decode(&block, STORE), Ok(header()));
        assert_eq!(HeaderState::decode(&block, StoreId(78)), Err(HeaderError::OtherStore));
        for bit in (0..96 * 8).filter(|bit| !(80..96).contains(bit)) {
            let mut block = block.clone();
            block[bit / 8] ^= 1 << (bit % 8);
            assert!(HeaderState::decode(&block, STORE).is_err(), "bit {bit}");
        }
        let mut newer = block;
        newer[8] = 2;
        assert_eq!(HeaderState::decode(&newer, STORE), Err(HeaderError::Newer(2)));
    }

    #[test]
    fn only_an_unclean_stop_makes_values_untrusted() {
        let after_clean = header().next_incarnation();
        assert_eq!((after_clean.incarnation, after_clean.last_unclean), (4, 1));
        let after_unclean = after_clean.next_incarnation();
        assert_eq!((after_unclean.incarnation, after_unclean.last_unclean), (5, 4));
        assert!(!after_unclean.closed);
    }
}
