//! Runs a statement on both servers, which have the rows of `tables.sql`.
//!
//! Types may differ. Numbers must agree in 12 digits, and those of the type `real` in 6. A date equals its
//! midnight, and a time without a zone equals that time in UTC. JSON is compared by its value.

use super::servers::{Node, Postgres};
use pyralog_env::sim::SeededRandom;
use pyralog_tests::postgres::{Answer, Client};

const REAL: u32 = 700;
const NUMBERS: [u32; 6] = [20, 21, 23, REAL, 701, 1700];
const JSON: [u32; 2] = [114, 3802];
const TIMESTAMPS: [u32; 2] = [1114, 1184];
/// Parts of messages that show the planner's internals, or a bug.
const INTERNALS: [&str; 12] = [
    "XX000",
    " { ",
    "Utf8",
    "Int64",
    "Physical plan",
    "would be ambiguous",
    "user-defined",
    "<subquery>",
    "__",
    "Exec:",
    "?key",
    "?order",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The rows are the same, or both servers fail.
    Same,
    /// The results differ, and Pyralog warns.
    Warns,
    /// Only Pyralog fails.
    Refused,
    /// Only PostgreSQL fails.
    Accepted,
    /// The rows differ without a warning, or an error shows internals.
    Fault,
}

pub struct Judge {
    pub ours: Client,
    pub theirs: Client,
    pub node: Node,
    _postgres: Postgres,
}

impl Judge {
    pub fn start() -> Judge {
        let (postgres, node) = (Postgres::start(), Node::start());
        let mut theirs = postgres.connect();
        theirs.values(include_str!("tables.sql"));
        copy_tables(&node, |sql| theirs.values(sql));
        Judge { ours: node.connect(), theirs, node, _postgres: postgres }
    }

    /// Fails at a silent difference, and if too few statements return the same rows.
    pub fn compare_generated(
        &mut self,
        seeds: impl Iterator<Item = u64>,
        same_percent_min: usize,
        generate: fn(u64, &mut SeededRandom) -> String,
    ) {
        let (mut all, mut same, mut failures) = (0, 0, Vec::new());
        for seed in seeds {
            let sql = generate(seed, &mut SeededRandom::new(seed));
            all += 1;
            match self.compare(&sql) {
                (Verdict::Fault, difference) => {
                    failures.push(format!("seed {seed}: {sql}\n    {difference}"))
                }
                (Verdict::Same, error) if error.is_empty() => same += 1,
                _ => {}
            }
        }
        failures.sort_by_key(String::len);
        assert!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures.join("\n"));
        assert!(same * 100 >= all * same_percent_min, "only {same} of {all} have the same rows");
    }

    pub fn compare(&mut self, sql: &str) -> (Verdict, String) {
        verdict(sql, &self.ours.run(sql), &self.theirs.run(sql))
    }
}

/// Gives the node the rows of `tables.sql`. `values` returns what PostgreSQL answers.
pub fn copy_tables(node: &Node, mut values: impl FnMut(&str) -> Vec<String>) {
    for table in values("SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1") {
        let columns = values(&format!(
            "SELECT attname || ' ' || CASE typname WHEN 'jsonb' THEN 'text' \
                WHEN 'numeric' THEN format_type(atttypid, atttypmod) ELSE typname END \
             FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid \
             WHERE attrelid = '{table}'::regclass AND attnum > 0 ORDER BY attnum"
        ));
        node.create(&table, &columns.join(", "));
        for row in values(&format!("SELECT row_to_json({table}) FROM {table}")) {
            node.append(&table, &row);
        }
    }
}

/// Also returns a description of the difference.
pub fn verdict(sql: &str, ours: &Answer, theirs: &Answer) -> (Verdict, String) {
    let unless_warned = |verdict| if ours.warnings.is_empty() { verdict } else { Verdict::Warns };
    match (ours.error.clone(), theirs.error.clone()) {
        (Some(error), _) if INTERNALS.iter().any(|it| error.contains(it)) => {
            (Verdict::Fault, error)
        }
        (Some(_), Some(error)) => (Verdict::Same, error),
        (Some(error), None) => (Verdict::Refused, error),
        (None, Some(error)) => (unless_warned(Verdict::Accepted), error),
        (None, None) => match difference(ours, theirs, is_ordered(sql)) {
            None => (Verdict::Same, String::new()),
            Some(rows) => {
                (unless_warned(Verdict::Fault), format!("{rows} {:.50}", ours.warnings.join("; ")))
            }
        },
    }
}

/// True if the outermost query has `ORDER BY`.
fn is_ordered(sql: &str) -> bool {
    sql.rsplit_once("ORDER BY")
        .is_some_and(|(_, rest)| rest.matches('(').count() == rest.matches(')').count())
}

#[derive(Debug, PartialEq, PartialOrd)]
enum Cell<'a> {
    Null,
    Number(f64),
    Text(&'a str),
}

fn difference(ours: &Answer, theirs: &Answer, is_ordered: bool) -> Option<String> {
    let shapes = [ours, theirs].map(|it| (it.rows.len(), it.types.len()));
    if shapes[0] != shapes[1] {
        return Some(format!("rows and columns: {:?} instead of {:?}", shapes[0], shapes[1]));
    }
    let is_same = |((one, other), kind): ((&Cell<'_>, &Cell<'_>), &u32)| match (one, other) {
        (Cell::Number(one), Cell::Number(other)) => {
            (one - other).abs() <= other.abs().max(0.01) * if *kind == REAL { 1e-6 } else { 1e-12 }
        }
        (Cell::Text(one), Cell::Text(other)) if JSON.contains(kind) => {
            one.parse().ok() == Some(other.parse::<serde_json::Value>().unwrap())
        }
        _ => one == other,
    };
    let mut pairs = cells(ours, is_ordered).into_iter().zip(cells(theirs, is_ordered));
    let (one, other) =
        pairs.find(|(one, other)| !one.iter().zip(other).zip(&theirs.types).all(is_same))?;
    Some(format!("{one:?} instead of {other:?}"))
}

fn cells<'a>(answer: &'a Answer, is_ordered: bool) -> Vec<Vec<Cell<'a>>> {
    let cell = |(text, kind): (&'a Option<String>, &u32)| match text.as_deref() {
        None => Cell::Null,
        Some(text) if NUMBERS.contains(kind) && text.ends_with(char::is_numeric) => {
            Cell::Number(text.parse().unwrap())
        }
        Some(text) if TIMESTAMPS.contains(kind) => {
            Cell::Text(text.trim_end_matches("+00").trim_end_matches(" 00:00:00"))
        }
        Some(text) => Cell::Text(text),
    };
    let mut rows: Vec<Vec<_>> =
        answer.rows.iter().map(|row| row.iter().zip(&answer.types).map(cell).collect()).collect();
    if !is_ordered {
        rows.sort_by(|one, other| one.partial_cmp(other).unwrap());
    }
    rows
}

#[test]
fn a_missing_row_another_order_and_a_late_digit_are_differences() {
    let answer = |values: &str| Answer {
        types: vec![701],
        rows: values.split(' ').map(|it| vec![(it != "NULL").then(|| it.to_owned())]).collect(),
        ..Answer::default()
    };
    assert_eq!(difference(&answer("1.0 0"), &answer("0 1"), false), None);
    for wrong in ["0", "1 0", "NULL 1", "0 1.00000000001"] {
        assert!(difference(&answer(wrong), &answer("0 1"), true).is_some(), "{wrong}");
    }
}
