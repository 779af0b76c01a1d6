//! What a frame means for the sessions and transactions of its partition.

use crate::frame::batch_producer_epoch;
use crate::{FrameHeader, SessionBatch};
use pyralog_model::{BatchHeader, MARKER_BYTES, Offset, TransactionMarker};

/// A frame with a producer id.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ProducerFrame {
    /// A batch outside a transaction, or one whose records were all removed.
    Idempotent(SessionBatch),
    Transactional(SessionBatch),
    Marker(TransactionMarker, Offset),
}

impl ProducerFrame {
    /// True if `of` needs the whole batch. Otherwise the header of the batch is enough.
    pub(crate) fn is_marker(frame: &FrameHeader) -> bool {
        frame.producer_id >= 0
            && frame.base_sequence < 0
            && frame.batch_bytes as usize == MARKER_BYTES
    }

    /// `None` for a frame without a producer id.
    pub(crate) fn of(frame: &FrameHeader, batch: &[u8]) -> Option<ProducerFrame> {
        if frame.producer_id < 0 {
            return None;
        }
        if ProducerFrame::is_marker(frame) {
            return Some(ProducerFrame::Marker(
                TransactionMarker::decode(batch)?,
                frame.base_offset,
            ));
        }
        let session = SessionBatch::from_frame(frame, batch_producer_epoch(batch))?;
        Some(match BatchHeader::parse(batch) {
            Ok(header) if header.is_transactional() && header.records() > 0 => {
                ProducerFrame::Transactional(session)
            }
            _ => ProducerFrame::Idempotent(session),
        })
    }
}
