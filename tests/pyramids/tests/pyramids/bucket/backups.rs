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

const RESTORED_LOG: &str = "restored";

pub async fn check_backups(cluster: &Rc<Cluster>) {
    let bucket = cluster.bucket();
    let fault_percent = bucket.fault_percent.replace(0);
    cluster.eventually("the backup is complete", async || check_complete(cluster).await).await;

    // A tiered log is twice as likely as another one.
    let mut models = [cluster.partitions(), cluster.tiered_partitions()].concat();
    models.retain(|model| !model.kind.expires());
    let source = cluster.random.pick(&models).expect("there are logs");
    bucket.fault_percent.set(fault_percent);
    let log = match cluster.random.chance(40) {
        true => tokio::join!(restore(cluster, &source), interrupt_request(cluster)).0,
        false => restore(cluster, &source).await,
    };
    bucket.fault_percent.set(0);
    wait_until_whole(cluster).await;
    if cluster.random.chance(30) {
        delete_log(cluster, source.id.log).await;
    }
    let restored = Rc::new(source.restored_as(RESTORED_LOG, log));
    cluster.add_partition(restored.clone());
    check_partition(cluster, &restored).await;
    count("checked restores");

    cluster.eventually("the backup is complete", async || check_complete(cluster).await).await;
    let attempt = async || bucket.contents.find_garbage().map_or(Ok(()), Err);
    cluster.eventually("the bucket has no garbage", attempt).await;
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

/// Returns the new log when it is filled.
async fn restore(cluster: &Cluster, source: &PartitionModel) -> LogNumber {
    note(format_args!("log {} is to be restored", source.log));
    let new_name: LogName = RESTORED_LOG.parse().expect("a valid name");
    let attempt = async || {
        let directory = cluster.directory().await.ok_or("no answer")?;
        if let Some(log) = directory.log(&new_name) {
            let running = directory.log_restore(log.number);
            return running.map_or(Ok(log.number), |restore| Err(format!("{restore:?}")));
        }
        let request = RestoreLog {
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
    cluster.eventually(format_args!("log {} is restored", source.log), attempt).await
}
