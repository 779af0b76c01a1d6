//! A Pyramid of a new cluster can be ready before its Obelisk has registered.

use pyralog_simulated::{Bucket, Cluster, TIERED, simulate};

#[test]
fn a_new_cluster_can_use_its_bucket_at_once() {
    simulate(|| {
        for _ in 0..5 {
            let cluster = Cluster::plan().pyramids(2).bucket(&Bucket::start()).start();
            cluster.log("rides").create(TIERED);
            for node in cluster.pyramids() {
                let log = cluster.log_of(&node);
                assert!(!log.contains("does not support feature level"), "{log}");
            }
            cluster.destroy();
        }
    });
}
