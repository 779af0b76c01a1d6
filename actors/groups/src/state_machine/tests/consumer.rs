//! Groups of the type `consumer`. This file has the client for their tests.

mod migration;
mod reconciliation;
mod subscriptions;

use super::*;
use crate::log_catalog::{AssignableLog, AssignedTopic, TopicId};

const CONSUMER_SESSION: Duration = Duration::from_secs(45);

/// A member that takes each assignment at once, and reports it with its next heartbeat.
#[derive(Clone)]
struct Client {
    next: ConsumerHeartbeat,
    assignment: Vec<AssignedTopic>,
}

impl Client {
    fn new(id: &str) -> Client {
        let next = ConsumerHeartbeat {
            group: "g".into(),
            member: id.into(),
            rebalance_timeout: Some(REBALANCE),
            topics: Some(vec!["log".into()]),
            visible_logs: LogVisibility(Arc::new(|_| true)),
            ..ConsumerHeartbeat::default()
        };
        Client { next, assignment: Vec::new() }
    }

    fn with(mut self, change: impl FnOnce(&mut ConsumerHeartbeat)) -> Client {
        change(&mut self.next);
        self
    }

    fn request(&self) -> GroupRequest {
        GroupRequest::ConsumerHeartbeat(Box::new(self.next.clone()))
    }

    /// Returns the numbers of the assigned partitions.
    fn beat(&mut self, fixture: &mut Fixture) -> Result<Vec<u32>, GroupError> {
        let GroupResponse::Reconciled(result) = fixture.respond_now(self.request())? else {
            panic!("not the response to a heartbeat");
        };
        let next = &mut self.next;
        (next.rebalance_timeout, next.topics, next.pattern, next.owned) = (None, None, None, None);
        next.epoch = result.epoch;
        if let Some(topics) = result.assignment {
            next.owned = Some(topics.iter().map(|it| (it.id, it.partitions.clone())).collect());
            self.assignment = topics;
        }
        Ok(self.assignment.iter().flat_map(|topic| topic.partitions.clone()).collect())
    }

    #[track_caller]
    fn expect(&mut self, fixture: &mut Fixture, partitions: &[u32]) {
        assert_eq!(self.beat(fixture).as_deref(), Ok(partitions));
    }

    fn leave(self, fixture: &mut Fixture, epoch: i32) {
        self.with(|it| it.epoch = epoch).beat(fixture).unwrap();
    }

    fn commit(&self, fixture: &mut Fixture, number: u32) -> Result<(), GroupError> {
        let mut commit = commit_without_member(5);
        (commit.member, commit.generation) = (self.next.member.clone(), self.next.epoch);
        commit.offsets[0].partition.partition = number;
        fixture.respond_now(GroupRequest::Commit(commit)).map(drop)
    }
}

impl Fixture {
    /// Announces `log` with four partitions.
    fn with_log(mut self) -> Fixture {
        self.set_logs(&[("log", 4)]);
        self
    }

    /// The position of a log is its id.
    fn set_logs(&mut self, logs: &[(&str, u32)]) {
        let logs = logs.iter().zip(0..).map(|(&(name, partitions), at)| {
            let (id, is_internal) = (TopicId([at; 16]), name.starts_with("__"));
            (name.to_owned(), AssignableLog { id, partitions, is_internal })
        });
        self.step(CoordinatorInput::Catalog(Arc::new(logs.collect())));
    }

    fn restarted(mut self) -> Fixture {
        self.restart();
        self.with_log()
    }
}

/// `a` has all partitions, and does not know yet that `b` has joined.
fn second_member_joins() -> (Fixture, Client, Client) {
    let (mut fixture, mut a, mut b) =
        (Fixture::new().with_log(), Client::new("a"), Client::new("b"));
    a.expect(&mut fixture, &[0, 1, 2, 3]);
    b.expect(&mut fixture, &[]);
    (fixture, a, b)
}
