//! A snapshot gives its own rows or an error, whatever happens to its logs.

use super::session::{Session, connect, rows_of};
use super::{FILE_OFFSETS_MIN, create, plan, wait_for_files};
use pyralog_simulated::{
    BACKED_UP, Cluster, Log, Settings, copy_folder, eventually, new_folder, now_ms, record,
    simulate, wait_until,
};
use pyralog_tests::batch::PlainRecord;
use pyralog_tests::postgres::{Client, message};
use serde_json::{Value, json};
use std::io::Write;

const KEYS: i64 = 100;
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ";
const TOTALS: &str = "SELECT count(*), sum(n) FROM latest.stock";
/// The result of [`TOTALS`] after the first write.
const FIRST_TOTALS: [&str; 1] = ["100,100"];
const COMPACT: Settings<'static> = &[("cleanup.policy", "compact")];
const DELETE: Settings<'static> = &[("cleanup.policy", "delete")];
/// The SQLSTATE that asks a client to repeat its transaction.
const REPEAT: &str = "40001";

/// The log `stock`, in which each key has the number 1.
fn stock(cluster: &Cluster, settings: Settings<'_>) -> Log {
    let settings = [BACKED_UP, &[("min.cleanable.dirty.ratio", "0.01")], settings].concat();
    let log = create(cluster, "stock", 1, "n BIGINT", &settings);
    write(&log, 1);
    log
}

/// Gives each key this number. The records fill more than a segment.
fn write(log: &Log, number: i64) {
    write_keys(log, KEYS, json!({ "n": number, "padding": "x".repeat(1_000) }));
}

fn write_keys(log: &Log, count: i64, value: Value) {
    let value = value.to_string();
    let records = Vec::from_iter((0..count).map(|at| record(&format!("k{at}"), &value)));
    log.cluster.producer().send(&log.name, 0, &records).unwrap();
}

fn followers(log: &Log) -> Vec<String> {
    let leader = log.leader();
    log.cluster.running().into_iter().filter(|node| *node != leader).collect()
}

/// A session with a snapshot of the first write.
fn begin(cluster: &Cluster, node: &str) -> Session {
    let mut session = Session::open(cluster, node);
    session.rows(BEGIN);
    assert_eq!(session.rows(TOTALS), FIRST_TOTALS);
    session
}

fn overwrite_and_compact(log: &Log, node: &str) {
    let removed = || {
        write(log, 2);
        log.wake_cleanup();
        log.cluster.metric_at(node, "pyralog_compacted_records_total") as i64
    };
    eventually("compaction", removed, |count| *count >= 2 * KEYS);
}

#[test]
fn a_snapshot_lasts_as_long_as_its_leader() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(3).start();
        let log = cluster.log("stock").create(COMPACT);
        let append = |key| cluster.producer().send("stock", 0, &[record(key, "1")]).unwrap();
        append("early");
        let (leader, [asked, follower]) = (log.leader(), followers(&log).try_into().unwrap());
        let (mut session, keys) =
            (Session::open(&cluster, &asked), "SELECT text(_key) FROM latest.stock");
        session.rows(BEGIN);
        assert_eq!(session.rows(keys), ["early"]);

        cluster.kill(&follower);
        append("late");
        assert_eq!(session.rows(keys), ["early"]);
        cluster.start(&follower);
        log.wait_in_sync();
        assert_eq!(session.rows(keys), ["early"]);

        cluster.kill(&leader);
        cluster.start(&leader);
        log.wait_in_sync();
        session.fails(keys, REPEAT, "compaction may have removed");
    });
}

#[test]
fn a_compacted_follower_is_not_read() {
    simulate(|| {
        let cluster = plan().pyramids(3).start();
        let log = stock(&cluster, COMPACT);
        let follower = &followers(&log)[0];
        let mut session = begin(&cluster, follower);
        overwrite_and_compact(&log, follower);
        log.alter(DELETE);
        let described =
            || cluster.request_at(follower, "GET", &log.path(), Value::Null).ok().to_string();
        eventually("the change", described, |text| !text.contains("\"compact\""));
        assert_eq!(session.rows(TOTALS), FIRST_TOTALS);
    });
}

/// The pin on the leader holds. The other replicas compact, so a new leader refuses.
#[test]
fn a_snapshot_outlasts_a_short_compaction() {
    simulate(|| {
        let cluster = plan().pyramids(3).start();
        let log = stock(&cluster, &[]);
        let (leader, followers) = (log.leader(), followers(&log));
        let mut session = begin(&cluster, &followers[0]);
        log.alter(COMPACT);
        followers.iter().for_each(|follower| overwrite_and_compact(&log, follower));
        log.alter(DELETE);
        assert_eq!(session.rows(TOTALS), FIRST_TOTALS);
        cluster.kill(&leader);
        log.leader();
        session.fails(TOTALS, REPEAT, "compaction may have removed");
    });
}

