//! The frame around each batch. It is the same in the WAL and in segments.
//!
//! ```text
//! byte 0      4      8  9  10    12       16    24    32     36     40
//!      ├──────┼──────┼──┼──┼─────┼────────┼─────┼─────┼──────┼──────┼─ …
//!      │magic │ CRC  │ 1│ k│  0  │ batch  │ LSN │ log │ par- │epoch │
//!      │"PFRM"│ 32-C │  │  │     │ bytes  │     │     │tition│      │
//!      └──────┴──────┴──┴──┴─────┴────────┴─────┴─────┴──────┴──────┴─ …
//!
//! … 40           48       52        56       64       72        80
//!   ├────────────┼────────┼─────────┼────────┼────────┼─────────┼────────────
//!   │ base offset│ offset │ base    │producer│ scarab │ synced  │ batch …
//!   │            │ count  │ sequence│ id     │ base   │ before  │
//!   └────────────┴────────┴─────────┴────────┴────────┴─────────┴────────────
//! ```
//!
//! Integers are little-endian. The CRC-32C covers the store id, bytes 8..80 and the first 21 bytes
//! of the batch. The CRC of the batch covers the rest, so the two CRCs cover every byte once. The
//! store id makes sure that frames of another store are refused. A producer does not know it and
//! cannot forge a frame inside a record.
//!
//! Kind 1 is an append. Kind 2 is a truncation: it has no batch, its base offset is the new end, and
//! its epoch is that of the last record that remains. Later records may have lower epochs than the
//! removed ones. *Synced before* is set in frames that were written directly to a segment. It is the number
//! of bytes of the segment that were synced at that time. Recovery uses it to distinguish a torn
//! tail from damage before it.
//!
//! Version history: 1, the first.

use crate::keyed_crc::keyed_crc;
use crate::little_endian::{array_at, u32_at, u64_at};
use crate::transactions::ProducerFrame;
use bytes::Bytes;
use pyralog_model::{
    BATCH_HEADER_BYTES, BatchHeader, BatchPrefix, LeaderEpoch, Lsn, Offset, PartitionId, StoreId,
    batch_crc, batch_max_timestamp, may_have_keys, prefix_with_offset,
};

/// Length of the frame header.
pub(crate) const FRAME_HEADER_BYTES: usize = 80;

pub(crate) const FRAME_MAGIC: [u8; 4] = *b"PFRM";
const VERSION: u8 = 1;
const PREFIX_BYTES: usize = size_of::<BatchPrefix>();

/// The largest batch in a frame. Limits what a reader allocates.
pub(crate) const BATCH_BYTES_MAX: usize = 64 << 20;

/// The kind of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    /// Appends a batch.
    Append = 1,
    /// Truncates the partition to `base_offset`.
    Truncate = 2,
}

/// The header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHeader {
    /// The kind of the frame.
    pub kind: FrameKind,
    /// Length of the batch that follows. 0 for a truncation.
    pub batch_bytes: u32,
    /// Log sequence number. Increases with each frame.
    pub lsn: Lsn,
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch of the batch. For a truncation, the epoch of the last record that remains.
    pub epoch: LeaderEpoch,
    /// Offset of the first record, or the new end after a truncation.
    pub base_offset: Offset,
    /// Number of offsets of the batch. This is the number of its records when its producer sent it.
    /// Compaction does not change it. 0 for a truncation.
    pub offset_count: u32,
    /// Producer's sequence of the first record. -1 without a session.
    pub base_sequence: i32,
    /// Kafka's producer id, which names the session. -1 without a session.
    pub producer_id: i64,
    /// Scarab id of the first record. 0 without one.
    pub scarab_base: u64,
    /// Bytes of the segment that were synced when the frame was written to it.
    pub synced_before: u64,
}

impl FrameHeader {
    /// The offset after the last record.
    pub fn next_offset(&self) -> Offset {
        self.base_offset.plus(u64::from(self.offset_count))
    }

    /// Length of the whole frame in bytes.
    pub fn frame_bytes(&self) -> usize {
        FRAME_HEADER_BYTES + self.batch_bytes as usize
    }

