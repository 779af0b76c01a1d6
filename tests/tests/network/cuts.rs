//! Nodes that are paused, and nodes that do not receive packets of others, in one or both
//! directions.

use super::ClusterTest;
use pyralog_tests::network::hosts::{NetworkHosts, require_hosts};
use pyralog_tests::network::{OBELISKS, PYRAMIDS};
use rustix::process::Signal;

#[test]
#[ignore = "soak: kills real processes at random"]
fn a_paused_leader_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = ClusterTest::start(folder.path(), |_, plan| plan);
    for turn in 0..4 {
        cluster.all_are_served(&format!("before pause {turn}"));
        let leader = cluster.network.leader().expect("somebody leads");
        cluster.clients.wait_in_flight();
        cluster.network.signal(leader, Signal::STOP).unwrap();
        cluster.pyramids_serve(&format!("pause {turn} of {}", cluster.network.name(leader)));
        let next = cluster.network.leader();
        cluster.network.signal(leader, Signal::CONT).unwrap();
        assert!(next.is_some_and(|next| next != leader), "a paused node must not lead");
    }
    cluster.all_are_served("at the end");
    cluster.stop_and_check();
}

/// Pairs of nodes. The first one gets no messages from the second one. 0 is the leader, 1 and 2 are
/// the other Obelisks, 3 is a Pyramid.
const CUTS: [(&str, &[(usize, usize)]); 6] = [
    ("a leader without a majority", &[(0, 1), (0, 2), (1, 0), (2, 0)]),
    ("a leader that receives nothing", &[(0, 1), (0, 2)]),
    ("a leader whose messages are lost", &[(1, 0), (2, 0)]),
    ("a leader without one of the Obelisks", &[(0, 1), (1, 0)]),
    ("a Pyramid without the leader", &[(0, 3), (3, 0)]),
    ("a Pyramid that receives only from one Obelisk", &[(3, 0), (3, 1)]),
];

#[test]
#[ignore = "soak: needs root and network namespaces"]
fn no_value_is_issued_twice_during_network_cuts() {
    require_hosts();
    let hosts = NetworkHosts::new(OBELISKS + PYRAMIDS).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let cluster = ClusterTest::start(folder.path(), |at, plan| hosts.configure(at, plan));
    for (what, cut) in CUTS {
        cluster.all_are_served(&format!("before {what}"));
        let leader = cluster.network.leader().expect("somebody leads");
        // The numbers of the cut, relative to the leader.
        let place = |who: usize| if who < OBELISKS { (leader + who) % OBELISKS } else { who };
        cluster.clients.wait_in_flight();
        for &(deaf, other) in cut {
            hosts.cut(place(deaf), place(other)).unwrap();
        }
        // Followers do not forward requests to the leader.
        match cut.iter().any(|(deaf, other)| deaf.max(other) >= &OBELISKS) {
            true => cluster.pyramids_serve_without_leader(what),
            false => cluster.pyramids_serve(what),
        }
        hosts.heal().unwrap();
    }
    cluster.all_are_served("at the end");
    cluster.stop_and_check();
}
