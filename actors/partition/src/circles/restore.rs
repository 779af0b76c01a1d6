//! A store that has lost data: it was restored from a backup, or a disk or its file of Raft groups is gone.
//!
//! The other stores believe that it has what it once acknowledged. So it must not act as if it had:
//! - It votes in a circle only after enough other stores have told what they know (`admission.rs`).
//! - Its replicas report no log, so none of them becomes the source of an epoch. Each is removed and
//!   copied again when the others have gone on without it (`rebuild.rs`).

use super::restore_file::{Affected, RestoreState, SKIPPED_BOOTS};
use super::{Circles, circles_of, earlier_stores_of, is_replicated, partitions_on, stores_of};
use crate::StoreHandle;
use pyralog_bugs::ClusterBug;
use pyralog_directory::Directory;
use pyralog_log::LogError;
use pyralog_model::{BootNumber, LeaderEpoch, LogNumber, Offset, PartitionId};
use pyralog_ouroboros::{CircleNumber, epoch_after_gap};
use pyralog_pharaoh::DirectoryCopyState;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use tokio::sync::{Mutex, OnceCell};

/// What this store may have lost.
#[derive(Default)]
pub(super) struct Restore {
    state: RwLock<RestoreState>,
    loaded: OnceCell<()>,
    /// Held while the file is replaced.
    writing: Mutex<()>,
    /// This process knows that the data directory is an old one.
    is_known: AtomicBool,
    /// The partitions with one copy whose epochs this process has skipped.
    single_copies: RwLock<BTreeSet<PartitionId>>,
}

impl Circles {
    /// Reads what this store may have lost, and forgets what no longer exists. Must succeed before a
    /// circle or a replica starts. Returns true while something is not recovered.
    ///
    /// # Errors
    /// The disk cannot be read or written.
    pub(crate) async fn check_restore(&self) -> io::Result<bool> {
        self.0.restore.loaded.get_or_try_init(|| self.load_restore_state()).await?;
        let is_current = self.hub().state() == DirectoryCopyState::Following;
        if !self.restore_state().partitions.is_empty() {
            self.replace_missing_copies().await.map_err(io::Error::other)?;
        }
        if self.restore_state().is_pending() && is_current {
            let directory = self.hub().directory();
            let partitions = self.shared_partitions(&directory);
            let mut circles = circles_of(&directory, self.0.store);
            // Keep the circles of shared partitions, and those in which this store is the witness.
            let of_shared =
                |id: &PartitionId| [stores_of(&directory, *id), earlier_stores_of(&directory, *id)];
            let shared: BTreeSet<_> =
                partitions.iter().flat_map(of_shared).map(|it| CircleNumber::of(&it)).collect();
            circles.retain(|number, stores| {
                shared.contains(number) || !stores.contains(&self.0.store)
            });
            let circles = circles.into_keys().collect();
            let emptied = self.emptied_copies();
            self.change_restore_state(|state| {
                state.emptied = emptied;
                state.partitions.narrow(partitions);
                state.circles.narrow(circles);
            })
            .await?;
        }
        if is_current && !self.restore_state().restored_together.is_empty() {
            let directory = self.hub().directory();
            let leaving = directory.moves().filter(|(_, change)| !change.has_arrived);
            let needed = BTreeSet::from_iter(
                leaving.flat_map(|(id, _)| self.own_circles_of(&directory, id)),
            );
            self.change_restore_state(|state| {
                state.restored_together.retain(|it| needed.contains(it))
            })
            .await?;
        }
        Ok(self.restore_state().is_pending())
    }

    async fn load_restore_state(&self) -> io::Result<()> {
        let (disk, file) = (self.0.arguments.disk.clone(), self.0.arguments.file.clone());
        let read =
            move || io::Result::Ok((RestoreState::read(&*disk, &file)?, disk.exists(&file)?));
        let (state, has_groups_file) = tokio::task::spawn_blocking(read).await??;
        self.skip_epochs_of_single_copies(&state.partitions).await.map_err(io::Error::other)?;
        self.skip_epochs_after_crash().await.map_err(io::Error::other)?;
        // The loss of a disk says nothing about the age of the data directory.
        let is_old = state.has_lost_groups || state.skipped_boots > 0;
        self.0.restore.is_known.store(is_old && !state.partitions.is_empty(), Ordering::Release);
        self.0.crashes.ends.send_replace(state.crash_ends.clone());
        *self.0.restore.state.write().unwrap_or_else(PoisonError::into_inner) = state;
        if !has_groups_file && (self.has_replicated_records() || self.is_witness()) {
            tracing::warn!(
                file = %self.0.arguments.file.display(),
                "the file is missing; this node asks the other nodes for what it contained"
            );
            // The next start finds a new file, and could not tell.
            self.change_restore_state(|state| {
                (state.circles, state.has_lost_groups) = (Affected::All, true);
            })
            .await?;
        }
        Ok(())
    }

