//! A cut between the head and its successor, which has synced a record before the head.

use crate::cluster::Cluster;
use crate::expectations::wait_until_whole;
use crate::model::LogKind;
use crate::report::{count, note, require};
use crate::workload::kafka::{self, TopicPartition};
use crate::world::Node;
use pyralog_env::{Clock, RealClock};
use pyralog_model::BatchBuilder;
use std::time::Duration;
use tokio::time::sleep;

const SYNC_TIME: Duration = Duration::from_millis(100);

/// The head then lacks only the commit of the tail. But without the tail, no record can be committed.
pub async fn cut_during_sync(cluster: &Cluster) {
    let id = cluster.create_unused_log("cut", LogKind::Plain, 1).await;
    sleep(Duration::from_secs(1)).await;
    wait_until_whole(cluster).await;
    // A node outside the circle knows no chain at its first question, so only the members are asked.
    let in_sync_at = async |node: &Node| {
        let process = node.process().expect("it runs");
        let copies = process.ask(move |shen| async move { shen.view().partition_copies(id) }).await;
        copies.flatten().expect("the log exists").in_sync
    };
    let member = cluster.replicas(id).await.expect("the log exists").nodes[0];
    let chain = in_sync_at(&cluster.pyramid(member).expect("it runs")).await;
    let [head, middle, tail] = [0, 1, 2].map(|at| cluster.pyramid(chain[at]).expect("it runs"));
    let routes = [(head.host, middle.host), (middle.host, head.host)];
    let (process, mut batch) = (head.process().expect("it runs"), BatchBuilder::new());
    batch.push(RealClock::new().wall().0, None, Some(b"record"), &[]);
    let batches = [batch.finish_for(-1, -1, -1).expect("it has a record")];
    head.disk().slow_down(SYNC_TIME);
    let cut = async {
        sleep(SYNC_TIME / 2).await;
        count("faults: cuts during a sync");
        note(format_args!("{head} and {middle} are separated"));
        routes.iter().for_each(|(from, to)| cluster.network.cut(*from, *to));
        head.disk().speed_up(SYNC_TIME);
        for _ in 0..15 {
            sleep(SYNC_TIME).await;
            let in_sync = in_sync_at(&tail).await;
            require!(in_sync.contains(&chain[2]), "{tail} reaches all nodes, but was left out");
        }
        routes.iter().for_each(|(from, to)| cluster.network.mend(*from, *to));
    };
    tokio::join!(kafka::produce(&process, TopicPartition("cut", 0), -1, &batches), cut);
}
