//! Several Obelisks, one of which leads.

use super::node::{Fixture, eventually, eventually_async};
use crate::simulated::{SimBehaviour, SimObelisk};
use crate::{EndpointFactory, ObeliskEndpoint, ObeliskRequest, Pharaoh, PharaohOptions};
use pyralog_directory::{DirectoryCommand, Roles};
use pyralog_env::sim::SimEntropy;
use pyralog_model::{
    CounterMode, CounterName, ErrorCode, NodeName, NodeNumber, StartToken, StoreId,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The third Obelisk leads.
fn three(fixture: &Fixture) -> [SimObelisk; 3] {
    let followers = [fixture.obelisk.peer(2), fixture.obelisk.peer(3)];
    followers.iter().for_each(|follower| follower.set_behaviour(SimBehaviour::Follower));
    let [second, third] = followers;
    [second, third, fixture.obelisk.clone()]
}

fn client(fixture: &Fixture, obelisks: &[SimObelisk]) -> Pharaoh {
    Pharaoh::new(PharaohOptions {
        endpoints: obelisks.iter().map(SimObelisk::endpoint).collect(),
        hub: Default::default(),
        clock: Arc::clone(&fixture.clock),
        entropy: Arc::new(SimEntropy::new(1)),
    })
}

fn asked(obelisks: &[SimObelisk; 3]) -> [u64; 3] {
    [0, 1, 2].map(|place: usize| obelisks[place].request_count())
}

#[pyralog_scheduler::test]
async fn health_checks_reach_obelisks_without_calls() {
    let fixture = Fixture::new(11);
    let obelisks = three(&fixture);
    let pharaoh = client(&fixture, &obelisks);
    pharaoh.new_producer_id().await.unwrap();
    let up = || pharaoh.state().endpoints.iter().map(|endpoint| endpoint.up).collect::<Vec<_>>();
    assert_eq!(up(), [true, false, false], "the others were not called");
    let probe = || pharaoh.shared().endpoints.probe(Duration::from_millis(50));
    probe().await;
    assert_eq!(up(), [true, true, true]);
    obelisks[1].set_behaviour(SimBehaviour::Unavailable);
    obelisks[2].set_behaviour(SimBehaviour::Silent);
    probe().await;
    assert_eq!(up(), [true, false, false]);
}

#[pyralog_scheduler::test]
async fn requests_for_the_leader_wait_for_the_next_one() {
    let fixture = Fixture::new(2);
    let obelisks = three(&fixture);
    let pharaoh = client(&fixture, &obelisks);
    pharaoh.strict_timestamps(1).await.unwrap();
    for fault in [SimBehaviour::Silent, SimBehaviour::Unavailable] {
        obelisks[2].set_behaviour(fault);
        obelisks[0].set_behaviour(SimBehaviour::Follower);
        let before = asked(&obelisks)[0];
        let waiting = pharaoh.clone();
        let waiting = tokio::spawn(async move { waiting.strict_timestamps(1).await });
        eventually_async("the request is repeated", async || asked(&obelisks)[0] > before + 3)
            .await;
        pharaoh.new_producer_id().await.unwrap();
        assert!(!waiting.is_finished(), "{fault:?}");
        obelisks[0].set_behaviour(SimBehaviour::Healthy);
        waiting.await.unwrap().unwrap();
    }
    obelisks[0].set_behaviour(SimBehaviour::Follower);
    let timeout = Duration::from_millis(100);
    let error = pharaoh.call(ObeliskRequest::AllocateTimestamps(1), timeout).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ObeliskAway);
    assert!(error.message.contains("more than half"), "{error}");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn only_claims_of_leased_counters_are_repeated_after_a_lost_response() {
    let fixture = Fixture::new(3);
    let obelisks = three(&fixture);
    let node = fixture.node_of(obelisks.iter().map(SimObelisk::endpoint).collect()).await;
    node.join(&[], 1).await.unwrap();
    let [exact, leased] = ["exact", "leased"].map(|name| name.parse::<CounterName>().unwrap());
    node.pharaoh.create_counter(exact.clone(), CounterMode::Exact).await.unwrap();
    node.pharaoh.create_counter(leased.clone(), CounterMode::Leased).await.unwrap();
    assert_eq!(node.pharaoh.next_values(&exact, 1).await.unwrap().first, 1);
    obelisks[2].set_behaviour(SimBehaviour::LosesResponses);
    let lost = node.pharaoh.next_values(&exact, 1).await.unwrap_err();
    assert_eq!(lost.code, ErrorCode::Timeout);
    obelisks[0].set_behaviour(SimBehaviour::LosesResponses);
    node.pharaoh.next_values(&leased, 1).await.unwrap();
    obelisks[2].set_behaviour(SimBehaviour::Healthy);
    assert_eq!(
        node.pharaoh.next_values(&exact, 1).await.unwrap().first,
        3,
        "one value is lost, none is issued twice"
    );
    node.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_follower_that_is_behind_redirects_the_node() {
    let fixture = Fixture::new(4);
    let obelisks = three(&fixture);
    let node = fixture.node_of(obelisks.iter().map(SimObelisk::endpoint).collect()).await;
    node.join(&[], 1).await.unwrap();
    node.pharaoh.create_counter("c".parse().unwrap(), CounterMode::Exact).await.unwrap();
    // The lease of its lane is an entry, too.
    node.wait_for_lease().await;
    let last = || fixture.obelisk.directory().last_index();
    eventually("the copy is complete", || node.pharaoh.hub().directory().last_index() == last())
        .await;
    let behind = last() - 1;
    obelisks[0].set_replicated_to(Some(behind));
    node.pharaoh.new_producer_id().await.unwrap();
    obelisks[1].set_replicated_to(Some(behind));
    node.pharaoh.new_producer_id().await.unwrap();
    // A leader cannot be behind, unless it was restored from a backup.
    obelisks[2].set_replicated_to(Some(behind));
    let old = node.pharaoh.new_producer_id().await.unwrap_err();
    assert_eq!(old.code, ErrorCode::DirectoryDiverged);
    node.stop().await;
}

/// Registers an Obelisk at the address of a simulated one.
fn register_obelisk(fixture: &Fixture, number: u32) -> NodeNumber {
    let start = DirectoryCommand::StartNode {
        name: NodeName(format!("obelisk-{number}")),
        store: StoreId(100 + u128::from(number)),
        roles: Roles { obelisk: true, pyramid: false },
        presented: Vec::new(),
        next: StartToken(u128::from(number)),
        advertised: BTreeMap::from([("link".to_owned(), format!("simulated:{number}"))]),
    };
    fixture.obelisk.apply(start).unwrap();
    let directory = fixture.obelisk.directory();
    let name = format!("obelisk-{number}");
    directory.nodes().find(|node| node.name.0 == name).unwrap().number
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn obelisks_are_discovered_in_the_directory_without_duplicates() {
    let fixture = Fixture::new(5);
    let numbers = [1, 2, 3].map(|number| register_obelisk(&fixture, number));
    let obelisks = [fixture.obelisk.clone(), fixture.obelisk.peer(2), fixture.obelisk.peer(3)];
    obelisks.iter().zip(numbers).for_each(|(obelisk, number)| obelisk.set_node(number));
    // The configuration has another address for the first Obelisk.
    let configured = ObeliskEndpoint { name: "alias:1".to_owned(), ..fixture.obelisk.endpoint() };
    let node = fixture.node_of(vec![configured]).await;
    let reachable = obelisks.clone();
    let connect: EndpointFactory = Arc::new(move |address: &str| {
        let found = reachable.iter().map(SimObelisk::endpoint).find(|found| found.name == address);
        found.unwrap_or_else(|| panic!("no Obelisk at {address}"))
    });
    node.pharaoh.discover_obelisks(connect);
    node.join(&[], 1).await.unwrap();
    let names = || -> Vec<String> {
        node.pharaoh.state().endpoints.into_iter().map(|endpoint| endpoint.name).collect()
    };
    eventually("each Obelisk has one endpoint", || {
        names() == ["alias:1", "simulated:2", "simulated:3"]
    })
    .await;
    fixture.obelisk.apply(DirectoryCommand::ForgetNode { number: numbers[1] }).unwrap();
    eventually("a removed Obelisk has none", || names() == ["alias:1", "simulated:3"]).await;
    // The discovered Obelisks answer while the configured one does not.
    fixture.obelisk.set_behaviour(SimBehaviour::Unavailable);
    node.pharaoh.new_producer_id().await.unwrap();
    node.stop().await;
}
