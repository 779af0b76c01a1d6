//! Directed histories that show why a rule is needed. Random histories rarely find them. Each trace
//! passes with the rule, and breaks an invariant without it.

mod overlapping_syncs;
mod return_of_the_head;
mod rollbacks;

use super::cluster::{Cluster, partition};
use crate::table::{Activation, ChainMember, Destination};
use crate::{Assignment, CatchUp, Configuration, MemberEvent, OuroborosMutation, TableCommand};
use pyralog_env::sim::SeededRandom;
use pyralog_model::{LeaderEpoch, Offset, StoreId};

const STORES: [StoreId; 4] = [StoreId(0), StoreId(1), StoreId(2), StoreId(3)];

struct Trace {
    cluster: Cluster,
}

impl Trace {
    /// Stores that have started and wait for epoch 1.
    fn new(circle: &[u128], mutation: Option<OuroborosMutation>) -> Trace {
        Trace::with_circles(&[circle], mutation)
    }

    fn with_circles(circles: &[&[u128]], mutation: Option<OuroborosMutation>) -> Trace {
        let mut trace = Trace { cluster: Cluster::new(1, circles, 1, mutation) };
        trace.apply(&STORES[..circles[0].len()]);
        trace
    }

    /// These stores apply all commands.
    fn apply(&mut self, stores: &[StoreId]) {
        for store in stores {
            self.cluster.apply(0, *store, usize::MAX);
        }
    }

    fn seal(&mut self) {
        let epoch = self.cluster.circles[0].table.row(partition()).unwrap().epoch;
        let partitions = vec![(partition(), epoch)];
        self.cluster.propose(0, TableCommand::SealPartitions { partitions });
    }

    /// Begins an epoch with this chain. The head's log must be at rest.
    fn activate(&mut self, epoch: u32, chain: &[StoreId]) {
        let start = Offset(self.cluster.replica(chain[0]).end());
        let member = |store: &StoreId| ChainMember {
            store: *store,
            incarnation: self.cluster.replicas[store.0 as usize].incarnation,
        };
        let commands = TableCommand::activate([Activation {
            partition: partition(),
            generation: 1,
            epoch: LeaderEpoch(epoch),
            start,
            chain: chain.iter().map(member).collect(),
            min_in_sync: 1,
        }]);
        commands.into_iter().for_each(|command| self.cluster.propose(0, command));
        let row = self.cluster.circles[0].table.row(partition()).unwrap();
        assert_eq!((row.epoch.0, row.is_sealing), (epoch, false), "the epoch began");
    }

    /// Delivers the messages that one store has sent to another one.
    fn deliver(&mut self, from: StoreId, to: StoreId) {
        while let Some(message) = self.cluster.network.deliver_from(from, to) {
            self.cluster.replica(to).step(MemberEvent::Received { from, message });
        }
    }

    /// Delivers messages between these stores only, until nothing happens any more.
    fn settle(&mut self, stores: &[StoreId]) -> Result<(), String> {
        for _ in 0..300 {
            for from in stores {
                self.cluster.work(*from);
                self.cluster.check()?;
                for to in stores {
                    self.deliver(*from, *to);
                    self.cluster.check()?;
                }
            }
        }
        Ok(())
    }
}

#[track_caller]
fn check(mutation: OuroborosMutation, trace: fn(Option<OuroborosMutation>) -> Result<(), String>) {
    assert_eq!(trace(None), Ok(()));
    let wrong = trace(Some(mutation)).expect_err("the planted bug was not detected");
    super::report(&format!("{mutation:?} is caught: {wrong}"));
}

/// After a restart, the table in store 2 still ends in epoch 2, in which store 2 was a learner.
fn restarted_store_has_an_old_table(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2], mutation);
    let [zero, one, two, _] = STORES;
    trace.activate(1, &[zero, one, two]);
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])?;
    trace.seal();
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])?;
    trace.activate(2, &[zero, one]);
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])?;
    let old = trace.cluster.circles[0].commands.len();
    // Store 1 does not hear of epoch 3, and still acts as the tail of epoch 2.
    trace.seal();
    trace.apply(&[zero, two]);
    trace.settle(&[zero, two])?;
    trace.activate(3, &[zero, two]);
    trace.apply(&[zero, two]);
    trace.settle(&[zero, two])?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero, two])?;
    assert_eq!(trace.cluster.counts.answers, 1);

    let forgotten = trace.cluster.circles[0].commands.len() - old;
    trace.cluster.stop(two);
    trace.cluster.start(two, forgotten as u64);
    trace.cluster.connect(one, two);
    trace.settle(&[one, two])?;
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])
}

/// The head restarts after it has sent a record. If it followed the tail now, it would remove the
/// record, which is committed later.
fn restarted_head_has_sent_a_record(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2], mutation);
    let [zero, one, two, _] = STORES;
    trace.activate(1, &[zero, one, two]);
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero])?;
    trace.cluster.restart_actors(zero);
    trace.settle(&[zero, two])?;
    trace.deliver(zero, one);
    trace.settle(&[one, two])?;
    assert_eq!(trace.cluster.committed.len(), 1, "the record is committed");
    Ok(())
}

