//! Simulates a group whose members use the consumer protocol, the classic protocol, or both.
//!
//! Members come, leave, die, pause and refuse to release partitions. Requests and responses are
//! lost, appends are refused, and the coordinator crashes. The checks use only what clients know:
//!
//! - GROUP: no two clients read a partition at the same time.
//! - ZOMBIE: a commit with an earlier epoch fails if another client reads the partition.
//! - STUCK: after the faults, all partitions are read, in equal shares.

mod classic_client;
mod client;
mod faults;

use super::broker::Broker;
use super::{GroupPlan, moment};
use crate::checker::CheckResult;
use crate::rng::{SimRng, run_seed};
use crate::tally::tally;
use client::{Consumer, Protocol};
use pyralog_env::MonotonicTime;
use pyralog_groups::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const GROUP: &str = "readers";
const LOG: &str = "events";
const TOPIC: TopicId = TopicId([7; 16]);
const STEP: Duration = Duration::from_millis(100);
/// The session timeout and the rebalance timeout of all members.
pub(super) const TIMEOUT: Duration = Duration::from_secs(8);

type Partitions = BTreeSet<u32>;
type Response = Result<GroupResponse, GroupError>;

tally! {
    /// Counts of one or several simulations of the consumer protocol.
    ConsumerTally {
        simulations: "simulations",
        requests: "requests that arrived",
        moves: "partitions that got another reader",
        conversions: "classic groups converted with members",
        returns: "groups that became classic again",
        static_restarts: "static members restarted",
        late_commits: "late commits refused",
        refused_appends: "appends refused",
        crashes: "crashes of the coordinator",
        torn: "appends torn by a crash",
        checkpoints: "checkpoints that cut the log",
    }
}

/// Runs a simulation from a seed.
///
/// # Errors
/// A guarantee was broken. The message contains the seed.
pub fn simulate_consumers(seed: u64, plan: &GroupPlan) -> Result<ConsumerTally, String> {
    run_seed(seed, || {
        let (rng, now) = (SimRng::new(seed ^ 0x848), MonotonicTime(0));
        let mut simulation = ConsumerSimulation {
            broker: Broker::new(&rng, plan.mutation, moment(now)),
            rng,
            now,
            is_quiet: false,
            refuses_until: now,
            partitions: 6,
            clients: Vec::new(),
            classic_percent: 100,
            readers: BTreeMap::new(),
            callers: BTreeMap::new(),
            tally: ConsumerTally { simulations: 1, ..ConsumerTally::default() },
        };
        let result = simulation.run(plan);
        result.map_err(|what| format!("at {:?}: {what}", simulation.now.since(now)))?;
        Ok(simulation.tally)
    })
}

struct ConsumerSimulation {
    rng: SimRng,
    now: MonotonicTime,
    broker: Broker,
    is_quiet: bool,
    /// The log refuses all appends until this time.
    refuses_until: MonotonicTime,
    partitions: u32,
    clients: Vec<Consumer>,
    /// The chance that a new client uses the classic protocol.
    classic_percent: u64,
    /// The last client that read each partition.
    readers: BTreeMap<u32, u64>,
    /// The unanswered requests, with the time of their arrival.
    callers: BTreeMap<CallerId, (MonotonicTime, Expectation)>,
    tally: ConsumerTally,
}

#[derive(PartialEq)]
enum Expectation {
    Any,
    Refusal,
}

impl ConsumerSimulation {
    fn run(&mut self, plan: &GroupPlan) -> CheckResult {
        self.announce_log()?;
        self.run_for(plan.trouble_s)?;
        self.is_quiet = true;
        self.add_client();
        self.run_for(plan.quiet_s / 2)?;
        // A classic leader learns of new partitions when it refreshes its metadata.
        self.clients.iter_mut().for_each(|client| client.must_join = true);
        self.run_for(plan.quiet_s / 2)?;
        let shares = Vec::from_iter(self.clients.iter().map(|it| it.reading(self.now).count()));
        let total = self.partitions as usize;
        let fair = total / shares.len()..=total.div_ceil(shares.len());
        if shares.iter().sum::<usize>() != total || !shares.iter().all(|it| fair.contains(it)) {
            return Err(format!("STUCK: the clients read {shares:?} of {total} partitions"));
        }
        match self.callers.values().any(|(arrived, _)| *arrived + TIMEOUT < self.now) {
            true => Err("STUCK: a request has no response".into()),
            false => Ok(()),
        }
    }

