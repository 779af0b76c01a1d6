//! Faults of processes, disks and the network that destroy no data.

use super::free_pyramid;
use crate::cluster::Cluster;
use crate::report::{count, note};
use crate::workload::start_read;
use crate::world::Node;
use futures::future::join_all;
use pyralog_model::NodeNumber;
use std::rc::Rc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OutageKind {
    Kill,
    PowerCut,
    CleanStop,
    Pause,
    Isolation,
    HungDisk,
}

/// A node that is of no use to the others until [`end`](Outage::end).
pub struct Outage {
    node: Rc<Node>,
    kind: OutageKind,
    /// The routes that are cut.
    routes: Vec<(usize, usize)>,
}

/// The routes between some hosts and all others, in both directions.
fn routes_around(cluster: &Cluster, hosts: &[usize]) -> Vec<(usize, usize)> {
    let all = cluster.pyramids().into_iter().map(|node| node.host).chain([cluster.obelisk.host]);
    let others: Vec<usize> = all.filter(|host| !hosts.contains(host)).collect();
    let both_ways = |host: &usize| {
        others.iter().flat_map(|other| [(*host, *other), (*other, *host)]).collect::<Vec<_>>()
    };
    hosts.iter().flat_map(both_ways).collect()
}

impl Outage {
    /// The data directory of a node that has ended is sometimes backed up, if `may_back_up`.
    pub async fn begin(cluster: &Cluster, node: Rc<Node>, may_back_up: bool) -> Outage {
        use OutageKind::{CleanStop, HungDisk, Isolation, Kill, Pause, PowerCut};
        let kinds =
            [Kill, Kill, PowerCut, PowerCut, CleanStop, Pause, Isolation, HungDisk, HungDisk];
        let kind = kinds[cluster.random.below(kinds.len())];
        let outage = Outage::begin_as(cluster, node, kind).await;
        if may_back_up && kind == CleanStop && !cluster.has_damage.get() {
            outage.node.back_up();
        }
        outage
    }

