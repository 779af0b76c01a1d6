//! A running machine is copied. Both copies hold the same lane, the same leased values and the same
//! start token.

use super::node::{Fixture, Node, eventually};
use crate::simulated::SimBehaviour;
use pyralog_model::{CounterMode, CounterName, ErrorCode};

/// Two nodes with the same start.
async fn copies(fixture: &Fixture) -> [Node; 2] {
    let elsewhere = Fixture { disk: Fixture::new(77).disk, ..fixture.clone() };
    let copies = [fixture.node().await, elsewhere.node().await];
    for copy in &copies {
        copy.join(&[], 1).await.unwrap();
        copy.wait_for_lease().await;
    }
    copies
}

fn is_stopped(node: &Node) -> bool {
    node.pharaoh.state().last_error.is_some_and(|error| error.code == ErrorCode::NodeCopied)
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn one_of_two_copies_stops_issuing() {
    let fixture = Fixture::new(1);
    let [first, second] = copies(&fixture).await;
    let hits: CounterName = "hits".parse().unwrap();
    first.pharaoh.create_counter(hits.clone(), CounterMode::Leased).await.unwrap();
    for copy in [&first, &second] {
        // Either copy may be stopped at any moment.
        let _ = copy.pharaoh.next_values(&hits, 1).await;
        let _ = copy.pharaoh.new_ids(1).await;
    }
    eventually("one copy is stopped", || is_stopped(&first) || is_stopped(&second)).await;
    let (good, stopped) = if is_stopped(&first) { (second, first) } else { (first, second) };
    let refused = stopped.pharaoh.next_values(&hits, 1).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::NodeCopied, "{refused}");
    let refused = stopped.pharaoh.new_ids(1).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::NodeCopied, "{refused}");
    // Also after a restart of its actors.
    stopped.kill_actor("pharaoh/lane").await;
    stopped.kill_actor("pharaoh/renewal").await;
    assert!(stopped.pharaoh.new_ids(1).await.is_err());
    assert_eq!(stopped.pharaoh.lane().claim(1), None);
    good.pharaoh.next_values(&hits, 1).await.unwrap();
    good.pharaoh.new_ids(1).await.unwrap();
    assert!(!is_stopped(&good));
    // The guard stops other parts of the process, too.
    assert_eq!(stopped.pharaoh.issuance_guard().check().unwrap_err().code, ErrorCode::NodeCopied);
    good.pharaoh.issuance_guard().check().unwrap();
    // The stopped copy does not release the lane.
    stopped.stop().await;
    good.pharaoh.new_ids(1).await.unwrap();
    good.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn renewals_survive_lost_responses_and_a_killed_actor() {
    let fixture = Fixture::new(2);
    let node = fixture.node().await;
    node.join(&[], 1).await.unwrap();
    node.wait_for_lease().await;
    assert_eq!(node.pharaoh.state().renewals, 0, "nothing was issued yet");
    fixture.obelisk.set_behaviour(SimBehaviour::LosesResponses);
    let asked = fixture.obelisk.request_count();
    node.pharaoh.new_ids(1).await.unwrap();
    eventually("a response is lost", || fixture.obelisk.request_count() > asked).await;
    node.kill_actor("pharaoh/renewal").await;
    fixture.obelisk.set_behaviour(SimBehaviour::Healthy);
    eventually("the token is renewed", || node.pharaoh.state().renewals > 0).await;
    node.pharaoh.new_ids(1).await.unwrap();
    assert!(!is_stopped(&node));
    node.stop().await;
}
