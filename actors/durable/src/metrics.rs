//! Counters of the shards of a node.

use std::sync::atomic::{AtomicU64, Ordering};

/// The work of the keyed and durable actors of a node since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DurableMetrics {
    /// Actors that are in memory now.
    pub active: u64,
    /// Actors that were loaded or started.
    pub activations: u64,
    /// Lookups in `__actors` for activations.
    pub lookups: u64,
    /// Decisions that were committed.
    pub commits: u64,
    /// Repeated commands that were answered from the reply cache.
    pub repeats: u64,
    /// Committed outputs that are not in their logs yet.
    pub outputs_waiting: u64,
    /// Outputs that reached their logs.
    pub outputs_delivered: u64,
    /// Outputs whose log was deleted before they reached it.
    pub outputs_dropped: u64,
    /// Messages and HTTP requests in the inboxes of this node's shards, and parked messages.
    pub messages_waiting: u64,
    /// Messages, timers and HTTP requests that were handled.
    pub messages_handled: u64,
    /// Messages that were copied to the dead-letter log.
    pub dead_letters: u64,
    /// Timers that are not due yet. A cancelled timer counts until it is due.
    pub timers_waiting: u64,
    /// Attempts of HTTP requests that have failed.
    pub request_failures: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ShardCounters {
    pub(crate) active: MetricCell,
    pub(crate) activations: MetricCell,
    pub(crate) lookups: MetricCell,
    pub(crate) commits: MetricCell,
    pub(crate) repeats: MetricCell,
    pub(crate) outputs_waiting: MetricCell,
    pub(crate) outputs_delivered: MetricCell,
    pub(crate) outputs_dropped: MetricCell,
    pub(crate) messages_waiting: MetricCell,
    pub(crate) messages_handled: MetricCell,
    pub(crate) dead_letters: MetricCell,
    pub(crate) timers_waiting: MetricCell,
    pub(crate) request_failures: MetricCell,
}

#[derive(Debug, Default)]
pub(crate) struct MetricCell(AtomicU64);

impl MetricCell {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, value: usize) {
        self.0.store(value as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl DurableMetrics {
    pub(crate) fn sum(shards: &[ShardCounters]) -> DurableMetrics {
        let sum = |cell: fn(&ShardCounters) -> &MetricCell| {
            shards.iter().map(|shard| cell(shard).get()).sum()
        };
        DurableMetrics {
            active: sum(|shard| &shard.active),
            activations: sum(|shard| &shard.activations),
            lookups: sum(|shard| &shard.lookups),
            commits: sum(|shard| &shard.commits),
            repeats: sum(|shard| &shard.repeats),
            outputs_waiting: sum(|shard| &shard.outputs_waiting),
            outputs_delivered: sum(|shard| &shard.outputs_delivered),
            outputs_dropped: sum(|shard| &shard.outputs_dropped),
            messages_waiting: sum(|shard| &shard.messages_waiting),
            messages_handled: sum(|shard| &shard.messages_handled),
            dead_letters: sum(|shard| &shard.dead_letters),
            timers_waiting: sum(|shard| &shard.timers_waiting),
            request_failures: sum(|shard| &shard.request_failures),
        }
    }
}
