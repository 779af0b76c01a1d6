//! A run in which all disks are lost at a random moment. Nobody has asked for a backup.
//!
//! A new cluster is restored from the bucket, and must be in a state that existed (invariant POINT). Then all
//! clients continue there, and the checks at the end of any run must hold.

use crate::bucket::{
    BucketOutage, OutageScope, UploadStep, check_compacted_state, remove_last_uploads,
    stored_points,
};
use crate::cluster::{Cluster, RunShape};
use crate::expectations::{check_end_of_run, wait_until_whole};
use crate::model::{LogKind, PartitionModel};
use crate::report::{add, count, note, require};
use crate::run::start_nodes;
use crate::workload::kafka::transactions::{TransactionStep, TransactionalClient};
use crate::workload::kafka::{self, TopicPartition};
use crate::workload::reads::{answered, fetch_from_leader, kafka_error};
use crate::workload::session::TransactionSession;
use crate::workload::{self, bank, produce, sequence, tickets};
use crate::{faults, mirror};
use futures::FutureExt;
use futures::future::join_all;
use pyralog_directory::RestoreStage;
use pyralog_model::{BatchBuilder, ClusterId, PartitionId};
use pyralog_tier::{RestorePoint, RestoreTarget};
use std::rc::Rc;
use tokio::task::spawn_local;

/// A point with these logs and an event has the whole bank. `sequence` is created after the trigger is deployed.
const LOGS: [&str; 8] =
    ["events", "states", "archive", "ledger", "balances", "receipts", "__groups", "sequence"];

/// Leaves out what has no part in a restore point, so that a run is short.
pub fn shape_of(random: RunShape) -> RunShape {
    RunShape {
        pyramids: 3,
        has_groups: false,
        has_logins: false,
        has_sql: false,
        has_planner: false,
        ..random
    }
}

pub async fn lose_and_restore(old: &Rc<Cluster>) {
    let logs =
        [("events", LogKind::Plain), ("states", LogKind::Compacted), ("archive", LogKind::Tiered)];
    join_all(logs.map(|(name, kind)| old.create_log(name, kind, 1))).await;
    mirror::create(old).await;
    tickets::start(old).await;
    bank::prepare(old).await;
    bank::start_consumers(old);
    spawn_local(delete_records(old.clone()));
    spawn_local(sequence::run(old.clone()));
    let attempt = async || match points_of_bank(old).await.pop() {
        Some(point) => Ok(point),
        None => Err(obstacle_of_points(old).await.unwrap_or_else(|| "there is none".to_owned())),
    };
    old.eventually("a restore point has all logs", attempt).await;
    if old.random.chance(25) {
        delay_point(old).await;
    } else if old.random.chance(30) {
        refuse_catalogs(old).await;
    }
    lose_all_disks(old).await;

    let points = points_of_bank(old).await;
    // A request of a lost node may still store a later point, or delete an earlier one.
    let chosen = &points[points.len() - 1 - old.random.below(points.len().min(2))];
    let target = match chosen.number < points[points.len() - 1].number && old.random.chance(50) {
        true => RestoreTarget::Until(chosen.time_ms),
        false => RestoreTarget::LastPoint,
    };
    let new = old.successor(3 + usize::from(old.random.chance(20)));
    start_nodes(&new).await;
    let restored = restore(&new, old.setup.id, target);
    match new.random.below(10) {
        0..=3 => _ = tokio::join!(restored, interrupt(&new)),
        4..=5 => {
            let put_back = remove_last_uploads(old, chosen, events_of(old).id).await;
            count("restores: missing uploads");
            tokio::join!(restored, new.random.sleep(3_000..6_000).then(|()| put_back));
        }
        _ => restored.await,
    }
    wait_until_whole(&new).await;
    let events = adopt_models(old, &new, chosen).await;
    old.tickets.check_restored(&new).await;
    new.schemas.continue_from(&old.schemas);
    new.queues.continue_from(&old.queues, &events);

    new.partitions().into_iter().for_each(|model| drop(spawn_local(produce(new.clone(), model))));
    workload::start(&new);
    bank::start_consumers(&new);
    mirror::resume_after_restore(old, &new).await;
    new.random.sleep(500..1_500).await;
    check_end_of_run(&new).await;
    mirror::check_end(&new).await;
    let attempt = async || bank::check_end(&new, events.sent()).await;
    new.eventually("each event has its outputs", attempt).await;
    count("restores: clusters");
    add("restores: earlier points", u64::from(target != RestoreTarget::LastPoint));
}

