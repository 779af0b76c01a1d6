//! Simulates the coordinator of a consumer group, its log, and clients that join, leave, pause,
//! crash and return. The network is unreliable.
//!
//! ```text
//!  chaos ──▶ Client ══ Link (delays, loses, repeats) ══▶ Broker: coordinator, append queue
//!              │                                            │            │
//!              └── records that it read ──▶ Checker ◀─ responses         ▼
//!                                                      SimulatedLog: refuses, is torn
//! ```
//!
//! The checker sees requests arrive and responses leave, and the records that clients read. A
//! simulation ends with a quiet phase, after which every record must be read and committed.

mod behaviour;
mod broker;
mod chaos;
mod checker;
mod client;
mod consumers;
mod link;
mod quiet;
mod standalone;
mod transactions;

use crate::checker::CheckResult;
use crate::rng::{SimRng, run_seed};
use crate::tally::tally;
use broker::Broker;
use checker::Checker;
use client::Client;
pub use consumers::{ConsumerTally, simulate_consumers};
use link::Link;
use pyralog_env::{MonotonicTime, WallMillis};
use pyralog_groups::{
    CallerId, CoordinatorTime, GroupError, GroupMutation, GroupRequest, GroupResponse,
};
use standalone::StandaloneClient;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
pub use transactions::{TransactionBug, TransactionTally, simulate_transactions};

/// The partitions of the log that the clients read.
const PARTITIONS: u32 = 3;
/// The start time of a simulation, in 2027.
const BEGIN_MS: i64 = 1_800_000_000_000;

/// The length of a simulation, and its planted bug.
#[derive(Debug, Clone, Copy)]
pub struct GroupPlan {
    /// Seconds with faults.
    pub trouble_s: u64,
    /// Seconds without faults after them.
    pub quiet_s: u64,
    /// A planted bug.
    pub mutation: Option<GroupMutation>,
}

impl Default for GroupPlan {
    fn default() -> GroupPlan {
        GroupPlan { trouble_s: 120, quiet_s: 120, mutation: None }
    }
}

tally! {
    /// Counts of one or several group simulations.
    GroupTally {
        simulations: "simulations",
        requests: "requests that arrived",
        repeated: "requests that arrived twice",
        lost_requests: "requests lost",
        lost_answers: "answers lost",
        stalls: "links stalled",
        generations: "generations announced",
        joined: "answers to joins",
        synced: "assignments given",
        returns: "static members back without a rebalance",
        take_overs: "instances taken over from a living client",
        fenced: "requests of instances shut out",
        unknown: "requests of members put out",
        old_generations: "requests of old generations",
        commits: "commits acknowledged",
        refused_commits: "commits refused with an old or unknown member",
        fetches: "fetches checked",
        read: "records read",
        read_again: "records read again",
        appends: "appends stored",
        refused_appends: "appends refused",
        crashes: "crashes of the coordinator",
        torn: "appends torn by a crash",
        checkpoints: "checkpoints that cut the log",
        busy: "clients busy beyond a rebalance",
        deaths: "clients that died",
        leaves: "clients that left",
        arrivals: "clients that came",
        successors: "logs made again under their name",
        gone: "acknowledged for a log that was gone",
    }
}

/// Runs a simulation from a seed.
///
/// # Errors
/// A guarantee was broken. The message contains the seed.
pub fn simulate_groups(seed: u64, plan: &GroupPlan) -> Result<GroupTally, String> {
    run_seed(seed, || {
        let mut simulation = GroupSimulation::new(seed, plan);
        let result = simulation.run_plan(plan);
        result
            .map_err(|what| format!("at {:?}: {what}", simulation.now.since(MonotonicTime(0))))?;
        Ok(simulation.tally)
    })
}

/// The sender of a request: a client of the group, or the standalone client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    Client(usize),
    StandaloneClient,
}

/// A request in transit.
#[derive(Debug, Clone)]
struct SentRequest {
    sender: Sender,
    number: u64,
    request: GroupRequest,
}

