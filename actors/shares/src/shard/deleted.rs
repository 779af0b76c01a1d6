//! Frees the queues of deleted logs. They stay for some time, because a log can be restored.

use super::earlier::state_key;
use super::queues::record_of;
use super::records::{QueueGeneration, StateKey, WritePosition};
use super::state::ShardState;
use crate::queue::QueueTime;
use crate::queue::stored::QueueState;
use pyralog_model::LogNumber;

/// A current or an earlier queue.
pub(crate) struct CheckedQueue<'a> {
    pub(crate) log: &'a str,
    pub(crate) partition: u32,
    pub(crate) state: &'a QueueState,
    /// The log of the partition's current queue.
    pub(crate) current_log: LogNumber,
}

#[derive(PartialEq)]
enum Cleanup {
    Keep,
    Evict,
    Delete,
}

impl ShardState {
    /// Deletes the queues whose partitions have been deleted for this long. While the memory is full, it also evicts each
    /// such queue whose delayed records exceed its fair share.
    pub(crate) fn forget_deleted(
        &mut self,
        now: QueueTime,
        delay_ms: i64,
        is_deleted: impl Fn(&CheckedQueue) -> bool,
    ) {
        let known = std::mem::take(&mut self.deleted_since_ms);
        let mut decide = |generation: QueueGeneration, queue: CheckedQueue| {
            if !is_deleted(&queue) {
                return Cleanup::Keep;
            }
            let since_ms = known.get(&generation).copied().unwrap_or(now.monotonic_ms);
            self.deleted_since_ms.insert(generation, since_ms);
            let cleanup = if now.monotonic_ms - since_ms >= delay_ms {
                Cleanup::Delete
            } else if self.parked.is_memory_full(generation).unfinished {
                tracing::warn!(
                    log = queue.log,
                    partition = queue.partition,
                    "share_memory is full, so a share group forgets its work in a deleted log"
                );
                Cleanup::Evict
            } else {
                return Cleanup::Keep;
            };
            self.parked.abandon(generation);
            cleanup
        };
        self.earlier.retain(|key, state| {
            let (name, log, partition, generation) = (&key.0, &key.1, key.2, key.3);
            let current = self.groups.get(name).and_then(|it| it.logs.get(log)?.get(&partition));
            let current_log = current.map_or(state.log, |it| it.state.log);
            let cleanup = decide(generation, CheckedQueue { log, partition, state, current_log });
            match cleanup {
                Cleanup::Keep => {}
                Cleanup::Evict => {
                    state.evict();
                    self.unsaved.push(state_key(key.clone()).with(state));
                }
                Cleanup::Delete => self.unsaved.push(state_key(key.clone()).deleted()),
            }
            cleanup != Cleanup::Delete
        });
        for (name, group) in &mut self.groups {
            for (log, queues) in &mut group.logs {
                queues.retain(|&partition, queue| {
                    let (state, current_log) = (&queue.state, queue.state.log);
                    let checked = CheckedQueue { log, partition, state, current_log };
                    let cleanup = decide(queue.generation, checked);
                    match cleanup {
                        Cleanup::Keep => {}
                        Cleanup::Evict => {
                            // This fences a leader that has not heard of the deletion.
                            queue.position = WritePosition::default();
                            queue.state.evict();
                            self.unsaved.push(record_of(name, log, partition, queue));
                        }
                        Cleanup::Delete => {
                            let key = StateKey::Queue(name.clone(), log.clone(), partition);
                            self.unsaved.push(key.deleted());
                        }
                    }
                    cleanup != Cleanup::Delete
                });
            }
        }
    }
}
