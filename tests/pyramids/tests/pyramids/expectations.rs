//! What the cluster must achieve in time: service while one node is out, and all replicas after healing.

use crate::cluster::Cluster;
use crate::model::{KEYS, LogKind, PartitionModel, StoredRecord, decode_batches, key_name};
use crate::report::{add, count, note, require};
use crate::workload::kafka::TopicPartition;
use crate::workload::reads::{self, answered};
use crate::world::{Node, NodeProcess};
use bytes::Bytes;
use pyralog_model::{NodeNumber, Offset, PartitionId};
use pyralog_partition::{KeyLookup, StoreHandle};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Waits until all nodes are ready, no partition moves, and all replicas are in sync and readable.
pub async fn wait_until_whole(cluster: &Cluster) {
    cluster.eventually("the cluster is whole", async || check_whole(cluster).await).await;
    note("the cluster is whole");
    cluster.has_damage.set(false);
}

async fn check_whole(cluster: &Cluster) -> Result<(), String> {
    for node in cluster.pyramids() {
        let process = node.process().ok_or_else(|| format!("{node} does not run"))?;
        let missing = process.ask(|shen| async move {
            if let Some(change) = shen.view().replica_changes().first() {
                return Some(format!("{change:?}, {:?}", shen.view().obstacle(change.partition)));
            }
            shen.view().directory().partitions_of(shen.view().node()).find_map(|(id, _)| {
                let replicas = shen.view().partition_copies(id)?;
                let is_whole =
                    replicas.leader.is_some() && replicas.in_sync.len() == replicas.nodes.len();
                (!is_whole)
                    .then(|| format!("{id} has {replicas:?}, {:?}", shen.view().obstacle(id)))
            })
        });
        if let Some(missing) = missing.await.ok_or_else(|| format!("{node} does not answer"))? {
            return Err(format!("{node} says: {missing}"));
        }
        if !node.is_ready() {
            return Err(format!("{node} is not ready"));
        }
    }
    // A later write would hide a deleted key that has returned, so compacted logs are always read.
    let mut models = cluster.partitions();
    models.retain(|model| cluster.has_damage.get() || model.kind == LogKind::Compacted);
    for model in models {
        let acknowledged = model.acknowledged.get();
        for node in nodes_of(cluster, model.id).await? {
            let replica = read_replica(&node, model.id).await?;
            replica.check(&format!("the replica on {node}"), &model);
            if replica.end < acknowledged {
                return Err(format!(
                    "{node} has {} of {acknowledged} records of {model}",
                    replica.end
                ));
            }
        }
    }
    Ok(())
}

pub async fn nodes_of(
    cluster: &Cluster,
    id: PartitionId,
) -> Result<Vec<std::rc::Rc<Node>>, String> {
    let numbers = cluster.replicas(id).await.ok_or("the replicas are not known")?.nodes;
    let node = |number| cluster.pyramid(number).ok_or_else(|| format!("{id} is on a lost node"));
    numbers.into_iter().map(node).collect()
}

async fn leader_of(cluster: &Cluster, model: &PartitionModel) -> Result<Arc<NodeProcess>, String> {
    Ok(cluster
        .leader(model.id)
        .await
        .and_then(|node| node.process())
        .ok_or("there is no leader")?)
}

/// Requires that clients are served while one node is out. A partition that needs this node for a
/// majority is exempt. One that needs it for `min.insync.replicas` must serve reads.
pub async fn expect_service(cluster: &Cluster, absent: NodeNumber) {
    let directory = cluster
        .eventually("a node answers", async || Ok(cluster.directory().await.ok_or("none does")?))
        .await;
    let needs_absent = |nodes: &[NodeNumber]| nodes.len() < 3 && nodes.contains(&absent);
    let (commits, deposits) = (cluster.group.acknowledged.get(), cluster.actors.deposits());
    let transfers = cluster.transfers.committed().len();
    let sent: Vec<_> =
        cluster.partitions().into_iter().map(|model| (model.sent(), model)).collect();
    for (sent, model) in sent {
        let change = directory.partition_move(model.id);
        if model.disks_min.get() < 2
            || change.is_some_and(|change| needs_absent(&change.from) || needs_absent(&change.to))
        {
            continue;
        }
        let attempt = async || {
            if model.kind != LogKind::Strict && model.acknowledged.get() <= sent {
                return Err(format!(
                    "no write is acknowledged: {:?}",
                    cluster.replicas(model.id).await
                ));
            }
            check_reads(cluster, &model).await
        };
        cluster
            .eventually(format_args!("{model} is served without node {}", absent.0), attempt)
            .await;
    }
    let attempt = async || match cluster.shape {
        shape if shape.has_groups && cluster.group.acknowledged.get() == commits => {
            Err("no commit".to_owned())
        }
        shape if shape.has_transactions && cluster.transfers.committed().len() == transfers => {
            Err("no transfer".to_owned())
        }
        shape if shape.has_actors && cluster.actors.deposits() == deposits => {
            Err("no deposit".to_owned())
        }
        _ => Ok(()),
    };
    cluster
        .eventually(format_args!("groups and actors are served without node {}", absent.0), attempt)
        .await;
    note(format_args!("clients are served without node {}", absent.0));
    count("checks of service without a node");
}

