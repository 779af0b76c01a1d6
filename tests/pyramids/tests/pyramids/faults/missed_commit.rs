//! A node is out while a transaction commits in a tiered log, and while its records leave the other disks.
//! The node then gets synthetic abort markers, and its key index must not believe them.

use super::free_pyramid;
use super::machines::{Outage, OutageKind};
use crate::cluster::{Cluster, PATIENCE};
use crate::expectations::{check_every_key, wait_until_whole};
use crate::model::LogKind;
use crate::report::{count, note, require};
use crate::workload::kafka::TopicPartition;
use crate::workload::kafka::transactions::{TransactionStep, TransactionalClient};
use crate::workload::reads::{answered, fetch_from_leader};
use crate::workload::session::{Restart, TransactionSession};
use pyralog_env::{Clock, RealClock};
use pyralog_model::{BatchBuilder, LogNumber, PartitionId};
use std::rc::Rc;
use tokio::time::timeout;

const LOG: &str = "accounts";
/// The returning node stores the new starts one after the other, so its index has time to read the last partitions.
const PARTITIONS: u32 = 12;
/// A transaction has two records and a marker in each partition.
const TRANSACTION_OFFSETS: u64 = 3;

pub async fn miss_commit(cluster: &Rc<Cluster>) {
    let log = cluster.create_unused_log(LOG, LogKind::Tiered, PARTITIONS).await.log;
    let ids = Vec::from_iter((0..PARTITIONS).map(|number| PartitionId::new(log.0, number)));
    wait_until_whole(cluster).await;
    let mut outage = None;
    let committed = timeout(PATIENCE * 2, commit_during_outage(cluster, &ids, &mut outage)).await;
    require!(committed.is_ok(), "the transactions in {LOG} get no answer");
    if let Some(outage) = outage {
        let (disk, sync_time) = (outage.node().disk(), cluster.random.millis(10..30));
        note(format_args!("the syncs of {} take {sync_time:?} longer", outage.node()));
        disk.slow_down(sync_time);
        outage.end(cluster).await;
        cluster.random.sleep(2_000..3_000).await;
        disk.speed_up(sync_time);
        wait_until_whole(cluster).await;
    }
    for id in ids {
        let attempt = async || {
            let records =
                fetch_from_leader(cluster, TopicPartition(LOG, id.partition.0), 0).await?;
            check_every_key(cluster, id, &records).await
        };
        cluster.eventually(format_args!("the replicas of {id} know all keys"), attempt).await;
    }
}

/// Fails if a transaction has timed out. The caller ends the outage.
async fn commit_during_outage(
    cluster: &Rc<Cluster>,
    ids: &[PartitionId],
    outage: &mut Option<Outage>,
) -> Result<(), Restart> {
    use OutageKind::{CleanStop, Isolation, Kill, Pause};
    let random = &cluster.random;
    let client = TransactionalClient::new("clerk".into(), "clerks".into(), random.chance(50));
    let mut session = TransactionSession::new(cluster, client);
    let commit = TransactionStep::End { commits: true };
    session.init().await?;
    write(&mut session, "before").await?;
    session.call(commit).await?;
    wait_for_start(cluster, ids, TRANSACTION_OFFSETS).await;
    write(&mut session, "missed").await?;
    // A replica keeps only the batches that it knows to be committed.
    random.sleep(100..400).await;
    let node = free_pyramid(cluster).expect("no fault is in effect");
    let kind = [CleanStop, CleanStop, Kill, Pause, Isolation][random.below(5)];
    *outage = Some(Outage::begin_as(cluster, node, kind).await);
    session.call(commit).await?;
    wait_for_start(cluster, ids, 2 * TRANSACTION_OFFSETS).await;
    count("faults: missed commits of cold records");
    // Without local records, the returning replica would be truncated, which waits for its new start.
    keep_local_records(cluster, ids[0].log).await;
    write(&mut session, "later").await?;
    session.call(commit).await
}

async fn keep_local_records(cluster: &Cluster, log: LogNumber) {
    let attempt = async || {
        let process = cluster.free_process().ok_or("no node runs")?;
        let change = ("local.retention.ms".to_owned(), Some("3600000".to_owned()));
        let changed = process.ask(move |shen| async move {
            shen.admin().alter_settings(log, vec![change], false).await.map(drop)
        });
        answered(changed.await)
    };
    cluster.eventually(format_args!("{LOG} keeps its local records"), attempt).await;
}

/// Writes the key `balance`, and one that only this transaction has, to each partition.
async fn write(session: &mut TransactionSession, name: &str) -> Result<(), Restart> {
    let mut batch = BatchBuilder::new();
    for key in ["balance", name] {
        batch.push(RealClock::new().wall().0, Some(key.as_bytes()), Some(name.as_bytes()), &[]);
    }
    let batch = session.finish(&mut batch, 2);
    for partition in 0..PARTITIONS {
        session.produce(TopicPartition(LOG, partition), &batch).await?;
    }
    Ok(())
}

/// The leader moves its start after the other replicas in sync.
async fn wait_for_start(cluster: &Cluster, ids: &[PartitionId], start: u64) {
    for id in ids {
        let attempt = async || {
            let leader = cluster.leader(*id).await.and_then(|node| node.process());
            match leader.ok_or("there is no leader")?.local_start(*id) {
                current if current < start => Err(format!("it begins at {current}")),
                _ => Ok(()),
            }
        };
        cluster.eventually(format_args!("{id} has no local record before {start}"), attempt).await;
    }
}
