//! The example scripts and programs produce the expected output.

use pyralog_tests::flights::repository;
use pyralog_tests::node::{NodePlan, ServerProcess};
use pyralog_tests::programs::{ProgramClient, eventually};
use pyralog_tests::{binary, ports};
use serde_json::json;
use std::fs::File;
use std::process::{Child, Command, Output};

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
#[ignore = "needs the programs of the examples"]
fn flights_counts_the_year() {
    let said = run("flights.sh");
    assert!(said.contains("336776 flights"), "{said}");
    assert!(said.contains("58665 UA"), "{said}");
}

#[test]
#[ignore = "needs the programs of the examples"]
fn hello_says_hello() {
    let said = run("hello.sh");
    assert_eq!(said.lines().last(), Some("0\t0\tgreeting\thello"), "{said}");
}

#[test]
#[ignore = "needs the programs of the examples"]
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
#[ignore = "needs the programs of the examples"]
fn a_group_shares_its_work() {
    let said = run("groups.sh");
    assert!(said.contains("1000 orders billed"), "{said}");
    assert!(said.contains("billing"), "{said}");
}

#[test]
#[ignore = "needs the programs of the examples"]
fn workers_retry_their_failed_jobs() {
    let said = run("queue.sh");
    assert_eq!(
        (said.matches("accept ").count(), said.matches("release ").count()),
        (30, 6),
        "{said}"
    );
    assert!(said.lines().last().is_some_and(|letter| letter.contains("nobody")), "{said}");
}

#[test]
#[ignore = "needs the programs of the examples"]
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
#[ignore = "needs the programs of the examples"]
fn the_guardian_restarts_one_worker() {
    let said = run("guardian.sh");
    assert!(said.contains("jobs of left: 0\njobs of right: 1\n"), "{said}");
    assert_eq!((said.matches(": ready").count(), said.matches("fault:").count()), (3, 1), "{said}");
}

#[test]
#[ignore = "needs the programs of the examples"]
fn a_program_adds_functions_to_sql() {
    let said = run("sql-function.sh");
    assert!(said.contains("GBH") && said.contains("50.0"), "{said}");
}

#[test]
#[ignore = "needs the programs of the examples"]
fn a_trigger_counts_words() {
    let said = run("word-count.sh");
    let words: Vec<_> = said.split_whitespace().collect();
    assert!(words.windows(6).any(|row| row == ["the", "3", "pyramid", "2", "was", "2"]), "{said}");
}

/// A node with a program of the examples. One text of the program is replaced.
fn deploy(
    plan: NodePlan,
    name: &str,
    logs: &[&str],
    (old, new): (&str, &str),
) -> (ServerProcess, ProgramClient) {
    let (node, client) = (plan.start().unwrap(), ProgramClient(plan.http()));
    let text =
        std::fs::read_to_string(repository().join(format!("examples/batuta/{name}.ba"))).unwrap();
    assert!(text.contains(old) && text.lines().count() < 80);
    logs.iter().for_each(|log| client.create_log(log, 1));
    client.deploy(name, &text.replace(old, new));
    (node, client)
}

#[test]
#[ignore = "needs the programs of the examples"]
fn the_saga_ships_what_is_paid_and_releases_the_rest_although_its_node_is_killed() {
    struct Service(Child);
    impl Drop for Service {
        fn drop(&mut self) {
            let _ = self.0.kill().and_then(|()| self.0.wait());
        }
    }
    let (folder, port) = (tempfile::tempdir().unwrap(), ports::free());
    let (host, charges) = (format!("127.0.0.1:{port}"), folder.path().join("charges"));
    let plan = NodePlan::new(&folder.path().join("data"), folder.path())
        .variable("PYRALOG_PYRAMID_OUTBOUND_HOSTS", &host);
    let (node, client) = deploy(plan.clone(), "saga", &["shipments"], ("127.0.0.1:9000", &host));
    assert_eq!(client.ask("saga.stock/hat", json!(["add", 6])), 6);
    let order = |id: &str, message| client.ask(&format!("saga.order/{id}"), message);
    let wait_for = |id, status: &str| {
        assert!(
            eventually(|| (order(id, json!("status")) == status).then_some(())).is_some(),
            "{id} is not {status}"
        )
    };
    for (id, count, time, card) in [
        ("a", 1, 600_000, Some("gold")),
        ("b", 2, 600_000, Some("empty")),
        ("c", 9, 1, None),
        ("d", 3, 1_000, None),
    ] {
        order(
            id,
            json!(["place", { "sku": "hat", "count": count, "cents": 250, "pay_within_ms": time }]),
        );
        if let Some(card) = card {
            wait_for(id, "reserved");
            assert_eq!(order(id, json!(["pay", card])), "paying");
        }
    }
    node.kill().unwrap();
    let mut service = Command::new("python3");
    service.arg(repository().join("examples/payments.py")).arg(port.to_string());
    let _service = Service(service.stdout(File::create(&charges).unwrap()).spawn().unwrap());
    let _node = plan.start().unwrap();
    for (id, status) in [("a", "paid"), ("b", "declined"), ("c", "sold-out"), ("d", "expired")] {
        wait_for(id, status);
    }
    client.wait_for_rows(
        "SELECT state FROM sys.durable_actors WHERE key = 'hat'",
        &json!([[r#"{"free":5}"#]]),
    );
    client.wait_for_rows("SELECT count(*) FROM shipments", &json!([[1]]));
    assert_eq!(std::fs::read_to_string(charges).unwrap(), "charged 250 cents\n");
}

#[test]
#[ignore = "needs the programs of the examples"]
fn clicks_become_sessions() {
    let folder = tempfile::tempdir().unwrap();
    let plan = NodePlan::new(&folder.path().join("data"), folder.path());
    let (_node, client) =
        deploy(plan, "sessions", &["clicks", "sessions"], ("(minutes 30)", "3000"));
    let clicks = [("ada", 1_000), ("bob", 1_500), ("ada", 3_000), ("ada", 9_000)];
    client
        .produce(
            "clicks",
            clicks.map(|(user, time)| json!({ "key": user, "value": "/", "timestamp": time })),
        )
        .unwrap();
    let session = |user, start, end, clicks| {
        [format!(r#"{{"clicks":{clicks},"end":{end},"start":{start},"user":"{user}"}}"#)]
    };
    let expected = [
        session("ada", 1_000, 3_000, 2),
        session("ada", 9_000, 9_000, 1),
        session("bob", 1_500, 1_500, 1),
    ];
    client.wait_for_rows(
        "SELECT text(_value) FROM sessions ORDER BY _key, _offset",
        &json!(expected),
    );
    client.wait_for_rows("SELECT count(*) FROM sys.durable_actors", &json!([[0]]));
}
