//! The stores that follow this one, with flow control. A member sends at most a window of
//! unacknowledged bytes to each of them, so a slow partition does not fill the link.

use super::message::{Chunk, FollowMode, LogEnd, MemberEffect, MemberMessage, Session, Ticket};
use pyralog_model::{Offset, StoreId};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of followers: one successor and the learners. Further stores are refused.
const FOLLOWERS_MAX: usize = 16;
/// Maximum number of unacknowledged messages with records to one follower.
const IN_FLIGHT_MAX: usize = 1_024;
/// The largest window of a learner. A learner always fills its window, and the records of producers wait
/// behind it on the link.
const LEARNER_WINDOW_BYTES_MAX: u32 = 2 << 20;

/// All followers of a member.
#[derive(Debug)]
pub(super) struct Followers {
    window_bytes: u32,
    followers: BTreeMap<StoreId, Follower>,
}

#[derive(Debug)]
struct Follower {
    session: Session,
    mode: FollowMode,
    /// The follower takes records that are not stable yet.
    overlaps: bool,
    /// `None` until the logs match.
    stream: Option<Stream>,
    /// True if the connection was replaced since the session began.
    is_reconnected: bool,
}

#[derive(Debug)]
struct Stream {
    /// The durable end of the follower's log.
    acknowledged: Offset,
    /// The end of the records that were sent.
    sent: Offset,
    /// The last stable end that was sent.
    announced: Offset,
    /// The end and the length of each unacknowledged message.
    in_flight: VecDeque<(Offset, u32)>,
    in_flight_bytes: u64,
    is_reading: bool,
}

impl Followers {
    pub(super) fn new(window_bytes: u32) -> Followers {
        Followers { window_bytes, followers: BTreeMap::new() }
    }

    pub(super) fn clear(&mut self) {
        self.followers.clear();
    }

    pub(super) fn remove(&mut self, store: StoreId) {
        self.followers.remove(&store);
    }

    /// Ends the follower's older session, because it has begun a new one that cannot be served yet.
    pub(super) fn end_before(&mut self, store: StoreId, session: Session) {
        if self.followers.get(&store).is_some_and(|known| known.session < session) {
            self.followers.remove(&store);
        }
    }

    pub(super) fn contains(&self, store: StoreId) -> bool {
        self.followers.contains_key(&store)
    }

    pub(super) fn any_overlaps(&self) -> bool {
        self.followers.values().any(|follower| follower.overlaps)
    }

    /// The durable end of a follower's log, if its stream has begun.
    pub(super) fn acknowledged(&self, store: StoreId) -> Option<Offset> {
        Some(self.followers.get(&store)?.stream.as_ref()?.acknowledged)
    }

    /// Notes a new connection to this store. Its next session may have any number, because a store
    /// that was restored from a backup counts from an earlier one.
    pub(super) fn reconnected(&mut self, store: StoreId) {
        if let Some(follower) = self.followers.get_mut(&store) {
            follower.is_reconnected = true;
        }
    }

    /// Begins a session. Returns false if the request is outdated.
    pub(super) fn begin(
        &mut self,
        store: StoreId,
        session: Session,
        mode: FollowMode,
        overlaps: bool,
    ) -> bool {
        let is_outdated = self.followers.get(&store).is_some_and(|known| {
            let is_earlier = session < known.session && !known.is_reconnected;
            is_earlier || session == known.session && known.stream.is_some()
        });
        let is_full = self.followers.len() >= FOLLOWERS_MAX && !self.contains(store);
        if is_outdated || is_full {
            return false;
        }
        self.followers.insert(
            store,
            Follower { session, mode, overlaps, stream: None, is_reconnected: false },
        );
        true
    }

    /// The mode of a follower, if the ticket belongs to its current session.
    pub(super) fn mode(&self, ticket: Ticket) -> Option<FollowMode> {
        let follower = self.followers.get(&ticket.follower)?;
        (follower.session == ticket.session).then_some(follower.mode)
    }

