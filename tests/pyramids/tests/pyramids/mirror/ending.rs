//! The checks of the mirror after the faults have ended.

use super::clients::fetch;
use super::model::{MirroredModel, difference};
use super::{MIRROR, MirrorRun, TOPIC};
use crate::cluster::Cluster;
use crate::expectations::{nodes_of, read_replica};
use crate::model::StoredRecord;
use crate::report::{add, count, note, require};
use crate::workload::kafka;
use crate::workload::reads::{answered, count_rows, kafka_error};
use pyralog_model::{ErrorCode, Record};

/// All records of a partition.
struct MirroredContent {
    end: u64,
    records: Vec<(u64, Record)>,
}

/// Stops the source and the clients. Then checks the log and all its replicas.
pub async fn check_end(cluster: &Cluster) {
    let Some(run) = cluster.mirror.get() else { return };
    let wait_until = async |goal: &str, holds: &dyn Fn() -> bool| {
        cluster.eventually(goal, async || Ok(holds().then_some(()).ok_or("not yet")?)).await;
    };
    wait_until("the loss and the promotion are over", &|| run.is_changed.get()).await;
    if run.shape.promotion.is_some() {
        let is_written = || run.partitions.iter().all(MirroredModel::has_acknowledged);
        wait_until("the promoted log takes writes", &is_written).await;
    }
    run.source.stop_producers();
    run.is_ending.set(true);
    wait_until("the client of the mirrored log has stopped", &|| !run.has_writer.get()).await;
    let mut records = 0;
    for model in &run.partitions {
        let attempt = async || check_partition(cluster, run, model).await;
        let content =
            cluster.eventually(format_args!("MIRROR: {model} is complete"), attempt).await;
        let attempt = async || check_replicas(cluster, model, &content).await;
        cluster.eventually(format_args!("all replicas of {model} are complete"), attempt).await;
        records += content.records.len() as u64;
    }
    if cluster.shape.has_sql {
        let attempt = async || {
            let process = cluster.free_process().ok_or("no node runs")?;
            count_rows(&process, format!("SELECT count(*) FROM {TOPIC}")).await
        };
        let rows = cluster.eventually("SQL reads the mirrored log", attempt).await;
        require!(rows == records, "count(*) of {TOPIC} is {rows}, but fetches get {records}");
    }
    add("checked records of mirrors", records);
}

async fn check_partition(
    cluster: &Cluster,
    run: &MirrorRun,
    model: &MirroredModel,
) -> Result<MirroredContent, String> {
    if run.shape.promotion.is_some() {
        return read_all(cluster, model).await;
    }
    let has_diverged = has_diverged(cluster, model).await?;
    let content = read_all(cluster, model).await?;
    let (source, end) = (model.source(), content.end);
    if has_diverged {
        let has_lost_offsets = source.loss.as_ref().is_some_and(|loss| loss.offset < end);
        require!(has_lost_offsets, "MIRROR: {model} has stopped at {end}, but has no lost offset");
        note(format_args!("{model} has diverged, and ends at {end}"));
        count("mirrors: diverged partitions");
    } else if let Some(difference) = difference(&source, 0..end, &content.records) {
        return Err(format!("it has not stopped, but {difference}"));
    } else if end < source.end() {
        return Err(format!("it ends at {end}, and its source at {}", source.end()));
    } else {
        count("mirrors: complete partitions");
        add("mirrors: complete partitions after a loss", source.loss.is_some().into());
    }
    Ok(content)
}

/// Returns an error unless the partition is current or has stopped.
async fn has_diverged(cluster: &Cluster, model: &MirroredModel) -> Result<bool, String> {
    let process = cluster.free_process().ok_or("no node runs")?;
    let status =
        process.call(|tree| async move { tree.mirrors.expect("a Pyramid").status(MIRROR).await });
    let mut partitions = answered(status.await)?.partitions.into_iter();
    let status = partitions.find(|it| it.partition == model.id.partition.0);
    let status = status.ok_or("the status lacks it")?;
    match status.state.as_str() {
        "current" => Ok(false),
        "stopped" => {
            let is_expected = status.error_code == Some(ErrorCode::MirrorDiverged.to_string());
            require!(is_expected, "MIRROR: {model} has stopped: {:?}", status.error);
            Ok(true)
        }
        _ => Err(format!("{status:?}")),
    }
}

async fn read_all(cluster: &Cluster, model: &MirroredModel) -> Result<MirroredContent, String> {
    let leader = cluster.leader(model.id).await.and_then(|node| node.process());
    let leader = leader.ok_or("there is no leader")?;
    let latest = async || {
        kafka::list_offset(&leader, model.partition(), kafka::LATEST).await.map_err(kafka_error)
    };
    let (mut end, mut records) = (0, Vec::new());
    while end < latest().await? {
        let (more, after) = fetch(&leader, model, end).await?;
        records.extend(more);
        end = after;
    }
    model.check_whole(end, &records);
    Ok(MirroredContent { end, records })
}

async fn check_replicas(
    cluster: &Cluster,
    model: &MirroredModel,
    content: &MirroredContent,
) -> Result<(), String> {
    for node in nodes_of(cluster, model.id).await? {
        let replica = read_replica(&node, model.id).await?;
        if replica.end != content.end {
            return Err(format!("{node} ends at {} instead of {}", replica.end, content.end));
        }
        let (start, cold_end) = (replica.start, cluster.tiered_end(model.id));
        require!(start <= cold_end, "{model} begins at {start} on {node}, after {cold_end}");
        let local = content.records.iter().filter(|(offset, _)| *offset >= start).cloned();
        let expected =
            local.map(|(offset, it)| StoredRecord { offset, key: it.key, value: it.value });
        require!(
            expected.eq(replica.records),
            "{node} has other records of {model} than its leader"
        );
    }
    Ok(())
}
