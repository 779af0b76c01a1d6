//! How long partitions stop when stores fail in certain ways. The stores answer within one step.

use super::{Fixture, INCARNATION, TIMEOUT};
use crate::tests::report;
use crate::{
    CaughtUp, Controller, ControllerEvent, LogEnd, MemberIncarnation, Sealed, TableCommand,
};
use pyralog_env::{Clock, RealClock};
use pyralog_model::{BootNumber, LeaderEpoch, Offset, PartitionId, StoreId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The controller decides at this interval.
const STEP: Duration = Duration::from_millis(20);

/// The behaviour of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Behaviour {
    Normal,
    Down,
    /// Its disk is full: it does not stop partitions, and its learners copy nothing.
    Full,
    /// Its learners lack many records.
    Behind,
}

struct Simulation {
    fixture: Fixture,
    stores: BTreeMap<StoreId, (Behaviour, BootNumber)>,
    /// Partitions that a store stops within a step.
    stopped_per_step: usize,
    /// The end of the head's log grows with every step. The other logs are one record shorter.
    end: u64,
    ends: BTreeMap<(StoreId, PartitionId), LogEnd>,
    /// How long the first partition had no epoch.
    stopped: Duration,
    steps: u64,
}

impl Simulation {
    /// All partitions are active on all stores.
    fn new(partitions: u32) -> Simulation {
        let mut simulation = Simulation {
            fixture: Fixture::new(partitions),
            stores: (1..=3).map(|id| (StoreId(id), (Behaviour::Normal, BootNumber(1)))).collect(),
            stopped_per_step: usize::MAX,
            end: 0,
            ends: BTreeMap::new(),
            stopped: Duration::ZERO,
            steps: 0,
        };
        simulation.run(STEP * 3);
        simulation.check(&[1, 2, 3]);
        simulation.restart_count();
        simulation
    }

    fn restart_count(&mut self) {
        (self.stopped, self.steps, self.fixture.commands) = (Duration::ZERO, 0, 0);
    }

    fn incarnation(&self, store: StoreId) -> MemberIncarnation {
        MemberIncarnation { boot: self.stores[&store].1, ..INCARNATION }
    }

    fn stop(&mut self, store: u128) {
        self.stores.get_mut(&StoreId(store)).unwrap().0 = Behaviour::Down;
        self.fixture.controller.record(ControllerEvent::StoreLost(StoreId(store)));
    }

    fn start(&mut self, store: u128) {
        let store = StoreId(store);
        let boot = BootNumber(self.stores[&store].1.0 + 1);
        self.stores.insert(store, (Behaviour::Normal, boot));
        self.fixture.table.apply(&TableCommand::Boot { store, boot }).unwrap();
        self.fixture.controller.record(ControllerEvent::StoreFound(store));
    }

    fn set(&mut self, store: u128, behaviour: Behaviour) {
        self.stores.get_mut(&StoreId(store)).unwrap().0 = behaviour;
    }

