//! Changes the clock of running nodes with libfaketime. Only the time of day changes. The
//! monotonic clock stays correct, as on a machine whose clock is set.

use crate::http;
use crate::node::NodePlan;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The library's path in the package `faketime`, below `/usr/lib`.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

/// A file for each node with the offset of its clock.
#[derive(Debug)]
pub struct FakeClocks {
    folder: PathBuf,
    library: PathBuf,
}

impl FakeClocks {
    /// All clocks are correct at first.
    ///
    /// # Errors
    /// libfaketime is missing.
    pub fn new(folder: &Path) -> Result<FakeClocks> {
        let library =
            library().context("libfaketime is not installed: `apt-get install faketime`")?;
        Ok(FakeClocks { folder: folder.to_owned(), library })
    }

    /// Changes a plan so that the node uses its own clock.
    pub fn configure(&self, at: usize, plan: NodePlan) -> NodePlan {
        self.set(at, "+0").expect("the folder can be written to");
        plan.variable("LD_PRELOAD", self.library.to_string_lossy())
            .variable("FAKETIME_TIMESTAMP_FILE", self.file(at).to_string_lossy())
            .variable("FAKETIME_NO_CACHE", "1")
            .variable("DONT_FAKE_MONOTONIC", "1")
    }

    /// Sets a clock, for example to `+1d` or `-1d` from the correct time.
    pub fn set(&self, at: usize, offset: &str) -> Result<()> {
        // A rename is atomic, so no node reads half of the file.
        let new = self.file(at).with_extension("new");
        fs::write(&new, offset)?;
        Ok(fs::rename(new, self.file(at))?)
    }

    fn file(&self, at: usize) -> PathBuf {
        self.folder.join(format!("clock-{at}"))
    }
}

/// True if the clock of a node shows tomorrow's day of the week, by the header of a response.
pub fn is_a_day_ahead(plan: &NodePlan) -> Result<bool> {
    const DAYS_FROM_EPOCH: [&str; 7] = ["thu", "fri", "sat", "sun", "mon", "tue", "wed"];
    let head = http::get(plan.http(), "/livez")?.head.to_ascii_lowercase();
    let tomorrow = UNIX_EPOCH.elapsed()?.as_secs() / 86_400 + 1;
    Ok(head.contains(&format!("date: {},", DAYS_FROM_EPOCH[tomorrow as usize % 7])))
}

fn library() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path());
    folders
        .chain(["/usr/lib".into()])
        .map(|folder| folder.join(LIBRARY))
        .find(|file| file.is_file())
}
