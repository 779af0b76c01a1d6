//! The messages that have arrived at a shard and are not handled yet.
//!
//! Each *queue* numbers its messages. 256 numbers form a *chunk*, whose messages are the deltas of one key.
//! The [`InboxIndex`] says which numbers wait. A commit that handles a message also has the index without
//! it, so the message is handled exactly once.
//!
//! A backlog stays on the disk. The [`InboxWindow`] of a queue limits the messages that are in memory.

use crate::request_queues::is_own_queue;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

const CHUNK_MESSAGES: u64 = 256;
/// The messages of a queue that are in memory, and their size.
const WINDOW_MESSAGES: usize = 1_024;
const WINDOW_BYTES: usize = 1 << 20;
/// A shard has up to 32 queues of single actors. Together they get about twice the memory of one other queue.
const OWN_QUEUE_DIVISOR: usize = 16;

/// The bits of a source above the number of the sending shard name the shard that has forwarded its messages.
const FORWARDER_SHIFT: u32 = 16;

/// The state of an inbox. It is stored in postcard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InboxIndex {
    /// The session of each sending shard, and the number of its next message.
    sources: BTreeMap<u32, (u64, u64)>,
    queues: BTreeMap<String, QueueIndex>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct QueueIndex {
    next: u64,
    /// The ranges of the numbers that wait: their ends by their starts.
    waiting: BTreeMap<u64, u64>,
}

/// The chunk with this number of a message.
pub(crate) fn chunk_of(number: u64) -> u64 {
    number / CHUNK_MESSAGES
}

/// The source of messages that `shard` forwards. They keep the numbers of the shard that they were sent to.
pub(crate) fn forwarded_source(source: u32, shard: u32) -> u32 {
    if source >> FORWARDER_SHIFT == 0 { source | ((shard + 1) << FORWARDER_SHIFT) } else { source }
}

impl InboxIndex {
    /// The empty inbox of a child. It recognises the messages that its parent has received before the split.
    pub(crate) fn of_child(&self, parent: u32) -> InboxIndex {
        let sources =
            self.sources.iter().map(|(source, next)| (forwarded_source(*source, parent), *next));
        InboxIndex { sources: sources.collect(), queues: BTreeMap::new() }
    }

    /// Accepts the messages with these numbers from a shard. Returns how many of the first ones are repeats.
    pub(crate) fn accept(&mut self, source: u32, session: u64, numbers: Range<u64>) -> usize {
        let known = self.sources.entry(source).or_insert((session, numbers.start));
        if session > known.0 {
            *known = (session, numbers.start);
        }
        // The source has delivered all messages of an earlier session before it began the next one.
        let next = if session < known.0 { numbers.end } else { known.1 };
        *known = (session, numbers.end).max(*known);
        (next.clamp(numbers.start, numbers.end) - numbers.start) as usize
    }

    /// Adds a message to a queue, and returns its number.
    pub(crate) fn push(&mut self, queue: &str) -> u64 {
        if !self.queues.contains_key(queue) {
            self.queues.insert(queue.to_owned(), QueueIndex::default());
        }
        let QueueIndex { next, waiting } = self.queues.get_mut(queue).expect("it was inserted");
        match waiting.values_mut().next_back().filter(|end| **end == *next) {
            Some(end) => *end += 1,
            None => drop(waiting.insert(*next, *next + 1)),
        }
        *next += 1;
        *next - 1
    }

    /// Marks a message as handled.
    ///
    /// # Panics
    /// It does not wait.
    pub(crate) fn remove(&mut self, queue: &str, number: u64) {
        let waiting = &mut self.queues.get_mut(queue).expect("the queue has the message").waiting;
        let range = waiting.range(..=number).next_back().map(|(start, end)| *start..*end);
        let range = range.filter(|it| it.contains(&number)).expect("a message is handled once");
        waiting.remove(&range.start);
        let parts = [(range.start, number), (number + 1, range.end)];
        waiting.extend(parts.into_iter().filter(|(start, end)| start < end));
    }

    /// Drops the queues without messages. Their numbers begin at 0 again, so that their keys are used again.
    pub(crate) fn drop_empty_queues(&mut self) {
        self.queues.retain(|_, queue| !queue.waiting.is_empty());
    }

    /// The lowest number from `from` on that waits.
    pub(crate) fn first_waiting(&self, queue: &str, from: u64) -> Option<u64> {
        let waiting = &self.queues.get(queue)?.waiting;
        match waiting.range(..=from).next_back() {
            Some((_, end)) if from < *end => Some(from),
            _ => waiting.range(from..).next().map(|(start, _)| *start),
        }
    }

    /// True if a message of this chunk waits.
    pub(crate) fn has_chunk(&self, queue: &str, chunk: u64) -> bool {
        self.first_waiting(queue, chunk * CHUNK_MESSAGES).is_some_and(|it| chunk_of(it) == chunk)
    }

    /// The chunks in which messages wait.
    pub(crate) fn chunks(&self, queue: &str) -> Vec<u64> {
        let first_from =
            |chunk: u64| self.first_waiting(queue, chunk * CHUNK_MESSAGES).map(chunk_of);
        std::iter::successors(first_from(0), |chunk| first_from(chunk + 1)).collect()
    }

