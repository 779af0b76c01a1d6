//! Simulates transactions on the coordinator of the groups, with producers of both protocols.
//!
//! ```text
//!  producers ──Init, Add, End──▶ coordinator ──markers──▶ partitions, a group
//!      └──────batches, offsets───────▲─────────consent────────┘
//! ```
//!
//! Every message can be lost, or can arrive during a later transaction. The coordinator crashes, its log
//! refuses appends, producers pause, and new instances replace them. The partitions have the product's
//! fencing rules and no disk.

mod checker;
mod producer;
mod servers;

use super::broker::Broker;
use super::moment;
use crate::checker::CheckResult;
use crate::rng::{SimRng, run_seed};
use crate::tally::tally;
use checker::TransactionChecker;
use producer::{Producer, SentStep};
use pyralog_env::MonotonicTime;
use pyralog_groups::{CallerId, GroupMutation, Participant, TransactionResult};
use pyralog_log::{LogMutation, TransactionRules};
use pyralog_model::{TransactionId, TransactionMarker};
use servers::{Caller, MarkerDelivery, SimPartition};
use std::collections::BTreeMap;
use std::time::Duration;

const PARTITIONS: u32 = 3;
/// The transactional ids. The first one has a single instance and no timeout, so it is never fenced.
const NAMES: u32 = 3;
const TROUBLE: Duration = Duration::from_secs(60);
const QUIET: Duration = Duration::from_secs(60);

/// A planted bug of a transaction simulation.
#[derive(Debug, Clone, Copy)]
pub enum TransactionBug {
    /// In the coordinator.
    Coordinator(GroupMutation),
    /// In the rules of the partitions.
    Partition(LogMutation),
    /// A partition with an open transaction never asks the coordinator again.
    ConsentNeverExpires,
}

tally! {
    /// Counts of one or several transaction simulations.
    TransactionTally {
        commits: "commits acknowledged",
        aborts: "aborts acknowledged",
        fenced: "answers to fenced producers",
        instances: "new instances",
        late_requests: "requests that arrived in a later transaction",
        refused_batches: "batches refused after their consent",
        late_markers: "markers refused during a later transaction",
        offsets: "offsets committed",
        crashes: "crashes of the coordinator",
        checkpoints: "checkpoints that cut the log",
    }
}

/// Runs a simulation from a seed.
///
/// # Errors
/// A guarantee was broken. The message contains the seed.
pub fn simulate_transactions(
    seed: u64,
    bug: Option<TransactionBug>,
) -> Result<TransactionTally, String> {
    run_seed(seed, || {
        let mut simulation = TransactionSimulation::new(seed, bug);
        simulation.run().map_err(|what| format!("at {:?}: {what}", simulation.elapsed()))?;
        Ok(simulation.tally)
    })
}

/// The events of the coordinator have the number of its start.
#[derive(Debug)]
enum Event {
    /// A producer sends its step, unless it has sent another one after this attempt.
    Send {
        producer: usize,
        attempt: u64,
    },
    /// The same, on a new connection.
    Timeout {
        producer: usize,
        attempt: u64,
    },
    Request(SentStep),
    AskForConsent(SentStep),
    Consent(SentStep, TransactionId),
    Answer(SentStep, TransactionResult),
    SendMarkers(u64, TransactionId),
    Marker(u64, TransactionMarker, Participant),
    MarkerStored(u64, TransactionId, Participant),
    IdsLeased(u64),
    Appended(u64),
    Tick(u64),
    NewInstance,
}

struct TransactionSimulation {
    rng: SimRng,
    now: MonotonicTime,
    events: BTreeMap<(MonotonicTime, u64), Event>,
    /// Numbers events, callers, connections and blocks of ids.
    counter: u64,
    broker: Broker,
    callers: BTreeMap<CallerId, Caller>,
    deliveries: BTreeMap<TransactionId, MarkerDelivery>,
    rules: TransactionRules,
    partitions: Vec<SimPartition>,
    producers: Vec<Producer>,
    consents_expire: bool,
    checker: TransactionChecker,
    tally: TransactionTally,
}

