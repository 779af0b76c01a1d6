//! The leader of a log's first partition looks after the log's folder `table` in the bucket. It publishes
//! the versions of an Iceberg table, and deletes what has been unused for a while.

use super::progress::{TableProgress, has_all, watermarks};
use super::publishing::{MetricsCache, TableWriter, write_hint};
use super::{ColumnFiles, is_uploaded};
use pyralog_behaviour::{ChildSpec, JobPause, JobResult, PeriodicJob, Vitals};
use pyralog_bucket::{ListedObject, TableFolder};
use pyralog_columns::{IcebergDataFile, IcebergTable};
use pyralog_directory::BucketId;
use pyralog_model::{ApiError, LogNumber};
use pyralog_shen::{LogMetadata, Watermarks};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

struct TablesJob {
    node: Arc<ColumnFiles>,
    tables: BTreeMap<LogNumber, TableState>,
}

pub(super) fn child(node: &Arc<ColumnFiles>) -> ChildSpec {
    ChildSpec::job("tables", "column-tables", node, |node| async move {
        if node.shen.view().tier().is_err() {
            std::future::pending::<()>().await;
        }
        node.shen.view().wait_until_joined().await;
        TablesJob { node, tables: BTreeMap::new() }
    })
}

impl PeriodicJob for TablesJob {
    async fn run(&mut self, _: &Vitals) -> JobResult {
        let TablesJob { node, tables } = self;
        let (logs, mut earlier) = (node.shen.view().logs(), std::mem::take(tables));
        for log in logs.iter().filter(|log| log.schema.is_some() && node.publishes(log)) {
            let state =
                tables.entry(log.number).or_insert(earlier.remove(&log.number).unwrap_or_default());
            if state.visited_at.is_none_or(|at| at.elapsed() >= node.settings.delay) {
                state.progress.error = state.visit(node, log).await.err().map(|it| it.to_string());
                node.shared().tables.insert(log.number, state.progress.clone());
            }
        }
        node.shared().tables.retain(|log, _| tables.contains_key(log));
        node.count_late_tables();
        let error = tables.values().find_map(|state| state.progress.error.clone());
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    fn pause(&self) -> JobPause {
        JobPause::Exactly(self.node.settings.tick())
    }
}

#[derive(Default)]
struct TableState {
    visited_at: Option<Instant>,
    /// What the last successful visit has left in use.
    content: Option<TableContent>,
    table: Option<IcebergTable>,
    /// The table had all committed records at its last update.
    is_current: bool,
    metrics: MetricsCache,
    progress: TableProgress,
    /// The offsets that each partition had at `progress.waits_since`.
    awaited: Vec<Watermarks>,
    unused_since: BTreeMap<String, Instant>,
}

#[derive(Default, PartialEq, Eq)]
struct TableContent {
    files: Vec<IcebergDataFile>,
    /// Only an Iceberg table has one.
    fingerprint: Option<u64>,
    /// It changes when an operator replaces a lost bucket.
    bucket: Option<BucketId>,
    /// A table with transactions also gets the records after the files.
    offsets: Vec<Watermarks>,
}

impl TableState {
    async fn visit(
        &mut self,
        node: &Arc<ColumnFiles>,
        log: &Arc<LogMetadata>,
    ) -> Result<(), ApiError> {
        let is_table = log.settings.is_iceberg_table();
        self.progress.waits_since =
            is_table.then(|| self.progress.waits_since.unwrap_or_else(Instant::now));
        let Some(content) = self.current_content(node, log).await? else { return Ok(()) };
        self.visited_at = Some(Instant::now());
        if self.content.take().as_ref() != Some(&content)
            || !self.unused_since.is_empty()
            || self.table.as_ref().is_some_and(IcebergTable::has_history)
        {
            let folder = &node.connected_folder(log.number).await?;
            let (objects, known) = (&folder.list("").await?, self.table.take());
            if let Some(fingerprint) = content.fingerprint {
                let writer = TableWriter { node, log, folder, objects, metrics: &mut self.metrics };
                let table;
                (table, self.is_current) =
                    writer.update(known, fingerprint, &content.files).await?;
                self.table = Some(table);
            }
            self.sweep(node, folder, &content, objects).await?;
        }
        if is_table {
            let offsets = content.offsets.clone();
            if self.is_current || has_all(&content.files, &self.awaited, &offsets) {
                (self.awaited, self.progress.waits_since) = (offsets, Some(Instant::now()));
            } else if let Some(at) = offsets
                .iter()
                .zip(&self.awaited)
                .position(|(now, then)| now.stable < then.high.min(now.high))
            {
                self.progress.obstacle = Some(format!("partition {at} has an open transaction"));
            }
        }
        self.content = Some(content);
        Ok(())
    }

    /// `None` while a leader is not ready. So a table never loses rows because its files are built again.
    async fn current_content(
        &mut self,
        node: &ColumnFiles,
        log: &LogMetadata,
    ) -> Result<Option<TableContent>, ApiError> {
        self.progress.obstacle = None;
        if !is_uploaded(log) {
            return Ok(Some(TableContent::default()));
        }
        let Some(fingerprint) = node.fingerprint(log) else {
            self.progress.obstacle = Some(node.disabled_message());
            return Ok(None);
        };
        let (is_table, mut files) = (log.settings.is_iceberg_table(), Vec::new());
        for id in log.partition_ids() {
            let list = node.list(id, fingerprint).await?;
            if let Some(error) = list.error {
                self.progress.obstacle = Some(format!("partition {}: {error}", id.partition.0));
            }
            let is_uploaded = list.files.iter().all(|file| file.is_uploaded);
            if list.epoch.is_none() || !is_uploaded || (is_table && !list.is_complete) {
                return Ok(None);
            }
            files.extend(list.files.iter().map(|file| file.in_table(id)));
        }
        let bucket = node.shen.view().directory().bucket();
        let offsets = if is_table { watermarks(node, log).await? } else { Vec::new() };
        Ok(Some(TableContent {
            files,
            fingerprint: is_table.then_some(fingerprint),
            bucket,
            offsets,
        }))
    }

    /// The delay lets readers finish, and protects a new file that the lists did not have yet.
    async fn sweep(
        &mut self,
        node: &ColumnFiles,
        folder: &TableFolder,
        content: &TableContent,
        objects: &[ListedObject],
    ) -> Result<(), ApiError> {
        let used = match &self.table {
            Some(table) => table.used_paths(),
            None => content.files.iter().map(IcebergDataFile::path).collect(),
        };
        let (earlier, mut expired) = (std::mem::take(&mut self.unused_since), Vec::new());
        for path in objects.iter().filter(|it| !used.contains(&it.name)).map(|it| it.name.clone()) {
            match earlier.get(&path).copied() {
                Some(since) if since.elapsed() >= node.settings.delete_delay => expired.push(path),
                since => _ = self.unused_since.insert(path, since.unwrap_or_else(Instant::now)),
            }
        }
        if let Some(table) = self.table.as_ref().filter(|_| !expired.is_empty()) {
            // A former leader that was paused may have written an older number.
            write_hint(folder, table).await?;
        }
        folder.delete(&expired).await
    }
}
