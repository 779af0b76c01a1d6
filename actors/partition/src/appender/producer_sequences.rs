//! Checks the sequence numbers of idempotent producers, also against batches in flight.
//!
//! The log knows only the batches that are stored. A producer sends its next batch before the last
//! one is stored, and a retry can arrive while the first try is still in flight. So a batch is
//! checked twice: against the log, and against the log as it will be if all appends in flight
//! succeed.
//!
//! The result of the first check is final. The second one is not, because appends in flight may
//! still be refused. If the batch is the next one of its session it is appended, and would be
//! refused together with them. Otherwise it waits until they are decided.
//!
//! A session that the log does not know may begin at any sequence. Suppose that its first batch is
//! refused because the disk is full. Then the batches that the producer sent behind it must be
//! refused, too: otherwise one of them would begin the session, and every retry of the first batch
//! would be out of order. For this the first refused batch of such a session is remembered.
//!
//! The first batch can also be lost with a leader, while the second one goes to the next leader. That
//! leader cannot tell such a producer from one that continues in a log that was created again, and
//! which would not recover from a final refusal. So it asks for the batch again. A producer repeats its
//! batches in order: either an earlier batch arrives then, or none is missing.

use bytes::Bytes;
use pyralog_log::{ProducerSession, SequenceCheck, SessionBatch, SessionState};
use pyralog_model::{ApiError, BatchHeader, ErrorCode, Offset};
use std::collections::{HashMap, VecDeque};

/// The most refused sessions that are remembered. Beyond it a retry can be refused as out of order.
const REFUSED_SESSIONS_MAX: usize = 10_000;

/// The sessions with batches in flight.
#[derive(Debug, Default)]
pub(super) struct InFlightSessions {
    sessions: HashMap<i64, InFlightSession>,
    /// The end offset and the session of each batch in flight, in the order of the offsets.
    batches: VecDeque<(Offset, i64)>,
    /// The first refused batch of sessions that the log does not know.
    refused: HashMap<i64, SessionBatch>,
}

#[derive(Debug)]
struct InFlightSession {
    /// The session as it will be if all appends in flight succeed.
    session: ProducerSession,
    /// How many batches are in flight.
    batches: usize,
    /// The first batch in flight, if the log did not know the session before.
    first: Option<SessionBatch>,
}

/// The decision about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SequenceDecision {
    Append,
    /// The batch is a retry, and stored at this offset.
    AlreadyStored(Offset),
    /// Wait until the appends in flight are decided. Contains the result if all of them succeed.
    Wait(SequenceCheck),
    Refuse(SequenceCheck),
}

impl InFlightSessions {
    /// Checks a batch. `stored` is the session's state in the log, whose end is `end`.
    pub(super) fn decide(
        &mut self,
        batch: &SessionBatch,
        stored: &SessionState,
        end: Offset,
    ) -> SequenceDecision {
        self.remove_stored(end);
        let check = stored.check(batch);
        match (check, self.sessions.get(&batch.session)) {
            (SequenceCheck::Duplicate { base_offset }, _) => {
                SequenceDecision::AlreadyStored(base_offset)
            }
            (SequenceCheck::DuplicateOld | SequenceCheck::Fenced { .. }, _) => {
                SequenceDecision::Refuse(check)
            }
            (SequenceCheck::Next, None) => match self.refused.get(&batch.session) {
                Some(refused) if *stored == SessionState::Unknown && batch.follows(refused) => {
                    let expect = refused.base_sequence;
                    SequenceDecision::Refuse(SequenceCheck::OutOfOrder { expect })
                }
                _ => SequenceDecision::Append,
            },
            (_, None) => SequenceDecision::Refuse(check),
            (_, Some(in_flight)) => match in_flight.session.check(batch) {
                SequenceCheck::Next => SequenceDecision::Append,
                check => SequenceDecision::Wait(check),
            },
        }
    }

    /// True if a batch of a session that the log does not know must be sent again, because earlier
    /// batches may be missing. The batch is remembered, and may begin the session when it returns.
    pub(super) fn must_be_repeated(&mut self, batch: &SessionBatch) -> bool {
        if batch.base_sequence == 0 || self.sessions.contains_key(&batch.session) {
            return false;
        }
        let is_batch = |known: &SessionBatch| {
            (known.epoch, known.base_sequence) == (batch.epoch, batch.base_sequence)
        };
        if self.refused.get(&batch.session).is_some_and(is_batch) {
            return false;
        }
        self.add_refused(batch);
        // A batch that cannot be remembered would be refused for ever.
        self.refused
            .get(&batch.session)
            .is_some_and(|known| is_batch(known) || batch.follows(known))
    }

