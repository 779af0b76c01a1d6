//! The design choices that the benchmark can disable.

use crate::altered_disk::AlteredDisk;
use pyralog_env::{Disk, RealDisk};
use pyralog_log::LogOptions;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use std::sync::Arc;

/// A default behaviour of the store. Each comment describes the store without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DesignChoice {
    /// A commit group starts at the next tick of 2 ms, not at once.
    BackToBack,
    /// The WAL is written through the page cache and then synced.
    DirectLog,
    /// Each segment is written and synced before the next one.
    Coalescing,
    /// One thread writes the segments of all partitions.
    SideBySide,
    /// Segments are written only when the WAL is full, all at once.
    Trickling,
    /// Bulk of one partition goes through the WAL, too.
    BulkPath,
    /// The committer's thread has the usual priority.
    Priority,
    /// All segments that were written stay open.
    ClosedFiles,
}

impl DesignChoice {
    pub(crate) const ALL: [DesignChoice; 8] = [
        DesignChoice::BackToBack,
        DesignChoice::DirectLog,
        DesignChoice::Coalescing,
        DesignChoice::SideBySide,
        DesignChoice::Trickling,
        DesignChoice::BulkPath,
        DesignChoice::Priority,
        DesignChoice::ClosedFiles,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            DesignChoice::BackToBack => "back-to-back",
            DesignChoice::DirectLog => "direct-log",
            DesignChoice::Coalescing => "coalescing",
            DesignChoice::SideBySide => "side-by-side",
            DesignChoice::Trickling => "trickling",
            DesignChoice::BulkPath => "bulk-path",
            DesignChoice::Priority => "priority",
            DesignChoice::ClosedFiles => "closed-files",
        }
    }

    /// The disk of a store without this choice.
    pub(crate) fn disk(without: Option<DesignChoice>) -> Arc<dyn Disk> {
        match without {
            Some(DesignChoice::BackToBack) => Arc::new(AlteredDisk::ticking()),
            Some(DesignChoice::SideBySide) => Arc::new(AlteredDisk::single_threaded()),
            _ => Arc::new(RealDisk),
        }
    }

    /// The options of a store without this choice.
    pub(crate) fn options(without: Option<DesignChoice>) -> LogOptions {
        let default = LogOptions::default();
        match without {
            Some(DesignChoice::DirectLog) => LogOptions { wal_direct: false, ..default },
            Some(DesignChoice::Coalescing) => LogOptions { partitions_per_sync: 1, ..default },
            Some(DesignChoice::Trickling) => LogOptions { wal_checkpoint_divisor: 0, ..default },
            Some(DesignChoice::BulkPath) => LogOptions {
                direct_write_bytes_min: usize::MAX,
                sole_direct_write_bytes_min: usize::MAX,
                ..default
            },
            Some(DesignChoice::ClosedFiles) => LogOptions { open_files_max: usize::MAX, ..default },
            None
            | Some(DesignChoice::BackToBack | DesignChoice::SideBySide | DesignChoice::Priority) => {
                default
            }
        }
    }

    /// Sets whether threads that start from now on may raise their priority.
    pub(crate) fn set_capabilities(without: Option<DesignChoice>) {
        let mut sets = capabilities(None).expect("Linux tells");
        let may_set_nice = without != Some(DesignChoice::Priority)
            && sets.permitted.contains(CapabilitySet::SYS_NICE);
        sets.effective.set(CapabilitySet::SYS_NICE, may_set_nice);
        set_capabilities(None, sets).expect("it was permitted");
    }
}
