//! What a crash means for the replicas of this node: the disk may have gone back to a snapshot.
//!
//! The controller decides whether such a replica has all committed records. This node only says that it has crashed.
//! Nothing can check an only copy. It skips some epochs, so that consumers, triggers and queues notice lost records. The
//! offsets of groups need not have an epoch, so their coordinators are told where it ends.

use super::{Circle, Circles, Report};
use pyralog_directory::FeatureLevel;
use pyralog_log::{LogError, PartitionLog};
use pyralog_model::{BootNumber, Durability, LeaderEpoch, Offset, PartitionId, StoreId};
use pyralog_ouroboros::{EpochObstacle, epoch_after_crash, is_epoch_gap};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;
use tokio::sync::watch;

/// This many ends fit into the file `restored`.
const STORED_ENDS_MAX: usize = 100_000;

/// The ends of only copies after a crash, each with the time of its start in milliseconds since 1970.
pub type CrashEnds = BTreeMap<(PartitionId, Offset), i64>;

/// What the only copies of this store have yet to do after a crash.
#[derive(Default)]
pub(super) struct Crashes {
    /// The last epoch that a new partition skips. The disk may have lost its records together with its files.
    epoch_of_new: OnceLock<LeaderEpoch>,
    /// The skips that a full disk has not stored.
    unsaved_epochs: OnceLock<BTreeMap<PartitionId, LeaderEpoch>>,
    /// The ends that some coordinator of groups may not know.
    pub(super) ends: watch::Sender<CrashEnds>,
}

impl Circles {
    /// True if this node has crashed, and no chain of the partition has admitted its replica since.
    pub fn has_crashed_since_in_sync(&self, id: PartitionId) -> bool {
        let skipped = self.restore_state().skipped_boots;
        let since = BootNumber(self.0.arguments.intact_since.0.saturating_add(skipped));
        // After a move, only the row in the earlier circle says when the replica was admitted.
        !self.circles_with_replicas().iter().any(|circle| {
            circle.table.read(|table| table.was_member_since(id, self.0.store, since))
        })
    }

