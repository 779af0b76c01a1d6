//! When a replica sends heartbeats and when it starts an election, as a state machine without
//! I/O.
//!
//! After the last heartbeat, voters reject other candidates for a *lease*. So a replica that
//! cannot hear the leader does not replace it. A replica does not wait for the election timeout
//! when its connection to the leader is reset: then the leader's process has ended, and the other
//! replicas see the same.
//!
//! ```text
//!  last heartbeat ├───────── election timeout ─────────┼─ 1st ─┼─ 2nd ─┼─ 3rd candidate …
//!                 │   connection reset ├─ 1st ─┼─ 2nd …
//! ```
//!
//! A leader that gets no answers from a majority for one election timeout has *lost its quorum*.
//! It stops its heartbeats and says so, so that the replicas that can still hear it elect another
//! leader. It goes on asking whether they are there. If they answer, it leads on.
//!
//! Safety does not depend on these timers: openraft counts the votes.

use pyralog_env::MonotonicTime;
use std::time::Duration;

/// How soon a group replaces its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ElectionTiming {
    /// A silent leader is replaced after about this time. At least three heartbeat intervals.
    pub election_timeout: Duration,
    /// The interval between the heartbeats of a leader.
    pub heartbeat_interval: Duration,
}

impl ElectionTiming {
    /// How long voters reject other candidates after a heartbeat.
    pub(crate) fn lease(&self) -> Duration {
        self.election_timeout.mul_f64(0.6)
    }

    /// The time between two candidates: enough for one vote on a disk, and a message.
    fn candidate_interval(&self) -> Duration {
        self.election_timeout.mul_f64(0.15)
    }

    /// Allows for different clocks and for messages that are still on their way.
    fn margin(&self) -> Duration {
        self.election_timeout.mul_f64(0.03).max(Duration::from_millis(2))
    }
}

/// What a replica knows about its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ElectionView {
    pub(crate) role: ElectionRole,
    /// The last message from a leader, or from a candidate that got this replica's vote.
    pub(crate) last_heard: MonotonicTime,
    /// The last vote that was refused to this replica.
    pub(crate) rejection: Option<VoteRejection>,
    /// What a leader adds to the interval of its heartbeats.
    pub(crate) extra_interval: Duration,
}

