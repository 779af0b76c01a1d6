//! Short statements that the planner would multiply.

use crate::node::Node;
use pyralog_model::ErrorCode;

/// Puts `form` around `core`, in the place of its `#`.
fn nested(core: &str, form: &str, times: usize) -> String {
    (0..times).fold(core.to_owned(), |inner, _| form.replace('#', &inner))
}

/// Each common table expression is `step`, with the previous one in the place of `#`.
fn chained(step: &str, times: usize, rest: &str) -> String {
    let steps =
        (0..times).map(|n| format!(", t{} AS ({})", n + 1, step.replace('#', &format!("t{n}"))));
    format!(
        "WITH t0(n) AS (VALUES (1), (2)){} SELECT count(*) FROM t{times} {rest}",
        steps.collect::<String>()
    )
}

fn cube(columns: usize) -> String {
    let columns: Vec<_> = (0..columns).map(|n| format!("value + {n}")).collect();
    format!("SELECT count(*) FROM range(1) GROUP BY CUBE ({})", columns.join(", "))
}

const DOUBLING: &str = "SELECT n FROM # UNION ALL SELECT n FROM #";

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn exponential_statements_are_refused_before_planning() {
    let node = Node::start().await;
    let select = |form| format!("SELECT {} FROM range(2)", nested("value > 0", form, 20));
    for (sql, cause) in [
        (cube(26), "grouping sets"),
        (cube(70), "grouping sets"),
        (format!("SELECT {}1", "cast(".repeat(40)), "the query"),
        (chained("SELECT struct(n, n, n, n) AS n FROM #", 20, ""), "nested fields"),
        (chained("SELECT (SELECT max(n) FROM #) AS n", 30, ""), "too many subqueries"),
        (
            format!(
                "SELECT arrow_cast(NULL, '{}') IS NULL",
                nested("Int64", "FixedSizeList(40000, #)", 2)
            ),
            "width",
        ),
        (
            "SELECT approx_percentile_cont(value, 0.5, 1 << 40) FROM range(2)".to_owned(),
            "centroids",
        ),
        (chained(DOUBLING, 22, ""), "too large to plan"),
        (format!("EXPLAIN {}", chained(DOUBLING, 22, "")), "too large to plan"),
        (
            nested(
                "SELECT 1",
                "WITH pg_catalog AS (#) SELECT 1 FROM pg_catalog a, pg_catalog b, pg_catalog c",
                12,
            ),
            "too large to plan",
        ),
        (select("(#) BETWEEN false AND true"), "too large to plan"),
        (select("CASE WHEN # THEN true ELSE value > 1 END"), "too large to plan"),
        (select("coalesce(#, true)"), "too large to plan"),
        (select("(#) > ALL ([true])"), "too large to plan"),
        (select("(#)::TEXT LIKE ANY (['a', 'b'])"), "too large to plan"),
    ] {
        let error = node.error(&sql).await;
        assert!(
            error.code == ErrorCode::QueryInvalid && error.message.contains(cause),
            "{sql}: {error}"
        );
    }
    let calls = nested("'[7]' ->> 0", "btrim(#)", 40);
    assert_eq!(node.rows(&format!("SELECT {calls}")).await, ["7"]);
    assert_eq!(node.rows(&cube(6)).await.len(), 64);
    assert_eq!(node.rows(&chained(DOUBLING, 5, "")).await, ["64"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_filter_does_not_double_with_each_subquery() {
    let sql = chained("SELECT n / n AS n FROM #", 30, "WHERE n > 0");
    assert_eq!(Node::start().await.rows(&sql).await, ["2"]);
}
