//! The frames of replication streams.
//!
//! ```text
//!   ├─ CRC-32C 4 ─┼─ bytes of the head 4 ─┼─ bytes of the batches 4 ─┼─ head … ─┼─ batches … ┤
//! ```
//!
//! Integers are little-endian. The CRC covers the head; batches have checksums of their own. The head
//! is encoded with postcard. It has the partition, the message, and for each batch the length and the
//! Scarab id of the first record. Three optional fields follow: the offset after the last tombstone that the
//! sender has removed, the flag of [`MemberMessage::overlaps_mut`], and an `EpochSample`. Earlier releases
//! ignore the fields that they do not know.

use super::{ReplicaMessage, ReplicaNotice, ReplicaRecords};
use bytes::{Bytes, BytesMut};
use crc_fast::crc32_iscsi;
use pyralog_log::ReplicaBatch;
use pyralog_model::{Offset, PartitionId, take_postcard};
use pyralog_ouroboros::MemberMessage;
use serde::{Deserialize, Serialize};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

const HEADER_BYTES: usize = 12;
/// More than the description of all batches of a window.
const HEAD_BYTES_MAX: usize = 4 << 20;
/// More than the largest batch that a log accepts.
const BATCHES_BYTES_MAX: usize = 1 << 30;
/// Memory for a frame grows with the received bytes, by this much at a time. Usual frames are
/// smaller, so their bytes never move.
const READ_BYTES: usize = 2 << 20;

/// A message between two copies of a partition.
#[derive(Debug)]
pub(super) struct ReplicaFrame {
    pub(super) partition: PartitionId,
    pub(super) message: ReplicaMessage,
}

/// Everything but the batches.
#[derive(Serialize, Deserialize)]
struct Head {
    partition: PartitionId,
    message: HeadMessage,
    batches: Vec<BatchDescription>,
    /// The first offset that the sender keeps, if there are batches.
    log_start: Offset,
}

#[derive(Serialize, Deserialize)]
enum HeadMessage {
    /// A [`MemberMessage`] without its payload.
    Member(Vec<u8>),
    Notice(ReplicaNotice),
}

#[derive(Serialize, Deserialize)]
struct BatchDescription {
    bytes: u32,
    scarab_base: u64,
}

/// A frame in the form in which it is sent.
pub(super) struct EncodedFrame {
    pub(super) head: Vec<u8>,
    pub(super) records: Option<ReplicaRecords>,
}

impl ReplicaFrame {
    pub(super) fn encode(self) -> EncodedFrame {
        let (mut records, mut overlaps, mut sample) = (None, false, None);
        let message = match self.message {
            ReplicaMessage::Member(mut message, attached) => {
                sample = attached;
                overlaps = message.overlaps_mut().is_some_and(|overlaps| *overlaps);
                HeadMessage::Member(message.map(|payload| records = Some(payload)).encode())
            }
            ReplicaMessage::Notice(notice) => HeadMessage::Notice(notice),
        };
        let batches = records.iter().flat_map(|records: &ReplicaRecords| &records.batches);
        let describe = |batch: &ReplicaBatch| BatchDescription {
            bytes: u32::try_from(batch.bytes().len()).expect("a batch is shorter than 2 GiB"),
            scarab_base: batch.scarab_base(),
        };
        let batches: Vec<BatchDescription> = batches.map(describe).collect();
        let batches_bytes = batches.iter().map(|batch| batch.bytes).sum::<u32>();
        let log_start = records.as_ref().map_or(Offset::ZERO, |records| records.log_start);
        let fields = Head { partition: self.partition, message, batches, log_start };
        let mut head = vec![0; HEADER_BYTES];
        postcard::to_extend(&fields, &mut head).expect("a message can be encoded");
        let removed_below =
            records.as_ref().map_or(Offset::ZERO, |records| records.tombstones_removed_below);
        if overlaps || removed_below > Offset::ZERO || sample.is_some() {
            postcard::to_extend(&(removed_below, overlaps, sample), &mut head)
                .expect("an offset can be encoded");
        }
        let head_bytes = u32::try_from(head.len() - HEADER_BYTES).expect("a message is short");
        let crc = crc32_iscsi(&head[HEADER_BYTES..]);
        head[0..4].copy_from_slice(&crc.to_le_bytes());
        head[4..8].copy_from_slice(&head_bytes.to_le_bytes());
        head[8..12].copy_from_slice(&batches_bytes.to_le_bytes());
        EncodedFrame { head, records }
    }

