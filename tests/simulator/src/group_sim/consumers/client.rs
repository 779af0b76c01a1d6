//! A client, and its side of the consumer protocol.
//!
//! A coordinator may remove a member that is silent or does not release a partition. So a client
//! counts as a reader only for `TIMEOUT` after the last request that confirmed all its partitions.

use super::{GROUP, LOG, Partitions, Response, TIMEOUT, TOPIC};
use crate::rng::SimRng;
use pyralog_env::MonotonicTime;
use pyralog_groups::*;
use std::sync::Arc;
use std::time::Duration;

pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Consumer,
    /// Classic. The client releases all partitions before it joins.
    Eager,
    /// Classic. The client keeps reading while it joins.
    Cooperative,
}

pub(super) struct Consumer {
    pub(super) number: u64,
    pub(super) protocol: Protocol,
    pub(super) member: String,
    pub(super) instance: Option<String>,
    pub(super) epoch: i32,
    pub(super) owned: Partitions,
    /// The partitions in the last report.
    pub(super) reported: Partitions,
    /// The last assignment. The client takes some time to release other partitions.
    pub(super) assigned: Partitions,
    pub(super) reads_until: MonotonicTime,
    pub(super) paused_until: MonotonicTime,
    /// The client keeps its partitions until it is removed from the group.
    pub(super) never_releases: bool,
    pub(super) caller: Option<CallerId>,
    pub(super) response: Option<Response>,
    pub(super) sent_at: MonotonicTime,
    pub(super) sends_at: MonotonicTime,
    /// The next request is a JoinGroup, or a heartbeat with all fields.
    pub(super) must_join: bool,
    /// Set between JoinGroup and SyncGroup.
    pub(super) joined: Option<JoinGroupResult>,
}

impl Consumer {
    pub(super) fn new(protocol: Protocol, rng: &SimRng) -> Consumer {
        let (number, start) = (rng.next(), MonotonicTime(0));
        let id = (protocol == Protocol::Consumer).then(|| format!("{number:x}"));
        Consumer {
            number,
            protocol,
            instance: id.clone().filter(|_| rng.percent(30)),
            member: id.unwrap_or_default(),
            epoch: 0,
            owned: Partitions::new(),
            reported: Partitions::new(),
            assigned: Partitions::new(),
            reads_until: start,
            paused_until: start,
            never_releases: false,
            caller: None,
            response: None,
            sent_at: start,
            sends_at: start,
            must_join: true,
            joined: None,
        }
    }

    pub(super) fn reading(&self, now: MonotonicTime) -> impl Iterator<Item = u32> {
        self.owned.iter().copied().filter(move |_| now < self.reads_until)
    }

    /// Handles a response and returns the next request, if it is due.
    pub(super) fn act(
        &mut self,
        now: MonotonicTime,
        rng: &SimRng,
        partitions: u32,
    ) -> Option<GroupRequest> {
        if now < self.paused_until {
            return None;
        }
        let is_classic = self.protocol != Protocol::Consumer;
        match self.response.take() {
            Some(response) if is_classic => self.handle_classic_response(now, response),
            Some(response) => self.handle_response(now, response),
            None => {}
        }
        if self.owned.is_subset(&self.assigned) {
            self.owned.clone_from(&self.assigned);
        } else if (is_classic || !self.never_releases) && rng.percent(10) {
            self.owned.clone_from(&self.assigned);
            self.must_join |= is_classic;
        }
        if now < self.sends_at {
            return None;
        }
        (self.sent_at, self.sends_at, self.caller) = (now, now + REQUEST_TIMEOUT, None);
        Some(if is_classic { self.classic_request(partitions) } else { self.heartbeat() })
    }

    pub(super) fn leave(&self, epoch: i32) -> GroupRequest {
        if self.protocol == Protocol::Consumer {
            return GroupRequest::ConsumerHeartbeat(Box::new(self.bare_heartbeat(epoch)));
        }
        let members = vec![LeavingMember { member: self.member.clone(), instance: None }];
        GroupRequest::Leave(LeaveGroup { group: GROUP.into(), members })
    }

    /// Extends the time to read, unless the coordinator waits for a release.
    pub(super) fn confirm(&mut self) {
        if self.reported.is_subset(&self.assigned) {
            self.reads_until = self.sent_at + TIMEOUT;
        }
    }

    pub(super) fn release_all(&mut self) {
        self.owned.clear();
        self.assigned.clear();
        self.never_releases = false;
    }

    fn bare_heartbeat(&self, epoch: i32) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            group: GROUP.into(),
            member: self.member.clone(),
            instance: self.instance.clone(),
            epoch,
            visible_logs: LogVisibility(Arc::new(|_| true)),
            ..ConsumerHeartbeat::default()
        }
    }

    /// Sends only the changed fields, unless the last heartbeat has failed.
    fn heartbeat(&mut self) -> GroupRequest {
        let mut heartbeat = self.bare_heartbeat(self.epoch);
        let is_full = std::mem::replace(&mut self.must_join, true);
        if is_full {
            heartbeat.rebalance_timeout = Some(TIMEOUT);
            heartbeat.topics = Some(vec![LOG.into()]);
            heartbeat.assignor = self.number.is_multiple_of(5).then_some(ServerAssignor::Range);
        }
        if is_full || self.reported != self.owned {
            self.reported.clone_from(&self.owned);
            heartbeat.owned = Some(vec![(TOPIC, self.owned.iter().copied().collect())]);
        }
        GroupRequest::ConsumerHeartbeat(Box::new(heartbeat))
    }

    fn handle_response(&mut self, now: MonotonicTime, response: Response) {
        self.sends_at = now + HEARTBEAT_INTERVAL / 4;
        match response {
            Ok(GroupResponse::Reconciled(result)) => {
                (self.epoch, self.must_join) = (result.epoch, false);
                self.sends_at = now + result.interval.min(HEARTBEAT_INTERVAL);
                if let Some(topics) = result.assignment {
                    self.assigned = topics.into_iter().flat_map(|it| it.partitions).collect();
                }
                self.confirm();
            }
            Err(GroupError::UnknownMember) => {
                self.release_all();
                self.epoch = ConsumerHeartbeat::JOIN;
            }
            Err(
                GroupError::Unavailable(_)
                | GroupError::ConversionDelayed
                | GroupError::UnreleasedInstance,
            ) => {}
            // Lost responses and crashes must not fence a member.
            other => panic!("GROUP: a heartbeat got {other:?}"),
        }
    }
}
