//! The leader of a log's first partition looks after the log's folder `table` in the bucket. It publishes
//! the versions of an Iceberg table, and deletes what has been unused for a while.

use super::{ColumnFiles, is_uploaded, partitions_of};
use pyralog_bucket::TableFolder;
use pyralog_columns::{IcebergDataFile, IcebergSnapshot};
use pyralog_model::{ApiError, LogNumber, PartitionId};
use pyralog_shen::LogMetadata;
use ractor::ActorProcessingErr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::{Instant, sleep};

pub(super) async fn run(node: Arc<ColumnFiles>) -> Result<(), ActorProcessingErr> {
    let view = node.shen.view();
    if view.tier().is_err() {
        return std::future::pending().await;
    }
    view.wait_until_joined().await;
    let mut tables = BTreeMap::<LogNumber, TableState>::new();
    loop {
        sleep(node.settings.tick()).await;
        let mut earlier = std::mem::take(&mut tables);
        for log in
            view.logs().iter().filter(|log| log.schema.is_some() && is_first_leader(&node, log))
        {
            let state =
                tables.entry(log.number).or_insert(earlier.remove(&log.number).unwrap_or_default());
            if state.visited_at.is_some_and(|at| at.elapsed() < node.settings.delay) {
                continue;
            }
            match state.visit(&node, log).await {
                Ok(()) => node.shared().table_errors.remove(&log.number),
                Err(error) => node.shared().table_errors.insert(log.number, error.to_string()),
            };
        }
        node.shared().table_errors.retain(|log, _| tables.contains_key(log));
    }
}

fn is_first_leader(node: &ColumnFiles, log: &LogMetadata) -> bool {
    node.shen.view().leads(PartitionId::new(log.number.0, 0))
}

#[derive(Default)]
struct TableState {
    visited_at: Option<Instant>,
    /// What the last successful visit has left in use.
    content: Option<TableContent>,
    /// The paths of the current version's metadata.
    metadata: Vec<String>,
    version: u64,
    unused_since: BTreeMap<String, Instant>,
}

#[derive(Default, PartialEq, Eq)]
struct TableContent {
    files: Vec<IcebergDataFile>,
    /// Only an Iceberg table has one.
    schema_version: Option<u32>,
}

impl TableState {
    async fn visit(&mut self, node: &ColumnFiles, log: &LogMetadata) -> Result<(), ApiError> {
        let Some(content) = current_content(node, log).await? else { return Ok(()) };
        self.visited_at = Some(Instant::now());
        let is_unchanged = self.content.take().as_ref() == Some(&content);
        if !is_unchanged || !self.unused_since.is_empty() {
            let table = node.connected_folder(log.number).await?;
            let paths: Vec<_> =
                table.list("").await?.into_iter().map(|object| object.name).collect();
            let newest = paths
                .iter()
                .filter_map(|path| IcebergSnapshot::version_of(path))
                .max()
                .unwrap_or(0);
            if content.schema_version.is_none() {
                self.metadata.clear();
            } else if !is_unchanged || newest != self.version {
                self.publish(node, log, &table, &content, newest + 1).await?;
            }
            self.sweep(node, &table, &content, paths).await?;
        }
        self.content = Some(content);
        Ok(())
    }

    async fn publish(
        &mut self,
        node: &ColumnFiles,
        log: &LogMetadata,
        table: &TableFolder,
        content: &TableContent,
        version: u64,
    ) -> Result<(), ApiError> {
        let files: Vec<_> =
            content.files.iter().copied().filter(|file| file.name.rows > 0).collect();
        let snapshot = IcebergSnapshot {
            location: &table.url(),
            uuid: u128::from_be_bytes(log.topic_id),
            version,
            id: node.entropy.next_u64() >> 1,
            time_ms: node.clock.wall().0,
            schema: log.schema.as_ref().expect("only a log with a schema is visited"),
            files: &files,
        };
        let mut metadata = vec![IcebergSnapshot::HINT.to_owned()];
        for (path, bytes) in snapshot.encode() {
            if !is_first_leader(node, log) {
                return Err(ApiError::unavailable("the partition"));
            }
            table.create(&path, bytes.into()).await?;
            metadata.push(path);
        }
        table.write(IcebergSnapshot::HINT, version.to_string().into()).await?;
        (self.metadata, self.version) = (metadata, version);
        Ok(())
    }

    /// The delay lets readers finish, and protects a new file that the lists did not have yet.
    async fn sweep(
        &mut self,
        node: &ColumnFiles,
        table: &TableFolder,
        content: &TableContent,
        paths: Vec<String>,
    ) -> Result<(), ApiError> {
        let used: BTreeSet<_> =
            content.files.iter().map(IcebergDataFile::path).chain(self.metadata.clone()).collect();
        let (earlier, mut expired) = (std::mem::take(&mut self.unused_since), Vec::new());
        for path in paths.into_iter().filter(|path| !used.contains(path)) {
            match earlier.get(&path).copied() {
                Some(since) if since.elapsed() >= node.settings.delete_delay => expired.push(path),
                since => _ = self.unused_since.insert(path, since.unwrap_or_else(Instant::now)),
            }
        }
        if !expired.is_empty() && content.schema_version.is_some() {
            // A former leader that was paused may have written an older number.
            table.write(IcebergSnapshot::HINT, self.version.to_string().into()).await?;
        }
        table.delete(&expired).await
    }
}

/// `None` while a leader is not ready. So a table never loses rows because its files are built again.
async fn current_content(
    node: &ColumnFiles,
    log: &LogMetadata,
) -> Result<Option<TableContent>, ApiError> {
    if !is_uploaded(log) {
        return Ok(Some(TableContent::default()));
    }
    let Some(fingerprint) = node.fingerprint(log) else { return Ok(None) };
    let (is_table, mut files) = (log.settings.is_iceberg_table(), Vec::new());
    for id in partitions_of(log) {
        let list = node.list(id, fingerprint).await?;
        let is_uploaded = list.files.iter().all(|file| file.is_uploaded);
        if list.epoch.is_none() || !is_uploaded || (is_table && !list.is_complete) {
            return Ok(None);
        }
        files.extend(list.files.iter().map(|file| file.in_table(id)));
    }
    let schema_version = log.schema.as_ref().filter(|_| is_table).map(|schema| schema.version);
    Ok(Some(TableContent { files, schema_version }))
}
