//! Share groups on a secure node.

use super::group::Group;
use pyralog_simulated::*;
use serde_json::{Value, json};
use std::time::Duration;

/// For each partition that these clients see: its log, its dead records, and whether a missing right stops its letters.
fn letter_states(clients: &Cluster) -> Vec<String> {
    let state = |partition: &Value| {
        let is_stopped = partition["problem"].to_string().contains("may not read");
        format!("{} {} {is_stopped}", partition["log"].text(), partition["dead"])
    };
    clients.get("/v1/groups/g")["share"]["partitions"].items().iter().map(state).collect()
}

#[test]
fn each_letter_needs_the_rights_of_its_author() {
    simulate(|| {
        let admin = Cluster::plan().secure().start();
        for log in ["jobs", "secret", "dead"] {
            admin.log(log).create(&[]);
            admin.produce(log, [log]);
        }
        let [worker, other, owner] = ["worker", "other", "owner"]
            .map(|name| admin.add_user(name, "--consume --log jobs --group g"));
        admin.grant("owner", "--operation=alter-configs --group=g");
        let path = Group::of(&admin).create(&[]).path();
        let letters = json!({ "settings": { "errors.deadletterqueue.topic.name": "dead" } });
        for user in [&worker, &owner] {
            assert_eq!(
                user.request("PATCH", &path, letters.clone()).error_code(),
                Some("forbidden")
            );
        }
        admin.grant("owner", "--produce --log=dead");
        let refusal = owner.request("PATCH", &path, letters.clone());
        assert_eq!(refusal.error_code(), Some("forbidden"), "a producer cannot lock out readers");
        admin.grant("owner", "--operation=alter-configs --log=dead");
        owner.request("PATCH", &path, letters).ok();
        let sees_settings = |user: &Cluster| {
            user.get(&path)["share"]["settings"].to_string().contains("deadletterqueue")
        };
        assert_eq!([&worker, &owner].map(sees_settings), [false, true]);
        for (name, log) in [("g", "secret"), ("h", "jobs")] {
            let response = Group::named(&worker, name, log).try_take(1, Duration::ZERO);
            assert_eq!(response.error_code(), Some("forbidden"));
        }

        let jobs = Group::of(&worker).take();
        assert_eq!(Group::of(&other).try_end("reject", &jobs).error_code(), Some("lock-lost"));
        Group::of(&worker).end("reject", &jobs);
        // The owner may not read this log, so its record must not reach the owner's dead letters.
        Group::named(&admin, "g", "secret").work("reject", 1);
        let states = || letter_states(&admin);
        eventually("the letters", states, |found| *found == ["jobs 1 false", "secret 0 true"]);
        assert_eq!(admin.values("dead", 0), ["dead", "jobs"]);
        assert_eq!(letter_states(&worker), ["jobs 1 false"]);
        admin.grant("owner", "--consume --log=secret");
        eventually("the letter", states, |found| found[1] == "secret 1 false");
        assert_eq!(Group::of(&worker).post("retry", json!({})).error_code(), Some("forbidden"));
    });
}