/// Store 2 has copied an uncommitted record from store 0, because an order of an earlier controller
/// arrived late. It is then the middle of a chain whose head does not have the record.
fn middle_has_another_record(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2, 3], mutation);
    let [zero, one, two, three] = STORES;
    trace.activate(1, &[zero, one]);
    trace.apply(&STORES);
    trace.settle(&STORES)?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero])?;
    trace.seal();
    trace.apply(&STORES);
    trace.settle(&[zero])?;
    // Store 0 does not answer the new controller. Store 1 becomes the head.
    let order = |source, start| CatchUp { epoch: LeaderEpoch(2), source, start: Offset(start) };
    for learner in [two, three] {
        trace.cluster.replica(learner).step(MemberEvent::CatchUp(order(one, 0)));
    }
    trace.settle(&[one, two, three])?;
    trace.activate(2, &[one, two, three]);
    trace.cluster.replica(two).step(MemberEvent::CatchUp(order(zero, 1)));
    trace.settle(&[zero, two])?;
    assert_eq!(trace.cluster.replica(two).end(), 1, "store 2 has copied the record");
    trace.apply(&[one, two, three]);
    trace.settle(&[two, three])?;
    trace.settle(&[one, two, three])?;
    trace.cluster.replica(one).produce(8);
    trace.settle(&[one, two, three])?;
    assert_eq!(trace.cluster.committed.len(), 1, "only the record of the head is committed");
    Ok(())
}

/// The answer to an earlier question arrives again after a new connection. In the meantime, the store
/// has acknowledged a record.
fn old_answer_arrives_again(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1], mutation);
    let [zero, one, ..] = STORES;
    trace.activate(1, &[zero, one]);
    trace.apply(&[zero]);
    trace.apply(&[one]);
    trace.cluster.check()?;
    trace.deliver(one, zero);
    trace.settle(&[zero])?;
    let old = trace.cluster.network.sent(zero, one);
    trace.settle(&[zero, one])?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero, one])?;
    assert_eq!(trace.cluster.counts.answers, 1);
    trace.cluster.cut(zero, one);
    trace.cluster.connect(zero, one);
    trace.settle(&[one])?;
    for message in old {
        trace.cluster.replica(one).step(MemberEvent::Received { from: zero, message });
    }
    trace.settle(&[zero, one])
}

/// Store 1 appends a record, restarts its actors, and removes the record later. The completion of the
/// append arrives after that.
fn completion_of_an_earlier_incarnation(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2], mutation);
    let [zero, one, two, _] = STORES;
    trace.activate(1, &[zero, one, two]);
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero])?;
    trace.deliver(zero, one);
    trace.cluster.replica(one).commit_next();
    trace.cluster.restart_actors(one);
    trace.seal();
    trace.apply(&[zero, one, two]);
    trace.settle(&[two])?;
    trace.activate(2, &[two]);
    trace.apply(&[one, two]);
    trace.settle(&[one, two])?;
    assert_eq!(trace.cluster.replica(one).end(), 0, "store 1 has removed the record");
    trace.seal();
    trace.apply(&[one, two]);
    trace.settle(&[one, two])?;
    trace.activate(3, &[two, one]);
    trace.apply(&[one, two]);
    trace.settle(&[one, two])?;
    // The tail commits an offset only after its source has called it stable.
    trace.cluster.replica(two).produce(8);
    trace.settle(&[two])?;
    trace.deliver(two, one);
    trace.cluster.replica(one).complete_old_requests();
    trace.cluster.check()?;
    trace.settle(&[one, two])
}

/// Store 0 applies several commands at once, so it never hears that another store leads. It has removed
/// the record of a waiting producer when it leads again.
fn removed_record_of_a_waiting_producer(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1, 2], mutation);
    let [zero, one, two, _] = STORES;
    trace.activate(1, &[zero, one, two]);
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero, one, two])?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero])?;
    trace.seal();
    trace.apply(&[zero, one, two]);
    trace.settle(&[zero])?;
    trace.settle(&[one, two])?;
    trace.activate(2, &[one, two]);
    trace.apply(&[one, two]);
    trace.settle(&[one, two])?;
    trace.cluster.replica(one).produce(8);
    trace.settle(&[one, two])?;
    trace.seal();
    trace.apply(&[zero, one, two]);
    trace.settle(&[one, two])?;
    let order = CatchUp { epoch: LeaderEpoch(3), source: one, start: Offset(1) };
    trace.cluster.replica(zero).step(MemberEvent::CatchUp(order));
    trace.settle(&[zero, one])?;
    trace.activate(3, &[one, zero]);
    trace.seal();
    trace.apply(&[zero]);
    trace.settle(&[zero])?;
    trace.activate(4, &[zero]);
    trace.apply(&[zero]);
    trace.settle(&[zero])?;
    trace.cluster.replica(zero).produce(9);
    trace.settle(&[zero])?;
    assert_eq!(trace.cluster.counts.answers, 2, "values 8 and 9");
    Ok(())
}