async fn check_reads(cluster: &Cluster, model: &PartitionModel) -> Result<(), String> {
    let (leader, acknowledged) = (leader_of(cluster, model).await?, model.acknowledged.get());
    reads::list_offsets(&leader, model).await?;
    reads::get(&leader, model, cluster.random.below(KEYS)).await?;
    if acknowledged > 0 && model.kind.keeps_all() {
        let (records, _) = reads::fetch(&leader, model, acknowledged - 1).await?;
        records.first().ok_or("a fetch lacks the last acknowledged record")?;
    }
    reads::fetch_beyond_end(&leader, model).await
}

/// The committed records of one replica.
pub struct ReplicaContent {
    pub start: u64,
    pub end: u64,
    pub stable_end: u64,
    pub records: Vec<StoredRecord>,
    /// The newest record of each key, by the key index.
    newest: Vec<Option<StoredRecord>>,
    /// Where the key index would search the bucket for each key.
    cold_candidates: Vec<Vec<Range<Offset>>>,
    has_gaps: bool,
    epoch: u32,
}

impl ReplicaContent {
    /// Checks what must hold while the producer goes on.
    fn check(&self, reader: &str, model: &PartitionModel) {
        for (key, newest) in self.newest.iter().enumerate().filter(|(_, found)| found.is_some()) {
            model.check_lookup(reader, &key_name(key), self.end, newest.as_ref());
        }
        // SQL counts the offsets of a replica that has no gaps.
        let is_dense = self.records.len() as u64 >= self.end - self.start;
        let may_have_gaps = self.has_gaps || model.kind.expires();
        require!(is_dense || may_have_gaps, "{reader} of {model} does not know that it has gaps");
    }
}

pub async fn read_replica(node: &Node, id: PartitionId) -> Result<ReplicaContent, String> {
    let process = node.process().ok_or("the node does not run")?;
    let store = process.store().ok_or("the store is not open")?;
    let content = process.call(|_| read_store(store, id)).await.ok_or("no answer")?;
    content.map_err(|error| format!("the replica of {id} on {node}: {error}"))
}

async fn read_store(
    store: StoreHandle,
    id: PartitionId,
) -> Result<ReplicaContent, Box<dyn std::error::Error + Send + Sync>> {
    let log = store.partition(id).ok_or("it does not exist")?;
    let ((start, end), mut records) = (log.bounds(), Vec::new());
    let mut next = start.0;
    while next < end.0 {
        let read = store.read(&log, Offset(next), 1 << 20).await?;
        let (more, after) = decode_batches(read.batches.concat().into());
        records.extend(more.into_iter().filter(|record| record.offset >= next));
        next = after.unwrap_or(end.0);
    }
    let deadline = store.clock().monotonic() + Duration::from_secs(2);
    let lookup = |key| {
        (
            id,
            KeyLookup {
                key: key_name(key),
                below: end,
                records_max: 1,
                bytes_max: 1 << 20,
                deadline,
            },
        )
    };
    let found = store.find((0..KEYS).map(lookup).collect()).await?;
    let newest =
        found.into_iter().map(|found| found.into_iter().next().map(StoredRecord::from)).collect();
    let mut cold_candidates = vec![Vec::new(); KEYS];
    for (key, candidates) in cold_candidates.iter_mut().enumerate().filter(|_| log.is_tiered()) {
        let lookup = KeyLookup { below: log.bounds().0, records_max: 100, ..lookup(key).1 };
        *candidates = store.cold_candidates(id, lookup).await?;
    }
    if log.is_deleted() || log.bounds().1 < end {
        return Err("it was removed during the reads".into());
    }
    let (has_gaps, epoch) = (log.has_gaps(), log.highest_epoch().0);
    Ok(ReplicaContent {
        start: start.0,
        stable_end: log.stable_end().0,
        end: end.0,
        records,
        newest,
        cold_candidates,
        has_gaps,
        epoch,
    })
}

