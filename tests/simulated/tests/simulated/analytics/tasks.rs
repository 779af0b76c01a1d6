//! Queries whose tasks run on other nodes.

use super::events::{append_events, create_events};
use super::session::{Session, query_with_fault};
use super::{
    FILE_OFFSETS_MIN, PYRAMIDS, REMOTE_TASKS, REPEATED_TASKS, RUNNING_TASKS, append, create,
    create_unfit, distributing, number, start_with_reference, wait_idle,
};
use pyralog_simulated::{Cluster, MILLISECOND, advance, simulate};
use std::collections::BTreeSet;

/// The first operator that other nodes run, and the query.
const STAGES: [(Option<&str>, &str); 14] = [
    (
        Some("AggregateExec"),
        "SELECT city || '!', sum(-rising * 2 - small), avg(price), median(ratio) FROM events GROUP BY 1",
    ),
    (
        Some("AggregateExec"),
        "SELECT paid, small, count(*) FILTER (WHERE ratio > 0) FROM events GROUP BY ROLLUP (paid, small)",
    ),
    (
        Some("AggregateExec"),
        "SELECT substr(_key, 1, 1), count(DISTINCT city), max(length(_value)) FROM events GROUP BY 1",
    ),
    (
        Some("AggregateExec"),
        "SELECT date_trunc('day', seen AT TIME ZONE 'Asia/Tokyo'), min(_timestamp) FROM events GROUP BY 1",
    ),
    (
        Some("AggregateExec"),
        "SELECT _value ->> 'city', max(json_text(_value, 'due')) FROM events GROUP BY 1",
    ),
    (
        Some("AggregateExec"),
        "SELECT name, count(*) FROM events JOIN names ON small = id GROUP BY 1",
    ),
    (
        Some("AggregateExec"),
        "SELECT count(*) FROM events WHERE _timestamp > now() - INTERVAL '1 day' AND city ILIKE 'o%'",
    ),
    (Some("SortExec"), "SELECT * FROM events ORDER BY ratio, _partition, _offset LIMIT 7"),
    (
        Some("FilterExec"),
        "SELECT _partition, _offset, small, _headers FROM events WHERE small > 3 ORDER BY 1, 2",
    ),
    (None, "SELECT name, count(small) FROM names LEFT JOIN events ON small = id GROUP BY 1"),
    (None, "SELECT count(*) FROM events WHERE ratio > (SELECT avg(ratio) FROM events)"),
    (None, "SELECT count(DISTINCT scarab_id()), max(quote_ident(city)) FROM events WHERE paid"),
    (
        Some("AggregateExec"),
        "SELECT array_agg(DISTINCT small ORDER BY small DESC) FROM events WHERE small > 0",
    ),
    (
        Some("AggregateExec"),
        "SELECT _partition, array_agg(small ORDER BY _offset DESC) FROM events WHERE paid GROUP BY 1",
    ),
];
const NUMBERS: i64 = 3 * FILE_OFFSETS_MIN;
const COPIES: i64 = 60;
const COUNT: &str = "SELECT count(n) FROM numbers";
/// The output of each task is larger than all buffers between the nodes. Without the filter, a scan of column
/// files would have no tasks.
const WIDE_ROWS: &str =
    "SELECT n, md5(n::TEXT || copy) FROM numbers JOIN copies ON n % 1 = copy % 1 WHERE n % 7 > 0";

