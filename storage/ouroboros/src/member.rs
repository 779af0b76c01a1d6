//! The role of one store for one partition: head, middle, tail or learner.
//!
//! Records travel from the head to the tail. A record is *stable* at a member when it is durable there
//! and in all members before it. The stable end of the tail is the *commit offset*.
//!
//! The syncs of a chain overlap: a member sends records on while it syncs them, and sends its stable
//! end afterwards. Such records are *staged*. A successor of an earlier release gets only stable
//! records. If the head cannot store staged records, its epoch ends, because no other records may get
//! the same epoch and offsets.
//!
//! A store begins each assignment in these stages:
//!
//! ```text
//!   Stopping ──▶ Stopped ──▶ Asking ◀──▶ Comparing ──▶ Truncating ──▶ Matched
//!                   └───────────────────── head ─────────────────────────▲
//! ```
//!
//! A follower first removes the records that its source does not have (*log matching*, see
//! `following.rs`). Only a store in the stage `Matched` sends records or advances the commit offset.
//!
//! A chain that is shorter than `min_in_sync` commits no new records. Its head must still show all
//! acknowledged ones. If it led the epoch before, it knows where they end. Otherwise any record before
//! the start of the epoch may be acknowledged, so these records count as committed once the tail has
//! them.
//!
//! [`Member`] has no I/O and no clock. Its caller gives it a [`MemberEvent`] and performs the
//! [`MemberEffect`]s in order. After a refused append or truncation, the caller opens the partition
//! again and creates a new `Member`. A store that has lost records needs a new id.
//!
//! ```
//! # use pyralog_model::{LeaderEpoch, Offset, StoreId};
//! # use pyralog_ouroboros::*;
//! // The head of a partition with two copies begins epoch 5.
//! let (head, follower) = (StoreId(1), StoreId(2));
//! let log = LogEnd { epoch: LeaderEpoch(4), end: Offset(100) };
//! let mut member = Member::new(head, MemberIncarnation::default(), log, Offset(0), 1 << 20);
//! let (epoch, start, chain) = (LeaderEpoch(5), Offset(100), vec![head, follower]);
//! let configuration = Configuration { epoch, start, chain, min_in_sync: 1 };
//! let mut effects: Vec<MemberEffect<Vec<u8>>> = Vec::new();
//! member.step(MemberEvent::Assigned(Assignment::Active(configuration)), &mut effects);
//! assert_eq!(effects[0], MemberEffect::Lead { epoch: LeaderEpoch(5) });
//! // Later, the follower reports that it has everything.
//! let message = MemberMessage::Committed { epoch: LeaderEpoch(5), end: Offset(100) };
//! effects.clear();
//! member.step(MemberEvent::Received { from: follower, message }, &mut effects);
//! assert_eq!(effects, [MemberEffect::Committed(Offset(100))]);
//! ```

mod followers;
mod following;
mod message;
mod serving;

pub use message::{
    CatchUp, CaughtUp, Chunk, FollowMode, LogEnd, MemberEffect, MemberEvent, MemberMessage, Sealed,
    Session, Ticket,
};

use crate::mutation::{ActiveMutation, OuroborosMutation};
use crate::{Assignment, Configuration, MemberIncarnation};
use followers::{Followers, SendOutcome};
use pyralog_model::{LeaderEpoch, Offset, StoreId};

/// The state of a partition in one store. See the module docs.
#[derive(Debug)]
pub struct Member {
    store: StoreId,
    incarnation: MemberIncarnation,
    assignment: Assignment,
    /// The order to copy records while the next epoch is being prepared.
    order: Option<CatchUp>,
    stage: Stage,
    /// The end of this store's log, including appends that are not durable yet. At the head, only
    /// `Stopped` updates it.
    log: LogEnd,
    /// The end of the records that are being synced. It is outdated if it is below `durable`.
    staged: Offset,
    durable: Offset,
    committed: Offset,
    /// The end of the source's stable records, as of its last message.
    source_end: Offset,
    /// The start of the source's log, as of its last `MatchResponse`.
    source_start: Offset,
    /// The source may send records that are not stable yet.
    source_overlaps: bool,
    /// This head has withdrawn staged records in its current epoch.
    has_withdrawn: bool,
    /// The tail has sent its commit offset in the current epoch.
    has_heard_tail: bool,
    /// The number of the last session.
    session: u64,
    /// The last epoch in which this store has served reads.
    served_epoch: Option<LeaderEpoch>,
    /// How often this learner has changed its source in this epoch.
    source_changes: usize,
    followers: Followers,
    mutation: ActiveMutation,
}

