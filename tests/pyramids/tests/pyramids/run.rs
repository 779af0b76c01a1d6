//! One run: the cluster starts, suffers some rounds of faults, heals, and is checked.

use crate::cluster::{Cluster, RunShape};
use crate::expectations::{check_end_of_run, wait_until_whole};
use crate::mirror::{self, MirrorShape};
use crate::model::LogKind;
use crate::random::Random;
use crate::report::{self, note};
use crate::series::Series;
use crate::{bucket, faults, restore, workload};
use futures::future::join_all;
use std::rc::Rc;
use tokio::runtime::Builder;
use tokio::task::LocalSet;

/// Runs in a child process. A broken promise ends that process with status 1.
pub fn run(seed: u64) {
    report::start();
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let tasks = LocalSet::new();
    tasks.block_on(&runtime, Box::pin(run_cluster(seed)));
    report::print_counts();
    // The nodes still run, and use both.
    std::mem::forget((runtime, tasks));
}

async fn run_cluster(seed: u64) {
    let random = Random::new(seed);
    let shape = RunShape {
        pyramids: [3, 3, 3, 4, 4, 4, 4, 5][random.below(8)],
        has_groups: random.chance(12),
        has_transactions: Series::of(seed).has_transactions,
        has_actors: random.chance(Series::of(seed).actors_percent),
        has_logins: random.chance(Series::of(seed).actors_percent),
        has_sql: random.chance(25),
        has_schemas: seed % if Series::of(seed).has_restore { 2 } else { 6 } == 1,
        has_queues: seed % if Series::of(seed).has_restore { 3 } else { 6 } == 2,
        has_planner: random.chance(35),
        has_bucket: Series::of(seed).has_bucket
            || Series::of(seed).has_transactions && seed.is_multiple_of(2),
        has_restore: Series::of(seed).has_restore,
        mirror: MirrorShape::of(seed),
    };
    let shape = if shape.has_restore { restore::shape_of(shape) } else { shape };
    note(format_args!("{shape:?}"));
    let cluster = Cluster::new(shape, random);
    start_nodes(&cluster).await;
    faults::configure_planner(&cluster).await;
    workload::start(&cluster);
    if shape.has_restore {
        return restore::lose_and_restore(&cluster).await;
    }
    match cluster.random.chance(40) {
        true => _ = tokio::join!(create_logs(&cluster), faults::overlap(&cluster)),
        false => create_logs(&cluster).await,
    }
    if shape.has_bucket {
        faults::run_tier_round(&cluster).await;
    }
    if shape.has_bucket && shape.has_transactions {
        faults::miss_commit(&cluster).await;
    }
    for _ in usize::from(shape.has_bucket)..=cluster.random.below(3) {
        cluster.random.sleep(0..1_000).await;
        faults::run_round(&cluster).await;
    }
    wait_until_whole(&cluster).await;
    check_end_of_run(&cluster).await;
    mirror::check_end(&cluster).await;
    if shape.has_bucket {
        bucket::check_backups(&cluster).await;
        // The planner would replace the replica that is behind.
        if !shape.has_planner && !shape.has_transactions && cluster.random.chance(60) {
            faults::recover_with_loss(&cluster).await;
        }
    } else if !shape.has_planner {
        faults::cut_during_sync(&cluster).await;
    }
    cluster
        .pyramids()
        .iter()
        .filter_map(|node| node.process())
        .for_each(|process| process.count_compactions());
}

/// The nodes start in any order.
pub async fn start_nodes(cluster: &Rc<Cluster>) {
    if cluster.shape.has_bucket {
        bucket::start(cluster);
    }
    let mut nodes = cluster.pyramids();
    nodes.push(cluster.obelisk.clone());
    for node in cluster.random.shuffled(nodes) {
        node.start();
        cluster.random.sleep(0..60).await;
    }
    wait_until_whole(cluster).await;
    for node in cluster.pyramids() {
        let knows_all = async || {
            let directory = node
                .process()
                .expect("it runs")
                .ask(|shen| async move { shen.view().directory() })
                .await;
            let knows_all = directory
                .is_some_and(|directory| directory.pyramids().count() == cluster.shape.pyramids);
            Ok(knows_all.then_some(()).ok_or("it does not")?)
        };
        cluster.eventually(format_args!("{node} knows all Pyramids"), knows_all).await;
        note(format_args!("{node} is {:?}", node.number()));
    }
}

async fn create_logs(cluster: &Rc<Cluster>) {
    let random = &cluster.random;
    let mut logs = vec![
        ("events", LogKind::Plain, 1 + random.chance(20) as u32),
        ("states", LogKind::Compacted, 1),
    ];
    logs.extend(random.chance(25).then_some(("recent", LogKind::Expiring, 1)));
    logs.extend(random.chance(25).then_some(("strict", LogKind::Strict, 1)));
    if cluster.shape.has_bucket {
        let kind = if random.chance(30) { LogKind::TieredLater } else { LogKind::Tiered };
        logs.push(("archive", kind, 1));
        logs.extend(random.chance(30).then_some(("history", LogKind::TieredExpiring, 1)));
    }
    let logs =
        logs.into_iter().map(|(name, kind, partitions)| cluster.create_log(name, kind, partitions));
    tokio::join!(join_all(logs), mirror::create(cluster));
    mirror::start_changes(cluster);
}
