//! The checks after the clients have stopped: the backup is complete, a log can be restored from it,
//! and the sweeps leave no garbage.

use crate::cluster::Cluster;
use crate::expectations::{check_partition, wait_until_whole};
use crate::faults::interrupt_request;
use crate::model::PartitionModel;
use crate::report::{count, note, require};
use crate::workload::reads::answered;
use pyralog_backup::RestoreLog;
use pyralog_model::{ErrorCode, LogName, LogNumber, Offset};
use pyralog_shen::{Shen, UploadOrder};
use std::rc::Rc;
use std::time::Duration;

const RESTORED_LOG: &str = "restored";

pub async fn check_backups(cluster: &Rc<Cluster>) {
    let bucket = cluster.bucket();
    let fault_percent = bucket.fault_percent.replace(0);
    wait_for_backup(cluster).await;

    // A tiered log is twice as likely as another one.
    let mut models = [cluster.partitions(), cluster.tiered_partitions()].concat();
    models.retain(|model| !model.kind.expires());
    let source = cluster.random.pick(&models).expect("there are logs");
    // The restore of a deleted log must begin within the delay, so it gets no faults.
    if bucket.shape.delete_delay >= Duration::from_secs(2) && cluster.random.chance(40) {
        delete_log(cluster, source.id.log).await;
        check_restore(cluster, &source, &source.log).await;
        count("operations: restores of deleted logs");
    } else {
        bucket.fault_percent.set(fault_percent);
        let restored = restore(cluster, &source, RESTORED_LOG);
        let restored = match cluster.random.chance(40) {
            true => tokio::join!(restored, interrupt_request(cluster)).0,
            false => restored.await,
        };
        bucket.fault_percent.set(0);
        wait_until_whole(cluster).await;
        if cluster.random.chance(30) {
            delete_log(cluster, source.id.log).await;
        }
        check_restored(cluster, restored).await;
    }

    wait_for_backup(cluster).await;
    let attempt = async || bucket.contents.find_garbage().map_or(Ok(()), Err);
    cluster.eventually("the bucket has no garbage", attempt).await;
}

/// Restores a log without faults, and compares it with its source.
pub async fn check_restore(cluster: &Cluster, source: &PartitionModel, name: &str) {
    let restored = restore(cluster, source, name).await;
    wait_until_whole(cluster).await;
    check_restored(cluster, restored).await;
}

async fn check_restored(cluster: &Cluster, restored: Rc<PartitionModel>) {
    cluster.add_partition(restored.clone());
    check_partition(cluster, &restored).await;
    count("checked restores");
}

/// Waits until the bucket has all records. Cuts a backup that contradicts a recovered partition.
pub async fn wait_for_backup(cluster: &Cluster) {
    cluster.eventually("the backup is complete", async || check_complete(cluster).await).await;
}

/// Orders no upload, because the leaders must catch up by themselves.
async fn check_complete(cluster: &Cluster) -> Result<(), String> {
    let process = cluster.free_process().ok_or("no node runs")?;
    let report = process.ask(|shen| async move { shen.view().backup_report().await }).await;
    let report = report.ok_or("no answer")?;
    for (id, backup) in report.partitions {
        let Some(error) = backup.error else { continue };
        if error.code == ErrorCode::TierDiverged {
            require!(cluster.has_recovered.get(), "no partition was recovered, but {error}");
            note(format_args!("the backup of {id} is cut"));
            count("operations: cuts of backups");
            let cut = move |shen: Shen| async move {
                shen.admin().order_uploads(Some(id.log), UploadOrder::Cut).await
            };
            process.ask(cut).await;
        }
        return Err(format!("{id}: {error}"));
    }
    for model in cluster.partitions() {
        let manifest = cluster.bucket().contents.manifest(model.id);
        if manifest.end != Offset(model.sent()) || manifest.is_tiered != model.kind.is_tiered() {
            return Err(format!("{model} has {} records, and {manifest:?}", model.sent()));
        }
    }
    report.errors.first().map_or(Ok(()), |error| Err(error.to_string()))
}

async fn delete_log(cluster: &Cluster, log: LogNumber) {
    note(format_args!("log {} is to be deleted", log.0));
    cluster.forget_log(log);
    cluster.bucket().contents.expect_deletion(log);
    let delete = move |shen: Shen| async move {
        match shen.view().directory().log_by_number(log).is_some() {
            true => shen.admin().delete_log(log).await.map(drop),
            false => Ok(()),
        }
    };
    let attempt =
        async || answered(cluster.free_process().ok_or("no node runs")?.ask(delete).await);
    cluster.eventually(format_args!("log {} is deleted", log.0), attempt).await;
    count("operations: deleted logs");
}

/// Returns the model of the new partition when it is filled.
async fn restore(cluster: &Cluster, source: &PartitionModel, name: &str) -> Rc<PartitionModel> {
    note(format_args!("log {} is to be restored", source.log));
    let new_name: LogName = name.parse().expect("a valid name");
    let attempt = async || {
        let directory = cluster.directory().await.ok_or("no answer")?;
        if let Some(log) = directory.log(&new_name).filter(|it| it.number != source.id.log) {
            let running = directory.log_restore(log.number);
            return running.map_or(Ok(log.number), |restore| Err(format!("{restore:?}")));
        }
        let request = RestoreLog {
            accepts_other_schemas: false,
            name: source.log.parse().expect("a valid name"),
            new_name: new_name.clone(),
            cluster: None,
            until_ms: None,
            is_deleted: false,
            is_newest: false,
        };
        let process = cluster.free_process().ok_or("no node runs")?;
        let begun = process
            .call(|tree| async move { tree.backups.expect("a bucket").restore_log(request).await });
        answered(begun.await).and(Err("it has only begun".to_owned()))
    };
    let log = cluster.eventually(format_args!("log {} is restored", source.log), attempt).await;
    Rc::new(source.restored_as(name, log))
}
