//! The records of the compacted log `__share_group_state`.
//!
//! ```text
//!   key     1 │ postcard of `StateKey`        the first byte is the version
//!   value   postcard of the key's type, or null for a deletion
//! ```

use crate::queue::stored::{Parked, QueueState};
use crate::settings::GivenSettings;
use pyralog_access::StoredCaller;
use pyralog_model::{ApiError, ErrorCode, from_postcard};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

/// Names the parked records of a queue. A reset gives the queue a new one, so the old keys can be deleted later.
pub(crate) type QueueGeneration = u64;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StateKey {
    /// The value is a `StoredShareGroup`.
    Group(String),
    /// The group reads the log with this name. The value is empty.
    Log(String, String),
    /// Group, log and partition. The value is a `StoredQueue`.
    Queue(String, String, u32),
    /// Generation and offset. The value is a `Parked`.
    Parked(QueueGeneration, u64),
    /// Group, log, partition and generation of a queue whose log was deleted and replaced. The value is a `QueueState`.
    EarlierQueue(String, String, u32, QueueGeneration),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredShareGroup {
    /// False if only settings were given so far. The name may then be that of a consumer group.
    pub(crate) exists: bool,
    /// Tells the next leader to wait for their heartbeats.
    pub(crate) has_members: bool,
    pub(crate) settings: GivenSettings,
    /// The user who has named the log for dead letters. Each letter needs this user's rights.
    pub(crate) letter_author: Option<StoredCaller>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredQueue {
    pub(crate) generation: QueueGeneration,
    pub(crate) position: WritePosition,
    pub(crate) state: QueueState,
}

/// Fences the writes of a queue. Only the last actor that has loaded it can write, and it can leave no write out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WritePosition {
    /// A random number of that actor.
    pub(crate) writer: u64,
    pub(crate) sequence: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StateRecord {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Option<Vec<u8>>,
}

impl StateKey {
    pub(crate) fn with(&self, value: &impl Serialize) -> StateRecord {
        StateRecord {
            value: Some(postcard::to_vec(value).expect("it is plain data")),
            ..self.deleted()
        }
    }

    pub(crate) fn deleted(&self) -> StateRecord {
        StateRecord {
            key: postcard::to_vec(&(VERSION, self)).expect("it is plain data"),
            value: None,
        }
    }

    pub(crate) fn parked(
        generation: QueueGeneration,
        offset: u64,
        parked: Option<Parked>,
    ) -> StateRecord {
        let key = StateKey::Parked(generation, offset);
        parked.map_or_else(|| key.deleted(), |parked| key.with(&parked))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<StateKey, ApiError> {
        decode(bytes.strip_prefix(&[VERSION]).unwrap_or_default())
    }
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    from_postcard(bytes).map_err(|error| {
        let message = format!(
            "a record of __share_group_state is damaged, or is of a later release: {error}"
        );
        ApiError::new(ErrorCode::StorageCorrupt, message)
    })
}

/// Decodes a value that ends with a `QueueState`. Its last two fields may be missing, and are 0 and empty then.
pub(super) fn decode_queue<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    decode(&[bytes, &[0, 0]].concat())
}
