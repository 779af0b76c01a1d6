//! Encoding of values in tables: a version, followed by the body, both in postcard. Old
//! versions remain readable. Only `StoredWalCheckpoint` has more than one version.

use pyralog_model::take_postcard;
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u16 = 1;

/// Encodes `body` with version 1.
pub(crate) fn encode(body: &impl Serialize) -> Vec<u8> {
    encode_as(VERSION, body)
}

/// Encodes `body` with another version.
pub(crate) fn encode_as(version: u16, body: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(version, body)).expect("plain data can always be encoded")
}

/// Decodes a value of version 1. The error describes the problem.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match split(bytes)? {
        (VERSION, body) => decode_body(body),
        (version, _) => Err(unknown_version(version, VERSION)),
    }
}

/// Splits a value into version and body.
pub(crate) fn split(bytes: &[u8]) -> Result<(u16, &[u8]), String> {
    take_postcard(bytes).map_err(|error| error.to_string())
}

pub(crate) fn unknown_version(found: u16, known: u16) -> String {
    format!("a record has version {found}, but {known} is supported")
}

pub(crate) fn decode_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    match take_postcard(body) {
        Ok((body, [])) => Ok(body),
        Ok((_, rest)) => Err(format!("a record has {} bytes too many", rest.len())),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_records_are_rejected() {
        let good = encode(&(7u64, 8u32));
        assert_eq!(good, [1, 7, 8], "the encoding is stable");
        assert_eq!(decode::<(u64, u32)>(&good), Ok((7, 8)));
        assert!(decode::<(u64, u32)>(&good[..2]).is_err());
        assert!(decode::<(u64, u32)>(&[good, vec![0]].concat()).unwrap_err().contains("too many"));
        assert!(decode::<(u64, u32)>(&[2, 7, 8]).unwrap_err().contains("version 2"));
        assert!(decode::<(u64, u32)>(&[]).is_err());
    }

    /// If this fails, existing data cannot be read: add a new version instead.
    #[test]
    fn encoding_of_checkpoints_is_stable() {
        let partition = crate::StoredPartitionCheckpoint {
            segment_base: 300,
            segment_position: 70_000,
            next_offset: 450,
            lsn: 1_000_000,
            log_start: 7,
            epoch: 3,
        };
        let expect = [1, 0xac, 2, 0xf0, 0xa2, 4, 0xc2, 3, 0xc0, 0x84, 0x3d, 7, 3];
        assert_eq!(encode(&partition), expect);
        assert_eq!(decode(&expect), Ok(partition));
        let wal = crate::StoredWalCheckpoint {
            first_needed_round: 128,
            next_lsn: 5,
            epoch_floor: 70_000,
        };
        let expect = [2, 0x80, 1, 5, 0xf0, 0xa2, 4];
        assert_eq!(wal.encode(), expect);
        assert_eq!(crate::StoredWalCheckpoint::decode(&expect), Ok(wal));
        let segment = crate::StoredSegment { end: 300, compaction_number: 2, bytes: 70_000 };
        assert_eq!(encode(&segment), [1, 0xac, 2, 2, 0xf0, 0xa2, 4]);
        let marks = crate::StoredReplicaMarks {
            lsn: 300,
            committed: 4,
            tombstones_removed_below: 3,
            gaps_searched_below: 2,
            gaps_end: 1,
        };
        assert_eq!(encode(&marks), [1, 0xac, 2, 4, 3, 2, 1]);
        assert_eq!(encode(&300_u64), [1, 0xac, 2], "how far it is compacted");
    }

    #[test]
    fn a_wal_checkpoint_of_version_1_gets_a_safe_epoch_floor() {
        let wal = crate::StoredWalCheckpoint {
            first_needed_round: 128,
            next_lsn: 5,
            epoch_floor: 65_536,
        };
        assert_eq!(crate::StoredWalCheckpoint::decode(&[1, 0x80, 1, 5]), Ok(wal));
        assert!(
            crate::StoredWalCheckpoint::decode(&[3, 0x80, 1, 5]).unwrap_err().contains("version 3")
        );
    }
}