    /// Encodes the header. `prefix` has the first 21 bytes of the batch and is empty for a
    /// truncation.
    pub(crate) fn encode(&self, store: StoreId, prefix: &[u8]) -> [u8; FRAME_HEADER_BYTES] {
        let mut bytes = [0; FRAME_HEADER_BYTES];
        bytes[0..4].copy_from_slice(&FRAME_MAGIC);
        bytes[8] = VERSION;
        bytes[9] = self.kind as u8;
        bytes[12..16].copy_from_slice(&self.batch_bytes.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.lsn.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.partition.log.0.to_le_bytes());
        bytes[32..36].copy_from_slice(&self.partition.partition.0.to_le_bytes());
        bytes[36..40].copy_from_slice(&self.epoch.0.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.base_offset.0.to_le_bytes());
        bytes[48..52].copy_from_slice(&self.offset_count.to_le_bytes());
        bytes[52..56].copy_from_slice(&self.base_sequence.to_le_bytes());
        bytes[56..64].copy_from_slice(&self.producer_id.to_le_bytes());
        bytes[64..72].copy_from_slice(&self.scarab_base.to_le_bytes());
        bytes[72..80].copy_from_slice(&self.synced_before.to_le_bytes());
        let crc = frame_crc(store, &bytes, prefix);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the header at the start of `bytes`. Returns `None` if the bytes are damaged or
    /// belong to another store. `bytes` must include the first 21 bytes of the batch.
    /// [`FrameHeader::batch_is_intact`] checks the rest.
    pub(crate) fn decode(store: StoreId, bytes: &[u8]) -> Option<FrameHeader> {
        if bytes.len() < FRAME_HEADER_BYTES || bytes[0..4] != FRAME_MAGIC || bytes[8] != VERSION {
            return None;
        }
        let kind = match bytes[9] {
            1 => FrameKind::Append,
            2 => FrameKind::Truncate,
            _ => return None,
        };
        let header = FrameHeader {
            kind,
            batch_bytes: u32_at(bytes, 12),
            lsn: Lsn(u64_at(bytes, 16)),
            partition: PartitionId::new(u64_at(bytes, 24), u32_at(bytes, 32)),
            epoch: LeaderEpoch(u32_at(bytes, 36)),
            base_offset: Offset(u64_at(bytes, 40)),
            offset_count: u32_at(bytes, 48),
            base_sequence: i32::from_le_bytes(array_at(bytes, 52)),
            producer_id: i64::from_le_bytes(array_at(bytes, 56)),
            scarab_base: u64_at(bytes, 64),
            synced_before: u64_at(bytes, 72),
        };
        let prefix_bytes = match kind {
            FrameKind::Append => PREFIX_BYTES,
            FrameKind::Truncate => 0,
        };
        let prefix = bytes.get(FRAME_HEADER_BYTES..FRAME_HEADER_BYTES + prefix_bytes)?;
        let crc = u32_at(bytes, 4);
        (frame_crc(store, bytes, prefix) == crc && header.is_plausible()).then_some(header)
    }

    /// True if `batch` belongs to this header and is intact.
    pub(crate) fn batch_is_intact(&self, batch: &[u8]) -> bool {
        self.verified_batch_header(batch).is_some()
    }

    /// The header of `batch`, if the batch belongs to this frame and is intact.
    pub(crate) fn verified_batch_header(&self, batch: &[u8]) -> Option<BatchHeader> {
        let header = BatchHeader::parse(batch).ok()?;
        let matches = header.batch_bytes == batch.len()
            && self.matches_offsets(&header)
            && batch_crc(batch) == header.crc;
        matches.then_some(header)
    }

    /// True if the frame and the batch have the same offsets. Readers continue after the offsets of
    /// the batch, and the next frame continues after the offsets of the frame.
    pub(crate) fn matches_offsets(&self, batch: &BatchHeader) -> bool {
        u64::try_from(batch.base_offset) == Ok(self.base_offset.0)
            && batch.offset_count() == u64::from(self.offset_count)
    }

    fn is_plausible(&self) -> bool {
        let offsets_fit = self.base_offset.0 <= i64::MAX as u64 - u64::from(self.offset_count);
        // The next frame needs a higher LSN.
        if self.lsn.0 == u64::MAX {
            return false;
        }
        match self.kind {
            FrameKind::Append => {
                let bytes = self.batch_bytes as usize;
                (BATCH_HEADER_BYTES..=BATCH_BYTES_MAX).contains(&bytes)
                    && self.offset_count > 0
                    && offsets_fit
            }
            FrameKind::Truncate => self.batch_bytes == 0 && self.offset_count == 0 && offsets_fit,
        }
    }
}

/// A frame in memory. The first 21 bytes of the batch are stored separately, because the broker
/// sets them. The first 21 bytes of `batch` are ignored.
#[derive(Debug, Clone)]
pub(crate) struct Frame {
    /// The header.
    pub(crate) header: FrameHeader,
    /// The newest timestamp of the batch in milliseconds.
    pub(crate) max_timestamp: i64,
    /// See [`may_have_keys`].
    pub(crate) may_have_keys: bool,
    prefix: BatchPrefix,
    batch: Bytes,
    /// The batch has memory of its own.
    is_detached: bool,
}

impl Frame {
    /// A frame that appends `batch` at `base`. `scarab_base` is the id of its first record, or 0.
    pub(crate) fn append(
        partition: PartitionId,
        lsn: Lsn,
        epoch: LeaderEpoch,
        base: Offset,
        scarab_base: u64,
        batch_header: &BatchHeader,
        batch: Bytes,
    ) -> Frame {
        assert_eq!(batch_header.batch_bytes, batch.len(), "one batch a frame");
        let header = FrameHeader {
            kind: FrameKind::Append,
            batch_bytes: u32::try_from(batch.len()).expect("batches are far smaller than 4 GiB"),
            lsn,
            partition,
            epoch,
            base_offset: base,
            offset_count: u32::try_from(batch_header.offset_count())
                .expect("the last offset delta is a positive i32"),
            base_sequence: batch_header.base_sequence,
            producer_id: batch_header.producer_id,
            scarab_base,
            synced_before: 0,
        };
        let prefix = prefix_with_offset(&batch, base, epoch);
        let max_timestamp = batch_header.max_timestamp;
        let may_have_keys = may_have_keys(batch_header, &batch);
        Frame { header, max_timestamp, may_have_keys, prefix, batch, is_detached: false }
    }

