//! Forms for which DataFusion alone returns other rows than standard SQL.

use crate::node::Node;

const TABLES: &str = "WITH a(n) AS (VALUES (1), (1), (1), (2), (3), (NULL), (NULL)), b(n) AS (VALUES (1), (2), (2), (NULL))";

async fn check(cases: &[(&str, &str)]) {
    let node = Node::start().await;
    for (query, expected) in cases {
        let mut rows = node.rows(&format!("{TABLES} {query}")).await;
        rows.sort();
        assert_eq!(rows.join(" "), *expected, "{query}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn set_operations_count_equal_rows() {
    check(&[
        ("SELECT n FROM a EXCEPT ALL SELECT n FROM b", "1 1 3 NULL"),
        ("SELECT n FROM a INTERSECT ALL SELECT n::DOUBLE FROM b", "1 2 NULL"),
        ("SELECT n FROM a EXCEPT ALL SELECT n FROM b EXCEPT ALL SELECT n FROM b", "1 3"),
        ("SELECT n FROM a EXCEPT ALL SELECT DISTINCT n FROM a", "1 1 NULL"),
        ("SELECT n FROM a EXCEPT SELECT n FROM b", "3"),
    ])
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn null_makes_a_membership_unknown() {
    check(&[
        ("SELECT n FROM a WHERE n = 2 OR n NOT IN (SELECT n FROM b)", "2"),
        ("SELECT n FROM a WHERE n = 2 OR n NOT IN (SELECT n FROM b WHERE n > 0)", "2 3"),
        ("SELECT count(*) FROM a WHERE n = 2 OR n NOT IN (SELECT n FROM b WHERE n > 9)", "7"),
        ("SELECT n FROM a WHERE (n IN (SELECT n FROM b)) IS NULL", "3 NULL NULL"),
        (
            "SELECT n FROM a WHERE n = 9 OR n NOT IN (SELECT n FROM b WHERE b.n = a.n)",
            "3 NULL NULL",
        ),
        ("SELECT n FROM a WHERE NOT (n IN (SELECT n FROM b))", ""),
        ("SELECT n FROM a WHERE n NOT IN (1, NULL) AND n IN (1, 2)", ""),
        ("SELECT DISTINCT n IN (1, NULL) FROM a", "NULL true"),
        ("SELECT count(*) FROM a WHERE 7 NOT IN (SELECT n FROM b)", "0"),
        ("SELECT n FROM a WHERE n NOT IN (SELECT n FROM b WHERE b.n = a.n)", "3 NULL NULL"),
        ("SELECT n FROM a WHERE NOT n IN (SELECT n FROM b WHERE b.n >= a.n)", "3 NULL NULL"),
        ("SELECT count(*) FROM a WHERE n NOT IN (1, 2) OR n NOT IN (3, 4)", "5"),
        ("SELECT n FROM a WHERE n IN (2, 3) AND n IN (4 - n, 9)", "2"),
    ])
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn comparisons_see_casts_and_null_fields() {
    check(&[
        ("SELECT n FROM a WHERE (n + 0.21)::DECIMAL(9, 2)::INT = 3", "3"),
        ("SELECT count(*) FROM a WHERE try_cast(n * 20000 AS SMALLINT) > 1", "3"),
        ("SELECT count(*) FROM a GROUP BY ROLLUP (try_cast(n AS INT), NOT (n, 1) < (2, 1)) HAVING count(*) > 3", "7"),
        ("SELECT count(*) FROM a JOIN b ON try_cast(a.n AS INT) = try_cast(b.n AS INT)", "5"),
        ("SELECT DISTINCT grouping(try_cast(n AS INT), n IN (1, 2)) FROM a GROUP BY ROLLUP (try_cast(n AS INT), n IN (1, 2))", "0 1 3"),
        ("SELECT count(*) FROM a WHERE (n, 1) < (3, 1)", "4"),
        ("SELECT n FROM a WHERE (1, n) >= (1, 2)", "2 3"),
        ("SELECT n FROM a WHERE (n, 1) <> (1, 1)", "2 3"),
        ("SELECT count(*) FROM a WHERE n<>-1 AND n>-1 AND '[1]' ->> 0 = '1'", "5"),
    ])
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_correlated_aggregate_has_a_row_without_input() {
    check(&[
        ("SELECT n FROM a WHERE 0 IN (SELECT count(*) FROM b WHERE b.n = a.n)", "3 NULL NULL"),
        ("SELECT count(*) FROM a WHERE EXISTS (SELECT max(n) FROM b WHERE b.n = a.n)", "7"),
        (
            "SELECT n FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.n = a.n HAVING count(*) < a.n)",
            "3",
        ),
        (
            "SELECT n FROM a WHERE n IN (SELECT max(n) FROM b WHERE b.n = a.n HAVING count(*) > 1)",
            "2",
        ),
        ("SELECT n FROM a WHERE 1 NOT IN (SELECT max(n) FROM b WHERE b.n = a.n)", "2"),
        ("SELECT (SELECT count(*) FROM b WHERE b.n::BOOLEAN = (a.n = 2)) FROM a WHERE n > 1", "0 3"),
        ("SELECT count(*) FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.n::BOOLEAN = (a.n = 2) HAVING count(*) > 0)", "1"),
    ])
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn forms_without_a_correction_are_refused() {
    let node = Node::start().await;
    let nested =
        (0..12).fold("n > 1".to_owned(), |inner, _| format!("(1, ({inner})::INT, 1) < (1, 1, 1)"));
    for (condition, cause) in [
        ("EXISTS (SELECT 1 FROM b WHERE b.n < a.n OFFSET 1)", "only with ="),
        (&nested, "nests too many"),
    ] {
        let error = node.error(&format!("{TABLES} SELECT n FROM a WHERE {condition}")).await;
        assert!(error.message.contains(cause), "{error}");
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn times_keep_their_parts() {
    check(&[
        ("SELECT DATE '2024-01-01' + INTERVAL '12 hours'", "2024-01-01T12:00:00"),
        ("SELECT DATE '2024-01-01' - INTERVAL '1 minute'", "2023-12-31T23:59:00"),
        ("SELECT DATE '2024-01-01' + INTERVAL '1 month'", "2024-02-01"),
        ("SELECT TIMESTAMP '2024-01-01 12:30'", "2024-01-01T12:30:00"),
        ("SELECT n FROM a WHERE to_timestamp_millis(n * 60000) >= '1970-01-01 00:03'", "3"),
        ("SELECT count(*) FROM a WHERE to_timestamp_millis(n) < '9999-12-31'", "5"),
        ("SELECT count(*) FROM a WHERE to_timestamp_millis(n) < DATE '9999-12-31'", "5"),
        ("SELECT count(*) FROM a WHERE to_timestamp_millis(n) < TIMESTAMP '9999-12-31 23:59'", "5"),
        ("SELECT n FROM a WHERE to_timestamp_millis(n * 60000) BETWEEN '1970-01-01 00:03' AND '9999-12-31'", "3"),
        ("SELECT n FROM a WHERE to_timestamp_millis(n * 60000) IN ('1970-01-01 00:03')", "3"),
        ("SELECT to_char(DATE '2024-03-01', 'YYYY-MM'::VARCHAR)", "2024-03"),
        ("SELECT to_char(DATE '2024-03-01', '%Y-%m')", "2024-03"),
    ])
    .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_constant_beside_a_decimal_keeps_its_digits() {
    let node = Node::start().await;
    let log = node.create("t", 1, "p DECIMAL(12, 2)").await;
    node.append_values(log, 0, &[r#"{"p": 4321.07}"#, r#"{"p": -1234567.89}"#]).await;
    for (condition, count) in [
        ("p = 4321.07", "1"),
        ("4321.07 < p", "0"),
        ("p > 4321.069", "1"),
        ("round(p, 1) IN (4321.1, 0.5)", "1"),
        ("round(p, 1 + 1) > 10.5", "1"),
        ("nullif(p, 4321.07) IS NULL", "1"),
        ("p BETWEEN -1234567.89 AND 4321.07", "2"),
        ("p IN (4321.07, -1234567.89, 0.5, 7)", "2"),
        ("p = 4321.07::DECIMAL(38, 18)", "1"),
        ("p = 1234567890124321.07::DECIMAL(30, 2) - 1234567890120000", "1"),
        ("CAST(-(1234567890123456.015) AS NUMERIC(30, 2))::TEXT = '-1234567890123456.02'", "2"),
    ] {
        assert_eq!(
            node.rows(&format!("SELECT count(*) FROM t WHERE {condition}")).await,
            [count],
            "{condition}"
        );
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_long_constant_is_rounded_only_beside_a_double() {
    let node = Node::start().await;
    let log = node.create("t", 1, "p DECIMAL(30, 2), x DOUBLE").await;
    let rows = [
        r#"{"p": 123456789012345678901.01, "x": 0.1}"#,
        r#"{"p": -123456789012345678901.02, "x": 1e300}"#,
        r#"{"p": 123456789012345678901}"#,
    ];
    node.append_values(log, 0, &rows).await;
    for (condition, offsets) in [
        ("p = #.01", "0"),
        ("p = #", "2"),
        ("#.005 < p", "0"),
        ("p <= -(#.02)", "1"),
        ("p IS DISTINCT FROM #.01", "1 2"),
        ("p BETWEEN -#.01 AND #.009", "2"),
        ("p IN (#.02, -#.02, 0.5)", "1"),
        ("(p, 1) = (#.01, 1)", "0"),
        ("CASE p WHEN #.01 THEN true END", "0"),
        ("nullif(p, #.01) IS NULL", "0"),
        ("greatest(p, #.01)::DECIMAL(30, 2)::TEXT = '#.01'", "0 1 2"),
        ("p = #::DECIMAL(30, 0)", "2"),
        ("p = 1.2345678901234567890101e20 AND p = '12345678901234567890101E-2'", "0"),
        ("p > 1e-5 AND p < 1e90", "0 2"),
        ("p - 9998901 < 123456789012345670000.00 AND p > 123456789012345678000.00", "0 2"),
        ("p + 1099 = 123456789012345680000.00::DECIMAL(30, 2)", "2"),
        ("_offset - 9223372036854775807 - 1 > -9223372036854775809", "0 1 2"),
        ("_offset < 1.00000000000000000001", "0 1"),
        ("x = 0.10000000000000001 AND x = 0.1", "0"),
        ("coalesce(x, 0.10000000000000000555) = 0.1", "0 2"),
    ] {
        let condition = condition.replace('#', "123456789012345678901");
        let sql = format!("SELECT _offset FROM t WHERE {condition} ORDER BY 1");
        assert_eq!(node.rows(&sql).await.join(" "), offsets, "{condition}");
    }
}
