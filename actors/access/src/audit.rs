//! The events that wait for the audit log. Adding one never waits: repeats are merged, and events beyond a limit
//! are only counted.

use crate::Access;
use crate::access::lock;
use serde::Serialize;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Mutex;
use tokio::sync::Notify;

/// The different events that wait. Only changes may use the second half, so that a flood of other events hides
/// none.
const WAITING_MAX: usize = 2_048;
/// Changes of users, rules and quotas have their own room, because one request can change all rules.
const MANAGEMENT_MAX: usize = 131_072;
/// The operation of these changes.
pub(crate) const MANAGEMENT: &str = "manage";
/// The allowed events whose last time is remembered.
const HOURLY_MAX: usize = 16_384;
const HOUR_MS: u64 = 60 * 60 * 1_000;
const TEXT_BYTES_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AuditOutcome {
    Allowed,
    Denied,
    /// A program has done what a secure node would deny.
    WouldBeDenied,
    /// The queue had no room for `count` events.
    Lost,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct AuditEvent {
    principal: String,
    address: Option<IpAddr>,
    protocol: &'static str,
    operation: String,
    resource: String,
    outcome: AuditOutcome,
}

/// An event with its repeats.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct AuditEntry {
    /// When it happened first, in milliseconds since 1970.
    pub(crate) time: i64,
    #[serde(flatten)]
    event: AuditEvent,
    count: u64,
}

#[derive(Default)]
pub(crate) struct AuditQueue {
    state: Mutex<QueueState>,
    pub(crate) added: Notify,
    /// It is locked while events are taken and not yet written.
    pub(crate) writing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct QueueState {
    entries: Vec<AuditEntry>,
    positions: HashMap<AuditEvent, usize>,
    /// How many of the entries are of the operation `MANAGEMENT`.
    management: usize,
    hourly: HashMap<AuditEvent, i64>,
}

impl AuditEvent {
    pub(crate) fn new(
        principal: &str,
        address: Option<IpAddr>,
        protocol: &'static str,
        operation: &str,
        resource: &str,
        outcome: AuditOutcome,
    ) -> AuditEvent {
        let resource = resource[..resource.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        AuditEvent {
            principal: principal.to_owned(),
            address,
            protocol,
            operation: operation.to_owned(),
            resource,
            outcome,
        }
    }
}

impl AuditQueue {
    /// Returns false if the event is only counted as lost.
    fn add(&self, mut event: AuditEvent, now_ms: i64, room: usize) -> bool {
        let QueueState { entries, positions, management, .. } = &mut *lock(&self.state);
        let fits = match event.operation == MANAGEMENT {
            _ if positions.contains_key(&event) => true,
            true if *management < MANAGEMENT_MAX => {
                *management += 1;
                true
            }
            _ => entries.len() - *management < room,
        };
        if !fits {
            event = AuditEvent::new("", None, "", "", "", AuditOutcome::Lost);
        }
        let position = *positions.entry(event.clone()).or_insert(entries.len());
        match entries.get_mut(position) {
            Some(entry) => entry.count += 1,
            None => entries.push(AuditEntry { time: now_ms, event, count: 1 }),
        }
        self.added.notify_one();
        fits
    }

    fn add_always(&self, event: AuditEvent, now_ms: i64) {
        let is_change = event.outcome == AuditOutcome::Allowed;
        self.add(event, now_ms, if is_change { WAITING_MAX } else { WAITING_MAX / 2 });
    }

    /// Adds the event, unless it was added within the last hour.
    fn add_hourly(&self, event: AuditEvent, now_ms: i64) {
        let last_ms = lock(&self.state).hourly.get(&event).copied();
        if last_ms.is_none_or(|last_ms| last_ms.abs_diff(now_ms) >= HOUR_MS)
            && self.add(event.clone(), now_ms, WAITING_MAX / 2)
        {
            let hourly = &mut lock(&self.state).hourly;
            if hourly.len() >= HOURLY_MAX {
                hourly.clear();
            }
            hourly.insert(event, now_ms);
        }
    }

    pub(crate) fn take(&self) -> Vec<AuditEntry> {
        let mut state = lock(&self.state);
        (state.positions, state.management) = Default::default();
        std::mem::take(&mut state.entries)
    }
}

impl Access {
    pub(crate) fn audit(&self, event: AuditEvent) {
        if self.is_in_use() {
            self.0.audit.add_always(event, self.now_ms());
        }
    }

    pub(crate) fn audit_hourly(&self, event: AuditEvent) {
        if self.is_in_use() {
            self.0.audit.add_hourly(event, self.now_ms());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(number: usize, outcome: AuditOutcome) -> AuditEvent {
        AuditEvent::new("User:a", None, "http", "delete", &number.to_string(), outcome)
    }

    #[test]
    fn a_flood_of_denials_is_counted_and_hides_no_change() {
        let queue = AuditQueue::default();
        for number in 0..10_000 {
            queue.add_always(event(number % 5_000, AuditOutcome::Denied), 1);
        }
        queue.add_always(event(0, AuditOutcome::Allowed), 2);
        let entries = queue.take();
        assert_eq!((entries.len(), entries[0].count), (WAITING_MAX / 2 + 2, 2));
        assert_eq!(entries.iter().map(|entry| entry.count).sum::<u64>(), 10_001);
        assert_eq!(entries.last().unwrap().event, event(0, AuditOutcome::Allowed));
        assert_eq!(queue.take(), []);
    }

    #[test]
    fn many_new_rules_are_all_kept_and_hide_no_other_change() {
        let (queue, allowed) = (AuditQueue::default(), |it| event(it, AuditOutcome::Allowed));
        for number in 0..5_000 {
            queue.add_always(AuditEvent { operation: MANAGEMENT.into(), ..allowed(number) }, 0);
        }
        queue.add_always(allowed(0), 0);
        let entries = queue.take();
        assert_eq!((entries.len(), &entries[5_000].event), (5_001, &allowed(0)));
    }

    #[test]
    fn a_flood_of_reads_hides_no_change_and_a_lost_read_is_added_again() {
        let (queue, allowed) = (AuditQueue::default(), |it| event(it, AuditOutcome::Allowed));
        (0..5_000).for_each(|number| queue.add_hourly(allowed(number), 0));
        queue.add_always(allowed(5_000), 0);
        assert_eq!(queue.take().last().unwrap().event, allowed(5_000));
        let is_added = |number, now_ms| {
            queue.add_hourly(allowed(number), now_ms);
            !queue.take().is_empty()
        };
        assert!(is_added(4_999, 1) && !is_added(0, 1) && is_added(0, HOUR_MS as i64));
    }
}
