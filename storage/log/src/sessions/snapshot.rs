//! The session table as a file beside a sealed segment, so that recovery need not read the segment.
//!
//! ```text
//! .sessions ├─ "PYRASESS" 8 ─┼─ CRC 4 ─┼─ version u16 ─┼─ 0 2 ─┼─ log 8 ─┼─ partition 4 ─┼─ epoch 2 ─┼─ 0 2 ─┼─ …
//!           … ─ next offset 8 ─┼─ last LSN 8 ─┼─ expired 8 ─┼─ sessions 8 ─┤ (64)
//!           then per session, by id
//!           ├─ session 8 ─┼─ stored 8 ─┼─ epoch 2 ─┼─ batches 2 ─┼─ 0 4 ─┤ (24)
//!             then per batch, the oldest first
//!             ├─ base sequence 4 ─┼─ records 4 ─┼─ base offset 8 ─┤ (16)
//! ```
//!
//! Integers are little-endian. The CRC-32C covers the store id and everything after the CRC.
//! *Expired* is the highest id of an expired session, or -1. *Epoch* is the highest epoch of an
//! expired session, or 0.
//!
//! The table is as of the end of the segment. Next offset and last LSN identify that end, so a file
//! of an earlier segment with the same name is ignored. If the file is missing or damaged, the
//! segments are read instead. If the flag in `.offsets` is not set, the table is empty and there is
//! no file.
//!
//! Version history: 2 ends with the transactions of `transactions/codec.rs`, and is written only if the
//! partition has had one. 1 is the first.

use super::producer_session::{ProducerSession, RECENT_BATCHES_MAX, RecentBatch, RecentBatches};
use super::{ExpiredSessions, SESSIONS_MAX, SessionEntry, SessionTable};
use crate::LogError;
use crate::derived_file::{read_derived_file, write_derived_file};
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{array_at, u16_at, u32_at, u64_at};
use crate::transactions::codec;
use pyralog_env::Disk;
use pyralog_model::{Lsn, Offset, PartitionId, StoreId};
use std::path::Path;

/// Extension of these files.
pub(crate) const SNAPSHOT_EXTENSION: &str = "sessions";

pub(crate) const MAGIC: [u8; 8] = *b"PYRASESS";
pub(crate) const VERSION: u16 = 1;
pub(crate) const VERSION_WITH_TRANSACTIONS: u16 = 2;
pub(crate) const HEADER_BYTES: usize = 64;
pub(crate) const SESSION_BYTES: usize = 24;
pub(crate) const BATCH_BYTES: usize = 16;

/// The end of the segment that a file belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotIdentity {
    pub(crate) store: StoreId,
    pub(crate) partition: PartitionId,
    pub(crate) next_offset: Offset,
    pub(crate) last_lsn: Lsn,
}

/// Writes and syncs the file. The caller syncs the directory.
pub(crate) fn write_snapshot(
    disk: &dyn Disk,
    path: &Path,
    table: &SessionTable,
    at: &SnapshotIdentity,
) -> Result<(), LogError> {
    write_derived_file(disk, path, &encode(table, at))
}

/// Reads the table. Returns `None` if the file is missing, damaged, unreadable, or belongs to
/// another segment.
pub(crate) fn read_snapshot(
    disk: &dyn Disk,
    path: &Path,
    at: &SnapshotIdentity,
) -> Result<Option<SessionTable>, LogError> {
    Ok(read_derived_file(disk, path)?.and_then(|bytes| decode(&bytes, at)))
}