impl TransactionSimulation {
    fn new(seed: u64, bug: Option<TransactionBug>) -> TransactionSimulation {
        let (rng, now) = (SimRng::new(seed), MonotonicTime(0));
        let (in_coordinator, in_partition) = match bug {
            Some(TransactionBug::Coordinator(bug)) => (Some(bug), None),
            Some(TransactionBug::Partition(bug)) => (None, Some(bug)),
            Some(TransactionBug::ConsentNeverExpires) | None => (None, None),
        };
        TransactionSimulation {
            broker: Broker::new(&rng, in_coordinator, moment(now)),
            rng,
            now,
            events: BTreeMap::new(),
            counter: 0,
            callers: BTreeMap::new(),
            deliveries: BTreeMap::new(),
            rules: TransactionRules::with_mutation(in_partition),
            partitions: (0..PARTITIONS).map(|_| SimPartition::default()).collect(),
            producers: Vec::new(),
            consents_expire: !matches!(bug, Some(TransactionBug::ConsentNeverExpires)),
            checker: TransactionChecker::default(),
            tally: TransactionTally::default(),
        }
    }

    fn run(&mut self) -> CheckResult {
        (0..NAMES).for_each(|name| self.start_producer(name));
        self.after(5_000, Event::NewInstance);
        while let Some(((at, _), event)) = self.events.pop_first() {
            self.now = at;
            if self.elapsed() > TROUBLE + QUIET {
                break;
            }
            self.handle(event)?;
        }
        if let Some(stuck) = self.producers.iter().find(|producer| !producer.has_stopped()) {
            return Err(format!("HANGING: a producer gets no answer: {stuck:?}"));
        }
        self.check_nothing_is_open()?;
        self.checker.check_end()
    }

    fn handle(&mut self, event: Event) -> CheckResult {
        match event {
            Event::Send { producer, attempt } => self.send_step(producer, attempt),
            Event::Timeout { producer, attempt } => self.time_out(producer, attempt),
            Event::Request(sent) => self.receive(sent)?,
            Event::AskForConsent(sent) => self.ask_coordinator(sent)?,
            Event::Consent(sent, id) => self.store(sent, Some(id))?,
            Event::Answer(sent, answer) => self.answer(&sent, answer)?,
            Event::Marker(start, marker, participant) => {
                self.receive_marker(start, marker, participant)?
            }
            Event::SendMarkers(start, _)
            | Event::MarkerStored(start, ..)
            | Event::IdsLeased(start)
            | Event::Appended(start)
            | Event::Tick(start)
                if start != self.broker.process_id => {}
            Event::SendMarkers(_, id) => self.send_markers(id),
            Event::MarkerStored(_, id, participant) => self.marker_stored(id, &participant)?,
            Event::IdsLeased(_) => self.lease_ids()?,
            Event::Appended(_) => self.complete_append()?,
            Event::Tick(_) => self.tick()?,
            Event::NewInstance if self.is_quiet() => {}
            Event::NewInstance => {
                self.tally.instances += 1;
                self.start_producer(1 + self.rng.below(u64::from(NAMES) - 1) as u32);
                self.after(self.rng.below(12_000), Event::NewInstance);
            }
        }
        Ok(())
    }

    fn elapsed(&self) -> Duration {
        self.now.since(MonotonicTime(0))
    }

    fn is_quiet(&self) -> bool {
        self.elapsed() > TROUBLE
    }

    /// The first second has no faults, so that no late request fences the first transactional id.
    fn fails(&self, percent: u64) -> bool {
        (Duration::from_secs(1)..TROUBLE).contains(&self.elapsed()) && self.rng.percent(percent)
    }

    fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn after(&mut self, millis: u64, event: Event) {
        let number = self.next_number();
        self.events.insert((self.now + Duration::from_millis(millis), number), event);
    }

    /// Sends a message over the network.
    fn transmit(&mut self, event: Event) {
        if !self.fails(1) {
            self.after(self.rng.below(if self.fails(5) { 2_500 } else { 20 }), event);
        }
    }
}
