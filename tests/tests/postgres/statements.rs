//! Everyday statements. Each line of the files in `statements` is one. It must have PostgreSQL's result,
//! unless it ends with `-- warns` or `-- refused`.

use super::judge::{Judge, Verdict, verdict};
use super::stored_answers::StoredAnswers;
use pyralog_tests::flights::repository;

const STATEMENTS_MIN: usize = 500;
const SAME_PERCENT_MIN: usize = 85;

pub const CORNER_CASES: &str = include_str!("corner_cases.sql");

pub fn everyday_statements() -> String {
    let files = repository().join("tests/tests/postgres/statements").read_dir().unwrap();
    files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap()).collect()
}

#[test]
fn no_everyday_statement_differs_silently() {
    let (same, all) = check_with_stored_answers(&everyday_statements());
    assert!(
        all >= STATEMENTS_MIN && same * 100 >= all * SAME_PERCENT_MIN,
        "{same} of {all} are the same"
    );
}

#[test]
fn no_corner_case_differs_silently() {
    check_with_stored_answers(CORNER_CASES);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_long_chain_of_expressions_hides_no_difference() {
    let first = "SELECT row_number() OVER () + 1 AS n FROM sales".to_owned();
    let doubled = (0..10).fold(first, |rows, _| format!("SELECT n + n AS n FROM ({rows}) t"));
    let sum = format!("sum(id){}", " + 1".repeat(150));
    let text = format!("SELECT n / 7 FROM ({doubled}) t;\nSELECT ({sum}) / 7 FROM sales; -- warns");
    let mut judge = Judge::start();
    check(&text, |sql| judge.compare(sql));
}

#[test]
fn a_search_for_origins_reports_its_limit() {
    let node = super::servers::Node::start();
    let mut client = node.connect();
    let mut run = |operand: &str, cell: &str| {
        let (operands, rows) = ([operand; 200].join(", "), format!(", ({cell})").repeat(5_100));
        let sql = format!("SELECT least({operands}) FROM (VALUES ({cell}){rows}) t (n)");
        let result = client.run(&sql);
        (result.error.unwrap_or_default(), result.warnings.concat())
    };
    let (error, _) = run("max(n)::timestamp AT TIME ZONE 'Europe/Oslo'", "'2024-01-31'");
    assert!(error.contains("depend on too many expressions"), "{error}");
    let (error, warnings) = run("max(n) + 1", "3");
    assert!(error.is_empty() && warnings.contains("too large to check"), "{error} {warnings}");
}

/// Each statement with the verdict that its line expects.
pub fn parse(text: &str) -> impl Iterator<Item = (&str, Verdict)> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("--"));
    lines.map(|line| match line.rsplit_once(';') {
        Some((sql, "")) => (sql, Verdict::Same),
        Some((sql, " -- warns")) => (sql, Verdict::Warns),
        Some((sql, " -- refused")) => (sql, Verdict::Refused),
        _ => panic!("this line has an unknown end: {line}"),
    })
}

fn check_with_stored_answers(text: &str) -> (usize, usize) {
    let answers = StoredAnswers::read();
    let node = answers.start_node();
    let mut client = node.connect();
    check(text, |sql| verdict(sql, &client.run(sql), answers.of(sql)))
}

/// Returns the number of statements with the same result, and that of all.
fn check(text: &str, mut compare: impl FnMut(&str) -> (Verdict, String)) -> (usize, usize) {
    let (mut all, mut same, mut failures) = (0, 0, Vec::new());
    for (sql, expected) in parse(text) {
        let (verdict, difference) = compare(sql);
        (all, same) = (all + 1, same + usize::from(verdict == Verdict::Same));
        if verdict != expected {
            failures.push(format!("{verdict:?}, not {expected:?}: {sql}\n    {difference}"));
        }
    }
    assert!(failures.is_empty(), "{} of {all}:\n{}", failures.len(), failures.join("\n"));
    (same, all)
}