pub(crate) fn encode(table: &SessionTable, at: &SnapshotIdentity) -> Vec<u8> {
    let batches: usize = table.entries.values().map(|s| s.session.recent.as_slice().len()).sum();
    let len = HEADER_BYTES + table.len() * SESSION_BYTES + batches * BATCH_BYTES;
    let mut bytes = Vec::with_capacity(len);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&[0; 4]);
    let version = if table.transactions.is_unused() { VERSION } else { VERSION_WITH_TRANSACTIONS };
    bytes.extend_from_slice(&version.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend_from_slice(&at.partition.log.0.to_le_bytes());
    bytes.extend_from_slice(&at.partition.partition.0.to_le_bytes());
    bytes.extend_from_slice(&table.expired.epoch.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend_from_slice(&at.next_offset.0.to_le_bytes());
    bytes.extend_from_slice(&at.last_lsn.0.to_le_bytes());
    bytes.extend_from_slice(&table.expired.session.to_le_bytes());
    bytes.extend_from_slice(&(table.len() as u64).to_le_bytes());
    debug_assert_eq!(bytes.len(), HEADER_BYTES);
    let mut sessions: Vec<(i64, &ProducerSession)> = table.iter().collect();
    sessions.sort_unstable_by_key(|(id, _)| *id);
    sessions.iter().for_each(|(id, session)| encode_session(*id, session, &mut bytes));
    if version == VERSION_WITH_TRANSACTIONS {
        codec::encode(&table.transactions, &mut bytes);
    }
    let crc = keyed_crc(at.store, &[&bytes[12..]]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn encode_session(id: i64, session: &ProducerSession, bytes: &mut Vec<u8>) {
    let batches = session.recent.as_slice();
    bytes.extend_from_slice(&id.to_le_bytes());
    bytes.extend_from_slice(&session.stored.to_le_bytes());
    bytes.extend_from_slice(&session.epoch.to_le_bytes());
    bytes.extend_from_slice(&(batches.len() as u16).to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    for batch in batches {
        bytes.extend_from_slice(&batch.base_sequence.to_le_bytes());
        bytes.extend_from_slice(&batch.records.to_le_bytes());
        bytes.extend_from_slice(&batch.base_offset.0.to_le_bytes());
    }
}

pub(crate) fn decode(bytes: &[u8], at: &SnapshotIdentity) -> Option<SessionTable> {
    let (header, mut body) = bytes.split_at_checked(HEADER_BYTES)?;
    let (crc, version) = (u32_at(header, 8), u16_at(header, 12));
    let fits = header[0..8] == MAGIC
        && (VERSION..=VERSION_WITH_TRANSACTIONS).contains(&version)
        && keyed_crc(at.store, &[&bytes[12..]]) == crc
        && u64_at(header, 16) == at.partition.log.0
        && u32_at(header, 24) == at.partition.partition.0
        && u64_at(header, 32) == at.next_offset.0
        && u64_at(header, 40) == at.last_lsn.0;
    if !fits {
        return None;
    }
    let (session, epoch) =
        (i64::from_le_bytes(array_at(header, 48)), i16::from_le_bytes(array_at(header, 28)));
    if session < -1 || epoch < 0 {
        return None;
    }
    let expired = ExpiredSessions { session, epoch };
    let mut table = SessionTable { expired, ..SessionTable::default() };
    let count = usize::try_from(u64_at(header, 56)).ok()?;
    if count > SESSIONS_MAX || count > body.len() / (SESSION_BYTES + BATCH_BYTES) {
        return None;
    }
    table.entries.reserve(count);
    let mut last = -1;
    for _ in 0..count {
        let (id, session) = decode_session(&mut body)?;
        if id <= last {
            return None;
        }
        last = id;
        table.entries.insert(id, SessionEntry { session, idle_since: None });
    }
    table.count_producers();
    if version == VERSION_WITH_TRANSACTIONS {
        table.transactions = codec::decode(std::mem::take(&mut body))?;
    }
    body.is_empty().then_some(table)
}

fn decode_session(body: &mut &[u8]) -> Option<(i64, ProducerSession)> {
    let (head, rest) = body.split_at_checked(SESSION_BYTES)?;
    let batches = usize::from(u16_at(head, 18));
    if !(1..=RECENT_BATCHES_MAX).contains(&batches) {
        return None;
    }
    let (batches, rest) = rest.split_at_checked(batches * BATCH_BYTES)?;
    *body = rest;
    let mut stored = batches.as_chunks::<BATCH_BYTES>().0.iter().map(decode_batch);
    let mut recent = RecentBatches::new(stored.next()??);
    for batch in stored {
        recent.push(batch?);
    }
    let epoch = i16::from_le_bytes(array_at(head, 16));
    let stored = u64_at(head, 8);
    Some((i64::from_le_bytes(array_at(head, 0)), ProducerSession { epoch, stored, recent }))
}

fn decode_batch(bytes: &[u8; BATCH_BYTES]) -> Option<RecentBatch> {
    let base_sequence = i32::from_le_bytes(array_at(bytes, 0));
    let records = u32_at(bytes, 4);
    let base_offset = Offset(u64_at(bytes, 8));
    let plausible = base_sequence >= 0 && (1..1 << 31).contains(&records);
    plausible.then_some(RecentBatch { base_sequence, records, base_offset })
}
