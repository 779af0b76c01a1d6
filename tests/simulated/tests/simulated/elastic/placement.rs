//! Where copies, leaders and shards are, and what follows when a node dies.

use super::{EVENTUALLY, LOG, copies, leads, name, partitions, wait_until_whole};
use crate::administration::refused;
use crate::replica_changes::Load;
use pyralog_simulated::simulate;
use pyralog_tests::commands::run;
use pyralog_tests::kafka::KafkaClient;
use pyralog_tests::programs::ProgramClient;
use pyralog_tests::pyramids::PyramidProcesses;
use pyralog_tests::{http, wait};
use serde_json::json;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Waits until each partition acknowledges a record.
#[track_caller]
fn wait_until_written(http: SocketAddr, partitions: usize) {
    for partition in 0..partitions {
        let body = json!({ "value": "x", "partition": partition });
        let append = || http::post(http, "/v1/logs/probes/records", &body).unwrap();
        assert!(wait::holds(EVENTUALLY, || append().status == 200), "{}", append().body);
    }
}

#[test]
fn two_copies_survive_the_loss_of_either_node() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        run(
            cluster.http(0),
            &["log", "create", "probes", "--partitions=3", "--replication-factor=2"],
        );
        run(cluster.http(0), &["log", "create", LOG, "--partitions=2", "--replication-factor=2"]);
        let load = Load::start(&cluster);
        let pairs = |http| {
            let both = [partitions(http, LOG), partitions(http, "probes")].concat().into_iter();
            let pairs =
                both.map(|it| it.replicas.into_iter().map(|it| it.node).collect::<BTreeSet<_>>());
            pairs.collect::<BTreeSet<_>>().len()
        };
        let logged = |at| {
            cluster.process(at).unwrap().stderr().matches("a witness votes for two copies").count()
        };
        assert!(
            wait::holds(EVENTUALLY, || (0..3).map(logged).sum::<usize>() >= pairs(cluster.http(0)))
        );
        for at in 0..3 {
            cluster.kill(at).unwrap();
            wait_until_written(cluster.http((at + 1) % 3), 3);
            cluster.restart(at).unwrap();
            wait_until_whole(cluster.http(at), "both copies are back", |all| {
                all.iter().all(|it| it.replicas.len() == 2)
            });
        }
        load.stop(cluster.kafka(0));
    });
}

#[test]
fn a_witness_that_is_needed_is_not_removed_and_notices_the_loss_of_its_votes() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start(folder.path()).unwrap();
        run(cluster.http(0), &["log", "create", "probes", "--replication-factor=2"]);
        let created = partitions(cluster.http(0), "probes");
        let mut order = [0, 1, 2];
        order.sort_by_key(|at| copies(&created, *at));
        let [witness, current, stale] = order;
        let logs = |cluster: &PyramidProcesses, text| {
            (0..3).any(|at| cluster.process(at).is_ok_and(|it| it.stderr().contains(text)))
        };
        assert!(wait::holds(EVENTUALLY, || logs(&cluster, "a witness votes for two copies")));
        cluster.kill(stale).unwrap();
        wait_until_written(cluster.http(current), 1);
        cluster.kill(witness).unwrap();
        let refusal = refused(cluster.http(current), &["node", "remove", &name(witness)]);
        assert!(refusal.contains("is the witness of two copies"), "{refusal}");

        cluster.kill(current).unwrap();
        std::fs::remove_file(cluster.data_dir(witness).join("pyramid/groups.redb")).unwrap();
        [witness, stale].into_iter().for_each(|at| cluster.spawn(at).unwrap());
        assert!(wait::holds(EVENTUALLY, || logs(&cluster, "the file is missing")));
        cluster.wait_ready(stale).unwrap();
        assert_eq!(partitions(cluster.http(stale), "probes")[0].leader, None);
        cluster.restart(current).unwrap();
        wait_until_whole(cluster.http(current), "both copies have the record", |all| {
            all[0].replicas.iter().all(|replica| replica.end >= Some(1))
        });
    });
}

