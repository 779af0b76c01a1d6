//! Invariant POINT: checks what a restore of each new restore point, or of a log point, would give.

use super::contents::{PartitionEntry, parse_path};
use super::invariants::check_compacted_state;
use crate::cluster::Cluster;
use crate::model::{LogKind, StoredRecord, decode_batches};
use crate::report::{count, fail};
use crate::workload::reads::answered;
use crate::world::NodeProcess;
use futures::TryStreamExt;
use object_store::{ObjectStore, ObjectStoreExt};
use pyralog_model::{ApiError, LogNumber, PartitionId};
use pyralog_shen::UploadOrder;
use pyralog_tier::{LogPointPartition, ObjectName, RestorePoint, TierManifest};
use std::collections::BTreeMap;

pub async fn check_last_point(cluster: &Cluster) {
    let folder = cluster.bucket().reader.cluster(cluster.setup.id);
    let point =
        folder.points().newest().await.expect("a valid point").expect("a point was written");
    let (reader, mut records) = (format!("restore point {}", point.number), BTreeMap::new());
    cluster.bucket().contents.expect_manifests_of(&point);
    let catalog = folder.catalogs().newest().await.expect("a valid catalog");
    cluster.tickets.check_saved(&point, &catalog.unwrap_or_default());
    let compacted: Vec<_> =
        cluster.partitions().into_iter().filter(|it| it.kind == LogKind::Compacted).collect();
    for (id, partition) in point.partitions.iter().filter(|(_, it)| it.manifest > 0) {
        let model = compacted.iter().find(|it| it.id == *id);
        if model.is_some() || cluster.transfers.uses(*id) {
            let found = read(cluster, *id, &partition.clone().into()).await;
            let found =
                found.unwrap_or_else(|error| fail(format_args!("{reader} of {id}: {error}")));
            // The point can be older than a recovery, which has changed the model.
            if let Some(model) = model.filter(|_| !cluster.has_recovered.get()) {
                check_compacted_state(model, &reader, partition.end.0, &found);
            }
            records.insert(*id, found);
        }
    }
    cluster.transfers.check_whole(&reader, &records);
    count("checked restore points");
}

/// The restore points in the bucket, oldest first.
pub async fn stored_points(cluster: &Cluster) -> Vec<RestorePoint> {
    let (series, mut points) =
        (cluster.bucket().reader.cluster(cluster.setup.id).points(), Vec::new());
    for version in series.versions().await.expect("the reader has no faults") {
        // A sweep may have deleted it meanwhile.
        points.extend(series.load(version.number).await);
    }
    points
}

/// Removes the uploads of a partition from the one of this point on, as in an incomplete copy of the bucket. The
/// returned future puts them back.
pub async fn remove_last_uploads<'a>(
    cluster: &'a Cluster,
    point: &RestorePoint,
    id: PartitionId,
) -> impl Future<Output = ()> + use<'a> {
    let (store, mut removed) = (&cluster.bucket().store, Vec::new());
    for object in store.list(None).try_collect::<Vec<_>>().await.expect("it is in memory") {
        if let Some((of, entry)) = parse_path(&object.location)
            && let PartitionEntry::Manifest(number)
            | PartitionEntry::Object(ObjectName { manifest: number, .. }) = entry
            && of == id
            && number >= point.first_needed_manifest(id)
        {
            let found = store.get(&object.location).await.expect("it is listed");
            store.delete(&object.location).await.expect("it is in memory");
            removed.push((object.location, found.bytes().await.expect("it is in memory")));
        }
    }
    async move {
        for (path, bytes) in removed {
            store.put(&path, bytes.into()).await.expect("it is in memory");
        }
    }
}

/// The records of each partition in a new point of the log, as its deletion would take it.
pub async fn take_log_point(
    cluster: &Cluster,
    process: &NodeProcess,
    log: LogNumber,
) -> Result<Vec<Vec<StoredRecord>>, String> {
    let taken = process.call(move |tree| async move {
        let (shen, backups) = (tree.shen.expect("a Pyramid"), tree.backups.expect("a bucket"));
        let entry = shen.view().directory().log_by_number(log).cloned();
        let report = shen.admin().order_uploads(Some(log), UploadOrder::Upload).await;
        let entry = entry.filter(|entry| report.is_healthy(entry));
        backups.take_log_point(&entry.ok_or_else(|| ApiError::unavailable("the log"))?).await
    });
    let mut records = Vec::new();
    for (at, saved) in (0..).zip(&answered(taken.await)?.partitions) {
        // The delay of deletions is so short that a sweep can remove the manifest first.
        let found = read(cluster, PartitionId::new(log.0, at), saved).await;
        records.push(found.map_err(|error| error.message)?);
    }
    Ok(records)
}

async fn read(
    cluster: &Cluster,
    id: PartitionId,
    saved: &LogPointPartition,
) -> Result<Vec<StoredRecord>, ApiError> {
    let bucket = cluster.bucket().reader.cluster(cluster.setup.id);
    let (folder, tails) = (bucket.partition(id), bucket.tails(id));
    let manifest = match saved.point.manifest {
        0 => TierManifest::default(),
        number => folder.manifests().load(number).await?,
    };
    let manifest = saved.limit(manifest).expect("the manifest reaches the point");
    let (uploaded, tail) = manifest.objects.split_at(manifest.objects.len() - saved.tail.len());
    let mut batches = folder.scan(uploaded, manifest.start).try_concat().await?;
    batches.retain(|batch| !saved.point.hides(batch.header()));
    batches.extend(tails.scan(tail, manifest.start).try_concat().await?);
    Ok(batches.iter().flat_map(|batch| decode_batches(batch.bytes().clone()).0).collect())
}
