//! Batches on their way from one copy of a partition to the next.
//!
//! A log has no gaps in its offsets, and neither has the log of a follower. Offsets whose records
//! were removed travel as *empty batches*: Kafka batches that cover offsets and have no records.
//!
//! ```text
//!  head       ├─ removed ─┼── 40..60 ──┼─ compacted away ─┼── 75..80 ──┤
//!  follower   ├─ empty ───┼── 40..60 ──┼─ empty 60..75 ───┼── 75..80 ──┤
//! ```
//!
//! Compaction keeps the last batch of each epoch. So the removed records before a batch had the
//! epoch of that batch, and an empty batch gets it too. The epochs of records before the first
//! segment are not known. An empty batch for them has Kafka's epoch -1, and the follower gives it
//! the epoch of the record before it.

use crate::frame::{BATCH_BYTES_MAX, stored_max_timestamp};
use crate::{LogError, SessionBatch};
use bytes::Bytes;
use pyralog_model::{
    BATCH_HEADER_BYTES, BatchHeader, LeaderEpoch, Offset, TransactionMarker, batch_crc,
};
use std::ops::Range;

/// Kafka's number for an unknown leader epoch.
const UNKNOWN_EPOCH: i32 = -1;

/// The largest number of offsets that an empty batch covers.
pub(crate) const EMPTY_BATCH_OFFSETS_MAX: u64 = i32::MAX as u64;

/// A complete batch with its offsets, its epoch and its Scarab ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaBatch {
    header: BatchHeader,
    bytes: Bytes,
    scarab_base: u64,
}

impl ReplicaBatch {
    /// Checks a batch that another node has sent. `bytes` and `scarab_base` are those of the sent
    /// `ReplicaBatch`.
    ///
    /// # Errors
    /// `InvalidBatch` if the batch is damaged or cannot be stored.
    pub fn receive(bytes: Bytes, scarab_base: u64) -> Result<ReplicaBatch, LogError> {
        let header = BatchHeader::verify(&bytes).map_err(|error| invalid(error.to_string()))?;
        if bytes.len() > BATCH_BYTES_MAX {
            return Err(invalid(format!("it has {} bytes", bytes.len())));
        }
        ReplicaBatch::new(header, bytes, scarab_base)
    }

    /// Gives a batch of a `BatchBuilder` its place in a log.
    ///
    /// # Errors
    /// As `receive`.
    pub fn placed(
        batch: &[u8],
        base: Offset,
        epoch: LeaderEpoch,
    ) -> Result<ReplicaBatch, LogError> {
        let mut bytes = batch.to_vec();
        bytes[0..8].copy_from_slice(&base.0.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.0.to_be_bytes());
        ReplicaBatch::receive(bytes.into(), 0)
    }