    pub async fn begin_as(cluster: &Cluster, node: Rc<Node>, kind: OutageKind) -> Outage {
        use OutageKind::{CleanStop, HungDisk, Isolation, Kill, Pause, PowerCut};
        node.is_claimed.set(true);
        let mut routes = Vec::new();
        match kind {
            Kill => node.kill(),
            PowerCut => node.cut_power(),
            CleanStop => node.stop().await,
            Pause => node.pause(),
            Isolation => {
                note(format_args!("{node} is isolated"));
                routes = routes_around(cluster, &[node.host]);
                routes.iter().for_each(|(from, to)| cluster.network.cut(*from, *to));
            }
            HungDisk => {
                note(format_args!("the disk of {node} hangs"));
                node.disk().hang();
            }
        }
        count(match kind {
            Kill => "faults: kills",
            PowerCut => "faults: power cuts",
            CleanStop => "faults: clean stops",
            Pause => "faults: pauses",
            Isolation => "faults: isolations",
            HungDisk => "faults: hung disks",
        });
        Outage { node, kind, routes }
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn node_number(&self) -> NodeNumber {
        self.node.number().expect("the node has joined")
    }

    pub async fn end(self, cluster: &Rc<Cluster>) {
        let Outage { node, kind, routes } = self;
        // The node may still believe that it leads.
        if let Some(process) = node.process() {
            (0..6).for_each(|_| start_read(cluster, &process));
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        match kind {
            OutageKind::Kill | OutageKind::PowerCut | OutageKind::CleanStop => _ = node.start(),
            OutageKind::Pause => node.resume(),
            OutageKind::Isolation => {
                note(format_args!("{node} is connected again"));
                routes.iter().for_each(|(from, to)| cluster.network.mend(*from, *to));
            }
            OutageKind::HungDisk => {
                note(format_args!("the disk of {node} works again"));
                node.disk().end_hang();
            }
        }
        node.is_claimed.set(false);
    }
}

/// Waits for the end of a fault. Some end before anybody notices them, and a few outlast connections.
async fn last_a_while(cluster: &Cluster) {
    let random = &cluster.random;
    match random.below(40) {
        0 => random.sleep(10_000..13_000).await,
        1..=10 => random.sleep(0..100).await,
        _ => random.sleep(100..2_000).await,
    }
}

pub async fn short_outage(cluster: &Rc<Cluster>) {
    let Some(node) = free_pyramid(cluster) else { return };
    let outage = Outage::begin(cluster, node, true).await;
    last_a_while(cluster).await;
    outage.end(cluster).await;
}

/// The node has started and keeps running, because these runs have no reserve for a start.
pub async fn fill_disk(cluster: &Cluster) {
    let Some(node) = free_pyramid(cluster).filter(|it| it.is_ready()) else { return };
    let Some(folder) = node.any_further_disk() else { return };
    count("faults: full disks");
    note(format_args!("{} of {node} is full", folder.display()));
    node.is_claimed.set(true);
    node.disk().set_full_folder(Some(folder));
    last_a_while(cluster).await;
    note(format_args!("{node} has room again"));
    node.disk().set_full_folder(None);
    node.is_claimed.set(false);
}

/// The nodes start again in any order.
pub async fn cut_all_power(cluster: &Cluster) {
    count("faults: power cuts of all nodes");
    let mut nodes = cluster.pyramids();
    nodes.extend(cluster.random.chance(50).then(|| cluster.obelisk.clone()));
    nodes.retain(|node| !node.is_claimed.replace(true));
    nodes.iter().for_each(|node| node.cut_power());
    let starts = nodes.iter().map(|node| async {
        last_a_while(cluster).await;
        node.start();
        node.is_claimed.set(false);
    });
    join_all(starts).await;
}

pub async fn stop_obelisk(cluster: &Cluster) {
    let obelisk = &cluster.obelisk;
    if !obelisk.is_claimed.replace(true) {
        count("faults: outages of the Obelisk");
        obelisk.cut_power();
        last_a_while(cluster).await;
        obelisk.start();
        obelisk.is_claimed.set(false);
    }
}

async fn cut(cluster: &Cluster, routes: &[(usize, usize)], name: &str) {
    note(format_args!("{name} begins"));
    routes.iter().for_each(|(from, to)| cluster.network.cut(*from, *to));
    last_a_while(cluster).await;
    note(format_args!("{name} ends"));
    routes.iter().for_each(|(from, to)| cluster.network.mend(*from, *to));
}

fn shuffled_hosts(cluster: &Cluster) -> Vec<usize> {
    cluster.random.shuffled(cluster.pyramids().iter().map(|node| node.host).collect())
}

pub async fn cut_one_way(cluster: &Cluster) {
    count("faults: one-way cuts");
    let hosts = shuffled_hosts(cluster);
    let (one, others) = (hosts[0], hosts[1..].iter().copied());
    let routes: Vec<_> = match cluster.random.below(3) {
        0 => vec![(one, hosts[1])],
        1 => others.map(|other| (one, other)).collect(),
        _ => others.map(|other| (other, one)).collect(),
    };
    cut(cluster, &routes, &format!("the cut of {routes:?}")).await;
}

/// Separates two nodes from each other, or from all others.
pub async fn split(cluster: &Cluster) {
    count("faults: splits");
    let hosts = &shuffled_hosts(cluster)[..2];
    match cluster.random.chance(50) {
        true => {
            cut(
                cluster,
                &[(hosts[0], hosts[1]), (hosts[1], hosts[0])],
                &format!("the cut between {hosts:?}"),
            )
            .await
        }
        false => {
            cut(cluster, &routes_around(cluster, hosts), &format!("the cut around {hosts:?}")).await
        }
    }
}

pub async fn delay(cluster: &Cluster) {
    count("faults: delays");
    let (host, delay) = (shuffled_hosts(cluster)[0], cluster.random.millis(5..300));
    let mut routes = routes_around(cluster, &[host]);
    routes.retain(|_| cluster.random.chance(70));
    note(format_args!("{routes:?} are delayed by {delay:?}"));
    routes.iter().for_each(|(from, to)| cluster.network.add_delay(*from, *to, delay));
    last_a_while(cluster).await;
    note(format_args!("the delay of {delay:?} ends"));
    routes.iter().for_each(|(from, to)| cluster.network.remove_delay(*from, *to, delay));
}

pub async fn slow_down_disk(cluster: &Cluster) {
    count("faults: slow disks");
    let node = cluster.random.pick(&cluster.pyramids()).expect("there are Pyramids");
    let (disk, time) = (node.disk(), cluster.random.millis(10..200));
    note(format_args!("the syncs of {node} take {time:?} longer"));
    disk.slow_down(time);
    last_a_while(cluster).await;
    note(format_args!("the syncs of {node} are fast again"));
    disk.speed_up(time);
}
