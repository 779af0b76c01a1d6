//! The stored state of a trigger in one partition.
//!
//! ```text
//!   ├─ version (1 B) ─┼─ log number (8 B) ─┼─ next offset (8 B) ─┼─ epoch (4 B) ─┼─ :state ─┤
//! ```
//!
//! Numbers are big-endian. `:state` is in Batuta's encoding, or empty. A log that is created again has
//! another number, and the trigger begins anew. Version 2 needs feature level 2. Version 1 has no
//! epoch.

use pyralog_durable::STATE_BYTES_MAX;
use pyralog_model::LeaderEpoch;

/// The maximum size of the encoded `:state`. The header takes 21 bytes.
pub const USER_STATE_BYTES_MAX: usize = STATE_BYTES_MAX - 21;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredTrigger<'a> {
    pub log: u64,
    pub next: u64,
    /// The epoch of the partition at the last read. No record before `next` had a later one.
    pub epoch: Option<LeaderEpoch>,
    pub state: &'a [u8],
}

impl StoredTrigger<'_> {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![if self.epoch.is_some() { 2 } else { 1 }];
        bytes.extend(self.log.to_be_bytes());
        bytes.extend(self.next.to_be_bytes());
        bytes.extend(self.epoch.iter().flat_map(|epoch| epoch.0.to_be_bytes()));
        bytes.extend(self.state);
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<StoredTrigger<'_>> {
        let (version, rest) = bytes.split_first()?;
        let (log, rest) = rest.split_first_chunk()?;
        let (next, rest) = rest.split_first_chunk()?;
        let (epoch, state) = match version {
            1 => (None, rest),
            2 => rest.split_first_chunk().map(|(epoch, state)| (Some(*epoch), state))?,
            _ => return None,
        };
        let epoch = epoch.map(|epoch| LeaderEpoch(u32::from_be_bytes(epoch)));
        let (log, next) = (u64::from_be_bytes(*log), u64::from_be_bytes(*next));
        Some(StoredTrigger { log, next, epoch, state })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fixture_of_each_version_is_read_and_written() {
        let first = &include_bytes!("../../fixtures/trigger-v1.bin")[..];
        let second = &include_bytes!("../../fixtures/trigger-v2.bin")[..];
        for (bytes, epoch) in [(first, None), (second, Some(LeaderEpoch(7)))] {
            let stored = StoredTrigger { log: 5, next: 258, epoch, state: &[] };
            assert_eq!(stored.encode(), bytes);
            assert_eq!(StoredTrigger::decode(bytes), Some(stored));
            assert_eq!(StoredTrigger::decode(&bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(second.len() + USER_STATE_BYTES_MAX, STATE_BYTES_MAX);
        assert_eq!(StoredTrigger::decode(&[3; 21]), None);
    }
}
