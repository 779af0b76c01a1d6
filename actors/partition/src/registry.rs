//! The partitions that this node serves at the moment. The partitions' actors add and remove
//! them, and the façade looks them up. The registry outlives the actors.

use crate::follower_partition::FollowerPartition;
use crate::served_partition::{PartitionCopy, ServedPartition};
use crate::store::StoreHandle;
use pyralog_directory::Directory;
use pyralog_log::PartitionLog;
use pyralog_model::PartitionId;
use pyralog_pharaoh::DirectoryHub;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use tokio::sync::watch;

/// Maps partition ids to served partitions. Clones share it.
#[derive(Debug, Clone)]
pub struct PartitionRegistry {
    partitions: Arc<RwLock<HashMap<PartitionId, Arc<ServedPartition>>>>,
    /// The partitions of this node that have several copies.
    copies: Arc<RwLock<HashMap<PartitionId, Arc<PartitionCopy>>>>,
    /// The replicas that are in sync and do not lead.
    followers: Arc<RwLock<HashMap<PartitionId, Arc<FollowerPartition>>>>,
    /// The store of all partitions, once it has started.
    store: Arc<RwLock<Option<StoreHandle>>>,
    /// Grows with every change, for callers that wait for a partition.
    version: Arc<watch::Sender<u64>>,
    /// How often this node has begun to lead a partition with several copies.
    leader_changes: Arc<AtomicU64>,
    /// Is held while settings are applied, so that older settings do not replace newer ones.
    applying: Arc<Mutex<()>>,
}

impl Default for PartitionRegistry {
    fn default() -> PartitionRegistry {
        let version = Arc::new(watch::Sender::new(0));
        let (partitions, copies, store) = (Arc::default(), Arc::default(), Arc::default());
        let (followers, leader_changes, applying) = Default::default();
        PartitionRegistry {
            partitions,
            copies,
            followers,
            store,
            version,
            leader_changes,
            applying,
        }
    }
}

impl PartitionRegistry {
    /// The partition, if this node leads and serves it.
    pub fn get(&self, id: PartitionId) -> Option<Arc<ServedPartition>> {
        self.partitions.read().expect("no one panics holding the registry").get(&id).cloned()
    }

    /// All partitions that this node serves.
    pub fn all(&self) -> Vec<Arc<ServedPartition>> {
        self.partitions
            .read()
            .expect("no one panics holding the registry")
            .values()
            .cloned()
            .collect()
    }

    /// Sets the store, when it has started.
    pub fn set_store(&self, store: StoreHandle) {
        *self.store.write().expect("no one panics holding the store") = Some(store);
        self.version.send_modify(|version| *version += 1);
    }

    /// The store of all partitions, once it has started.
    pub fn store(&self) -> Option<StoreHandle> {
        self.store.read().expect("no one panics holding the store").clone()
    }

    /// Adds a partition that this node has begun to lead.
    pub fn insert(&self, id: PartitionId, partition: Arc<ServedPartition>) {
        if self.has_copy(id) {
            self.leader_changes.fetch_add(1, Ordering::Relaxed);
        }
        let mut partitions = self.partitions.write().expect("no one panics holding the registry");
        partitions.insert(id, partition);
        drop(partitions);
        self.version.send_modify(|version| *version += 1);
    }

    /// Closes the partition and removes it, unless a later start of its actor has replaced it.
    pub fn remove(&self, id: PartitionId, partition: &Arc<ServedPartition>) {
        partition.appender.close();
        let mut partitions = self.partitions.write().expect("no one panics holding the registry");
        if partitions.get(&id).is_some_and(|present| Arc::ptr_eq(present, partition)) {
            partitions.remove(&id);
        }
        drop(partitions);
        self.version.send_modify(|version| *version += 1);
    }

    /// Adds a copy and applies the settings of its log.
    pub(crate) fn insert_copy(
        &self,
        id: PartitionId,
        copy: Arc<PartitionCopy>,
        directory: &Directory,
    ) {
        copy.apply_settings(directory);
        self.copies.write().expect("no one panics holding the copies").insert(id, copy);
        self.version.send_modify(|version| *version += 1);
    }

    /// Removes a copy, unless a later start of its actor has replaced it.
    pub(crate) fn remove_copy(&self, id: PartitionId, log: &Arc<PartitionLog>) {
        let mut copies = self.copies.write().expect("no one panics holding the copies");
        if copies.get(&id).is_some_and(|copy| Arc::ptr_eq(&copy.log, log)) {
            copies.remove(&id);
        }
    }

    /// This node's replica of the partition, if it is in sync and does not lead.
    pub fn follower(&self, id: PartitionId) -> Option<Arc<FollowerPartition>> {
        self.followers.read().expect("no one panics holding the followers").get(&id).cloned()
    }

    pub(crate) fn insert_follower(&self, follower: Arc<FollowerPartition>) {
        let mut followers = self.followers.write().expect("no one panics holding the followers");
        followers.insert(follower.log.id(), follower);
    }

    /// Removes a follower, unless a later start of its actor has replaced it.
    pub(crate) fn remove_follower(&self, follower: &Arc<FollowerPartition>) {
        let mut followers = self.followers.write().expect("no one panics holding the followers");
        if followers.get(&follower.log.id()).is_some_and(|current| Arc::ptr_eq(current, follower)) {
            followers.remove(&follower.log.id());
        }
        follower.committed.wake();
    }

    /// How often this node has begun to lead a partition with several copies.
    pub fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }

    /// True if this node has a running copy of a partition with several copies.
    pub fn has_copy(&self, id: PartitionId) -> bool {
        self.copies.read().expect("no one panics holding the copies").contains_key(&id)
    }

    /// Applies the current settings of all logs.
    pub fn apply_settings(&self, hub: &DirectoryHub) {
        let _one_at_a_time = self.applying.lock().expect("no one panics applying settings");
        let directory = &hub.directory();
        let copies = self.copies.read().expect("no one panics holding the copies");
        copies.values().for_each(|copy| copy.apply_settings(directory));
        drop(copies);
        let partitions = self.partitions.read().expect("no one panics holding the registry");
        partitions.values().for_each(|partition| partition.apply_settings(directory));
    }

    /// Notifies the receivers of `watch`, because a partition has another leader or was recovered.
    pub fn notify(&self) {
        self.version.send_modify(|version| *version += 1);
    }

    /// A receiver that is notified of every change.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }
}