    /// The session, if it has batches in flight.
    pub(super) fn get(&self, session: i64) -> Option<ProducerSession> {
        self.sessions.get(&session).map(|in_flight| in_flight.session.clone())
    }

    /// Adds a batch that is queued. `stored` is the session's state in the log.
    pub(super) fn add(&mut self, batch: &SessionBatch, stored: SessionState) {
        let end = batch.base_offset.plus(u64::from(batch.records));
        self.batches.push_back((end, batch.session));
        if let Some(in_flight) = self.sessions.get_mut(&batch.session) {
            in_flight.session.apply(batch);
            in_flight.batches += 1;
            return;
        }
        let first = (stored == SessionState::Unknown).then_some(*batch);
        let in_flight = InFlightSession { session: stored.after(batch), batches: 1, first };
        self.sessions.insert(batch.session, in_flight);
    }

    /// Removes all batches after a refusal. The log knows those that were stored before it.
    pub(super) fn clear(&mut self) {
        self.batches.clear();
        let sessions = std::mem::take(&mut self.sessions);
        let first_batches = sessions.values().filter_map(|in_flight| in_flight.first.as_ref());
        first_batches.for_each(|batch| self.add_refused(batch));
    }

    /// Remembers a refused batch, if it is the first one of its session and epoch.
    pub(super) fn add_refused(&mut self, batch: &SessionBatch) {
        let known = self.refused.get(&batch.session);
        let is_first = known.is_none_or(|known| known.epoch != batch.epoch || known.follows(batch));
        if is_first && self.refused.len() < REFUSED_SESSIONS_MAX {
            self.refused.insert(batch.session, *batch);
        }
    }

    /// Forgets all refused batches: their producers may have given them up.
    pub(super) fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// Removes the batches before `end`, which are stored.
    fn remove_stored(&mut self, end: Offset) {
        while let Some((_, session)) = self.batches.pop_front_if(|(of_batch, _)| *of_batch <= end) {
            let Some(in_flight) = self.sessions.get_mut(&session) else { continue };
            in_flight.batches -= 1;
            if in_flight.batches == 0 {
                self.sessions.remove(&session);
            }
        }
    }
}

/// The session data of an append; `None` if its producer has no session. The offset is not known
/// yet.
pub(super) fn session_batch(
    batches: &[(BatchHeader, Bytes)],
) -> Result<Option<SessionBatch>, ApiError> {
    if batches.iter().all(|(header, _)| header.producer_id < 0) {
        return Ok(None);
    }
    let refuse = |message| Err(ApiError::new(ErrorCode::RequestInvalid, message));
    let [(header, _)] = batches else {
        return refuse("a producer with a session sends one batch for a partition at a time");
    };
    if header.producer_epoch < 0 || header.base_sequence < 0 {
        return refuse("a batch of a producer's session has an epoch and a sequence");
    }
    Ok(Some(session_of(header)))
}

/// The session data in the header of an idempotent producer's batch.
pub(super) fn session_of(header: &BatchHeader) -> SessionBatch {
    SessionBatch {
        session: header.producer_id,
        epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        records: u32::try_from(header.records()).expect("a positive i32"),
        base_offset: Offset::ZERO,
    }
}

/// The error that makes a producer send its unacknowledged batches again, in order.
pub(super) fn request_to_repeat(batch: &SessionBatch) -> ApiError {
    let SessionBatch { session, base_sequence, .. } = batch;
    let message = format!(
        "the partition has no batch of session {session} before sequence {base_sequence}; send all \
         unacknowledged batches again, in order"
    );
    ApiError::new(ErrorCode::Unavailable, message)
}