    fn run_for(&mut self, seconds: u64) -> CheckResult {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            self.now = self.now + STEP;
            self.step(CoordinatorInput::Tick)?;
            if self.has_fault(8) {
                self.inject_fault()?;
            }
            for at in 0..self.clients.len() {
                let Some(request) = self.clients[at].act(self.now, &self.rng, self.partitions)
                else {
                    continue;
                };
                if !self.has_fault(5) {
                    self.clients[at].caller = Some(CallerId(self.tally.requests));
                    self.send(request, Expectation::Any)?;
                }
            }
            self.check_readers()?;
            if !self.has_fault(60) {
                self.complete_append()?;
            }
        }
        Ok(())
    }

    fn check_readers(&mut self) -> CheckResult {
        let mut read = Partitions::new();
        for client in &self.clients {
            for partition in client.reading(self.now) {
                if !read.insert(partition) {
                    return Err(format!("GROUP: two clients read partition {partition}"));
                }
                let last = self.readers.insert(partition, client.number);
                self.tally.moves += u64::from(last.is_some_and(|last| last != client.number));
            }
        }
        Ok(())
    }

    fn has_fault(&self, percent: u64) -> bool {
        !self.is_quiet && self.rng.percent(percent)
    }

    fn add_client(&mut self) {
        let protocol = match self.rng.percent(self.classic_percent) {
            true if self.rng.percent(50) => Protocol::Eager,
            true => Protocol::Cooperative,
            false => Protocol::Consumer,
        };
        self.clients.push(Consumer::new(protocol, &self.rng));
    }

    fn announce_log(&mut self) -> CheckResult {
        let log = AssignableLog { id: TOPIC, partitions: self.partitions, is_internal: false };
        self.step(CoordinatorInput::Catalog(Arc::new(LogCatalog::from_iter([(LOG.into(), log)]))))
    }

    fn send(&mut self, request: GroupRequest, expectation: Expectation) -> CheckResult {
        let caller = CallerId(self.tally.requests);
        self.tally.requests += 1;
        self.callers.insert(caller, (self.now, expectation));
        self.step(CoordinatorInput::Request { caller, request })
    }

    fn step(&mut self, input: CoordinatorInput) -> CheckResult {
        let mut effects = Vec::new();
        self.broker.machine.step(moment(self.now), input, &mut effects);
        for effect in effects {
            match effect {
                CoordinatorEffect::Write { id, records } => self.broker.journal.push(id, &records),
                CoordinatorEffect::ReportEviction(_) => {}
                CoordinatorEffect::SendMarkers { .. }
                | CoordinatorEffect::LeaseIds(_)
                | CoordinatorEffect::ReportTimeout(_) => {
                    unreachable!("this simulation has no transactions")
                }
                CoordinatorEffect::Respond { caller, response } => {
                    self.deliver(caller, response)?
                }
            }
        }
        if let Some(records) = self.broker.journal.next(self.broker.machine.stored()) {
            self.broker.in_flight = Some(records);
        }
        Ok(())
    }

    fn deliver(&mut self, caller: CallerId, response: Response) -> CheckResult {
        let (_, expectation) = self.callers.remove(&caller).ok_or("a request got two responses")?;
        if expectation == Expectation::Refusal {
            if response.is_ok() {
                return Err("ZOMBIE: a late commit was accepted for another's partition".into());
            }
            self.tally.late_commits += 1;
        } else if !self.has_fault(5)
            && let Some(client) = self.clients.iter_mut().find(|it| it.caller == Some(caller))
        {
            client.response = Some(response);
        }
        Ok(())
    }

    fn complete_append(&mut self) -> CheckResult {
        if self.broker.in_flight.is_some() && self.has_fault(4) {
            return self.crash();
        }
        let Some(records) = self.broker.in_flight.take() else { return Ok(()) };
        let stored = self.now >= self.refuses_until && !self.has_fault(8);
        let outcome = self.broker.journal.appended(stored.then(|| self.broker.log.append(records)));
        self.tally.refused_appends += u64::from(!stored);
        if let Some(before) = outcome.truncate_before {
            self.broker.log.trim(before);
            self.tally.checkpoints += 1;
        }
        let before = self.classic_members();
        self.step(CoordinatorInput::Written { writes: outcome.writes, stored })?;
        match (before, self.classic_members()) {
            (Some(1..), None) => self.tally.conversions += 1,
            (None, Some(_)) => self.tally.returns += 1,
            _ => {}
        }
        Ok(())
    }

    /// The number of stored members; `None` if the group has the type `consumer`.
    fn classic_members(&self) -> Option<usize> {
        let Some(group) = self.broker.machine.stored().group(GROUP) else { return Some(0) };
        let members = group.generation.as_ref().map_or(0, |generation| generation.members.len());
        group.consumer_group.is_none().then_some(members)
    }
}