fn events_of(cluster: &Cluster) -> Rc<PartitionModel> {
    cluster.partitions().into_iter().find(|it| it.log == bank::EVENTS.0).expect("it exists")
}

async fn points_of_bank(cluster: &Cluster) -> Vec<RestorePoint> {
    let mut points = stored_points(cluster).await;
    points.retain(|point| {
        LOGS.iter().all(|name| point.logs.iter().any(|it| it.name.as_str() == *name))
            && point.partitions[&events_of(cluster).id].end.0 > 0
    });
    points
}

async fn obstacle_of_points(cluster: &Cluster) -> Option<String> {
    let process = cluster.any_process()?;
    let status =
        process.call(|tree| async move { tree.backups.expect("a bucket").point_status().await });
    Some(status.await?.obstacle?.to_string())
}

async fn wait_for_obstacle(cluster: &Cluster, text: &str) {
    let attempt = async || match obstacle_of_points(cluster).await.unwrap_or_default() {
        cause if cause.contains(text) => Ok(()),
        other => Err(other),
    };
    cluster.eventually(format_args!("the status of points has {text:?}"), attempt).await;
}

/// A long transaction delays the next point. The status must name it, and other partitions must be uploaded meanwhile.
async fn delay_point(cluster: &Rc<Cluster>) {
    let log = cluster.create_unused_log("slow", LogKind::Plain, 2).await.log;
    let client = TransactionalClient::new("slow".into(), "slow".into(), cluster.random.chance(50));
    let (mut session, mut batch) = (TransactionSession::new(cluster, client), BatchBuilder::new());
    batch.push(0, None, Some(b"open"), &[]);
    let begun = async {
        session.call(TransactionStep::Init { timeout_ms: 600_000 }).await?;
        let batch = session.finish(&mut batch, 1);
        session.produce(TopicPartition("slow", 0), &batch).await
    };
    require!(begun.await.is_ok(), "the slow producer is fenced");
    wait_for_obstacle(cluster, "slow/0: a transaction is open").await;
    let other = PartitionId::new(log.0, 1);
    // An attempt that fails for another cause uploads the partition too.
    for _ in 0..3 {
        let attempt = async || Ok(sequence::append_one(cluster, other).await.ok_or("it is not")?);
        let offset = cluster.eventually("a record is appended", attempt).await;
        let attempt = async || match cluster.bucket().contents.manifest(other).end > offset {
            true => Ok(()),
            false => Err(format!("the bucket lacks offset {offset} of {other}")),
        };
        cluster.eventually("uploads go on without a point", attempt).await;
    }
    if cluster.random.chance(70) {
        let ended = session.call(TransactionStep::End { commits: true }).await;
        require!(ended.is_ok(), "the slow producer is fenced");
    }
    count("restores: delayed points");
}

/// No point may be stored meanwhile that has later tickets than the last catalog.
async fn refuse_catalogs(cluster: &Cluster) {
    note("the bucket refuses catalogs");
    let outage = BucketOutage { scope: OutageScope::Step(UploadStep::PutCatalog), hangs: false };
    cluster.bucket().outages.borrow_mut().push(Rc::new(outage));
    wait_for_obstacle(cluster, "/catalogs/").await;
    cluster.bucket().outages.borrow_mut().clear();
    count("restores: refused catalogs");
}