    /// A frame that truncates the partition to `end`. `epoch` is that of the record before `end`.
    pub(crate) fn truncate(
        partition: PartitionId,
        lsn: Lsn,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Frame {
        let header = FrameHeader {
            kind: FrameKind::Truncate,
            batch_bytes: 0,
            lsn,
            partition,
            epoch,
            base_offset: end,
            offset_count: 0,
            base_sequence: -1,
            producer_id: -1,
            scarab_base: 0,
            synced_before: 0,
        };
        Frame {
            header,
            max_timestamp: i64::MIN,
            may_have_keys: false,
            prefix: [0; PREFIX_BYTES],
            batch: Bytes::new(),
            is_detached: false,
        }
    }

    /// A frame that was read from the WAL. Its batch already has the right first 21 bytes.
    pub(crate) fn recovered(header: FrameHeader, batch: Bytes) -> Frame {
        let mut prefix = [0; PREFIX_BYTES];
        let mut max_timestamp = i64::MIN;
        if header.kind == FrameKind::Append {
            prefix.copy_from_slice(&batch[..PREFIX_BYTES]);
            max_timestamp = stored_max_timestamp(&batch);
        }
        Frame { header, max_timestamp, may_have_keys: true, prefix, batch, is_detached: false }
    }

    /// What the frame means for its producer. `None` without a producer id.
    pub(crate) fn producer_frame(&self) -> Option<ProducerFrame> {
        ProducerFrame::of(&self.header, &self.batch)
    }

    /// True if the batch has fewer records than offsets, because compaction has removed some.
    pub(crate) fn lacks_records(&self) -> bool {
        // The record count is the last field of the batch's header.
        let count = self.batch.get(BATCH_HEADER_BYTES - 4..).and_then(|rest| rest.first_chunk());
        count.is_some_and(|count| u32::from_be_bytes(*count) < self.header.offset_count)
    }

    /// Appends the encoded frame to `buffer`.
    pub(crate) fn encode_into(&self, store: StoreId, buffer: &mut Vec<u8>) {
        match self.header.kind {
            FrameKind::Append => {
                buffer.extend_from_slice(&self.header.encode(store, &self.prefix));
                buffer.extend_from_slice(&self.prefix);
                buffer.extend_from_slice(&self.batch[PREFIX_BYTES..]);
            }
            FrameKind::Truncate => {
                buffer.extend_from_slice(&self.header.encode(store, &[]));
            }
        }
    }

    /// Copies the batch into memory of its own. A received batch shares the memory of its whole
    /// request. Without the copy, a small batch in the tail would keep all of that allocated.
    pub(crate) fn detach(&mut self) {
        if std::mem::replace(&mut self.is_detached, true) {
            return;
        }
        let mut batch = Vec::with_capacity(self.batch.len());
        batch.extend_from_slice(&self.prefix);
        batch.extend_from_slice(&self.batch[PREFIX_BYTES..]);
        self.batch = Bytes::from(batch);
    }

    /// A frame for `stored_batch`. A batch from another replica has the right first bytes, and is not copied.
    pub(crate) fn readable(&mut self) -> Frame {
        if self.batch[..PREFIX_BYTES] != self.prefix {
            self.detach();
        }
        self.clone()
    }

    /// The batch as it is stored. The frame must be detached, or come from `readable`.
    pub(crate) fn stored_batch(&self) -> Bytes {
        assert_eq!(self.batch[..PREFIX_BYTES], self.prefix, "frames in the tail are detached");
        self.batch.clone()
    }
}

/// The encoded length of some frames.
pub(crate) fn frames_bytes(frames: &[Frame]) -> usize {
    frames.iter().map(|frame| frame.header.frame_bytes()).sum()
}

/// Positions in `bytes` where a frame may begin.
pub(crate) fn magic_positions(bytes: &[u8]) -> impl Iterator<Item = usize> + '_ {
    let candidates = bytes.windows(FRAME_MAGIC.len()).enumerate();
    candidates.filter(|(_, window)| *window == FRAME_MAGIC).map(|(position, _)| position)
}

/// The newest timestamp of a stored batch. -1 if its header cannot be read.
pub(crate) fn stored_max_timestamp(batch: &Bytes) -> i64 {
    BatchHeader::parse(batch).map_or(-1, |header| batch_max_timestamp(&header, batch))
}

/// The producer epoch in the header of a batch.
pub(crate) fn batch_producer_epoch(batch: &[u8]) -> i16 {
    i16::from_be_bytes(array_at(batch, 51))
}

fn frame_crc(store: StoreId, header: &[u8], prefix: &[u8]) -> u32 {
    keyed_crc(store, &[&header[8..FRAME_HEADER_BYTES], prefix])
}
