//! Keeps the reply for an idempotency key, or for the call of a trigger, after the cache of its actor has evicted it.
//!
//! The commit that evicts a reply stores it under a record key of its own. The *sweep* reads the log one
//! retention time behind its end, and writes tombstones for these records.
//!
//! The record key has the day of the actor's newest evicted reply. So an idempotency key that is used again
//! after its time gets another record key, and a late tombstone cannot remove the new reply.
//!
//! A trigger can be stopped for any time. So the record key of its call has no day, and the sweep writes the
//! record again until a later call has shown that the trigger has committed its position.

use super::Shard;
use super::committer::{Commit, OwnRecord};
use super::dispatcher::TurnContext;
use crate::record::{ShardRecord, malformed};
use crate::reply_cache::{CacheLookup, CachedReply, CommandId, ReplyCache};
use crate::{ActorIdentity, RecordCall};
use futures::future::try_join_all;
use pyralog_model::{ApiError, Offset};
use pyralog_shen::VisibleRecord;
use std::collections::{BTreeSet, HashMap};
use std::fmt::Display;
use std::time::Duration;
use tokio::time::sleep;
use twox_hash::XxHash3_128;

const REPLY_KEY_PREFIX: &str = "shard/replies/";
const SWEPT_KEY: &str = "shard/replies";
/// Replaces the day in the record key of a trigger's call.
const CALLS: &str = "calls";
/// The records that one step of the sweep reads.
const STEP_RECORDS_MAX: usize = 4_096;
/// A step also ends after this many bytes of replies to triggers.
const STEP_BYTES_MAX: usize = 512 << 10;
/// A sweep that has caught up rests for this part of the retention time, which is 5 minutes of a day.
const SWEEPS_PER_RETENTION: u32 = 288;
/// The pause between the steps of a sweep that is behind.
const STEP_PAUSE: Duration = Duration::from_millis(50);

/// The record for an evicted reply, if its command has an idempotency key or comes from a trigger.
pub(super) fn record_of(
    shard: &Shard,
    actor: &ActorIdentity,
    cache: &ReplyCache,
    reply: CachedReply,
) -> Option<OwnRecord> {
    let key = match reply.id() {
        CommandId::Lane { .. } => return None,
        CommandId::Key { key, .. } => {
            record_key(cache.forgotten_until()? / retention_ms(shard), actor, key)
        }
        CommandId::Record(call) => call_key(actor, call),
    };
    Some(OwnRecord { key, value: Some(ShardRecord::Reply(reply).encode()) })
}

/// Looks for a command that is not in the cache. `None` if no reply is stored for its idempotency key.
pub(super) async fn lookup(
    context: &TurnContext,
    actor: &ActorIdentity,
    cache: &ReplyCache,
    id: &CommandId,
) -> Result<Option<CacheLookup>, ApiError> {
    let (shard, retention_ms) = (&context.shard, retention_ms(&context.shard));
    let evicted_ms = cache.forgotten_until().filter(|it| *it >= expired_before(shard));
    let keys: Vec<String> = match (id, evicted_ms) {
        // An actor that was deleted does not know that it has had replies.
        (CommandId::Record(call), _) => vec![call_key(actor, call)],
        (CommandId::Key { key, .. }, Some(evicted_ms)) => {
            // A clock that was ahead may have moved the actor's day past the keys that were stored before.
            let days = [evicted_ms, evicted_ms.min(shard.node.cluster_time_ms())]
                .map(|it| it / retention_ms);
            let days: BTreeSet<i64> = days.into_iter().flat_map(|day| [day - 1, day]).collect();
            days.into_iter().rev().map(|day| record_key(day, actor, key)).collect()
        }
        _ => return Ok(None),
    };
    for found in try_join_all(keys.iter().map(|key| context.log.find(key, 1))).await? {
        let Some(value) = found.first().filter(|value| !value.is_empty()) else { continue };
        return match ShardRecord::decode(value)? {
            ShardRecord::Reply(reply) if reply.id() == id || matches!(id, CommandId::Record(_)) => {
                Ok(Some(CacheLookup::Replied(reply.envelope())))
            }
            ShardRecord::Reply(_) => Ok(Some(CacheLookup::KeyReused)),
            _ => Err(malformed("a stored reply has another type")),
        };
    }
    Ok(None)
}

/// Removes old replies as long as the shard runs.
pub(super) async fn sweep(context: &TurnContext) -> ! {
    let mut committed = CommittedPositions::new();
    loop {
        sleep(context.shard.node.settings.reply_retention / SWEEPS_PER_RETENTION).await;
        if let Err(error) = sweep_expired(context, &mut committed).await {
            context.shard.vitals.set_last_error(&format!("old replies were not removed: {error}"));
        }
    }
}

