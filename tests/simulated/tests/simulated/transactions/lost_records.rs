//! A partition goes back to an older copy of its node, while its transactional producers go on.

use super::older_copy::{OlderCopy, unreplicated_log};
use super::{final_values, restart, wait_served};
use pyralog_simulated::*;

/// A new producer that has written this record in its first transaction.
#[track_caller]
fn begin(log: &Log, transactional_id: &str, value: &str) -> Producer {
    let mut writer = log.cluster.transactional_producer(transactional_id);
    write(&mut writer, log, value);
    writer
}

#[track_caller]
fn write(writer: &mut Producer, log: &Log, value: &str) {
    writer.send_values(&log.name, 0, [value]).unwrap();
}

fn check_lost_abort(pyramids: usize) {
    let cluster = Cluster::plan().pyramids(pyramids).start();
    let log = unreplicated_log(&cluster, "events");
    let mut writer = begin(&log, "teller", "kept");
    writer.commit().unwrap();
    write(&mut writer, &log, "aborted");
    let older = OlderCopy::of(&log);
    writer.abort().unwrap();
    older.restore();
    let next = writer.send_values("events", 0, ["next"]).and_then(|_| writer.commit());
    note(format_args!("the next transaction ends with {next:?}"));
    begin(&log, "teller", "last").commit().unwrap();
    let expected: &[_] = if next.is_ok() { &["kept", "next", "last"] } else { &["kept", "last"] };
    assert_eq!(final_values(&log), expected);
}

#[test]
fn a_lost_abort_stays_an_abort() {
    simulate(|| check_lost_abort(3));
}

#[test]
fn a_lost_abort_stays_an_abort_if_the_coordinator_goes_back_too() {
    simulate(|| check_lost_abort(1));
}

/// The marker of each commit waits for the node. Only one producer has aborted since the copy.
#[test]
fn a_decided_commit_ends_only_its_own_records() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = unreplicated_log(&cluster, "events");
        let mut steady = begin(&log, "steady", "aborted");
        steady.abort().unwrap();
        note("an abort in another log does not count");
        write(&mut steady, &cluster.log("other").create(&[]), "elsewhere");
        steady.abort().unwrap();
        write(&mut steady, &log, "committed");
        let mut unsteady = begin(&log, "unsteady", "aborted");
        let older = OlderCopy::of(&log);
        unsteady.abort().unwrap();
        write(&mut unsteady, &log, "lost");
        cluster.log("__groups").wait_in_sync();
        cluster.kill(&older.node);
        steady.commit().unwrap();
        unsteady.commit().unwrap();
        // The first attempt at each marker fails during this time.
        advance(10 * SECOND);
        older.restore();
        assert_eq!(final_values(&log), ["committed"]);
    });
}

/// It begins before the start of the log, which has no record from before the recovery.
#[test]
fn a_transaction_after_the_recovery_is_not_interrupted() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let log = unreplicated_log(&cluster, "events");
        cluster.produce("events", ["old"]);
        OlderCopy::of(&log).restore();
        let mut writer = cluster.transactional_producer("teller");
        writer.send_values("events", 0, ["deleted", "kept"]).unwrap();
        assert_eq!(cluster.delete_records("events", 0, 2), Ok(2));
        restart(&cluster);
        write(&mut writer, &log, "last");
        writer.commit().unwrap();
        assert_eq!(final_values(&log), ["kept", "last"]);
    });
}

#[test]
fn a_restored_log_ends_no_other_transaction() {
    simulate(|| {
        let cluster = Cluster::plan().bucket(&Bucket::start()).start();
        let [log, other] = ["events", "other"].map(|name| cluster.log(name).create(&[]));
        let mut writer = begin(&log, "teller", "open");
        cluster.produce("other", ["old"]);
        cluster.run(&["log", "restore", "other", "--as", "restored"]);
        cluster.produce("restored", ["new"]);
        note("a later transaction outlasts the deletion of the original too");
        let mut later = begin(&other, "later", "deleted");
        other.delete();
        restart(&cluster);
        writer.commit().unwrap();
        later.commit().unwrap();
        assert_eq!(final_values(&log), ["open"]);
    });
}

/// The copy is older than the first record of the transaction.
#[test]
fn a_transaction_that_lost_all_its_records_in_a_log_aborts() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let debits = unreplicated_log(&cluster, "debits");
        let credits = cluster.log("credits").create(&[]);
        let mut writer = cluster.transactional_producer("teller");
        cluster.produce("debits", ["old"]);
        let older = OlderCopy::of(&debits);
        write(&mut writer, &debits, "debit");
        write(&mut writer, &credits, "credit");
        older.restore();
        cluster.produce("debits", ["new"]);
        assert_ne!(writer.commit(), Ok(()));
        assert_eq!(final_values(&debits), ["old", "new"]);
        assert_eq!(final_values(&credits), [""; 0]);
    });
}

#[test]
fn a_log_that_the_copy_lacks_has_lost_its_records() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let credits = cluster.log("credits").create(&[]);
        let mut writer = cluster.transactional_producer("teller");
        let copies = Vec::from_iter(
            cluster.pyramids().iter().map(|node| OlderCopy::of_node(&cluster, node)),
        );
        wait_served(&cluster);
        let debits = unreplicated_log(&cluster, "debits");
        cluster.produce("debits", ["lost"]);
        cluster.commit_offset("ahead", "debits", 0, 1).unwrap();
        write(&mut writer, &credits, "credit");
        write(&mut writer, &debits, "debit");
        cluster.log("__groups").wait_in_sync();
        let leader = debits.leader();
        copies.iter().find(|copy| copy.node == leader).unwrap().restore();
        cluster.produce("debits", ["new"]);
        assert_eq!(cluster.committed_offset("ahead", "debits", 0), Some(0));
        assert_eq!(final_values(&debits), ["new"]);
        assert_eq!(final_values(&credits), [""; 0]);
    });
}