/// Other faults may be in effect at that moment.
async fn lose_all_disks(cluster: &Rc<Cluster>) {
    let faults = async {
        while cluster.random.chance(60) {
            faults::disturb(cluster).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        () = faults => {}
        () = cluster.random.sleep(1_000..5_000) => {}
    }
    note("all disks are lost");
    cluster.is_ending.set(true);
    for node in cluster.pyramids().into_iter().chain([cluster.obelisk.clone()]) {
        node.cut_power();
        node.is_lost.set(true);
    }
}

/// Writes to a log, and deletes its records again. That must not keep restore points from being taken.
async fn delete_records(cluster: Rc<Cluster>) {
    let id = cluster.create_unused_log("scratch", LogKind::Plain, 1).await;
    while !cluster.is_ending.get() {
        cluster.pause_client(100..600).await;
        let Some(last) = sequence::append_one(&cluster, id).await else { continue };
        let Some(process) = cluster.any_process() else { continue };
        let deleted =
            process.ask(move |shen| async move { shen.records().delete_records(id, last).await });
        add("restores: deletions of records", u64::from(answered(deleted.await).is_ok()));
    }
}

async fn interrupt(cluster: &Rc<Cluster>) {
    cluster.random.sleep(0..1_000).await;
    faults::disturb(cluster).await;
}

/// Repeats the command until the restore is done. Its duration depends on the number of objects and hanging requests,
/// so the time limit begins again with each partition that is filled.
async fn restore(cluster: &Cluster, source: ClusterId, target: RestoreTarget) {
    note(format_args!("the cluster is to be restored: {target:?}"));
    let attempt = async |before: usize| {
        let directory = cluster.directory().await.ok_or("no answer")?;
        let filled: usize = directory.log_restores().map(|(_, it)| it.filled.len()).sum();
        match directory.cluster_restore() {
            Some((_, RestoreStage::Done)) => return Ok(None),
            Some(_) if filled > before => return Ok(Some(filled)),
            Some(_) => return Err(format!("{:?}", directory.log_restores().next())),
            None => {}
        }
        let process = cluster.free_process().ok_or("no node runs")?;
        let begun = process.call(move |tree| async move {
            tree.backups.expect("a bucket").restore_cluster(source, target).await
        });
        answered(process.with_patience(begun).await).and(Err("it has only begun".to_owned()))
    };
    let mut filled = Some(0);
    while let Some(before) = filled {
        filled = cluster.eventually("the restore goes on", async || attempt(before).await).await;
    }
}

/// Checks the restored state, and gives the new cluster its models. Returns that of `events`.
async fn adopt_models(old: &Cluster, new: &Cluster, point: &RestorePoint) -> Rc<PartitionModel> {
    for lost in old.partitions() {
        let attempt = async || restored_model(new, &lost).await;
        let model = new.eventually(format_args!("{lost} is restored"), attempt).await;
        let (end, needed) = (model.sent(), point.partitions[&lost.id].end.0);
        require!(end >= needed, "{model} ends at {end}, but the restore point at {needed}");
        if lost.log == bank::EVENTS.0 {
            add("restores: lost events", lost.acknowledged.get().saturating_sub(end));
        }
        new.add_partition(Rc::new(model));
    }
    let events = events_of(new);
    new.eventually("the outputs are right", async || {
        bank::check_restored(new, events.sent()).await
    })
    .await;
    let attempt = async || new.transfers.continue_from(&old.transfers, new).await;
    new.eventually("the transfers are right", attempt).await;
    let attempt = async || {
        new.actors.continue_from(&old.actors, &*new.free_process().ok_or("no node runs")?).await
    };
    new.eventually("the accounts are read", attempt).await;
    events
}

async fn restored_model(
    cluster: &Cluster,
    lost: &PartitionModel,
) -> Result<PartitionModel, String> {
    let partition = TopicPartition(&lost.log, lost.id.partition.0);
    let leader = cluster.leader(lost.id).await.and_then(|it| it.process()).ok_or("no leader")?;
    let end = kafka::list_offset(&leader, partition, kafka::LATEST).await.map_err(kafka_error)?;
    let (model, records) = (lost.truncated(end), fetch_from_leader(cluster, partition, 0).await?);
    check_compacted_state(&model, "the restored cluster", end, &records);
    Ok(model)
}
