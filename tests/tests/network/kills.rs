//! Kills nodes while a call that needs the Obelisks is in progress. Most kills hit the leader.

use super::ClusterTest;
use pyralog_effort::{choose, number};
use pyralog_tests::network::clients::met;
use pyralog_tests::network::{ClusterProcesses, OBELISKS, PYRAMIDS};
use pyralog_tests::rng::{self, SeededRng};
use std::collections::BTreeMap;
use std::time::Instant;

fn kills() -> usize {
    number("PYRALOG_KILLS").unwrap_or(choose(10, 50, 1_000)) as usize
}

/// The node to kill, and its role.
fn victim(network: &ClusterProcesses, rng: &mut SeededRng) -> (usize, &'static str) {
    match (rng.below(10), network.leader()) {
        (0..6, Some(leader)) => (leader, "leader"),
        (0..8, _) => (rng.below(OBELISKS), "any obelisk"),
        _ => (OBELISKS + rng.below(PYRAMIDS), "pyramid"),
    }
}

#[test]
#[ignore = "soak: kills real processes at random"]
fn no_value_is_issued_twice_when_nodes_are_killed() {
    let (kills, seed) = (kills(), rng::seed());
    assert!(kills > 0, "PYRALOG_KILLS must be at least 1");
    println!("seed {seed}");
    let mut rng = SeededRng::new(seed);
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = ClusterTest::start(folder.path(), |_, plan| plan);
    let began = Instant::now();
    let (mut moments, mut killed) = (Vec::new(), BTreeMap::<&str, usize>::new());
    for kill in 0..kills {
        cluster.all_are_served(&format!("before kill {kill}"));
        let (victim, what) = victim(&cluster.network, &mut rng);
        moments.extend(cluster.clients.wait_in_flight());
        cluster.network.kill(victim).unwrap();
        cluster.network.spawn(victim).unwrap();
        *killed.entry(what).or_default() += 1;
        cluster.network.wait_healthy().unwrap();
    }
    cluster.all_are_served("at the end");
    let seconds = began.elapsed().as_secs_f32();
    let met = met(&cluster.stop_and_check(), &moments);
    println!("{killed:?} killed in {seconds:.0} s, {met} times with a lease in flight");
    assert!(
        met * 10 >= kills * 9,
        "this run proves nothing: {met} of {kills} kills met a lease in flight"
    );
}
