//! Decisions of a controller that hears certain reports.

mod last_head;
mod liveness;
mod rollbacks;

use crate::table::{CircleNumber, Destination};
use crate::{
    CatchUp, CaughtUp, ConfigurationTable, Controller, ControllerEffect, ControllerEvent, LogEnd,
    MemberIncarnation, PartitionPlacement, Sealed, TableCommand, epoch_after_gap,
};
use pyralog_env::MonotonicTime;
use pyralog_model::{BootNumber, LeaderEpoch, Offset, PartitionId, StoreId};
use std::cell::Cell;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_millis(300);
const INCARNATION: MemberIncarnation = MemberIncarnation { boot: BootNumber(1), generation: 1 };
const PARTITION: u32 = 0;

/// Three stores with a number of partitions, and a controller that applies its own commands.
struct Fixture {
    table: ConfigurationTable,
    controller: Controller,
    now: MonotonicTime,
    placement: PartitionPlacement,
    /// How often the controller has asked for a placement.
    questions: Cell<u64>,
    orders: Vec<(StoreId, PartitionId, CatchUp)>,
    commands: u64,
    /// Commands are lost.
    is_cut: bool,
}

impl Fixture {
    fn new(partitions: u32) -> Fixture {
        let mut table = ConfigurationTable::default();
        for store in 1..=3 {
            let boot = TableCommand::Boot { store: StoreId(store), boot: BootNumber(1) };
            table.apply(&boot).unwrap();
        }
        for partition in 0..partitions {
            let (partition, epoch) = (PartitionId::new(1, partition), LeaderEpoch(1));
            let eligible = (1..=3).map(StoreId).collect();
            let enter = TableCommand::Enter { partition, generation: 1, epoch, eligible };
            table.apply(&enter).unwrap();
        }
        let preferred = (1..=3).map(StoreId).collect();
        Fixture {
            table,
            controller: Controller::new(TIMEOUT),
            now: MonotonicTime(1),
            placement: PartitionPlacement { preferred, min_in_sync: 1 },
            questions: Cell::new(0),
            orders: Vec::new(),
            commands: 0,
            is_cut: false,
        }
    }

    /// A store reports that it has stopped a partition.
    fn sealed(&mut self, store: u128, partition: u32, last_epoch: u32, end: u64) {
        let partition = PartitionId::new(1, partition);
        let epoch = self.table.row(partition).unwrap().next_epoch();
        let log = LogEnd { epoch: LeaderEpoch(last_epoch), end: Offset(end) };
        let sealed = Sealed {
            epoch,
            incarnation: INCARNATION,
            log,
            committed: Offset::ZERO,
            has_crashed: false,
        };
        self.controller.record(ControllerEvent::Sealed(StoreId(store), partition, sealed));
    }

    fn decide(&mut self) {
        let mut effects = Vec::new();
        let placement = |_| {
            self.questions.set(self.questions.get() + 1);
            self.placement.clone()
        };
        self.controller.decide(self.now, &self.table, placement, &mut effects);
        for effect in effects {
            match effect {
                ControllerEffect::Propose(command) => {
                    self.commands += 1;
                    if !self.is_cut {
                        self.table.apply(&command).unwrap();
                    }
                }
                ControllerEffect::CatchUp { to, partition, order } => {
                    self.orders.push((to, partition, order))
                }
            }
        }
    }

    fn wait(&mut self, duration: Duration) {
        self.now = self.now + duration;
        self.decide();
    }

    /// The present chain, or `None` while an epoch is being prepared.
    #[track_caller]
    fn check_chain(&self, expect: Option<&[u128]>) {
        let row = self.table.row(PartitionId::new(1, PARTITION)).unwrap();
        let chain = row.configuration().map(|active| active.chain);
        let expect = expect.map(|chain| chain.iter().copied().map(StoreId).collect());
        assert_eq!(chain, expect, "epoch {}", row.epoch);
    }
}

/// A fixture whose partition is active on all stores.
fn active() -> Fixture {
    let mut fixture = Fixture::new(1);
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 0, 0));
    fixture.decide();
    fixture.check_chain(Some(&[1, 2, 3]));
    fixture
}

#[test]
fn the_longest_log_becomes_the_head() {
    let mut fixture = Fixture::new(1);
    fixture.sealed(1, PARTITION, 4, 9);
    fixture.sealed(3, PARTITION, 5, 7);
    fixture.decide();
    fixture.check_chain(None);
    fixture.sealed(2, PARTITION, 5, 6);
    fixture.decide();
    fixture.check_chain(Some(&[3, 1, 2]));
    assert_eq!(fixture.table.row(PartitionId::new(1, 0)).unwrap().start, Offset(7));
}

#[test]
fn a_new_partition_waits_longer_for_a_slow_store() {
    let mut fixture = Fixture::new(1);
    fixture.sealed(2, PARTITION, 0, 0);
    fixture.sealed(3, PARTITION, 0, 0);
    fixture.decide();
    fixture.wait(TIMEOUT * 7);
    fixture.check_chain(None);
    fixture.wait(TIMEOUT);
    fixture.check_chain(Some(&[2, 3]));
}

