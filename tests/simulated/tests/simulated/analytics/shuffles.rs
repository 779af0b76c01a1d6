//! Joins of large logs, whose rows travel between all nodes.

use super::events::{append_events, create_events};
use super::session::{Session, query_with_fault};
use super::{
    FILE_OFFSETS_MIN, PYRAMIDS, REPEATED_TASKS, append, create, create_unfit, distributing, number,
    start_with_reference, start_with_reference_as, wait_for_files, wait_idle,
};
use pyralog_simulated::{Cluster, Log, record, simulate};
use pyralog_tests::batch;

/// DataFusion divides a join by its keys if it expects more than 131,072 rows on both sides.
const LARGE_OFFSETS: i64 = 135_000;
const NUMBERS: i64 = 3_000;
const DIVIDED_JOIN: &str = "HashJoinExec: mode=Partitioned";
const JOIN_KINDS: [&str; 4] = ["", "LEFT", "RIGHT", "FULL"];
/// The filter makes the right side small, so the planner may choose a join without a shuffle.
const FILTERED_JOIN: &str = "SELECT b.paid, count(*) FROM numbers a \
    LEFT JOIN events b ON n = rising AND small = 3 GROUP BY 1, small";

/// A log with three partitions that the planner takes for a large one. Most of its offsets have aborted records, which
/// cost a scan almost nothing.
fn create_large(cluster: &Cluster, name: &str, schema: &str, values: Vec<String>) -> Log {
    const BATCH_RECORDS: usize = 5_000;
    let log = create(cluster, name, 3, schema, &[]);
    let mut producer = cluster.transactional_producer("filler");
    let filler = batch::encode(&vec![record("", ""); BATCH_RECORDS]);
    for at in 0..(LARGE_OFFSETS as usize - values.len()).div_ceil(BATCH_RECORDS) {
        let partition = at as i32 % 3;
        producer.add_partition(name, partition).unwrap();
        producer.send_batch(name, partition, filler.clone(), BATCH_RECORDS as i32).unwrap();
    }
    producer.abort().unwrap();
    append(&log, values);
    log
}

fn create_numbers(cluster: &Cluster) -> Log {
    create_large(cluster, "numbers", "n BIGINT", (0..NUMBERS).map(number).collect())
}

/// A cluster with the logs `events` and `numbers`.
fn start_with_logs() -> Cluster {
    let cluster = start_with_reference();
    append_events(&create_events(&cluster, 3, &[]), 200);
    wait_for_files(&create_numbers(&cluster), FILE_OFFSETS_MIN);
    cluster
}

/// Each query must run as a shuffle whose plan has `join`, and have the result of one node.
fn assert_shuffles_agree(cluster: &Cluster, join: &str, queries: impl Iterator<Item = String>) {
    let [asked, _, reference] = PYRAMIDS;
    let [mut session, mut alone] = [asked, reference].map(|node| Session::open(cluster, node));
    for query in queries {
        let plan = session.plan(&query);
        assert!(plan.split("HashJoinExec").next().unwrap().contains("ShuffleExec"), "{plan}");
        assert!(plan.contains(join), "{plan}");
        session.assert_agrees(&mut alone, &query, query.contains("ORDER BY"));
        assert_eq!(cluster.metric_at(asked, REPEATED_TASKS), 0.0, "{query}");
    }
}

#[test]
fn explain_shows_the_shuffle_on_one_core() {
    simulate(|| {
        let cluster = start_with_reference_as(distributing().set("cores", 1));
        wait_for_files(&create_numbers(&cluster), FILE_OFFSETS_MIN);
        let query = "SELECT count(*) FROM numbers a JOIN numbers b ON a.n = b.n * 2".to_owned();
        assert_shuffles_agree(&cluster, DIVIDED_JOIN, [query].into_iter());
    });
}

#[test]
fn shuffles_of_two_large_sides_change_no_result() {
    simulate(|| {
        let pairs = |kind| format!("numbers a {kind} JOIN numbers b ON a.n = b.n * 2");
        let kinds = JOIN_KINDS
            .map(|kind| format!("SELECT count(*), sum(a.n), sum(b.n) FROM {}", pairs(kind)));
        let pairs = pairs("");
        let inner = [
            format!("SELECT a.n % 50, count(DISTINCT b.n % 7) FROM {pairs} GROUP BY 1 ORDER BY 1"),
            format!("SELECT a.n, b.n FROM {pairs} ORDER BY a.n DESC LIMIT 5 OFFSET 2"),
            format!("SELECT count(*) FROM (SELECT a.n FROM {pairs} LIMIT 900) few"),
            format!("SELECT city, sum(b.n) FROM {pairs} JOIN events ON a.n = rising GROUP BY 1"),
            format!(
                "SELECT a.n % 5, md5(string_agg(b.n::TEXT, ',' ORDER BY -b.n)) FROM {pairs} \
                 GROUP BY 1 ORDER BY 1"
            ),
        ];
        assert_shuffles_agree(&start_with_logs(), DIVIDED_JOIN, kinds.into_iter().chain(inner));
    });
}