    /// A marker whose segment was removed.
    pub(crate) fn marker(
        marker: &TransactionMarker,
        offset: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> Result<ReplicaBatch, LogError> {
        let epoch = epoch.unwrap_or(LeaderEpoch(UNKNOWN_EPOCH.cast_unsigned()));
        ReplicaBatch::placed(&marker.encode().1, offset, epoch)
    }

    /// A batch that was read from this log.
    pub(crate) fn stored(bytes: Bytes, scarab_base: u64) -> Result<ReplicaBatch, LogError> {
        let header = BatchHeader::parse(&bytes).map_err(|error| invalid(error.to_string()))?;
        ReplicaBatch::new(header, bytes, scarab_base)
    }

    fn new(
        mut header: BatchHeader,
        bytes: Bytes,
        scarab_base: u64,
    ) -> Result<ReplicaBatch, LogError> {
        let next = u64::try_from(header.base_offset).map(|base| base + header.offset_count());
        if next.is_err() || next.is_ok_and(|next| next > i64::MAX as u64) {
            return Err(invalid(format!("it cannot begin at offset {}", header.base_offset)));
        }
        if header.leader_epoch < UNKNOWN_EPOCH {
            return Err(invalid(format!("it cannot have epoch {}", header.leader_epoch)));
        }
        if header.lacks_max_timestamp() {
            header.max_timestamp = stored_max_timestamp(&bytes);
        }
        Ok(ReplicaBatch { header, bytes, scarab_base })
    }

    /// A batch without records that covers `offsets`, of which there are at least one and at most
    /// `EMPTY_BATCH_OFFSETS_MAX`. `session` is the producer's batch that had these offsets.
    pub(crate) fn empty(
        offsets: &Range<Offset>,
        epoch: Option<LeaderEpoch>,
        session: Option<&SessionBatch>,
    ) -> ReplicaBatch {
        let count = offsets.end.0 - offsets.start.0;
        assert!((1..=EMPTY_BATCH_OFFSETS_MAX).contains(&count), "an empty batch covers offsets");
        let (producer_id, producer_epoch, base_sequence) =
            session.map_or((-1, -1, -1), |batch| (batch.session, batch.epoch, batch.base_sequence));
        let mut header = BatchHeader {
            base_offset: offsets.start.0 as i64,
            batch_bytes: BATCH_HEADER_BYTES,
            leader_epoch: epoch.map_or(UNKNOWN_EPOCH, |epoch| epoch.0 as i32),
            crc: 0,
            attributes: 0,
            last_offset_delta: (count - 1) as i32,
            base_timestamp: -1,
            max_timestamp: -1,
            producer_id,
            producer_epoch,
            base_sequence,
            record_count: 0,
        };
        let mut bytes = encode_header(&header);
        header.crc = batch_crc(&bytes);
        bytes[17..21].copy_from_slice(&header.crc.to_be_bytes());
        ReplicaBatch { header, bytes: Bytes::copy_from_slice(&bytes), scarab_base: 0 }
    }

    /// Batches without records that cover any number of offsets.
    pub fn covering(offsets: Range<Offset>, epoch: LeaderEpoch) -> Vec<ReplicaBatch> {
        let bases = (offsets.start.0..offsets.end.0).step_by(EMPTY_BATCH_OFFSETS_MAX as usize);
        let range = |base| Offset(base)..offsets.end.min(Offset(base + EMPTY_BATCH_OFFSETS_MAX));
        bases.map(|base| ReplicaBatch::empty(&range(base), Some(epoch), None)).collect()
    }

    /// The same offsets without records.
    ///
    /// # Errors
    /// The batch is damaged.
    pub fn emptied(&self) -> Result<ReplicaBatch, LogError> {
        ReplicaBatch::stored(pyralog_model::without_records(self.bytes()), self.scarab_base())
    }

    /// The same records, as if a producer without a session had sent them.
    pub fn without_session(self) -> ReplicaBatch {
        let mut header =
            BatchHeader { producer_id: -1, producer_epoch: -1, base_sequence: -1, ..self.header };
        let mut bytes = self.bytes.to_vec();
        bytes[43..57].fill(0xff);
        header.crc = batch_crc(&bytes);
        bytes[17..21].copy_from_slice(&header.crc.to_be_bytes());
        ReplicaBatch { header, bytes: bytes.into(), ..self }
    }

    /// The header. Its greatest timestamp is taken from the records if the producer has left it out.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The leader epoch. `None` for an empty batch whose records had epochs that are not known.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        u32::try_from(self.header.leader_epoch).ok().map(LeaderEpoch)
    }

    /// The offset of the first record.
    pub fn base(&self) -> Offset {
        Offset(self.header.base_offset as u64)
    }

    /// The offset after the last record.
    pub fn end(&self) -> Offset {
        self.base().plus(self.header.offset_count())
    }

    /// True if the batch has no records and only covers offsets.
    pub fn is_empty(&self) -> bool {
        self.header.record_count == 0
    }

    /// The batch as it is stored, with its base offset and leader epoch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The Scarab id of the first record. 0 without one.
    pub fn scarab_base(&self) -> u64 {
        self.scarab_base
    }

