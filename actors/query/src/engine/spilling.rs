//! Temporary files for sorts, joins and aggregates that exceed the memory of a query.
//!
//! A query first runs in memory. Hash joins cannot spill, and many parallel operators leave each other too
//! little memory to merge their files. So a query that runs out of memory gets a second plan.

use crate::QuerySettings;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::execution::DiskManager;
use datafusion::execution::disk_manager::DiskManagerMode;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use pyralog_shen::Shen;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Files that an operator merges at once. Each needs memory for a few batches.
const MERGED_FILES_MAX: usize = 4;
/// A batch has one row for each 256 KiB of a query's memory, because the merges of a join hold about 100 batches.
const MEMORY_BYTES_PER_BATCH_ROW: usize = 256 << 10;

/// The folder that all queries of a node share.
pub(super) struct SpillFolder {
    path: PathBuf,
    bytes_max: u64,
    /// It lives while a query uses it, and then removes its subfolder.
    files: Mutex<Weak<DiskManager>>,
}

impl SpillFolder {
    /// Removes the files that a crash has left. `None` if queries may not spill.
    pub(super) fn open(settings: &QuerySettings) -> Option<SpillFolder> {
        let path = settings.spill_folder.clone()?;
        for left in fs::read_dir(&path).into_iter().flatten().flatten() {
            if left.file_name().to_string_lossy().starts_with("datafusion-")
                && let Err(error) = fs::remove_dir_all(left.path())
            {
                tracing::warn!(%error, path = %left.path().display(), "cannot remove temporary files of queries");
            }
        }
        (settings.spill_bytes_max > 0).then(|| SpillFolder {
            path,
            bytes_max: settings.spill_bytes_max,
            files: Mutex::default(),
        })
    }

    /// The files may take half of the free space, so that logs can still grow.
    pub(super) async fn files(&self, shen: &Shen) -> Result<Arc<DiskManager>> {
        let free_bytes = shen.view().free_bytes_of_data_directory().await.unwrap_or(0);
        let mut shared = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        let files = match shared.upgrade() {
            Some(files) => files,
            None => {
                let mode = DiskManagerMode::Directories(vec![self.path.clone()]);
                Arc::new(
                    DiskManager::builder()
                        .with_mode(mode)
                        .with_max_spill_merge_fan_in(MERGED_FILES_MAX)
                        .build()?,
                )
            }
        };
        *shared = Arc::downgrade(&files);
        files.set_max_temp_directory_size(
            self.bytes_max.min(free_bytes.saturating_add(files.used_disk_space()) / 2),
        )?;
        Ok(files)
    }
}

/// True if a second plan may need less memory.
pub(super) fn may_help(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let can_spill = |plan: &Arc<dyn ExecutionPlan>| {
        Ok(plan.is::<SortExec>() || plan.is::<AggregateExec>() || plan.is::<HashJoinExec>())
    };
    plan.exists(can_spill).unwrap_or(false)
}

/// Sets the options of the second plan.
pub(super) fn configure(options: &mut ConfigOptions, memory_bytes: usize) -> Result<()> {
    // With one partition, DataFusion plans no merge joins.
    options.execution.target_partitions = 2;
    options.optimizer.prefer_hash_join = false;
    options.optimizer.enable_round_robin_repartition = false;
    options.execution.sort_spill_reservation_bytes = memory_bytes / 128;
    let batch_rows = (memory_bytes / MEMORY_BYTES_PER_BATCH_ROW).clamp(32, 2_048);
    options.set("datafusion.execution.batch_size", &batch_rows.to_string())
}