#[test]
fn shuffles_with_a_small_side_change_no_result() {
    simulate(|| {
        let cluster = start_with_logs();
        let pairs = |kind| {
            format!(
                "events a {kind} JOIN events b ON a.rising = b.rising + 7 AND a.small < b.small"
            )
        };
        let kinds = JOIN_KINDS.map(|kind| format!("SELECT a.city, b.price FROM {}", pairs(kind)));
        let others = [
            &format!(
                "SELECT a.city, b.paid, count(*) FROM {} GROUP BY ROLLUP (a.city, b.paid)",
                pairs("")
            ),
            "SELECT ratio FROM events WHERE NOT EXISTS (SELECT 1 FROM numbers WHERE n * 3 = rising)",
            "SELECT count(*) FROM events WHERE paid OR EXISTS (SELECT 1 FROM numbers WHERE n = small)",
            "SELECT city, small FROM events INTERSECT SELECT lower(city), small + 9 FROM events",
            "SELECT count(*) FROM events a JOIN events b USING (rising) WHERE a.ratio * 2 > 1e9",
            "SELECT b.paid, count(*) FROM numbers \
             FULL JOIN (SELECT * FROM events WHERE small = 3) b ON n = rising GROUP BY 1, small",
            "SELECT _key, seen FROM latest.events",
        ];
        assert_shuffles_agree(&cluster, "", kinds.into_iter().chain(others.map(String::from)));
        let [mut session, _, mut alone] = PYRAMIDS.map(|node| Session::open(&cluster, node));
        session.assert_agrees(&mut alone, FILTERED_JOIN, false);
    });
}

#[test]
fn failed_shuffles_are_repeated_or_reported() {
    simulate(|| {
        let (cluster, [asked, second, third]) = (distributing().start(), PYRAMIDS);
        let log = create_numbers(&cluster);
        create_unfit(&cluster);
        wait_for_files(&log, FILE_OFFSETS_MIN);
        let mut session = Session::open(&cluster, asked);
        let unfit = "FROM unfit a LEFT JOIN numbers b ON a.n = b.n";
        assert_eq!(session.rows(&format!("SELECT count(a.n), count(b.n) {unfit}")), ["300,0"]);
        session.assert_warned("300 values of unfit.n did not fit");
        session.fails(&format!("SELECT a.n + a.n {unfit}"), "22000", "out of the range");
        // Only the last record of a partition overflows. So one input of the shuffle fails, on each node in turn.
        for partition in 0..3 {
            let last = format!("a._partition = {partition} AND a.n >= {}", NUMBERS - 3);
            let key = format!("a.n * CASE WHEN {last} THEN {} ELSE 1 END", 1_i64 << 62);
            let query = format!("SELECT count(*) FROM numbers a JOIN numbers b ON {key} = b.n");
            session.fails(&query, "22000", "out of the range");
        }
        wait_idle(&cluster);

        // The output of each node is larger than all buffers between the nodes.
        session.rows(
            "DECLARE wide CURSOR WITH HOLD FOR SELECT md5(a.n::TEXT || b.n) \
             FROM numbers a JOIN numbers b ON a.n % 6 = b.n % 6",
        );
        assert_eq!(session.rows("FETCH 1 FROM wide").len(), 1);
        cluster.stop(third);
        cluster.start(third);
        session.fails("FETCH ALL FROM wide", "40001", third);
        log.wait_in_sync();
        wait_idle(&cluster);

        let repeated = cluster.metric_at(asked, REPEATED_TASKS);
        let query = "SELECT count(*) FROM numbers a JOIN numbers b ON a.n = b.n";
        let count = query_with_fault(&log, [asked, second], query, || cluster.kill(second));
        assert_eq!(count, [NUMBERS.to_string()]);
        assert!(cluster.metric_at(asked, REPEATED_TASKS) > repeated);
        wait_idle(&cluster);
    });
}

/// One node gets all 9 MiB of the left side, and a query may use 8 MiB.
#[test]
fn a_skewed_shuffle_spills() {
    simulate(|| {
        const ROWS: i64 = 34_000;
        let cluster = distributing().set("query_memory", "16MiB").start();
        let values = (0..ROWS).map(|n| format!(r#"{{"n": {n}, "one": 1, "pad": "{n:0280}"}}"#));
        create_large(&cluster, "wide", "n BIGINT, one BIGINT, pad TEXT", values.collect());
        let query =
            "SELECT count(*), max(length(a.pad || b.pad)) FROM wide a JOIN wide b ON a.one = b.n";
        let mut session = Session::open(&cluster, PYRAMIDS[0]);
        let plan = session.plan(query);
        assert!(plan.contains("ShuffleExec") && plan.contains(DIVIDED_JOIN), "{plan}");
        assert_eq!(session.rows(query), [format!("{ROWS},560")]);
        assert_eq!(cluster.metric_at(PYRAMIDS[0], "pyralog_queries_spilled_total"), 1.0);
    });
}
