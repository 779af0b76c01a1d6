//! Serves a partition to clients while this node has the only copy, or leads the copies.

use crate::registry::PartitionRegistry;
use crate::served_partition::{LeaderState, ServedPartition};
use crate::services::{EpochLabelSource, PartitionServices};
use crate::store::StoreHandle;
use pyralog_log::PartitionLog;
use pyralog_model::{LeaderEpoch, LogName, PartitionId};
use pyralog_pharaoh::DirectoryHub;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The wait between attempts to get a label doubles within these bounds.
const LABEL_RETRY_INTERVAL_MIN: Duration = Duration::from_millis(200);
const LABEL_RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// What a partition's actor needs to serve the partition.
pub(crate) struct PartitionServer {
    log_name: LogName,
    log: Arc<PartitionLog>,
    store: StoreHandle,
    services: PartitionServices,
    registry: PartitionRegistry,
    hub: DirectoryHub,
    /// `None` while another node leads.
    served: Option<Arc<ServedPartition>>,
    is_registered: bool,
    label_task: Option<JoinHandle<()>>,
}

impl PartitionServer {
    pub(crate) fn new(
        log_name: LogName,
        (log, store): (Arc<PartitionLog>, StoreHandle),
        services: PartitionServices,
        registry: PartitionRegistry,
        hub: DirectoryHub,
    ) -> PartitionServer {
        PartitionServer {
            log_name,
            log,
            store,
            services,
            registry,
            hub,
            served: None,
            is_registered: false,
            label_task: None,
        }
    }

    /// The partition, while this node leads it.
    pub(crate) fn served(&self) -> Option<&Arc<ServedPartition>> {
        self.served.as_ref()
    }

    /// Accepts writes in a new epoch.
    pub(crate) fn begin_epoch(&mut self, state: LeaderState) {
        let epoch = state.epoch;
        let served = match &self.served {
            Some(served) => {
                served.resume(&state);
                Arc::clone(served)
            }
            None => {
                let (log, store) = (Arc::clone(&self.log), self.store.clone());
                let (name, services) = (self.log_name.clone(), self.services.clone());
                Arc::new(ServedPartition::new(name, log, store, services, state))
            }
        };
        self.stop_label_task();
        if let Some(labels) = self.services.labels.clone() {
            let task = fetch_label(labels, self.log.id(), epoch, Arc::clone(&served));
            self.label_task = Some(task);
        }
        self.served = Some(served);
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.is_registered
    }

    /// Shows the partition to clients.
    pub(crate) fn register(&mut self) {
        let Some(served) = self.served.as_ref().filter(|_| !self.is_registered) else { return };
        served.apply_settings(&self.hub.directory());
        self.registry.insert(self.log.id(), Arc::clone(served));
        // The reconciler applies later settings to registered partitions. They may have changed
        // before this one was registered.
        served.apply_settings(&self.hub.directory());
        self.is_registered = true;
    }

    /// Another node leads the partition, or this actor ends.
    pub(crate) fn end(&mut self) {
        self.stop_label_task();
        if let Some(served) = self.served.take() {
            self.registry.remove(self.log.id(), &served);
        }
        self.is_registered = false;
    }

    fn stop_label_task(&mut self) {
        if let Some(task) = self.label_task.take() {
            task.abort();
        }
    }
}

impl Drop for PartitionServer {
    /// A killed actor runs no `post_stop`, but its state is dropped.
    fn drop(&mut self) {
        self.end();
    }
}

/// Asks for a label of the leader epoch until there is one.
fn fetch_label(
    labels: Arc<dyn EpochLabelSource>,
    id: PartitionId,
    epoch: LeaderEpoch,
    served: Arc<ServedPartition>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut interval = LABEL_RETRY_INTERVAL_MIN;
        loop {
            if let Some(label) = labels.label(id, epoch).await {
                return served.set_epoch_label(epoch, label);
            }
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(LABEL_RETRY_INTERVAL_MAX);
        }
    })
}