    /// If this start follows a crash, the partitions with one copy skip the epochs that lost records may have had.
    pub(super) async fn skip_epochs_after_crash(&self) -> Result<(), LogError> {
        // The upper half of a boot number counts the starts, and the lower half is random.
        let boot = self.0.arguments.links.identity().get().boot.0;
        let follows_crash = boot >> 32 == self.0.arguments.intact_since.0 >> 32;
        let Some(store) = self.registry().store().filter(|_| follows_crash) else { return Ok(()) };
        // Only the first new partition stores this step. So it grows with each start, and is not random.
        let epoch_of_new = epoch_after_crash(store.epoch_floor(), (boot >> 32) as u32);
        self.0.crashes.epoch_of_new.get_or_init(|| epoch_of_new);
        let directory = self.hub().directory();
        let single =
            store.partition_ids().into_iter().filter(|id| !self.is_shared(&directory, *id));
        let mut logs = Vec::from_iter(single.filter_map(|id| store.partition(id)));
        // Other logs store each epoch before they use it.
        logs.retain(|log| log.durability() == Durability::Fsync);
        // Only an epoch above all earlier ones costs a sync.
        logs.sort_by_cached_key(|log| Reverse(log.highest_epoch()));
        let mut unsaved = BTreeMap::new();
        for log in logs {
            let known = log.highest_epoch();
            if unsaved.is_empty() {
                match store.raise_epoch(&log, epoch_after_crash(known, boot as u32)).await {
                    Ok(()) => continue,
                    // The node must serve reads and deletions.
                    Err(LogError::DiskFull { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            // This is the shortest step, so the start after another crash cannot get a lower epoch.
            unsaved.insert(log.id(), epoch_after_crash(known, 0));
        }
        self.0.crashes.unsaved_epochs.get_or_init(|| unsaved);
        Ok(())
    }

    /// The last epoch that an only copy skips because of a crash, if the store may not have it yet.
    pub(crate) fn epoch_to_skip(&self, log: &PartitionLog) -> Option<LeaderEpoch> {
        let Crashes { epoch_of_new, unsaved_epochs, .. } = &self.0.crashes;
        let of_new = epoch_of_new.get().filter(|_| log.last_epoch() == LeaderEpoch(0));
        unsaved_epochs.get()?.get(&log.id()).max(of_new).copied()
    }

    /// Call this before an only copy takes records in `epoch`. Notes its end, if groups may have read further.
    pub(crate) fn note_crash_end(&self, log: &PartitionLog, epoch: LeaderEpoch) {
        let (directory, last) = (self.hub().directory(), log.last_epoch());
        // A clean stop can follow the crash before the groups are told. The skipped epochs show that.
        let has_crashed = self.0.crashes.epoch_of_new.get().is_some()
            || self.0.arguments.intact_since.0 > 0 && epoch.0 > last.0.saturating_add(1);
        // The groups of a single Pyramid go back with its disk.
        let groups_can_be_ahead =
            directory.pyramids().nth(1).is_some() || log.durability() == Durability::PageCache;
        if has_crashed
            && groups_can_be_ahead
            // A recovery has its own steps.
            && !is_epoch_gap(last, epoch)
            && directory.log_by_number(log.id().log).is_some_and(|it| !it.name.is_internal())
            && directory.supported_level() >= FeatureLevel::CRASH_ENDS
        {
            let now_ms = self.0.arguments.clock.wall().0;
            self.0.crashes.ends.send_modify(|ends| _ = ends.insert((log.id(), log.end()), now_ms));
        }
    }

    /// The ends that the coordinators of groups must be told.
    pub fn watch_crash_ends(&self) -> watch::Receiver<CrashEnds> {
        self.0.crashes.ends.subscribe()
    }

    /// The time since one of these ends was noted.
    pub fn crash_end_age_ms(&self, noted_ms: i64) -> i64 {
        (self.0.arguments.clock.wall().0 - noted_ms).max(0)
    }

    /// Keeps these ends for the next start, because a coordinator is away and new records will hide them.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub async fn store_crash_ends(&self) -> io::Result<()> {
        let ends = self.0.crashes.ends.borrow().clone().into_iter().take(STORED_ENDS_MAX);
        self.change_restore_state(|state| state.crash_ends = ends.collect()).await
    }

    /// Forgets the ends that all coordinators know.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub async fn forget_crash_ends(&self, known: &CrashEnds) -> io::Result<()> {
        let forget = |ends: &mut CrashEnds| ends.retain(|end, ms| known.get(end) < Some(&*ms));
        self.0.crashes.ends.send_modify(forget);
        self.change_restore_state(|state| forget(&mut state.crash_ends)).await
    }

    /// Tells the controller not to wait for a replica that cannot run.
    pub(crate) fn report_lost_log(&self, id: PartitionId) {
        let boot = self.boot();
        let awaited_in = |circle: &Circle| {
            circle.table.read(|table| {
                let row = table.row(id).filter(|_| table.has_booted(self.0.store, boot))?;
                (row.is_sealing && row.is_eligible(self.0.store)).then(|| row.next_epoch())
            })
        };
        if let Some(epoch) = self.acting_circle(id).and_then(|circle| awaited_in(&circle)) {
            self.report(id, Report::LogLost(epoch));
        }
    }

    /// Why the partition gets no leader, if this node has its controller.
    pub(super) fn epoch_obstacle(&self, circle: &Circle, id: PartitionId) -> Option<String> {
        let EpochObstacle { suspect, has_gone_back, awaited, longest } =
            circle.epoch_obstacles().get(&id).cloned()?;
        let name = |store: StoreId| self.node_name(store);
        let cause = match has_gone_back {
            true => format!("the disk of {} has lost acknowledged records", name(suspect)),
            false => format!("{} has crashed and may lack acknowledged records", name(suspect)),
        };
        let mut awaited = Vec::from_iter(awaited.into_iter().map(name));
        // The partitions of one node get the same text.
        awaited.sort();
        Some(match awaited.is_empty() {
            true => format!("{cause}; choose the longest copy with `pyralog node recover`"),
            false => format!(
                "it waits for {}, because {cause}; after a loss for good, see `pyralog node recover {}`",
                awaited.join(if has_gone_back { " and " } else { " or " }),
                name(longest)
            ),
        })
    }
}