/// The highest `committed` that the sweep has seen for each source of calls.
type CommittedPositions = HashMap<u64, u64>;

async fn sweep_expired(
    context: &TurnContext,
    committed: &mut CommittedPositions,
) -> Result<(), ApiError> {
    let mut position = match context.log.last(SWEPT_KEY).await? {
        Some(ShardRecord::RepliesSwept(position)) => position,
        Some(_) => return Err(malformed("the position of the sweep has another type")),
        None => Offset::ZERO,
    };
    loop {
        let SweepStep { mut own_records, next, is_last } =
            read_step(context, position, committed).await?;
        // An idle shard writes nothing. It reads its last page again instead.
        if !is_last || !own_records.is_empty() {
            let value = Some(ShardRecord::RepliesSwept(next).encode());
            own_records.push(OwnRecord { key: SWEPT_KEY.to_owned(), value });
            let commit = Commit { own_records, ..Commit::default() };
            context.commits.commit_or_fail(commit).await?;
        }
        if is_last {
            return Ok(());
        }
        position = next;
        sleep(STEP_PAUSE).await;
    }
}

struct SweepStep {
    /// Tombstones, and the replies that must stay.
    own_records: Vec<OwnRecord>,
    next: Offset,
    /// True if no expired record follows.
    is_last: bool,
}

async fn read_step(
    context: &TurnContext,
    from: Offset,
    committed: &mut CommittedPositions,
) -> Result<SweepStep, ApiError> {
    let shard = &context.shard;
    // A record from a clock that was far ahead must not stop the sweep. If it is a reply, it stays.
    let recent = expired_before(shard)..shard.node.cluster_time_ms() + retention_ms(shard);
    let mut reader = context.log.partition.reader(from).await?;
    let (mut own_records, mut calls, mut count, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
    let (next, is_last) = loop {
        let Some(VisibleRecord { offset, record, .. }) = reader.next_record()? else {
            break (reader.position(), reader.position() >= reader.watermarks().high);
        };
        let is_last = recent.contains(&record.timestamp);
        if is_last || count == STEP_RECORDS_MAX || bytes >= STEP_BYTES_MAX {
            break (offset, is_last);
        }
        count += 1;
        let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
        if let Some(rest) = key.strip_prefix(REPLY_KEY_PREFIX)
            && let Some(value) = &record.value
            && record.timestamp < recent.start
        {
            if rest.starts_with(CALLS)
                && let Ok(ShardRecord::Reply(reply)) = ShardRecord::decode(value)
                && let CommandId::Record(call) = *reply.id()
            {
                let position = committed.entry(call.source).or_default();
                *position = call.committed.max(*position);
                bytes += value.len();
                calls.push((call, key.into_owned(), value.to_vec()));
            } else {
                own_records.push(OwnRecord { key: key.into_owned(), value: None });
            }
        }
    };
    // The records of an actor that has moved to a child are removed together.
    let is_own = |hash: u64| hash % u64::from(shard.layout.shards) == u64::from(shard.number);
    calls.retain(|(_, key, _)| actor_hash(key).is_some_and(is_own));
    own_records.extend(calls.into_iter().map(|(call, key, value)| {
        let may_repeat = call.position >= committed[&call.source];
        OwnRecord { key, value: may_repeat.then_some(value) }
    }));
    Ok(SweepStep { own_records, next, is_last })
}

/// Both clocks must agree, so that one wrong clock ends no key early.
fn expired_before(shard: &Shard) -> i64 {
    shard.now().min(shard.node.cluster_time_ms()) - retention_ms(shard)
}

fn retention_ms(shard: &Shard) -> i64 {
    shard.node.settings.reply_retention.as_millis() as i64
}

/// All attempts of a trigger's call have the same key.
fn call_key(actor: &ActorIdentity, call: &RecordCall) -> String {
    record_key(CALLS, actor, &format!("{}/{}/{}", call.source, call.position, call.number))
}

/// The hash of the actor selects its shard.
fn record_key(day: impl Display, actor: &ActorIdentity, key: &str) -> String {
    let hash = XxHash3_128::oneshot(format!("{actor}\0{key}").as_bytes());
    format!("{REPLY_KEY_PREFIX}{day}/{:x}/{hash:x}", actor.stable_hash())
}

/// The hash of the actor, if the key is that of a stored reply.
pub(super) fn actor_hash(key: &str) -> Option<u64> {
    u64::from_str_radix(key.strip_prefix(REPLY_KEY_PREFIX)?.split('/').nth(1)?, 16).ok()
}
