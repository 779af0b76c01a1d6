//! The bound of a mailbox. ractor's mailboxes have no bound and no length, so each message
//! carries a permit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// Waiting senders are woken when the mailbox is half empty, so that they send many messages for
/// one wake-up. An actor that defers its replies may never get there, so they also check this often.
const RECHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The low bits of the counter hold bytes, the high bits messages.
const BYTES_BITS: u32 = 36;
const ONE_MESSAGE: u64 = 1 << BYTES_BITS;

/// How much may wait for an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MailboxLimits {
    /// The number of messages.
    pub messages_max: u32,
    /// The bytes of encoded messages. The last message may exceed the limit, so that small
    /// messages cannot keep a large one out.
    pub bytes_max: u32,
}

impl Default for MailboxLimits {
    /// 1,000 messages and 1 MiB.
    fn default() -> MailboxLimits {
        MailboxLimits { messages_max: 1_000, bytes_max: 1 << 20 }
    }
}

/// Counts the messages of a mailbox and their bytes.
#[derive(Debug)]
pub(crate) struct MailboxCounter {
    limits: MailboxLimits,
    used: AtomicU64,
    handled: AtomicU64,
    has_room: Notify,
}

/// The place of one message in a mailbox. Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct MailboxPermit {
    counter: Arc<MailboxCounter>,
    amount: u64,
    is_used: bool,
}

impl MailboxPermit {
    /// Frees the place of a message that was not sent.
    pub(crate) fn cancel(mut self) {
        self.is_used = false;
    }
}

impl MailboxCounter {
    pub(crate) fn new(limits: MailboxLimits) -> Arc<MailboxCounter> {
        let (used, handled) = Default::default();
        Arc::new(MailboxCounter { limits, used, handled, has_room: Notify::new() })
    }

    /// The number of messages that have a permit.
    pub(crate) fn messages(&self) -> u64 {
        self.used.load(Ordering::Relaxed) >> BYTES_BITS
    }

    /// The number of messages that have left the mailbox.
    pub(crate) fn handled(&self) -> u64 {
        self.handled.load(Ordering::Relaxed)
    }

    pub(crate) fn try_acquire(self: &Arc<Self>, bytes: usize) -> Option<MailboxPermit> {
        let amount = ONE_MESSAGE + bytes as u64;
        let add = |used| self.is_below(used, 1).then_some(used + amount);
        self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(MailboxPermit { counter: Arc::clone(self), amount, is_used: true })
    }

    /// Waits until there is room, or a short while has passed.
    pub(crate) async fn wait_for_room(&self) {
        let has_room = self.has_room.notified();
        if !self.is_below(self.used.load(Ordering::Relaxed), 1) {
            let _ = tokio::time::timeout(RECHECK_INTERVAL, has_room).await;
        }
    }

    /// True if messages and bytes are below their limits divided by `divisor`.
    fn is_below(&self, used: u64, divisor: u64) -> bool {
        (used >> BYTES_BITS) * divisor < u64::from(self.limits.messages_max)
            && (used % ONE_MESSAGE) * divisor < u64::from(self.limits.bytes_max)
    }
}

impl Drop for MailboxPermit {
    fn drop(&mut self) {
        let counter = &self.counter;
        counter.handled.fetch_add(u64::from(self.is_used), Ordering::Relaxed);
        let before = counter.used.fetch_sub(self.amount, Ordering::Relaxed);
        if !counter.is_below(before, 2) && counter.is_below(before - self.amount, 2) {
            counter.has_room.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_and_bytes_are_limited() {
        let counter = MailboxCounter::new(MailboxLimits { messages_max: 3, bytes_max: 100 });
        let small: Vec<_> = std::iter::from_fn(|| counter.try_acquire(1)).collect();
        assert_eq!(small.len(), 3);
        drop(small);
        let large = (counter.try_acquire(99).unwrap(), counter.try_acquire(5_000).unwrap());
        assert!(counter.try_acquire(0).is_none());
        drop(large);
        assert_eq!(counter.used.load(Ordering::Relaxed), 0);
    }
}
