//! Injects faults, and checks that the node was busy before each of them.

use super::Workload;
use crate::http;
use crate::node::{NodePlan, READY_TIMEOUT, ServerProcess};
use crate::volume::Volume;
use crate::wait;
use anyhow::{Context, Result, ensure};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::{self, File};
use std::thread;
use std::time::Duration;

/// The time limit for the background work between two faults.
const WORK_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between reads of `/metrics`, which cost the node some time.
const METRICS_INTERVAL: Duration = Duration::from_millis(200);
/// The number of refused appends before space is freed.
const REFUSALS: u64 = 20;

/// A fault of the node or its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGKILL, and another one during the restart.
    KillTwice,
    /// Everything that is not synced is lost.
    PowerCut,
    /// The disk is full for a while.
    FullDisk,
}

impl Fault {
    /// All faults.
    pub const ALL: [Fault; 4] = [Fault::Kill, Fault::FullDisk, Fault::PowerCut, Fault::KillTwice];
}

/// The background work of a node since its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct BackgroundWork {
    /// Bytes removed by retention.
    pub expired_bytes: u64,
    /// Compaction runs.
    pub compactions: u64,
    /// Key index files that were built.
    pub built: u64,
    /// Key index files that were merged.
    pub merged: u64,
}

impl BackgroundWork {
    fn of(node: &ServerProcess) -> Result<BackgroundWork> {
        let page = http::get(node.plan.http(), "/metrics")?;
        let count = |name: &str| page.metric(&format!("pyralog_{name}"));
        Ok(BackgroundWork {
            expired_bytes: count("expired_bytes_total")?,
            compactions: count("compactions_total")?,
            built: count("key_files_built_total")?,
            merged: count("key_files_merged_total")?,
        })
    }

    /// Adds the work of another run of the node.
    pub fn add(&mut self, other: BackgroundWork) {
        self.expired_bytes += other.expired_bytes;
        self.compactions += other.compactions;
        self.built += other.built;
        self.merged += other.merged;
    }
}

/// Waits until all writers have written and the node has done each kind of background work.
/// Otherwise the next fault would test little.
pub fn wait_for_work(node: &ServerProcess, workload: &Workload) -> Result<BackgroundWork> {
    let (before, answered) = (workload.acknowledged(), workload.answered());
    let work = wait::until(WORK_TIMEOUT, || {
        thread::sleep(METRICS_INTERVAL);
        let work = BackgroundWork::of(node).ok()?;
        let all_wrote =
            workload.acknowledged().iter().zip(&before).all(|(now, before)| now > before);
        let is_busy = work.expired_bytes > 0 && work.compactions > 0 && work.built > 0;
        (all_wrote && is_busy && workload.answered() > answered).then_some(work)
    });
    work.with_context(|| {
        format!("something was never done: {:?}\n{}", BackgroundWork::of(node), node.tail())
    })
}

/// Injects a fault. Returns a running node.
pub fn inject(
    fault: Fault,
    node: ServerProcess,
    plan: &NodePlan,
    volume: &mut Volume,
    workload: &Workload,
) -> Result<ServerProcess> {
    match fault {
        Fault::Kill => {
            node.kill()?;
            plan.start()
        }
        Fault::KillTwice => {
            node.kill()?;
            let starting = plan.spawn()?;
            // The node has locked its data directory, so recovery has started.
            wait::holds(READY_TIMEOUT, || !starting.stderr().is_empty() || starting.is_ready());
            starting.kill()?;
            plan.start()
        }
        Fault::PowerCut => {
            volume.cut_power(&node)?;
            node.kill()?;
            volume.unmount()?;
            volume.mount()?;
            plan.start()
        }
        Fault::FullDisk => {
            fill_up(volume, workload)?;
            Ok(node)
        }
    }
}

/// Fills the disk until appends are refused, and then frees it.
fn fill_up(volume: &Volume, workload: &Workload) -> Result<()> {
    let path = volume.path().join("ballast");
    let (ballast, refused) = (File::create(&path)?, workload.refused());
    let was_felt = wait::holds(WORK_TIMEOUT, || {
        // Retention frees space all the time.
        if let Ok(room) = statvfs(volume.path()) {
            let (len, free) =
                (ballast.metadata().map_or(0, |file| file.len()), room.f_bavail * room.f_frsize);
            let _ = fallocate(&ballast, FallocateFlags::empty(), len, free.max(1));
        }
        workload.refused() >= refused + REFUSALS
    });
    fs::remove_file(&path)?;
    ensure!(was_felt, "the disk was full, but no request was refused");
    Ok(())
}