    /// The partitions with one copy go on from the backup. They may have used later epochs since.
    async fn skip_epochs_of_single_copies(
        &self,
        affected: &Affected<PartitionId>,
    ) -> Result<(), LogError> {
        let (directory, Some(store)) = (self.hub().directory(), self.registry().store()) else {
            return Ok(());
        };
        let mut single = store.partition_ids();
        single.retain(|id| affected.contains(id) && !self.is_shared(&directory, *id));
        self.skip_epochs(&store, single).await
    }

    /// A partition with one copy that was created after the backup, or was on a lost disk, has lost all its records.
    async fn replace_missing_copies(&self) -> Result<(), LogError> {
        let directory = self.hub().directory();
        let (Some(store), Some(node)) =
            (self.registry().store(), directory.node_of_store(self.0.store))
        else {
            return Ok(());
        };
        let (stored, mut created) = (BTreeSet::from_iter(store.partition_ids()), Vec::new());
        for id in partitions_on(&directory, node.number) {
            if !stored.contains(&id)
                && self.restore_state().partitions.contains(&id)
                && store.damage(id).is_none()
                && !self.is_shared(&directory, id)
                && directory.log_restore(id.log).is_none()
                && let Some(log) = directory.log_by_number(id.log)
            {
                store.create_partition(id, log.settings.durability).await?;
                created.push(id);
            }
        }
        self.skip_epochs(&store, created).await
    }

    async fn skip_epochs(
        &self,
        store: &StoreHandle,
        ids: Vec<PartitionId>,
    ) -> Result<(), LogError> {
        // A new partition has the epochs of its node, which skips them only once.
        let is_first = self.0.restore.single_copies.read().is_ok_and(|it| it.is_empty());
        let count = if is_first { epoch_after_gap(LeaderEpoch(0)).0 } else { 0 };
        store.skip_epochs(&ids, count).await?;
        let open = ids.into_iter().filter(|id| store.partition(*id).is_some());
        let skipped = self.0.restore.single_copies.write();
        skipped.unwrap_or_else(PoisonError::into_inner).extend(open);
        Ok(())
    }

    /// The partitions with one copy that have had no record since their loss.
    fn emptied_copies(&self) -> BTreeSet<PartitionId> {
        let mut ids = self.restore_state().emptied.clone();
        ids.extend(&*self.0.restore.single_copies.read().unwrap_or_else(PoisonError::into_inner));
        let store = self.registry().store();
        ids.retain(|id| {
            store
                .as_ref()
                .and_then(|it| it.partition(*id))
                .is_some_and(|log| log.end() == Offset::ZERO)
        });
        ids
    }

    /// True if the partition was ever recovered, if this process has found its only copy in an old data directory, or if
    /// such a loss has emptied it.
    /// Its epoch does not show that, because a new partition gets the epochs of its node.
    pub fn has_gone_back(&self, id: PartitionId) -> bool {
        let was_emptied = self.restore_state().emptied.contains(&id);
        let restored = self.0.restore.single_copies.read();
        was_emptied
            || restored.unwrap_or_else(PoisonError::into_inner).contains(&id)
            || self.was_recovered_after(id, LeaderEpoch(0))
    }

    /// A new log begins above the epochs of deleted ones, because it may have the name of one. Only a higher
    /// epoch makes a consumer check its position.
    pub(super) fn first_epoch(&self, directory: &Directory) -> LeaderEpoch {
        let is_deleted = |log: LogNumber| {
            log < directory.next_log_number() && directory.log_by_number(log).is_none()
        };
        let circles = self.circles_with_replicas();
        let deleted = circles.iter().map(|circle| circle.table.deleted_epoch(is_deleted)).max();
        LeaderEpoch(deleted.unwrap_or_default().0 + 1)
    }

