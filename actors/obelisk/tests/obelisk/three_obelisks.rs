//! Three Obelisks with failures of single ones.

use crate::directory::create_log;
use crate::fixture::{Fixture, RunningObelisk, TIMEOUT, node_start};
use crate::network::TestNetwork;
use crate::rollback::{backup, restore};
use pyralog_model::{ApiError, CounterMode, ErrorCode, LogicalTime, NodeName, StartToken};
use pyralog_pharaoh::{
    CALL_TIMEOUT, ObeliskRequest, ObeliskResponse, ObeliskResult, ObeliskRole, ObeliskService,
    ObeliskView, Pharaoh,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// Much longer than two Obelisks need for an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(6);

struct ThreeObelisks {
    network: TestNetwork,
    fixtures: Vec<Fixture>,
    running: Vec<Option<RunningObelisk>>,
}

impl ThreeObelisks {
    async fn start() -> ThreeObelisks {
        let network = TestNetwork::default();
        let names = || (1..=3).map(|number| format!("o{number}:7070")).collect();
        let fixtures: Vec<Fixture> = (1..=3)
            .map(|n| Fixture::one_of_several(n, u128::from(n), network.clone(), names()))
            .collect();
        let mut three = ThreeObelisks { network, fixtures, running: Vec::new() };
        // Each start waits for the other two.
        let begun = futures::future::join_all(three.fixtures.iter_mut().map(Fixture::start)).await;
        three.running = begun.into_iter().map(Some).collect();
        three
    }

    fn at(&self, place: usize) -> &RunningObelisk {
        self.running[place].as_ref().expect("the Obelisk runs")
    }

    fn pharaoh(&self, place: usize) -> &Pharaoh {
        &self.at(place).pharaoh
    }

    /// The index of the leader.
    async fn leader(&self) -> usize {
        let found = tokio::time::timeout(TIMEOUT, async {
            loop {
                let running = self.running.iter().enumerate();
                for (place, running) in running.filter_map(|(at, r)| Some((at, r.as_ref()?))) {
                    if let Ok(ObeliskResponse::Status(status)) =
                        running.call(ObeliskRequest::Status).await
                        && status.is_leader
                        && running.handle.call(ObeliskRequest::AllocateTimestamps(1)).await.is_ok()
                    {
                        return place;
                    }
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        found.await.expect("there is a leader in time")
    }

    fn kill(&mut self, place: usize) {
        let running = self.running[place].take().expect("the Obelisk runs");
        self.network.disconnect(&format!("o{}:7070", place + 1));
        self.fixtures[place].kill_process(running);
    }

    async fn restart(&mut self, place: usize) {
        self.running[place] = Some(self.fixtures[place].start().await);
    }

    async fn stop(self) {
        for running in self.running.into_iter().flatten() {
            running.tree.root().kill();
        }
    }
}

async fn strict(pharaoh: &Pharaoh) -> LogicalTime {
    match pharaoh.call(ObeliskRequest::AllocateTimestamps(1), CALL_TIMEOUT).await {
        Ok(ObeliskResponse::StrictTimestamps(first)) => first,
        other => panic!("{other:?}"),
    }
}

async fn obelisks(pharaoh: &Pharaoh, request: ObeliskRequest) -> Vec<ObeliskView> {
    match pharaoh.call(request, TIMEOUT).await {
        Ok(ObeliskResponse::Obelisks(all)) => all,
        other => panic!("{other:?}"),
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn three_obelisks_found_a_cluster_and_survive_their_leader() {
    let mut three = ThreeObelisks::start().await;
    let cluster = three.at(0).membership().cluster;
    assert!((1..3).all(|place| three.at(place).membership().cluster == cluster));
    let name = "orders".parse().unwrap();
    three.pharaoh(0).create_counter(name, CounterMode::Exact).await.unwrap();
    let mut producer_ids = BTreeSet::new();
    let (mut last, mut last_time) = (0, LogicalTime(0));
    for round in 0..6 {
        let leader = three.leader().await;
        let alive = (leader + 1) % 3;
        for place in [leader, alive] {
            for _ in 0..20 {
                assert!(producer_ids.insert(three.pharaoh(place).new_producer_id().await.unwrap()));
                let name = "orders".parse().unwrap();
                let issued = three.pharaoh(place).next_values(&name, 3).await.unwrap();
                assert!(issued.first > last, "{} after {last}", issued.first);
                last = issued.first + 2;
                let time = strict(three.pharaoh(place)).await;
                assert!(time > last_time);
                last_time = time;
            }
        }
        three.kill(leader);
        // Requests for any Obelisk succeed at once, others after an election.
        assert!(producer_ids.insert(three.pharaoh(alive).new_producer_id().await.unwrap()));
        assert!(strict(three.pharaoh(alive)).await > last_time, "round {round}");
        three.restart(leader).await;
    }
    three.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_leader_that_is_cut_off_issues_nothing() {
    let three = ThreeObelisks::start().await;
    let leader = three.leader().await;
    let name = "a".parse().unwrap();
    three.pharaoh(leader).create_counter(name, CounterMode::Exact).await.unwrap();
    let store = three.fixtures[leader].start.store;
    three.network.set_cut_off(store, true);
    let alone = &three.at(leader).handle;
    let counter = three.at(leader).directory().counter(&"a".parse().unwrap()).unwrap().number;
    for request in
        [ObeliskRequest::AllocateTimestamps(1), ObeliskRequest::ClaimValues { counter, count: 1 }]
    {
        let refused: ObeliskResult = alone.call(request).await;
        assert!(matches!(refused, Err(ApiError { code: ErrorCode::Elsewhere, .. })), "{refused:?}");
    }
    let others = three.pharaoh((leader + 1) % 3);
    let time = strict(others).await;
    three.network.set_cut_off(store, false);
    assert!(strict(three.pharaoh(leader)).await > time);
    three.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_change_during_an_election_is_made_once() {
    let three = ThreeObelisks::start().await;
    let pyramid = ObeliskRequest::StartNode(node_start("p1", 11, &[], 100));
    three.pharaoh(0).call(pyramid, TIMEOUT).await.unwrap();
    let leader = three.leader().await;
    strict(three.pharaoh(leader)).await;
    let store = three.fixtures[leader].start.store;
    three.network.set_cut_off(store, true);
    let change = three.pharaoh(leader).call(ObeliskRequest::Propose(create_log("rides")), TIMEOUT);
    let election = async {
        strict(three.pharaoh((leader + 1) % 3)).await;
        three.network.set_cut_off(store, false);
    };
    let (changed, ()) = tokio::join!(change, election);
    assert!(matches!(changed, Ok(ObeliskResponse::Committed { .. })), "{changed:?}");
    three.stop().await;
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_obelisk_is_added_and_a_lost_one_is_replaced() {
    let mut three = ThreeObelisks::start().await;
    let mut fourth =
        Fixture::one_of_several(4, 4, three.network.clone(), vec!["o1:7070".to_owned()]);
    let fourth = fourth.start().await;
    let name = |name: &str| NodeName(name.to_owned());
    let all = obelisks(three.pharaoh(0), ObeliskRequest::ListObelisks).await;
    let roles: Vec<ObeliskRole> = all.iter().map(|obelisk| obelisk.role).collect();
    assert_eq!(roles.iter().filter(|s| **s == ObeliskRole::Voter).count(), 2, "{all:?}");
    assert_eq!(roles[3], ObeliskRole::Joined);
    let all = obelisks(three.pharaoh(0), ObeliskRequest::AddObelisk { name: name("o4") }).await;
    assert_eq!(all[3].role, ObeliskRole::Voter);
    let lost = (three.leader().await + 1) % 3;
    three.kill(lost);
    let removed = ObeliskRequest::RemoveObelisk { name: name(&format!("o{}", lost + 1)) };
    let left = three.leader().await;
    assert_eq!(obelisks(three.pharaoh(left), removed).await.len(), 3);
    // An Obelisk with an empty disk can have the name.
    let mut replacement =
        Fixture::one_of_several(9, lost as u128 + 1, three.network.clone(), vec!["o4:7070".into()]);
    replacement.start.store.0 += 77 << 64;
    let replacement = replacement.start().await;
    let same_name = name(&format!("o{}", lost + 1));
    let all = obelisks(three.pharaoh(left), ObeliskRequest::AddObelisk { name: same_name }).await;
    assert_eq!(all.len(), 4);
    assert!(all.iter().all(|o| matches!(o.role, ObeliskRole::Leader | ObeliskRole::Voter)));
    fourth.tree.root().kill();
    replacement.tree.root().kill();
    three.stop().await;
}

async fn wait_for_rollback_report(running: &RunningObelisk) {
    let told = tokio::time::timeout(TIMEOUT, async {
        loop {
            let membership = running.tree_node("pyralog/obelisk/council").await;
            if membership.last_error.is_some_and(|error| error.contains("old state")) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    told.await.expect("the others report the rollback");
}

#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn an_obelisk_with_an_old_disk_does_not_vote() {
    let mut three = ThreeObelisks::start().await;
    let follower = (three.leader().await + 1) % 3;
    three.kill(follower);
    let before = backup(&three.fixtures[follower].disk);
    let tokens = three.fixtures[follower].start.clone();
    three.restart(follower).await;
    let pharaoh = three.pharaoh(three.leader().await);
    for name in ["a", "b", "c"] {
        pharaoh.create_counter(name.parse().unwrap(), CounterMode::Exact).await.unwrap();
    }
    three.kill(follower);
    restore(&three.fixtures[follower].disk, &before);
    three.fixtures[follower].start = tokens;
    three.fixtures[follower].start.presented = vec![three.fixtures[follower].start.next];
    three.fixtures[follower].start.next = StartToken(1 << 90);
    let running = three.fixtures[follower].start_without_joining().await.unwrap();
    wait_for_rollback_report(&running).await;
    let replica = running.tree_node("pyralog/obelisk/replica").await;
    assert_eq!(replica.state, "waiting", "the replica does not take part");
    running.tree.root().kill();
    three.stop().await;
}

/// Only one Obelisk knows what the rolled-back one has lost, and it is down when that one starts.
/// The third Obelisk knows nothing of it, and must not lead without the committed entries.
#[pyralog_scheduler::test(flavor = "multi_thread")]
async fn a_rolled_back_obelisk_remembers_what_others_reported() {
    let mut three = ThreeObelisks::start().await;
    let knows = three.leader().await;
    let (forgets, away) = ((knows + 1) % 3, (knows + 2) % 3);
    let before = backup(&three.fixtures[forgets].disk);
    three.kill(away);
    let name = "a".parse().unwrap();
    three.pharaoh(knows).create_counter(name, CounterMode::Exact).await.unwrap();
    three.kill(forgets);
    restore(&three.fixtures[forgets].disk, &before);
    // The token of this start is valid, so it does not reveal the rollback.
    let start = &mut three.fixtures[forgets].start;
    (start.presented, start.next) = (vec![start.next], StartToken(1 << 90));
    let running = three.fixtures[forgets].start_without_joining().await.unwrap();
    wait_for_rollback_report(&running).await;
    three.running[forgets] = Some(running);
    three.kill(forgets);
    three.kill(knows);

    for place in [forgets, away] {
        three.running[place] = Some(three.fixtures[place].start_without_joining().await.unwrap());
    }
    let led = tokio::time::timeout(ELECTION_TIMEOUT, strict(three.pharaoh(away)));
    assert!(led.await.is_err(), "an Obelisk leads without all committed entries");
    three.restart(knows).await;
    strict(three.pharaoh(away)).await;
    let known = three.at(three.leader().await).directory().counter(&"a".parse().unwrap());
    assert!(known.is_some(), "the counter was committed");
    three.stop().await;
}
