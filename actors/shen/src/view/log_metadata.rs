//! Logs as clients see them. They are built once for each version of the directory, because every
//! request looks one up.

use pyralog_directory::{Directory, LogEntry};
use pyralog_model::{LogMark, LogName};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, RwLock};

/// The directory's entry of a log, with Kafka's topic id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogMetadata {
    entry: LogEntry,
    /// Kafka's id of the topic.
    pub topic_id: [u8; 16],
    /// True if a mirror has filled the log.
    pub is_from_mirror: bool,
}

impl Deref for LogMetadata {
    type Target = LogEntry;

    fn deref(&self) -> &LogEntry {
        &self.entry
    }
}

impl LogMetadata {
    pub(crate) fn new(directory: &Directory, log: &LogEntry) -> LogMetadata {
        let cluster = directory.cluster().expect("a cluster is founded before its first log");
        let entry = LogEntry { internal: log.name.is_internal(), ..log.clone() };
        let is_from_mirror = log.settings.has_mark(LogMark::Mirrored)
            || directory.mirrors().logs.contains_key(&log.name);
        LogMetadata { entry, topic_id: log.number.topic_id(cluster), is_from_mirror }
    }
}

/// All logs of one version of the directory.
#[derive(Debug, Default)]
pub(crate) struct DirectoryView {
    directory: Arc<Directory>,
    pub(crate) logs: BTreeMap<LogName, Arc<LogMetadata>>,
    pub(crate) by_topic_id: BTreeMap<[u8; 16], Arc<LogMetadata>>,
}

impl DirectoryView {
    fn new(directory: Arc<Directory>) -> DirectoryView {
        let metadata = |log| Arc::new(LogMetadata::new(&directory, log));
        let logs: BTreeMap<_, _> =
            directory.logs().map(|log| (log.name.clone(), metadata(log))).collect();
        let by_topic_id = logs.values().map(|log| (log.topic_id, Arc::clone(log))).collect();
        DirectoryView { directory, logs, by_topic_id }
    }
}

/// Keeps the view of the latest directory.
#[derive(Debug, Default)]
pub(crate) struct DirectoryViewCache(RwLock<Arc<DirectoryView>>);

impl DirectoryViewCache {
    /// The view of `directory`. Builds it if the cached one is of another version.
    pub(crate) fn get(&self, directory: Arc<Directory>) -> Arc<DirectoryView> {
        let cached = Arc::clone(&self.0.read().expect("no one panics holding a view"));
        if Arc::ptr_eq(&cached.directory, &directory) {
            return cached;
        }
        let new = Arc::new(DirectoryView::new(directory));
        let mut cached = self.0.write().expect("no one panics holding a view");
        if cached.directory.last_index() <= new.directory.last_index() {
            *cached = Arc::clone(&new);
        }
        new
    }
}
