//! A progress bar, shown only on a terminal.

use indicatif::{ProgressBar, ProgressStyle};
use pyralog_env::{Disk, ReadOnlyDisk};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

/// A progress bar that counts bytes.
#[derive(Debug)]
pub(super) struct VerifyProgress(ProgressBar);

impl VerifyProgress {
    /// Shows a progress bar on standard error if that is a terminal. Its length is the size of all
    /// files of the journals.
    pub(super) fn shown(journals: &[PathBuf]) -> VerifyProgress {
        if !io::stderr().is_terminal() {
            return VerifyProgress(ProgressBar::hidden());
        }
        let style = ProgressStyle::with_template("{bar:30} {bytes}/{total_bytes} {eta:.dim}");
        let bar = ProgressBar::new(journals.iter().map(|dir| bytes_below(dir)).sum());
        VerifyProgress(bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar())))
    }

    pub(super) fn read(&self, bytes: u64) {
        self.0.inc(bytes);
    }

    /// Removes the bar.
    pub(super) fn clear(&self) {
        self.0.finish_and_clear();
    }
}

fn bytes_below(dir: &Path) -> u64 {
    let entries = ReadOnlyDisk.list(dir).unwrap_or_default();
    let bytes = entries.iter().map(|entry| match entry.is_dir {
        true => bytes_below(&dir.join(&entry.name)),
        false => entry.len,
    });
    bytes.sum()
}
