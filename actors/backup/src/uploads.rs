//! Runs an uploader for each partition that this node leads, for as long as it does.

use crate::backups::Backups;
use crate::uploader::run_uploader;
use futures::FutureExt;
use pyralog_behaviour::{ChildSpec, DynamicChildren};
use pyralog_directory::Directory;
use pyralog_model::PartitionId;
use pyralog_partition::ServedPartition;
use pyralog_shen::UploadSlot;
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// When a node starts or fails, many partitions change together.
const SETTLE_TIME: Duration = Duration::from_millis(10);

impl Backups {
    pub(crate) async fn run_uploads(
        self: Arc<Self>,
        workers: DynamicChildren,
    ) -> Result<(), ActorProcessingErr> {
        let (mut leaders, mut directories) =
            (self.registry.watch(), self.shen.view().watch_directory());
        let mut running: BTreeMap<PartitionId, Arc<UploadSlot>> = BTreeMap::new();
        let mut earlier = self.directory();
        loop {
            let (began, directory) = (Instant::now(), self.directory());
            let is_led = |id, slot: &UploadSlot| {
                self.registry.get(id).is_some_and(|served| slot.is_of(&served))
                    && is_backed_up(&directory, id)
            };
            let ended = running.extract_if(.., |id, slot| !is_led(*id, slot));
            let (ended, mut new) = (ended.map(|(id, _)| worker_id(id)).collect(), Vec::new());
            self.tier
                .retain_slots(|id| self.registry.get(id).filter(|_| is_backed_up(&directory, id)));
            for served in self.shen.view().backed_up(None) {
                let id = served.log.id();
                let slot = running.entry(id).or_insert_with(|| {
                    let slot = self.tier.slot(&served);
                    new.push(uploader_child(Arc::clone(&self), served, Arc::clone(&slot)));
                    slot
                });
                if !Arc::ptr_eq(&earlier, &directory)
                    && earlier.log_by_number(id.log) != directory.log_by_number(id.log)
                {
                    slot.wake.notify_one();
                }
            }
            earlier = directory;
            let pause = SETTLE_TIME.max(began.elapsed() * 10);
            workers.replace(ended, new).await?;
            sleep(pause).await;
            tokio::select! {
                changed = leaders.changed() => changed?,
                changed = directories.changed() => changed?,
            }
        }
    }
}

fn is_backed_up(directory: &Directory, id: PartitionId) -> bool {
    directory.log_by_number(id.log).is_some_and(|log| log.settings.is_backed_up())
}

fn uploader_child(
    backups: Arc<Backups>,
    served: Arc<ServedPartition>,
    slot: Arc<UploadSlot>,
) -> ChildSpec {
    ChildSpec::task(worker_id(served.log.id()), "uploader", move |context| {
        context.vitals().set_detail("log", served.log_name.to_string());
        Ok(run_uploader(
            Arc::clone(&backups),
            Arc::clone(&served),
            Arc::clone(&slot),
            context.vitals(),
        )
        .map(Ok))
    })
}

fn worker_id(id: PartitionId) -> String {
    format!("{}-{}", id.log.0, id.partition.0)
}
