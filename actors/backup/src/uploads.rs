//! Runs an uploader for each partition that this node leads, for as long as it does.

use crate::backups::Backups;
use crate::uploader::run_uploader;
use pyralog_model::PartitionId;
use pyralog_shen::UploadSlot;
use ractor::ActorProcessingErr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// When a node starts or fails, many partitions change together.
const SETTLE_TIME: Duration = Duration::from_millis(10);

impl Backups {
    pub(crate) async fn run_uploads(self: Arc<Self>) -> Result<(), ActorProcessingErr> {
        let (mut leaders, mut directories) =
            (self.registry.watch(), self.shen.view().watch_directory());
        let mut running: BTreeMap<PartitionId, (Arc<UploadSlot>, AbortHandle)> = BTreeMap::new();
        let (mut tasks, mut earlier) = (JoinSet::new(), self.directory());
        loop {
            let (began, directory) = (Instant::now(), self.directory());
            let is_led = |id, slot: &UploadSlot| {
                self.registry.get(id).is_some_and(|served| slot.is_of(&served))
            };
            running
                .extract_if(.., |id, (slot, _)| !is_led(*id, slot))
                .for_each(|(_, (_, task))| task.abort());
            self.tier.retain_slots(|id| self.registry.get(id));
            for served in self.shen.view().backed_up(None) {
                let id = served.log.id();
                let (slot, _) = running.entry(id).or_insert_with(|| {
                    let slot = self.tier.slot(&served);
                    (Arc::clone(&slot), tasks.spawn(run_uploader(Arc::clone(&self), served, slot)))
                });
                if !Arc::ptr_eq(&earlier, &directory)
                    && earlier.log_by_number(id.log) != directory.log_by_number(id.log)
                {
                    slot.wake.notify_one();
                }
            }
            earlier = directory;
            sleep(SETTLE_TIME.max(began.elapsed() * 10)).await;
            tokio::select! {
                changed = leaders.changed() => changed?,
                changed = directories.changed() => changed?,
                panic = first_panic(&mut tasks) => return Err(panic),
            }
        }
    }
}

/// Waits until one of these tasks panics.
pub(crate) async fn first_panic(tasks: &mut JoinSet<()>) -> ActorProcessingErr {
    loop {
        match tasks.join_next().await {
            Some(Err(error)) if error.is_panic() => return error.into(),
            Some(_) => {}
            None => std::future::pending().await,
        }
    }
}