#[test]
fn lookups_notice_deleted_records() {
    simulate(|| {
        let cluster = plan().start();
        stock(&cluster, &[]);
        let mut session = begin(&cluster, "pyramid-1");
        assert_eq!(cluster.delete_records("stock", 0, KEYS), Ok(KEYS));
        for condition in ["_key = 'k5'", "_timestamp > '2020-01-01'"] {
            session.fails(&format!("SELECT n FROM stock WHERE {condition}"), REPEAT, "deleted");
        }

        cluster.log("times").create(&[]);
        for age_ms in [1_000, 30_000, 20_000] {
            let aged = PlainRecord { timestamp: now_ms() - age_ms, ..record("k", "v") };
            cluster.producer().send("times", 0, &[aged]).unwrap();
        }
        let (mut session, latest) =
            (Session::open(&cluster, "pyramid-1"), "SELECT max(_timestamp) FROM times");
        session.rows(BEGIN);
        assert_eq!(session.rows(latest).len(), 1);
        assert_eq!(cluster.delete_records("times", 0, 1), Ok(1));
        session.fails(latest, REPEAT, "deleted");
    });
}

/// The only replica returns to an earlier state, while another node has the snapshot.
#[test]
fn reused_offsets_are_not_read() {
    simulate(|| {
        let cluster = plan().pyramids(2).start();
        cluster.run(&["log", "create", "stock", "--schema=n BIGINT", "--replication-factor=1"]);
        let log = cluster.log("stock");
        write(&log, 1);
        let (node, older) = (log.leader(), new_folder("older"));
        cluster.stop(&node);
        copy_folder(&cluster.data_dir(&node), &older);
        cluster.start(&node);
        write_keys(&log, FILE_OFFSETS_MIN, json!({ "n": 1 }));
        let mut session = Session::open(&cluster, &followers(&log)[0]);
        session.rows(BEGIN);
        assert_eq!(
            session.rows("SELECT sum(n) FROM stock"),
            [(FILE_OFFSETS_MIN + KEYS).to_string()]
        );

        cluster.stop(&node);
        copy_folder(&older, &cluster.data_dir(&node));
        cluster.start_with(&[&node], &["--restored"]);
        // The last records get no file if they are few. The files must still cover the snapshot.
        write_keys(&log, 2 * FILE_OFFSETS_MIN, json!({ "n": 777 }));
        wait_for_files(&log, FILE_OFFSETS_MIN + KEYS);
        for query in
            ["sum(n) FROM stock", "count(_value) FROM stock", "n FROM stock WHERE _key = 'k500'"]
        {
            session.fails(&format!("SELECT {query}"), REPEAT, "recovered or restored");
        }
    });
}

#[test]
fn each_transaction_keeps_its_snapshot() {
    simulate(|| {
        let cluster = plan().start();
        let log = stock(&cluster, &[]);
        let mut stream = connect(&cluster, "pyramid-1");
        let mut session = Session::of(Client::log_in(stream.try_clone().unwrap()).unwrap());
        session.rows(BEGIN);
        assert_eq!(session.rows(TOTALS), FIRST_TOTALS);
        session.rows("RESET ALL");
        assert_eq!(session.rows("SHOW transaction_isolation"), ["repeatable read"]);
        session.rows("COMMIT");
        session.rows("SET default_transaction_isolation = 'repeatable read'");

        // Both statements come before one Sync. A Flush asks for the rows of the first one.
        let execute_then = |tag| {
            let parse = message(b'P', format!("\0{TOTALS}\0\0\0").as_bytes());
            [parse, message(b'B', &[0; 8]), message(b'E', &[0; 5]), message(tag, &[])].concat()
        };
        stream.write_all(&execute_then(b'H')).unwrap();
        wait_until("the end of the first statement", || {
            let mut received = [0; 256];
            let length = stream.peek(&mut received).unwrap();
            received[..length].ends_with(b"SELECT 1\0")
        });
        write(&log, 2);
        let both = session.client.exchange(&execute_then(b'S'));
        assert_eq!(rows_of(&both, TOTALS), FIRST_TOTALS.repeat(2));
        assert_eq!(session.rows(TOTALS), ["100,200"]);
    });
}

#[test]
fn a_cursor_warns_before_its_end() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        let mut session = Session::open(&cluster, "pyramid-1");
        session.rows("BEGIN; DECLARE c CURSOR FOR SELECT 2.7::int FROM generate_series(1, 2)");
        for expected in [&["2"][..], &["2"], &[]] {
            assert_eq!(session.rows("FETCH 1 FROM c"), expected);
            assert_eq!(session.warnings.len(), 1);
        }
    });
}
