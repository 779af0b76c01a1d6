//! Decisions about members that have crashed, and may have gone back.

use super::{Fixture, INCARNATION, PARTITION, TIMEOUT, active};
use crate::{CatchUp, ControllerEvent, EpochObstacle, LogEnd, Sealed, TableCommand};
use pyralog_model::{LeaderEpoch, Offset, PartitionId, StoreId};

/// The report of a crashed store for epoch 2.
fn crashed(last_epoch: u32, end: u64, committed: u64) -> Sealed {
    let log = LogEnd { epoch: LeaderEpoch(last_epoch), end: Offset(end) };
    let (epoch, committed) = (LeaderEpoch(2), Offset(committed));
    Sealed { epoch, incarnation: INCARNATION, log, committed, has_crashed: true }
}

impl Fixture {
    fn report(&mut self, store: u128, partition: u32, sealed: Sealed) {
        let partition = PartitionId::new(1, partition);
        self.controller.record(ControllerEvent::Sealed(StoreId(store), partition, sealed));
    }

    fn seal(&mut self) {
        self.table.apply(&TableCommand::SealStore { store: StoreId(1) }).unwrap();
    }

    /// Lets all time limits pass. Returns what the first partition then waits for.
    fn obstacle(&mut self) -> Option<EpochObstacle> {
        self.decide();
        self.wait(TIMEOUT * 1_000);
        let mut obstacles = self.controller.obstacles();
        obstacles.find(|(id, _)| id.partition.0 == PARTITION).map(|(_, found)| found.clone())
    }
}

#[test]
fn two_crashed_members_suffice_and_the_shorter_one_copies_the_rest() {
    let mut fixture = active();
    fixture.seal();
    fixture.report(1, PARTITION, crashed(1, 5, 0));
    let (one, awaited) = (StoreId(1), vec![StoreId(2), StoreId(3)]);
    let expect = EpochObstacle { suspect: one, has_gone_back: false, awaited, longest: one };
    assert_eq!(fixture.obstacle(), Some(expect));
    fixture.check_chain(None);

    fixture.report(2, PARTITION, crashed(1, 7, 5));
    fixture.decide();
    let order = CatchUp { epoch: LeaderEpoch(2), source: StoreId(2), start: Offset(7) };
    assert_eq!(fixture.orders, [(one, PartitionId::new(1, PARTITION), order)]);
    fixture.report(1, PARTITION, crashed(1, 7, 0));
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[1, 2]));
}

#[test]
fn a_crashed_member_that_stays_shorter_leaves_the_chain() {
    let mut fixture = active();
    fixture.seal();
    fixture.report(1, PARTITION, crashed(1, 5, 0));
    fixture.report(2, PARTITION, crashed(1, 9, 0));
    fixture.sealed(3, PARTITION, 1, 7);
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[2, 3]));
}

#[test]
fn members_without_a_log_are_not_awaited() {
    let mut fixture = active();
    fixture.seal();
    fixture.report(1, PARTITION, crashed(1, 5, 0));
    for store in [2, 3].map(StoreId) {
        assert!(fixture.obstacle().is_some_and(|obstacle| obstacle.awaited.contains(&store)));
        let partition = PartitionId::new(1, PARTITION);
        fixture.controller.record(ControllerEvent::LogLost(store, partition, LeaderEpoch(2)));
    }
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[1]));
}

#[test]
fn a_new_partition_begins_with_one_crashed_store() {
    let mut fixture = Fixture::new(1);
    fixture.report(2, PARTITION, Sealed { epoch: LeaderEpoch(1), ..crashed(0, 0, 0) });
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[2]));
}

#[test]
fn a_proven_roll_back_makes_the_other_partitions_of_the_store_wait() {
    let mut fixture = Fixture::new(2);
    for partition in 0..2 {
        (1..=3).for_each(|store| fixture.sealed(store, partition, 0, 0));
    }
    fixture.decide();
    fixture.seal();
    fixture.controller.record(ControllerEvent::StoreLost(StoreId(2)));
    [1, 3].into_iter().for_each(|store| fixture.report(store, PARTITION, crashed(1, 5, 5)));
    fixture.decide();
    fixture.report(1, 1, crashed(1, 5, 5));
    fixture.report(3, 1, crashed(1, 9, 6));
    let obstacle = fixture.obstacle().expect("the partition waits");
    assert_eq!((obstacle.suspect, obstacle.has_gone_back), (StoreId(1), true));
    assert_eq!(obstacle.awaited, [StoreId(2)]);

    // The table lacks the epochs in which the missing store has committed records.
    fixture.controller.record(ControllerEvent::StoreFound(StoreId(2)));
    fixture.report(2, PARTITION, crashed(3, 20, 20));
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[2]));
}

#[test]
fn the_only_member_waits_for_an_operator_if_it_lacks_the_start_of_its_epoch() {
    let mut fixture = Fixture::new(1);
    fixture.sealed(1, PARTITION, 0, 10);
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[1]));
    fixture.seal();
    fixture.report(1, PARTITION, crashed(0, 9, 0));
    let obstacle = fixture.obstacle().expect("the partition waits");
    assert!(obstacle.has_gone_back && obstacle.awaited.is_empty(), "{obstacle:?}");
}

#[test]
fn truncated_records_of_a_snapshot_do_not_lead() {
    let mut fixture = active();
    for _ in 0..2 {
        fixture.seal();
        (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 20));
        fixture.decide();
    }
    fixture.seal();
    fixture.report(2, PARTITION, Sealed { epoch: LeaderEpoch(4), ..crashed(2, 25, 0) });
    fixture.sealed(3, PARTITION, 1, 20);
    assert_eq!(fixture.obstacle(), None);
    fixture.check_chain(Some(&[3]));
}
