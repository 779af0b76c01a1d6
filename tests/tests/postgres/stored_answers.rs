//! PostgreSQL's answers to the statements in the files, so that their tests need no PostgreSQL.
//!
//! Each line of `answers.jsonl` has a statement, the types, the rows and the error. After a change of the statements
//! or the tables, run the test below with `PYRALOG_WRITE_FIXTURES=1`.

use super::judge::{Judge, Verdict, copy_tables, verdict};
use super::servers::Node;
use super::statements::{CORNER_CASES, everyday_statements, parse};
use pyralog_tests::flights::repository;
use pyralog_tests::postgres::Answer;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

pub struct StoredAnswers(BTreeMap<String, Answer>);

fn path() -> PathBuf {
    repository().join("tests/tests/postgres/answers.jsonl")
}

impl StoredAnswers {
    pub fn read() -> StoredAnswers {
        let answer = |line| {
            let (sql, types, rows, error) = serde_json::from_str(line).unwrap();
            (sql, Answer { types, rows, error, ..Answer::default() })
        };
        StoredAnswers(fs::read_to_string(path()).unwrap().lines().map(answer).collect())
    }

    pub fn of(&self, sql: &str) -> &Answer {
        let answer = self.0.get(sql);
        answer.unwrap_or_else(|| panic!("no answer is stored for {sql}; see stored_answers.rs"))
    }

    /// A node with the rows of `tables.sql`.
    pub fn start_node(&self) -> Node {
        let node = Node::start();
        copy_tables(&node, |sql| values(self.of(sql)));
        node
    }
}

fn values(answer: &Answer) -> Vec<String> {
    answer.rows.iter().flatten().flatten().cloned().collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_stored_answers_are_those_of_postgres() {
    let (mut judge, mut answers) = (Judge::start(), BTreeMap::new());
    let mut ask =
        |sql: &str| values(answers.entry(sql.to_owned()).or_insert(judge.theirs.run(sql)));
    copy_tables(&Node::start(), &mut ask);
    parse(&(everyday_statements() + CORNER_CASES)).for_each(|(sql, _)| _ = ask(sql));
    if std::env::var_os("PYRALOG_WRITE_FIXTURES").is_some() {
        let line = |(sql, answer): (&String, &Answer)| {
            format!("{}\n", json!([sql, answer.types, answer.rows, answer.error]))
        };
        fs::write(path(), String::from_iter(answers.iter().map(line))).unwrap();
    }
    let stored = StoredAnswers::read();
    assert_eq!(stored.0.len(), answers.len());
    for (sql, current) in &answers {
        // The text of an error differs between versions.
        if stored.of(sql).error.is_none() || current.error.is_none() {
            assert_eq!(
                verdict(sql, stored.of(sql), current),
                (Verdict::Same, String::new()),
                "{sql}"
            );
        }
    }
}
