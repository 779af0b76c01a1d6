//! The commands for users and rules, and nodes that have missed or lost their changes.

use super::{NODE, ShortRequests, assert_contains};
use pyralog_simulated::*;
use serde_json::{Value, json};

const BULK_RULES: usize = 2_500;
const EXIT_USAGE: i32 = 2;

#[test]
fn the_commands_for_rules_name_mistakes() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        cluster.add_user("shop", "--consume --log orders");
        for line in ["revoke nobody --consume --log orders", "revoke shop --produce --log orders"] {
            assert_contains(cluster.try_shell(line).stderr, "no such rule");
        }
        cluster.shell("grant shop --produce --log=orders");
        cluster.shell("revoke shop --produce --log=orders");
        let rules: Value = serde_json::from_str(&cluster.shell("grants shop -o json")).unwrap();
        let operations = Vec::from_iter(rules.items().iter().map(|rule| rule["operation"].text()));
        assert_eq!(operations, ["read", "describe-configs"]);
        for line in ["quota set Program:shop --produce 1MB", "grant shop --consume --log a,b"] {
            assert_eq!(cluster.try_shell(line).code, EXIT_USAGE, "{line}");
        }
        let misspelled = cluster.try_shell("quota set shopp --produce=1MB");
        assert_contains(misspelled.stderr, "no user 'shopp'");
        assert_contains(cluster.shell("status"), &cluster.url(NODE));
        cluster.add_user("last", "");
        let audited = |user| format!("SELECT count(*) FROM __audit WHERE resource LIKE '%{user}%'");
        cluster.wait_audit(&audited("last"), |rows| rows != ["0"]);
        assert_eq!(cluster.rows(&audited("User:nobody")), ["0"]);
    });
}

#[test]
fn the_first_answers_of_a_node_follow_the_changes_that_it_has_missed() {
    simulate(|| {
        let (cluster, late) = (Cluster::plan().secure().pyramids(3).start(), "pyramid-3");
        cluster.log("orders").create(&[]);
        let [deleted, revoked] =
            ["deleted", "revoked"].map(|name| cluster.add_user(name, "--consume --log orders"));
        let status =
            |user: &Cluster| user.request_at(late, "GET", "/v1/logs/orders", Value::Null).status;
        assert_eq!([status(&deleted), status(&revoked)], [200, 200]);
        cluster.kill(late);
        let rules = Vec::from_iter((0..BULK_RULES).map(|number| {
            let name = format!("bulk-{number}");
            json!({ "principal": "User:bulk", "resource": "log", "operation": "read", "name": name })
        }));
        cluster.post("/v1/rules", json!({ "add": rules }));
        cluster.shell("user delete deleted");
        cluster.shell("revoke revoked --consume --log=orders");
        let new = cluster.add_user("new", "--consume --log orders");

        cluster.spawn(late, &[]);
        for (user, expected) in [(deleted, 401), (revoked, 403), (new, 200)] {
            let first = eventually("an answer", || status(&user), |code| ![0, 503].contains(code));
            assert_eq!(first, expected);
        }
        cluster.wait_ready(late);
        cluster.log("__audit").leader();
        let query = "SELECT count(*) FROM __audit WHERE resource LIKE '%log bulk-%'";
        cluster.wait_audit(query, |rows| rows == [BULK_RULES.to_string()]);
    });
}

#[test]
fn users_rules_and_revocations_return_from_the_bucket() {
    simulate(|| {
        let cluster = Cluster::plan().secure().pyramids(1).bucket(&Bucket::start()).start();
        cluster.log("prices").create(&[]);
        cluster.log("wages").create(&[]);
        let shop = cluster.add_user("shop", "--consume --log prices");
        cluster.shell("grant shop --deny --consume --log=wages");
        let set_password = |password: &str| {
            cluster.run_with(&["user", "password", "shop", "--password-file=-"], password)
        };
        (0..25).for_each(|number| _ = set_password(&format!("old password {number}")));
        let ended = cluster.as_token(&cluster.as_user("shop", "old password 24").token());
        set_password(PASSWORD);
        let lost = cluster.shell("token");
        cluster.run_with(&["revocation", "add", "--token-file=-"], &lost);
        cluster.shell("backup now");
        let copied = cluster.try_shell("log restore wages --as=copy");
        assert_contains(copied.stderr, "readers of 'copy' also need the right to read 'wages'");
        cluster.destroy();

        cluster.start_all();
        cluster.run(&["restore", "--from", cluster.id()]);
        assert_eq!(shop.status_of("/v1/logs/prices"), 200);
        assert_eq!(shop.status_of("/v1/logs/wages"), 403);
        assert_eq!(cluster.as_user("shop", "wrong horse").status_of("/v1/logs/prices"), 401);
        assert_eq!(cluster.as_token(&lost).status_of("/v1/logs/prices"), 401);
        // One of these changes has the Raft index that the password of the token had.
        for number in 0..35 {
            set_password(&format!("new password {number}"));
            assert_eq!(ended.status_of("/v1/logs/prices"), 401);
        }
    });
}

#[test]
fn a_node_that_reaches_only_the_obelisk_stays_unready_and_the_status_says_why() {
    simulate(|| {
        let (cluster, alone) = (Cluster::plan().secure().pyramids(3).start(), "pyramid-3");
        cluster.log("orders").create(&[]);
        cluster.kill(alone);
        let (host, others) =
            (cluster.host(alone), [NODE, "pyramid-2"].map(|name| cluster.host(name)));
        let links =
            Vec::from_iter(others.into_iter().flat_map(|other| [(host, other), (other, host)]));
        links.iter().for_each(|(from, to)| network().cut(*from, *to));
        cluster.spawn(alone, &[]);
        let warning = "answer other nodes, but not node pyramid-1: pyramid-3";
        eventually(
            "the warning",
            || cluster.try_shell("status").stdout,
            |text| text.contains(warning),
        );
        // A node waits for ten seconds for partitions without a leader.
        advance(12 * SECOND);
        assert_eq!(cluster.as_stranger().text_at(alone, "GET", "/readyz", Value::Null).0, 503);
        links.iter().for_each(|(from, to)| network().mend(*from, *to));
        cluster.wait_ready(alone);
    });
}