/// The error for a refused batch.
pub(super) fn refusal(batch: &SessionBatch, check: SequenceCheck) -> ApiError {
    let SessionBatch { session, epoch, base_sequence, .. } = batch;
    match check {
        SequenceCheck::DuplicateOld | SequenceCheck::Duplicate { .. } => ApiError::new(
            ErrorCode::SequenceDuplicate,
            format!(
                "the batch of session {session} with sequence {base_sequence} is stored already, \
                 but before the last five: its offset is not known any more"
            ),
        ),
        SequenceCheck::Fenced { epoch: newer } => ApiError::new(
            ErrorCode::ProducerFenced,
            format!("session {session} has written in epoch {newer}; epoch {epoch} is over"),
        ),
        SequenceCheck::OutOfOrder { expect } => ApiError::new(
            ErrorCode::SequenceGap,
            format!(
                "session {session} sent sequence {base_sequence}, but {expect} is next; the \
                 batches in between were not stored"
            ),
        ),
        SequenceCheck::Next => unreachable!("the next batch of a session is appended"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base_sequence: i32, base_offset: u64) -> SessionBatch {
        let base_offset = Offset(base_offset);
        SessionBatch { session: 9, epoch: 0, base_sequence, records: 2, base_offset }
    }

    #[test]
    fn a_result_that_depends_on_batches_in_flight_waits() {
        let (mut in_flight, unknown) = (InFlightSessions::default(), SessionState::Unknown);
        let end = Offset(10);
        assert_eq!(in_flight.decide(&batch(0, 10), &unknown, end), SequenceDecision::Append);
        in_flight.add(&batch(0, 10), unknown.clone());
        assert_eq!(in_flight.decide(&batch(2, 12), &unknown, end), SequenceDecision::Append);
        in_flight.add(&batch(2, 12), unknown.clone());
        let retry = in_flight.decide(&batch(0, 0), &unknown, end);
        let duplicate = SequenceCheck::Duplicate { base_offset: Offset(10) };
        assert_eq!(retry, SequenceDecision::Wait(duplicate));
        let gap = in_flight.decide(&batch(6, 0), &unknown, end);
        assert_eq!(gap, SequenceDecision::Wait(SequenceCheck::OutOfOrder { expect: 4 }));
        // The first batch is stored, the second one is still in flight.
        let stored = SessionState::Known(unknown.clone().after(&batch(0, 10)));
        let end = Offset(12);
        let retry = in_flight.decide(&batch(0, 0), &stored, end);
        assert_eq!(retry, SequenceDecision::AlreadyStored(Offset(10)));
        assert_eq!(in_flight.decide(&batch(4, 14), &stored, end), SequenceDecision::Append);
        let stored = SessionState::Known(stored.after(&batch(2, 12)));
        let gap = in_flight.decide(&batch(6, 0), &stored, Offset(14));
        assert_eq!(gap, SequenceDecision::Refuse(SequenceCheck::OutOfOrder { expect: 4 }));
        assert!(in_flight.sessions.is_empty() && in_flight.batches.is_empty());
    }

    #[test]
    fn the_batches_behind_a_refused_one_do_not_begin_its_session() {
        let (mut in_flight, unknown) = (InFlightSessions::default(), SessionState::Unknown);
        let end = Offset(10);
        in_flight.add(&batch(6, 10), unknown.clone());
        in_flight.add(&batch(8, 12), unknown.clone());
        in_flight.clear();
        let refused = SequenceDecision::Refuse(SequenceCheck::OutOfOrder { expect: 6 });
        for behind in [batch(8, 0), batch(10, 0)] {
            assert_eq!(in_flight.decide(&behind, &unknown, end), refused);
        }
        // The retry is refused, too. The next retry is stored, and the second batch follows it.
        in_flight.add(&batch(6, 10), unknown.clone());
        in_flight.clear();
        assert_eq!(in_flight.decide(&batch(8, 12), &unknown, end), refused);
        assert_eq!(in_flight.decide(&batch(6, 10), &unknown, end), SequenceDecision::Append);
        let stored = SessionState::Known(unknown.clone().after(&batch(6, 10)));
        let second = in_flight.decide(&batch(8, 12), &stored, Offset(12));
        assert_eq!(second, SequenceDecision::Append);
        // The earliest refused batch counts, also if it arrives last.
        in_flight.add_refused(&batch(4, 0));
        let refused = SequenceDecision::Refuse(SequenceCheck::OutOfOrder { expect: 4 });
        assert_eq!(in_flight.decide(&batch(6, 10), &unknown, end), refused);
        // A new epoch may begin at any sequence, and refused batches are forgotten after a while.
        let next_epoch = SessionBatch { epoch: 1, ..batch(8, 0) };
        assert_eq!(in_flight.decide(&next_epoch, &unknown, end), SequenceDecision::Append);
        in_flight.forget_refused();
        assert_eq!(in_flight.decide(&batch(8, 0), &unknown, end), SequenceDecision::Append);
    }
}