#[test]
fn the_leaders_of_a_dead_node_spread_over_the_others() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start_with(folder.path(), 4, |_, plan| plan).unwrap();
        let http = cluster.http(0);
        run(http, &["log", "create", LOG, "--partitions=24"]);
        wait_until_whole(http, "each node leads six partitions", |all| {
            (0..4).all(|at| leads(all, at) == 6)
        });
        cluster.kill(3).unwrap();
        let leaders = || [0, 1, 2].map(|at| leads(&partitions(http, LOG), at));
        let is_spread = wait::holds(EVENTUALLY, || {
            let leaders = leaders();
            leaders.iter().sum::<usize>() == 24
                && leaders.iter().all(|count| (7..=9).contains(count))
        });
        assert!(is_spread, "{:?}", leaders());
    });
}

const ACCOUNTS: &str = "
(defactor account [balance] :durable true
  (init [] 0)
  (receive cents -> (do (reply (+ balance cents)) (recur (+ balance cents)))))
";

#[test]
fn shards_with_one_copy_split_on_their_nodes_and_triggers_go_on() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = PyramidProcesses::start_with(folder.path(), 1, |_, plan| plan).unwrap();
        let client = ProgramClient(cluster.http(0));
        client.create_log("deposits", 4);
        let trigger = "(deftrigger pay :on :deposits [r] (call (actor :account \"all\") 1))";
        client.deploy("bank", &format!("{ACCOUNTS}{trigger}"));
        let deposit = |balance: u64| {
            client
                .produce(
                    "deposits",
                    (0..4).map(|partition| json!({ "value": "x", "partition": partition })),
                )
                .unwrap();
            assert!(wait::holds(EVENTUALLY, || client.ask("bank.account/all", json!(0)) == balance));
        };
        deposit(4);
        let second = cluster.add().unwrap();
        assert!(run(client.0, &["actors", "split", "--shards=64"]).contains("have 64 shards"));
        let shards = partitions(client.0, "__actors");
        assert_eq!((shards.len(), leads(&shards, second)), (64, 0));
        cluster.kill(second).unwrap();
        deposit(8);
    });
}

#[test]
fn the_number_of_shards_is_chosen_at_first_and_stays() {
    simulate(|| {
        let folder = tempfile::tempdir().unwrap();
        let only_first = |at, plan: pyralog_tests::node::NodePlan| match at {
            0 => plan.variable("PYRALOG_PYRAMID_SHARDS", "24"),
            _ => plan,
        };
        let mut cluster = PyramidProcesses::start_with(folder.path(), 2, only_first).unwrap();
        let client = ProgramClient(cluster.http(0));
        client.deploy("bank", ACCOUNTS);
        KafkaClient::connect(cluster.kafka(0)).unwrap().coordinator("first").unwrap();
        assert_eq!(["__actors", "__groups"].map(|log| partitions(client.0, log).len()), [24, 24]);
        let deposit_all = |client: ProgramClient, balance: u64| {
            for account in 0..60 {
                assert_eq!(client.ask(&format!("bank.account/{account}"), json!(5)), balance);
            }
        };
        deposit_all(ProgramClient(cluster.http(1)), 5);

        let third = cluster.add().unwrap();
        wait_until_whole(client.0, "the new node leads shards", |_| {
            ["__actors", "__groups"]
                .into_iter()
                .all(|log| leads(&partitions(client.0, log), third) >= 7)
        });
        cluster.kill(0).unwrap();
        deposit_all(ProgramClient(cluster.http(third)), 10);
        let mut kafka = KafkaClient::connect(cluster.kafka(third)).unwrap();
        for group in (0..60).map(|number| format!("group-{number}")) {
            let coordinator = wait::until(EVENTUALLY, || kafka.coordinator(&group).unwrap().1);
            let mut there =
                KafkaClient::connect(coordinator.expect("the group has a coordinator")).unwrap();
            assert_eq!(
                there.coordinator(&group).unwrap().1,
                coordinator,
                "{group} on {}",
                name(third)
            );
        }
    });
}
