//! The rounds of faults of a run. A round begins several faults at random times, so they overlap. Each
//! fault ends by itself. The next round may begin before the cluster has recovered.

mod actors;
mod broken_chain;
mod damage;
mod lost_records;
mod machines;
mod missed_commit;
mod operations;
mod planner;
mod recovery;
mod tier;

pub use broken_chain::cut_during_sync;
pub use lost_records::recover_with_loss;
pub use missed_commit::miss_commit;
pub use planner::configure_planner;
pub use tier::{interrupt_request, run_tier_round};

use crate::cluster::Cluster;
use crate::expectations::{expect_service, wait_until_whole};
use crate::report::count;
use crate::world::Node;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, join_all};
use machines::Outage;
use std::rc::Rc;
use std::time::Duration;

/// The counts of faults and operations. A long series of runs must have each of them.
pub const FAULT_COUNTS: [&str; 31] = [
    "faults: kills",
    "faults: killed actors",
    "faults: power cuts",
    "faults: power cuts of all nodes",
    "faults: clean stops",
    "faults: pauses",
    "faults: isolations",
    "faults: one-way cuts",
    "faults: cuts during a sync",
    "faults: splits",
    "faults: delays",
    "faults: hung disks",
    "faults: slow disks",
    "faults: full disks",
    "faults: outages of the Obelisk",
    "faults: flipped bits",
    "faults: restores",
    "faults: lost disks",
    "faults: lost nodes",
    "faults: outages during slow heartbeats",
    "operations: rolling restarts",
    "operations: moves",
    "operations: cancelled moves",
    "operations: fewer replicas",
    "operations: more replicas",
    "operations: new logs",
    "operations: ends of compaction",
    "planner: drains",
    "planner: new nodes",
    "planner: repairs",
    "planner: outages with two replicas",
];

pub async fn run_round(cluster: &Rc<Cluster>) {
    if cluster.random.chance(8) {
        operations::stop_compaction(cluster).await;
    }
    // Smaller clusters have no slow heartbeats.
    if cluster.pyramids().len() >= 5 && cluster.random.chance(50) {
        return idle_outage(cluster).await;
    }
    if cluster.shape.has_planner && cluster.random.chance(30) {
        return match cluster.random.chance(50) {
            true => planner::add_node(cluster).await,
            false => damage::lose_one_node(cluster).await,
        };
    }
    match cluster.random.below(22) {
        0..=6 => overlap(cluster).await,
        7..=12 => long_outage(cluster).await,
        13..=16 => damage::destroy_one_node(cluster).await,
        17 => operations::rolling_restart(cluster).await,
        18 => operations::move_calmly(cluster).await,
        19 => operations::stop_leader_calmly(cluster).await,
        20 => planner::lose_one_of_two_replicas(cluster).await,
        _ => planner::drain(cluster).await,
    }
}

/// A Pyramid whose process no other fault controls.
fn free_pyramid(cluster: &Cluster) -> Option<Rc<Node>> {
    let mut nodes = cluster.pyramids();
    nodes.retain(|node| !node.is_claimed.get());
    cluster.random.pick(&nodes)
}

/// Runs up to four faults and operations that overlap.
pub async fn overlap(cluster: &Rc<Cluster>) {
    let random = &cluster.random;
    // The steps of a protocol take milliseconds, and timeouts take seconds.
    let spread = [8, 40, 400, 1_500][random.below(4)];
    let faults = (0..=random.below(4)).map(|_| async {
        random.sleep(0..spread).await;
        random_fault(cluster).await;
    });
    join_all(faults).await;
}

/// One fault of machines or of the bucket. It changes no log and no placement.
pub async fn disturb(cluster: &Rc<Cluster>) {
    match cluster.random.below(8) {
        0..=2 => machines::short_outage(cluster).await,
        3 => machines::delay(cluster).await,
        4 => machines::slow_down_disk(cluster).await,
        5 => machines::stop_obelisk(cluster).await,
        6 => tier::stop_bucket(cluster).await,
        _ => tier::interrupt_request(cluster).await,
    }
}

fn random_fault(cluster: &Rc<Cluster>) -> LocalBoxFuture<'_, ()> {
    match cluster.random.below(if cluster.shape.has_bucket { 41 } else { 31 }) {
        0..=10 => machines::short_outage(cluster).boxed_local(),
        11 => machines::cut_all_power(cluster).boxed_local(),
        12..=13 => machines::cut_one_way(cluster).boxed_local(),
        14 => machines::split(cluster).boxed_local(),
        15 => machines::delay(cluster).boxed_local(),
        16 => machines::slow_down_disk(cluster).boxed_local(),
        17 => machines::stop_obelisk(cluster).boxed_local(),
        18..=20 => operations::move_partition(cluster).boxed_local(),
        21..=22 => operations::resize(cluster).boxed_local(),
        23 => operations::create_log(cluster).boxed_local(),
        24..=27 => actors::kill_actor(cluster).boxed_local(),
        28..=30 => machines::fill_disk(cluster).boxed_local(),
        31..=34 => tier::stop_bucket(cluster).boxed_local(),
        _ => tier::interrupt_request(cluster).boxed_local(),
    }
}

/// One node is out until the others have shown that they serve without it. Then another node may go out
/// at the moment when the first one returns.
async fn long_outage(cluster: &Rc<Cluster>) {
    wait_until_whole(cluster).await;
    let mut outage =
        Outage::begin(cluster, free_pyramid(cluster).expect("no fault is in effect"), true).await;
    if cluster.random.chance(20) {
        operations::move_partition(cluster).await;
    }
    if cluster.random.chance(60) {
        overlap(cluster).await;
    }
    expect_service(cluster, outage.node_number()).await;
    if cluster.random.chance(30) {
        count("outages that follow at once");
        let next =
            Outage::begin(cluster, free_pyramid(cluster).expect("one fault is in effect"), true)
                .await;
        std::mem::replace(&mut outage, next).end(cluster).await;
        expect_service(cluster, outage.node_number()).await;
    }
    if cluster.random.chance(50) {
        // Compaction removes tombstones that the absent node has not seen.
        cluster.random.sleep(1_000..3_000).await;
    }
    outage.end(cluster).await;
}

/// One node goes out while nobody uses the cluster. The clients return before or after that is noticed.
async fn idle_outage(cluster: &Rc<Cluster>) {
    wait_until_whole(cluster).await;
    cluster.is_idle.set(true);
    let messages_within = async |seconds| {
        let before = cluster.network.messages_sent();
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        cluster.network.messages_sent() - before
    };
    let at_first = messages_within(3).await;
    cluster.random.sleep(3_000..5_000).await;
    if messages_within(3).await * 3 < at_first * 2 {
        count("faults: outages during slow heartbeats");
    }
    let outage =
        Outage::begin(cluster, free_pyramid(cluster).expect("no fault is in effect"), true).await;
    cluster.random.sleep(0..5_000).await;
    cluster.is_idle.set(false);
    if cluster.random.chance(40) {
        overlap(cluster).await;
    }
    expect_service(cluster, outage.node_number()).await;
    outage.end(cluster).await;
}