#[test]
fn stages_change_no_result() {
    simulate(|| {
        let (cluster, [asked, _, reference]) = (start_with_reference(), PYRAMIDS);
        append_events(&create_events(&cluster, 3, &[]), 300);
        let names = (10..30).map(|id| format!(r#"{{"id": {id}, "name": "n{id}"}}"#));
        append(&create(&cluster, "names", 1, "id SMALLINT, name TEXT", &[]), names);
        let [mut session, mut alone] = [asked, reference].map(|node| Session::open(&cluster, node));
        for (operator, query) in STAGES {
            let before = cluster.metric_at(asked, REMOTE_TASKS);
            session.assert_agrees(&mut alone, query, !query.contains("GROUP BY"));
            if let Some(operator) = operator {
                let plan = session.plan(query);
                let first = plan.lines().skip_while(|line| !line.contains("StageExec")).nth(1);
                assert!(first.is_some_and(|line| line.contains(operator)), "{plan}");
                assert!(cluster.metric_at(asked, REMOTE_TASKS) > before, "{query}");
            }
        }
        assert_eq!(cluster.metric_at(asked, REPEATED_TASKS), 0.0);
        assert_eq!(cluster.metric_at(reference, REMOTE_TASKS), 0.0);

        create_unfit(&cluster);
        assert_eq!(session.rows("SELECT count(n) FROM unfit"), ["300"]);
        session.assert_warned("300 values of unfit.n did not fit");
        let analysis = session.rows("EXPLAIN ANALYZE SELECT max(n) FROM unfit").concat();
        assert!(analysis.contains("tasks_remote="), "{analysis}");
        for partition in 0..3 {
            let source = format!("FROM unfit WHERE _partition = {partition}");
            session.fails(&format!("SELECT max(n + n) {source}"), "22000", "out of the range");
            session.fails(&format!("SELECT max(repeat('x', n)) {source}"), "53200", "limit");
        }
        wait_idle(&cluster);
    });
}

/// Returns when the tasks of all nodes have sent rows.
fn open_cursor(cluster: &Cluster, node: &str) -> Session {
    let (mut reader, mut partitions) = (Session::open(cluster, node), BTreeSet::new());
    reader.rows(&format!("DECLARE wide CURSOR WITH HOLD FOR {WIDE_ROWS}"));
    while partitions.len() < 3 {
        let rows = reader.rows("FETCH 2048 FROM wide");
        assert!(!rows.is_empty());
        // Computing takes no simulated time, so the node's own rows would otherwise all come first.
        advance(20 * MILLISECOND);
        let numbers = rows.iter().map(|row| row.split_once(',').unwrap().0.parse::<i64>().unwrap());
        partitions.extend(numbers.map(|n| n % 3));
    }
    for other in PYRAMIDS.into_iter().filter(|other| *other != node) {
        assert!(cluster.metric_at(other, RUNNING_TASKS) > 0.0, "{}", reader.plan(WIDE_ROWS));
    }
    reader
}

#[test]
fn failed_tasks_are_repeated_or_reported() {
    simulate(|| {
        let cluster = distributing()
            .set("query_distribution_records", 500)
            .set("queries_max", 1)
            .set("cores", 1)
            .start();
        let log = create(&cluster, "numbers", 3, "n BIGINT", &[]);
        append(&log, (0..NUMBERS).map(number));
        let copies = (0..COPIES).map(|copy| format!(r#"{{"copy": {copy}}}"#));
        append(&create(&cluster, "copies", 1, "copy BIGINT", &[]), copies);
        let [asked, second, third] = PYRAMIDS;

        // The third node works for one query, so it refuses the next one.
        let reader = open_cursor(&cluster, second);
        assert_eq!(Session::open(&cluster, asked).rows(COUNT), [NUMBERS.to_string()]);
        assert!(cluster.metric_at(asked, REPEATED_TASKS) > 0.0);
        drop(reader);
        wait_idle(&cluster);

        let mut reader = open_cursor(&cluster, asked);
        cluster.stop(third);
        cluster.start(third);
        reader.fails("FETCH ALL FROM wide", "40001", third);
        log.wait_in_sync();
        wait_idle(&cluster);

        let repeated = cluster.metric_at(asked, REPEATED_TASKS);
        let count = query_with_fault(&log, [asked, second], COUNT, || cluster.pause(second));
        assert_eq!(count, [NUMBERS.to_string()]);
        assert!(cluster.metric_at(asked, REPEATED_TASKS) > repeated);
        cluster.resume(second);
        wait_idle(&cluster);
    });
}

#[test]
fn tasks_hide_open_transactions() {
    simulate(|| {
        let cluster = distributing().start();
        create(&cluster, "numbers", 3, "n BIGINT", &[]);
        let mut producers = ["open", "ended"].map(|name| cluster.transactional_producer(name));
        for (producer, n) in producers.iter_mut().zip([1_000, 1]) {
            for partition in 0..3 {
                producer.send_values("numbers", partition, vec![number(n); 100]).unwrap();
            }
        }
        producers[1].commit().unwrap();
        assert_eq!(
            Session::open(&cluster, PYRAMIDS[0]).rows("SELECT sum(n) FROM numbers"),
            ["300"]
        );
        assert!(cluster.metric(REMOTE_TASKS) > 0.0, "no other node has read");
    });
}