/// Invariant INDEX: the key index of each replica names each of these committed records, also if a
/// newer record has its key, and also if it is only in the bucket.
pub async fn check_every_key(
    cluster: &Cluster,
    id: PartitionId,
    records: &[StoredRecord],
) -> Result<(), String> {
    let mut offsets_by_key = BTreeMap::<Bytes, Vec<Offset>>::new();
    for StoredRecord { offset, key, .. } in records {
        if let Some(key) = key {
            offsets_by_key.entry(key.clone()).or_default().push(Offset(*offset));
        }
    }
    for node in nodes_of(cluster, id).await? {
        let process = node.process().ok_or("the node does not run")?;
        let store = process.store().ok_or("the store is not open")?;
        for (key, offsets) in &offsets_by_key {
            let end = offsets.last().expect("the key has a record").plus(1);
            let lookup = look_up_all(store.clone(), id, key.clone(), end);
            let answer = process.call(|_| lookup).await.ok_or("no answer")?;
            let (local, cold) = answer.map_err(|error| format!("{id} on {node}: {error}"))?;
            for offset in offsets.iter().filter(|offset| !local.contains(offset)) {
                require!(
                    cold.iter().any(|candidates| candidates.contains(offset)),
                    "the key index of {id} on {node} lacks {key:?} at offset {offset}"
                );
                count("checked cold keys");
            }
        }
    }
    Ok(())
}

/// The offsets of a key on the disk, and where the index would search the bucket for it.
async fn look_up_all(
    store: StoreHandle,
    id: PartitionId,
    key: Bytes,
    below: Offset,
) -> Result<(Vec<Offset>, Vec<Range<Offset>>), Box<dyn std::error::Error + Send + Sync>> {
    let log = store.partition(id).ok_or("it does not exist")?;
    let deadline = store.clock().monotonic() + Duration::from_secs(2);
    let lookup = KeyLookup { key, below, records_max: usize::MAX, bytes_max: usize::MAX, deadline };
    let local = store.find(vec![(id, lookup.clone())]).await?.concat();
    // The start may have moved during the search of the disk.
    let below = below.min(log.bounds().0);
    let cold = store.cold_candidates(id, KeyLookup { below, ..lookup }).await?;
    if log.is_deleted() {
        return Err("it was removed during the reads".into());
    }
    Ok((local.iter().map(|found| found.offset).collect(), cold))
}

/// Stops the clients. Then checks every replica and every read path against the model.
pub async fn check_end_of_run(cluster: &Cluster) {
    cluster.is_ending.set(true);
    for model in cluster.partitions() {
        let attempt = async || match model.acknowledged.get() == model.sent() {
            true => Ok(()),
            false => Err(format!("{:?}", cluster.replicas(model.id).await)),
        };
        cluster.eventually(format_args!("all records of {model} are acknowledged"), attempt).await;
        check_partition(cluster, &model).await;
    }
    if cluster.shape.has_schemas {
        let attempt = async || cluster.schemas.check_end(cluster).await;
        cluster.eventually("the registry takes a schema, and lists all", attempt).await;
    }
    if cluster.shape.has_queues {
        cluster
            .eventually("all jobs are done", async || cluster.queues.check_end(cluster).await)
            .await;
    }
    if cluster.shape.has_transactions {
        let attempt = async || cluster.transfers.check_end(cluster).await;
        cluster.eventually("all transactions have ended", attempt).await;
    }
    let attempt = async || {
        let process = cluster.free_process().ok_or("no node runs")?;
        if cluster.shape.has_groups {
            let coordinator =
                cluster.group.coordinator(cluster).await.and_then(|node| node.process());
            cluster.group.read(cluster, &*coordinator.ok_or("there is no coordinator")?).await?;
        }
        if cluster.shape.has_actors {
            cluster.actors.check_arrivals(cluster, &process).await?;
        }
        cluster.access.check_all_nodes(cluster).await?;
        // This is what `pyralog status` shows. It includes the internal logs.
        let partitions =
            answered(process.ask(|shen| async move { shen.view().replicas(None).await }).await)?;
        match partitions
            .iter()
            .find(|partition| partition.is_under_replicated() || partition.leader().is_none())
        {
            Some(partition) => Err(format!("{} has {:?}", partition.partition, partition.replicas)),
            None => Ok(()),
        }
    };
    cluster.eventually("groups, actors and the status are served", attempt).await;
}

