//! Copies the actors, messages and timers of one shard out of a sealed log.
//!
//! The functions leave the indexes in the last batch of the writer, so that these are stored with the layout.

use super::SourceLog;
use super::owners::RecordOwners;
use super::writer::SplitWriter;
use crate::inbox::{InboxIndex, chunk_of};
use crate::layout::ShardOrigin;
use crate::message::StoredMessage;
use crate::mutation::DurableMutation;
use crate::record::{Blob, INBOX_KEY, PARKED_KEY, ShardRecord, TIMERS_KEY, bucket_key, chunk_key};
use crate::shard::Shard;
use futures::TryStreamExt;
use pyralog_model::ApiError;

/// Copies the messages and timers of the child, and those of its other records that `is_wanted` accepts.
pub(super) async fn copy_to_child(
    shard: &Shard,
    source: &SourceLog,
    origin: ShardOrigin,
    writer: &mut SplitWriter<'_>,
    is_wanted: fn(&str) -> bool,
) -> Result<(), ApiError> {
    let parked = copy_actors(source, origin, writer, is_wanted).await?;
    let inbox = copy_inbox(shard, source, origin, writer).await?;
    replace_timers(source, origin.child(), origin.shards * 2, writer).await?;
    writer.put(INBOX_KEY, &ShardRecord::Inbox(inbox));
    writer.put(PARKED_KEY, &ShardRecord::ParkedCount(parked));
    Ok(())
}

/// Returns the number of parked messages.
pub(super) async fn copy_actors(
    source: &SourceLog,
    origin: ShardOrigin,
    writer: &mut SplitWriter<'_>,
    is_wanted: fn(&str) -> bool,
) -> Result<u64, ApiError> {
    let (mut owners, mut pages) = (RecordOwners::new(origin.shards * 2), source.pages());
    while let Some(page) = pages.try_next().await? {
        for (key, record) in page.iter().filter(|(key, _)| is_wanted(key)) {
            if owners.shard_of(key, record.value.as_deref())? == Some(origin.child()) {
                writer.put_copy(key, record)?;
                writer.flush_if_full().await?;
            }
        }
    }
    Ok(owners.parked_in(origin.child()))
}

/// The messages keep their queues and their order, and get new numbers.
async fn copy_inbox(
    shard: &Shard,
    source: &SourceLog,
    origin: ShardOrigin,
    writer: &mut SplitWriter<'_>,
) -> Result<InboxIndex, ApiError> {
    let old = source.inbox().await?;
    let mut new = match shard.node.mutation.is(DurableMutation::SourcesAreNotInherited) {
        true => InboxIndex::default(),
        false => old.of_child(origin.parent),
    };
    let queues: Vec<&str> = old.ends().map(|(queue, _)| queue).collect();
    for queue in queues {
        let mut from = 0;
        while let Some(first) = old.first_waiting(queue, from) {
            let mut copied: Vec<(u64, Blob)> = Vec::new();
            for (number, message) in source.chunk_from(queue, first).await? {
                from = number + 1;
                if old.first_waiting(queue, number) == Some(number)
                    && StoredMessage::shard(&message, origin.shards * 2)? == origin.child()
                {
                    copied.push((new.push(queue), message));
                }
            }
            for part in copied.chunk_by(|one, next| chunk_of(one.0) == chunk_of(next.0)) {
                writer.put_delta(
                    &chunk_key(queue, chunk_of(part[0].0)),
                    &ShardRecord::Messages(part.to_vec()),
                );
            }
            writer.flush_if_full().await?;
        }
    }
    Ok(new)
}

/// Writes the timers of shard `number` into free slots. So a parent, which is its own source, can begin again until
/// the new index is stored.
pub(super) async fn replace_timers(
    source: &SourceLog,
    number: u32,
    shards: u32,
    writer: &mut SplitWriter<'_>,
) -> Result<(), ApiError> {
    let old = source.timers().await?;
    let (mut new, moves) =
        (old.clone(), Vec::from_iter(old.slots().into_iter().zip(old.free_slots())));
    for &(slot, free_slot) in &moves {
        let (key, mut count, mut parts) =
            (bucket_key(free_slot), 0, source.waiting_timers(&old, slot));
        writer.remove(&key);
        while let Some(found) = parts.try_next().await? {
            let mut kept = Vec::new();
            for (timer, message) in found {
                if StoredMessage::shard(&message, shards)? == number {
                    kept.push((timer, message));
                }
            }
            if !kept.is_empty() {
                count += kept.len() as u64;
                writer.put_delta(&key, &ShardRecord::TimedMessages(kept));
                writer.flush_if_full().await?;
            }
        }
        new.move_bucket(slot, free_slot, count);
    }
    moves.iter().for_each(|(slot, _)| writer.remove(&bucket_key(*slot)));
    writer.put(TIMERS_KEY, &ShardRecord::Timers(new));
    Ok(())
}
