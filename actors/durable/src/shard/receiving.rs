//! Stores the messages that another shard has sent.
//!
//! A sender that is not split yet also sends those of actors that have moved to a child. They are forwarded
//! before the response. So the sender's later messages, which go directly to the child, cannot pass them.

use super::committer::{Commit, CommitSender};
use super::{Shard, respond};
use crate::inbox::forwarded_source;
use crate::message::StoredMessage;
use crate::protocol::{MessageBatch, ShardResponse};
use crate::record::Blob;
use pyralog_messaging::EncodedReply;
use pyralog_model::ApiError;
use std::collections::BTreeMap;

pub(super) async fn store(
    shard: Shard,
    commits: CommitSender,
    mut batch: MessageBatch,
    reply: EncodedReply,
) {
    let stored = match forward(&shard, &mut batch).await {
        Ok(()) => commits.commit(Commit { received: Some(batch), ..Commit::default() }).await,
        Err(error) => Some(Err(error)),
    };
    // Without a response the outcome is unknown, and the sender repeats the batch.
    if let Some(stored) = stored {
        respond(reply, &stored.map_or_else(ShardResponse::Refused, |()| ShardResponse::Accepted));
    }
}

/// Delivers the messages of other shards, and leaves empty ones in their places.
async fn forward(shard: &Shard, batch: &mut MessageBatch) -> Result<(), ApiError> {
    let (count, mut others) = (batch.messages.len(), BTreeMap::new());
    for (at, message) in batch.messages.iter_mut().enumerate().filter(|(_, it)| !it.is_empty()) {
        let target = StoredMessage::shard(message, shard.layout.shards)?;
        if target != shard.number {
            others.entry(target).or_insert_with(|| vec![Blob::default(); count])[at] =
                std::mem::take(message);
        }
    }
    let source = forwarded_source(batch.source, shard.number);
    for (target, messages) in others {
        shard.actors().deliver(target, MessageBatch { source, messages, ..*batch }).await?;
    }
    Ok(())
}
