//! Logs that were created while the cluster had too few Pyramids for the default number of replicas.

use super::{move_to, nodes_of};
use pyralog_simulated::*;
use serde_json::json;

#[test]
fn a_log_without_a_chosen_number_of_replicas_grows_with_the_cluster() {
    simulate(|| {
        let cluster = Cluster::plan().pyramids(1).start();
        let plain = cluster.log("plain").create(&[]);
        cluster.produce("plain", ["kept"]);
        let singles = [
            cluster.log("chosen").create_with(&[], json!({ "replication_factor": 1 })),
            cluster.log("cached").create(&[("pyralog.durability", "page-cache")]),
            cluster.log("altered").create(&[]),
        ];
        cluster.run(&["log", "alter", "altered", "--replication-factor=1"]);
        cluster.add_pyramid();
        // The node of the log does not see the third Pyramid join.
        cluster.stop("pyramid-1");
        cluster.add_pyramid();
        cluster.start("pyramid-1");
        eventually("three replicas", || nodes_of(&plain), |nodes| nodes.len() == 3);
        plain.wait_in_sync();
        cluster.kill("pyramid-1");
        assert_eq!(cluster.values("plain", 0), ["kept"]);
        cluster.start("pyramid-1");
        plain.wait_in_sync();

        move_to(&plain, "pyramid-2");
        advance(5 * SECOND);
        for log in singles.iter().chain([&plain]) {
            assert_eq!(nodes_of(log).len(), 1, "{}", log.name);
        }
    });
}