    /// The epoch with which a partition enters a circle that has lost its table. The actor of the partition may not run
    /// yet. No epoch is lower than its placement generation.
    pub(super) fn epoch_after_lost_row(&self, id: PartitionId, generation: u64) -> LeaderEpoch {
        let log = self.registry().store().and_then(|store| store.partition(id));
        let known = log.map(|log| log.highest_epoch()).max(self.next_epoch(id));
        let lowest = LeaderEpoch(u32::try_from(generation).unwrap_or(u32::MAX));
        epoch_after_gap(known.unwrap_or_default().max(lowest))
    }

    /// True if the data directory is an old one, and its copy of the directory has not been current since.
    pub fn has_restored_directory(&self) -> bool {
        self.restore_state().partitions == Affected::All
    }

    /// True if this store was ever restored.
    pub fn has_skipped_boots(&self) -> bool {
        self.restore_state().skipped_boots > 0
    }

    /// The partitions of this store of which other stores may have newer records.
    fn shared_partitions(&self, directory: &Directory) -> BTreeSet<PartitionId> {
        let Some(node) = directory.node_of_store(self.0.store) else { return BTreeSet::new() };
        let ids = partitions_on(directory, node.number).into_iter();
        ids.filter(|id| self.is_shared(directory, *id)).collect()
    }

    pub(super) fn is_shared(&self, directory: &Directory, id: PartitionId) -> bool {
        is_replicated(directory, id) && earlier_stores_of(directory, id) != [self.0.store]
    }

    /// A witness stores Raft votes, although it may have no records.
    fn is_witness(&self) -> bool {
        let circles = circles_of(&self.hub().directory(), self.0.store);
        circles.values().any(|stores| !stores.contains(&self.0.store))
    }

    /// True if this store has records that it has received or written as part of a circle.
    pub(super) fn has_replicated_records(&self) -> bool {
        let (directory, Some(store)) = (self.hub().directory(), self.registry().store()) else {
            return false;
        };
        let has_records =
            |id| store.partition(id).is_none_or(|log| log.last_epoch() > LeaderEpoch(0));
        let mut ids = store.partition_ids().into_iter();
        ids.any(|id| self.is_shared(&directory, id) && has_records(id))
    }

    /// True if this store's replica may lack records that it has acknowledged.
    pub fn is_from_backup(&self, id: PartitionId) -> bool {
        let is_affected = self.restore_state().partitions.contains(&id);
        is_affected && self.is_shared(&self.hub().directory(), id)
    }

    /// A circle knows a later start of this store, so its data directory is an old one. Goes on above
    /// that start, but only if the Obelisks have accepted this one: otherwise the other data
    /// directory may still be in use.
    pub(super) async fn skip_boots(&self, known: BootNumber) -> io::Result<()> {
        let is_accepted = self.pharaoh().watch_membership().borrow().is_some();
        if !is_accepted || ClusterBug::RestoredStoreNeverRejoins.is_planted() {
            return Ok(());
        }
        let own = self.0.arguments.links.identity().get().boot;
        let skipped_boots = known.0.saturating_sub(own.0).saturating_add(SKIPPED_BOOTS);
        let is_news = !self.0.restore.is_known.load(Ordering::Acquire);
        self.change_restore_state(|state| {
            state.skipped_boots = state.skipped_boots.max(skipped_boots);
            if is_news {
                state.partitions = Affected::All;
                state.restored_together.clear();
            }
        })
        .await?;
        if !self.0.restore.is_known.swap(true, Ordering::AcqRel) {
            tracing::warn!(
                "the other nodes know a later start of this node, so its data directory is an old \
                 one; its replicas are rebuilt"
            );
        }
        self.0.rebuilds.notify();
        Ok(())
    }

    pub(super) fn restore_state(&self) -> RwLockReadGuard<'_, RestoreState> {
        self.0.restore.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The change takes effect when it is durable.
    pub(super) async fn change_restore_state(
        &self,
        change: impl FnOnce(&mut RestoreState),
    ) -> io::Result<()> {
        let _one_at_a_time = self.0.restore.writing.lock().await;
        let mut state = self.restore_state().clone();
        change(&mut state);
        if state == *self.restore_state() {
            return Ok(());
        }
        let (disk, file) = (self.0.arguments.disk.clone(), self.0.arguments.file.clone());
        let write = move || state.write(&*disk, &file).map(|()| state);
        let state = tokio::task::spawn_blocking(write).await??;
        *self.0.restore.state.write().unwrap_or_else(PoisonError::into_inner) = state;
        Ok(())
    }
}
