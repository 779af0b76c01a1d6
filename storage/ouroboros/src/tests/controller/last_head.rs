//! What the next epoch owes to the last head: its read lease, and its last records.

use super::{Fixture, PARTITION, TIMEOUT, active};
use crate::{Controller, ControllerEvent};
use pyralog_model::{LeaderEpoch, Offset, PartitionId, StoreId};
use std::time::Duration;

const LEASE: Duration = Duration::from_millis(150);

/// A fixture whose epoch 1 has ended because of this event.
fn sealed_by(event: ControllerEvent) -> Fixture {
    let controller = Controller::new(TIMEOUT).with_read_lease(LEASE);
    let mut fixture = Fixture { controller, ..active() };
    fixture.controller.record(event);
    fixture.decide();
    fixture.check_chain(None);
    fixture
}

fn head_leaves() -> Fixture {
    let partition = PartitionId::new(1, PARTITION);
    sealed_by(ControllerEvent::MemberLeaves(StoreId(1), partition, LeaderEpoch(1)))
}

#[test]
fn the_next_epoch_waits_for_the_lease_of_a_silent_head() {
    let mut fixture = sealed_by(ControllerEvent::StoreLost(StoreId(1)));
    // The lease counts from the first report, however late that is.
    fixture.wait(LEASE * 10);
    (2..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.wait(LEASE - Duration::from_millis(1));
    fixture.check_chain(None);
    fixture.wait(Duration::from_millis(1));
    fixture.check_chain(Some(&[2, 3]));
}

#[test]
fn a_head_that_reports_has_no_lease() {
    let mut fixture = sealed_by(ControllerEvent::StoreLost(StoreId(3)));
    (1..=2).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.check_chain(Some(&[1, 2]));
}

#[test]
fn the_next_head_copies_the_last_records_of_a_head_that_leaves() {
    let mut fixture = head_leaves();
    (2..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.wait(LEASE);
    fixture.check_chain(None);
    fixture.sealed(1, PARTITION, 1, 9);
    fixture.decide();
    let [(to, _, order)] = fixture.orders[..] else { panic!("{:?}", fixture.orders) };
    assert_eq!((to, order.source, order.start), (StoreId(2), StoreId(1), Offset(9)));
    fixture.check_chain(None);
    fixture.sealed(2, PARTITION, 1, 9);
    fixture.decide();
    fixture.check_chain(Some(&[2, 3]));
    assert_eq!(fixture.table.row(PartitionId::new(1, PARTITION)).unwrap().start, Offset(9));
}

#[test]
fn a_head_that_leaves_delays_the_next_epoch_only_for_a_short_time() {
    let mut fixture = head_leaves();
    fixture.sealed(1, PARTITION, 1, 9);
    (2..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.wait(TIMEOUT * 2);
    fixture.check_chain(Some(&[2, 3]));
}

#[test]
fn a_member_that_has_left_by_its_own_wish_can_join_at_once() {
    let mut fixture = head_leaves();
    (1..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
    fixture.decide();
    fixture.check_chain(Some(&[2, 3]));
    let partition = PartitionId::new(1, PARTITION);
    fixture.controller.record(ControllerEvent::LearnerIsNear(StoreId(1), partition));
    fixture.decide();
    fixture.check_chain(None);
}

#[test]
fn a_lease_ends_with_the_last_grant_of_any_member() {
    for (grantor, expect) in [(2, Some(&[2, 3][..])), (4, None)] {
        let mut fixture = sealed_by(ControllerEvent::StoreLost(StoreId(1)));
        let (grantor, holder, at) = (StoreId(grantor), StoreId(1), fixture.now);
        fixture.controller.record(ControllerEvent::LastLease { grantor, holder, at });
        fixture.wait(LEASE / 2);
        (2..=3).for_each(|store| fixture.sealed(store, PARTITION, 1, 5));
        fixture.decide();
        fixture.check_chain(None);
        fixture.wait(LEASE / 2);
        fixture.check_chain(expect);
    }
}