    /// Reads the next frame. `None` at the end of the stream.
    pub(super) async fn read(
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<Option<ReplicaFrame>> {
        let mut header = [0; HEADER_BYTES];
        if stream.read(&mut header[..1]).await? == 0 {
            return Ok(None);
        }
        stream.read_exact(&mut header[1..]).await?;
        let field = |at: usize| u32::from_le_bytes(*header[at..].first_chunk().expect("4 bytes"));
        let (crc, head_bytes, batches_bytes) = (field(0), field(4) as usize, field(8) as usize);
        if head_bytes > HEAD_BYTES_MAX || batches_bytes > BATCHES_BYTES_MAX {
            return Err(invalid("the frame is too long"));
        }
        let head = read_bytes(stream, head_bytes).await?;
        if crc32_iscsi(&head) != crc {
            return Err(invalid("the checksum of the message is wrong"));
        }
        let head = take_postcard::<Head>(&head).map_err(|error| invalid(&error))?;
        let (Head { partition, message, batches, log_start }, rest) = head;
        let (tombstones_removed_below, rest) = optional_field(rest)?;
        let (overlaps, rest) = optional_field(rest)?;
        let (sample, _) = optional_field(rest)?;
        let batches = split_batches(batches, read_bytes(stream, batches_bytes).await?)?;
        let message = match message {
            HeadMessage::Member(message) => {
                let mut message =
                    MemberMessage::decode(&message).map_err(|error| invalid(&error))?;
                if let Some(flag) = message.overlaps_mut() {
                    *flag = overlaps;
                }
                let records = |()| ReplicaRecords {
                    batches,
                    log_start,
                    tombstones_removed_below,
                    memory: None,
                };
                ReplicaMessage::Member(message.map(records), sample)
            }
            HeadMessage::Notice(notice) => ReplicaMessage::Notice(notice),
        };
        Ok(Some(ReplicaFrame { partition, message }))
    }
}

impl EncodedFrame {
    pub(super) fn bytes(&self) -> usize {
        self.head.len() + self.records.as_ref().map_or(0, ReplicaRecords::bytes)
    }
}

/// Returns the field, or its default at the end of the head, and the bytes after it.
fn optional_field<'a, T: Deserialize<'a> + Default>(bytes: &'a [u8]) -> io::Result<(T, &'a [u8])> {
    match bytes {
        [] => Ok((T::default(), bytes)),
        _ => take_postcard(bytes).map_err(|error| invalid(&error)),
    }
}

fn split_batches(
    descriptions: Vec<BatchDescription>,
    mut bytes: Bytes,
) -> io::Result<Vec<ReplicaBatch>> {
    let mut batches = Vec::with_capacity(descriptions.len());
    for BatchDescription { bytes: length, scarab_base } in descriptions {
        if length as usize > bytes.len() {
            return Err(invalid("the batches are shorter than described"));
        }
        let batch = ReplicaBatch::receive(bytes.split_to(length as usize), scarab_base);
        batches.push(batch.map_err(|error| invalid(&error))?);
    }
    match bytes.is_empty() {
        true => Ok(batches),
        false => Err(invalid("there are bytes after the last batch")),
    }
}

async fn read_bytes(stream: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
    let mut bytes = BytesMut::new();
    while bytes.len() < length {
        let missing = length - bytes.len();
        bytes.reserve(missing.min(READ_BYTES.max(bytes.len())));
        if (&mut *stream).take(missing as u64).read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes.freeze())
}

fn invalid(what: &(impl ToString + ?Sized)) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}