    /// Notes that the follower has all records below `end`. The first report starts the stream
    /// there.
    pub(super) fn acknowledge(&mut self, store: StoreId, session: Session, end: Offset) {
        let Some(follower) = self.followers.get_mut(&store) else { return };
        if follower.session != session {
            return;
        }
        let stream = follower.stream.get_or_insert_with(|| Stream {
            acknowledged: end,
            sent: end,
            announced: Offset::ZERO,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            is_reading: false,
        });
        stream.acknowledged = stream.acknowledged.max(end);
        while let Some((next, bytes)) = stream.in_flight.front().copied()
            && next <= end
        {
            stream.in_flight.pop_front();
            stream.in_flight_bytes -= u64::from(bytes);
        }
    }

    /// Requests the next records for each follower whose window has room. `served_end` is the end of
    /// the stable records that a follower may have. One that overlaps is told this end, and gets the
    /// records up to `staged_end`.
    pub(super) fn read<P>(
        &mut self,
        served_end: impl Fn(FollowMode) -> Option<Offset>,
        staged_end: Option<Offset>,
        effects: &mut Vec<MemberEffect<P>>,
    ) {
        for (store, follower) in &mut self.followers {
            let (Some(stream), Some(stable)) = (&mut follower.stream, served_end(follower.mode))
            else {
                continue;
            };
            if follower.overlaps && stream.announced < stable.min(stream.sent) {
                stream.announced = stable;
                let message = MemberMessage::Stable { session: follower.session, end: stable };
                effects.push(MemberEffect::Send { to: *store, message });
            }
            let below = staged_end.filter(|_| follower.overlaps).unwrap_or(stable);
            let window_bytes = match follower.mode {
                FollowMode::Learn => self.window_bytes.min(LEARNER_WINDOW_BYTES_MAX),
                FollowMode::Chain | FollowMode::CatchUp => self.window_bytes,
            };
            let room = u64::from(window_bytes).saturating_sub(stream.in_flight_bytes);
            let has_room = room > 0 && stream.in_flight.len() < IN_FLIGHT_MAX;
            if stream.is_reading || !has_room || stream.sent >= below {
                continue;
            }
            stream.is_reading = true;
            effects.push(MemberEffect::Read {
                ticket: Ticket { follower: *store, session: follower.session },
                from: stream.sent,
                below,
                bytes_max: u32::try_from(room).expect("the window has 32 bits"),
            });
        }
    }

    /// Sends records that were read. Without a `source_end`, this member cannot serve now, and the
    /// records will be read again.
    pub(super) fn send<P>(
        &mut self,
        ticket: Ticket,
        chunk: Option<Chunk<P>>,
        source_end: Option<Offset>,
        effects: &mut Vec<MemberEffect<P>>,
    ) -> SendOutcome {
        let Ticket { follower: to, session } = ticket;
        let follower = self.followers.get_mut(&to).filter(|follower| follower.session == session);
        let Some(stream) = follower.and_then(|follower| follower.stream.as_mut()) else {
            return SendOutcome::Done;
        };
        stream.is_reading = false;
        let Some(source_end) = source_end else { return SendOutcome::Done };
        let Some(chunk) = chunk.filter(|chunk| chunk.first == stream.sent) else {
            self.followers.remove(&to);
            return SendOutcome::MustMatchAgain;
        };
        (stream.sent, stream.announced) = (chunk.next, source_end);
        stream.in_flight.push_back((chunk.next, chunk.bytes));
        stream.in_flight_bytes += u64::from(chunk.bytes);
        let message = MemberMessage::Records { session, chunk, source_end };
        effects.push(MemberEffect::Send { to, message });
        SendOutcome::Done
    }

    /// Answers the question of a follower about an epoch.
    pub(super) fn answer<P>(
        &self,
        ticket: Ticket,
        found: Option<LogEnd>,
        log_start: Offset,
        source_end: Offset,
    ) -> MemberEffect<P> {
        let Ticket { follower: to, session } = ticket;
        let overlaps = self.followers.get(&to).is_some_and(|follower| follower.overlaps);
        let message =
            MemberMessage::MatchResponse { session, found, log_start, source_end, overlaps };
        MemberEffect::Send { to, message }
    }
}

/// The result of [`Followers::send`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SendOutcome {
    Done,
    /// The next records of the follower no longer exist here. It must begin a new session.
    MustMatchAgain,
}