/// An event in the future.
#[derive(Debug)]
enum Event {
    Arrives(SentRequest),
    Answers { sender: Sender, number: u64, answer: Result<GroupResponse, GroupError> },
    Decided { process_id: u64 },
    Alarm { process_id: u64 },
    LogsChanged { process_id: u64 },
    Wake(usize),
    WakeStandalone,
    Chaos,
}

struct GroupSimulation {
    rng: SimRng,
    now: MonotonicTime,
    events: BTreeMap<(MonotonicTime, u64), Event>,
    event_next: u64,
    broker: Broker,
    clients: Vec<Client>,
    links: BTreeMap<usize, Link>,
    standalone: StandaloneClient,
    checker: Checker,
    /// The number of records in each partition.
    ends: Vec<i64>,
    /// There are no more faults.
    is_quiet: bool,
    request_next: u64,
    pending_requests: BTreeMap<CallerId, (Sender, u64)>,
    instances: BTreeSet<String>,
    tally: GroupTally,
}

impl GroupSimulation {
    fn new(seed: u64, plan: &GroupPlan) -> GroupSimulation {
        let rng = SimRng::new(seed ^ 0x6702);
        let now = MonotonicTime(0);
        let broker = Broker::new(&rng, plan.mutation, moment(now));
        GroupSimulation {
            rng,
            now,
            events: BTreeMap::new(),
            event_next: 0,
            broker,
            clients: Vec::new(),
            links: BTreeMap::new(),
            standalone: StandaloneClient::default(),
            checker: Checker::new(PARTITIONS),
            ends: vec![0; PARTITIONS as usize],
            is_quiet: false,
            request_next: 0,
            pending_requests: BTreeMap::new(),
            instances: BTreeSet::new(),
            tally: GroupTally { simulations: 1, ..GroupTally::default() },
        }
    }

    fn run_plan(&mut self, plan: &GroupPlan) -> CheckResult {
        for _ in 0..1 + self.rng.below(3) {
            self.add_client(None);
        }
        self.after(Duration::ZERO, Event::Chaos);
        self.after(Duration::ZERO, Event::WakeStandalone);
        let trouble = MonotonicTime(0) + Duration::from_secs(plan.trouble_s);
        self.run_until(trouble)?;
        self.end_faults();
        self.run_until(trouble + Duration::from_secs(plan.quiet_s))?;
        self.check_quiet()
    }

    fn run_until(&mut self, end: MonotonicTime) -> CheckResult {
        while let Some(((at, _), _)) = self.events.first_key_value() {
            if *at > end {
                break;
            }
            let ((at, _), event) = self.events.pop_first().expect("there is a first event");
            self.now = at;
            self.checker.count_event(at)?;
            self.handle_event(event)?;
            self.checker.check_stuck(self.now)?;
        }
        self.now = end;
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> CheckResult {
        match event {
            Event::Arrives(sent_request) => self.on_request(sent_request),
            Event::Answers { sender, number, answer } => {
                self.deliver_response(sender, number, answer)
            }
            Event::Decided { process_id } => self.on_append_done(process_id),
            Event::Alarm { process_id } => self.alarm(process_id),
            Event::LogsChanged { process_id } => self.logs_changed(process_id),
            Event::Wake(client) => self.wake_client(client),
            Event::WakeStandalone => {
                self.wake_standalone();
                Ok(())
            }
            Event::Chaos => {
                self.chaos();
                Ok(())
            }
        }
    }

    fn after(&mut self, duration: Duration, event: Event) {
        self.at(self.now + duration, event);
    }

    fn at(&mut self, at: MonotonicTime, event: Event) {
        self.events.insert((at, self.event_next), event);
        self.event_next += 1;
    }

    fn millis(&self, below: u64) -> Duration {
        Duration::from_millis(self.rng.below(below))
    }
}

/// Both clocks advance together, because offset retention is not tested here.
fn moment(now: MonotonicTime) -> CoordinatorTime {
    let passed = now.since(MonotonicTime(0)).as_millis() as i64;
    CoordinatorTime { monotonic: now, wall: WallMillis(BEGIN_MS + passed).into() }
}