/// The progress of a store in its current assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Appends or truncations may be in flight.
    Stopping,
    /// No append or truncation is in flight.
    Stopped,
    /// Waits for the source to say where this epoch ends.
    Asking { last_epoch: LeaderEpoch },
    /// Looks for the epoch that the source has named.
    Comparing { theirs: Option<LogEnd>, log_start: Offset },
    /// Removes records that the source does not have.
    Truncating,
    /// The log is a prefix of the source's log, or this is the head.
    Matched,
    /// An invariant was violated. The member does nothing more.
    Failed,
}

impl Member {
    /// A member without a role. `log` is the state of the log in this generation. `committed` is the
    /// last known commit offset, or 0. `window_bytes` limits the unacknowledged bytes to each
    /// follower; a single batch may exceed it.
    pub fn new(
        store: StoreId,
        incarnation: MemberIncarnation,
        log: LogEnd,
        committed: Offset,
        window_bytes: u32,
    ) -> Member {
        Member {
            store,
            incarnation,
            assignment: Assignment::Idle,
            order: None,
            stage: Stage::Stopped,
            log,
            staged: log.end,
            durable: log.end,
            committed: committed.min(log.end),
            source_end: Offset::ZERO,
            source_start: Offset::ZERO,
            source_overlaps: false,
            has_withdrawn: false,
            has_heard_tail: false,
            session: 0,
            served_epoch: None,
            source_changes: 0,
            followers: Followers::new(window_bytes.max(1)),
            mutation: ActiveMutation::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn with_mutation(self, mutation: Option<OuroborosMutation>) -> Member {
        Member { mutation: ActiveMutation::new(mutation), ..self }
    }

    /// The epoch in which this store is a member of the chain and has matched its log.
    pub fn matched_epoch(&self) -> Option<LeaderEpoch> {
        let active = self.configuration()?;
        let is_matched = self.stage == Stage::Matched && active.place(self.store).is_some();
        is_matched.then_some(active.epoch)
    }

    /// Identifies this run of the partition.
    pub fn incarnation(&self) -> MemberIncarnation {
        self.incarnation
    }

    /// All records below this offset are committed.
    pub fn committed(&self) -> Offset {
        self.committed
    }

    /// True if this is the head and it knows all committed records of earlier epochs. Only then it
    /// serves reads and starts group coordinators.
    pub fn serves_reads(&self) -> bool {
        let knows_committed = |active: &Configuration| {
            active.head() == self.store
                && (self.committed >= active.start || self.keeps_commit_offset(active))
        };
        self.stage == Stage::Matched && self.configuration().is_some_and(knows_committed)
    }

    /// True if this is the head and its commit offset covers all that earlier heads have acknowledged or shown. Every
    /// member has these records, so the first commit offset of the tail does. Later records of earlier epochs may still
    /// be committed.
    pub fn knows_acknowledged(&self) -> bool {
        let is_head = self.configuration().is_some_and(|active| active.head() == self.store);
        let has_heard_tail =
            self.has_heard_tail || self.mutation.is(OuroborosMutation::HeadServesBeforeTail);
        self.serves_reads() || is_head && self.stage == Stage::Matched && has_heard_tail
    }

    /// True if the chain is too short for commits, and this store was also the head of the previous
    /// epoch. It then sent the last acknowledgement itself, so its commit offset is exact.
    fn keeps_commit_offset(&self, active: &Configuration) -> bool {
        let has_led = self.served_epoch.is_some_and(|served| served.0 + 1 == active.epoch.0);
        has_led && active.head() == self.store && !active.can_commit()
    }

    /// True if the chain is long enough for commits. Otherwise, refuse writes that wait for them, also
    /// repeated ones.
    pub fn can_commit(&self) -> bool {
        self.configuration().is_some_and(Configuration::can_commit)
    }

    /// The current role of this store.
    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// True if this store is a member of an active chain.
    pub fn is_in_chain(&self) -> bool {
        self.configuration().is_some_and(|active| active.place(self.store).is_some())
    }

    /// The store that this one follows.
    pub fn source_store(&self) -> Option<StoreId> {
        self.source().map(|source| source.store)
    }

    /// True if the successor takes staged records. Otherwise [`MemberEvent::Staged`] has no effect.
    pub fn sends_staged(&self) -> bool {
        self.followers.any_overlaps()
    }

    /// True if no acknowledgement waits for this message, so that it may wait for others to share a packet.
    pub fn may_delay<P>(&self, to: StoreId, message: &MemberMessage<P>) -> bool {
        match (message, self.configuration()) {
            // Earlier releases have small windows, and a learner is limited by its window.
            (MemberMessage::Progress { .. }, _) => self.source_overlaps,
            (MemberMessage::Committed { .. }, Some(active)) => active.head() != to,
            _ => false,
        }
    }

    /// True if this store follows a chain that it is not a member of.
    pub fn is_learner(&self) -> bool {
        self.source().is_some_and(|source| source.mode == FollowMode::Learn)
    }

    /// The member that this one waits for, with its offset. That is the successor while it lacks
    /// records, or else the tail while its commit offset is missing. If the result does not change
    /// for some time, report that store to the controller.
    pub fn lagging_member(&self) -> Option<(StoreId, Offset)> {
        let active = self.configuration().filter(|_| self.stage == Stage::Matched)?;
        let successor = active.successor(self.store)?;
        let end = self.followers.acknowledged(successor).unwrap_or_default();
        if end < self.stable() {
            return Some((successor, end));
        }
        let waits = active.can_commit() && self.committed < self.stable();
        waits.then(|| (active.tail(), self.committed))
    }

    /// True if this store waits for no other one. Otherwise, repeat [`MemberEvent::Retry`], and watch
    /// [`lagging_member`](Member::lagging_member) and [`learner_lag`](Member::learner_lag).
    pub fn is_settled(&self) -> bool {
        match &self.assignment {
            Assignment::Idle => true,
            Assignment::Active(_) => {
                self.is_in_chain()
                    && self.stage == Stage::Matched
                    && !self.has_withdrawn
                    && self.lagging_member().is_none()
            }
            Assignment::Replaced { .. } | Assignment::Sealing { .. } => false,
        }
    }

    /// The number of committed records that this learner lacks. `None` if the store is no learner,
    /// or its log does not match yet.
    pub fn learner_lag(&self) -> Option<u64> {
        let is_matched = self.is_learner() && self.stage == Stage::Matched;
        is_matched.then(|| self.source_end.0.saturating_sub(self.durable.0))
    }

    /// Handles an event. Adds at most three effects for each other store, and four more.
    pub fn step<P>(&mut self, event: MemberEvent<P>, effects: &mut Vec<MemberEffect<P>>) {
        if self.stage == Stage::Failed {
            return;
        }
        match event {
            MemberEvent::Assigned(assignment) => self.assign(assignment, effects),
            MemberEvent::CatchUp(order) => self.catch_up(order, effects),
            MemberEvent::Connected(store) => self.on_connected(store, effects),
            MemberEvent::Received { from, message } => self.on_message(from, message, effects),
            MemberEvent::Staged(end) => {
                if self.stage == Stage::Matched && end > self.staged {
                    self.staged = end;
                    self.read_for_followers(effects);
                }
            }
            MemberEvent::Withdrawn if self.has_withdrawn => {}
            MemberEvent::Withdrawn => self.on_withdrawn(effects),
            MemberEvent::Diverged => self.fail("an epoch was used twice", effects),
            MemberEvent::Durable(end) => {
                if end > self.durable {
                    self.durable = end;
                    self.on_progress(effects);
                }
            }
            MemberEvent::Stopped(log) => {
                if self.stage == Stage::Stopping {
                    (self.log, self.durable) = (log, log.end);
                    self.begin(effects);
                }
            }
            MemberEvent::Truncated(log) => {
                if self.stage == Stage::Truncating {
                    (self.log, self.durable) = (log, log.end);
                    self.on_matched(effects);
                }
            }
            MemberEvent::EpochEnd { ticket, found, log_start } => {
                self.on_epoch_end(ticket, found, log_start, effects)
            }
            MemberEvent::Read { ticket, chunk } => {
                let mode = self.followers.mode(ticket);
                let source_end = mode.and_then(|mode| self.served_end(mode));
                let outcome = self.followers.send(ticket, chunk, source_end, effects);
                if outcome == SendOutcome::MustMatchAgain {
                    self.send_ready(ticket.follower, effects);
                }
                self.read_for_followers(effects);
            }
            MemberEvent::ReadFailed(ticket) => self.on_read_failed(ticket, effects),
            MemberEvent::ChangeSource => {
                if self.is_learner() {
                    self.source_changes += 1;
                    self.stop(effects);
                }
            }
            // Reports the end of the log again, also if the log is still growing.
            MemberEvent::Retry if self.is_sealed_member() => self.stop(effects),
            MemberEvent::Retry if self.has_withdrawn => self.on_withdrawn(effects),
            MemberEvent::Retry => match self.stage {
                Stage::Asking { last_epoch } => self.send_request(last_epoch, effects),
                Stage::Stopped => self.begin(effects),
                _ => {}
            },
        }
    }

    fn configuration(&self) -> Option<&Configuration> {
        match &self.assignment {
            Assignment::Active(configuration) => Some(configuration),
            _ => None,
        }
    }

    fn assign<P>(&mut self, assignment: Assignment, effects: &mut Vec<MemberEffect<P>>) {
        if let Assignment::Sealing { epoch, .. } = assignment
            && self.mutation.is(OuroborosMutation::SealIgnored)
            && self.stage == Stage::Matched
        {
            let log = LogEnd { epoch: self.log.epoch, end: self.durable };
            return effects.push(MemberEffect::ReportSealed(Sealed { log, ..self.report(epoch) }));
        }
        if assignment != self.assignment {
            if self.serves_reads() {
                self.served_epoch = self.configuration().map(|active| active.epoch);
            }
            self.assignment = assignment;
            self.order = None;
            self.source_changes = 0;
            (self.has_withdrawn, self.has_heard_tail) = (false, false);
            self.followers.clear();
            self.stop(effects);
        }
    }

    fn report(&self, epoch: LeaderEpoch) -> Sealed {
        let (incarnation, log, committed) = (self.incarnation, self.log, self.committed);
        Sealed { epoch, incarnation, log, committed, has_crashed: false }
    }

    /// True if this store has stopped the partition and was a member of the last chain.
    fn is_sealed_member(&self) -> bool {
        matches!(self.assignment, Assignment::Sealing { eligible: true, .. })
    }

    fn catch_up<P>(&mut self, order: CatchUp, effects: &mut Vec<MemberEffect<P>>) {
        if self.is_sealed_member() {
            return self.extend_log(order, effects);
        }
        if self.assignment != (Assignment::Sealing { epoch: order.epoch, eligible: false }) {
            return;
        }
        if self.order == Some(order) {
            return self.report_caught_up(effects);
        }
        self.order = Some(order);
        if self.mutation.is(OuroborosMutation::CaughtUpByLength) && self.log.end >= order.start {
            let incarnation = self.incarnation;
            return effects.push(MemberEffect::ReportCaughtUp(CaughtUp { order, incarnation }));
        }
        self.stop(effects);
    }

    /// Copies the last records of another member, to become the head of the next epoch. The store
    /// removes no records until that epoch begins, so a log that has diverged stays unchanged.
    fn extend_log<P>(&mut self, order: CatchUp, effects: &mut Vec<MemberEffect<P>>) {
        let is_sealing =
            self.assignment == Assignment::Sealing { epoch: order.epoch, eligible: true };
        if is_sealing && self.stage == Stage::Stopped && order.start > self.log.end {
            self.order = Some(order);
            self.ask(self.log.epoch, effects);
        }
    }

    /// Waits for appends and truncations in flight, and then restarts the current assignment.
    fn stop<P>(&mut self, effects: &mut Vec<MemberEffect<P>>) {
        match self.stage {
            Stage::Stopping | Stage::Failed => {}
            Stage::Stopped | Stage::Asking { .. } | Stage::Comparing { .. } => self.begin(effects),
            Stage::Truncating | Stage::Matched => {
                self.stage = Stage::Stopping;
                effects.push(MemberEffect::Stop);
            }
        }
    }

    /// Begins the current assignment. No append or truncation may be in flight.
    fn begin<P>(&mut self, effects: &mut Vec<MemberEffect<P>>) {
        self.stage = Stage::Stopped;
        (self.staged, self.source_overlaps) = (Offset::ZERO, false);
        if !self.mutation.is(OuroborosMutation::SessionContinues) {
            self.session += 1; // Records of the previous session may still arrive.
        }
        match &self.assignment {
            Assignment::Idle => {}
            Assignment::Replaced { epoch } => {
                effects.push(MemberEffect::ProposeSeal { epoch: *epoch })
            }
            Assignment::Sealing { epoch, eligible }
                if *eligible || self.mutation.is(OuroborosMutation::LearnerIsSource) =>
            {
                effects.push(MemberEffect::ReportSealed(self.report(*epoch)));
                self.order = None;
            }
            Assignment::Sealing { .. } => {
                if self.order.is_some() {
                    self.ask(self.log.epoch, effects);
                }
            }
            Assignment::Active(active) if active.head() == self.store => {
                if active.start > self.log.end {
                    return self.fail("the head has lost records before its epoch", effects);
                }
                if active.start < self.log.end || active.epoch < self.log.epoch {
                    // The controller that began this epoch did not know the last records of this
                    // log, or a roll-back has removed their epoch from the table.
                    return effects.push(MemberEffect::ProposeSeal { epoch: active.epoch });
                }
                if !active.can_commit() && !self.keeps_commit_offset(active) {
                    // Refuse waiting producers. Their records will count as committed, but are in
                    // too few stores to be acknowledged.
                    effects.push(MemberEffect::Follow { head: self.store });
                }
                effects.push(MemberEffect::Lead { epoch: active.epoch });
                self.on_matched(effects);
            }
            Assignment::Active(active) => {
                effects.push(MemberEffect::Follow { head: active.head() });
                self.ask(self.log.epoch, effects);
            }
        }
    }

    fn fail<P>(&mut self, reason: &'static str, effects: &mut Vec<MemberEffect<P>>) {
        self.stage = Stage::Failed;
        effects.push(MemberEffect::Fail(reason));
    }

    fn on_connected<P>(&mut self, store: StoreId, effects: &mut Vec<MemberEffect<P>>) {
        self.followers.reconnected(store);
        if self.source().is_some_and(|source| source.store == store) {
            self.stop(effects);
        } else if self.configuration().is_some_and(|active| active.place(store).is_some()) {
            self.announce(store, effects);
        }
    }

    fn on_message<P>(
        &mut self,
        from: StoreId,
        message: MemberMessage<P>,
        effects: &mut Vec<MemberEffect<P>>,
    ) {
        match message {
            MemberMessage::Ready { epoch } => self.on_ready(from, epoch, effects),
            MemberMessage::MatchRequest { session, epoch, mode, last_epoch, overlaps } => {
                let overlaps = overlaps && mode == FollowMode::Chain;
                if !self.serves(from, epoch, mode) {
                    self.followers.end_before(from, session);
                } else if self.followers.begin(from, session, mode, overlaps) {
                    let ticket = Ticket { follower: from, session };
                    effects.push(MemberEffect::FindEpochEnd { ticket, epoch: last_epoch });
                }
            }
            MemberMessage::MatchResponse { session, found, log_start, source_end, overlaps } => {
                // The disk of the source can have gone back since the controller gave the order.
                let has_gone_back = self.order.is_some_and(|order| source_end < order.start)
                    && !self.mutation.is(OuroborosMutation::RolledBackSourceFollowed);
                if self.is_current(session) && !has_gone_back {
                    (self.source_end, self.source_overlaps) = (source_end, overlaps);
                    self.on_match_response(found, log_start, effects);
                }
            }
            MemberMessage::Progress { session, end } => {
                self.followers.acknowledge(from, session, end);
                self.read_for_followers(effects);
            }
            MemberMessage::Records { session, chunk, source_end } => {
                if self.is_current(session) {
                    self.on_source_end(source_end, effects);
                    self.on_records(chunk, effects);
                }
            }
            MemberMessage::Stable { session, end } => {
                if self.is_current(session) {
                    self.on_source_end(end, effects);
                }
            }
            MemberMessage::Committed { epoch, end } => {
                let is_valid = self.stage == Stage::Matched
                    && self.configuration().is_some_and(|active| {
                        active.epoch == epoch
                            && active.tail() == from
                            && active.place(self.store).is_some()
                            && !self.keeps_commit_offset(active)
                    });
                if is_valid {
                    self.has_heard_tail = true;
                    self.commit(end.min(self.durable), effects);
                }
            }
        }
    }
}
