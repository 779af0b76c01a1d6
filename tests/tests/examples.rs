//! The example scripts produce the expected output.

use pyralog_tests::binary;
use pyralog_tests::flights::repository;
use pyralog_tests::node::NodePlan;
use std::process::{Command, Output};

/// Runs an example with a new node.
fn run(name: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let plan = NodePlan::new(&folder.path().join("data"), folder.path());
    let node = plan.start().unwrap();
    let binary = binary::path();
    let path = std::env::var("PATH").unwrap_or_default();
    let output = Command::new("bash")
        .arg(repository().join("examples").join(name))
        .env("PATH", format!("{}:{path}", binary.parent().unwrap().display()))
        .env("PYRALOG_SERVER", format!("http://{}", plan.http()))
        .env("PYRALOG_KAFKA", plan.kafka().to_string())
        .output()
        .unwrap();
    let Output { status, stdout, stderr } = output;
    assert!(status.success(), "{name}: {status}\n{}", String::from_utf8_lossy(&stderr));
    node.stop().unwrap();
    String::from_utf8(stdout).unwrap()
}

#[test]
fn flights_counts_the_year() {
    let said = run("flights.sh");
    assert!(said.contains("336776 flights"), "{said}");
    assert!(said.contains("58665 UA"), "{said}");
}

#[test]
fn hello_says_hello() {
    let said = run("hello.sh");
    assert_eq!(said.lines().last(), Some("0\t0\tgreeting\thello"), "{said}");
}

#[test]
fn sql_answers_its_three_questions() {
    let said = run("sql.sh");
    assert!(said.contains("Frontier Airlines Inc.") && said.contains("21.9"), "{said}");
    // Snow on 8 March.
    let words: Vec<_> = said.split_whitespace().collect();
    assert!(words.windows(3).any(|row| row == ["3", "8", "83.5"]), "{said}");
    // Ordered by departure, as they were sent.
    let places: Vec<_> = ["IAH", "MIA", "BOS"].map(|place| said.find(place)).to_vec();
    assert!(places.iter().all(Option::is_some) && places.is_sorted(), "{said}");
}

#[test]
fn a_group_shares_its_work() {
    let said = run("groups.sh");
    assert!(said.contains("1000 orders billed"), "{said}");
    assert!(said.contains("billing"), "{said}");
}

#[test]
fn the_board_of_delays_agrees_with_sql() {
    let said = run("delays.sh");
    let words: Vec<_> = said.split_whitespace().collect();
    for (airport, flights, minutes) in [("EWR", 9655, 15), ("JFK", 9061, 9), ("LGA", 7767, 6)] {
        let entry = format!(r#"{{"airport":"{airport}","flights":{flights},"minutes":{minutes}}}"#);
        assert!(said.contains(&entry), "{said}");
        let row = [airport.to_owned(), flights.to_string(), format!("{minutes}.0")];
        assert!(words.windows(3).any(|found| found == row), "{said}");
    }
}

#[test]
fn the_guardian_restarts_one_worker() {
    let said = run("guardian.sh");
    assert!(said.contains("jobs of left: 0\njobs of right: 1\n"), "{said}");
    assert_eq!((said.matches(": ready").count(), said.matches("fault:").count()), (3, 1), "{said}");
}

#[test]
fn a_program_adds_functions_to_sql() {
    let said = run("sql-function.sh");
    assert!(said.contains("GBH") && said.contains("50.0"), "{said}");
}

#[test]
fn a_trigger_counts_words() {
    let said = run("word-count.sh");
    let words: Vec<_> = said.split_whitespace().collect();
    assert!(words.windows(6).any(|row| row == ["the", "3", "pyramid", "2", "was", "2"]), "{said}");
}
