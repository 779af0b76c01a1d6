//! Compares the bucket with the replicas and with the model, while the run goes on.

use crate::cluster::Cluster;
use crate::model::{KEYS, LogKind, PartitionModel, StoredRecord, decode_batches, key_name};
use crate::report::{count, fail, require};
use futures::TryStreamExt;
use pyralog_model::PartitionId;
use std::rc::Rc;
use std::time::Duration;

pub async fn watch_local_starts(cluster: Rc<Cluster>) {
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        check_local_starts(&cluster);
    }
}

/// Invariant TIER: a record leaves a disk only after a manifest has named it.
pub fn check_local_starts(cluster: &Cluster) {
    for model in cluster.tiered_partitions() {
        let manifest = cluster.bucket().contents.manifest(model.id);
        model.check_log_start("the manifest", manifest.start.0);
        let end = cluster.tiered_end(model.id);
        for node in cluster.pyramids() {
            let start = node.process().map_or(0, |process| process.local_start(model.id));
            require!(
                start <= end,
                "{model} begins at {start} on {node}, but the bucket has it only up to {end}"
            );
        }
    }
}

/// Requires that the newest manifest of a compacted log has the state of the log at its end. A restore
/// at the end of the run would miss most faults, because later records and rewrites hide them.
pub async fn check_compacted_backup(cluster: &Cluster, id: PartitionId) {
    let mut models = cluster.partitions().into_iter();
    let Some(model) = models.find(|it| it.id == id && it.kind == LogKind::Compacted) else {
        return;
    };
    let manifest = cluster.bucket().contents.manifest(id);
    let folder = cluster.bucket().reader.cluster(cluster.setup.id).partition(id);
    let (reader, end) = (format!("manifest {}", manifest.number), manifest.end.0);
    let batches = folder.scan(&manifest.objects, manifest.start).try_concat().await;
    let batches = batches.unwrap_or_else(|error| fail(format_args!("{reader} of {id}: {error}")));
    let records: Vec<_> =
        batches.iter().flat_map(|batch| decode_batches(batch.bytes().clone()).0).collect();
    check_compacted_state(&model, &reader, end, &records);
    count("checked backups of compacted logs");
}

/// Requires that the records give each key the value that it had at `end`.
pub fn check_compacted_state(
    model: &PartitionModel,
    reader: &str,
    end: u64,
    records: &[StoredRecord],
) {
    model.check_range(reader, 0, end, records);
    for key in (0..KEYS).map(key_name) {
        let newest = records.iter().rfind(|record| record.key.as_ref() == Some(&key));
        model.check_lookup(reader, &key, end, newest);
    }
}
