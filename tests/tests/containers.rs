//! Nodes in containers: they are reached by a name, and may return without their volume.

use pyralog_tests::commands::run;
use pyralog_tests::node::{NodePlan, ServerProcess};
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::{http, wait};
use serde_json::{Value, json};
use std::time::Duration;

const EVENTUALLY: Duration = Duration::from_secs(90);

fn get(plan: &NodePlan, path: &str) -> Value {
    http::get(plan.http(), path).unwrap().json().unwrap()
}

#[test]
#[ignore = "needs real host names"]
fn a_pyramid_that_has_lost_its_volume_returns_at_its_address_under_a_new_name() {
    let folder = tempfile::tempdir().unwrap();
    let obelisk = NodePlan::obelisk(folder.path()).start().unwrap();
    let plans = ["a-{store}", "b-{store}", "c-{store}"].map(|name| {
        let plan = NodePlan::pyramid(folder.path(), name, &[obelisk.plan.link_port]);
        plan.argument("--advertised-host=localhost")
    });
    let mut pyramids: Vec<ServerProcess> = plans.iter().map(|it| it.start().unwrap()).collect();
    let nodes_up = || {
        let nodes = get(&plans[0], "/v1/cluster")["nodes"].take();
        let is_up = |node: &&Value| node["role"] == "pyramid" && node["up"] == true;
        nodes.as_array().unwrap().iter().filter(is_up).cloned().collect::<Vec<_>>()
    };
    let last_name = || {
        let nodes = wait::until(EVENTUALLY, || Some(nodes_up()).filter(|up| up.len() == 3));
        let last = nodes.unwrap_or_else(|| panic!("up: {:?}", nodes_up())).remove(2);
        assert_eq!(last["link"], format!("localhost:{}", plans[2].link_port));
        assert_eq!(last["kafka"], format!("localhost:{}", plans[2].kafka_port));
        last["name"].as_str().unwrap().to_owned()
    };
    let (old, http) = (last_name(), plans[0].http());
    run(http, &["log", "create", "rides"]);
    ProgramClient(http).produce("rides", [json!({ "value": "before" })]).unwrap();

    pyramids.remove(2).kill().unwrap();
    assert!(wait::holds(EVENTUALLY, || nodes_up().len() == 2));
    std::fs::remove_dir_all(&plans[2].data_dir).unwrap();
    pyramids.push(plans[2].start().unwrap());
    let new = last_name();
    assert!(new != old && new.starts_with("c-"), "{old} and {new}");

    run(http, &["node", "replace", &old, "--with", &new]);
    let replicas = || get(&plans[0], "/v1/logs/rides")["partitions"][0]["replicas"].take();
    let is_complete = |it: &Value| it["node"] == *new && it["in_sync"] == true && it["lag"] == 0;
    let is_copied = || replicas().as_array().unwrap().iter().any(is_complete);
    assert!(wait::holds(EVENTUALLY, is_copied), "{}", replicas());
    let rows = "SELECT text(_value) FROM rides";
    ProgramClient(plans[2].http()).wait_for_rows(rows, &json!([["before"]]));
}
