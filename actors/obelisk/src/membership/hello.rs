//! The messages by which two Obelisks introduce themselves before they vote for each other. Both
//! are `{version u16, body}` in postcard.

use pyralog_consensus::GroupKnowledge;
use pyralog_model::{StartToken, StoreId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const VERSION: u16 = 2;
/// The maximum size of a message.
const BYTES_MAX: usize = 64 * 1024;

/// An Obelisk and the state of its data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ObeliskHello {
    pub(crate) name: String,
    pub(crate) store: StoreId,
    /// The data directory contains no votes and no entries.
    pub(crate) pristine: bool,
    /// The stores of all configured Obelisks, this one included, in order. Empty until all of them
    /// have answered.
    pub(crate) discovered: Vec<StoreId>,
    /// The term and the index of the last entry.
    pub(crate) last: (u64, u64),
    /// Votes and entries that the receiver must not contradict.
    pub(crate) known: GroupKnowledge,
    /// The tokens of the last starts, the present one included.
    pub(crate) tokens: Vec<StartToken>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ObeliskHelloReply {
    pub(crate) from: ObeliskHello,
    /// The receiver's data directory was restored to an old state, so it must not vote.
    pub(crate) rolled_back: bool,
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(VERSION, message)).expect("plain data always encodes")
}

/// Decodes bytes from a peer. `None` if they are invalid.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    if bytes.len() > BYTES_MAX {
        return None;
    }
    let (version, body) = postcard::take_from_bytes::<u16>(bytes).ok()?;
    (version == VERSION).then(|| postcard::from_bytes(body).ok()).flatten()
}