    /// The queues with the number that their next message gets.
    pub(crate) fn ends(&self) -> impl Iterator<Item = (&str, u64)> {
        self.queues.iter().map(|(name, queue)| (name.as_str(), queue.next))
    }

    /// The queues with the numbers of their messages.
    pub(crate) fn lengths(&self) -> impl Iterator<Item = (&str, u64)> {
        let length =
            |queue: &QueueIndex| queue.waiting.iter().map(|(start, end)| end - start).sum();
        self.queues.iter().map(move |(name, queue)| (name.as_str(), length(queue)))
    }
}

/// The messages of a queue that are in memory.
#[derive(Debug, Default)]
pub(crate) struct InboxWindow {
    /// Each waiting message with a lower number is in memory.
    end: u64,
    messages: usize,
    bytes: usize,
    /// True while a chunk is read from the disk.
    pub(crate) is_loading: bool,
}

impl InboxWindow {
    /// Returns true if the message is the next one of its queue, and is in memory from now on.
    pub(crate) fn admit(
        &mut self,
        index: &InboxIndex,
        queue: &str,
        number: u64,
        bytes: usize,
    ) -> bool {
        let (messages_max, bytes_max) = window_limits(queue);
        let is_admitted = self.messages < messages_max
            && self.bytes < bytes_max
            && index.first_waiting(queue, self.end) == Some(number);
        if is_admitted {
            (self.end, self.messages, self.bytes) =
                (number + 1, self.messages + 1, self.bytes + bytes);
        }
        is_admitted
    }

    /// Frees the memory of a message that was handled.
    pub(crate) fn release(&mut self, bytes: usize) {
        (self.messages, self.bytes) = (self.messages - 1, self.bytes - bytes);
    }

    /// True if messages wait on the disk, and the window has no room to load them.
    pub(crate) fn is_full(&self, index: &InboxIndex, queue: &str) -> bool {
        !self.has_room_for_load(queue) && index.first_waiting(queue, self.end).is_some()
    }

    /// The next message that must be read from the disk, if there is room for it.
    pub(crate) fn next_to_load(&self, index: &InboxIndex, queue: &str) -> Option<u64> {
        index
            .first_waiting(queue, self.end)
            .filter(|_| self.has_room_for_load(queue) && !self.is_loading)
    }

    /// A load for each handled message would read the same chunk again and again.
    fn has_room_for_load(&self, queue: &str) -> bool {
        let (messages_max, bytes_max) = window_limits(queue);
        let room_min = messages_max.min(CHUNK_MESSAGES as usize) / 4;
        self.bytes < bytes_max && self.messages + room_min <= messages_max
    }
}

/// The most messages of a queue in memory, and their size.
fn window_limits(queue: &str) -> (usize, usize) {
    let divisor = if is_own_queue(queue) { OWN_QUEUE_DIVISOR } else { 1 };
    (WINDOW_MESSAGES / divisor, WINDOW_BYTES / divisor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_env::sim::SeededRandom;
    use std::collections::BTreeSet;

    #[test]
    fn repeats_and_deliveries_of_earlier_sessions_are_recognised() {
        let mut index = InboxIndex::default();
        for (source, session, numbers, repeats) in [
            (1, 7, 0..3, 0),
            (1, 7, 0..2, 2),
            (1, 7, 1..5, 2),
            (2, 7, 0..1, 0),
            (1, 9, 2..4, 0),
            (1, 7, 5..8, 3),
            (1, 9, 3..6, 1),
            (1, 9, 8..9, 0),
        ] {
            assert_eq!(index.accept(source, session, numbers.clone()), repeats, "{numbers:?}");
        }
    }

    #[test]
    fn the_queue_of_one_actor_has_a_small_window() {
        for (queue, expect) in [("http/a:80", 1_024), ("http/a:80/@7", 64)] {
            let (mut index, mut window) = (InboxIndex::default(), InboxWindow::default());
            let numbers: Vec<_> = (0..2_000).map(|_| index.push(queue)).collect();
            let admitted = numbers.iter().filter(|it| window.admit(&index, queue, **it, 1)).count();
            assert_eq!((admitted, window.is_full(&index, queue)), (expect, true));
        }
    }

    #[test]
    fn the_index_knows_which_numbers_wait() {
        let (mut random, mut index, mut model) =
            (SeededRandom::new(1), InboxIndex::default(), BTreeSet::new());
        for _ in 0..5_000 {
            if random.below(100) < 55 {
                assert!(model.insert(index.push("a")));
            } else if let Some(&number) = model.iter().nth(random.below(20) as usize) {
                index.remove("a", number);
                model.remove(&number);
            }
            let from = random.below(3_000);
            assert_eq!(index.first_waiting("a", from), model.range(from..).next().copied());
            let chunk = chunk_of(from);
            assert_eq!(index.has_chunk("a", chunk), model.iter().any(|it| chunk_of(*it) == chunk));
        }
        assert_eq!(index.lengths().collect::<Vec<_>>(), [("a", model.len() as u64)]);
    }
}