    pub(crate) fn into_parts(self) -> (BatchHeader, Bytes) {
        (self.header, self.bytes)
    }
}

/// Encodes the header of an uncompressed batch without records.
fn encode_header(header: &BatchHeader) -> [u8; BATCH_HEADER_BYTES] {
    let mut bytes = [0; BATCH_HEADER_BYTES];
    let length = (header.batch_bytes - 12) as i32;
    bytes[0..8].copy_from_slice(&header.base_offset.to_be_bytes());
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[12..16].copy_from_slice(&header.leader_epoch.to_be_bytes());
    bytes[16] = 2;
    bytes[21..23].copy_from_slice(&header.attributes.to_be_bytes());
    bytes[23..27].copy_from_slice(&header.last_offset_delta.to_be_bytes());
    bytes[27..35].copy_from_slice(&header.base_timestamp.to_be_bytes());
    bytes[35..43].copy_from_slice(&header.max_timestamp.to_be_bytes());
    bytes[43..51].copy_from_slice(&header.producer_id.to_be_bytes());
    bytes[51..53].copy_from_slice(&header.producer_epoch.to_be_bytes());
    bytes[53..57].copy_from_slice(&header.base_sequence.to_be_bytes());
    bytes[57..61].copy_from_slice(&header.record_count.to_be_bytes());
    bytes
}

pub(crate) fn invalid(what: String) -> LogError {
    LogError::InvalidBatch { what }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_batch_is_a_valid_batch_without_records() {
        let session = SessionBatch {
            session: 7,
            epoch: 3,
            base_sequence: 11,
            records: 5,
            base_offset: Offset(10),
        };
        for (end, epoch, session) in
            [(15, Some(LeaderEpoch(4)), Some(&session)), (10 + EMPTY_BATCH_OFFSETS_MAX, None, None)]
        {
            let empty = ReplicaBatch::empty(&(Offset(10)..Offset(end)), epoch, session);
            let received = ReplicaBatch::receive(empty.bytes().clone(), 0).unwrap();
            assert_eq!(received, empty);
            assert_eq!((received.base(), received.end()), (Offset(10), Offset(end)));
            assert_eq!((received.epoch(), received.header.records()), (epoch, 0));
            let session = session.map(|batch| (batch.session, batch.epoch, batch.base_sequence));
            let BatchHeader { producer_id, producer_epoch, base_sequence, .. } = received.header;
            assert_eq!(
                (producer_id, producer_epoch, base_sequence),
                session.unwrap_or((-1, -1, -1))
            );
        }
    }

    #[test]
    fn invalid_batches_are_refused() {
        let empty = ReplicaBatch::empty(&(Offset(10)..Offset(12)), None, None);
        let receive = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut bytes = empty.bytes().to_vec();
            change(&mut bytes);
            ReplicaBatch::receive(bytes.into(), 0)
        };
        let refused = |change: &dyn Fn(&mut Vec<u8>)| {
            matches!(receive(change), Err(LogError::InvalidBatch { .. }))
        };
        assert!(receive(&|_| {}).is_ok());
        assert!(refused(&|bytes| bytes[30] ^= 1), "a wrong checksum");
        assert!(refused(&|bytes| bytes.push(0)), "bytes after the batch");
        assert!(refused(&|bytes| bytes.clear()), "no batch");
        let at = |offset: i64| {
            move |bytes: &mut Vec<u8>| bytes[0..8].copy_from_slice(&offset.to_be_bytes())
        };
        assert!(refused(&at(-1)) && refused(&at(i64::MAX - 1)) && !refused(&at(i64::MAX - 2)));
        let in_epoch = |epoch: i32| {
            move |bytes: &mut Vec<u8>| bytes[12..16].copy_from_slice(&epoch.to_be_bytes())
        };
        assert!(refused(&in_epoch(-2)) && !refused(&in_epoch(i32::MAX)));
    }
}