    /// The stores report, and the controller decides.
    fn step(&mut self) {
        self.steps += 1;
        self.end += 1;
        let stores: Vec<(StoreId, Behaviour)> =
            self.stores.iter().map(|(store, (behaviour, _))| (*store, *behaviour)).collect();
        let orders = std::mem::take(&mut self.fixture.orders);
        let rows: Vec<_> = self.fixture.table.rows().map(|(id, row)| (id, row.clone())).collect();
        for (store, behaviour) in stores {
            if behaviour == Behaviour::Down {
                continue;
            }
            let incarnation = self.incarnation(store);
            let mut stopped = 0;
            for (partition, row) in &rows {
                let event = if row.is_sealing && row.is_eligible(store) {
                    let is_new = !self.ends.contains_key(&(store, *partition));
                    if behaviour == Behaviour::Full || is_new && stopped == self.stopped_per_step {
                        continue;
                    }
                    stopped += usize::from(is_new);
                    let is_head = row.head() == Some(store);
                    let end = Offset(self.end - u64::from(!is_head));
                    let log = LogEnd { epoch: row.epoch, end };
                    let log = *self.ends.entry((store, *partition)).or_insert(log);
                    let sealed = Sealed {
                        epoch: row.next_epoch(),
                        incarnation,
                        log,
                        committed: Offset::ZERO,
                        has_crashed: false,
                    };
                    ControllerEvent::Sealed(store, *partition, sealed)
                } else if !row.is_sealing
                    && !row.is_eligible(store)
                    && behaviour != Behaviour::Behind
                {
                    ControllerEvent::LearnerIsNear(store, *partition)
                } else {
                    continue;
                };
                self.fixture.controller.record(event);
            }
        }
        for (to, partition, order) in orders {
            if self.stores[&to].0 != Behaviour::Normal {
                continue;
            }
            let row = self.fixture.table.row(partition).unwrap();
            if row.is_eligible(to) {
                let source = self.ends[&(order.source, partition)];
                self.ends.insert((to, partition), source);
            } else {
                let report = CaughtUp { order, incarnation: self.incarnation(to) };
                self.fixture.controller.record(ControllerEvent::CaughtUp(to, partition, report));
            }
        }
        self.fixture.wait(STEP);
        let table = &self.fixture.table;
        self.ends.retain(|(_, partition), _| table.row(*partition).unwrap().is_sealing);
        if table.rows().next().unwrap().1.is_sealing {
            self.stopped += STEP;
        }
    }

    fn run(&mut self, duration: Duration) {
        (0..duration.as_millis() / STEP.as_millis()).for_each(|_| self.step());
    }

    /// Runs until all partitions are active, and returns the time.
    fn run_until_active(&mut self) -> Duration {
        let before = self.steps;
        loop {
            self.step();
            assert!(self.steps - before < 1_000, "partitions remain without an epoch");
            if self.fixture.table.rows().all(|(_, row)| !row.is_sealing) {
                return STEP * (self.steps - before) as u32;
            }
        }
    }

    /// All partitions have this chain.
    #[track_caller]
    fn check(&self, chain: &[u128]) {
        for (partition, row) in self.fixture.table.rows() {
            let present: Vec<u128> = row.chain.iter().map(|member| member.store.0).collect();
            assert_eq!((present.as_slice(), row.is_sealing), (chain, false), "{partition:?}");
        }
    }
}

#[test]
fn a_thousand_partitions_continue_soon_without_a_killed_store() {
    let mut simulation = Simulation::new(1_000);
    simulation.stopped_per_step = 200;
    simulation.stop(1);
    // The first step seals all rows. The stores need five more to stop the partitions.
    assert_eq!(simulation.run_until_active(), STEP * 6);
    simulation.check(&[2, 3]);
    assert_eq!(simulation.fixture.commands, 6, "one seals, and five begin epochs");
}

#[test]
fn a_store_that_comes_back_joins_and_leads_again() {
    let mut simulation = Simulation::new(1_000);
    simulation.stop(1);
    simulation.run_until_active();
    simulation.run(TIMEOUT * 100);
    simulation.restart_count();
    simulation.start(1);
    simulation.run(TIMEOUT * 2);
    simulation.check(&[2, 1, 3]);
    assert!(simulation.stopped <= STEP * 3, "{:?}", simulation.stopped);
    // The epoch must last for some time before the preferred store leads again.
    simulation.run(TIMEOUT * 30);
    simulation.check(&[2, 1, 3]);
    simulation.restart_count();
    let leads = |simulation: &Simulation| {
        let rows = simulation.fixture.table.rows();
        rows.filter(|(_, row)| !row.is_sealing && row.head() == Some(StoreId(1))).count()
    };
    while leads(&simulation) < 1_000 {
        let before = leads(&simulation);
        simulation.run(TIMEOUT);
        assert!(leads(&simulation) - before <= 128, "too many partitions at once");
        assert!(simulation.steps < 1_000);
    }
    simulation.check(&[1, 2, 3]);
    assert!(simulation.stopped <= STEP * 4, "{:?}", simulation.stopped);
    let epochs: Vec<LeaderEpoch> = simulation.fixture.table.rows().map(|row| row.1.epoch).collect();
    simulation.run(TIMEOUT * 200);
    let later: Vec<LeaderEpoch> = simulation.fixture.table.rows().map(|row| row.1.epoch).collect();
    assert_eq!(epochs, later, "nothing changes any more");
}

