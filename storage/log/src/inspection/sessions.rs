//! The file of a partition's sessions.

use super::explain::hex;
use crate::keyed_crc::keyed_crc;
use crate::little_endian::{array_at, u16_at, u32_at, u64_at};
use crate::sessions::SnapshotIdentity;
use crate::sessions::snapshot::{
    BATCH_BYTES, HEADER_BYTES, MAGIC, SESSION_BYTES, VERSION, VERSION_WITH_TRANSACTIONS, decode,
};
use crate::transactions::codec;
use pyralog_model::{Corruption, Lsn, Offset, PartitionId, StoreId};
use std::ops::Range;

/// The content of a `.sessions` file, as far as it can be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionsFile {
    /// The partition.
    pub partition: PartitionId,
    /// The offset after the last record of its segment.
    pub next_offset: Offset,
    /// LSN of the last frame of that segment.
    pub last_lsn: Lsn,
    /// The highest session id that has expired. -1 if there is none.
    pub expired_session: i64,
    /// The highest epoch of an expired session.
    pub expired_epoch: i16,
    /// The sessions, by id.
    pub sessions: Vec<SnapshotSession>,
    /// The producer id and the offsets of each transaction that is open at the end of the segment.
    pub open_transactions: Vec<(i64, Range<Offset>)>,
    /// The same for each aborted transaction whose marker is in the segment.
    pub aborted_transactions: Vec<(i64, Range<Offset>)>,
    /// The damage, if any. The checksum is verified only if the store id was given.
    pub damage: Option<Corruption>,
}

/// A session in a `.sessions` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotSession {
    /// Position in the file, in bytes.
    pub position: u64,
    /// Its id.
    pub session: i64,
    /// The last epoch that has written.
    pub epoch: i16,
    /// Number of records of that epoch in the log.
    pub stored: u64,
    /// The last batches, the oldest first: base sequence, record count and base offset.
    pub batches: Vec<(i32, u32, Offset)>,
}

impl SessionsFile {
    /// Decodes a whole file. The checksum depends on the store id and is not verified without it.
    pub fn read(bytes: &[u8], store: Option<StoreId>) -> SessionsFile {
        let mut header = [0; HEADER_BYTES];
        let actual = bytes.len().min(HEADER_BYTES);
        header[..actual].copy_from_slice(&bytes[..actual]);
        let mut file = SessionsFile {
            partition: PartitionId::new(u64_at(&header, 16), u32_at(&header, 24)),
            next_offset: Offset(u64_at(&header, 32)),
            last_lsn: Lsn(u64_at(&header, 40)),
            expired_session: u64_at(&header, 48) as i64,
            expired_epoch: i16::from_le_bytes(array_at(&header, 28)),
            sessions: Vec::new(),
            open_transactions: Vec::new(),
            aborted_transactions: Vec::new(),
            damage: None,
        };
        let body_end = match u16_at(&header, 12) {
            VERSION_WITH_TRANSACTIONS => {
                let sessions_end = file.read_entries(bytes, u64_at(&header, 56));
                file.read_transactions(bytes, sessions_end)
            }
            _ => file.read_entries(bytes, u64::MAX),
        };
        file.damage = file.find_damage(bytes, store, u64_at(&header, 56), body_end);
        file
    }

    /// Returns the position after the transactions, or one within the file if they are damaged or missing.
    fn read_transactions(&mut self, bytes: &[u8], at: usize) -> usize {
        let Some(table) = bytes.get(at..).and_then(codec::decode) else {
            return at.min(bytes.len() - 1);
        };
        self.open_transactions =
            table.open.iter().map(|(id, open)| (*id, open.first..open.end)).collect();
        self.aborted_transactions = table.aborted.iter().collect();
        bytes.len()
    }

    /// Decodes entries as long as they are complete. Returns the position after the last one.
    fn read_entries(&mut self, bytes: &[u8], count_max: u64) -> usize {
        let mut at = HEADER_BYTES;
        while let Some(head) = bytes.get(at..at + SESSION_BYTES)
            && (self.sessions.len() as u64) < count_max
        {
            let count = usize::from(u16_at(head, 18));
            let begin = at + SESSION_BYTES;
            let Some(batches) = bytes.get(begin..begin + count * BATCH_BYTES) else { break };
            self.sessions.push(SnapshotSession {
                position: at as u64,
                session: i64::from_le_bytes(array_at(head, 0)),
                stored: u64_at(head, 8),
                epoch: i16::from_le_bytes(array_at(head, 16)),
                batches: batches.as_chunks::<BATCH_BYTES>().0.iter().map(|it| batch(it)).collect(),
            });
            at = begin + count * BATCH_BYTES;
        }
        at
    }

    fn find_damage(
        &self,
        bytes: &[u8],
        store: Option<StoreId>,
        count: u64,
        body_end: usize,
    ) -> Option<Corruption> {
        let len = bytes.len() as u64;
        if bytes.len() < HEADER_BYTES {
            let expected = format!("a header of {HEADER_BYTES} bytes");
            return Some(Corruption::new(0..len, expected, format!("{len} bytes")));
        }
        if bytes[0..8] != MAGIC {
            return Some(Corruption::new(0..8, "PYRASESS", hex(&bytes[0..8])));
        }
        let version = u16_at(bytes, 12);
        if !(VERSION..=VERSION_WITH_TRANSACTIONS).contains(&version) {
            let expected = format!("version {VERSION} or {VERSION_WITH_TRANSACTIONS}");
            return Some(Corruption::new(12..14, expected, format!("version {version}")));
        }
        let actual = self.sessions.len() as u64;
        if count != actual || body_end != bytes.len() {
            let expected = format!("{count} sessions");
            let found = format!("{actual} sessions, ending at byte {body_end} of {len}");
            return Some(Corruption::new(56..len, expected, found));
        }
        let store = store?;
        let stored = u32_at(bytes, 8);
        let computed = keyed_crc(store, &[&bytes[12..]]);
        if stored != computed {
            let expected = format!("a file with its stored CRC {stored:08x}");
            let found = format!("bytes with the CRC {computed:08x} in store {store}");
            return Some(Corruption::new(8..len, expected, found));
        }
        let SessionsFile { partition, next_offset, last_lsn, .. } = *self;
        let at = SnapshotIdentity { store, partition, next_offset, last_lsn };
        let fits = decode(bytes, &at).is_some();
        (!fits).then(|| {
            let expected = "valid sessions in order, with 1 to 5 batches each";
            Corruption::new(HEADER_BYTES as u64..len, expected, "others")
        })
    }
}

fn batch(bytes: &[u8]) -> (i32, u32, Offset) {
    let offset = Offset(u64_at(bytes, 8));
    (i32::from_le_bytes(array_at(bytes, 0)), u32_at(bytes, 4), offset)
}
