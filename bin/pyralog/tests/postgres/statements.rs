//! Everyday statements. Each line of the files in `statements` is one. It must have PostgreSQL's result,
//! unless it ends with `-- warns` or `-- refused`.

use crate::judge::{Judge, Verdict};
use std::path::Path;

const STATEMENTS_MIN: usize = 500;
const SAME_PERCENT_MIN: usize = 85;

#[test]
#[ignore = "needs PostgreSQL"]
fn no_everyday_statement_differs_silently() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/postgres/statements");
    let files = folder
        .read_dir()
        .unwrap()
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap());
    let (same, all) = check(&files.collect::<String>());
    assert!(
        all >= STATEMENTS_MIN && same * 100 >= all * SAME_PERCENT_MIN,
        "{same} of {all} are the same"
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn no_corner_case_differs_silently() {
    check(include_str!("corner_cases.sql"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_long_chain_of_expressions_hides_no_difference() {
    let first = "SELECT row_number() OVER () + 1 AS n FROM sales".to_owned();
    let doubled = (0..10).fold(first, |rows, _| format!("SELECT n + n AS n FROM ({rows}) t"));
    let sum = format!("sum(id){}", " + 1".repeat(150));
    check(&format!("SELECT n / 7 FROM ({doubled}) t;\nSELECT ({sum}) / 7 FROM sales; -- warns"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_search_for_origins_reports_its_limit() {
    let mut judge = Judge::start();
    let mut run = |operand: &str, cell: &str| {
        let (operands, rows) = ([operand; 200].join(", "), format!(", ({cell})").repeat(5_100));
        let sql = format!("SELECT least({operands}) FROM (VALUES ({cell}){rows}) t (n)");
        let result = judge.ours.run(&sql);
        (result.error.unwrap_or_default(), result.warnings.concat())
    };
    let (error, _) = run("max(n)::timestamp AT TIME ZONE 'Europe/Oslo'", "'2024-01-31'");
    assert!(error.contains("depend on too many expressions"), "{error}");
    let (error, warnings) = run("max(n) + 1", "3");
    assert!(error.is_empty() && warnings.contains("too large to check"), "{error} {warnings}");
}

/// Returns the number of statements with the same result, and that of all.
fn check(text: &str) -> (usize, usize) {
    let mut judge = Judge::start();
    let (mut all, mut same, mut failures) = (0, 0, Vec::new());
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with("--")) {
        let (sql, expected) = match line.rsplit_once(';') {
            Some((sql, "")) => (sql, Verdict::Same),
            Some((sql, " -- warns")) => (sql, Verdict::Warns),
            Some((sql, " -- refused")) => (sql, Verdict::Refused),
            _ => panic!("this line has an unknown end: {line}"),
        };
        let (verdict, difference) = judge.compare(sql);
        (all, same) = (all + 1, same + usize::from(verdict == Verdict::Same));
        if verdict != expected {
            failures.push(format!("{verdict:?}: {line}\n    {difference}"));
        }
    }
    assert!(failures.is_empty(), "{} of {all}:\n{}", failures.len(), failures.join("\n"));
    (same, all)
}
