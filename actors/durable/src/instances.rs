//! The active actors of a shard: their waiting messages, and which of them are stopped first.
//!
//! An actor is *busy* while one task has its state, and *idle* otherwise. Messages for a busy actor
//! wait in its queue.

use crate::ActorIdentity;
use pyralog_env::MonotonicTime;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

/// The maximum number of messages that wait for one actor, so that one actor cannot fill the
/// mailbox of its shard.
pub(crate) const WAITING_MAX: usize = 64;

/// The limits beyond which idle actors are evicted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IdleLimits {
    pub(crate) timeout: Duration,
    pub(crate) actors_max: usize,
    pub(crate) bytes_max: usize,
}

/// Actors with messages `M` and states `S`.
#[derive(Debug)]
pub(crate) struct InstanceTable<M, S> {
    instances: HashMap<ActorIdentity, Instance<M, S>>,
    /// The idle actors in the order in which they became idle.
    idle: BTreeMap<u64, (ActorIdentity, MonotonicTime)>,
    next_position: u64,
    idle_bytes: usize,
    limits: IdleLimits,
}

#[derive(Debug)]
enum Instance<M, S> {
    Busy(VecDeque<M>),
    Idle { state: S, bytes: usize, position: u64 },
}

/// What happens to a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission<M, S> {
    /// Handle the message now. The actor is busy until `finish`. The state is `None` if the actor
    /// was not active.
    Run(M, Option<S>),
    Queued,
    Full(M),
}

impl<M, S> InstanceTable<M, S> {
    pub(crate) fn new(limits: IdleLimits) -> InstanceTable<M, S> {
        let (instances, idle) = (HashMap::new(), BTreeMap::new());
        InstanceTable { instances, idle, next_position: 0, idle_bytes: 0, limits }
    }

    pub(crate) fn len(&self) -> usize {
        self.instances.len()
    }

    pub(crate) fn admit(&mut self, actor: &ActorIdentity, message: M) -> Admission<M, S> {
        match self.instances.get_mut(actor) {
            Some(Instance::Busy(waiting)) if waiting.len() >= WAITING_MAX => {
                Admission::Full(message)
            }
            Some(Instance::Busy(waiting)) => {
                waiting.push_back(message);
                Admission::Queued
            }
            _ => Admission::Run(message, self.make_busy(actor)),
        }
    }

    /// Ends a turn and takes back the actor's state with its size, or `None` if the actor has
    /// stopped. If another message waits, the actor stays busy and handles it next.
    pub(crate) fn finish(
        &mut self,
        actor: &ActorIdentity,
        state: Option<(S, usize)>,
        now: MonotonicTime,
    ) -> Option<(M, Option<S>)> {
        let Some(Instance::Busy(waiting)) = self.instances.get_mut(actor) else {
            unreachable!("only a busy actor finishes");
        };
        if let Some(next) = waiting.pop_front() {
            return Some((next, state.map(|(state, _)| state)));
        }
        let Some((state, bytes)) = state else {
            self.instances.remove(actor);
            return None;
        };
        let position = self.next_position;
        self.next_position += 1;
        self.idle_bytes += bytes;
        self.idle.insert(position, (actor.clone(), now));
        self.instances.insert(actor.clone(), Instance::Idle { state, bytes, position });
        None
    }

    /// Returns an actor that is due for eviction. It counts as busy until `finish`, so a new
    /// instance cannot start before the old one has stopped.
    pub(crate) fn evict(&mut self, now: MonotonicTime) -> Option<(ActorIdentity, S)> {
        let (actor, since) = self.idle.first_key_value()?.1.clone();
        let is_due = now.since(since) >= self.limits.timeout
            || self.idle.len() > self.limits.actors_max
            || self.idle_bytes > self.limits.bytes_max;
        let state = is_due.then(|| self.make_busy(&actor)).flatten()?;
        Some((actor, state))
    }

    /// The time until the next actor has been idle for too long.
    pub(crate) fn next_eviction(&self, now: MonotonicTime) -> Option<Duration> {
        let (_, since) = self.idle.first_key_value()?.1;
        Some(self.limits.timeout.saturating_sub(now.since(*since)))
    }

    fn make_busy(&mut self, actor: &ActorIdentity) -> Option<S> {
        match self.instances.insert(actor.clone(), Instance::Busy(VecDeque::new()))? {
            Instance::Idle { state, bytes, position } => {
                self.idle.remove(&position);
                self.idle_bytes -= bytes;
                Some(state)
            }
            Instance::Busy(_) => unreachable!("a busy actor is not started again"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: MonotonicTime = MonotonicTime(0);

    fn table() -> InstanceTable<usize, &'static str> {
        let timeout = Duration::from_secs(60);
        InstanceTable::new(IdleLimits { timeout, actors_max: 2, bytes_max: 100 })
    }

    fn actor(key: &str) -> ActorIdentity {
        ActorIdentity::new("kind", key).unwrap()
    }

    #[test]
    fn an_actor_gets_its_messages_one_at_a_time_and_in_order() {
        let (mut table, ada) = (table(), actor("ada"));
        assert_eq!(table.admit(&ada, 0), Admission::Run(0, None));
        for message in 1..=WAITING_MAX {
            assert_eq!(table.admit(&ada, message), Admission::Queued);
        }
        assert_eq!(table.admit(&ada, 99), Admission::Full(99));
        assert_eq!(table.admit(&actor("bob"), 7), Admission::Run(7, None));
        for message in 1..=WAITING_MAX {
            assert_eq!(table.finish(&ada, Some(("s", 1)), START), Some((message, Some("s"))));
        }
        assert_eq!(table.finish(&ada, Some(("t", 1)), START), None);
        assert_eq!(table.admit(&ada, 5), Admission::Run(5, Some("t")));
    }

    #[test]
    fn the_longest_idle_actor_stops_at_each_limit() {
        let mut table = table();
        let mut run = |key: &'static str, bytes| {
            table.admit(&actor(key), 0);
            table.finish(&actor(key), Some((key, bytes)), START);
            let (evicted, state) = table.evict(START)?;
            table.finish(&evicted, None, START);
            Some(state)
        };
        assert_eq!([run("a", 1), run("b", 1), run("a", 1)], [None; 3]);
        assert_eq!(run("c", 1), Some("b"));
        assert_eq!(run("c", 100), Some("a"));
        let later = START + table.next_eviction(START).unwrap();
        assert_eq!(table.evict(later), Some((actor("c"), "c")));
        assert_eq!(table.admit(&actor("c"), 1), Admission::Queued, "until it has stopped");
        assert_eq!(table.finish(&actor("c"), None, later), Some((1, None)));
        assert_eq!((table.len(), table.next_eviction(later)), (1, None));
    }
}
