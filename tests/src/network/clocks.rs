//! Changes the clock of running nodes with libfaketime. Only the time of day changes. The
//! monotonic clock stays correct, as on a machine whose clock is set.

use crate::http;
use crate::node::NodePlan;
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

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

/// The day of the month by the clock of a node, from the header of a response.
pub fn day(plan: &NodePlan) -> Result<u32> {
    let head = http::get(plan.http(), "/livez")?.head.to_ascii_lowercase();
    // `date: Fri, 18 Dec 2026 16:36:29 GMT`
    let date = head.lines().find_map(|line| line.strip_prefix("date: ")).context("no date")?;
    Ok(date.split(' ').nth(1).context("no day")?.parse()?)
}

fn library() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").ok()?.flatten().map(|entry| entry.path());
    folders
        .chain(["/usr/lib".into()])
        .map(|folder| folder.join(LIBRARY))
        .find(|file| file.is_file())
}