#[test]
fn a_partition_does_not_return_while_a_copy_is_incomplete() {
    let mut simulation = Simulation::new(1);
    simulation.stop(1);
    simulation.run_until_active();
    simulation.start(1);
    simulation.run(TIMEOUT);
    simulation.stop(3);
    simulation.run_until_active();
    simulation.start(3);
    simulation.set(3, Behaviour::Behind);
    simulation.run(TIMEOUT * 200);
    simulation.check(&[2, 1]);
    // A store that is down does not count.
    simulation.stop(3);
    simulation.run(TIMEOUT * 40);
    simulation.check(&[1, 2]);
}

#[test]
fn lost_proposals_are_repeated() {
    let mut simulation = Simulation::new(10);
    simulation.fixture.is_cut = true;
    simulation.stop(1);
    simulation.run(TIMEOUT / 2);
    assert_eq!(simulation.fixture.commands, 1, "the controller waits for the first command");
    simulation.fixture.is_cut = false;
    simulation.run(TIMEOUT);
    simulation.check(&[2, 3]);
    // The new epochs are lost with their controller.
    simulation.stop(2);
    simulation.start(1);
    simulation.step();
    simulation.fixture.is_cut = true;
    simulation.run(STEP * 3);
    simulation.fixture.is_cut = false;
    simulation.fixture.controller = Controller::new(TIMEOUT);
    simulation.fixture.controller.record(ControllerEvent::StoreLost(StoreId(2)));
    assert!(simulation.run_until_active() <= STEP * 2);
    simulation.run(TIMEOUT);
    simulation.check(&[3, 1]);
}

#[test]
fn a_flapping_store_is_left_out_for_longer_and_longer() {
    let mut simulation = Simulation::new(1);
    let mut epochs = Vec::new();
    for _ in 0..120 {
        let epoch =
            |simulation: &Simulation| simulation.fixture.table.rows().next().unwrap().1.epoch.0;
        let before = epoch(&simulation);
        simulation.stop(3);
        simulation.run(Duration::from_millis(500));
        simulation.start(3);
        simulation.run(Duration::from_millis(500));
        epochs.push(epoch(&simulation) - before);
    }
    let first: u32 = epochs[..60].iter().sum();
    let second: u32 = epochs[60..].iter().sum();
    assert!(first <= 20 && second <= 10, "{epochs:?}");
    simulation.run(TIMEOUT * 100);
    simulation.check(&[1, 2, 3]);
}

/// The connection to the store breaks for a moment again and again, so it is there when the next
/// epoch begins.
#[test]
fn short_losses_do_not_stop_a_partition_for_ever() {
    let mut simulation = Simulation::new(1);
    for _ in 0..300 {
        simulation.fixture.controller.record(ControllerEvent::StoreLost(StoreId(3)));
        simulation.step();
        simulation.fixture.controller.record(ControllerEvent::StoreFound(StoreId(3)));
        simulation.run(STEP * 9);
    }
    // One minute has passed.
    assert!(simulation.stopped <= STEP * 40, "{:?}", simulation.stopped);
    simulation.run(TIMEOUT * 100);
    simulation.check(&[1, 2, 3]);
}

#[test]
fn a_learner_on_a_full_disk_disturbs_rarely() {
    let mut simulation = Simulation::new(1);
    simulation.stop(3);
    simulation.run_until_active();
    simulation.start(3);
    simulation.set(3, Behaviour::Full);
    simulation.restart_count();
    simulation.run(Duration::from_secs(60));
    simulation.check(&[1, 2]);
    assert!(simulation.stopped <= TIMEOUT * 7, "{:?}", simulation.stopped);
    simulation.set(3, Behaviour::Normal);
    simulation.run(Duration::from_secs(30));
    simulation.check(&[1, 2, 3]);
}

