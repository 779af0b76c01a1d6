//! A folder as the bucket.

use super::{back_up, cold_log};
use pyralog_simulated::*;

#[test]
fn a_log_is_tiered_restored_and_swept_in_a_folder() {
    simulate(|| {
        let store = new_folder("store");
        let plan = Cluster::plan().set("tier_url", format!("file://{}", store.display()));
        let cluster = plan.set("tier_interval", "200ms").start();
        let log = cold_log(&cluster);
        cluster.restart();
        log.check();
        assert!(cluster.metric("pyralog_tier_downloaded_bytes_total") > 0.0);
        log.verify();

        let deleted = store.join(format!("{}/logs/{}", cluster.id(), log.number()));
        log.delete();
        cluster.run(&["log", "restore", &log.name]);
        assert!(!files_below(&deleted).is_empty(), "the objects are gone before the delay");
        cluster.set("tier_delete_delay", "1s");
        cluster.restart();
        eventually("the sweep of the deleted log", || files_below(&deleted), Vec::is_empty);
        back_up(&cluster);

        cluster.destroy();
        let new = Cluster::plan().set("tier_url", format!("file://{}", store.display())).start();
        new.run(&["restore", "--from", cluster.id()]);
        log.expect_as(&new, &log.name).check();
    });
}
