//! A log that the cluster fills from another one keeps the rules of that one.

use super::{NODE, ShortRequests, assert_contains, write_file};
use kafka_protocol::messages::AlterConfigsRequest;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use pyralog_simulated::*;
use serde_json::{Value, json};

const SECRET: &str = "secret 91000";
/// The type of a topic in Kafka's requests for settings.
const TOPIC: i8 = 2;

/// Returns the clients of `admin`, and those of a user who may do everything with all logs except `salaries`.
fn start(plan: ClusterPlan) -> (Cluster, Cluster) {
    let admin = plan.secure().start();
    admin.log("salaries").create(BACKED_UP);
    let intern = admin.add_user("intern", "--operation all --log *");
    admin.grant("intern", "--deny --operation all --log salaries");
    (admin, intern)
}

pub fn read(clients: &Cluster, log: &str) -> (u16, String) {
    clients.text_at(NODE, "GET", &format!("/v1/logs/{log}/records?until_end=true"), Value::Null)
}

/// Waits until the log has the secret, which the intern must not get.
#[track_caller]
fn assert_hidden(admin: &Cluster, intern: &Cluster, log: &str) {
    eventually("the copy", || read(admin, log), |(_, text)| text.contains(SECRET));
    for (status, text) in
        [read(intern, log), intern.query_at(NODE, &format!("SELECT * FROM \"{log}\""))]
    {
        assert_eq!(status, 403, "{log}: {text}");
        assert_contains(text, "may not read log 'salaries'");
    }
}

/// Lets the queue `g` reject the next record of a log.
#[track_caller]
fn reject(admin: &Cluster, log: &str, value: &str) {
    let take = |wait_ms: u32| {
        admin.post("/v1/groups/g/take", json!({ "log": log, "wait_ms": wait_ms }))["records"].take()
    };
    assert_eq!(take(0), json!([]));
    admin.produce(log, [value]);
    admin.post("/v1/groups/g/reject", json!({ "receipts": [take(20_000)[0]["receipt"]] }));
}

/// A trigger that skips each record of a log.
fn skip_records_of(admin: &Cluster, log: &str) {
    admin.grant("Program:audit", "--operation all --log *");
    let source =
        format!("(deftrigger check :on :{log} :on-fault :skip [record] (+ 1 (:value record)))");
    admin.run(&["batuta", "deploy", &write_file("audit.ba", &source)]);
}

#[test]
fn a_skipped_record_keeps_the_rules_of_its_log() {
    simulate(|| {
        let (admin, intern) = start(Cluster::plan());
        skip_records_of(&admin, "salaries");
        admin.produce("salaries", [SECRET]);
        assert_hidden(&admin, &intern, "salaries.dead");
        let clerk = admin.add_user("clerk", "--consume --log salaries*");
        admin.log("salaries").delete();
        assert_hidden(&admin, &intern, "salaries.dead");
        assert_contains(read(&clerk, "salaries.dead").1, SECRET);
    });
}

#[test]
fn a_dead_letter_of_a_queue_keeps_the_rules_of_its_log() {
    simulate(|| {
        let (admin, intern) = start(Cluster::plan());
        admin.log("mail").create(&[]);
        admin.shell("group create g --share --dead-letters failed");
        reject(&admin, "mail", "harmless");
        eventually("the letter", || read(&intern, "failed"), |(_, text)| text.contains("harmless"));
        let open = intern.open_stream(NODE, "GET", "/v1/logs/failed/records", "harmless");

        reject(&admin, "salaries", SECRET);
        assert_hidden(&admin, &intern, "failed");
        assert_eq!(open.error()["code"], "forbidden");

        let removal = json!({ "unset": ["pyralog.sources"] });
        let refusal = intern.request("PATCH", "/v1/logs/failed", removal);
        assert_eq!(refusal.error_code(), Some("setting-invalid"));
        assert_contains(refusal.error().unwrap(), "'pyralog.sources' is read-only");
        let failed = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name("failed".into());
        let replacement = AlterConfigsRequest::default().with_resources(vec![failed]);
        super::wire::accepted(&mut intern.kafka_at(NODE), 1, &replacement);
        assert_hidden(&admin, &intern, "failed");

        skip_records_of(&admin, "failed");
        assert_hidden(&admin, &intern, "failed.dead");
        admin.log("failed").delete();
        assert_hidden(&admin, &intern, "failed.dead");
    });
}

#[test]
fn a_restored_log_keeps_the_rules_of_its_old_name() {
    simulate(|| {
        let (admin, intern) = start(Cluster::plan().bucket(&Bucket::start()));
        admin.produce("salaries", [SECRET]);
        for (old, new) in [("salaries", "first"), ("first", "second")] {
            admin.shell("backup now");
            admin.log(old).delete();
            admin.shell(&format!("log restore {old} --as {new}"));
            assert_hidden(&admin, &intern, new);
        }
        assert_contains(read(&admin.add_user("clerk", "--consume --log *"), "second").1, SECRET);
    });
}

#[test]
fn an_upgrade_stops_no_dead_letter_and_allows_no_restore_without_the_rules() {
    simulate(|| {
        let plan = Cluster::plan().bucket(&Bucket::start()).set("feature_level_max", 7);
        let (admin, intern) = start(plan);
        admin.shell("group create g --share --dead-letters failed");
        reject(&admin, "salaries", SECRET);
        eventually("the letter", || read(&admin, "failed"), |(_, text)| text.contains(SECRET));
        admin.shell("backup now");
        let refusal = admin.refused(&["log", "restore", "salaries", "--as", "copy"]);
        assert_contains(refusal, "does not support feature level 8");

        admin.set("feature_level_max", 8);
        admin.restart();
        wait_until("the rules of the earlier letter", || read(&intern, "failed").0 == 403);
        reject(&admin, "salaries", "later");
        eventually("the letter", || read(&admin, "failed"), |(_, text)| text.contains("later"));
        assert_hidden(&admin, &intern, "failed");
    });
}
