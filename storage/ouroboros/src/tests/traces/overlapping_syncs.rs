//! Members that send records on while they sync them.

use super::{STORES, Trace, check};
use crate::OuroborosMutation;
use crate::tests::cluster::partition;
use crate::tests::replica::Record;
use pyralog_env::sim::SeededRandom;
use pyralog_model::{LeaderEpoch, Offset, StoreId};

impl Trace {
    /// Like `settle`, while the sync of one store does not end.
    fn settle_during_sync(&mut self, stores: &[StoreId], slow: StoreId) -> Result<(), String> {
        for _ in 0..300 {
            self.cluster.replica(slow).stage();
            self.cluster.replica(slow).answer_next(&mut SeededRandom::new(1));
            for from in stores {
                if *from != slow {
                    self.cluster.work(*from);
                }
                stores.iter().for_each(|to| self.deliver(*from, *to));
                self.cluster.check()?;
            }
        }
        Ok(())
    }
}

/// A chain of three in which all members but one have synced a record.
fn chain_with_slow_sync(slow: StoreId) -> Trace {
    let (mut trace, chain) = (Trace::new(&[0, 1, 2], None), &STORES[..3]);
    trace.activate(1, chain);
    trace.apply(chain);
    trace.settle(chain).unwrap();
    trace.cluster.replica(chain[0]).produce(7);
    trace.settle_during_sync(chain, slow).unwrap();
    for store in chain {
        assert_eq!(trace.cluster.replica(*store).end(), u64::from(*store != slow));
    }
    trace
}

#[test]
fn a_slow_sync_delays_the_commit_and_no_other_sync() {
    for slow in &STORES[..3] {
        let mut trace = chain_with_slow_sync(*slow);
        assert_eq!(trace.cluster.counts.commits, 0);
        for replica in &trace.cluster.replicas {
            assert!(replica.member.lagging_member().is_none_or(|(blamed, _)| blamed == *slow));
        }
        trace.settle(&STORES[..3]).unwrap();
        assert_eq!(trace.cluster.counts.answers, 1);
    }
}

#[test]
fn a_head_that_withdraws_a_record_leads_the_next_epoch_without_it() {
    let (mut trace, chain) = (chain_with_slow_sync(STORES[0]), &STORES[..3]);
    trace.cluster.add_controller(0, chain[1]);
    trace.cluster.replica(chain[0]).withdraw();
    for _ in 0..5 {
        trace.settle(chain).unwrap();
        for control in std::mem::take(&mut trace.cluster.controls) {
            trace.cluster.deliver_control(control);
        }
        trace.apply(chain);
        trace.cluster.decide(0);
    }
    let active = trace.cluster.circles[0].table.row(partition()).unwrap().configuration().unwrap();
    assert_eq!((active.epoch, active.start, &active.chain[..]), (LeaderEpoch(2), Offset(0), chain));
    assert!(trace.cluster.replicas.iter().all(|replica| replica.end() == 0));
}

/// The head and a tail of an earlier release have a record that the members between them lack.
fn old_tail_has_the_record(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2, 3], mutation);
    let [head, slow, _, tail] = STORES;
    trace.cluster.replica(tail).is_earlier_release = true;
    for store in [head, tail] {
        trace.cluster.replica(store).restore(
            vec![Record { epoch: LeaderEpoch(0), value: 7 }],
            0,
            0,
        );
    }
    trace.activate(1, &STORES);
    trace.apply(&STORES);
    trace.settle_during_sync(&STORES[..3], slow)?;
    trace.settle_during_sync(&STORES, slow)?;
    trace.settle(&STORES)?;
    assert_eq!(trace.cluster.counts.commits, 1);
    Ok(())
}

#[test]
fn records_of_earlier_epochs_travel_when_they_are_stable() {
    check(OuroborosMutation::OldRecordsOverlap, old_tail_has_the_record);
}
