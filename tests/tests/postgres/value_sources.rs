//! Corrections and warnings depend on the type and the origin of a value. They must find both through each
//! form that passes a value on.

use super::judge::{Judge, Verdict};

/// A value, one of a narrower type, and uses of the column `c` that differ in DataFusion.
const VALUES: [(&str, &str, &str); 11] = [
    ("'[1,2]'::jsonb", "'[2]'", "to_json(c); c = '[1, 2]'"),
    ("'[1,2]'::text", "'[2]'", "to_json(c)"),
    ("(SELECT sum(x::bigint) FROM (VALUES (1), (2)) v (x))", "0", "c / 2"),
    ("(SELECT row_number() OVER ())", "0", "c / 2; (c - 4) / 2"),
    ("2.5::numeric(5, 1)", "1", "c::int; c / 3; c::text"),
    ("2.7::float8", "1", "c::int = 2; (c * 10)::text"),
    ("1e-20::float8", "2.5::numeric(5, 1)", "c > 0; round(c)"),
    ("DATE '2026-01-31'", "'2026-01-01'", "c + INTERVAL '1 hour'"),
    ("TIMESTAMP '2026-01-31 10:00'", "DATE '2026-01-01'", "c::text"),
    ("to_timestamp(1768519800)", "TIMESTAMP '2026-01-01'", "timezone('Europe/Brussels', c)"),
    ("INTERVAL '25 hours'", "NULL", "c * 2; c::text"),
];
const FORMS: [&str; 11] = [
    "SELECT $use FROM (SELECT NULL AS c UNION ALL SELECT $value) t",
    "WITH t (c) AS (SELECT $narrow UNION SELECT $value) SELECT $use FROM t",
    "SELECT $use FROM (SELECT CASE id WHEN 1 THEN $narrow ELSE $value END AS c FROM buyers) t",
    "SELECT $use FROM (SELECT coalesce(NULL, $value, $narrow) AS c) t",
    "SELECT $use FROM (VALUES (NULL), ($narrow), ($value)) t (c)",
    "SELECT $use FROM (SELECT (SELECT NULL WHERE false UNION ALL SELECT $value) AS c) t",
    "SELECT $use FROM unnest(ARRAY[$narrow, $value]) t (c)",
    "SELECT $use FROM (SELECT $narrow AS c EXCEPT SELECT $value) t",
    "SELECT $use FROM (SELECT $narrow AS c) a LEFT JOIN (SELECT $value AS c) b USING (c)",
    "WITH RECURSIVE r (i, c) AS (SELECT 1 i, $narrow c UNION ALL SELECT 1 i, $value c
        UNION ALL SELECT i + 1, c FROM r WHERE i < 2) SELECT $use FROM r",
    "WITH RECURSIVE r (i, c, used) AS (SELECT 1, $value, NULL::text
        UNION ALL SELECT i + 1, c, ($use)::text AS used FROM r WHERE i < 2) SELECT used FROM r",
];

#[test]
#[ignore = "needs PostgreSQL"]
fn no_form_hides_the_type_or_origin_of_a_value() {
    let (mut judge, mut failures) = (Judge::start(), Vec::new());
    for form in FORMS {
        let mut answered = 0;
        for (value, narrow, uses) in VALUES {
            for usage in uses.split("; ") {
                let sql = form.replace("$use", usage).replace("$value", value);
                let sql = sql.replace("$narrow", narrow);
                match judge.compare(&sql) {
                    (Verdict::Fault, difference) => {
                        failures.push(format!("{sql}\n    {difference}"))
                    }
                    (Verdict::Same, error) if error.is_empty() => answered += 1,
                    (verdict, _) => answered += usize::from(verdict == Verdict::Warns),
                }
            }
        }
        if answered < VALUES.len() {
            failures.push(format!("only {answered} statements of {form} have a result"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_parameter_can_hold_the_values_of_all_branches() {
    let mut judge = Judge::start();
    for (sql, parameter) in [
        ("SELECT CASE WHEN id = 1 THEN 0 ELSE n END > $1 FROM kinds ORDER BY id", "0.5"),
        ("SELECT CASE WHEN id = 1 THEN 10 ELSE '9' END > $1 FROM kinds ORDER BY id", "9"),
        ("SELECT x > $1 FROM (SELECT 10 x UNION ALL SELECT '9') u ORDER BY 1", "9"),
        ("SELECT id FROM kinds WHERE $1 IN (SELECT 1 UNION SELECT 2.5) ORDER BY id", "2.5"),
        ("SELECT CASE WHEN true THEN 2.5::float8 ELSE 1::numeric(6, 2) END * $1", "3"),
    ] {
        let (ours, theirs) =
            (judge.ours.run_with(sql, parameter), judge.theirs.run_with(sql, parameter));
        assert!(!ours.rows.is_empty() && ours.rows == theirs.rows, "{sql}: {ours:?}");
    }
}
