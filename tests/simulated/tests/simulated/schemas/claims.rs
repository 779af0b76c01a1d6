//! Each skip of ids claims a range in the bucket.

use super::backups::restore_cluster;
use super::registry::{Registry, assert_refused, store};
use pyralog_simulated::*;
use serde_json::json;

const RANGE_IDS: usize = 100_000;

/// The folder of the claims in the bucket.
pub fn claims_prefix() -> String {
    format!("{}/schema-ids/", Bucket::PREFIX)
}

#[test]
fn two_restores_claim_different_ids() {
    simulate(|| {
        let bucket = Bucket::start();
        let old = Cluster::plan().bucket(&bucket).start();
        old.register("s", "a");
        old.run(&["backup", "now"]);
        old.destroy();
        // Earlier restores have claimed all ranges that chance can choose.
        let names = (0..20_000_000).step_by(RANGE_IDS).map(|id| format!("{}{id}", claims_prefix()));
        bucket.objects().extend(names.map(|name| (name, StoredObject::new(""))));
        for (field, expected) in [("b", 20_000_001), ("c", 20_100_001)] {
            assert_eq!(restore_cluster(&old, &[]).register("s", field), expected);
        }
    });
}

/// The log must be open to the other registry as soon as the command has ended.
fn check_adoption_without_a_claim(fault: BucketFault) {
    let bucket = Bucket::start();
    let cluster = Cluster::plan().pyramids(1).bucket(&bucket).start();
    cluster.register("s", "a");
    cluster.run(&["schema", "release"]);
    bucket.set_faults(move |call| call.name.starts_with(&claims_prefix()).then_some(fault));
    assert_refused(&cluster, &["schema", "adopt"], "must be claimed in the bucket");
    store(&cluster, "other", 7, "b");
}

#[test]
fn an_adoption_gives_the_log_back_if_the_bucket_refuses_its_claim() {
    simulate(|| check_adoption_without_a_claim(BucketFault::Refuse(403, "AccessDenied")));
}

#[test]
fn an_adoption_gives_the_log_back_if_the_bucket_is_down() {
    simulate(|| check_adoption_without_a_claim(BucketFault::Down));
}

#[test]
fn an_adoption_gives_the_log_back_if_the_bucket_hangs() {
    simulate(|| check_adoption_without_a_claim(BucketFault::Hang));
}

#[test]
fn a_full_disk_wastes_no_claim() {
    simulate(|| {
        let bucket = Bucket::start();
        let cluster = Cluster::plan().pyramids(1).bucket(&bucket).start();
        cluster.register("s", "a");
        cluster.run(&["schema", "release"]);
        let records = format!("{}/records", cluster.log("large").create(&[]).path());
        disks().fill(&cluster.data_dir("pyramid-1"), 0);
        // A large record goes directly to a segment, and a smaller one to the write-ahead log.
        for bytes in [500_000, 90_000, 1] {
            let append =
                || cluster.request("POST", &records, json!({ "value": "x".repeat(bytes) }));
            eventually("a full disk", append, |response| {
                response.error_code() == Some("disk-full")
            });
        }
        // The command repeats its append for some seconds.
        assert_refused(&cluster, &["schema", "adopt"], "disk");
        let claims = bucket.names(&claims_prefix());
        assert_eq!(claims.len(), 1);
        disks().set_capacity(&cluster.data_dir("pyramid-1"), None);
        cluster.run_retrying(&["schema", "adopt"]);
        assert_eq!(bucket.names(&claims_prefix()), claims);
    });
}
