//! Invariant POINT: checks what a restore of each new restore point would give.

use super::invariants::check_compacted_state;
use crate::cluster::Cluster;
use crate::model::{LogKind, StoredRecord, decode_batches};
use crate::report::{count, fail};
use crate::world::CLUSTER_ID;
use futures::TryStreamExt;
use pyralog_model::{ApiError, PartitionId};
use pyralog_tier::PointPartition;
use std::collections::BTreeMap;

pub async fn check_last_point(cluster: &Cluster) {
    let points = cluster.bucket().reader.cluster(CLUSTER_ID).points();
    let point = points.newest().await.expect("a valid point").expect("a point was written");
    let (reader, mut records) = (format!("restore point {}", point.number), BTreeMap::new());
    cluster.bucket().contents.expect_manifests_of(&point);
    let compacted: Vec<_> =
        cluster.partitions().into_iter().filter(|it| it.kind == LogKind::Compacted).collect();
    for (id, partition) in point.partitions.iter().filter(|(_, it)| it.manifest > 0) {
        let model = compacted.iter().find(|it| it.id == *id);
        if model.is_some() || cluster.transfers.uses(*id) {
            let found = read(cluster, *id, partition).await;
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

async fn read(
    cluster: &Cluster,
    id: PartitionId,
    point: &PointPartition,
) -> Result<Vec<StoredRecord>, ApiError> {
    let folder = cluster.bucket().reader.cluster(CLUSTER_ID).partition(id);
    let manifest = folder.manifests().load(point.manifest).await?;
    let manifest = point.limit(manifest).expect("the manifest reaches the point");
    let mut batches = folder.scan(&manifest.objects, manifest.start).try_concat().await?;
    batches.retain(|batch| !point.hides(batch.header()));
    Ok(batches.iter().flat_map(|batch| decode_batches(batch.bytes().clone()).0).collect())
}