/// Checks the replicas and the read paths of a partition whose producer has stopped.
pub async fn check_partition(cluster: &Cluster, model: &PartitionModel) {
    let attempt = async || check_replicas(cluster, model).await;
    cluster.eventually(format_args!("all replicas of {model} are complete"), attempt).await;
    let attempt = async || check_all_reads(cluster, model).await;
    cluster.eventually(format_args!("{model} serves all reads"), attempt).await;
    if model.kind.keeps_all() {
        let attempt = async || {
            let partition = TopicPartition(&model.log, model.id.partition.0);
            let records = reads::fetch_from_leader(cluster, partition, 0).await?;
            check_every_key(cluster, model.id, &records).await
        };
        cluster.eventually(format_args!("the replicas of {model} know all keys"), attempt).await;
    }
}

async fn check_replicas(cluster: &Cluster, model: &PartitionModel) -> Result<(), String> {
    let (mut epoch, mut start) = (0, 0);
    for node in nodes_of(cluster, model.id).await? {
        let (replica, reader) =
            (read_replica(&node, model.id).await?, format!("the replica on {node}"));
        if replica.end < model.sent() {
            return Err(format!("{reader} ends at {} instead of {}", replica.end, model.sent()));
        }
        model.check_end(&reader, model.sent(), replica.end);
        model.check_whole(&reader, replica.start, &replica.records);
        for (key, newest) in replica.newest.iter().enumerate() {
            let reader = format!("the key index on {node}");
            let is_cold =
                |last| replica.cold_candidates[key].iter().any(|it| it.contains(&Offset(last)));
            if newest.is_some() || !model.last_offset(&key_name(key)).is_some_and(is_cold) {
                model.check_lookup(&reader, &key_name(key), model.sent(), newest.as_ref());
            }
        }
        replica.check(&reader, model);
        (epoch, start) = (epoch.max(replica.epoch), start.max(replica.start));
    }
    // A recovery skips 100,000 epochs.
    add("epochs", (epoch % 100_000).into());
    add(if model.kind.is_tiered() { "cold offsets" } else { "expired offsets" }, start);
    Ok(())
}

pub async fn check_all_reads(cluster: &Cluster, model: &PartitionModel) -> Result<(), String> {
    check_reads(cluster, model).await?;
    let any = cluster.free_process().ok_or("no node runs")?;
    for key in 0..KEYS {
        reads::get(&any, model, key).await?;
    }
    let leader = leader_of(cluster, model).await?;
    let before = fetch_all(&leader, model).await?;
    if cluster.shape.has_sql && model.kind.is_tiered() {
        reads::query(&any, model, cluster.random.below(KEYS), true).await?;
        reads::query(&any, model, 0, false).await?;
    }
    if cluster.shape.has_sql && model.kind == LogKind::Compacted {
        reads::query(&any, model, cluster.random.below(KEYS), true).await?;
        let rows = reads::count_rows(&any, format!("SELECT count(*) FROM {}", model.log)).await?;
        // Compaction may go on, and each replica compacts by itself.
        let possible = fetch_all(&leader, model).await?..=before;
        require!(
            possible.contains(&rows),
            "count(*) of {model} is {rows}, but fetches get {possible:?}"
        );
    }
    Ok(())
}

/// Returns the number of records.
async fn fetch_all(leader: &NodeProcess, model: &PartitionModel) -> Result<u64, String> {
    let (mut next, mut records) = (model.log_start.get(), 0);
    while next < model.acknowledged.get() {
        let (fetched, end) = reads::fetch(leader, model, next).await?;
        if end <= next {
            return Err(format!("a fetch at {next} gets nothing"));
        }
        (next, records) = (end, records + fetched.len() as u64);
    }
    Ok(records)
}
