//! The events and effects of a steady chain. None of them waits, so any thread can handle them.

use super::{Replica, ReplicaArguments, ReplicaEvent};
use crate::replication::outbox::Urgency;
use crate::replication::{ReplicaMessage, ReplicaRecords};
use pyralog_log::AppendRequest;
use pyralog_ouroboros::{Chunk, MemberEffect, MemberEvent, MemberMessage};
use ractor::ActorProcessingErr;

impl Replica {
    pub(in crate::replication) fn can_handle_at_once(&self, event: &ReplicaEvent) -> bool {
        use MemberMessage::{Committed, Progress, Records, Stable};
        self.is_steady
            && match event {
                ReplicaEvent::LogChanged => self.new_refusal().is_none(),
                ReplicaEvent::Member(MemberEvent::Received { message, .. }) => {
                    matches!(
                        message,
                        Records { .. } | Stable { .. } | Progress { .. } | Committed { .. }
                    )
                }
                _ => false,
            }
    }

    /// Handles an event up to its first effect that must wait.
    pub(in crate::replication) fn handle_at_once(
        &mut self,
        event: ReplicaEvent,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            ReplicaEvent::Member(event) => self.events.push_back(event),
            ReplicaEvent::LogChanged => self.on_log_changed(),
            other => return Err(format!("only the actor can handle {other:?}").into()),
        }
        if let Some(effect) = self.run_until_wait()? {
            self.effects.push_front(effect);
        }
        self.advance_start();
        self.schedule_tick();
        Ok(())
    }

    pub(in crate::replication) fn has_waiting_effects(&self) -> bool {
        !self.effects.is_empty()
    }

    /// Tells the member the current state of the log. The event itself may be outdated.
    pub(super) fn on_log_changed(&mut self) {
        let log = &self.arguments.log;
        if self.durable.take_new_refusal() {
            self.committed.wake_alarms();
        }
        if self.leads.is_some() && log.withdrawn_epoch() == self.leads {
            self.events.push_back(MemberEvent::Withdrawn);
        }
        self.events.push_back(MemberEvent::Durable(self.durable.get()));
        self.events.extend(log.staged_end().map(MemberEvent::Staged));
        self.look_for_room();
    }

    /// Why the store has refused an append of this follower, unless that is known already.
    pub(super) fn new_refusal(&self) -> Option<String> {
        let is_open = self.leads.is_none() && self.refusal.is_none();
        is_open.then(|| self.durable.refusal(self.generation))?.map(|error| error.to_string())
    }

    /// Gives the queued events to the member, and performs its effects in order. Returns the first effect
    /// that needs the actor.
    pub(super) fn run_until_wait(
        &mut self,
    ) -> Result<Option<MemberEffect<ReplicaRecords>>, ActorProcessingErr> {
        loop {
            let ReplicaArguments { log, links, .. } = &self.arguments;
            match self.effects.pop_front() {
                Some(MemberEffect::Send { to, message }) => {
                    let may_delay = self.is_steady && self.member.may_delay(to, &message);
                    let urgency = if may_delay { Urgency::Delayed } else { Urgency::NextFlush };
                    let sample = match message {
                        MemberMessage::MatchResponse { .. } => self.samples.remove(&to),
                        _ => None,
                    };
                    links.queue(to, log.id(), ReplicaMessage::Member(message, sample), urgency);
                }
                Some(MemberEffect::Append(chunk)) if !self.may_miss_tombstones(&chunk) => {
                    self.append(chunk)?
                }
                Some(MemberEffect::Committed(end)) => {
                    self.committed.advance(log.advance_committed(end))
                }
                Some(MemberEffect::Read { ticket, from, below, bytes_max }) => {
                    let read = self.read(ticket, from..below, bytes_max);
                    self.events.extend(read);
                }
                Some(effect) => return Ok(Some(effect)),
                None => {
                    let Some(event) = self.events.pop_front() else { return Ok(None) };
                    // Both conversions keep the memory.
                    let mut effects = Vec::from(std::mem::take(&mut self.effects));
                    self.member.step(event, &mut effects);
                    self.effects = effects.into();
                }
            }
        }
    }

    /// Queues the records. `ReplicaEvent::LogChanged` follows.
    pub(super) fn append(
        &mut self,
        chunk: Chunk<ReplicaRecords>,
    ) -> Result<(), ActorProcessingErr> {
        let ReplicaRecords { batches, mut memory, log_start, .. } = chunk.payload;
        self.learn_start(log_start);
        if self.has_missed_tombstones {
            return Ok(());
        }
        self.arguments.log.set_follower(true);
        let may_use_reserve = self.may_use_reserve();
        for append in self.position.appends(batches)? {
            let append = AppendRequest { may_use_reserve, ..append };
            let (store, log) = (&self.arguments.store, &self.arguments.log);
            store.queue_received(log, append, &self.durable, memory.take())?;
        }
        Ok(())
    }
}
