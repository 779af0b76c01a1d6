//! The right to describe shows names, and no content of records.

use super::wire::accepted;
use super::{NODE, ShortRequests, write_file};
use kafka_protocol::messages::ListGroupsRequest;
use pyralog_simulated::*;
use serde_json::{Value, json};

const FAILING: &str = "
(defactor till [] (receive amount -> (reply (+ 1 amount))))
(defsupervisor store :children [{:id :till :start (spawn till)}])
(deftrigger sum :on :salaries [record] (+ 1 (:value record)))
(defactor box [] :durable true
  (receive
    :put -> (append-value :missing 1)
    key -> (do (send (actor :box key) :put) (reply :ok))))
";
const SECRET: &str = "top-secret";

#[test]
fn the_text_of_a_fault_needs_the_right_to_read_its_program() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        cluster.log("salaries").create(&[]);
        cluster.shell("grant Program:payroll --consume --log=salaries");
        let monitor =
            cluster.add_user("monitor", "--operation describe --program payroll --cluster");
        cluster.run(&["batuta", "deploy", &write_file("payroll.ba", FAILING)]);
        cluster.produce("salaries", [SECRET]);
        let has_secret = |value: &Value| value.to_string().contains(SECRET);
        eventually(
            "the fault",
            || cluster.get("/v1/programs/payroll")["last_error"].take(),
            has_secret,
        );
        let message = json!(SECRET).to_string();
        cluster.refused(&["actors", "call", "payroll/till", &message]);
        let restarts = || cluster.rows("SELECT restarts FROM sys.actors WHERE id = 'till'");
        eventually("the restart of the actor", restarts, |rows| *rows == ["1"]);
        cluster.run(&["actors", "call", "payroll.box/first", &message]);
        eventually(
            "the blocked message",
            || cluster.get("/v1/cluster")["warnings"].take(),
            has_secret,
        );

        let shows_secret = |place: &str| {
            let (status, text) = match place.starts_with("sys.") {
                true => monitor.query_at(NODE, &format!("SELECT * FROM {place}")),
                false => monitor.text_at(NODE, "GET", place, Value::Null),
            };
            assert_eq!(status, 200, "{text}");
            text.contains(SECRET)
        };
        let of_program = [
            "/v1/programs",
            "/v1/programs/payroll",
            "/v1/triggers",
            "sys.programs",
            "sys.triggers",
        ];
        let of_cluster = ["sys.actors", "/v1/actors", "/v1/status", "/v1/cluster"];
        for place in of_program.into_iter().chain(of_cluster) {
            assert!(!shows_secret(place), "{place}");
        }
        cluster.shell("grant monitor --operation=read --program=payroll");
        of_program.into_iter().for_each(|place| assert!(shows_secret(place), "{place}"));
    });
}

#[test]
fn the_right_to_describe_the_cluster_lists_all_groups() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        cluster.log("salaries").create(&[]);
        let monitor = cluster.add_user("monitor", "--operation describe --cluster");
        cluster.shell("group reset audit --log=salaries --to-earliest");
        let groups = accepted(&mut monitor.kafka_at(NODE), 0, &ListGroupsRequest::default()).groups;
        assert_eq!(Vec::from_iter(groups.iter().map(|group| group.group_id.as_str())), ["audit"]);
    });
}

#[test]
fn a_clean_stop_loses_no_event_of_the_audit_log() {
    simulate(|| {
        let cluster = Cluster::plan().secure().pyramids(1).start();
        cluster.add_user("shop", "");
        cluster.wait_audit("SELECT count(*) FROM __audit", |rows| rows != ["0"]);
        (0..4).for_each(|number| _ = cluster.shell(&format!("log create last-{number}")));
        cluster.restart();
        assert_eq!(
            cluster.rows("SELECT count(*) FROM __audit WHERE resource LIKE '%last-%'"),
            ["4"]
        );
    });
}
