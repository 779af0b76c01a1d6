//! A progress bar, shown only on a terminal.

use indicatif::{HumanCount, ProgressBar, ProgressStyle};
use std::io::{self, IsTerminal, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A progress bar. Clones share it.
#[derive(Debug, Clone)]
pub struct UploadProgress {
    bar: ProgressBar,
    /// Number of acknowledged records.
    durable: Arc<AtomicU64>,
}

impl UploadProgress {
    pub fn hidden() -> UploadProgress {
        UploadProgress { bar: ProgressBar::hidden(), durable: Arc::default() }
    }

    /// Shows a progress bar on standard error if that is a terminal. `bytes` is the size of the
    /// input, if known.
    pub fn shown(name: &str, bytes: Option<u64>) -> UploadProgress {
        if !io::stderr().is_terminal() {
            return UploadProgress::hidden();
        }
        let (bar, template) = match bytes {
            Some(bytes) => (
                ProgressBar::new(bytes),
                "{prefix} {bar:30} {bytes}/{total_bytes} {msg} {eta:.dim}",
            ),
            None => (ProgressBar::new_spinner(), "{prefix} {spinner} {bytes} {msg}"),
        };
        let style = ProgressStyle::with_template(template);
        let bar = bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        UploadProgress { bar: bar.with_prefix(name.to_owned()), durable: Arc::default() }
    }

    pub fn counting(&self, reader: impl Read + Send + 'static) -> impl Read + Send + 'static {
        self.bar.wrap_read(reader)
    }

    pub fn set_rows_read(&self, rows: u64) {
        if self.bar.is_hidden() {
            return;
        }
        let seconds = self.bar.elapsed().as_secs_f64().max(0.001);
        let durable = HumanCount(self.durable.load(Ordering::Relaxed));
        let per_second = HumanCount((rows as f64 / seconds) as u64);
        let rows = HumanCount(rows);
        self.bar.set_message(format!("{rows} rows, {per_second}/s, {durable} durable"));
    }

    pub fn set_acknowledged(&self, records: u64) {
        self.durable.store(records, Ordering::Relaxed);
    }

    /// Removes the bar.
    pub fn clear(&self) {
        self.bar.finish_and_clear();
    }
}