#[test]
fn a_member_on_a_full_disk_is_awaited_once() {
    let mut simulation = Simulation::new(1_000);
    simulation.set(2, Behaviour::Full);
    simulation.stop(1);
    assert!(simulation.run_until_active() <= TIMEOUT + STEP * 3);
    simulation.check(&[3]);
}

#[test]
fn nothing_is_proposed_without_a_majority() {
    let mut simulation = Simulation::new(1);
    simulation.stop(1);
    simulation.stop(2);
    simulation.run(TIMEOUT * 10);
    assert_eq!(simulation.fixture.commands, 0);
    simulation.start(1);
    simulation.run(TIMEOUT * 10);
    simulation.check(&[1, 3]);
}

#[test]
fn a_new_minimum_reaches_all_partitions() {
    let mut simulation = Simulation::new(1_000);
    simulation.fixture.placement.min_in_sync = 2;
    simulation.run(TIMEOUT * 4);
    simulation.check(&[1, 2, 3]);
    assert!(simulation.fixture.table.rows().all(|(_, row)| row.min_in_sync == 2));
    simulation.restart_count();
    simulation.run(TIMEOUT * 100);
    assert_eq!(simulation.fixture.commands, 0);
}

/// The only store with all records of many partitions is down.
#[test]
fn waiting_partitions_do_not_hold_up_the_others() {
    let mut simulation = Simulation::new(10);
    simulation.stop(3);
    for partition in 0..1_000 {
        let (partition, epoch) = (PartitionId::new(2, partition), LeaderEpoch(5));
        let eligible = vec![StoreId(3)];
        let enter = TableCommand::Enter { partition, generation: 1, epoch, eligible };
        simulation.fixture.table.apply(&enter).unwrap();
    }
    simulation.fixture.placement.min_in_sync = 2;
    simulation.run(TIMEOUT * 4);
    let mut rows = simulation.fixture.table.rows().take(10);
    assert!(rows.all(|(_, row)| row.min_in_sync == 2 && !row.is_sealing));
}

#[test]
fn stores_that_restart_in_turn_join_soon() {
    let mut simulation = Simulation::new(1);
    for store in [1, 2, 3].repeat(10) {
        simulation.stop(store);
        simulation.run(Duration::from_secs(1));
        simulation.start(store);
        simulation.run(TIMEOUT);
        assert_eq!(simulation.fixture.table.rows().next().unwrap().1.chain.len(), 3);
        simulation.run(Duration::from_secs(1));
    }
}

/// Both stores have to be left out for some time. But one copy does not tolerate a failure.
#[test]
fn a_second_copy_remains_although_both_flap() {
    let mut simulation = Simulation::new(1);
    for store in [2, 3].repeat(50) {
        simulation.stop(store);
        simulation.run(STEP * 5);
        simulation.start(store);
        simulation.run(TIMEOUT);
        let row = simulation.fixture.table.rows().next().unwrap().1;
        assert!(!row.is_sealing && row.chain.len() >= 2, "{row:?}");
    }
}

/// Records need two stores.
#[test]
fn a_flapping_store_joins_at_once_if_it_is_needed() {
    let mut simulation = Simulation::new(1);
    simulation.fixture.placement.min_in_sync = 2;
    simulation.run(TIMEOUT);
    for _ in 0..6 {
        simulation.stop(3);
        simulation.run(TIMEOUT);
        simulation.start(3);
        simulation.run(TIMEOUT);
    }
    simulation.check(&[1, 2]);
    simulation.stop(1);
    simulation.run(TIMEOUT);
    simulation.check(&[2, 3]);
}

#[test]
fn a_decision_without_events_costs_little() {
    let mut simulation = Simulation::new(10_000);
    simulation.fixture.questions.set(0);
    let clock = RealClock::new();
    let began = clock.monotonic();
    (0..1_000).for_each(|_| simulation.fixture.wait(STEP));
    let elapsed = clock.monotonic().since(began);
    report(&format!("a decision about 10,000 rows: {:?}", elapsed / 1_000));
    assert_eq!(simulation.fixture.commands, 0);
    assert!(simulation.fixture.questions.get() <= 64_000, "the directory is asked too often");
}
