//! A partition goes back to an older copy of its node, and its groups skip none of the new records.

use super::older_copy::{OlderCopy, unreplicated_log};
use super::{final_values, restart};
use pyralog_simulated::*;
use std::thread;

const GROUP: &str = "ahead";

#[track_caller]
fn commit(log: &Log, offset: i64) {
    log.cluster.commit_offset(GROUP, &log.name, 0, offset).unwrap();
}

#[track_caller]
fn committed(log: &Log) -> i64 {
    log.cluster.committed_offset(GROUP, &log.name, 0).expect("the group has an offset")
}

/// pyramid-1 has the only replicas of `__groups` and of the first log, and pyramid-2 has the second log.
fn logs_on_two_nodes(cluster: &Cluster) -> (Log, Log) {
    let home = cluster.log("home").create(&[]);
    commit(&home, 1);
    let second = cluster.add_pyramid();
    let mut logs = (0..6).map(|number| {
        // Just after its start, the new node may count as down.
        advance(500 * MILLISECOND);
        unreplicated_log(cluster, &format!("log{number}"))
    });
    (home, logs.find(|log| log.leader() == second).expect("the new node gets a log"))
}

#[test]
fn groups_skip_no_new_record() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = unreplicated_log(&cluster, "events");
        cluster.produce("events", ["old"; 2]);
        let older = OlderCopy::of(&log);
        cluster.produce("events", ["lost"; 3]);
        commit(&log, 5);
        cluster.commit_offset("behind", "events", 0, 1).unwrap();
        older.restore();
        cluster.produce("events", ["new"; 5]);
        assert_eq!(committed(&log), 2);
        assert_eq!(cluster.committed_offset("behind", "events", 0), Some(1));
        assert!(cluster.log_of(&older.node).contains("a group has read records that are lost"));

        note("a later start changes no offset");
        commit(&log, 7);
        restart(&cluster);
        cluster.produce("events", ["later"]);
        assert_eq!(committed(&log), 7);
    });
}

#[test]
fn a_second_loss_brings_no_lost_offset_back() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let (home, log) = logs_on_two_nodes(&cluster);
        cluster.produce(&log.name, ["old"]);
        let older = OlderCopy::of(&log);
        cluster.produce(&log.name, ["lost"; 2]);
        commit(&log, 3);
        let older_groups = OlderCopy::of(&home);
        note("only the older copy of the coordinator has the lost offset");
        commit(&log, 0);
        older.restore();
        cluster.produce(&log.name, ["new"; 5]);
        older_groups.restore();
        assert_eq!(committed(&log), 1);

        note("the same offset is right if it was committed after the loss");
        commit(&log, 3);
        OlderCopy::of(&home).restore();
        assert_eq!(committed(&log), 3);
    });
}

/// The coordinator never returns, so the bucket has its lost offset beside the new records.
#[test]
fn the_newest_uploads_bring_no_lost_offset_back() {
    simulate(|| {
        let plan = Cluster::plan().pyramids(1).bucket(&Bucket::start());
        let old = plan.clone().start();
        let (_, log) = logs_on_two_nodes(&old);
        old.produce(&log.name, ["old"]);
        let older = OlderCopy::of(&log);
        old.produce(&log.name, ["lost"; 2]);
        commit(&log, 3);
        old.run(&["backup", "now"]);
        old.kill("pyramid-1");
        older.restore();
        old.run_retrying(&["log", "cut-backup", &log.name, "--accept-data-loss"]);
        old.produce(&log.name, ["new"; 5]);
        log.wait_backup("the upload of the new records", |state| state["uploaded_end"] == 6);
        old.destroy();

        let log = plan.start().log(&log.name);
        log.cluster.run(&["restore", "--from", old.id(), "--newest"]);
        assert_eq!(final_values(&log), ["old", "new", "new", "new", "new", "new"]);
        assert_eq!(committed(&log), 1);
    });
}

#[test]
fn a_coordinator_applies_the_recoveries_that_it_has_missed() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let (home, log) = logs_on_two_nodes(&cluster);
        let older = OlderCopy::of(&log);
        cluster.produce(&log.name, ["lost"; 3]);
        commit(&log, 3);
        let mut writer = cluster.transactional_producer("teller");
        writer.send_values(&log.name, 0, ["debit"]).unwrap();
        writer.send_values("home", 0, ["credit"]).unwrap();
        cluster.kill("pyramid-1");
        older.restore();
        note("the next start comes before the leader has given up on the coordinator");
        cluster.restart();
        cluster.produce(&log.name, ["new"; 5]);
        OlderCopy::of(&log).restore();
        cluster.produce(&log.name, ["newer"]);

        note("the coordinator returns with its old directory");
        cluster.kill(OBELISK);
        cluster.kill("pyramid-2");
        cluster.start("pyramid-1");
        assert_eq!(committed(&home), 1);
        let reading = thread::spawn({
            let log = log.clone();
            move || committed(&log)
        });
        advance(2 * SECOND);
        cluster.start("pyramid-2");
        let committing = thread::spawn(move || writer.commit());
        advance(5 * SECOND);
        assert!(!reading.is_finished(), "the coordinator has given {:?}", reading.join());
        assert!(!committing.is_finished(), "the commit has ended with {:?}", committing.join());

        note("it needs the Obelisk, but not the leader");
        cluster.kill("pyramid-2");
        cluster.start(OBELISK);
        assert_eq!(reading.join().unwrap(), 0);
        commit(&log, 6);
        cluster.start("pyramid-2");
        assert_ne!(committing.join().unwrap(), Ok(()));
        restart(&cluster);
        assert_eq!(committed(&log), 6);
        assert_eq!(final_values(&home), [""; 0]);
    });
}
