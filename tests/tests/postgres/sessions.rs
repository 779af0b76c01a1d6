//! Parameters, `COPY`, transactions, cursors, warnings and the catalog.

use super::judge::Judge;
use super::servers::Node;
use std::time::Duration;

const ENDLESS: &str = "generate_series(1, 1000000000000)";

#[test]
#[ignore = "needs PostgreSQL"]
fn a_local_time_in_a_parameter_loses_its_offset() {
    let mut judge = Judge::start();
    for (condition, parameter) in [
        ("ts = $1", "2024-01-31 00:00:00+01"),
        ("ts = $1::timestamp", "2024-01-31T00:00:00.000-05:30"),
        ("ts BETWEEN $1 AND $1", "2024-01-31 00:00:00+01"),
        ("ts = ANY ($1)", r#"{"2024-01-31 00:00:00+01"}"#),
        ("d = $1", "2024-01-31 +01"),
        ("d = $1", "2024-01-31T00:00:00.000+01:00"),
        ("d = $1", "2024-01-31"),
        ("tz = $1", "2024-01-30 01:00:00+01"),
        ("ts - tz = $1", "P1D"),
    ] {
        for client in [&mut judge.theirs, &mut judge.ours] {
            let answer =
                client.run_with(&format!("SELECT id FROM kinds WHERE {condition}"), parameter);
            assert_eq!(
                answer.rows,
                [[Some("1".to_owned())]],
                "{condition}, {parameter}: {answer:?}"
            );
            assert_eq!(answer.warnings, [""; 0]);
        }
    }
    let local =
        judge.ours.values("SELECT _timestamp AT TIME ZONE 'Asia/Tokyo' FROM kinds WHERE id = 1");
    let answer =
        judge.ours.run_with("SELECT id FROM kinds WHERE _timestamp = $1 AND id = 1", &local[0]);
    assert!(answer.rows.len() == 1 && answer.warnings[0].contains("instant"), "{answer:?}");
    let sql = "SELECT id FROM kinds WHERE _timestamp = ANY ($1) AND id = 1";
    assert_eq!(judge.ours.run_with(sql, &format!("{{\"{}\"}}", local[0])).rows.len(), 1);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn copy_sends_the_same_bytes_as_postgres() {
    let mut judge = Judge::start();
    for source in [
        "kinds (id, b, s, i, l, r, f, n, t, d, ts, tz)",
        r#"(SELECT E'a\tb\nc\\d' AS "x,y", '"|;''' AS q, '' AS e, NULL::text AS n, '\N' AS m, ')' AS p)"#,
        "(SELECT id FROM kinds WHERE false)",
    ] {
        for options in [
            "",
            "(FORMAT \"binary\")",
            "WITH BINARY",
            "CSV HEADER",
            r"WITH (FORMAT csv, HEADER false, DELIMITER E'\t', NULL 'none')",
            r"(FORMAT 'csv', HEADER, QUOTE '''', ESCAPE '\', FORCE_QUOTE *)",
            "DELIMITER AS '|' NULL AS ''",
        ] {
            let sql = format!("COPY {source} TO STDOUT {options}");
            let (ours, theirs) = (judge.ours.run(&sql), judge.theirs.run(&sql));
            assert_eq!((ours.error, theirs.error), (None, None), "{sql}");
            assert_eq!(ours.copied, theirs.copied, "{sql}");
        }
    }
    for sql in ["COPY kinds FROM STDIN", "COPY kinds TO 'file'", "COPY kinds TO PROGRAM 'true'"] {
        judge.ours.fails(sql, "only writes TO STDOUT");
    }
    judge.ours.fails("COPY (DELETE FROM kinds) TO STDOUT", "25006");
    judge.ours.fails("COPY (SELECT 1 / i FROM kinds) TO STDOUT", "by zero");
    assert_eq!(judge.ours.run("COPY public.kinds TO STDOUT").copied.len(), 7);
}

#[test]
fn repeatable_read_has_one_snapshot_of_all_logs() {
    let node = Node::start();
    let (logs, mut client) = (["a", "b"].map(|name| node.create(name, "n INT")), node.connect());
    for (begin, is_repeatable) in [
        ("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", true),
        ("BEGIN", false),
        ("BEGIN; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", true),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ; BEGIN", true),
        ("START TRANSACTION ISOLATION LEVEL READ COMMITTED", false),
    ] {
        let before = client.values(&format!("{begin}; SELECT count(n) FROM a"));
        logs.iter().for_each(|log| node.append(log, r#"{"n": 1}"#));
        for sql in ["SELECT count(*) FROM a", "SELECT count(n) FROM b"] {
            assert_eq!(client.values(sql) == before, is_repeatable, "{begin}; {sql}");
        }
        assert_ne!(client.values("COMMIT; SELECT count(n) FROM a"), before);
    }
    client.fails("BEGIN ISOLATION LEVEL SERIALIZABLE", "0A000");
    client.fails("BEGIN; SELECT 1; SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "25001");
    node.create("later", "n INT");
    client.fails("SELECT n FROM later", "40001");
}

#[test]
fn idle_cursors_block_no_query() {
    let node = Node::start();
    let mut clients: Vec<_> = (0..12).map(|_| node.connect()).collect();
    for client in &mut clients {
        let sql = format!("BEGIN; DECLARE c CURSOR FOR SELECT * FROM {ENDLESS}; FETCH c");
        assert_eq!(client.values(&sql), ["1"]);
    }
    assert_eq!(node.connect().values("SELECT 7"), ["7"]);
    assert_eq!(clients[0].values("FETCH 50000 c").last().unwrap(), "50001");
}

#[test]
#[ignore = "soak: waits in real time"]
fn timeouts_cover_one_statement_and_one_pause() {
    let node = Node::start();
    let mut client = node.connect();
    client.values(&format!(
        "BEGIN; SET statement_timeout = '3s'; DECLARE c CURSOR FOR SELECT * FROM {ENDLESS}"
    ));
    std::thread::sleep(Duration::from_millis(3_300));
    for _ in 0..5 {
        assert_eq!(client.values("FETCH 8000 c").len(), 8_000);
    }
    client.fails(&format!("SET statement_timeout = 50; SELECT max(value) FROM {ENDLESS}"), "57014");
    assert_eq!(client.values("ROLLBACK; SHOW statement_timeout"), ["0"]);
    client.values("SET idle_in_transaction_session_timeout = 50; BEGIN");
    assert!(client.receive().error.unwrap().starts_with("25P03"));
}

#[test]
fn the_forms_that_warnings_name_get_no_warning() {
    let node = Node::start();
    node.append(
        node.create("t", "n BIGINT, p DECIMAL(9, 2), f DOUBLE"),
        r#"{"n": 2, "p": 1, "f": 0}"#,
    );
    let mut client = node.connect();
    for (warned, named) in [
        ("n::float", "n::double precision"),
        ("p::int", "round(p)::bigint"),
        ("p * 1.1", "p * 1.1::numeric(2, 1)"),
        ("p / 3", "p::double precision / 3"),
        ("avg(p)", "round(avg(p), 2)"),
        ("sum(n) / 3", "div(sum(n), 3)"),
        ("extract(hour FROM now()) / 6", "extract(hour FROM now())::int / 6"),
        ("extract(second FROM now())", "extract(microseconds FROM now()) / 1e6"),
        ("round(f)", "round(f::numeric)"),
        ("1 / f", "1 / nullif(f, 0)"),
        ("now()::text", "to_char(now(), 'YYYY-MM-DD')"),
        ("now() AT TIME ZONE 'Asia/Tokyo'", "timezone('Asia/Tokyo', now()::timestamptz)"),
        ("text('\\x6100'::bytea)", "'\\x6100'::bytea"),
    ] {
        for (expression, warnings) in [(warned, 1), (named, 0)] {
            let answer = client.run(&format!("SELECT {expression} FROM t"));
            assert_eq!(
                (answer.rows.len(), answer.warnings.len()),
                (1, warnings),
                "{expression}: {answer:?}"
            );
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_reads_logs_as_foreign_tables() {
    let mut judge = Judge::start();
    let (host, port) = (judge.node.address().ip(), judge.node.address().port());
    judge.theirs.values(&format!(
        "CREATE EXTENSION postgres_fdw;
         CREATE SERVER node FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '{host}', port '{port}');
         CREATE USER MAPPING FOR judge SERVER node OPTIONS (user 'judge');
         CREATE SCHEMA logs;
         IMPORT FOREIGN SCHEMA public FROM SERVER node INTO logs"
    ));
    for sql in [
        "SELECT b, s, i, l, r, f, n, t, d, ts, tz FROM logs.kinds ORDER BY id",
        "SELECT count(*), sum(n) FROM logs.kinds WHERE t <> '' AND n > 1.5 AND i IN (2, 100) AND ts > '2020-01-01'",
        "SELECT s.id, name FROM logs.sales s JOIN logs.buyers b ON b.id = buyer ORDER BY 1 LIMIT 5",
    ] {
        assert_eq!(
            judge.theirs.values(sql),
            judge.theirs.values(&sql.replace("logs.", "")),
            "{sql}"
        );
    }
}

/// JDBC, DBeaver, Metabase, ADBC and pgcli use these parts of the catalog.
#[test]
fn the_catalog_answers_what_tools_ask() {
    let node = Node::start();
    node.create("t", "n INT");
    let mut client = node.connect();
    for (sql, first) in [
        ("SELECT c.relname, c.* FROM pg_class c WHERE relkind = ANY ('{r,\"\"}')", "t"),
        ("SELECT relname, n_live_tup FROM pg_stat_user_tables", "t"),
        ("SELECT has_any_column_privilege(current_user, 'public.t', 'SELECT')", "t"),
        ("SELECT has_table_privilege('t'::regclass, 'insert')", "f"),
        ("SELECT typreceive FROM pg_type WHERE typsend != 0 AND typname = 'date'", "date_recv"),
        ("SELECT typlen FROM pg_type WHERE typname = 'name'", "256"),
        (
            "SELECT min(word) FROM pg_catalog.pg_get_keywords() WHERE word <> ALL ('{all}'::text[])",
            "and",
        ),
        ("SELECT max(n) FROM generate_series(1, array_upper(current_schemas(true), 1)) s (n)", "2"),
    ] {
        assert_eq!(client.values(sql)[0], first, "{sql}");
    }
}