#[test]
fn a_row_that_was_lost_waits_for_all_stores_and_keeps_only_the_longest_logs() {
    let mut fixture = Fixture::new(0);
    let (partition, epoch) = (PartitionId::new(1, PARTITION), epoch_after_gap(LeaderEpoch(3)));
    let eligible = (1..=3).map(StoreId).collect();
    let enter = TableCommand::Enter { partition, generation: 1, epoch, eligible };
    fixture.table.apply(&enter).unwrap();
    fixture.controller.record(ControllerEvent::StoreLost(StoreId(3)));
    fixture.sealed(1, PARTITION, 3, 10);
    fixture.sealed(2, PARTITION, 3, 20);
    fixture.decide();
    fixture.wait(TIMEOUT * 20);
    fixture.check_chain(None);
    fixture.controller.record(ControllerEvent::StoreFound(StoreId(3)));
    fixture.sealed(3, PARTITION, 3, 20);
    fixture.decide();
    fixture.check_chain(Some(&[2, 3]));
}

#[test]
fn a_silent_store_is_awaited_for_a_limited_time() {
    let mut fixture = Fixture::new(1);
    fixture.wait(TIMEOUT * 9);
    fixture.check_chain(None);
    fixture.sealed(2, PARTITION, 1, 1);
    fixture.decide();
    fixture.check_chain(None);
    fixture.wait(TIMEOUT);
    fixture.check_chain(Some(&[2]));
}

#[test]
fn a_lost_store_is_not_awaited_and_returns_as_a_learner() {
    let mut fixture = active();
    fixture.controller.record(ControllerEvent::StoreLost(StoreId(1)));
    fixture.decide();
    fixture.check_chain(None);
    [2, 3].into_iter().for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.check_chain(Some(&[2, 3]));

    let partition = PartitionId::new(1, PARTITION);
    fixture.controller.record(ControllerEvent::StoreFound(StoreId(1)));
    fixture.controller.record(ControllerEvent::LearnerIsNear(StoreId(1), partition));
    fixture.decide();
    fixture.check_chain(None);
    [2, 3].into_iter().for_each(|store| fixture.sealed(store, PARTITION, 2, 8));
    fixture.decide();
    let order = CatchUp { epoch: LeaderEpoch(3), source: StoreId(2), start: Offset(8) };
    assert_eq!(fixture.orders, [(StoreId(1), partition, order)]);
    fixture.check_chain(None);
    let report = |order| {
        let report = CaughtUp { order, incarnation: INCARNATION };
        ControllerEvent::CaughtUp(StoreId(1), partition, report)
    };
    fixture.controller.record(report(CatchUp { source: StoreId(3), ..order }));
    fixture.decide();
    fixture.check_chain(None);
    fixture.controller.record(report(order));
    fixture.decide();
    fixture.check_chain(Some(&[2, 1, 3]));
}

#[test]
fn a_stuck_neighbour_is_left_out() {
    let mut fixture = active();
    let stuck = (StoreId(2), PartitionId::new(1, PARTITION), LeaderEpoch(1));
    fixture.controller.record(ControllerEvent::NeighbourStuck(stuck.0, stuck.1, stuck.2));
    fixture.decide();
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.check_chain(Some(&[1, 3]));
}

/// If the other members cannot commit records alone, it is better to wait for the stuck one.
#[test]
fn a_stuck_neighbour_stays_if_it_is_needed() {
    let mut fixture = Fixture::new(1);
    fixture.placement.min_in_sync = 3;
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 0, 0));
    fixture.decide();
    let partition = PartitionId::new(1, PARTITION);
    let stuck = ControllerEvent::NeighbourStuck(StoreId(2), partition, LeaderEpoch(1));
    fixture.controller.record(stuck);
    fixture.wait(TIMEOUT);
    fixture.check_chain(Some(&[1, 2, 3]));
}

#[test]
fn a_needed_member_may_leave_if_two_remain() {
    let mut fixture = Fixture::new(1);
    fixture.placement.min_in_sync = 3;
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 0, 0));
    fixture.decide();
    let partition = PartitionId::new(1, PARTITION);
    fixture.controller.record(ControllerEvent::MemberLeaves(StoreId(2), partition, LeaderEpoch(1)));
    fixture.decide();
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 0, 0));
    fixture.decide();
    fixture.check_chain(Some(&[1, 3]));
}

#[test]
fn thousands_of_partitions_change_their_epoch_together() {
    let partitions = 10_000;
    let mut fixture = Fixture::new(partitions);
    let report = |fixture: &mut Fixture, stores: &[u128]| {
        for partition in 0..partitions {
            stores.iter().for_each(|store| fixture.sealed(*store, partition, 0, 0));
        }
        fixture.decide();
    };
    report(&mut fixture, &[1, 2, 3]);
    fixture.commands = 0;
    fixture.controller.record(ControllerEvent::StoreLost(StoreId(1)));
    fixture.decide();
    assert_eq!(fixture.commands, 1);
    report(&mut fixture, &[2, 3]);
    assert!(fixture.commands <= 4, "{} commands", fixture.commands);
    let mut rows = fixture.table.rows();
    assert!(rows.all(|(_, row)| row.epoch == LeaderEpoch(2) && !row.is_sealing));
}

#[test]
fn a_partition_that_has_left_gets_no_epoch() {
    let mut fixture = active();
    let stores = vec![StoreId(1), StoreId(4)];
    let destination = Destination::Circle { number: CircleNumber(2), stores };
    let partition = PartitionId::new(1, PARTITION);
    let leave = TableCommand::Leave { partition, generation: 2, destination };
    fixture.table.apply(&leave).unwrap();
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.wait(TIMEOUT * 9);
    fixture.check_chain(None);
}
