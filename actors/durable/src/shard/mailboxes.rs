//! The messages of the inbox that are in memory, by their actors. An actor has one turn for them at a time, so
//! they keep their order. An actor whose first message must wait delays no other actor.

use super::mail::InboxMessage;
use crate::ActorIdentity;
use crate::report::ProblemGuard;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// The messages of one turn.
const TURN_MESSAGES_MAX: usize = 256;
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

    /// Ends a turn. Returns after which pause the caller must request the next one, if messages are left.
    pub(super) fn put_back(
        &mut self,
        actor: &ActorIdentity,
        rest: Vec<InboxMessage>,
        problem: Option<ProblemGuard>,
    ) -> Option<Duration> {
        let mailbox = self.mailbox(actor);
        rest.into_iter().rev().for_each(|message| mailbox.messages.push_front(message));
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
