//! Clocks are set forward and back by a day while nodes run.

use super::ClusterTest;
use pyralog_tests::network::clocks::{FakeClocks, is_a_day_ahead};
use pyralog_tests::network::{OBELISKS, PYRAMIDS};
use pyralog_tests::node::READY_TIMEOUT;
use pyralog_tests::wait;

/// The offsets of a clock, one after the other.
const OFFSETS: [&str; 3] = ["+0", "+1d", "-1d"];

#[test]
#[ignore = "soak: needs faketime"]
fn no_value_is_issued_twice_when_clocks_change() {
    let folder = tempfile::tempdir().unwrap();
    let clocks = FakeClocks::new(folder.path()).unwrap();
    let mut cluster = ClusterTest::start(folder.path(), |at, plan| clocks.configure(at, plan));
    let mut steps = [0; OBELISKS + PYRAMIDS];
    for turn in 0..OBELISKS + PYRAMIDS {
        cluster.all_are_served(&format!("before turn {turn}"));
        // The clocks of the leader, of another Obelisk, and of one Pyramid.
        let leader = cluster.network.leader().expect("somebody leads");
        for at in [leader, (leader + 1) % OBELISKS, OBELISKS + turn % PYRAMIDS] {
            steps[at] += 1;
            clocks.set(at, OFFSETS[steps[at] % OFFSETS.len()]).unwrap();
        }
        // The HTTP server reads its clock again only after the last time that it has read.
        if OFFSETS[steps[leader] % OFFSETS.len()] == "+1d" {
            let is_set = || is_a_day_ahead(cluster.network.at(leader)).unwrap_or(false);
            assert!(
                wait::holds(READY_TIMEOUT, is_set),
                "this run proves nothing: the clock was not set"
            );
        }
        cluster.all_are_served(&format!("clocks set so often: {steps:?}"));
        // A starting node trusts its clock.
        cluster.network.kill(leader).unwrap();
        cluster.network.spawn(leader).unwrap();
        cluster.network.wait_healthy().unwrap();
    }
    cluster.all_are_served("at the end");
    cluster.stop_and_check();
}
