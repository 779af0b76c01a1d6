//! Disks that go back to a snapshot.

use super::super::cluster::{Restart, TIMEOUT};
use super::{STORES, Trace, check};
use crate::{CatchUp, ControllerEvent, MemberEvent, OuroborosMutation};
use pyralog_model::{LeaderEpoch, Offset, StoreId};

/// Lets the controller work for three timeouts. Only these stores run.
fn control(trace: &mut Trace, stores: &[StoreId]) -> Result<(), String> {
    for _ in 0..12 {
        trace.apply(stores);
        trace.settle(stores)?;
        for control in std::mem::take(&mut trace.cluster.controls) {
            trace.cluster.deliver_control(control);
        }
        trace.cluster.now = trace.cluster.now + TIMEOUT / 4;
        trace.cluster.decide(0);
    }
    Ok(())
}

/// Store 2 is behind. Stores 0 and 1 acknowledge a record and lose power, and store 0 goes back.
fn rolled_back_store_has_a_majority(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2], mutation);
    let all @ [zero, one, two] = [STORES[0], STORES[1], STORES[2]];
    trace.activate(1, &[zero, one]);
    trace.apply(&[zero, one]);
    trace.settle(&[zero, one])?;
    let snapshot = trace.cluster.replica(zero).snapshot();
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero, one])?;
    assert_eq!(trace.cluster.counts.answers, 1);

    trace.cluster.stop(zero);
    trace.cluster.stop(one);
    trace.cluster.start_after(Restart::RollBack(snapshot), zero, 0);
    trace.cluster.connect(zero, two);
    trace.cluster.add_controller(0, two);
    trace.cluster.controllers[0].2.record(ControllerEvent::StoreLost(one));
    control(&mut trace, &[zero, two])?;
    let (_, obstacle) = trace.cluster.controllers[0].2.obstacles().next().expect("it says why");
    assert_eq!((obstacle.suspect, &obstacle.awaited[..]), (zero, &[one][..]));

    trace.cluster.start(one, 0);
    trace.cluster.connect(one, zero);
    trace.cluster.connect(one, two);
    trace.cluster.controllers[0].2.record(ControllerEvent::StoreFound(one));
    control(&mut trace, &all)?;
    assert_eq!(trace.cluster.eligible(), [zero, one], "store 0 has copied the record");
    assert_eq!(trace.cluster.replica(zero).member.committed().0, 1);
    Ok(())
}

/// The learner 2 gets an order to copy the log of store 0, whose disk has gone back meanwhile.
fn source_goes_back_after_an_order(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2], mutation);
    let all @ [zero, one, two] = [STORES[0], STORES[1], STORES[2]];
    trace.activate(1, &all);
    trace.apply(&all);
    trace.settle(&all)?;
    let snapshot = trace.cluster.replica(zero).snapshot();
    trace.cluster.replica(zero).produce(7);
    trace.settle(&all)?;
    trace.seal();
    trace.apply(&all);
    trace.settle(&all)?;
    trace.activate(2, &[zero, one]);
    trace.cluster.stop(zero);
    trace.cluster.start_after(Restart::RollBack(snapshot), zero, 0);
    trace.cluster.connect(zero, two);
    trace.apply(&all);
    let order = CatchUp { epoch: LeaderEpoch(3), source: zero, start: Offset(1) };
    trace.cluster.replica(two).step(MemberEvent::CatchUp(order));
    trace.settle(&all)?;
    assert_eq!(trace.cluster.replica(two).end(), 1);
    Ok(())
}

#[test]
fn a_learner_does_not_follow_a_source_that_has_gone_back() {
    check(OuroborosMutation::RolledBackSourceFollowed, source_goes_back_after_an_order);
}

#[test]
fn one_crashed_member_does_not_begin_an_epoch() {
    check(OuroborosMutation::CrashedMemberSuffices, rolled_back_store_has_a_majority);
}
