//! Finds the shard that a record belongs to after a split.

use crate::ActorIdentity;
use crate::message::StoredMessage;
use crate::record::{PARKED_KEY, ShardRecord};
use crate::shard::stored_replies::actor_hash;
use pyralog_model::ApiError;
use std::collections::HashMap;

/// It must see the records of a log in their order, because only the messages of a parked range name their actor.
pub(super) struct RecordOwners {
    shards: u32,
    /// By the hash in the keys.
    parked: HashMap<String, ParkedOwner>,
}

struct ParkedOwner {
    shard: u32,
    messages: u64,
}

/// True for the records of actors and of their replies, which no index of the shard lists.
pub(super) fn is_actor_record(key: &str) -> bool {
    owner_hash(key).is_some()
}

/// The hash of the actor, for such a record.
pub(super) fn owner_hash(key: &str) -> Option<u64> {
    actor_hash(key).or_else(|| Some(ActorIdentity::parse(key).ok()?.stable_hash()))
}

impl RecordOwners {
    pub(super) fn new(shards: u32) -> RecordOwners {
        RecordOwners { shards, parked: HashMap::new() }
    }

    /// `None` for the inbox, the timers and the other records that belong to no single actor.
    pub(super) fn shard_of(
        &mut self,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<Option<u32>, ApiError> {
        let Some(rest) = key.strip_prefix(PARKED_KEY).and_then(|it| it.strip_prefix('/')) else {
            return Ok(owner_hash(key).map(|hash| (hash % u64::from(self.shards)) as u32));
        };
        let hash = rest.split_once('/').map_or(rest, |(hash, _)| hash);
        let record = value.map(ShardRecord::decode).transpose()?;
        if let Some(ShardRecord::Messages(messages)) = &record
            && let Some((_, message)) = messages.first()
        {
            let shard = StoredMessage::shard(message, self.shards)?;
            self.parked.entry(hash.to_owned()).or_insert(ParkedOwner { shard, messages: 0 });
        }
        let Some(owner) = self.parked.get_mut(hash) else { return Ok(None) };
        match record {
            Some(ShardRecord::Parked(range)) => owner.messages = range.count(),
            None if hash == rest => owner.messages = 0,
            _ => {}
        }
        Ok(Some(owner.shard))
    }

    /// The parked messages of a shard.
    pub(super) fn parked_in(&self, shard: u32) -> u64 {
        self.parked.values().filter(|it| it.shard == shard).map(|it| it.messages).sum()
    }
}
