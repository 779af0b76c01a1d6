//! Recovers all journals of a store, and joins their partitions.

use super::disks::StoreLayout;
use super::epoch_floor::NodeEpochFloor;
use super::journal::RecoveredJournal;
use super::placement::Placement;
use super::{CleanupOptions, DamagedPartitions, OpenError, Partitions, StoreArguments};
use pyralog_checkpoints::MetaCheckpointStore;
use pyralog_env::Disk;
use pyralog_log::{
    HelperThreads, JournalFolder, JournalProgress, LogError, LogOptions, RecoveryReport,
    ReplicaList,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The journals of a store after their recovery.
pub(super) struct RecoveredJournals {
    pub(super) journals: Vec<RecoveredJournal>,
    pub(super) partitions: Partitions,
    pub(super) damaged: DamagedPartitions,
    pub(super) placement: Placement,
    pub(super) epoch_floor: NodeEpochFloor,
    pub(super) report: RecoveryReport,
}

/// The databases are opened on `disk`, because they keep their files open. All other files use `pooled`.
pub(super) fn recover_journals(
    arguments: &StoreArguments,
    layout: &StoreLayout,
    (disk, pooled): (&Arc<dyn Disk>, &Arc<dyn Disk>),
) -> Result<RecoveredJournals, OpenError> {
    let recover = |index: usize| -> Result<_, OpenError> {
        let (directory, options) =
            (&layout.journals[index].0, log_options(arguments, layout, index));
        if let Some(further) = index.checked_sub(1) {
            check_not_emptied(&**disk, arguments, &arguments.further_journals[further])?;
        }
        disk.create_dir_all(directory)?;
        let checkpoints =
            MetaCheckpointStore::open(Arc::clone(disk), &directory.join("meta.redb"))?;
        let (disk, checkpoints) = (Arc::clone(pooled), Box::new(checkpoints));
        Ok(pyralog_log::recover(disk, directory, arguments.store, checkpoints, options)?)
    };
    let mut results = Vec::from_iter(layout.journals.iter().map(|_| None));
    let threads = results.len().min(disk.parallelism());
    HelperThreads::new("pyralog-recover", threads).for_each(
        threads,
        results.iter_mut().enumerate().collect(),
        |(index, result)| *result = Some(recover(index)),
    );
    let mut all = RecoveredJournals {
        journals: Vec::new(),
        partitions: Partitions::new(),
        damaged: DamagedPartitions::new(),
        placement: Placement::new(layout.journals.iter().map(|(_, disk)| *disk).collect()),
        epoch_floor: NodeEpochFloor::default(),
        report: RecoveryReport::default(),
    };
    for (index, recovered) in results.into_iter().flatten().enumerate() {
        let (recovered, directory) = (recovered?, layout.journals[index].0.clone());
        let ids = BTreeSet::from_iter(
            recovered.partitions.keys().chain(recovered.damaged.keys()).copied(),
        );
        for &id in &ids {
            let first = all.placement.assign(id, index);
            if first != index {
                let (first, second) = (layout.journals[first].0.display(), directory.display());
                return Err(format!(
                    "partition {id} belongs to both {first} and {second}; a partition cannot move between \
                     journals, so undo the move or the copy of its folder"
                )
                .into());
            }
        }
        let number = index.checked_sub(1).map(|further| arguments.further_journals[further].number);
        let open_list = |number| {
            ReplicaList::open(Arc::clone(disk), &arguments.pyramid, arguments.store, number, ids)
        };
        all.epoch_floor.include(&recovered.writer);
        all.partitions.extend(recovered.partitions);
        all.damaged.extend(recovered.damaged);
        all.report.rounds += recovered.report.rounds;
        all.report.frames_replayed += recovered.report.frames_replayed;
        all.report.torn_tails += recovered.report.torn_tails;
        all.journals.push(RecoveredJournal {
            index,
            directory,
            committer: recovered.committer,
            unsynced_committer: recovered.unsynced_committer,
            writer: recovered.writer,
            list: number.map(open_list).transpose()?,
            progress: open_progress(disk, arguments, layout, index)?,
            cleanup: cleanup_options(arguments, layout, index),
        });
    }
    match all.epoch_floor.give_to(&mut all.journals[0].writer) {
        Ok(()) | Err(LogError::DiskFull { .. }) => Ok(all),
        Err(error) => Err(error.into()),
    }
}

/// Recovery would take an emptied folder for a new journal.
fn check_not_emptied(
    disk: &dyn Disk,
    arguments: &StoreArguments,
    journal: &JournalFolder,
) -> Result<(), OpenError> {
    let listed = ReplicaList::read(disk, &arguments.pyramid, arguments.store, journal.number)?;
    let (replicas, path) = (listed.map_or(0, |listed| listed.len()), journal.path());
    if replicas > 0 && !disk.exists(&path.join("meta.redb"))? && !disk.exists(&path.join("logs"))? {
        let path = path.display();
        return Err(format!("{path} had {replicas} replicas, and its files are gone; restore them, or give up the disk with --lost-disk").into());
    }
    Ok(())
}

/// `None` unless the journal is the first one of a further disk.
fn open_progress(
    disk: &Arc<dyn Disk>,
    arguments: &StoreArguments,
    layout: &StoreLayout,
    journal: usize,
) -> Result<Option<JournalProgress>, LogError> {
    if journal == 0 || layout.journals_on(layout.journals[journal].1).next() != Some(journal) {
        return Ok(None);
    }
    let folder = &arguments.further_journals[journal - 1];
    let mut progress =
        JournalProgress::read(Arc::clone(disk), &arguments.pyramid, arguments.store, folder)?;
    progress.advance().map(|()| Some(progress))
}

/// The journals divide the budgets of the node.
fn log_options(arguments: &StoreArguments, layout: &StoreLayout, journal: usize) -> LogOptions {
    let (options, journals) = (&arguments.options, layout.journals.len());
    LogOptions {
        journal,
        write_threads: options.write_threads.div_ceil(journals),
        unsynced_bytes_max: options.unsynced_bytes_max
            / layout.journals_on(layout.journals[journal].1).count(),
        ..options.clone()
    }
}

fn cleanup_options(
    arguments: &StoreArguments,
    layout: &StoreLayout,
    journal: usize,
) -> CleanupOptions {
    let (options, neighbours) = (arguments.cleanup, layout.journals_on(layout.journals[journal].1));
    CleanupOptions {
        bytes_per_second_max: options.bytes_per_second_max.div_ceil(neighbours.count() as u64),
        key_bytes_max: options.key_bytes_max / layout.journals.len(),
        ..options
    }
}