/// Store 1 becomes the head while a record of the previous head is still on its way.
fn new_head_gets_an_old_record(mutation: Option<OuroborosMutation>) -> Result<(), String> {
    let mut trace = Trace::new(&[0, 1], mutation);
    let [zero, one, ..] = STORES;
    trace.activate(1, &[zero, one]);
    trace.apply(&[zero, one]);
    trace.settle(&[zero, one])?;
    trace.cluster.replica(zero).produce(7);
    trace.settle(&[zero])?;
    trace.seal();
    trace.apply(&[one]);
    trace.settle(&[one])?;
    trace.activate(2, &[one]);
    trace.apply(&[one]);
    trace.settle(&[one])?;
    trace.cluster.replica(one).produce(8);
    trace.deliver(zero, one);
    trace.settle(&[one])?;
    assert_eq!(trace.cluster.replica(one).end(), 1, "only the record of the new head");
    Ok(())
}

#[test]
fn a_new_role_ends_the_session() {
    check(OuroborosMutation::SessionContinues, new_head_gets_an_old_record);
}

#[test]
fn producers_of_removed_records_get_no_offset() {
    let mutation = OuroborosMutation::RemovedRecordAnswered;
    check(mutation, removed_record_of_a_waiting_producer);
}

/// A partition leaves its circle for a single store, which continues alone.
#[test]
fn one_copy_remains() {
    let mut trace = Trace::new(&[0, 1, 2], None);
    let stores @ [zero, one, _] = [STORES[0], STORES[1], STORES[2]];
    trace.activate(1, &stores);
    trace.apply(&stores);
    trace.settle(&stores).unwrap();
    trace.cluster.replica(zero).produce(7);
    trace.settle(&stores).unwrap();
    trace.cluster.replica(zero).produce(8);
    let (partition, destination) = (partition(), Destination::Store(one));
    trace.cluster.propose(0, TableCommand::Leave { partition, generation: 2, destination });
    // The old head has not applied the command. Its record must not be committed any more.
    trace.apply(&[one]);
    trace.settle(&stores).unwrap();
    assert_eq!(trace.cluster.committed.len(), 1);

    let epoch = trace.cluster.row_of(one).unwrap().next_epoch();
    let replica = trace.cluster.replica(one);
    let start = Offset(replica.end());
    let configuration = Configuration { epoch, start, chain: vec![one], min_in_sync: 1 };
    replica.step(MemberEvent::Assigned(Assignment::Active(configuration)));
    while replica.leads.is_none() {
        replica.work(&mut SeededRandom::new(1));
    }
    replica.produce(9);
    while !replica.is_idle() {
        replica.work(&mut SeededRandom::new(1));
    }
    assert_eq!(replica.leads, Some(LeaderEpoch(2)));
    assert_eq!(replica.member.committed(), Offset(replica.end()));
}

/// A partition enters a new circle while its old chain still works. The new row has the eligible stores
/// in another order than the old chain. Head 2 then appends a record, which store 1 does not have yet.
#[test]
fn the_old_chain_works_until_it_hears_of_the_move() {
    let mut trace = Trace::with_circles(&[&[0, 1, 2], &[1, 2, 3]], None);
    let [_, one, two, _] = STORES;
    trace.activate(1, &[two, one]);
    trace.apply(&[one, two]);
    trace.settle(&[one, two]).unwrap();
    trace.cluster.leave(0);
    let leave = trace.cluster.controls.pop().unwrap();
    trace.cluster.deliver_control(leave);
    let row = trace.cluster.circles[0].table.row(partition()).unwrap();
    let enter = row.enter(partition()).unwrap();
    trace.cluster.propose(1, enter);
    trace.cluster.replica(two).produce(7);
    trace.settle(&[two]).unwrap();
    assert_eq!([one, two].map(|store| trace.cluster.replica(store).end()), [0, 1]);
    // The old chain commits the record. It is then on all stores that can continue.
    trace.settle(&[one, two]).unwrap();
    assert_eq!(trace.cluster.counts.answers, 1);
    assert_eq!(trace.cluster.eligible(), [one, two]);
}

#[test]
fn completions_of_an_earlier_incarnation_are_dropped() {
    check(OuroborosMutation::OldCompletionAccepted, completion_of_an_earlier_incarnation);
}

#[test]
fn answers_to_earlier_questions_are_dropped() {
    check(OuroborosMutation::OldSessionAccepted, old_answer_arrives_again);
}

#[test]
fn a_restarted_store_does_not_act_on_an_old_table() {
    check(OuroborosMutation::OldTableUsed, restarted_store_has_an_old_table);
}

#[test]
fn an_eligible_store_does_not_learn() {
    check(OuroborosMutation::EligibleStoreLearns, restarted_head_has_sent_a_record);
}

#[test]
fn a_member_sends_nothing_before_its_log_matches() {
    check(OuroborosMutation::SendsBeforeMatching, middle_has_another_record);
}
