//! Reads the WAL: first the positions of all rounds, then the frames of each.

use super::{PAGE_BYTES, ROUND_HEADER_BYTES, ROUND_MAGIC, VERSION, padded};
use crate::LogError;
use crate::error::io_error;
use crate::frame::{FRAME_HEADER_BYTES, Frame, FrameHeader};
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{u32_at, u64_at};
use bytes::Bytes;
use pyralog_env::DiskFile;
use pyralog_model::{Lsn, StoreId};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The position of a round with an intact header. Its body was not read yet.
#[derive(Debug, Clone)]
pub(crate) struct RoundLocation {
    pub(crate) number: u64,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) position: u64,
    body_bytes: usize,
    frames: usize,
}

impl RoundLocation {
    /// The position after the round.
    pub(crate) fn end(&self) -> u64 {
        self.position + super::padded(self.body_bytes) as u64
    }
}

/// Finds all rounds with an intact header in a file, including rounds of earlier uses.
pub(crate) fn scan_file(
    file: &Arc<dyn DiskFile>,
    path: &Path,
    store: StoreId,
    rounds: &mut Vec<RoundLocation>,
) -> Result<(), LogError> {
    const CHUNK_BYTES: usize = 1 << 20;
    let len = file.len().map_err(io_error("cannot measure", path))?;
    let mut chunk = vec![0; CHUNK_BYTES.min(len as usize)];
    let (mut chunk_begin, mut chunk_end) = (0, 0);
    let mut position = PAGE_BYTES as u64;
    while position + ROUND_HEADER_BYTES as u64 <= len {
        if position < chunk_begin || position + ROUND_HEADER_BYTES as u64 > chunk_end {
            let read = file.read_at(&mut chunk, position).map_err(io_error("cannot read", path))?;
            (chunk_begin, chunk_end) = (position, position + read as u64);
            if read < ROUND_HEADER_BYTES {
                break;
            }
        }
        let at = (position - chunk_begin) as usize;
        let header = RoundHeader::decode(store, &chunk[at..at + ROUND_HEADER_BYTES]);
        let fits = header.filter(|h| position + padded(h.body_bytes) as u64 <= len);
        position += match fits {
            Some(header) => {
                rounds.push(RoundLocation {
                    number: header.round,
                    path: path.to_owned(),
                    file: Arc::clone(file),
                    position,
                    body_bytes: header.body_bytes,
                    frames: header.frames,
                });
                padded(header.body_bytes) as u64
            }
            None => PAGE_BYTES as u64,
        };
    }
    Ok(())
}

/// The frames of a round, or `None` if it is damaged. `accept_torn` is the planted bug that
/// accepts batches without verifying their checksums.
pub(crate) fn read_round(
    round: &RoundLocation,
    store: StoreId,
    accept_torn: bool,
) -> Result<Option<Vec<Frame>>, LogError> {
    let mut body = vec![0; round.body_bytes];
    round
        .file
        .read_exact_at(&mut body, round.position + ROUND_HEADER_BYTES as u64)
        .map_err(io_error("cannot read", &round.path))?;
    let mut body = Bytes::from(body);
    let mut frames = Vec::new();
    while !body.is_empty() {
        let Some(header) = FrameHeader::decode(store, &body) else { return Ok(None) };
        if header.frame_bytes() > body.len() {
            return Ok(None);
        }
        let frame = body.split_to(header.frame_bytes());
        let batch = frame.slice(FRAME_HEADER_BYTES..);
        if !batch.is_empty() && !header.batch_is_intact(&batch) && !accept_torn {
            return Ok(None);
        }
        frames.push(Frame::recovered(header, batch));
    }
    Ok((frames.len() == round.frames).then_some(frames))
}

/// The header of a round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoundHeader {
    pub(crate) round: u64,
    pub(crate) body_bytes: usize,
    pub(crate) frames: usize,
    pub(crate) first_lsn: Lsn,
}

impl RoundHeader {
    /// Decodes a header of `ROUND_HEADER_BYTES`. Returns `None` if it is damaged or belongs to
    /// another store.
    pub(crate) fn decode(store: StoreId, bytes: &[u8]) -> Option<RoundHeader> {
        let intact = bytes[0..8] == ROUND_MAGIC
            && bytes[12..14] == VERSION.to_le_bytes()
            && u32_at(bytes, 8) == keyed_crc(store, &[&bytes[12..ROUND_HEADER_BYTES]]);
        intact.then(|| RoundHeader {
            round: u64_at(bytes, 24),
            body_bytes: u32_at(bytes, 16) as usize,
            frames: u32_at(bytes, 20) as usize,
            first_lsn: Lsn(u64_at(bytes, 32)),
        })
    }
}