/// The `rank` of a replica is the number of voters that start an election before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionRole {
    /// Has no vote, or is giving up its leadership or its membership.
    Inactive,
    /// `quorum_answered` is when a majority last answered. None if there is no other member.
    Leader {
        quorum_answered: Option<MonotonicTime>,
    },
    /// `leader_gone` is when the leader resigned or the connection to it was reset.
    Follower {
        leader_gone: Option<MonotonicTime>,
        rank: u32,
    },
    /// There is no leader in this term.
    NoLeader {
        rank: u32,
    },
    OnlyVoter,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VoteRejection {
    pub(crate) at: MonotonicTime,
    /// The voter's log is ahead. If false, the voter's lease had not expired.
    pub(crate) candidate_is_behind: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionAction {
    SendHeartbeat,
    /// Ask the other replicas whether they answer. This is no heartbeat.
    ProbeQuorum,
    StartElection,
    /// Call `step` again at this time, or earlier if the view changes.
    WakeAt(MonotonicTime),
}

#[derive(Debug)]
pub(crate) struct ElectionTimer {
    timing: ElectionTiming,
    last_heartbeat: Option<MonotonicTime>,
    has_lost_quorum: bool,
    last_election: Option<MonotonicTime>,
    /// Elections that this replica started since the last leader.
    attempts: u32,
    /// The time of the last `WakeAt`.
    wake: Option<MonotonicTime>,
    /// When this process last continued after a pause.
    resumed: MonotonicTime,
    /// When this replica last led. After that it gives the next leader time to send a heartbeat.
    last_led: MonotonicTime,
}

impl ElectionTimer {
    pub(crate) fn new(timing: ElectionTiming) -> ElectionTimer {
        ElectionTimer {
            timing,
            last_heartbeat: None,
            has_lost_quorum: false,
            last_election: None,
            attempts: 0,
            wake: None,
            resumed: MonotonicTime::default(),
            last_led: MonotonicTime::default(),
        }
    }

    /// Whether this replica leads and gets no answers from a majority.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        self.has_lost_quorum
    }

    /// Adds the actions that are due at `now`.
    pub(crate) fn step(
        &mut self,
        now: MonotonicTime,
        view: &ElectionView,
        actions: &mut Vec<ElectionAction>,
    ) {
        // After this process was paused, heartbeats may still be unread in the socket. An
        // election now would replace a good leader.
        let wake = self.wake.take();
        if wake.is_some_and(|wake| now > wake + self.timing.heartbeat_interval) {
            self.resumed = now;
        }
        self.has_lost_quorum = false;
        match view.role {
            ElectionRole::Inactive => {}
            ElectionRole::Leader { quorum_answered } => {
                (self.last_election, self.attempts, self.last_led) = (None, 0, now);
                if let Some(answered) = quorum_answered {
                    let interval = self.timing.heartbeat_interval + view.extra_interval;
                    self.lead(now, now.since(answered.max(self.resumed)), interval, actions);
                }
            }
            ElectionRole::Follower { .. }
            | ElectionRole::NoLeader { .. }
            | ElectionRole::OnlyVoter => {
                self.last_heartbeat = None;
                let last_heard = view.last_heard.max(self.resumed).max(self.last_led);
                self.follow(now, &ElectionView { last_heard, ..*view }, actions);
            }
        }
    }

    /// Sends heartbeats while a majority has answered within the election timeout. On a slow
    /// disk replicas may be late to answer heartbeats, but a probe needs no write.
    fn lead(
        &mut self,
        now: MonotonicTime,
        silence: Duration,
        heartbeat_interval: Duration,
        actions: &mut Vec<ElectionAction>,
    ) {
        let election_timeout = self.timing.election_timeout;
        self.has_lost_quorum = silence > election_timeout;
        let last = match self.last_heartbeat.filter(|last| *last + heartbeat_interval > now) {
            Some(last) => last,
            None => {
                if silence > election_timeout / 2 {
                    actions.push(ElectionAction::ProbeQuorum);
                }
                if !self.has_lost_quorum {
                    actions.push(ElectionAction::SendHeartbeat);
                }
                now
            }
        };
        let next = last + heartbeat_interval;
        (self.last_heartbeat, self.wake) = (Some(last), Some(next));
        actions.push(ElectionAction::WakeAt(next));
    }

    fn follow(
        &mut self,
        now: MonotonicTime,
        view: &ElectionView,
        actions: &mut Vec<ElectionAction>,
    ) {
        let mut due = self.next_election(view);
        if due <= now {
            (self.last_election, self.attempts) = (Some(now), self.attempts + 1);
            actions.push(ElectionAction::StartElection);
            due = now + self.retry_delay(view);
        }
        self.wake = Some(due);
        actions.push(ElectionAction::WakeAt(due));
    }

    fn next_election(&mut self, view: &ElectionView) -> MonotonicTime {
        let ElectionTiming { election_timeout, .. } = self.timing;
        let (since, delay) = match view.role {
            ElectionRole::OnlyVoter => (MonotonicTime::default(), Duration::ZERO),
            // The last messages of the leader may still arrive.
            ElectionRole::Follower { leader_gone: Some(gone), .. } => (gone, self.timing.margin()),
            ElectionRole::Follower { leader_gone: None, .. } => (view.last_heard, election_timeout),
            _ => (view.last_heard, self.timing.lease() + self.timing.margin()),
        };
        let Some(last_election) = self.last_election.filter(|last| *last >= since) else {
            (self.last_election, self.attempts) = (None, 0);
            return since + delay + self.rank_delay(view);
        };
        let retry = last_election + self.retry_delay(view);
        match view.rejection.filter(|rejection| rejection.at >= last_election) {
            // The voter's lease may expire in a moment, so try again soon.
            Some(VoteRejection { at, candidate_is_behind: false }) => {
                retry.min(at + self.timing.margin() * self.backoff_factor())
            }
            _ => retry,
        }
    }

    /// Leaves time for the other candidates, and more after each attempt for slow disks.
    fn retry_delay(&self, view: &ElectionView) -> Duration {
        self.timing.lease() / 2 * self.backoff_factor() + self.rank_delay(view)
    }

    fn backoff_factor(&self) -> u32 {
        1 << self.attempts.min(5)
    }

    fn rank_delay(&self, view: &ElectionView) -> Duration {
        match view.role {
            ElectionRole::Follower { rank, .. } | ElectionRole::NoLeader { rank } => {
                self.timing.candidate_interval() * rank
            }
            ElectionRole::Inactive | ElectionRole::Leader { .. } | ElectionRole::OnlyVoter => {
                Duration::ZERO
            }
        }
    }
}
