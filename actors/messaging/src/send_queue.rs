//! The messages and replies that wait for one peer. A state machine without I/O.
//!
//! One batch is in flight at a time, which keeps the order. It carries what queued during the
//! previous one. Each name has its own queue, so a full actor delays no other.

use crate::envelope::MESSAGE_BYTES_MAX;
use crate::mailbox::{MailboxCounter, MailboxLimits};
use crate::protocol::{GroupOutcome, MessageBatch, MessageGroup, QueuedMessage, QueuedReply};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The size of a batch with more than one item. Heartbeats of Raft share the link and wait behind it.
const BATCH_BYTES: usize = 128 * 1024;
/// An upper bound for the encoding of an item, without its body.
const ITEM_OVERHEAD_BYTES: usize = 24;
/// Replies beyond this are dropped, and their callers time out.
const REPLIES_BYTES_MAX: usize = 64 << 20;
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// The bounds of the number of messages for one name in a batch. Refused messages are sent again,
/// so a slow actor gets few at a time.
const WINDOW_MIN: usize = 16;
const WINDOW_MAX: usize = 1_000;
/// The bounds of the delay after a name has accepted nothing.
const DELAY_MIN: Duration = Duration::from_millis(1);
const DELAY_MAX: Duration = Duration::from_millis(64);

const _: () = assert!(MESSAGE_BYTES_MAX + 4_096 < pyralog_cluster::CALL_BYTES_MAX);

#[derive(Debug, Default)]
pub(crate) struct SendQueue {
    replies: VecDeque<QueuedReply>,
    reply_bytes: usize,
    names: BTreeMap<String, NameQueue>,
    /// The name that the last batch ended with. The next batch begins after it.
    last_name: String,
}

#[derive(Debug)]
struct NameQueue {
    messages: VecDeque<QueuedMessage>,
    counter: Arc<MailboxCounter>,
    window: usize,
    delay: Duration,
    delayed_until: Option<Instant>,
}

impl SendQueue {
    /// The bound of the queue of a name. A message needs a permit of it.
    pub(crate) fn counter(&mut self, name: &str) -> Arc<MailboxCounter> {
        Arc::clone(&self.name_queue(name).counter)
    }

    pub(crate) fn push(&mut self, name: &str, message: QueuedMessage) {
        self.name_queue(name).messages.push_back(message);
    }

    /// Returns false if too many replies wait.
    pub(crate) fn push_reply(&mut self, mut reply: QueuedReply) -> bool {
        if let Err(error) = &mut reply.result {
            error.message.truncate(error.message.floor_char_boundary(ERROR_BYTES_MAX));
        }
        let has_room = self.reply_bytes < REPLIES_BYTES_MAX;
        if has_room {
            self.reply_bytes += reply_bytes(&reply);
            self.replies.push_back(reply);
        }
        has_room
    }

