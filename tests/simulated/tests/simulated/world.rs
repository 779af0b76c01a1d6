//! The simulation itself: each of its faults must reach the nodes.

use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::thread;

#[test]
fn records_outlast_their_leader() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let jobs = cluster.log("jobs").create(&[]);
        cluster.produce("jobs", ["a", "b"]);
        let leader = jobs.leader();
        cluster.kill(&leader);
        advance(42 * SECOND);
        assert_eq!(cluster.sql("SELECT count(*) FROM jobs"), ["2"]);
        cluster.start(&leader);
        jobs.wait_in_sync();
        assert!(cluster.log_of(&leader).contains("the last shutdown was not clean"));
    });
}

#[test]
fn commands_have_their_own_streams_and_variables() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.run_with(&["produce", "lines", "--create"], "one\n");
        let follower = RunningCommand::start(cluster.command(&["consume", "lines"]), b"");
        cluster.run_with(&["produce", "lines"], "two\n");
        eventually("both lines", || follower.stdout(), |lines| lines == "one\ntwo\n");
        assert!(cluster.refused(&["log", "describe", "missing"]).contains("log-not-found"));
        assert_eq!(std::env::var_os("PYRALOG_SERVER"), None);
    });
}

#[test]
fn a_test_has_all_addresses_to_itself() {
    // The child runs this line too, before its simulation begins.
    let real = TcpListener::bind("127.0.0.1:0").unwrap();
    simulate(move || {
        let address = real.local_addr().unwrap();
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let own = TcpListener::bind(address).unwrap();
        assert_eq!(TcpListener::bind(address).unwrap_err().kind(), ErrorKind::AddrInUse);
        let client = TcpStream::connect(("localhost", address.port())).unwrap();
        assert_eq!(own.accept().unwrap().1, client.local_addr().unwrap());
    });
}

#[test]
fn a_record_is_acknowledged_only_after_its_sync() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let mut producer = cluster.producer();
        let sync = disks().hold(|call| {
            call.verb == DiskVerb::Sync && call.path.parent().unwrap().ends_with("wal")
        });
        let sending = thread::spawn(move || producer.send_values("jobs", 0, ["a"]));
        sync.wait();
        advance(SECOND);
        assert!(!sending.is_finished());
        sync.release();
        assert_eq!(sending.join().unwrap(), Ok(0));
    });
}

#[test]
fn a_failed_sync_ends_the_node() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let sync = disks().hold(|call| {
            call.verb == DiskVerb::Sync && call.path.parent().unwrap().ends_with("wal")
        });
        let producing = RunningCommand::start(cluster.command(&["produce", "jobs"]), b"a\n");
        sync.fail(ErrorKind::Other);
        assert_ne!(producing.finish().code, 0);
        assert_ne!(cluster.wait_exit("pyramid-1"), 0);
        assert!(cluster.log_of("pyramid-1").contains("storage-failed"));
    });
}

#[test]
fn a_full_disk_refuses_records_until_it_has_space() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let log = cluster.log("jobs").create(&[]);
        let append = || {
            let record = json!({ "value": "x".repeat(500_000) });
            cluster.request("POST", &format!("{}/records", log.path()), record)
        };
        append().ok();
        disks().fill(&cluster.data_dir("pyramid-1"), 0);
        eventually("a refusal", append, |response| response.error_code() == Some("disk-full"));
        disks().set_capacity(&cluster.data_dir("pyramid-1"), None);
        eventually("an append", append, |response| response.error().is_none());
    });
}

#[test]
fn an_isolated_leader_is_replaced() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let jobs = cluster.log("jobs").create(&[]);
        let leader = jobs.leader();
        cluster.set_isolated(&leader, true);
        assert_eq!(cluster.produce("jobs", ["a"]), 0);
        let stale =
            cluster.request_at(&leader, "GET", "/v1/logs/jobs/records?until_end=true", Value::Null);
        assert!(stale.error().is_some(), "{stale:?}");
        cluster.set_isolated(&leader, false);
        jobs.wait_in_sync();
    });
}

#[test]
fn consumers_see_only_committed_transactions() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("jobs").create(&[]);
        let mut producer = cluster.transactional_producer("worker");
        producer.send_values("jobs", 0, ["aborted"]).unwrap();
        producer.abort().unwrap();
        producer.send_values("jobs", 0, ["committed"]).unwrap();
        producer.send_offset("readers", "jobs", 0, 1).unwrap();
        producer.commit().unwrap();
        producer.send_values("jobs", 0, ["open"]).unwrap();
        assert_eq!(cluster.values("jobs", 0), ["committed"]);
        assert_eq!(cluster.committed_offset("readers", "jobs", 0), Some(1));
        cluster.commit_offset("readers", "jobs", 0, 2).unwrap();
        assert_eq!(cluster.committed_offset("readers", "jobs", 0), Some(2));
    });
}

#[test]
fn a_tiered_log_outlasts_a_lost_answer_of_the_bucket() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = Cluster::plan().bucket(&bucket).set("tier_delete_delay", "2s").start();
        let mut log = KnownLog::create(&cluster, "rides", TIERED);
        let manifest = bucket.hold("PUT", &format!("{}manifests/", log.prefix()));
        log.write(200);
        manifest.fail(BucketFault::LoseAnswer);
        log.wait_cold();
        log.delete_before(100);
        log.write(10);
        log.wait_uploaded();
        log.wait_swept();
        log.check();
        log.restore_as("restored", &[]).check();
    });
}
