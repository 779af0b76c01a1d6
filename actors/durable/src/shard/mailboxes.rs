//! The messages of the inbox that are in memory, by their actors. An actor has one turn for them at a time, so
//! they keep their order. An actor whose first message must wait delays no other actor.

use super::mail::InboxMessage;
use crate::ActorIdentity;
use crate::report::ProblemGuard;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// The messages of one turn.
const TURN_MESSAGES_MAX: usize = 256;
/// The actors of one kind that handle messages at the same time. With a task for each waiting message, the
/// heartbeats of replication would wait so long for their turn that other nodes replace this one.
const TURNS_MAX: usize = 64;
/// The pause before an attempt doubles with each failure, from the first value to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(2));

/// An actor has a mailbox while a turn for its messages runs, or is requested.
#[derive(Default)]
pub(super) struct Mailboxes(HashMap<ActorIdentity, Mailbox>);

#[derive(Default)]
struct Mailbox {
    messages: VecDeque<InboxMessage>,
    failures: u32,
    problem: Option<ProblemGuard>,
}

impl Mailboxes {
    /// Returns true if the caller must request a turn.
    pub(super) fn push(&mut self, actor: &ActorIdentity, message: InboxMessage) -> bool {
        let is_new = !self.0.contains_key(actor);
        self.0.entry(actor.clone()).or_default().messages.push_back(message);
        is_new
    }

    /// The messages for a turn that begins.
    pub(super) fn take(&mut self, actor: &ActorIdentity) -> Vec<InboxMessage> {
        let messages = &mut self.mailbox(actor).messages;
        messages.drain(..messages.len().min(TURN_MESSAGES_MAX)).collect()
    }

    /// All messages of the actor, for the turn of an order. Its mailbox stays.
    pub(super) fn lend(&mut self, actor: &ActorIdentity) -> Vec<InboxMessage> {
        self.0.get_mut(actor).map(|it| it.messages.drain(..).collect()).unwrap_or_default()
    }

    pub(super) fn give_back(&mut self, actor: &ActorIdentity, rest: Vec<InboxMessage>) {
        rest.into_iter().rev().for_each(|it| self.mailbox(actor).messages.push_front(it));
    }

    /// Ends a turn. Returns after which pause the caller must request the next one, if messages are left.
    pub(super) fn put_back(
        &mut self,
        actor: &ActorIdentity,
        rest: Vec<InboxMessage>,
        problem: Option<ProblemGuard>,
    ) -> Option<Duration> {
        self.give_back(actor, rest);
        let mailbox = self.mailbox(actor);
        if mailbox.messages.is_empty() {
            self.0.remove(actor);
            return None;
        }
        let Some(problem) = problem else {
            (mailbox.failures, mailbox.problem) = (0, None);
            return Some(Duration::ZERO);
        };
        mailbox.problem = Some(problem.continuing(mailbox.problem.take()));
        mailbox.failures += 1;
        Some((PAUSES.0 * (1 << mailbox.failures.min(16))).min(PAUSES.1))
    }

    fn mailbox(&mut self, actor: &ActorIdentity) -> &mut Mailbox {
        self.0.get_mut(actor).expect("an actor with a turn for messages has a mailbox")
    }
}

/// Limits the turns for messages, for each kind.
#[derive(Default)]
pub(super) struct TurnSlots(HashMap<String, KindSlots>);

#[derive(Default)]
struct KindSlots {
    taken: usize,
    waiting: VecDeque<ActorIdentity>,
}

impl TurnSlots {
    /// Returns the actor if it has got a slot. Otherwise it waits for one.
    pub(super) fn take(&mut self, actor: ActorIdentity) -> Option<ActorIdentity> {
        let slots = self.0.entry(actor.kind().to_owned()).or_default();
        if slots.taken == TURNS_MAX {
            slots.waiting.push_back(actor);
            return None;
        }
        slots.taken += 1;
        Some(actor)
    }

    /// Frees the slot of an actor. Returns the actor that gets it.
    pub(super) fn release(&mut self, actor: &ActorIdentity) -> Option<ActorIdentity> {
        let slots = self.0.get_mut(actor.kind()).expect("the actor has a slot");
        let next = slots.waiting.pop_front();
        slots.taken -= usize::from(next.is_none());
        if slots.taken == 0 {
            self.0.remove(actor.kind());
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actors_get_the_slots_of_their_kind_in_order() {
        let actor = |kind, key: usize| ActorIdentity::new(kind, &key.to_string()).unwrap();
        let mut slots = TurnSlots::default();
        let admitted = (0..TURNS_MAX + 2).filter_map(|key| slots.take(actor("a", key))).count();
        assert_eq!(admitted, TURNS_MAX);
        assert!(slots.take(actor("b", 0)).is_some());
        assert_eq!(slots.release(&actor("b", 0)), None);
        let next: Vec<_> =
            (0..TURNS_MAX + 2).filter_map(|key| slots.release(&actor("a", key))).collect();
        assert_eq!(next, [actor("a", TURNS_MAX), actor("a", TURNS_MAX + 1)]);
        assert!(slots.0.is_empty());
    }
}