    /// True if nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.names.values().all(|queue| queue.messages.is_empty())
    }

    /// When the first delayed name may be tried again.
    pub(crate) fn next_retry(&self) -> Option<Instant> {
        let waiting = self.names.values().filter(|queue| !queue.messages.is_empty());
        waiting.filter_map(|queue| queue.delayed_until).min()
    }

    /// Takes the next batch. Drops the calls for which `is_awaited` is false.
    pub(crate) fn take_batch(
        &mut self,
        now: Instant,
        is_awaited: impl Fn(u64) -> bool,
    ) -> Option<MessageBatch> {
        // A counter with other owners has permits or waiting senders.
        self.names.retain(|_, queue| Arc::strong_count(&queue.counter) > 1);
        let (mut batch, mut room) = (MessageBatch::default(), BatchRoom { used: 0 });
        while let Some(reply) = self.replies.pop_front_if(|reply| room.take(reply_bytes(reply))) {
            self.reply_bytes -= reply_bytes(&reply);
            batch.replies.push(reply);
        }
        let (earlier, later): (Vec<_>, Vec<_>) =
            self.names.iter_mut().partition(|(name, _)| **name <= self.last_name);
        for (name, queue) in later.into_iter().chain(earlier) {
            if queue.delayed_until.is_some_and(|until| now < until) {
                continue;
            }
            queue.messages.retain(|message| message.call.is_none_or(&is_awaited));
            let messages = queue.take(name, &mut room);
            if !messages.is_empty() {
                batch.groups.push(MessageGroup { name: name.clone(), messages });
            } else if !queue.messages.is_empty() {
                // The next batch begins here, so that small messages cannot keep a large one out.
                break;
            }
        }
        if let Some(group) = batch.groups.last() {
            self.last_name.clone_from(&group.name);
        }
        (room.used > 0).then_some(batch)
    }

    /// Applies the peer's response to a group. Returns the messages that cannot be delivered.
    pub(crate) fn complete(
        &mut self,
        now: Instant,
        MessageGroup { name, mut messages }: MessageGroup,
        outcome: GroupOutcome,
    ) -> Vec<QueuedMessage> {
        let GroupOutcome::Accepted(accepted) = outcome else { return messages };
        let refused = messages.split_off(accepted.min(messages.len()));
        let queue = self.name_queue(&name);
        let window = if refused.is_empty() { queue.window } else { messages.len() };
        queue.window = (2 * window).clamp(WINDOW_MIN, WINDOW_MAX);
        if messages.is_empty() {
            queue.delay = (2 * queue.delay).clamp(DELAY_MIN, DELAY_MAX);
            queue.delayed_until = Some(now + queue.delay);
        } else {
            (queue.delay, queue.delayed_until) = (Duration::ZERO, None);
        }
        refused.into_iter().rev().for_each(|message| queue.messages.push_front(message));
        Vec::new()
    }

    /// Takes back a batch that was not sent.
    pub(crate) fn put_back(&mut self, now: Instant, batch: MessageBatch) {
        for reply in batch.replies.into_iter().rev() {
            self.reply_bytes += reply_bytes(&reply);
            self.replies.push_front(reply);
        }
        for group in batch.groups {
            self.complete(now, group, GroupOutcome::Accepted(0));
        }
    }

    /// Removes the calls and returns their numbers.
    pub(crate) fn take_calls(&mut self) -> Vec<u64> {
        let mut calls = Vec::new();
        for queue in self.names.values_mut() {
            calls.extend(queue.messages.iter().filter_map(|message| message.call));
            queue.messages.retain(|message| message.call.is_none());
        }
        calls
    }

    /// Removes everything, and returns the messages.
    pub(crate) fn clear(&mut self) -> Vec<QueuedMessage> {
        (self.replies, self.reply_bytes) = (VecDeque::new(), 0);
        self.names.values_mut().flat_map(|queue| queue.messages.drain(..)).collect()
    }

    fn name_queue(&mut self, name: &str) -> &mut NameQueue {
        if !self.names.contains_key(name) {
            let queue = NameQueue {
                messages: VecDeque::new(),
                counter: MailboxCounter::new(MailboxLimits::default()),
                window: WINDOW_MAX,
                delay: Duration::ZERO,
                delayed_until: None,
            };
            self.names.insert(name.to_owned(), queue);
        }
        self.names.get_mut(name).expect("it was just inserted")
    }
}

impl NameQueue {
    fn take(&mut self, name: &str, room: &mut BatchRoom) -> Vec<QueuedMessage> {
        let mut taken = Vec::new();
        while taken.len() < self.window {
            let header = if taken.is_empty() { name.len() + ITEM_OVERHEAD_BYTES } else { 0 };
            let fits = |message: &mut QueuedMessage| {
                room.take(header + ITEM_OVERHEAD_BYTES + message.envelope.body.len())
            };
            let Some(message) = self.messages.pop_front_if(fits) else { break };
            taken.push(message);
        }
        taken
    }
}

/// The bytes of a batch.
struct BatchRoom {
    used: usize,
}

impl BatchRoom {
    /// Counts an item if it fits. The first item always fits.
    fn take(&mut self, bytes: usize) -> bool {
        let fits = self.used == 0 || self.used + bytes <= BATCH_BYTES;
        self.used += if fits { bytes } else { 0 };
        fits
    }
}

fn reply_bytes(reply: &QueuedReply) -> usize {
    let body = reply.result.as_ref().map_or_else(|error| error.message.len(), |ok| ok.body.len());
    ITEM_OVERHEAD_BYTES + body
}

#[cfg(test)]
mod tests;
