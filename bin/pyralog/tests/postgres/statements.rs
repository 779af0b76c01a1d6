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
